//! A log whose tail may be lost.

use broker_base::types::{Durability, LeaderEpoch, Offset};
use broker_rules::replication::log_facts::{EpochEnd, LogFacts, end_offset_in};

/// A record: its leader epoch and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub epoch: i32,
    pub value: u32,
}

/// A placeholder for offsets that a log skipped when it restarted at a higher offset.
const HOLE: Record = Record {
    epoch: -1,
    value: 0,
};

/// Whether both logs agree on the records that both have.
pub fn agree(one: &[Record], other: &[Record]) -> bool {
    let mut pairs = one.iter().zip(other);
    pairs.all(|(one, other)| one == other || [one, other].contains(&&HOLE))
}

/// One replica's log.
#[derive(Clone, Debug)]
pub struct Log {
    /// Includes deleted records: a broker keeps their producer state, so they must be correct.
    pub records: Vec<Record>,
    /// The log start offset.
    pub start: usize,
    /// Records that survive power loss.
    pub synced: usize,
    pub durability: Durability,
}

pub fn index(offset: Offset) -> usize {
    usize::try_from(offset.get()).expect("offsets are not negative")
}

pub fn offset(index: usize) -> Offset {
    Offset(i64::try_from(index).expect("a walk's log is short"))
}

impl Log {
    pub fn new(durability: Durability) -> Self {
        Self {
            records: Vec::new(),
            start: 0,
            synced: 0,
            durability,
        }
    }

    pub fn truncate(&mut self, to: Offset) {
        self.records.truncate(index(to));
        self.synced = self.synced.min(index(to));
    }

    /// Deletes the records below `to`, if present.
    pub fn begin_at(&mut self, to: Offset) {
        self.start = index(to).min(self.records.len()).max(self.start);
        self.synced = self.synced.max(self.start);
    }

    /// Restarts the log at `at`.
    pub fn restart_at(&mut self, at: Offset) {
        self.records = vec![HOLE; index(at)];
        (self.start, self.synced) = (index(at), index(at));
    }

    /// The epochs that a broker still knows, with their start offsets: that of the last deleted
    /// record, and later ones.
    fn epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        let mut starts: Vec<(LeaderEpoch, Offset)> = Vec::new();
        let real = self
            .records
            .iter()
            .enumerate()
            .filter(|(_, record)| **record != HOLE);
        for (at, record) in real {
            let known = starts.last().map(|(last, _)| last.get());
            if known != Some(record.epoch) {
                starts.push((LeaderEpoch(record.epoch), offset(at)));
            }
        }
        let passed = starts
            .iter()
            .filter(|(_, first)| index(*first) < self.start)
            .count();
        starts.split_off(passed.saturating_sub(1))
    }

    /// The first `to` records, or all there are.
    pub fn below(&self, to: Offset) -> &[Record] {
        &self.records[..index(to).min(self.records.len())]
    }
}

impl LogFacts for Log {
    fn log_start(&self) -> Offset {
        offset(self.start)
    }

    fn log_end(&self) -> Offset {
        offset(self.records.len())
    }

    fn held_end(&self) -> Offset {
        match self.durability {
            Durability::Fsync => offset(self.synced),
            Durability::Replicated => self.log_end(),
        }
    }

    fn is_settled(&self) -> bool {
        self.held_end() == self.log_end()
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs().last().map(|(epoch, _)| *epoch)
    }

    fn knows_before_start(&self) -> bool {
        self.start == 0 || self.records[self.start - 1] != HOLE
    }

    fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd {
        end_offset_in(self.epochs().into_iter(), self.log_end(), epoch)
    }
}
