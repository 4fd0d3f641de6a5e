//! Decodes the records of a Fetch response as a read_committed consumer does (KIP-98).
//!
//! The broker returns aborted records like any others, and lists the producer id and first offset
//! of each aborted transaction. That producer's batches are dropped from there to its abort marker.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::AbortedTransaction;

use harness_kafka::kafka::{Batch, Stored};

/// The type in the key of a control record, after two bytes of version.
const ABORT: [u8; 2] = [0, 0];

/// One record batch.
pub(crate) struct Decoded {
    pub head: Batch,
    /// The records that an application gets: none of a marker, or of an aborted transaction.
    pub records: Vec<Stored>,
}

/// Returns `None` if the records cannot be decoded. A broker may cut off the last of several
/// batches at the size limit.
pub(crate) fn committed(
    mut records: Bytes,
    mut aborted: Vec<AbortedTransaction>,
) -> Option<Vec<Decoded>> {
    aborted.sort_by_key(|it| it.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    let (mut dropped, mut batches) = (BTreeSet::new(), Vec::new());
    while let Some(head) = Batch::take(&mut records) {
        while let Some(begun) = aborted.next_if(|it| it.first_offset <= head.last_offset()) {
            dropped.insert(begun.producer_id.0);
        }
        let mut records = head.records()?;
        let producer = head.sequence().producer;
        if head.is_control() && records.iter().any(is_abort) {
            dropped.remove(&producer);
        }
        if head.is_control() || head.is_transactional() && dropped.contains(&producer) {
            records.clear();
        }
        batches.push(Decoded { head, records });
    }
    (records.is_empty() || !batches.is_empty()).then_some(batches)
}

fn is_abort(marker: &Stored) -> bool {
    marker.record.key.as_ref().and_then(|key| key.get(2..4)) == Some(&ABORT)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::records::{
        Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions,
    };

    use super::*;
    use harness_kafka::kafka::batch_of;

    /// One batch for each producer id, from offset 0 on: a message, or a marker of that type.
    fn log(batches: &[(i64, Option<u8>)]) -> Bytes {
        let plain = RecordBatchDecoder::decode(&mut batch_of(None)).unwrap();
        let options = RecordEncodeOptions {
            version: 2,
            compression: Compression::None,
        };
        let mut bytes = BytesMut::new();
        for (offset, &(producer_id, marker)) in (0..).zip(batches) {
            let record = Record {
                transactional: true,
                control: marker.is_some(),
                key: marker.map(|kind| vec![0, 0, 0, kind].into()),
                producer_id,
                offset,
                ..plain.records[0].clone()
            };
            RecordBatchEncoder::encode(&mut bytes, [&record], &options).unwrap();
        }
        bytes.freeze()
    }

    fn offsets(records: Bytes, aborted: &[(i64, i64)]) -> Option<Vec<i64>> {
        let aborted = aborted.iter().map(|&(producer, first)| {
            AbortedTransaction::default()
                .with_producer_id(producer.into())
                .with_first_offset(first)
        });
        let batches = committed(records, aborted.collect())?.into_iter();
        Some(
            batches
                .flat_map(|it| it.records)
                .map(|it| it.offset)
                .collect(),
        )
    }

    #[test]
    fn a_producer_is_dropped_from_its_first_aborted_offset_to_its_marker() {
        let (message, abort, commit) = (None, Some(0), Some(1));
        let records = log(&[
            (7, message),
            (7, commit),
            (7, message),
            (8, message),
            (7, abort),
            (7, message),
            (8, abort),
        ]);
        assert_eq!(offsets(records.clone(), &[(7, 2)]), Some(vec![0, 3, 5]));
        assert_eq!(offsets(records, &[(8, 3), (7, 2)]), Some(vec![0, 5]));
    }

    #[test]
    fn only_the_last_of_several_batches_may_be_cut_off() {
        let two = log(&[(7, None), (7, None)]);
        assert_eq!(offsets(two.slice(..two.len() - 1), &[]), Some(vec![0]));
        assert_eq!(offsets(two.slice(..30), &[]), None);
    }
}
