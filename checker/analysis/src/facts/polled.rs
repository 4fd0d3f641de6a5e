//! At which of its offsets a duplicated message was polled, and which of the rivals for an offset.

use std::collections::hash_map::Entry;

use checker_history::KeyId;
use rustc_hash::FxHashMap;

use super::{Facts, KeyFacts, NONE};

/// By key and index, the message that polls returned there, or [`NONE`] if they returned several.
/// It has only the indices for which a message's own flags do not tell.
pub(super) type PolledMessages = FxHashMap<(KeyId, u32), u32>;

fn is_ambiguous(key: &KeyFacts, index: u32) -> bool {
    let message = key.at_index(index);
    key.is_duplicated(message) || key.log.has_conflict(index)
}

impl Facts<'_> {
    /// The number of the only message that polls returned at an index of a log.
    pub(crate) fn polled_at(&self, key: KeyId, index: u32) -> Option<u32> {
        let of_key = self.key(key);
        if !is_ambiguous(of_key, index) {
            return (of_key.at_index(index).read()).then(|| of_key.log.order[index as usize]);
        }
        let polled = self.polled.get_or_init(|| self.polled_messages());
        polled
            .get(&(key, index))
            .copied()
            .filter(|number| *number != NONE)
    }

    /// That message, or else the one that the version order has there.
    pub(crate) fn shown_at(&self, key: KeyId, index: u32) -> u32 {
        let polled = self.polled_at(key, index);
        polled.unwrap_or_else(|| self.key(key).log.order[index as usize])
    }

    fn polled_messages(&self) -> PolledMessages {
        let mut polled = PolledMessages::default();
        for key in self.keys.iter().filter(|key| !key.spread.is_empty()) {
            let (records, numbers) = self.read_of(key.key);
            for (record, &number) in records.iter().zip(numbers) {
                let index = key.log.index_of(record.offset);
                let index = index.filter(|&index| number != NONE && is_ambiguous(key, index));
                match index.map(|index| polled.entry((key.key, index))) {
                    Some(Entry::Vacant(entry)) => _ = entry.insert(number),
                    Some(Entry::Occupied(mut entry)) if *entry.get() != number => {
                        entry.insert(NONE);
                    }
                    _ => {}
                }
            }
        }
        polled
    }
}
