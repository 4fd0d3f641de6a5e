//! Offsets that nobody reads, as the marks of transactions, aborted ones and compaction leave them.
//!
//! Now and then a batch of our own goes before a client's, into the same partitions; whoever reads
//! gets it without its records, as compaction leaves a batch. So the offsets of both are the
//! broker's own, and nothing has to be translated.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{FetchResponse, ProduceRequest};

use crate::kafka::{Batch, batch_of};
use crate::wire::frame::Head;
use crate::wire::shapes::{decode, encode};

const FILLER: &[u8] = b"an offset that nobody reads";
/// Behind the value of the last record: it has no headers.
const NO_HEADERS: u8 = 0;

/// Whether a record is one of those.
#[must_use]
pub fn is_filler(value: &[u8]) -> bool {
    value == FILLER
}

/// The same request with a batch of ours in place of each of the client's.
pub fn filler(head: Head, frame: &Bytes) -> Option<Bytes> {
    let at = head.body_at(frame)?;
    let mut request: ProduceRequest = decode(head.version, &frame.slice(at..))?;
    if request.transactional_id.is_some() {
        return None;
    }
    let topics = request.topic_data.iter_mut();
    for data in topics.flat_map(|topic| &mut topic.partition_data) {
        data.records = Some(batch_of(Some(Bytes::from_static(FILLER))));
    }
    encode(head.version, &frame[..at], &request)
}

/// An answer to Fetch in which our batches are empty.
pub fn emptied(head: Head, answer: &Bytes) -> Option<Bytes> {
    let at = head.answer_head().filter(|at| *at <= answer.len())?;
    let mut response: FetchResponse = decode(head.version, &answer.slice(at..))?;
    let topics = response.responses.iter_mut();
    for told in topics.flat_map(|topic| &mut topic.partitions) {
        told.records = told.records.take().map(without_fillers);
    }
    encode(head.version, &answer[..at], &response)
}

fn without_fillers(mut records: Bytes) -> Bytes {
    let mut kept = BytesMut::with_capacity(records.len());
    while let Some(batch) = Batch::take(&mut records) {
        let bytes = batch.bytes();
        let value = bytes.strip_suffix(&[NO_HEADERS]);
        match value.is_some_and(|value| value.ends_with(FILLER)) {
            true => kept.extend_from_slice(&batch.emptied()),
            false => kept.extend_from_slice(bytes),
        }
    }
    // The last one may be a piece of a batch.
    kept.extend_from_slice(&records);
    kept.freeze()
}
