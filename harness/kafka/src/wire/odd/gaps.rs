//! Offset gaps, like those left by transaction markers, aborted transactions and compaction.
//!
//! Now and then the proxy produces a filler batch to the same partitions just before a client's.
//! Consumers get it without its records, as after compaction. So the broker assigns all offsets,
//! and none has to be translated.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{FetchResponse, ProduceRequest};

use crate::kafka::{Batch, Stored, batch_of};
use crate::wire::frame::RequestHead;
use crate::wire::shapes::{decode, decode_response, encode};

const FILLER: &[u8] = b"an offset that nobody reads";

pub fn is_filler(value: &[u8]) -> bool {
    value == FILLER
}

/// The same request with a filler batch in place of each of the client's.
pub fn filler(head: RequestHead, frame: &Bytes) -> Option<Bytes> {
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

/// Empties the filler batches in a Fetch response.
pub fn emptied(head: RequestHead, encoded: &Bytes) -> Option<Bytes> {
    let (header, mut response) = decode_response::<FetchResponse>(head, encoded)?;
    let topics = response.responses.iter_mut();
    for reported in topics.flat_map(|topic| &mut topic.partitions) {
        reported.records = reported.records.take().map(without_fillers);
    }
    encode(head.version, header, &response)
}

fn without_fillers(mut records: Bytes) -> Bytes {
    let mut kept = BytesMut::with_capacity(records.len());
    while let Some(batch) = Batch::take(&mut records) {
        let is_filler = |it: &Stored| it.record.value.as_deref().is_some_and(is_filler);
        match batch.records().is_some_and(|it| it.iter().any(is_filler)) {
            true => kept.extend_from_slice(&batch.emptied()),
            false => kept.extend_from_slice(batch.bytes()),
        }
    }
    // The last batch may be incomplete.
    kept.extend_from_slice(&records);
    kept.freeze()
}
