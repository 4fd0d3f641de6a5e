//! Storage for the records of all runs, by key, with written and read records kept apart.
//!
//! All consumers of a log read the same records, so a run of reads is first looked up among the
//! stored records, and shares them if they are identical. Each part of a log is stored about once,
//! however many clients read it, and so is each state of a growing list. A run is a start and a
//! length, and may overlap other runs.
//!
//! Equal runs are not guaranteed to be shared: only recently stored records are found again.

use checker_base::marks::Marks;

use crate::{Record, Run, RunKind};

/// The maximum number of positions remembered per key. Older records are stored again.
const RECENT_MAX: usize = 1 << 16;

const NOWHERE: u32 = u32::MAX;

/// The records written to one key, or those read from it.
#[derive(Clone, Debug, Default)]
struct Lane {
    records: Vec<Record>,
    /// Maps a record's hash to its position; used only for reads. The length is a power of two, or
    /// 0.
    recent: Vec<u32>,
}

/// All records.
#[derive(Clone, Debug, Default)]
pub struct Arena {
    lanes: Vec<Lane>,
    stored: usize,
}

/// Each key has one lane for written records and one for read records.
#[inline]
fn lane_of(run: &Run) -> usize {
    let read = matches!(run.kind, RunKind::Poll | RunKind::Read);
    run.key.at() * 2 + usize::from(read)
}

#[inline]
fn range(run: &Run) -> std::ops::Range<usize> {
    run.start as usize..run.start as usize + run.len as usize
}

impl Arena {
    /// A run's records.
    #[inline]
    pub fn of(&self, run: &Run) -> &[Record] {
        match run.len {
            0 => &[],
            _ => &self.lanes[lane_of(run)].records[range(run)],
        }
    }

    /// The number of stored records.
    #[inline]
    pub fn stored(&self) -> usize {
        self.stored
    }

    /// Stores a run's records, and returns their start position.
    #[inline]
    pub fn store(&mut self, run: &Run, records: &[Record]) -> u32 {
        if records.is_empty() {
            return 0;
        }
        let at = lane_of(run);
        if at >= self.lanes.len() {
            self.lanes.resize_with(at + 1, Lane::default);
        }
        let lane = &mut self.lanes[at];
        let before = lane.records.len();
        let start = match run.kind {
            RunKind::Poll | RunKind::Read => lane.share(records),
            RunKind::Send | RunKind::Assign | RunKind::Append | RunKind::ReadUnknown => {
                lane.append(records)
            }
        };
        self.stored += lane.records.len() - before;
        start
    }

    /// Drops the records of keys that are not kept.
    #[inline]
    pub fn retain(&mut self, keeps: impl Fn(crate::KeyId) -> bool) {
        for (at, lane) in self.lanes.iter_mut().enumerate() {
            if !keeps(crate::KeyId(at as u32 / 2)) {
                self.stored -= lane.records.len();
                *lane = Lane::default();
            }
        }
    }

    /// Drops all records.
    #[inline]
    pub fn clear(&mut self) {
        *self = Arena::default();
    }

    /// A key's stored records: first those written, then those read.
    #[inline]
    pub fn of_key(&self, key: crate::KeyId) -> [&[Record]; 2] {
        [0, 1].map(|read| {
            let lane = self.lanes.get(key.at() * 2 + read);
            lane.map_or(&[][..], |lane| &lane.records)
        })
    }

    /// Marks every record that is wanted.
    pub fn marked(&self, wanted: impl Fn(Record) -> bool) -> Marked {
        let lanes = self.lanes.iter().map(|lane| {
            let mut marks = Marks::none(lane.records.len());
            for (at, &record) in (0..).zip(&lane.records) {
                if wanted(record) {
                    marks.set(at);
                }
            }
            marks
        });
        Marked(lanes.collect())
    }

    /// Vectors filled with `value`, parallel to [`Arena::of_key`].
    pub fn beside<T: Clone>(&self, key: crate::KeyId, value: &T) -> [Vec<T>; 2] {
        let of_key = self.of_key(key);
        of_key.map(|records| vec![value.clone(); records.len()])
    }
}

impl Lane {
    #[inline]
    fn append(&mut self, records: &[Record]) -> u32 {
        let start = self.records.len() as u32;
        self.records.extend_from_slice(records);
        start
    }

    /// Returns the position of an existing copy of the records, or else stores them. A copy at the
    /// end of the lane may be just a prefix, and is then extended.
    #[inline]
    fn share(&mut self, records: &[Record]) -> u32 {
        let mask = self.recent.len().wrapping_sub(1);
        let known = self.recent.get(hash(records[0]) & mask).copied();
        if let Some(start) = known.filter(|&start| start != NOWHERE) {
            let there = &self.records[start as usize..];
            let common = there.len().min(records.len());
            if there[..common] == records[..common] {
                self.extend_reads(&records[common..]);
                return start;
            }
        }
        let start = self.records.len() as u32;
        self.extend_reads(records);
        start
    }

    fn extend_reads(&mut self, records: &[Record]) {
        let from = self.records.len();
        self.records.extend_from_slice(records);
        let wanted = self.records.len().next_power_of_two().min(RECENT_MAX);
        let mut from = from;
        if self.recent.len() < wanted {
            self.recent = vec![NOWHERE; wanted];
            from = self.records.len().saturating_sub(wanted);
        }
        let mask = self.recent.len().wrapping_sub(1);
        for (at, &record) in self.records.iter().enumerate().skip(from) {
            self.recent[hash(record) & mask] = at as u32;
        }
    }
}

/// Adjacent records in a log have different hashes.
#[inline]
fn hash(record: Record) -> usize {
    match record.offset() {
        Some(offset) => offset as usize,
        None => record.value.code() as usize,
    }
}

/// A subset of the stored records.
#[derive(Debug, Default)]
pub struct Marked(Vec<Marks>);

impl Marked {
    /// Whether any of a run's records is in the subset.
    #[inline]
    pub fn any_of(&self, run: &Run) -> bool {
        run.len > 0 && self.0[lane_of(run)].has_any(run.start, run.len)
    }
}

/// One value per stored record, shared by all runs that contain the record.
#[derive(Debug)]
pub struct Column<T>(Vec<Vec<T>>);

/// The values for a run's records, out of the values for all records of its key.
#[inline]
pub fn beside_run<'c, T>(of_key: &'c mut [Vec<T>; 2], run: &Run) -> &'c mut [T] {
    match run.len {
        0 => &mut [],
        _ => &mut of_key[lane_of(run) % 2][range(run)],
    }
}

impl<T> Column<T> {
    /// Builds a column from each key's values, in key order.
    pub fn of_keys(keys: impl IntoIterator<Item = [Vec<T>; 2]>) -> Column<T> {
        Column(keys.into_iter().flatten().collect())
    }

    /// The values for a run's records.
    #[inline]
    pub fn of(&self, run: &Run) -> &[T] {
        match run.len {
            0 => &[],
            _ => &self.0[lane_of(run)][range(run)],
        }
    }

    /// The values for a key's records, parallel to [`Arena::of_key`].
    #[inline]
    pub fn of_key(&self, key: crate::KeyId) -> [&[T]; 2] {
        [0, 1].map(|read| {
            self.0
                .get(key.at() * 2 + read)
                .map_or(&[][..], Vec::as_slice)
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{KeyId, Value};

    fn run(kind: RunKind, key: u32, len: usize) -> Run {
        Run::new(kind, KeyId(key), 0, 0, len as u32)
    }

    fn store(arena: &mut Arena, kind: RunKind, key: u32, records: &[Record]) -> Run {
        let mut run = run(kind, key, records.len());
        run.start = arena.store(&run, records);
        run
    }

    fn log(range: std::ops::Range<i64>) -> Vec<Record> {
        let record = |offset| Record {
            offset,
            value: Value::inline(offset * 3).expect("small"),
        };
        range.map(record).collect()
    }

    #[test]
    fn a_log_that_many_read_is_stored_once() {
        let mut arena = Arena::default();
        for _ in 0..10 {
            for from in 0..90 {
                store(&mut arena, RunKind::Poll, 3, &log(from..from + 10));
            }
        }
        assert_eq!(arena.stored(), 99);
        store(&mut arena, RunKind::Send, 3, &log(0..5));
        store(&mut arena, RunKind::Poll, 4, &log(0..5));
        assert_eq!(arena.stored(), 109, "another key, or another kind");
    }

    proptest! {
        #[test]
        fn stored_records_round_trip(
            runs in proptest::collection::vec(
                (0u32..3, any::<bool>(), 0i64..30, 0i64..12, 0u8..4), 0..80),
        ) {
            let mut arena = Arena::default();
            let mut stored = Vec::new();
            for (key, read, from, len, twist) in runs {
                let mut records = log(from..from + len);
                match (twist, records.last_mut()) {
                    (0, Some(last)) => last.offset += 1,
                    (1, Some(last)) => last.offset = Record::NO_OFFSET,
                    _ => {}
                }
                let kind = if read { RunKind::Poll } else { RunKind::Send };
                stored.push((store(&mut arena, kind, key, &records), records));
            }
            for (run, records) in &stored {
                prop_assert_eq!(arena.of(run), &records[..]);
            }
            let mut beside = [0, 1, 2].map(|key| arena.beside(KeyId(key), &0u32));
            for (at, (run, _)) in stored.iter().enumerate() {
                beside_run(&mut beside[run.key.at()], run).fill(at as u32 + 1);
            }
            let column = Column::of_keys(beside);
            for (at, (run, records)) in stored.iter().enumerate() {
                prop_assert_eq!(column.of(run).len(), records.len());
                // Later runs may share the same records.
                prop_assert!(column.of(run).iter().all(|&last| last > at as u32));
            }
        }
    }
}
