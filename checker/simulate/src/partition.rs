//! One partition of a correct cluster: a log with a committed prefix, and its leaders.
//!
//! Invariants: the log below the high watermark never changes; only that part is read or
//! acknowledged; leader epochs increase. A transaction's records are readable once it has committed
//! and no earlier transaction is open; aborted records leave a gap.

use std::collections::BTreeSet;

use rand::Rng;
use rand_chacha::ChaCha8Rng;

/// The state of a record's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The record is not transactional, or its transaction has committed.
    Plain,
    /// Its transaction is open.
    Open,
    /// Its transaction was aborted, so it is never read.
    Aborted,
}

/// One record.
#[derive(Clone, Copy, Debug)]
pub struct Record {
    pub offset: i64,
    pub epoch: i64,
    pub value: i64,
    pub state: State,
}

/// A leader that was deposed and does not know it yet.
#[derive(Clone, Copy, Debug)]
pub struct Deposed {
    pub broker: i64,
    pub epoch: i64,
    pub watermark: i64,
    pub stable: i64,
}

/// One partition.
#[derive(Debug, Default)]
pub struct Partition {
    pub number: u32,
    pub log: Vec<Record>,
    /// The log end offset.
    pub end: i64,
    /// The high watermark.
    pub watermark: i64,
    pub epoch: i64,
    pub leader: i64,
    pub deposed: Option<Deposed>,
    /// Offsets of records of open transactions.
    open: BTreeSet<i64>,
    /// No leader change truncates the log below this offset.
    settled: i64,
    next_value: i64,
}

impl Partition {
    /// Creates an empty partition, led by one of three brokers.
    pub fn new(number: u32) -> Partition {
        Partition {
            number,
            leader: i64::from(number % 3) + 1,
            ..Partition::default()
        }
    }

    /// A value that no message of this partition has.
    pub(crate) fn fresh_value(&mut self) -> i64 {
        self.next_value += 1;
        self.next_value
    }

    /// Appends a record; not committed yet.
    pub fn append(&mut self, value: i64, state: State) -> i64 {
        let offset = self.end;
        if state == State::Open {
            self.open.insert(offset);
            self.settled = offset + 1;
        }
        self.log.push(Record {
            offset,
            epoch: self.epoch,
            value,
            state,
        });
        self.end += 1;
        offset
    }

    /// Appends a control record, whose offset is never delivered.
    pub(crate) fn append_control(&mut self) {
        self.end += 1;
    }

    /// Lets the followers catch up, which advances the high watermark.
    pub fn replicate(&mut self) {
        self.watermark = self.end;
    }

    /// Whether the record of that value at that offset is committed.
    pub fn is_committed(&self, offset: i64, value: i64) -> bool {
        offset < self.watermark
            && self
                .position(offset)
                .is_some_and(|at| self.log[at].value == value)
    }

    fn position(&self, offset: i64) -> Option<usize> {
        let found = self
            .log
            .binary_search_by_key(&offset, |record| record.offset);
        found.ok()
    }

    /// Swaps the values at two offsets.
    pub(crate) fn swap_values(&mut self, a: i64, b: i64) {
        if let (Some(a), Some(b)) = (self.position(a), self.position(b)) {
            let value = self.log[a].value;
            self.log[a].value = self.log[b].value;
            self.log[b].value = value;
        }
    }

    /// Sets the outcome of a transaction's record.
    pub fn decide(&mut self, offset: i64, state: State) {
        if let Some(at) = self.position(offset) {
            self.log[at].state = state;
            self.open.remove(&offset);
        }
    }

    /// Returns up to `limit` readable records from a position on, and the next position.
    pub fn read(&self, position: i64, limit: usize) -> (Vec<(i64, i64)>, i64) {
        let mut records = Vec::new();
        let mut next = position;
        let from = self.log.partition_point(|record| record.offset < position);
        for record in &self.log[from..] {
            let open = record.state == State::Open;
            if record.offset >= self.watermark || open || records.len() == limit {
                return (records, next);
            }
            next = record.offset + 1;
            if record.state == State::Plain {
                records.push((record.offset, record.value));
            }
        }
        (records, next.max(self.stable()))
    }

    /// The last stable offset: the first record of an open transaction, or the high watermark.
    pub fn stable(&self) -> i64 {
        let open = self.open.first().copied().unwrap_or(i64::MAX);
        open.min(self.watermark)
    }

    /// Elects another broker as leader. It has all committed records and a random prefix of the
    /// rest; later offsets are reused. Transactional records survive, because their coordinator has
    /// seen them replicated.
    pub fn fail_over(&mut self, random: &mut ChaCha8Rng, brokers: i64) {
        self.deposed = Some(Deposed {
            broker: self.leader,
            epoch: self.epoch,
            watermark: self.watermark,
            stable: self.stable(),
        });
        self.leader = self.leader % brokers + 1;
        self.epoch += 1;
        let keep = random.random_range(self.watermark..=self.end);
        let keep = keep.max(self.settled);
        while self.log.last().is_some_and(|record| record.offset >= keep) {
            self.log.pop();
        }
        self.end = keep;
    }

    /// Truncates the log to an offset.
    pub fn cut(&mut self, offset: i64) {
        self.log.retain(|record| record.offset < offset);
        self.end = offset;
        self.watermark = offset;
    }

    /// Lets the deposed leader learn of the last leader change.
    pub(crate) fn forget_deposed(&mut self) {
        self.deposed = None;
    }
}
