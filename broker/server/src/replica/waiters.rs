//! Delayed requests (Kafka's purgatory): produces that wait for their records to be held or
//! committed, and fetches that wait for more data.
//!
//! A parked produce belongs to one leader epoch. It fails when that leadership ends and never
//! completes later, because another leader's log may have different records at the same offsets.
//! The partition's actor owns it and alone completes it.
//!
//! A parked fetch is woken when a published view differs from what it has [`Seen`].
//! [`crate::replica::publication`] explains how this works without locks or lost wakeups.

use std::collections::BTreeMap;

use broker_base::types::{Acks, Offset};
use tokio::sync::Notify;

use crate::replica::publication::Wake;
pub use crate::replica::view::Seen;

/// Parked produce requests, ordered by the offset of their last record.
pub struct ProduceWaiters<T> {
    /// acks=1: waiting for the leader to hold the batch.
    held: BTreeMap<(Offset, u64), T>,
    /// acks=all: waiting for the high watermark.
    committed: BTreeMap<(Offset, u64), T>,
    /// Distinguishes requests that wait for the same offset (a batch and its retry).
    next: u64,
}

impl<T> Default for ProduceWaiters<T> {
    fn default() -> Self {
        Self {
            held: BTreeMap::new(),
            committed: BTreeMap::new(),
            next: 0,
        }
    }
}

impl<T> ProduceWaiters<T> {
    /// Parks a request whose last record is at `last`.
    pub fn park(&mut self, acks: Acks, last: Offset, waiter: T) {
        let key = (last, self.next);
        self.next += 1;
        match acks {
            Acks::All => self.committed.insert(key, waiter),
            Acks::Zero | Acks::One => self.held.insert(key, waiter),
        };
    }

    /// Removes and returns the requests with `acks` whose last record is below `end`, in offset
    /// order.
    pub(crate) fn take_below(&mut self, acks: Acks, end: Offset) -> Vec<(Offset, T)> {
        let parked = match acks {
            Acks::All => &mut self.committed,
            Acks::Zero | Acks::One => &mut self.held,
        };
        if parked.first_key_value().is_none_or(|(key, _)| key.0 >= end) {
            return Vec::new();
        }
        let rest = parked.split_off(&(end, 0));
        let ready = std::mem::replace(parked, rest);
        ready
            .into_iter()
            .map(|((last, _), waiter)| (last, waiter))
            .collect()
    }

    /// Removes and returns all requests, for when the leadership ends.
    pub(crate) fn take_all(&mut self) -> Vec<T> {
        let held = std::mem::take(&mut self.held);
        let committed = std::mem::take(&mut self.committed);
        held.into_values().chain(committed.into_values()).collect()
    }

    /// Keeps only the requests for which `waits` returns true.
    pub fn retain(&mut self, mut waits: impl FnMut(&T) -> bool) {
        self.held.retain(|_, waiter| waits(waiter));
        self.committed.retain(|_, waiter| waits(waiter));
    }

    /// Number of parked requests.
    pub fn len(&self) -> usize {
        self.held.len() + self.committed.len()
    }

    /// Whether no request is parked.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Wake for Notify {
    fn wake(&self) {
        self.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn produces_are_taken_when_the_end_has_passed_their_last_record() {
        let mut waiters = ProduceWaiters::default();
        waiters.park(Acks::All, Offset(4), "all 4");
        waiters.park(Acks::All, Offset(9), "all 9");
        waiters.park(Acks::All, Offset(4), "its repetition");
        waiters.park(Acks::One, Offset(4), "one 4");
        assert_eq!(waiters.take_below(Acks::All, Offset(4)), vec![]);
        assert_eq!(
            waiters.take_below(Acks::All, Offset(5)),
            vec![(Offset(4), "all 4"), (Offset(4), "its repetition")]
        );
        assert_eq!(
            waiters.take_below(Acks::One, Offset(9)),
            vec![(Offset(4), "one 4")]
        );
        assert_eq!(waiters.len(), 1);
        assert_eq!(waiters.take_all(), vec!["all 9"]);
        assert!(waiters.is_empty());
    }
}
