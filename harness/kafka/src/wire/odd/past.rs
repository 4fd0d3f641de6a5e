//! Stale metadata: serves what any broker returned up to a minute ago.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use rand::Rng;
use tokio::time::Instant;

use crate::wire::metadata_cache::CacheKey;

/// The maximum age of a stale response.
const OLDEST: Duration = Duration::from_secs(60);
/// Distinct requests that are cached; clients repeat the same few.
const REQUESTS_MAX: usize = 64;

/// The responses to each request, with the time when each was first seen.
#[derive(Default)]
pub struct Past {
    responses: BTreeMap<CacheKey, VecDeque<(Instant, Bytes)>>,
}

impl Past {
    /// Records a response, and half of the time returns an older one instead.
    pub fn rewrite(
        &mut self,
        cache_key: CacheKey,
        response: Bytes,
        now: Instant,
        rng: &mut impl Rng,
    ) -> Option<Bytes> {
        if self.responses.len() >= REQUESTS_MAX && !self.responses.contains_key(&cache_key) {
            return None;
        }
        let responses = self.responses.entry(cache_key).or_default();
        if responses.back().is_none_or(|(_, last)| *last != response) {
            // Copied, because the response may be a slice of a large buffer.
            responses.push_back((now, Bytes::copy_from_slice(&response)));
        }
        while responses
            .get(1)
            .is_some_and(|(since, _)| *since + OLDEST <= now)
        {
            responses.pop_front();
        }
        if rng.random() {
            return None;
        }
        let age = OLDEST.mul_f64(rng.random_range(0.0..1.0));
        let then = responses
            .iter()
            .rev()
            .find(|(since, _)| *since + age <= now);
        then.or(responses.front()).map(|(_, old)| old.clone())
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn metadata_is_at_most_a_minute_old() {
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let (mut past, start) = (Past::default(), Instant::now());
        let mut ages = Vec::new();
        for second in 0..200_u64 {
            let response = Bytes::from(second.to_string());
            let now = start + Duration::from_secs(second);
            let cache_key = (1, Bytes::new());
            if let Some(old) = past.rewrite(cache_key, response, now, &mut rng) {
                let old: u64 = std::str::from_utf8(&old).unwrap().parse().unwrap();
                ages.push(second - old);
            }
        }
        assert!(ages.len() > 50, "every other time: {}", ages.len());
        assert!(ages.iter().all(|age| *age <= 60), "{ages:?}");
        assert!(ages.iter().any(|age| *age > 40), "{ages:?}");
    }
}
