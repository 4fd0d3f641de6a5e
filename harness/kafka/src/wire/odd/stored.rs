//! Retried batches: the broker recognizes the duplicate but omits its offset, as the protocol
//! allows (DUPLICATE_SEQUENCE_NUMBER, base offset -1).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse, TopicName};
use uuid::Uuid;

use super::Place;
use crate::kafka::{Batch, Sequence};
use crate::wire::frame::Head;
use crate::wire::shapes::{decode, encode};

const DUPLICATE_SEQUENCE_NUMBER: i16 = 46;
/// Batches remembered per producer and partition, as in Apache Kafka.
const REMEMBERED: usize = 5;

fn place(name: &TopicName, id: Uuid, partition: i32) -> Place {
    let topic = match name.is_empty() {
        true => id.to_string(),
        false => name.to_string(),
    };
    (topic, partition)
}

/// The batches of a request that come from idempotent producers.
pub fn batches(head: Head, frame: &Bytes) -> Option<Vec<(Place, Sequence)>> {
    let at = head.body_at(frame)?;
    let request: ProduceRequest = decode(head.version, &frame.slice(at..))?;
    let mut all = Vec::new();
    for topic in request.topic_data {
        for data in topic.partition_data {
            let batch = data
                .records
                .and_then(|mut records| Batch::take(&mut records));
            let sequence = batch.map(|batch| batch.sequence());
            if let Some(sequence) = sequence.filter(|sequence| sequence.producer >= 0) {
                all.push((place(&topic.name, topic.topic_id, data.index), sequence));
            }
        }
    }
    Some(all)
}

/// The batches that were acknowledged.
#[derive(Default)]
pub struct Stored {
    /// Base sequences, by partition, producer and epoch.
    known: BTreeMap<(Place, i64, i16), VecDeque<i32>>,
}

impl Stored {
    /// Removes the offsets of already acknowledged batches from a response.
    pub fn told(
        &mut self,
        head: Head,
        batches: &[(Place, Sequence)],
        answer: &Bytes,
    ) -> Option<Bytes> {
        let at = head.answer_head().filter(|at| *at <= answer.len())?;
        let mut response: ProduceResponse = decode(head.version, &answer.slice(at..))?;
        for topic in &mut response.responses {
            for told in &mut topic.partition_responses {
                let here = place(&topic.name, topic.topic_id, told.index);
                let sent = batches.iter().find(|(place, _)| *place == here);
                if let Some((_, sequence)) = sent.filter(|_| told.error_code == 0)
                    && self.knows(here, *sequence)
                {
                    (told.error_code, told.base_offset) = (DUPLICATE_SEQUENCE_NUMBER, -1);
                }
            }
        }
        encode(head.version, &answer[..at], &response)
    }

    /// Records the batch as acknowledged, and returns whether it was before.
    fn knows(&mut self, place: Place, sequence: Sequence) -> bool {
        let Sequence {
            producer,
            epoch,
            first,
        } = sequence;
        let known = self.known.entry((place, producer, epoch)).or_default();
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
