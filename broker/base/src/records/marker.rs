//! Transaction markers: control batches of one record, which commit or abort a producer's open
//! transaction in a partition.
//!
//! Key and value are Kafka's (version 0). The value is followed by the transaction number as an
//! int64, -1 if there is none; clients read only the key.

use crate::types::{LeaderEpoch, ProducerIdAndEpoch, TransactionNumber};
use bytes::{Buf, BufMut};

use crate::records::batch::{
    ATTRIBUTE_CONTROL, ATTRIBUTE_TRANSACTIONAL, BatchHeader, HEADER_LEN, MAGIC, ProducedBatch,
};
use crate::records::parse;

const KEY_LEN: u8 = 4;
const VALUE_LEN: u8 = 14;
/// Attributes, two deltas, two lengths and the header count take one byte each.
const RECORD_LEN: u8 = 6 + KEY_LEN + VALUE_LEN;

/// The size of a marker's batch.
pub(crate) const MARKER_SIZE: usize = HEADER_LEN + 1 + RECORD_LEN as usize;

/// The end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Marker {
    /// The producer. Batches with a lower epoch are refused from here on.
    pub producer: ProducerIdAndEpoch,
    /// Whether the transaction is committed or aborted.
    pub committed: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: LeaderEpoch,
    /// The transaction that it ends; `None` if an operator aborts whichever is open.
    pub number: Option<TransactionNumber>,
}

impl Marker {
    /// Creates a marker.
    pub const fn new(
        producer: ProducerIdAndEpoch,
        committed: bool,
        coordinator_epoch: LeaderEpoch,
        number: Option<TransactionNumber>,
    ) -> Self {
        Self {
            producer,
            committed,
            coordinator_epoch,
            number,
        }
    }

    /// Encodes the marker as a batch with this timestamp.
    pub fn batch(&self, unix_millis: i64) -> ProducedBatch {
        let mut out = Vec::with_capacity(MARKER_SIZE);
        // Base offset, length and leader epoch.
        out.put_bytes(0, 16);
        out.put_i8(MAGIC);
        // The CRC.
        out.put_u32(0);
        out.put_i16(ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL);
        // The last offset delta.
        out.put_i32(0);
        out.put_i64(unix_millis);
        out.put_i64(unix_millis);
        out.put_i64(self.producer.id.get());
        out.put_i16(self.producer.epoch.get());
        // No sequence number, and one record, whose lengths are zigzag-encoded.
        out.put_i32(-1);
        out.put_i32(1);
        out.put_slice(&[RECORD_LEN << 1, 0, 0, 0, KEY_LEN << 1]);
        out.put_i16(0);
        out.put_i16(self.committed.into());
        out.put_u8(VALUE_LEN << 1);
        out.put_i16(0);
        out.put_i32(self.coordinator_epoch.get());
        out.put_i64(self.number.map_or(-1, TransactionNumber::get));
        out.put_u8(0);
        ProducedBatch::sealed(out)
    }

    /// Decodes the batch at the start of `bytes`, which has `header`; `None` if it is no marker.
    pub fn parse(header: &BatchHeader, bytes: &[u8]) -> Option<Self> {
        if !header.is_control() {
            return None;
        }
        let mut fields = None;
        let record = bytes.get(HEADER_LEN..header.size)?;
        parse::walk(header, record, |one| fields = one.key.zip(one.value)).ok()?;
        let (key, value) = fields?;
        let mut value = value.get(2..)?;
        let coordinator_epoch = LeaderEpoch(value.try_get_i32().ok()?);
        let number = value.try_get_i64().ok().filter(|number| *number >= 0);
        Some(Self::new(
            header.producer(),
            key == [0, 0, 0, 1],
            coordinator_epoch,
            number.map(TransactionNumber),
        ))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;
    use crate::records::batch;

    #[test]
    fn a_marker_round_trips_and_is_a_control_record_to_another_decoder() {
        for (committed, number) in [(true, Some(TransactionNumber(9))), (false, None)] {
            let producer = ProducerIdAndEpoch::new(7, 3);
            let marker = Marker::new(producer, committed, LeaderEpoch(5), number);
            let bytes = marker.batch(1_000).bytes().clone();
            let header = batch::check(&bytes).unwrap();
            assert_eq!(header.size, MARKER_SIZE);
            assert_eq!(Marker::parse(&header, &bytes), Some(marker));
            let decoded = RecordBatchDecoder::decode(&mut bytes.clone()).unwrap();
            let record = &decoded.records[0];
            assert!(record.control && record.transactional);
            assert_eq!((record.producer_id, record.producer_epoch), (7, 3));
            assert_eq!(
                record.key.as_deref(),
                Some(&[0, 0, 0, committed.into()][..])
            );
            assert!(
                record
                    .value
                    .as_ref()
                    .unwrap()
                    .starts_with(&[0, 0, 0, 0, 0, 5])
            );
            assert!(
                ProducedBatch::validate(bytes, usize::MAX).is_err(),
                "not from a client"
            );
        }
    }
}
