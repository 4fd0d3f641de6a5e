//! The headers of record batches in requests and responses.

use bytes::{Bytes, BytesMut};

/// Bytes before the records.
pub(super) const HEAD_BYTES: usize = 61;
/// Bytes that the batch length excludes: the base offset, and the length itself.
pub(super) const UNCOUNTED: usize = 12;
/// The position of the checksum, which covers everything after it.
pub(super) const CHECKSUM: std::ops::Range<usize> = 17..21;
/// The only message format still in use.
pub(super) const MAGIC: u8 = 2;
/// The position of the low byte of the attributes, and some of its bits.
pub(super) const ATTRIBUTES: usize = 22;
pub(super) const TRANSACTIONAL: u8 = 1 << 4;
pub(super) const CODEC: u8 = 0b111;
const CONTROL: u8 = 1 << 5;

/// One complete record batch.
pub struct Batch(Bytes);

/// The producer and base sequence of a batch, which a retry repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sequence {
    /// The producer's id, or -1.
    pub producer: i64,
    pub epoch: i16,
    /// The sequence number of the first record.
    pub first: i32,
}

impl Sequence {
    /// That of a producer without idempotence.
    pub const NONE: Self = Self {
        producer: -1,
        epoch: -1,
        first: -1,
    };
}

/// The length of the first batch; `None` if there is none, or it is incomplete.
fn first_length(records: &[u8]) -> Option<usize> {
    let length = i32::from_be_bytes(*records.get(8..)?.first_chunk()?);
    let whole = UNCOUNTED.checked_add(usize::try_from(length).ok()?)?;
    let sound = whole >= HEAD_BYTES && whole <= records.len() && records[16] == MAGIC;
    sound.then_some(whole)
}

impl Batch {
    /// Splits off the first batch; `None` if there is none, or it is incomplete.
    pub fn take(records: &mut Bytes) -> Option<Self> {
        Some(Self(records.split_to(first_length(records)?)))
    }

    /// The first and the last complete batch, each cut off after its header.
    pub(crate) fn outer_headers(records: &[u8]) -> Option<(Self, Self)> {
        let mut last = records;
        let mut rest = &records[first_length(records)?..];
        while let Some(length) = first_length(rest) {
            last = rest;
            rest = &rest[length..];
        }
        let header = |batch: &[u8]| Self(Bytes::copy_from_slice(&batch[..HEAD_BYTES]));
        Some((header(records), header(last)))
    }

    /// The offset of its first record, which compaction may have removed.
    pub fn base_offset(&self) -> i64 {
        i64::from_be_bytes(self.at(0))
    }

    pub(super) fn at<const N: usize>(&self, at: usize) -> [u8; N] {
        *self.0[at..].first_chunk().expect("it has a head")
    }

    /// The offset of its last record, which compaction may have removed.
    pub fn last_offset(&self) -> i64 {
        i64::from_be_bytes(self.at(0)).saturating_add(i32::from_be_bytes(self.at(23)).into())
    }

    /// Whether it has no records, as compaction may leave it.
    pub fn is_empty(&self) -> bool {
        i32::from_be_bytes(self.at(57)) == 0
    }

    /// The epoch of the leader that appended it.
    pub fn leader_epoch(&self) -> i32 {
        i32::from_be_bytes(self.at(12))
    }

    /// Whether it belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.0[ATTRIBUTES] & TRANSACTIONAL != 0
    }

    /// Whether it holds a control record, such as a transaction marker, instead of messages.
    pub fn is_control(&self) -> bool {
        self.0[ATTRIBUTES] & CONTROL != 0
    }

    pub fn sequence(&self) -> Sequence {
        Sequence {
            producer: i64::from_be_bytes(self.at(43)),
            epoch: i16::from_be_bytes(self.at(51)),
            first: i32::from_be_bytes(self.at(53)),
        }
    }

    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// The batch without its records, as compaction leaves it: consumers skip its offsets.
    pub fn emptied(&self) -> Bytes {
        let mut head = BytesMut::from(&self.0[..HEAD_BYTES]);
        let length = i32::try_from(HEAD_BYTES - UNCOUNTED).expect("it is small");
        head[8..12].copy_from_slice(&length.to_be_bytes());
        head[57..61].fill(0);
        head[ATTRIBUTES] &= !CODEC;
        let checksum = crc32c::crc32c(&head[CHECKSUM.end..]);
        head[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        head.freeze()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    use super::*;
    use crate::kafka::batch_of;

    #[test]
    fn a_batch_without_its_records_still_has_its_offsets() {
        let one = batch_of(Some(Bytes::from_static(b"one")));
        let mut both = Bytes::from([&one[..], &one[..], &one[..30]].concat());
        let first = Batch::take(&mut both).expect("whole");
        assert_eq!(first.bytes(), &one);
        assert_eq!((first.last_offset(), first.sequence().producer), (0, -1));
        let mut empty = first.emptied();
        let sets = RecordBatchDecoder::decode_all(&mut empty.clone()).expect("sound");
        assert!(sets.iter().all(|set| set.records.is_empty()));
        assert_eq!(
            Batch::take(&mut empty).map(|batch| batch.last_offset()),
            Some(0)
        );
        assert!(Batch::take(&mut both).is_some());
        assert!(Batch::take(&mut both).is_none(), "a piece of one");
    }

    proptest! {
        #[test]
        fn any_bytes_are_batches_or_not(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut bytes = Bytes::from(bytes);
            while let Some(batch) = Batch::take(&mut bytes) {
                let _ = (batch.last_offset(), batch.sequence(), batch.emptied());
            }
        }
    }
}
