//! The reads at any offset, time or leader epoch, and the records that their fetches returned.

use std::collections::BTreeMap;

use checker_history::Function;
use checker_history::random_reads::RandomRead;
use checker_history::{History, KeyId, OpId, Outcome, Value};

/// One request, with its result if it is ok.
#[derive(Debug)]
pub(crate) struct Read {
    pub op: OpId,
    pub key: KeyId,
    pub is_ok: bool,
    pub value: RandomRead,
}

impl Read {
    /// The highest offset at which it returned a record. A search without a timestamp found none.
    pub(crate) fn highest_record(&self) -> Option<i64> {
        let fetched = self.value.records.iter().map(|it| it.0).max();
        let has_found = self.value.timestamp.is_some_and(|it| it >= 0);
        let found = self.value.offset.filter(|_| has_found);
        fetched.or(found).filter(|_| self.is_ok)
    }
}

/// A record as the first fetch of its offset returned it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetched {
    pub op: OpId,
    pub offset: i64,
    pub value: Value,
    pub timestamp: i64,
    /// The leader epoch of its batch, or -1.
    pub epoch: i64,
    /// The position of that fetch among the others.
    pub fetch: usize,
    /// The highest timestamp up to this record.
    pub max_timestamp: i64,
}

#[derive(Debug, Default)]
pub(crate) struct RandomReads {
    pub fetches: Vec<Read>,
    pub searches: Vec<Read>,
    pub epoch_ends: Vec<Read>,
    records: BTreeMap<KeyId, Vec<Fetched>>,
}

impl RandomReads {
    pub fn of(history: &History) -> Self {
        let mut all = Self::default();
        for one in history.observations() {
            let list = match one.op.function {
                Function::FetchAt => &mut all.fetches,
                Function::OffsetForTime => &mut all.searches,
                Function::OffsetForEpoch => &mut all.epoch_ends,
                _ => continue,
            };
            list.extend(RandomRead::of(one.value).and_then(|value| {
                let (key, is_ok) = (
                    history.keys().find(&value.key)?,
                    one.op.outcome == Outcome::Ok,
                );
                Some(Read {
                    op: one.id,
                    key,
                    is_ok,
                    value,
                })
            }));
        }
        for (position, fetch) in all.fetches.iter().enumerate().filter(|(_, it)| it.is_ok) {
            let records = fetch.value.records.iter();
            let records = records.filter_map(|&(offset, ref value, timestamp, epoch)| {
                let (value, max_timestamp) = (history.values().find(value)?, timestamp);
                Some(Fetched {
                    op: fetch.op,
                    offset,
                    value,
                    timestamp,
                    epoch,
                    fetch: position,
                    max_timestamp,
                })
            });
            all.records.entry(fetch.key).or_default().extend(records);
        }
        for records in all.records.values_mut() {
            records.sort_by_key(|it| it.offset);
            records.dedup_by_key(|it| it.offset);
            for at in 1..records.len() {
                records[at].max_timestamp =
                    records[at].timestamp.max(records[at - 1].max_timestamp);
            }
        }
        all
    }

    /// The requests that can return records.
    pub fn of_records(&self) -> impl Iterator<Item = &Read> {
        self.fetches.iter().chain(&self.searches)
    }

    /// The fetched records of a key below an offset, and those from it on.
    pub fn split(&self, key: KeyId, offset: i64) -> (&[Fetched], &[Fetched]) {
        let all = self.records.get(&key).map_or(&[][..], Vec::as_slice);
        all.split_at(all.partition_point(|it| it.offset < offset))
    }

    pub fn at(&self, key: KeyId, offset: i64) -> Option<&Fetched> {
        self.split(key, offset)
            .1
            .first()
            .filter(|it| it.offset == offset)
    }
}
