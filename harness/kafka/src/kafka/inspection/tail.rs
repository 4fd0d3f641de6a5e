//! Pure: what is kept of a partition's log, while cleaning, retention and truncations change it.
//!
//! Each read begins with the last batch that is known. If the log has another batch there, it was
//! truncated, and is compared with what is kept from its start on.

use std::ops::Range;

use bytes::Bytes;
use serde_json::Value as Json;

use crate::kafka::Batch;

/// What is kept of one batch.
pub(super) struct Contents {
    pub rows: Vec<Json>,
    /// Whether the cleaner has removed records that might have had rows.
    pub lacks_records: bool,
    /// Whether it was written before the run, like all that is missing before it.
    pub is_older_than_run: bool,
}

/// Who wrote a batch. Compaction changes none of this.
#[derive(PartialEq, Eq)]
struct Origin {
    leader_epoch: i32,
    producer_id: i64,
    is_control: bool,
}

struct Kept {
    first: i64,
    last: i64,
    origin: Origin,
    rows: Vec<Json>,
    /// Whether the last comparison with the whole log, or a later read, has found it.
    is_stored: bool,
}

#[derive(Default)]
pub(super) struct Tail {
    pub leader: i32,
    /// The log start offset at the last read.
    pub start: i64,
    /// The offset after the last batch that is known.
    pub next: i64,
    /// Whether any record of the run was gone before it was read.
    pub has_gap: bool,
    /// No batch from this offset on was gone before it was read.
    whole_from: i64,
    /// The rows of batches that a leader has served, and a later log lacks.
    pub truncated: Vec<Json>,
    /// The batches that have rows, and the last one.
    kept: Vec<Kept>,
    row_count: usize,
    most_rows: usize,
    /// The offsets of the log, if its leader has told them for the latest read.
    log: Option<Range<i64>>,
    /// Where that read goes on.
    position: i64,
    /// Whether the whole log is being compared with what is kept.
    is_comparing: bool,
}

impl Tail {
    pub fn new(most_rows: usize) -> Self {
        Self {
            most_rows,
            ..Self::default()
        }
    }

    /// The rows of the batches that are still stored, or else of the others. Those before a hole
    /// are left out, because their transaction would seem to lack its marker.
    pub fn rows(&self, is_stored: bool) -> Vec<&Json> {
        let chosen = self.kept.iter().filter(|kept| kept.is_stored == is_stored);
        let chosen = chosen.filter(|kept| is_stored || kept.first >= self.whole_from);
        chosen.flat_map(|kept| &kept.rows).collect()
    }

    /// Lets the next read find out which batches the log still has.
    pub fn compare_all(&mut self) {
        self.is_comparing = true;
        for kept in &mut self.kept {
            kept.is_stored = false;
        }
    }

    pub fn forget_end(&mut self) {
        self.log = None;
    }

    pub fn is_at_end(&self) -> bool {
        let log = self.log.as_ref();
        log.is_some_and(|log| self.position >= log.end)
    }

    /// Begins a read of a log with these offsets.
    pub fn resume(&mut self, log: Range<i64>) {
        if self.is_full() {
            return;
        }
        self.start = log.start;
        if log.start > self.next {
            // With a hole among the rows, a transaction would seem to lack its marker.
            self.remove_from(0);
            self.next = log.start;
            self.has_gap = true;
        }
        if log.end < self.next {
            self.truncate(log.end);
            self.is_comparing = true;
        }
        let last = self.kept.last().filter(|_| !self.is_comparing);
        self.position = last.map_or(log.start, |last| last.first.max(log.start));
        self.log = Some(log);
    }

    /// The offset from which to fetch, unless the read is over.
    pub fn wanted(&self) -> Option<i64> {
        let is_over = self.log.is_none() || self.is_at_end() || self.is_full();
        (!is_over).then_some(self.position)
    }

    /// Takes in the records of a response. Returns whether the read has moved on.
    pub fn take(&mut self, mut records: Bytes, contents_of: impl Fn(&Batch) -> Contents) -> bool {
        let before = self.position;
        while let Some(batch) = Batch::take(&mut records).filter(|_| !self.is_full()) {
            if batch.last_offset() < self.position {
                continue;
            }
            let contents = contents_of(&batch);
            let is_new = batch.base_offset() >= self.next;
            let differs = !is_new && !self.recognise(&batch, &contents);
            if differs && !self.is_comparing {
                self.is_comparing = true;
                self.position = self.start;
                return true;
            }
            if differs {
                self.truncate(batch.base_offset());
            }
            if is_new || differs {
                self.keep(&batch, contents);
            }
            self.position = batch.last_offset().saturating_add(1);
            self.next = self.next.max(self.position);
            self.is_comparing &= self.position < self.next;
        }
        self.position > before
    }

    pub fn is_full(&self) -> bool {
        self.row_count >= self.most_rows && !self.is_comparing
    }

    /// Whether a batch at offsets that have been read agrees with what is kept.
    fn recognise(&mut self, batch: &Batch, contents: &Contents) -> bool {
        let place = self.place_of(batch.base_offset());
        let next = self.kept.get_mut(place);
        let Some(kept) = next.filter(|kept| kept.first <= batch.last_offset()) else {
            return contents.rows.is_empty();
        };
        let has_same_rows = contents.lacks_records || contents.rows == kept.rows;
        kept.is_stored = has_same_rows && kept.origin == origin_of(batch);
        kept.is_stored
    }

    fn keep(&mut self, batch: &Batch, contents: Contents) {
        if batch.base_offset() > self.next {
            self.whole_from = batch.base_offset();
            self.has_gap = true;
        }
        self.has_gap |= contents.lacks_records;
        self.has_gap &= !contents.is_older_than_run || self.row_count > 0;
        self.kept.pop_if(|last| last.rows.is_empty());
        self.row_count += contents.rows.len();
        self.kept.push(Kept {
            first: batch.base_offset(),
            last: batch.last_offset(),
            origin: origin_of(batch),
            rows: contents.rows,
            is_stored: true,
        });
    }

    fn truncate(&mut self, offset: i64) {
        let mut rows = self.remove_from(self.place_of(offset));
        rows.truncate(self.most_rows.saturating_sub(self.truncated.len()));
        self.truncated.extend(rows);
        self.next = offset;
    }

    /// The place of the first kept batch that does not end before `offset`.
    fn place_of(&self, offset: i64) -> usize {
        self.kept.partition_point(|kept| kept.last < offset)
    }

    fn remove_from(&mut self, place: usize) -> Vec<Json> {
        let rows = Vec::from_iter(self.kept.drain(place..).flat_map(|kept| kept.rows));
        self.row_count -= rows.len();
        rows
    }
}

fn origin_of(batch: &Batch) -> Origin {
    Origin {
        leader_epoch: batch.leader_epoch(),
        producer_id: batch.sequence().producer,
        is_control: batch.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const HEADER_BYTES: usize = 61;

    /// A batch with one offset.
    fn batch(offset: i64, leader_epoch: i32) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes[11] = HEADER_BYTES as u8 - 12;
        bytes[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
        bytes[16] = 2;
        bytes
    }

    /// Reads a log that has batches of these offsets and leader epochs. Epoch 0 precedes the run.
    fn read(tail: &mut Tail, offsets: Range<i64>, log: &[(i64, i32)]) {
        let contents_of = |batch: &Batch| {
            let row = json!([batch.base_offset(), batch.leader_epoch()]);
            let is_older_than_run = batch.leader_epoch() == 0;
            Contents {
                is_older_than_run,
                lacks_records: false,
                rows: Vec::from_iter((!is_older_than_run).then_some(row)),
            }
        };
        tail.resume(offsets);
        while let Some(wanted) = tail.wanted() {
            let fetched = log.iter().filter(|(offset, _)| *offset >= wanted).take(2);
            let bytes = fetched.flat_map(|&(offset, epoch)| batch(offset, epoch));
            assert!(tail.take(bytes.collect(), contents_of));
        }
    }

    fn after_three_batches() -> Tail {
        let mut tail = Tail::new(5);
        read(&mut tail, 0..3, &[(0, 1), (1, 1), (2, 1)]);
        tail
    }

    #[test]
    fn what_was_read_outlives_the_cleaner_and_retention() {
        for (offsets, log) in [(0..4, &[(1, 1), (3, 2)][..]), (3..4, &[(3, 2)])] {
            let mut tail = after_three_batches();
            read(&mut tail, offsets.clone(), log);
            assert_eq!(
                json!(tail.rows(true)),
                json!([[0, 1], [1, 1], [2, 1], [3, 2]])
            );
            assert!(tail.is_at_end() && !tail.has_gap && tail.truncated.is_empty());

            tail.compare_all();
            read(&mut tail, offsets, log);
            assert_eq!(json!(tail.rows(true)), json!(log));
            assert_eq!(tail.rows(false).len(), 4 - log.len());
        }
    }

    #[test]
    fn a_truncation_is_found_whether_or_not_the_log_has_grown_again() {
        let log = [(0, 1), (1, 2), (2, 2), (3, 2)];
        for end in 1..=log.len() {
            let mut tail = after_three_batches();
            read(&mut tail, 0..end as i64, &log[..end]);
            assert_eq!(json!(tail.rows(true)), json!(log[..end]));
            let mut truncated = tail.truncated.clone();
            truncated.sort_by_key(|row| row[0].as_i64());
            assert_eq!(json!(truncated), json!([[1, 1], [2, 1]]));
            assert!(tail.is_at_end() && !tail.has_gap);
        }
    }

    #[test]
    fn records_that_were_deleted_unread_leave_no_hole_among_the_rows() {
        let mut tail = after_three_batches();
        read(&mut tail, 4..5, &[(4, 1)]);
        assert_eq!(json!(tail.rows(true)), json!([[4, 1]]));
        assert!(tail.has_gap && tail.start == 4);
    }

    #[test]
    fn a_removed_batch_is_not_listed_if_a_later_one_was_cleaned_unread() {
        let mut tail = after_three_batches();
        tail.compare_all();
        read(&mut tail, 0..5, &[(1, 1), (4, 1)]);
        assert_eq!(json!(tail.rows(true)), json!([[1, 1], [4, 1]]));
        assert!(tail.rows(false).is_empty());
    }

    #[test]
    fn only_a_gap_within_the_run_counts() {
        let mut tail = Tail::new(5);
        read(&mut tail, 0..9, &[(3, 0), (7, 0), (8, 1)]);
        assert!(!tail.has_gap);
        read(&mut tail, 0..11, &[(8, 1), (10, 1)]);
        assert!(tail.has_gap);
    }

    #[test]
    fn a_full_tail_is_not_at_the_end() {
        let mut tail = Tail::new(5);
        read(&mut tail, 0..6, &Vec::from_iter((0..6).map(|at| (at, 1))));
        assert_eq!(tail.rows(true).len(), 5);
        assert!(!tail.is_at_end());
    }
}
