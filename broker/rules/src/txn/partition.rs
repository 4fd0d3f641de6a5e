//! The transactions of one partition: a fold over its log, and the rules by which a leader admits
//! transactional batches and markers. Followers validate nothing.
//!
//! A transaction's first batch is appended only after the coordinator has verified it (KIP-890).
//! Verifications and markers both carry the transaction number, and the partition remembers that of
//! each producer's last marker. Whatever arrives with that number or a lower one is late. This one
//! comparison does the work of Kafka's verification guard and of its checks of producer and
//! coordinator epochs on markers, and also protects version 1 producers, whose epoch does not
//! change.

use std::collections::BTreeMap;

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::marker::Marker;
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionNumber,
};
use bytes::{Buf, BufMut};
use kafka_protocol::ResponseError;

use crate::txn::Outcome;
use crate::txn::aborted::AbortedTransaction;

/// Producers whose last marker is retained, besides those with an open transaction.
const MARKERS_RETAINED: usize = 10_000;

/// A transaction that has records in the partition, but no marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct OpenTransaction {
    /// Its producer epoch.
    pub epoch: ProducerEpoch,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// Its number, which only the leader that had it verified knows.
    verified: Option<TransactionNumber>,
}

/// A producer's last marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LastMarker {
    /// The lowest producer epoch that may still write.
    pub epoch: ProducerEpoch,
    /// The epoch of the coordinator that sent it.
    pub coordinator_epoch: LeaderEpoch,
    number: Option<TransactionNumber>,
    offset: Offset,
}

/// The transaction state of one partition, as of some offset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PartitionTransactions {
    open: BTreeMap<ProducerId, OpenTransaction>,
    open_by_offset: BTreeMap<Offset, ProducerId>,
    markers: BTreeMap<ProducerId, LastMarker>,
    markers_by_offset: BTreeMap<Offset, ProducerId>,
    bugs: BugSet,
}

impl PartitionTransactions {
    /// Returns the same state with `bugs` enabled.
    pub fn with_bugs(self, bugs: BugSet) -> Self {
        Self { bugs, ..self }
    }

    /// Whether a transactional batch of `producer` would be the first of its transaction here.
    pub fn needs_verification(&self, producer: ProducerIdAndEpoch) -> bool {
        !self.is_fenced(producer) && !self.continues(producer) && self.verifies()
    }

    /// Decides whether a leader may append a producer's batch. `verified` is the coordinator's
    /// response, if it was asked.
    pub fn admit(
        &self,
        producer: ProducerIdAndEpoch,
        transactional: bool,
        verified: Option<TransactionNumber>,
    ) -> Outcome {
        if self.is_fenced(producer) {
            return Err(ResponseError::InvalidProducerEpoch);
        }
        let is_open = self.open.contains_key(&producer.id);
        match (transactional, is_open) {
            (false, false) => return Ok(()),
            (false, true) => return Err(ResponseError::InvalidTxnState),
            (true, true) if self.continues(producer) => return Ok(()),
            // This leader is deposed and has missed a marker, or the older transaction is hanging.
            (true, true) => return Err(ResponseError::NotEnoughReplicas),
            (true, false) => {}
        }
        let is_current = verified.is_some_and(|number| !self.has_ended(producer.id, number));
        let admitted = match verified {
            Some(_) => is_current || self.bugs.has(SeededBug::LateVerificationAccepted),
            None => !self.verifies(),
        };
        if !admitted {
            // The coordinator may have been deposed. A retry is verified again.
            return Err(ResponseError::NotEnoughReplicas);
        }
        uphold(Invariant::TransactionsAtomic, self.bugs, is_current);
        Ok(())
    }

    /// Decides whether a leader appends `marker`. If its transaction has already ended here,
    /// returns the offset that must be committed before the marker is acknowledged.
    pub fn admit_marker(&self, marker: &Marker) -> Outcome<Option<Offset>> {
        let id = marker.producer.id;
        let Some(number) = marker.number else {
            return match self.open.get(&id) {
                None => Err(ResponseError::InvalidTxnState),
                Some(_) if self.continues(marker.producer) => Ok(None),
                Some(_) => Err(ResponseError::InvalidProducerEpoch),
            };
        };
        // A replica that began at its leader's log start offset may lack the producer's last
        // marker.
        let is_newer = |open: &&OpenTransaction| {
            open.epoch > marker.producer.epoch || open.verified > Some(number)
        };
        let ended_at = match self.has_ended(id, number) {
            true => Some(self.markers[&id].offset),
            false => self
                .open
                .get(&id)
                .filter(is_newer)
                .map(|open| open.first_offset),
        };
        let is_late = ended_at.is_some();
        if is_late && self.bugs.has(SeededBug::RepeatedMarkerRefused) {
            return Err(ResponseError::InvalidProducerEpoch);
        }
        if is_late && !self.bugs.has(SeededBug::MarkerUnfenced) {
            return Ok(ended_at);
        }
        uphold(Invariant::TransactionsAtomic, self.bugs, !is_late);
        Ok(None)
    }

    /// Records a transactional batch at `base_offset`.
    pub fn fold_batch(&mut self, producer: ProducerIdAndEpoch, base_offset: Offset) {
        self.open.entry(producer.id).or_insert_with(|| {
            self.open_by_offset.insert(base_offset, producer.id);
            OpenTransaction {
                epoch: producer.epoch,
                first_offset: base_offset,
                verified: None,
            }
        });
    }

    /// Records the number of a transaction whose first batch this leader has just appended.
    pub fn note_verified(&mut self, id: ProducerId, number: TransactionNumber) {
        if let Some(open) = self.open.get_mut(&id) {
            open.verified.get_or_insert(number);
        }
    }

    /// Forgets the last marker of a producer.
    pub fn expire(&mut self, id: ProducerId) {
        if let Some(last) = self.markers.remove(&id) {
            self.markers_by_offset.remove(&last.offset);
        }
    }

    /// Whether the producer has neither an open transaction, nor a marker from `offset` on.
    pub fn is_idle_since(&self, id: ProducerId, offset: Offset) -> bool {
        !self.open.contains_key(&id) && self.markers.get(&id).is_none_or(|it| it.offset < offset)
    }

    /// Returns the state without its open transactions.
    pub fn without_open(mut self) -> Self {
        self.open.clear();
        self.open_by_offset.clear();
        self
    }

    /// Records a marker at `offset`. Returns the transaction that it aborts, if that has records.
    pub fn fold_marker(&mut self, marker: &Marker, offset: Offset) -> Option<AbortedTransaction> {
        let producer_id = marker.producer.id;
        let mut last = LastMarker {
            epoch: marker.producer.epoch,
            coordinator_epoch: marker.coordinator_epoch,
            number: marker.number,
            offset,
        };
        if let Some(before) = self.markers.get(&producer_id) {
            last.epoch = last.epoch.max(before.epoch);
            last.number = last.number.max(before.number);
            self.markers_by_offset.remove(&before.offset);
        }
        self.retain_marker(producer_id, last);
        let open = self.open.remove(&producer_id)?;
        self.open_by_offset.remove(&open.first_offset);
        (!marker.committed).then(|| AbortedTransaction {
            producer_id,
            first_offset: open.first_offset,
            marker_offset: offset,
            last_stable_offset: self.first_unstable_offset().unwrap_or(offset.plus(1)),
        })
    }

    /// The first offset of the oldest open transaction. In the state as of the high watermark, this
    /// is the last stable offset.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.open_by_offset.keys().next().copied()
    }

    /// The open transactions, by producer.
    pub fn open(&self) -> &BTreeMap<ProducerId, OpenTransaction> {
        &self.open
    }

    /// The last markers, by producer.
    pub fn markers(&self) -> &BTreeMap<ProducerId, LastMarker> {
        &self.markers
    }

    /// The offsets of the last markers.
    pub fn marker_offsets(&self) -> impl Iterator<Item = Offset> {
        self.markers_by_offset.keys().copied()
    }

    /// The offset after the last marker.
    pub fn end(&self) -> Offset {
        let last = self.markers_by_offset.keys().next_back();
        last.map_or(Offset::ZERO, |last| last.plus(1))
    }

    /// Serializes the part of the state that cannot be rebuilt from the log from `below` on.
    pub fn store(&self, below: Offset, out: &mut impl BufMut) {
        let open = self.open_by_offset.range(..below);
        out.put_u64_le(open.clone().count() as u64);
        for (offset, id) in open {
            out.put_i64_le(id.get());
            out.put_i16_le(self.open[id].epoch.get());
            out.put_i64_le(offset.get());
        }
        let markers = self.markers_by_offset.range(..below);
        out.put_u64_le(markers.clone().count() as u64);
        for (offset, id) in markers {
            let last = &self.markers[id];
            out.put_i64_le(id.get());
            out.put_i16_le(last.epoch.get());
            out.put_i64_le(offset.get());
            out.put_i32_le(last.coordinator_epoch.get());
            out.put_i64_le(last.number.map_or(-1, TransactionNumber::get));
        }
    }

    /// Parses the output of [`Self::store`] from the front of `from`; `None` if it is malformed.
    pub fn restore(from: &mut &[u8]) -> Option<Self> {
        let producer_at = |from: &mut &[u8]| {
            let (id, epoch) = (from.try_get_i64_le().ok()?, from.try_get_i16_le().ok()?);
            let offset = Offset(from.try_get_i64_le().ok()?);
            Some((ProducerIdAndEpoch::new(id, epoch), offset))
        };
        let mut state = Self::default();
        for _ in 0..from.try_get_u64_le().ok()? {
            let (producer, offset) = producer_at(from)?;
            state.fold_batch(producer, offset);
        }
        for _ in 0..from.try_get_u64_le().ok()? {
            let (producer, offset) = producer_at(from)?;
            let coordinator_epoch = LeaderEpoch(from.try_get_i32_le().ok()?);
            let number = from.try_get_i64_le().ok()?;
            let last = LastMarker {
                epoch: producer.epoch,
                coordinator_epoch,
                number: (number >= 0).then_some(TransactionNumber(number)),
                offset,
            };
            state.retain_marker(producer.id, last);
        }
        Some(state)
    }

    fn retain_marker(&mut self, id: ProducerId, last: LastMarker) {
        self.markers.insert(id, last);
        self.markers_by_offset.insert(last.offset, id);
        let mut oldest_first = self.markers_by_offset.iter();
        if self.markers.len() > MARKERS_RETAINED + self.open.len()
            && let Some((&at, &oldest)) = oldest_first.find(|(_, id)| !self.open.contains_key(id))
        {
            self.markers_by_offset.remove(&at);
            self.markers.remove(&oldest);
        }
    }

    fn verifies(&self) -> bool {
        !self.bugs.has(SeededBug::FirstBatchUnverified)
    }

    fn is_fenced(&self, producer: ProducerIdAndEpoch) -> bool {
        let by_marker = self.markers.get(&producer.id).map(|last| last.epoch);
        let by_batch = self.open.get(&producer.id).map(|open| open.epoch);
        by_marker.max(by_batch) > Some(producer.epoch)
    }

    fn continues(&self, producer: ProducerIdAndEpoch) -> bool {
        let open = self.open.get(&producer.id);
        open.is_some_and(|open| open.epoch == producer.epoch)
    }

    fn has_ended(&self, id: ProducerId, number: TransactionNumber) -> bool {
        self.markers.get(&id).and_then(|last| last.number) >= Some(number)
    }
}

#[cfg(test)]
#[path = "partition_test.rs"]
mod tests;
