//! Retried batches: the broker recognizes the duplicate but omits its offset, as the protocol
//! allows (DUPLICATE_SEQUENCE_NUMBER, base offset -1).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use uuid::Uuid;

use super::PartitionKey;
use crate::kafka::{Batch, Sequence};
use crate::wire::frame::RequestHead;
use crate::wire::shapes::{decode_request, decode_response, encode};

const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
/// Batches remembered per producer and partition, as in Apache Kafka.
const REMEMBERED: usize = 5;

fn key(name: &TopicName, id: Uuid, partition: i32) -> PartitionKey {
    let topic = match name.is_empty() {
        true => id.to_string(),
        false => name.to_string(),
    };
    (topic, partition)
}

/// The batches of a request that come from idempotent producers.
pub fn batches(head: RequestHead, frame: &Bytes) -> Option<Vec<(PartitionKey, Sequence)>> {
    let request: ProduceRequest = decode_request(head, frame)?;
    let mut all = Vec::new();
    for topic in request.topic_data {
        for data in topic.partition_data {
            let batch = data
                .records
                .and_then(|mut records| Batch::take(&mut records));
            let sequence = batch.map(|batch| batch.sequence());
            if let Some(sequence) = sequence.filter(|sequence| sequence.producer >= 0) {
                all.push((key(&topic.name, topic.topic_id, data.index), sequence));
            }
        }
    }
    Some(all)
}

/// The batches that were acknowledged.
#[derive(Default)]
pub struct Stored {
    /// Base sequences, by partition, producer and epoch.
    known: BTreeMap<(PartitionKey, i64, i16), VecDeque<i32>>,
}

impl Stored {
    /// Removes the offsets of already acknowledged batches from a response.
    pub fn rewrite(
        &mut self,
        head: RequestHead,
        batches: &[(PartitionKey, Sequence)],
        encoded: &Bytes,
    ) -> Option<Bytes> {
        let (header, mut response) = decode_response::<ProduceResponse>(head, encoded)?;
        for topic in &mut response.responses {
            for reported in &mut topic.partition_responses {
                let here = key(&topic.name, topic.topic_id, reported.index);
                let sent = batches.iter().find(|(key, _)| *key == here);
                if let Some((_, sequence)) = sent.filter(|_| reported.error_code == 0)
                    && self.record(here, *sequence)
                {
                    (reported.error_code, reported.base_offset) = (DUPLICATE_SEQUENCE_NUMBER, -1);
                }
            }
        }
        encode(head.version, header, &response)
    }

    /// Records the batch as acknowledged, and returns whether it was before.
    fn record(&mut self, key: PartitionKey, sequence: Sequence) -> bool {
        let Sequence {
            producer,
            epoch,
            first,
        } = sequence;
        let known = self.known.entry((key, producer, epoch)).or_default();
        if known.contains(&first) {
            return true;
        }
        known.push_back(first);
        if known.len() > REMEMBERED {
            known.pop_front();
        }
        false
    }
}
