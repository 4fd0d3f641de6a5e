//! How far a sink that keeps each key's latest value is from what its inputs say.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use checker_history::application::ABSENT;

/// A list that looks right must stay unchanged for this long. A key that is written and then
/// deleted looks right before the sink has got to either input.
pub(super) const REST: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Key {
    /// The value that its last acknowledged input has given it.
    acknowledged: i64,
    /// By their numbers, the values of later inputs whose sends are in doubt.
    in_doubt: BTreeMap<i64, i64>,
    /// The values in the sink's last list.
    listed: Vec<i64>,
}

impl Key {
    fn is_right(&self) -> bool {
        let is_expected = |value: &i64| {
            *value == self.acknowledged || self.in_doubt.values().any(|other| other == value)
        };
        match self.listed.is_empty() {
            true => is_expected(&ABSENT),
            false => self.listed.iter().all(is_expected),
        }
    }
}

#[derive(Default)]
struct Partition {
    /// The inputs that give their keys a value, in the order of their sends.
    numbers: Vec<i64>,
    /// The last of them that any list has had.
    reached: i64,
}

/// Where an input belongs.
struct Place {
    key: String,
    partition: i32,
}

/// What a list has shown.
pub(super) struct News {
    pub has_changed: bool,
    /// The input partitions in which the sink has got further than ever.
    pub advanced: Vec<i32>,
}

#[derive(Default)]
pub(super) struct LatestValues {
    keys: HashMap<String, Key>,
    places: HashMap<i64, Place>,
    partitions: BTreeMap<i32, Partition>,
}

impl LatestValues {
    pub fn sending(&mut self, number: i64, key: &str, value: i64, partition: i32) {
        let state = self.keys.entry(key.to_owned()).or_default();
        state.in_doubt.insert(number, value);
        let key = key.to_owned();
        self.places.insert(number, Place { key, partition });
        if value != ABSENT {
            let inputs = self.partitions.entry(partition).or_default();
            inputs.numbers.push(number);
        }
    }

    /// Notes that a send is no longer in doubt.
    pub fn settle(&mut self, number: i64, is_stored: bool) {
        let place = self.places.get(&number);
        let Some(key) = place.and_then(|place| self.keys.get_mut(&place.key)) else {
            return;
        };
        if let Some(value) = key.in_doubt.remove(&number).filter(|_| is_stored) {
            key.acknowledged = value;
            // An earlier send may still have been stored later. Only the checker can know that.
            key.in_doubt.retain(|other, _| *other > number);
        }
    }

    /// `None` if the input does not belong in this sink.
    pub fn key_of(&self, number: i64) -> Option<&str> {
        Some(&self.places.get(&number)?.key)
    }

    /// Takes a whole list: the numbers of the inputs whose values the sink has.
    pub fn replace(&mut self, numbers: impl Iterator<Item = i64>) -> News {
        let mut listed: HashMap<&str, Vec<i64>> = HashMap::new();
        let mut advanced = Vec::new();
        for number in numbers {
            let Some(place) = self.places.get(&number) else {
                continue;
            };
            listed.entry(&place.key).or_default().push(number);
            let inputs = self.partitions.entry(place.partition).or_default();
            if number > inputs.reached {
                inputs.reached = number;
                advanced.push(place.partition);
            }
        }
        let mut has_changed = false;
        for (name, key) in &mut self.keys {
            let mut values = listed.remove(name.as_str()).unwrap_or_default();
            values.sort_unstable();
            has_changed |= values != key.listed;
            key.listed = values;
        }
        News {
            has_changed,
            advanced,
        }
    }

    pub fn has_begun(&self) -> bool {
        self.partitions.values().any(|inputs| inputs.reached > 0)
    }

    /// Whether the list has several values for most of its keys, as that of a plain sink would.
    pub fn keeps_old_values(&self) -> bool {
        let listed = self.keys.values().filter(|key| !key.listed.is_empty());
        let with_several = listed.clone().filter(|key| key.listed.len() > 1);
        with_several.count() * 2 > listed.count()
    }

    /// The number of keys that lack their latest values.
    pub fn keys_behind(&self) -> usize {
        self.keys.values().filter(|key| !key.is_right()).count()
    }

    /// The number of inputs behind the last one of their partition that a list has had.
    pub fn backlog(&self) -> usize {
        let behind = |inputs: &Partition| {
            let done = inputs
                .numbers
                .partition_point(|number| *number <= inputs.reached);
            inputs.numbers.len() - done
        };
        self.partitions.values().map(behind).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_behind_until_it_has_its_last_acknowledged_value_or_a_later_one() {
        let mut values = LatestValues::default();
        for number in 1..=3 {
            values.sending(number, "key", number, 0);
        }
        values.settle(2, true);
        for (listed, behind) in [(1, 1), (2, 0), (3, 0)] {
            values.replace([listed].into_iter());
            assert_eq!(values.keys_behind(), behind, "input {listed}");
        }
        values.sending(4, "key", ABSENT, 0);
        values.settle(4, true);
        assert_eq!(values.keys_behind(), 1);
        assert!(values.replace(std::iter::empty()).has_changed);
        assert_eq!(values.keys_behind(), 0);
    }
}
