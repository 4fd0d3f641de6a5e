//! Short names of keys, for rows and legends.

use checker_base::text::clip;
use checker_history::{KeyId, Keys};

/// Keys with their display names.
#[derive(Clone, Debug)]
pub struct Names<'a> {
    /// The keys.
    pub keys: &'a Keys,
    short: Vec<String>,
}

impl<'a> Names<'a> {
    /// Finds short names.
    pub fn new(keys: &'a Keys) -> Names<'a> {
        Names {
            keys,
            short: short(keys),
        }
    }

    /// The name in rows and legends.
    pub fn short(&self, key: KeyId) -> &str {
        &self.short[key.at()]
    }

    /// The name as the history writes it.
    pub fn full(&self, key: KeyId) -> &str {
        self.keys.name(key)
    }

    /// Sorts keys by topic, then numerically by partition.
    pub fn sorted(&self, mut keys: Vec<KeyId>) -> Vec<KeyId> {
        keys.sort_by_cached_key(|key| order(self.keys, *key));
        keys
    }
}

/// Names by key (dense). What all topics begin with is left out: `t-3` becomes `partition 3`, and
/// `t-output-3` beside it `output-3`.
fn short(keys: &Keys) -> Vec<String> {
    let topic_of = |key: KeyId| {
        let (topic, partition) = keys.name(key).rsplit_once('-')?;
        partition.parse::<u32>().is_ok().then_some(topic)
    };
    let topics: Option<Vec<&str>> = keys.iter().map(topic_of).collect();
    let shortest = topics.iter().flatten().min_by_key(|topic| topic.len());
    let mut prefixes = shortest.into_iter().flat_map(|topic| {
        let ends = topic.rmatch_indices(['-', '.']).map(|(end, _)| end);
        std::iter::once(*topic).chain(ends.map(|end| &topic[..end]))
    });
    let rest = |prefix: &str, key: KeyId| {
        keys.name(key)
            .strip_prefix(prefix)?
            .strip_prefix(['-', '.'])
    };
    let common = prefixes.find(|prefix| keys.iter().all(|key| rest(prefix, key).is_some()));
    let name = |key| match common.and_then(|prefix| rest(prefix, key)) {
        Some(number) if number.parse::<u32>().is_ok() => format!("partition {number}"),
        Some(rest) => clip(rest, 100),
        None => clip(keys.name(key), 100),
    };
    keys.iter().map(name).collect()
}

/// The topic, where all keys are partitions of one.
pub fn topic(keys: &Keys) -> Option<&str> {
    let first = keys.iter().next()?;
    let (topic, _) = keys.name(first).rsplit_once('-')?;
    let same = |key: KeyId| {
        let split = keys.name(key).rsplit_once('-');
        split.is_some_and(|(other, number)| other == topic && number.parse::<u32>().is_ok())
    };
    keys.iter().all(same).then_some(topic)
}

/// The sort key: topic, then partition as a number.
fn order(keys: &Keys, key: KeyId) -> (String, u64, String) {
    let name = keys.name(key);
    match name.rsplit_once('-') {
        Some((topic, partition)) => match partition.parse() {
            Ok(number) => (topic.to_owned(), number, String::new()),
            Err(_) => (name.to_owned(), 0, String::new()),
        },
        None => (name.to_owned(), name.parse().unwrap_or(0), name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_topic_needs_no_name_and_partitions_are_numbers() {
        let mut keys = Keys::default();
        let ten = keys.intern("batch-eb8e19.0-10");
        let nine = keys.intern("batch-eb8e19.0-9");
        assert_eq!(short(&keys), ["partition 10", "partition 9"]);
        assert_eq!(topic(&keys), Some("batch-eb8e19.0"));
        assert!(order(&keys, nine) < order(&keys, ten));
        keys.intern("other-1");
        assert_eq!(short(&keys)[0], "batch-eb8e19.0-10");
        assert_eq!(topic(&keys), None);
    }
}
