//! The batches that compaction leaves: filtered ones, which keep their offsets, sequence numbers
//! and epochs, and empty ones, which fill the gaps so that a log's offsets stay contiguous.

use crate::types::{LeaderEpoch, Offset};
use bytes::{BufMut, Bytes};

use crate::records::batch::{
    ATTRIBUTE_COMPRESSION, ATTRIBUTE_TRANSACTIONAL, BatchHeader, HEADER_LEN, MAGIC, ProducedBatch,
};
use crate::records::codec::Codec;
use crate::records::parse::{self, Record, UNPACKED_MAX};

/// Offsets of one leader epoch whose batches were all removed. It is stored and replicated as an
/// empty batch without a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    base: Offset,
    next: Offset,
    epoch: LeaderEpoch,
    max_timestamp: i64,
}

impl Gap {
    /// The gap that removing this batch leaves.
    pub const fn instead_of(header: &BatchHeader) -> Self {
        Self {
            base: header.base_offset,
            next: header.next_offset(),
            epoch: header.leader_epoch,
            max_timestamp: header.max_timestamp,
        }
    }

    /// The gap that this batch stands for, if it does.
    pub fn of(header: &BatchHeader) -> Option<Self> {
        (header.record_count == 0 && !header.is_idempotent()).then(|| Self::instead_of(header))
    }

    /// Joins the gap with the one that follows it, if one batch can stand for both.
    pub fn join(self, later: Self) -> Option<Self> {
        let fits = later.next.get() - self.base.get() <= i64::from(i32::MAX);
        (self.next == later.base && self.epoch == later.epoch && fits).then(|| Self {
            next: later.next,
            max_timestamp: self.max_timestamp.max(later.max_timestamp),
            ..self
        })
    }

    /// The part within `from..to`, which must overlap it.
    pub fn within(self, from: Offset, to: Offset) -> Self {
        Self {
            base: self.base.max(from),
            next: self.next.min(to),
            ..self
        }
    }

    /// Encodes the gap as a batch.
    pub fn batch(&self) -> Bytes {
        let delta = i32::try_from(self.next.get() - self.base.get() - 1).expect("checked by join");
        without_records(self.base, delta, self.epoch, self.max_timestamp, &[])
    }
}

/// Wraps `body` in a batch header, so that whatever verifies and repairs batches covers it too.
pub fn envelope(base: Offset, body: &[u8]) -> Bytes {
    without_records(base, 0, LeaderEpoch(-1), -1, body)
}

fn without_records(
    base: Offset,
    last_offset_delta: i32,
    epoch: LeaderEpoch,
    max_timestamp: i64,
    body: &[u8],
) -> Bytes {
    let mut out = Vec::with_capacity(HEADER_LEN + body.len());
    out.put_i64(base.get());
    // The length.
    out.put_i32(0);
    out.put_i32(epoch.get());
    out.put_i8(MAGIC);
    // The CRC and the attributes.
    out.put_bytes(0, 6);
    out.put_i32(last_offset_delta);
    out.put_i64(-1);
    out.put_i64(max_timestamp);
    // No producer id, producer epoch or sequence number.
    out.put_bytes(0xff, 14);
    out.put_i32(0);
    out.put_slice(body);
    ProducedBatch::sealed(out).bytes().clone()
}

/// What is left of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Filtered {
    /// Every record.
    All,
    /// Some records, in this batch.
    Some(Bytes),
    /// No record.
    None,
}

/// Removes the records that `keep` rejects. A batch that cannot be decoded is left whole.
pub fn filter(
    header: &BatchHeader,
    batch: &[u8],
    mut keep: impl FnMut(&Record<'_>) -> bool,
) -> Filtered {
    let mut room = UNPACKED_MAX;
    let (Some(codec), Ok(plain)) = (
        Codec::of(header.compression()),
        parse::unpack(header, batch, &mut room),
    ) else {
        return Filtered::All;
    };
    let (mut kept, mut max_timestamp) = (Vec::new(), i64::MIN);
    let walked = parse::walk_encoded(header, &plain, |record, encoded| {
        if keep(&record) {
            max_timestamp = max_timestamp.max(record.timestamp);
            kept.push(encoded);
        }
    });
    match i32::try_from(kept.len()) {
        Ok(0) if walked.is_ok() => Filtered::None,
        Ok(count) if walked.is_ok() && count < header.record_count => {
            let records = kept.concat();
            let packed = codec.pack(&records);
            Filtered::Some(rebuilt(
                batch,
                header.attributes,
                max_timestamp,
                count,
                &packed,
            ))
        }
        _ => Filtered::All,
    }
}

/// The batch without its records, which still tells its producer's epoch and sequence numbers. It
/// belongs to no transaction.
pub fn emptied(header: &BatchHeader, batch: &[u8]) -> Bytes {
    let attributes = header.attributes & !(ATTRIBUTE_COMPRESSION | ATTRIBUTE_TRANSACTIONAL);
    rebuilt(batch, attributes, header.max_timestamp, 0, &[])
}

/// The batch of a committed transaction as an ordinary one, which needs no marker.
pub fn non_transactional(batch: &[u8]) -> Bytes {
    let mut bytes = batch.to_vec();
    bytes[22] &= !ATTRIBUTE_TRANSACTIONAL.to_be_bytes()[1];
    ProducedBatch::sealed(bytes).bytes().clone()
}

/// The batch as if its producer had not been idempotent.
pub fn without_producer(batch: &[u8]) -> Bytes {
    /// The producer's id and epoch, and the base sequence. Each is -1 if there is none.
    const PRODUCER_FIELDS: std::ops::Range<usize> = 43..57;
    let mut bytes = batch.to_vec();
    bytes[PRODUCER_FIELDS].fill(0xff);
    ProducedBatch::sealed(bytes).bytes().clone()
}

fn rebuilt(batch: &[u8], attributes: i16, max_timestamp: i64, count: i32, records: &[u8]) -> Bytes {
    let mut bytes = [&batch[..HEADER_LEN], records].concat();
    bytes[21..23].copy_from_slice(&attributes.to_be_bytes());
    bytes[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    bytes[57..61].copy_from_slice(&count.to_be_bytes());
    ProducedBatch::sealed(bytes).bytes().clone()
}
