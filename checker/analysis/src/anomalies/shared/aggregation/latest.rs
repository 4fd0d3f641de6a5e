//! A sink that keeps each key's latest value: what it has listed, and what its inputs allow.
//!
//! All inputs of a key are in one partition, so their offsets say which is the latest.

use std::collections::BTreeMap;

use checker_history::application::{ABSENT, Total};
use checker_history::{KeyId, OpId};
use rustc_hash::FxHashMap;

use super::stored_inputs::StoredInputs;
use crate::facts::{Facts, NONE};
use crate::findings::losses::ProvenLosses;

/// An input that the application may have read.
pub struct Update {
    pub number: i64,
    /// What its key has afterwards: its number, or [`ABSENT`].
    pub value: i64,
    pub writer: OpId,
    partition: KeyId,
    /// The places of its first and last copy in the partition, or [`NONE`] if they are unknown.
    first_place: u32,
    last_place: u32,
    /// The application must have processed it.
    pub is_due: bool,
    /// The brokers have lost it, perhaps after the application had read it.
    is_lost: bool,
}

/// The inputs and the listed values of one key.
#[derive(Default)]
pub struct KeyValues<'h> {
    pub updates: Vec<Update>,
    listed: Vec<Total<'h>>,
    /// The sink has a value from beyond the key's latest input, in the same partition.
    pub was_passed: bool,
}

/// How a key's final value differs from what its inputs allow.
pub struct Mismatch<'a, 'h> {
    /// `None` if the sink lacks the key.
    pub listed: Option<Total<'h>>,
    /// `None` if none of its inputs is due.
    pub latest: Option<&'a Update>,
}

impl<'h> KeyValues<'h> {
    /// The last input that the application must have processed.
    pub fn latest(&self) -> Option<&Update> {
        let due = self.updates.iter().filter(|update| update.is_due);
        due.max_by_key(|update| update.first_place)
    }

    /// Besides the latest input, any other may have come last whose place is later or unknown.
    fn allows(&self, value: i64) -> bool {
        let earliest_place = self.latest().map(|latest| latest.first_place);
        let may_be_last = |update: &Update| {
            update.is_lost || update.last_place == NONE || Some(update.last_place) >= earliest_place
        };
        let mut matching = self.updates.iter().filter(|update| update.value == value);
        matching.any(may_be_last) || value == ABSENT && earliest_place.is_none()
    }

    pub fn mismatch(&self) -> Option<Mismatch<'_, 'h>> {
        let mut rows = self.listed.iter().copied();
        let listed = rows.find(|row| !self.allows(row.total as i64));
        let is_missing = self.listed.is_empty() && !self.allows(ABSENT);
        (listed.is_some() || is_missing).then(|| Mismatch {
            listed,
            latest: self.latest(),
        })
    }
}

/// Every key that has an input or a value in the destination at this position.
pub fn keys_of<'h>(
    facts: &Facts<'h>,
    losses: &ProvenLosses,
    position: usize,
) -> BTreeMap<&'h str, KeyValues<'h>> {
    let history = facts.history;
    let amounts = history.amounts(position);
    let amounts = FxHashMap::from_iter(amounts.map(|amount| (amount.number, amount)));
    let mut keys = BTreeMap::<_, KeyValues>::new();
    for partition in facts.keys.iter().filter(|key| history.is_input(key.key)) {
        let stored = StoredInputs::new(facts, partition, losses);
        for (index, message) in (0..).zip(&partition.messages) {
            let number = message.value.as_integer();
            let amount = number.and_then(|number| amounts.get(&number));
            let Some((amount, writer)) = amount.zip(message.writer()) else {
                continue;
            };
            if stored.lacks(message) {
                continue;
            }
            let first_place = partition.first(message);
            let is_lost = losses.holds(partition.key, index);
            keys.entry(amount.key).or_default().updates.push(Update {
                number: amount.number,
                value: amount.amount as i64,
                writer,
                partition: partition.key,
                first_place,
                last_place: partition.last(message),
                is_due: first_place != NONE && !is_lost && stored.must_be_processed(index),
                is_lost,
            });
        }
    }
    for row in history.totals(position) {
        keys.entry(row.key).or_default().listed.push(row);
    }
    mark_passed(&mut keys);
    keys
}

fn mark_passed(keys: &mut BTreeMap<&str, KeyValues>) {
    let mut furthest_places = FxHashMap::<KeyId, u32>::default();
    for key in keys.values() {
        let is_listed = |update: &&Update| {
            let mut values = key.listed.iter().map(|row| row.total as i64);
            update.first_place != NONE && values.any(|value| value == update.number)
        };
        for update in key.updates.iter().filter(is_listed) {
            let furthest = furthest_places.entry(update.partition).or_default();
            *furthest = update.first_place.max(*furthest);
        }
    }
    for key in keys.values_mut() {
        key.was_passed = key.latest().is_none_or(|latest| {
            furthest_places.get(&latest.partition) >= Some(&latest.first_place)
        });
    }
}
