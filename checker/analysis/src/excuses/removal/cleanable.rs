//! Finds the few records of a range that compaction may not explain, without visiting the others.
//!
//! Every reread of a compacted log skips nearly all its records. To rule on each of them would take
//! quadratic time.

use std::ops::Range;

use checker_history::{KeyId, Moment};

use crate::excuses::Excuses;
use crate::facts::compaction::{CompactedLog, END, NEVER};

/// Each level summarises this many entries of the one below.
const FAN_OUT: usize = 16;

/// For the records of one log, the moment after which compaction explains any read that lacks them.
pub(super) struct Cleanable {
    /// The first level is by index. Each further one has the latest moments of blocks of entries.
    levels: Vec<Vec<Moment>>,
}

fn later(one: Moment, other: Moment) -> Moment {
    Moment {
        seq: one.seq.max(other.seq),
        time: one.time.max(other.time),
    }
}

fn removable_after(log: &CompactedLog, number: u32) -> Moment {
    let replaced = log.replaced[number as usize].after;
    let kept_until = log.kept_until.get(number as usize);
    match (replaced, log.expires[number as usize]) {
        _ if log.last_copies.contains_key(&number) => END,
        (NEVER, i64::MAX) => END,
        (NEVER, expires) => Moment {
            seq: 0,
            time: expires,
        },
        (seq, _) => Moment {
            seq,
            time: kept_until.copied().unwrap_or(i64::MIN),
        },
    }
}

impl Cleanable {
    pub fn of(excuses: &Excuses, key: KeyId, log: &CompactedLog) -> Self {
        let facts = excuses.facts;
        let later_reads = excuses.later_reads(key);
        let of_index = |index: u32| {
            let number = facts.shown_at(key, index);
            let served = Moment {
                seq: later_reads.last_began(number),
                time: i64::MIN,
            };
            later(removable_after(log, number), served)
        };
        let indices = 0..facts.key(key).log.order.len() as u32;
        Self::summarising(indices.map(of_index).collect())
    }

    fn summarising(by_index: Vec<Moment>) -> Self {
        let mut levels = vec![by_index];
        while let Some(top) = levels.last().filter(|level| level.len() > 1) {
            let blocks = top.chunks(FAN_OUT);
            let latest = blocks.filter_map(|block| block.iter().copied().reduce(later));
            let next_level = latest.collect();
            levels.push(next_level);
        }
        Self { levels }
    }

    /// The first of these indices whose record may have had to be in a read that ended at a moment.
    pub fn first_doubtful(&self, indices: Range<u32>, at: Moment) -> Option<u32> {
        let mut index = indices.start as usize;
        while index < indices.end as usize {
            let sizes = std::iter::successors(Some(1), |size| Some(size * FAN_OUT));
            let cleanable_blocks = sizes.zip(&self.levels).take_while(|(size, level)| {
                let after = level[index / size];
                after.seq < at.seq && after.time <= at.time
            });
            let Some((size, _)) = cleanable_blocks.last() else {
                return Some(index as u32);
            };
            index = (index / size + 1) * size;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_levels_agree_with_a_scan(
            late in prop::collection::vec((0..600_usize, 0..4_u32, 0..4_i64), 0..6),
            start in 0..600_u32,
            end in 0..=600_u32,
        ) {
            let mut by_index = vec![Moment { seq: 0, time: 0 }; 600];
            for (index, seq, time) in late {
                by_index[index] = Moment { seq, time };
            }
            let at = Moment { seq: 2, time: 2 };
            let is_doubtful = |index: &u32| {
                let after = by_index[*index as usize];
                after.seq >= 2 || after.time > 2
            };
            let expected = (start..end).find(is_doubtful);
            let cleanable = Cleanable::summarising(by_index.clone());
            prop_assert_eq!(cleanable.first_doubtful(start..end, at), expected);
        }
    }
}
