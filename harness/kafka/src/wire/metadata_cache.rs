//! Caches Metadata responses: for each request the latest, and the last one that differed from it.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::frame::RequestHead;

/// Distinct requests that are cached; clients repeat the same few.
const REQUESTS_MAX: usize = 64;
/// Larger requests and responses are not cached.
const REQUEST_BYTES_MAX: usize = 16 << 10;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The version and body of a request.
pub type CacheKey = (i16, Bytes);

struct Cached {
    latest: Bytes,
    /// The last response that differed from `latest`.
    before: Option<Bytes>,
}

/// The Metadata responses of one broker.
#[derive(Default)]
pub struct MetadataCache {
    cached: BTreeMap<CacheKey, Cached>,
}

impl MetadataCache {
    /// The cache key of a request; `None` if the request is too long.
    pub fn cache_key(head: RequestHead, frame: &Bytes) -> Option<CacheKey> {
        let body = frame.slice(head.body_at(frame)?..);
        (body.len() <= REQUEST_BYTES_MAX).then(|| (head.version, Bytes::copy_from_slice(&body)))
    }

    pub fn learn(&mut self, cache_key: CacheKey, response: Bytes) {
        let full = self.cached.len() >= REQUESTS_MAX && !self.cached.contains_key(&cache_key);
        if full || response.len() > RESPONSE_BYTES_MAX {
            return;
        }
        let response = Bytes::copy_from_slice(&response);
        match self.cached.get_mut(&cache_key) {
            Some(cached) if cached.latest == response => {}
            Some(cached) => cached.before = Some(std::mem::replace(&mut cached.latest, response)),
            None => {
                let cached = Cached {
                    latest: response,
                    before: None,
                };
                self.cached.insert(cache_key, cached);
            }
        }
    }

    /// A stale response to this request: the last that differed from the latest, else the latest.
    pub fn before(&self, head: RequestHead, frame: &Bytes) -> Option<Bytes> {
        let cached = self.cached.get(&Self::cache_key(head, frame)?)?;
        Some(
            cached
                .before
                .clone()
                .unwrap_or_else(|| cached.latest.clone()),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stale_response_is_the_last_that_differed() {
        let mut metadata_cache = MetadataCache::default();
        // Metadata v1 for all topics, without a client id.
        let request = |correlation: i32| {
            let mut frame = vec![0, 3, 0, 1];
            frame.extend_from_slice(&correlation.to_be_bytes());
            frame.extend_from_slice(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff]);
            let frame = Bytes::from(frame);
            (RequestHead::of(&frame).unwrap(), frame)
        };
        let (head, frame) = request(1);
        assert_eq!(metadata_cache.before(head, &frame), None);
        let cache_key = || MetadataCache::cache_key(head, &frame).unwrap();
        for (response, expected) in [
            ("one", "one"),
            ("one", "one"),
            ("two", "one"),
            ("two", "one"),
        ] {
            metadata_cache.learn(cache_key(), Bytes::from(response));
            // The correlation id is not part of the key.
            let (head, frame) = request(7);
            assert_eq!(metadata_cache.before(head, &frame).unwrap(), expected);
        }
        metadata_cache.learn(cache_key(), Bytes::from(vec![0; RESPONSE_BYTES_MAX + 1]));
        assert_eq!(metadata_cache.before(head, &frame).unwrap(), "one");
    }
}
