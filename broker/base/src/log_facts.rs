//! The pure cores' view of a log: its offsets and leader epochs, but not its data.

pub use crate::types::EpochEnd;
use crate::types::{LeaderEpoch, Offset};

/// The state of one partition's log at the time of an event.
pub trait LogFacts {
    /// The log start offset.
    fn log_start(&self) -> Offset;
    /// The log end offset (LEO): the offset of the next record.
    fn log_end(&self) -> Offset;
    /// The end of the data that this replica *holds*: synced in fsync mode, written in replicated
    /// mode. At most the log end offset. The high watermark is computed from it.
    fn held_end(&self) -> Offset;
    /// Whether all changes to the log, including truncations, are held.
    fn is_settled(&self) -> bool;
    /// The leader epoch of the last record; `None` if the log is empty.
    fn last_epoch(&self) -> Option<LeaderEpoch>;
    /// A follower's next fetch offset, and the epoch of the record before it. This is the log end
    /// offset, or the first corrupt record that must be fetched again.
    fn fetch_position(&self) -> (Offset, Option<LeaderEpoch>) {
        (self.log_end(), self.last_epoch())
    }
    /// Whether the epoch of the record just before the log start offset is known. It is unknown if
    /// the replica started at its leader's log start offset.
    fn knows_before_start(&self) -> bool {
        self.log_start() <= Offset::ZERO
    }
    /// Returns the end offset of `epoch` (KIP-101, KIP-279).
    fn end_offset_for(&self, epoch: LeaderEpoch) -> EpochEnd;
}

/// [`LogFacts::end_offset_for`] over a list of `(epoch, start offset)`, ascending in both.
pub fn end_offset_in(
    starts: impl DoubleEndedIterator<Item = (LeaderEpoch, Offset)>,
    log_end: Offset,
    requested: LeaderEpoch,
) -> EpochEnd {
    let mut end = log_end;
    for (epoch, start) in starts.rev() {
        if epoch <= requested {
            return EpochEnd { epoch, end };
        }
        end = start;
    }
    EpochEnd {
        epoch: requested,
        end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_ends_where_the_next_higher_one_starts() {
        let starts = [(1, 0), (2, 3), (5, 7)];
        let end = |requested| {
            let starts = starts.iter().map(|&(e, o)| (LeaderEpoch(e), Offset(o)));
            let found = end_offset_in(starts, Offset(9), LeaderEpoch(requested));
            (found.epoch.get(), found.end.get())
        };
        assert_eq!(end(0), (0, 0), "below every epoch: nothing in common");
        assert_eq!(end(1), (1, 3));
        assert_eq!(end(2), (2, 7));
        assert_eq!(
            end(3),
            (2, 7),
            "between epochs: the largest that is not above"
        );
        assert_eq!(end(5), (5, 9));
        assert_eq!(end(8), (5, 9));
        let empty = end_offset_in(std::iter::empty(), Offset(4), LeaderEpoch(2));
        assert_eq!((empty.epoch, empty.end), (LeaderEpoch(2), Offset(4)));
    }
}
