//! Zero-copy parsing of the records in a batch ("Message format" in Kafka's documentation).

use std::borrow::Cow;

use crate::types::Offset;

use crate::records::batch::{BatchHeader, HEADER_LEN};
use crate::records::codec::{Codec, UnpackError};

/// The maximum decompressed size per request, and therefore per batch.
pub const UNPACKED_MAX: usize = 256 << 20;

const SHORT: &str = "its records are cut short";

/// One record, without its headers.
#[derive(Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Its offset in the log.
    pub offset: Offset,
    /// The timestamp that a consumer sees, in milliseconds since 1970; -1 if none.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value.
    pub value: Option<&'a [u8]>,
}

/// Decompresses the records of the complete batch at the start of `batch`, within `room` bytes.
///
/// # Errors
/// [`UnpackError`].
pub fn unpack<'a>(
    header: &BatchHeader,
    batch: &'a [u8],
    room: &mut usize,
) -> Result<Cow<'a, [u8]>, UnpackError> {
    let unknown = || UnpackError::Malformed("the codec is unknown".to_owned());
    let codec = Codec::of(header.compression()).ok_or_else(unknown)?;
    codec.unpack(&batch[HEADER_LEN..header.size], room)
}

/// Calls `visit` for each of the decompressed `records`, in order.
///
/// # Errors
/// A record is malformed, the count differs from the header's, or offsets do not increase within
/// the batch's range. They are thus consecutive unless compaction has removed records.
pub fn walk<'a>(
    header: &BatchHeader,
    records: &'a [u8],
    mut visit: impl FnMut(Record<'a>),
) -> Result<(), &'static str> {
    walk_encoded(header, records, |record, _| visit(record))
}

/// Like [`walk`], and passes each record's bytes as well.
#[inline]
pub(crate) fn walk_encoded<'a>(
    header: &BatchHeader,
    records: &'a [u8],
    mut visit: impl FnMut(Record<'a>, &'a [u8]),
) -> Result<(), &'static str> {
    let (mut all, mut delta) = (Cursor(records), -1);
    for _ in 0..header.record_count {
        let rest = all.0;
        let mut record = Cursor(all.nullable()?.ok_or("a record's length is negative")?);
        record.take(1)?;
        let created = header.base_timestamp.wrapping_add(record.varint()?);
        let before = std::mem::replace(&mut delta, record.varint()?);
        if delta <= before || delta > i64::from(header.last_offset_delta) {
            return Err("the offsets of its records do not follow each other");
        }
        let (key, value) = (record.nullable()?, record.nullable()?);
        let headers = record.varint()?;
        for _ in 0..headers {
            record.nullable()?.ok_or("a record's header has no key")?;
            record.nullable()?;
        }
        if headers < 0 || !record.0.is_empty() {
            return Err("a record is not as long as it says");
        }
        let record = Record {
            // A producer may send any base offset.
            offset: Offset(header.base_offset.get().wrapping_add(delta)),
            timestamp: if header.is_log_append_time() {
                header.max_timestamp
            } else {
                created
            },
            key,
            value,
        };
        visit(record, &rest[..rest.len() - all.0.len()]);
    }
    match all.0 {
        [] => Ok(()),
        _ => Err("it holds more than the records that it counts"),
    }
}

struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    #[inline]
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.0.split_at_checked(count).ok_or(SHORT)?;
        self.0 = rest;
        Ok(taken)
    }

    /// A zigzag-encoded integer of at most ten bytes.
    #[inline(always)]
    fn varint(&mut self) -> Result<i64, &'static str> {
        // Nearly all of a record's seven integers have one or two bytes.
        let (value, rest) = match self.0 {
            [low @ 0..0x80, rest @ ..] => (i64::from(*low), rest),
            [low, high @ 0..0x80, rest @ ..] => {
                (i64::from(low & 0x7f) | i64::from(*high) << 7, rest)
            }
            _ => return self.long_varint(),
        };
        self.0 = rest;
        Ok(value >> 1 ^ -(value & 1))
    }

    fn long_varint(&mut self) -> Result<i64, &'static str> {
        let (mut value, mut shift) = (0u64, 0);
        while shift < u64::BITS {
            let [byte, rest @ ..] = self.0 else {
                return Err(SHORT);
            };
            self.0 = rest;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1).cast_signed() ^ -((value & 1).cast_signed()));
            }
            shift += 7;
        }
        Err("an integer of its records is too long")
    }

    #[inline]
    fn nullable(&mut self) -> Result<Option<&'a [u8]>, &'static str> {
        match self.varint()? {
            -1 => Ok(None),
            length => self
                .take(usize::try_from(length).map_err(|_| "a length is negative")?)
                .map(Some),
        }
    }
}
