//! Record batches in message format v2, the same in memory, on the wire and in the log.
//!
//! A batch is a 61-byte header followed by its records (see "Message format" in Kafka's
//! documentation; all integers are big-endian). The CRC-32C covers everything from `attributes` on,
//! so the broker can set the base offset and partition leader epoch without recomputing it. Nothing
//! else changes once a batch is admitted (invariant I26), until its topic is compacted.
//!
//! The records themselves are parsed in [`crate::records::parse`].

use crate::types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch};
use bytes::{Bytes, BytesMut};
use thiserror::Error;

use crate::records::codec::Codec;

/// The size of a batch header.
pub const HEADER_LEN: usize = 61;
/// The number of leading bytes that the `batch_length` field does not count.
const LENGTH_PREFIX: usize = 12;
/// Where the base offset ends and the length begins.
const BASE_OFFSET_END: usize = 8;
/// Where the leader epoch, which follows the length, ends.
const EPOCH_END: usize = 16;
/// Where the CRC's coverage begins.
const CRC_START: usize = 21;
/// The only message format that is stored.
pub(super) const MAGIC: i8 = 2;

pub(super) const ATTRIBUTE_COMPRESSION: i16 = 0b111;
const ATTRIBUTE_LOG_APPEND_TIME: i16 = 1 << 3;
pub(super) const ATTRIBUTE_TRANSACTIONAL: i16 = 1 << 4;
pub(super) const ATTRIBUTE_CONTROL: i16 = 1 << 5;

/// The reason why bytes are not a valid record batch.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BatchError {
    /// There are no bytes at all.
    #[error("no record batch: the records field is empty")]
    Empty,
    /// The batch is shorter than its length field.
    #[error("record batch is cut short: {have} bytes of {need}")]
    Incomplete {
        /// Bytes available.
        have: usize,
        /// Bytes required.
        need: usize,
    },
    /// The length field is too small for any batch.
    #[error("record batch says it is {length} bytes long, less than its own header")]
    BadLength {
        /// The received length field.
        length: i32,
    },
    /// Not message format v2.
    #[error("record batch has message format {magic}; only format 2 is stored")]
    UnsupportedMagic {
        /// The received magic byte.
        magic: i8,
    },
    /// The CRC does not match.
    #[error("record batch fails its CRC: {computed:#010x} computed, {stored:#010x} in its header")]
    CrcMismatch {
        /// The CRC of the received bytes.
        computed: u32,
        /// The CRC in the header.
        stored: u32,
    },
    /// Larger than `message.max.bytes`.
    #[error("record batch of {size} bytes is larger than the topic's max.message.bytes = {limit}")]
    TooLarge {
        /// The size of the batch.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// A header field contradicts another, or is not allowed from a producer.
    #[error("record batch is invalid: {reason}")]
    Invalid {
        /// The description of the problem.
        reason: &'static str,
    },
    /// The batch claims `LogAppendTime`, which only a broker may set.
    #[error("record batch says that its timestamps are a broker's; a producer sends CreateTime")]
    TimestampType,
    /// A produce request holds exactly one batch per partition (message format v2).
    #[error("{extra} bytes follow the one record batch that a produce request may hold")]
    MoreThanOne {
        /// Bytes after the first batch.
        extra: usize,
    },
}

impl BatchError {
    /// The Kafka error code to return to the client.
    pub const fn code(&self) -> i16 {
        match self {
            Self::Incomplete { .. } | Self::BadLength { .. } | Self::CrcMismatch { .. } => 2,
            Self::TooLarge { .. } => 10,
            Self::TimestampType => 32,
            Self::UnsupportedMagic { .. } => 43,
            Self::Empty | Self::Invalid { .. } | Self::MoreThanOne { .. } => 87,
        }
    }
}

/// The header of one batch, decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// The size of the whole batch, including the header and length field.
    pub size: usize,
    /// Epoch of the leader that appended it.
    pub leader_epoch: LeaderEpoch,
    /// CRC-32C from `attributes` to the end.
    pub crc: u32,
    /// Compression, timestamp type, transactional and control bits.
    pub attributes: i16,
    /// The last record's offset minus the base offset.
    pub last_offset_delta: i32,
    /// Timestamp of the first record, in milliseconds since 1970.
    pub base_timestamp: i64,
    /// Largest timestamp of a record, in milliseconds since 1970.
    pub max_timestamp: i64,
    /// The producer id; -1 if not idempotent.
    pub producer_id: ProducerId,
    /// The producer epoch; -1 if not idempotent.
    pub producer_epoch: ProducerEpoch,
    /// Sequence number of the first record; -1: not idempotent.
    pub base_sequence: i32,
    /// Number of records.
    pub record_count: i32,
}

impl BatchHeader {
    /// Parses the header at the start of `bytes`, without checking the CRC or the records.
    ///
    /// # Errors
    /// Too few bytes for a header, another message format, or an impossible length.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.len() < HEADER_LEN {
            return Err(BatchError::Incomplete {
                have: bytes.len(),
                need: HEADER_LEN,
            });
        }
        let magic = i8::from_be_bytes(field(bytes, 16));
        if magic != MAGIC {
            return Err(BatchError::UnsupportedMagic { magic });
        }
        let length = i32::from_be_bytes(field(bytes, 8));
        let size = usize::try_from(length)
            .ok()
            .and_then(|length| length.checked_add(LENGTH_PREFIX))
            .filter(|size| *size >= HEADER_LEN)
            .ok_or(BatchError::BadLength { length })?;
        Ok(Self {
            base_offset: Offset(i64::from_be_bytes(field(bytes, 0))),
            size,
            leader_epoch: LeaderEpoch(i32::from_be_bytes(field(bytes, 12))),
            crc: u32::from_be_bytes(field(bytes, 17)),
            attributes: i16::from_be_bytes(field(bytes, 21)),
            last_offset_delta: i32::from_be_bytes(field(bytes, 23)),
            base_timestamp: i64::from_be_bytes(field(bytes, 27)),
            max_timestamp: i64::from_be_bytes(field(bytes, 35)),
            producer_id: ProducerId(i64::from_be_bytes(field(bytes, 43))),
            producer_epoch: ProducerEpoch(i16::from_be_bytes(field(bytes, 51))),
            base_sequence: i32::from_be_bytes(field(bytes, 53)),
            record_count: i32::from_be_bytes(field(bytes, 57)),
        })
    }

    /// Offset of the last record.
    pub const fn last_offset(&self) -> Offset {
        self.base_offset.plus(self.last_offset_delta as i64)
    }

    /// Offset of the record that comes after this batch.
    pub const fn next_offset(&self) -> Offset {
        self.base_offset.plus(self.last_offset_delta as i64 + 1)
    }

    /// Sequence number of the last record; numbers wrap from `i32::MAX` to 0 (KIP-98).
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return -1;
        }
        let sum = self.base_sequence as i64 + self.last_offset_delta as i64;
        (sum % (i32::MAX as i64 + 1)) as i32
    }

    /// Its producer id and epoch.
    pub const fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch::new(self.producer_id.get(), self.producer_epoch.get())
    }

    /// Whether an idempotent producer sent it.
    pub const fn is_idempotent(&self) -> bool {
        self.producer_id.get() >= 0
    }

    /// Whether it belongs to a transaction.
    pub const fn is_transactional(&self) -> bool {
        self.attributes & ATTRIBUTE_TRANSACTIONAL != 0
    }

    /// Whether it holds control records (transaction markers), which only brokers write.
    pub const fn is_control(&self) -> bool {
        self.attributes & ATTRIBUTE_CONTROL != 0
    }

    /// Whether its timestamp type is `LogAppendTime`.
    pub const fn is_log_append_time(&self) -> bool {
        self.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0
    }

    /// Compression codec: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd.
    pub const fn compression(&self) -> i16 {
        self.attributes & ATTRIBUTE_COMPRESSION
    }
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

/// Checks that the batch at the start of `bytes` is complete and has a valid CRC.
///
/// # Errors
/// See [`BatchError`].
pub fn check(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(bytes)?;
    if bytes.len() < header.size {
        return Err(BatchError::Incomplete {
            have: bytes.len(),
            need: header.size,
        });
    }
    let computed = crc32c::crc32c(&bytes[CRC_START..header.size]);
    if computed != header.crc {
        return Err(BatchError::CrcMismatch {
            computed,
            stored: header.crc,
        });
    }
    if header.last_offset_delta < 0 {
        return Err(BatchError::Invalid {
            reason: "its last offset delta is negative",
        });
    }
    Ok(header)
}

/// Invariant I26: whether `stored` equals `received` except for base offset and leader epoch.
pub fn is_untouched(stored: &[u8], received: &[u8]) -> bool {
    let rest = |bytes: &[u8]| bytes.len() >= EPOCH_END;
    rest(stored)
        && rest(received)
        && stored[BASE_OFFSET_END..LENGTH_PREFIX] == received[BASE_OFFSET_END..LENGTH_PREFIX]
        && stored[EPOCH_END..] == received[EPOCH_END..]
}

/// Iterates over the headers of consecutive batches in `bytes`, without checking CRCs. Stops after
/// the first error.
pub fn headers(bytes: &[u8]) -> Headers<'_> {
    Headers { rest: bytes }
}

/// Iterator made by [`headers`].
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    rest: &'a [u8],
}

impl Iterator for Headers<'_> {
    type Item = Result<BatchHeader, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let item = BatchHeader::parse(self.rest).and_then(|header| {
            if header.size > self.rest.len() {
                return Err(BatchError::Incomplete {
                    have: self.rest.len(),
                    need: header.size,
                });
            }
            Ok(header)
        });
        self.rest = match &item {
            Ok(header) => &self.rest[header.size..],
            Err(_) => &[],
        };
        Some(item)
    }
}

/// A validated batch from a producer. A leader appends nothing else.
#[derive(Clone, Debug)]
pub struct ProducedBatch {
    header: BatchHeader,
    bytes: Bytes,
    /// Whether to stamp it with `LogAppendTime`.
    pub(super) wants_append_time: bool,
}

impl ProducedBatch {
    /// Validates the records field of one partition in a produce request: exactly one complete v2
    /// batch, within the size limit, with a valid CRC and consistent counts.
    ///
    /// # Errors
    /// See [`BatchError`]; [`BatchError::code`] gives the client's error code.
    pub fn validate(records: Bytes, max_message_bytes: usize) -> Result<Self, BatchError> {
        if records.is_empty() {
            return Err(BatchError::Empty);
        }
        let header = BatchHeader::parse(&records)?;
        if header.size > max_message_bytes {
            return Err(BatchError::TooLarge {
                size: header.size,
                limit: max_message_bytes,
            });
        }
        let header = check(&records)?;
        if records.len() > header.size {
            return Err(BatchError::MoreThanOne {
                extra: records.len() - header.size,
            });
        }
        match produced_fault(&header) {
            Some(reason) => Err(BatchError::Invalid { reason }),
            None if header.is_log_append_time() => Err(BatchError::TimestampType),
            None => Ok(Self {
                header,
                bytes: records,
                wants_append_time: false,
            }),
        }
    }

    /// Stamps the batch with the append time, if its topic uses `LogAppendTime`.
    pub fn stamped(self, now: impl FnOnce() -> i64) -> Self {
        if !self.wants_append_time {
            return self;
        }
        let attributes = self.header.attributes | ATTRIBUTE_LOG_APPEND_TIME;
        self.rebuilt(attributes, now(), &self.bytes[HEADER_LEN..])
    }

    /// Returns the batch with another max timestamp in its header.
    pub(super) fn with_max_timestamp(&self, timestamp: i64) -> Self {
        self.rebuilt(self.header.attributes, timestamp, &self.bytes[HEADER_LEN..])
    }

    /// Recompresses the batch with `codec`. `plain` holds its decompressed records.
    pub fn with_codec(&self, codec: Codec, plain: &[u8]) -> Self {
        let attributes = self.header.attributes & !ATTRIBUTE_COMPRESSION | codec as i16;
        self.rebuilt(attributes, self.header.max_timestamp, &codec.pack(plain))
    }

    fn rebuilt(&self, attributes: i16, max_timestamp: i64, records: &[u8]) -> Self {
        let mut bytes = [&self.bytes[..HEADER_LEN], records].concat();
        bytes[21..23].copy_from_slice(&attributes.to_be_bytes());
        bytes[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
        Self {
            wants_append_time: self.wants_append_time,
            ..Self::sealed(bytes)
        }
    }

    /// Completes a batch that the broker has written, with its length and CRC.
    pub(super) fn sealed(mut bytes: Vec<u8>) -> Self {
        let length =
            i32::try_from(bytes.len() - LENGTH_PREFIX).expect("requests are at most 1 GiB");
        bytes[BASE_OFFSET_END..LENGTH_PREFIX].copy_from_slice(&length.to_be_bytes());
        let crc = crc32c::crc32c(&bytes[CRC_START..]);
        bytes[17..CRC_START].copy_from_slice(&crc.to_be_bytes());
        Self {
            header: BatchHeader::parse(&bytes).expect("it has a whole header"),
            bytes: bytes.into(),
            wants_append_time: false,
        }
    }

    /// The header as sent by the producer: base offset and leader epoch are not assigned yet.
    pub const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The size of the whole batch.
    pub const fn size(&self) -> usize {
        self.header.size
    }

    /// The bytes as the producer sent them.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// The header checks of Kafka's `LogValidator`, in the same order. Returns the first failure.
fn produced_fault(header: &BatchHeader) -> Option<&'static str> {
    if header.record_count <= 0 {
        return Some("it has no records");
    }
    if header.last_offset_delta != header.record_count - 1 {
        return Some("its last offset delta does not agree with its record count");
    }
    if header.is_control() {
        return Some("a producer may not write control records");
    }
    if header.is_idempotent() && (header.base_sequence < 0 || header.producer_epoch.get() < 0) {
        return Some("it has a producer id but no producer epoch or sequence number");
    }
    if header.is_transactional() && !header.is_idempotent() {
        return Some("it is transactional but has no producer id");
    }
    if header.compression() > 4 {
        return Some("its compression codec is unknown");
    }
    None
}

/// Sets the base offset and the partition leader epoch of the batch at the front of `bytes`.
pub fn patch(bytes: &mut BytesMut, base_offset: Offset, epoch: LeaderEpoch) {
    bytes[0..8].copy_from_slice(&base_offset.get().to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.get().to_be_bytes());
}

#[cfg(test)]
#[path = "batch_test.rs"]
mod tests;
