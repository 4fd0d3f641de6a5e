//! The partition actor's transaction state: the fold of `broker_rules::txn` at the log end offset
//! and at the high watermark.

use std::collections::VecDeque;

use broker_base::records::marker::Marker;
use broker_base::seeded_bug::BugSet;
use broker_base::types::{Offset, ProducerId, ProducerIdAndEpoch, TransactionNumber};
use broker_rules::txn::aborted::AbortedIndex;
use broker_rules::txn::partition::PartitionTransactions;
use bytes::BufMut;

/// A batch that belongs to a transaction.
#[derive(Clone, Copy)]
pub(super) enum Entry {
    Records(ProducerIdAndEpoch),
    Marker(Marker),
}

#[derive(Default)]
pub(super) struct Transactions {
    /// Validates batches and markers.
    newest: PartitionTransactions,
    /// Gives the last stable offset, so a transaction is open until its marker is committed.
    committed: PartitionTransactions,
    aborted: AbortedIndex,
    /// Entries that are in `newest` but not in `committed`, with their base offsets.
    uncommitted: VecDeque<(Entry, Offset)>,
    /// From here on, transactions may begin or end among unreadable batches.
    in_doubt: Option<Offset>,
}

impl Transactions {
    /// Parses the output of [`Self::store`]; `None` if it is malformed.
    pub fn restore(mut stored: &[u8]) -> Option<Self> {
        let committed = PartitionTransactions::restore(&mut stored)?;
        Some(Self {
            newest: committed.clone(),
            committed,
            aborted: AbortedIndex::restore(stored)?,
            ..Self::default()
        })
    }

    pub fn with_bugs(self, bugs: BugSet) -> Self {
        Self {
            newest: self.newest.with_bugs(bugs),
            ..self
        }
    }

    /// Serializes the committed state below `at`, with the aborted transactions from `from` on.
    pub fn store(&self, from: Offset, at: Offset, out: &mut impl BufMut) {
        match self.in_doubt {
            // Their markers may be lost with the deleted records. A replay reopens the others.
            Some(_) => self.committed.clone().without_open().store(at, out),
            None => self.committed.store(at, out),
        }
        self.aborted.store(from, at, out);
    }

    /// Whether no transaction is known to have been committed or aborted here, or to be open.
    pub fn is_empty(&self) -> bool {
        self.committed.open().is_empty()
            && self.committed.markers().is_empty()
            && self.aborted.is_empty()
    }

    pub fn newest(&self) -> &PartitionTransactions {
        &self.newest
    }

    pub fn aborted(&self) -> &AbortedIndex {
        &self.aborted
    }

    /// The offset of each producer's last committed marker.
    pub(crate) fn last_markers(&self) -> impl Iterator<Item = Offset> {
        self.committed.marker_offsets()
    }

    pub fn expire(&mut self, id: ProducerId) {
        self.newest.expire(id);
        self.committed.expire(id);
    }

    pub(crate) fn forget_open(&mut self) {
        for state in [&mut self.newest, &mut self.committed] {
            *state = std::mem::take(state).without_open();
        }
    }

    /// Consumers of committed transactions read only below this offset.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let open = self.committed.first_unstable_offset();
        open.into_iter().chain(self.in_doubt).min()
    }

    pub fn fold(&mut self, entry: Entry, base_offset: Offset) {
        fold_newest(&mut self.newest, &entry, base_offset);
        self.uncommitted.push_back((entry, base_offset));
    }

    pub fn note_verified(&mut self, id: ProducerId, number: TransactionNumber) {
        self.newest.note_verified(id, number);
    }

    /// Records that batches from `at` on could not be read. They may be readable a moment later,
    /// and belong to an aborted transaction.
    pub(crate) fn skip_unreadable(&mut self, at: Offset) {
        self.in_doubt
            .get_or_insert(self.newest.first_unstable_offset().unwrap_or(at));
    }

    pub fn in_doubt(&self) -> Option<Offset> {
        self.in_doubt
    }

    /// Advances the committed state to `hw`.
    pub fn commit(&mut self, hw: Offset) {
        while let Some((entry, offset)) = self.uncommitted.front().copied()
            && offset < hw
        {
            match entry {
                Entry::Records(producer) => self.committed.fold_batch(producer, offset),
                Entry::Marker(marker) => {
                    if let Some(aborted) = self.committed.fold_marker(&marker, offset) {
                        self.aborted.push(aborted);
                    }
                }
            }
            self.uncommitted.pop_front();
        }
    }

    /// Truncates the state to `to`, which reopens a transaction whose marker is cut. Returns false
    /// if that cuts a committed marker.
    pub fn truncate(&mut self, to: Offset, bugs: BugSet) -> bool {
        if self.committed.end() > to {
            return false;
        }
        self.uncommitted.retain(|(_, offset)| *offset < to);
        self.newest = self.committed.clone().with_bugs(bugs);
        for (entry, offset) in &self.uncommitted {
            fold_newest(&mut self.newest, entry, *offset);
        }
        true
    }

    pub(crate) fn forget_aborted(&mut self, at: Offset) {
        self.aborted.advance_start(at);
    }
}

fn fold_newest(newest: &mut PartitionTransactions, entry: &Entry, offset: Offset) {
    match entry {
        Entry::Records(producer) => newest.fold_batch(*producer, offset),
        Entry::Marker(marker) => {
            newest.fold_marker(marker, offset);
        }
    }
}
