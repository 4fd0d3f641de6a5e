//! The log of one key as the history shows it: which messages are at which offsets.
//!
//! Offsets have gaps (control records, aborted or unseen messages), so positions are numbered
//! densely: index `i` is the i-th offset at which anything was seen. An offset with several
//! messages is a conflict: one message is in the version order, and the others are listed
//! separately. Memory is bounded by the number of entries, however large the offsets are.

use checker_history::Record;

use super::numbering::{NONE, Span};
use super::offsets::Offsets;

/// Collects entries.
#[derive(Debug)]
pub enum LogBuilder {
    /// Message by `offset - base`.
    Table {
        /// The smallest offset.
        base: i64,
        /// Message, or [`NONE`].
        messages: Vec<u32>,
        /// Further messages at offsets that already have one.
        conflicts: Vec<(i64, u32)>,
    },
    /// A list of all entries, for offsets too sparse for a table.
    List(Vec<(i64, u32)>),
}

impl LogBuilder {
    /// Creates a builder for offsets in the given span.
    pub fn new(offsets: &Span) -> LogBuilder {
        match offsets.table() {
            Some((base, width)) => LogBuilder::Table {
                base,
                messages: vec![NONE; width],
                conflicts: Vec::new(),
            },
            None => LogBuilder::List(Vec::new()),
        }
    }

    /// Records that a message is at an offset.
    #[inline]
    pub fn add(&mut self, offset: i64, message: u32) {
        match self {
            LogBuilder::Table {
                base,
                messages,
                conflicts,
            } => {
                let slot = &mut messages[(offset - *base) as usize];
                if *slot == NONE {
                    *slot = message;
                } else if *slot != message {
                    conflicts.push((offset, message));
                }
            }
            LogBuilder::List(entries) => entries.push((offset, message)),
        }
    }

    /// Builds the log.
    pub fn finish(self) -> Log {
        let mut log = Log::default();
        match self {
            LogBuilder::Table {
                base,
                messages,
                mut conflicts,
            } => {
                let known = messages.iter().filter(|&&message| message != NONE);
                let known = known.count();
                log.offsets = Offsets::from_base(base, messages.len(), known);
                log.order.reserve_exact(known);
                for (at, message) in messages.into_iter().enumerate() {
                    if message != NONE {
                        log.offsets.push(base + at as i64);
                        log.order.push(message);
                    }
                }
                conflicts.sort_unstable();
                conflicts.dedup();
                for (offset, message) in conflicts {
                    let index = log
                        .index_of(offset)
                        .expect("a conflict's offset has an entry");
                    log.conflicts.push((index, message));
                }
            }
            LogBuilder::List(mut entries) => {
                entries.sort_unstable();
                entries.dedup();
                for (offset, message) in entries {
                    if log.offsets.last() == Some(offset) {
                        log.conflicts.push((log.offsets.len() as u32 - 1, message));
                    } else {
                        log.offsets.push(offset);
                        log.order.push(message);
                    }
                }
            }
        }
        log
    }
}

/// The version order of one key.
#[derive(Debug, Default)]
pub struct Log {
    /// Offset by index.
    pub offsets: Offsets,
    /// Message by index.
    pub order: Vec<u32>,
    /// Further messages at indices that already have one, sorted.
    pub conflicts: Vec<(u32, u32)>,
}

impl Log {
    /// Gives each contested index to the message that appears first in the history, whether in a
    /// send or in a poll. That is the one with the lowest number.
    pub(super) fn prefer_earliest_messages(&mut self) {
        for (index, rival) in &mut self.conflicts {
            let ordered = &mut self.order[*index as usize];
            if rival < ordered {
                std::mem::swap(rival, ordered);
            }
        }
        self.conflicts.sort_unstable();
    }

    /// Whether several messages were seen at the offset with this index.
    pub fn has_conflict(&self, index: u32) -> bool {
        let found = self.conflicts.binary_search_by_key(&index, |it| it.0);
        found.is_ok()
    }

    /// The numbers of all messages that were seen at the offset with this index.
    pub(crate) fn messages_at(&self, index: u32) -> impl Iterator<Item = u32> {
        let first_conflict = self.conflicts.partition_point(|&(at, _)| at < index);
        let later = self.conflicts[first_conflict..].iter();
        let rivals = later.take_while(move |&&(at, _)| at == index);
        std::iter::once(self.order[index as usize]).chain(rivals.map(|&(_, message)| message))
    }

    /// The index of an offset at which something was seen.
    #[inline]
    pub fn index_of(&self, offset: i64) -> Option<u32> {
        self.offsets.index_of(offset)
    }

    /// The number of leading records, with their message numbers, that match consecutive log
    /// entries starting at index `from`.
    #[inline]
    pub fn in_a_row(&self, from: u32, records: &[Record], messages: &[u32]) -> usize {
        let standing = (from..).zip(self.order.get(from as usize..).unwrap_or_default());
        let same = standing.zip(records.iter().zip(messages));
        let same = same.take_while(|((index, standing), (record, message))| {
            standing == message && self.offsets.at(*index) == record.offset
        });
        same.count()
    }

    /// Every (index, message), the conflicting ones last.
    #[inline]
    pub fn entries(&self) -> impl Iterator<Item = (u32, u32)> + '_ {
        let order = self.order.iter().enumerate();
        order
            .map(|(index, &message)| (index as u32, message))
            .chain(self.conflicts.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn build(entries: &[(i64, u32)]) -> Log {
        let mut span = Span::default();
        entries
            .iter()
            .for_each(|&(offset, _)| span.add(Some(offset)));
        let mut builder = LogBuilder::new(&span);
        entries
            .iter()
            .for_each(|&(offset, message)| builder.add(offset, message));
        builder.finish()
    }

    #[test]
    fn gaps_close_and_conflicts_are_kept() {
        let log = build(&[(7, 0), (3, 1), (9, 2), (7, 3), (7, 0)]);
        assert_eq!(
            (log.offsets.iter().collect(), &log.order[..]),
            (vec![3, 7, 9], &[1, 0, 2][..])
        );
        assert_eq!(log.conflicts, [(1, 3)]);
        assert_eq!((log.index_of(7), log.index_of(8)), (Some(1), None));
    }

    #[test]
    fn the_earliest_message_can_be_preferred() {
        let mut log = build(&[(7, 4), (7, 2), (7, 3), (8, 0), (8, 1)]);
        log.prefer_earliest_messages();
        assert_eq!(log.order, [2, 0]);
        assert_eq!(log.conflicts, [(0, 3), (0, 4), (1, 1)]);
    }

    #[test]
    fn huge_offsets_need_no_huge_table() {
        let log = build(&[(0, 0), (i64::MAX, 1), (5, 2), (5, 4)]);
        assert!(log.offsets.iter().eq([0, 5, i64::MAX]));
        assert_eq!(log.conflicts, [(1, 4)]);
    }

    proptest! {
        #[test]
        fn table_and_list_agree(entries in proptest::collection::vec((0i64..50, 0u32..6), 1..60)) {
            let table = build(&entries);
            let mut spread: Vec<_> = entries.iter().map(|&(o, m)| (o << 40, m)).collect();
            spread.push((i64::MAX, 99));
            let list = build(&spread);
            let pairs = |log: &Log, shift: u32| {
                let mut pairs: Vec<_> = log
                    .entries()
                    .filter(|&(_, message)| message != 99)
                    .map(|(index, message)| (log.offsets.at(index) >> shift, message))
                    .collect();
                pairs.sort_unstable();
                pairs
            };
            prop_assert_eq!(pairs(&table, 0), pairs(&list, 40));
        }
    }
}
