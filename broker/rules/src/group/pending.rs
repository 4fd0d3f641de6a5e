//! Offsets that were committed in a transaction which has not ended yet (KIP-447).
//!
//! The offsets topic holds no transactional batches and no markers, so the coordinator stays its
//! only writer. A pending offset is a plain record under a key with the producer id. A marker moves
//! or drops these records, and stores its transaction number, by which a late TxnOffsetCommit is
//! refused.

use std::collections::{BTreeMap, BTreeSet};

use broker_base::records::fields::{Reader, Writer};
use broker_base::types::{ProducerId, TopicId, TransactionNumber};

use crate::group::offsets::{self, Named, Position};
use crate::group::record::Subject;
use crate::group::turn::Turn;

const VERSION: i16 = 0;
/// Producers whose last marker is retained.
const MARKERS_RETAINED: usize = 10_000;

/// A group's id, and one of the partitions that it consumes.
pub(super) type GroupPartition = (String, Named);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pending {
    pub position: Position,
    pub topic: TopicId,
    pub number: TransactionNumber,
    /// Orders the pending offsets of one partition. The last written wins, whichever transaction
    /// commits last.
    pub order: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PendingOffsets {
    by_partition: BTreeMap<GroupPartition, BTreeMap<ProducerId, Pending>>,
    by_producer: BTreeMap<ProducerId, BTreeSet<GroupPartition>>,
    /// The number and time of each producer's last marker.
    markers: BTreeMap<ProducerId, (TransactionNumber, i64)>,
    markers_by_age: BTreeSet<(i64, ProducerId)>,
    size: usize,
}

fn subject(producer: ProducerId, (topic, partition): &Named) -> Subject {
    Subject::PendingOffset(producer.get(), topic.clone(), *partition)
}

impl PendingOffsets {
    /// The approximate size of the pending offsets, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    pub fn contains(&self, group: &str, named: &Named) -> bool {
        !self.by_partition.is_empty()
            && self
                .by_partition
                .contains_key(&(group.to_owned(), named.clone()))
    }

    /// Whether the marker of that transaction has already arrived.
    pub fn has_ended(&self, producer: ProducerId, number: TransactionNumber) -> bool {
        self.markers
            .get(&producer)
            .is_some_and(|(last, _)| *last >= number)
    }

    pub fn add(
        &mut self,
        at: GroupPartition,
        (producer, number): (ProducerId, TransactionNumber),
        topic: TopicId,
        position: Position,
        turn: &mut Turn,
    ) {
        let others = self.by_partition.get(&at).into_iter().flatten();
        let order = others.map(|(_, other)| other.order + 1).max().unwrap_or(0);
        let value = Writer::flexible(VERSION)
            .int64(position.offset)
            .int32(position.leader_epoch)
            .text(&position.metadata)
            .uuid(topic.0)
            .int64(number.get())
            .int64(order)
            .finish();
        turn.write(&at.0, subject(producer, &at.1), Some(value));
        let pending = Pending {
            position,
            topic,
            number,
            order,
        };
        self.insert(at, producer, pending);
    }

    pub fn restore(
        &mut self,
        at: GroupPartition,
        producer: ProducerId,
        value: &[u8],
    ) -> Option<()> {
        let mut reader = Reader::flexible(value, VERSION)?;
        let pending = Pending {
            position: Position {
                offset: reader.int64()?,
                leader_epoch: reader.int32()?,
                metadata: reader.text()?,
            },
            topic: TopicId(reader.uuid()?),
            number: TransactionNumber(reader.int64()?),
            order: reader.int64()?,
        };
        self.insert(at, producer, pending);
        Some(())
    }

    /// The producer's offsets of transaction `number` and earlier ones.
    pub fn ended_by(
        &self,
        producer: ProducerId,
        number: TransactionNumber,
    ) -> Vec<(GroupPartition, Pending)> {
        let all = self.by_producer.get(&producer).into_iter().flatten();
        all.map(|at| (at.clone(), self.by_partition[at][&producer].clone()))
            .filter(|(_, pending)| pending.number <= number)
            .collect()
    }

    /// Deletes the partition's pending offsets that were written no later than `order`.
    pub fn supersede(&mut self, group: &str, named: &Named, order: i64, turn: &mut Turn) {
        if self.by_partition.is_empty() {
            return;
        }
        let at = (group.to_owned(), named.clone());
        let all = self.by_partition.get(&at).into_iter().flatten();
        let older = all.filter(|(_, pending)| pending.order <= order);
        for producer in older.map(|(producer, _)| *producer).collect::<Vec<_>>() {
            self.delete(&at, producer, turn);
        }
    }

    pub fn delete_group(&mut self, group: &str, turn: &mut Turn) {
        let first = (group.to_owned(), (String::new(), i32::MIN));
        let later = self.by_partition.range(first..).map(|(at, _)| at);
        let own = later.take_while(|(id, _)| id == group);
        for named in own.map(|(_, named)| named.clone()).collect::<Vec<_>>() {
            self.supersede(group, &named, i64::MAX, turn);
        }
    }

    pub fn delete(&mut self, at: &GroupPartition, producer: ProducerId, turn: &mut Turn) {
        let Some(producers) = self.by_partition.get_mut(at) else {
            return;
        };
        let Some(old) = producers.remove(&producer) else {
            return;
        };
        if producers.is_empty() {
            self.by_partition.remove(at);
        }
        let partitions = self.by_producer.entry(producer).or_default();
        partitions.remove(at);
        if partitions.is_empty() {
            self.by_producer.remove(&producer);
        }
        self.size -= size(&at.0, &at.1, &old.position);
        turn.write(&at.0, subject(producer, &at.1), None);
    }

    pub fn record_marker(
        &mut self,
        producer: ProducerId,
        number: TransactionNumber,
        turn: &mut Turn,
    ) {
        if self.has_ended(producer, number) {
            return;
        }
        if self.markers.len() >= MARKERS_RETAINED
            && !self.markers.contains_key(&producer)
            && let Some((_, oldest)) = self.markers_by_age.pop_first()
        {
            self.markers.remove(&oldest);
            turn.write("", Subject::LastMarker(oldest.get()), None);
        }
        let value = Writer::flexible(VERSION)
            .int64(number.get())
            .int64(turn.unix_millis)
            .finish();
        turn.write("", Subject::LastMarker(producer.get()), Some(value));
        self.insert_marker(producer, number, turn.unix_millis);
    }

    pub fn restore_marker(&mut self, producer: ProducerId, value: &[u8]) -> Option<()> {
        let mut reader = Reader::flexible(value, VERSION)?;
        self.insert_marker(
            producer,
            TransactionNumber(reader.int64()?),
            reader.int64()?,
        );
        Some(())
    }

    fn insert_marker(&mut self, producer: ProducerId, number: TransactionNumber, at: i64) {
        if let Some((_, before)) = self.markers.insert(producer, (number, at)) {
            self.markers_by_age.remove(&(before, producer));
        }
        self.markers_by_age.insert((at, producer));
    }

    fn insert(&mut self, at: GroupPartition, producer: ProducerId, pending: Pending) {
        self.size += size(&at.0, &at.1, &pending.position);
        let producers = self.by_partition.entry(at.clone()).or_default();
        if let Some(old) = producers.insert(producer, pending) {
            self.size -= size(&at.0, &at.1, &old.position);
        }
        self.by_producer.entry(producer).or_default().insert(at);
    }
}

/// The approximate size of one pending offset, which is in two indexes.
pub(super) fn size(group: &str, named: &Named, position: &Position) -> usize {
    2 * offsets::size(group, named, position)
}
