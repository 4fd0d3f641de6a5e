//! The values of `__transaction_state`: Kafka's `TransactionLogValue`, version 1, so that its tools
//! can print them. What Kafka's schema lacks is in tagged fields that it does not use.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::controller::image::MetadataImage;
use broker_base::records::fields::{Reader, Writer};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{ProducerIdAndEpoch, TopicId, TopicPartition, TransactionNumber};
use bytes::Bytes;

use crate::txn::transaction::{State, Transaction, TransactionVersion};

const VERSION: i16 = 1;
/// In a topic, its id. In the value, the transaction number, the transaction version, the previous
/// producer id and epoch, and those of the markers.
const TAG: usize = 10_000;
const NO_PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch::new(-1, -1);

fn put_producer(writer: &mut Writer, producer: ProducerIdAndEpoch) -> &mut Writer {
    writer.int64(producer.id.get()).int16(producer.epoch.get())
}

fn producer(reader: &mut Reader) -> Option<ProducerIdAndEpoch> {
    Some(ProducerIdAndEpoch::new(reader.int64()?, reader.int16()?))
}

impl Transaction {
    pub(crate) fn encode(&self, image: &MetadataImage, bugs: BugSet) -> Bytes {
        let partitions: Vec<_> = self.partitions.iter().collect();
        let topics: Vec<_> = partitions.chunk_by(|a, b| a.topic == b.topic).collect();
        let forgotten = bugs.has(SeededBug::PreviousProducerNotStored);
        let previous = self.previous.filter(|_| !forgotten);
        let of_markers = match self.state {
            State::Prepare(_, producer) => producer,
            State::Empty | State::Ongoing | State::Complete(_) => NO_PRODUCER,
        };
        put_producer(&mut Writer::flexible(VERSION), self.producer)
            .millis(self.timeout)
            .int8(self.state_id().cast_signed())
            .array(topics, |writer, partitions| {
                let id = partitions[0].topic;
                writer
                    .text(image.topics.get(&id).map_or("", |topic| &topic.name))
                    .array(partitions, |writer, one| writer.int32(one.partition))
                    .tag(TAG, |writer| writer.uuid(id.0))
            })
            .int64(self.updated_ms)
            .int64(self.started_ms)
            .tag(TAG, |writer| {
                writer.int64(self.number.get()).int8(match self.version {
                    TransactionVersion::V1 => 1,
                    TransactionVersion::V2 => 2,
                });
                put_producer(writer, previous.unwrap_or(NO_PRODUCER));
                put_producer(writer, of_markers)
            })
            .finish()
    }

    /// Decodes a value. The deadline is not stored.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let mut reader = Reader::flexible(value, VERSION)?;
        let (current, timeout, state) = (producer(&mut reader)?, reader.millis()?, reader.int8()?);
        let topics: Vec<BTreeSet<_>> = reader.array(|reader| {
            reader.text()?;
            let indexes: Vec<i32> = reader.array(Reader::int32)?;
            let topic = TopicId(reader.tag(TAG)??.uuid()?);
            let partition = |partition| TopicPartition { topic, partition };
            Some(indexes.into_iter().map(partition).collect())
        })?;
        let (updated_ms, started_ms) = (reader.int64()?, reader.int64()?);
        let mut tagged = reader.tag(TAG)??;
        let (number, version) = (TransactionNumber(tagged.int64()?), tagged.int8()?);
        let (previous, of_markers) = (producer(&mut tagged)?, producer(&mut tagged)?);
        Some(Self {
            producer: current,
            timeout,
            partitions: topics.into_iter().flatten().collect(),
            started_ms,
            previous: Some(previous).filter(|previous| *previous != NO_PRODUCER),
            state: match state {
                0 => State::Empty,
                1 => State::Ongoing,
                2 | 3 => State::Prepare(state == 2, of_markers),
                4 | 5 => State::Complete(state == 4),
                _ => return None,
            },
            number,
            version: match version {
                1 => TransactionVersion::V1,
                2 => TransactionVersion::V2,
                _ => return None,
            },
            updated_ms,
            deadline: Duration::ZERO,
        })
    }
}
