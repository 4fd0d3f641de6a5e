//! The leader epoch cache: maps each epoch to the offset of its first record, derived from the
//! batch headers.
//!
//! Invariants: epochs and start offsets both increase. The epoch of the last record below the log
//! start offset is retained, with its true start offset. It detects a log that diverged there,
//! which matters because producer state outlives deleted records. The cache has no file of its own;
//! recovery rebuilds it (invariant I19).

use std::sync::Arc;

use broker_base::types::{EpochEnd, LeaderEpoch, Offset};

/// The epochs of one log, oldest first. Cloning is cheap: snapshots share the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EpochCache {
    starts: Arc<Vec<(LeaderEpoch, Offset)>>,
}

impl EpochCache {
    /// The inverse of [`Self::list`]. Returns `None` unless epochs and offsets both increase.
    pub fn from_list(starts: Vec<(LeaderEpoch, Offset)>) -> Option<Self> {
        let rising =
            |pair: &[(LeaderEpoch, Offset)]| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1;
        let starts = starts.windows(2).all(rising).then(|| Arc::new(starts))?;
        Some(Self { starts })
    }

    /// Every epoch with its start, oldest first.
    pub fn list(&self) -> &[(LeaderEpoch, Offset)] {
        &self.starts
    }

    /// Epoch of the last batch, even if it has been deleted.
    pub fn last(&self) -> Option<LeaderEpoch> {
        self.starts.last().map(|(epoch, _)| *epoch)
    }

    /// Epoch of the batch at `offset`. Returns the first epoch for a lower offset, which occurs in
    /// the batch that contains the log start offset.
    pub fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.starts.partition_point(|(_, start)| *start <= offset);
        self.starts
            .get(after.saturating_sub(1))
            .map(|(epoch, _)| *epoch)
    }

    /// Records a batch that starts at `base`.
    pub fn push(&mut self, epoch: LeaderEpoch, base: Offset) {
        assert!(
            self.last().is_none_or(|last| last <= epoch),
            "epoch {epoch} at {base} after {:?}",
            self.last()
        );
        if self.last() == Some(epoch) {
            return;
        }
        let starts = Arc::make_mut(&mut self.starts);
        // An epoch that starts at or after `base` has no records left.
        while starts.pop_if(|(_, start)| *start >= base).is_some() {}
        starts.push((epoch, base));
    }

    /// See [`EpochEnd`]; `log_end` is where the last epoch ends.
    pub fn end_offset_for(&self, requested: LeaderEpoch, log_end: Offset) -> EpochEnd {
        let above = self
            .starts
            .partition_point(|(epoch, _)| *epoch <= requested);
        EpochEnd {
            epoch: match above.checked_sub(1) {
                Some(floor) => self.starts[floor].0,
                None => requested,
            },
            end: self.starts.get(above).map_or(log_end, |(_, start)| *start),
        }
    }

    /// Removes the epochs that start at or above `end`.
    pub fn truncate(&mut self, end: Offset) {
        let keep = self.starts.partition_point(|(_, start)| *start < end);
        if keep < self.starts.len() {
            Arc::make_mut(&mut self.starts).truncate(keep);
        }
    }

    /// Removes the epochs below `start`, except that of the record just before it.
    pub fn advance_start(&mut self, start: Offset) {
        let before = self.starts.partition_point(|(_, first)| *first < start);
        if before > 1 {
            Arc::make_mut(&mut self.starts).drain(..before - 1);
        }
    }

    /// Whether the epoch of the record before `offset` is known. It is not after a full truncation.
    pub fn knows_before(&self, offset: Offset) -> bool {
        let first = self.starts.first();
        offset <= Offset::ZERO || first.is_some_and(|(_, start)| *start < offset)
    }

    /// Removes all epochs.
    pub fn clear(&mut self) {
        self.starts = Arc::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(starts: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::default();
        for (epoch, base) in starts {
            cache.push(LeaderEpoch(*epoch), Offset(*base));
        }
        cache
    }

    fn end(cache: &EpochCache, requested: i32, log_end: i64) -> (i32, i64) {
        let found = cache.end_offset_for(LeaderEpoch(requested), Offset(log_end));
        (found.epoch.get(), found.end.get())
    }

    #[test]
    fn an_epoch_ends_where_the_next_one_begins() {
        let cache = cache(&[(1, 0), (1, 3), (2, 5), (5, 9)]);
        assert_eq!(end(&cache, 0, 12), (0, 0), "older than the log");
        assert_eq!(end(&cache, 1, 12), (1, 5));
        assert_eq!(end(&cache, 4, 12), (2, 9), "the largest not above");
        assert_eq!(end(&cache, 5, 12), (5, 12));
        assert_eq!(end(&cache, 9, 12), (5, 12));
        let at = |offset| cache.at(Offset(offset)).map(LeaderEpoch::get);
        assert_eq!(
            [at(0), at(4), at(5), at(30)].map(Option::unwrap),
            [1, 1, 2, 5]
        );
        assert_eq!(end(&EpochCache::default(), 3, 0), (3, 0));
    }

    #[test]
    fn truncation_forgets_epochs_that_lost_all_records() {
        let mut cut = cache(&[(1, 0), (2, 5), (5, 9)]);
        cut.truncate(Offset(9));
        assert_eq!(cut, cache(&[(1, 0), (2, 5)]));
        cut.truncate(Offset(6));
        assert_eq!(cut, cache(&[(1, 0), (2, 5)]));
        cut.truncate(Offset(0));
        assert_eq!(cut.last(), None);
    }

    #[test]
    fn the_epoch_of_the_record_before_the_start_stays() {
        let mut cut = cache(&[(1, 0), (2, 5), (5, 9)]);
        cut.advance_start(Offset(0));
        assert_eq!(cut, cache(&[(1, 0), (2, 5), (5, 9)]));
        cut.advance_start(Offset(7));
        assert_eq!(cut, cache(&[(2, 5), (5, 9)]));
        cut.advance_start(Offset(9));
        assert_eq!(cut, cache(&[(2, 5), (5, 9)]), "record 8 was of epoch 2");
        assert_eq!(end(&cut, 1, 12), (1, 5), "a log of epoch 1 parted at 5");
        cut.advance_start(Offset(20));
        assert_eq!(cut, cache(&[(5, 9)]), "the whole log is gone");
        assert_eq!(end(&cut, 5, 20), (5, 20));
        assert!(cut.knows_before(Offset(20)) && !cut.knows_before(Offset(9)));
        assert!(!EpochCache::default().knows_before(Offset(1)));
        assert!(EpochCache::default().knows_before(Offset(0)));
    }
}
