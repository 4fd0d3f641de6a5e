//! The on-disk format of WAL frames and records.
//!
//! A frame is a 40-byte header, a payload, and zero padding to a multiple of 8. The header's
//! integers are little-endian:
//!
//! | at | bytes | field |
//! |---|---|---|
//! | 0 | 4 | magic `wALf` |
//! | 4 | 4 | CRC-32C of bytes 8 to 40 |
//! | 8 | 4 | payload length |
//! | 12 | 4 | CRC-32C of the payload |
//! | 16 | 8 | LSN of the frame: bytes of all frames before it |
//! | 24 | 8 | LSN known to be durable when it was written |
//! | 32 | 1 | kind |
//! | 33 | 7 | zero |
//!
//! The header has its own CRC so that recovery can find the frames after a bad one by their headers
//! alone, and read their durable LSNs.

use broker_base::types::{Lsn, Offset, PartitionEpoch, TopicId, TopicPartition};
use bytes::{BufMut, Bytes, BytesMut};

use crate::cleaner_checkpoint::CleanerCheckpoint;

/// Bytes of a frame's header.
pub(super) const FRAME_HEADER: usize = 40;
/// Frames begin at multiples of this, in bytes.
pub(super) const FRAME_ALIGN: usize = 8;
/// Bytes of an append's payload before its batches.
pub(super) const APPEND_PREFIX: usize = 20;
/// Maximum payload size. A larger length is treated as invalid.
pub(super) const PAYLOAD_MAX: usize = 1 << 30;
/// Maximum bytes of batches in one append frame.
pub(super) const BATCHES_MAX: usize = PAYLOAD_MAX - APPEND_PREFIX;

const MAGIC: [u8; 4] = *b"wALf";

/// One decoded record of the WAL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record<'a> {
    /// Appends batches, whose offsets and epochs are already assigned.
    Append {
        tp: TopicPartition,
        batches: &'a [u8],
    },
    /// Truncates the partition to `to`, a batch boundary.
    Truncate {
        tp: TopicPartition,
        to: Offset,
        /// The remainder of the extent that `to` cuts, if it cuts one.
        kept: Kept,
    },
    /// Truncates the partition fully and starts it at `at`.
    Restart { tp: TopicPartition, at: Offset },
    /// A restart that also sets the assignment epoch and the producer state at `at`.
    Reset {
        tp: TopicPartition,
        at: Offset,
        assignment: PartitionEpoch,
        producers: &'a [u8],
    },
    /// Advances the log start offset to `to`.
    LogStart {
        tp: TopicPartition,
        to: Offset,
        /// Producer state of the deleted batches (opaque to this crate).
        producers: &'a [u8],
    },
    /// A snapshot of producer state from the batches before `as_of` (opaque to this crate).
    /// Rebuilding the state can start there.
    Producers {
        tp: TopicPartition,
        as_of: Offset,
        known: &'a [u8],
    },
    /// Truncates the partition to the first of these batches and appends them, atomically.
    Replaced {
        tp: TopicPartition,
        batches: &'a [u8],
    },
    /// Deletes all partitions of the topic permanently.
    DeleteTopic { topic: TopicId },
    /// The current high watermarks.
    HighWatermarks(Vec<(TopicPartition, Offset)>),
    /// All partitions as of an earlier LSN (see `checkpoint`).
    Checkpoint(&'a [u8]),
    /// A byte-exact copy of batches already in the log. Reads use this copy from now on.
    Moved {
        tp: TopicPartition,
        batches: &'a [u8],
    },
    /// Replaces a range of the partition's index (see `splice`).
    Splice {
        tp: TopicPartition,
        content: &'a [u8],
    },
    /// The progress of compaction.
    CleanerCheckpoint {
        tp: TopicPartition,
        checkpoint: CleanerCheckpoint,
    },
}

/// The remainder of an extent cut by a truncation, recorded so that replay need not read the
/// extent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Kept {
    /// Size in bytes.
    pub len: u32,
    /// Number of batches.
    pub batches: u32,
    /// Largest timestamp.
    pub max_timestamp: i64,
}

/// Record kinds as stored on disk. New kinds get new numbers.
const APPEND: u8 = 1;
const TRUNCATE: u8 = 2;
const RESTART: u8 = 3;
const LOG_START: u8 = 4;
const DELETE_TOPIC: u8 = 5;
const HIGH_WATERMARKS: u8 = 6;
const CHECKPOINT: u8 = 7;
const MOVED: u8 = 8;
const PRODUCERS: u8 = 9;
const REPLACED: u8 = 10;
const SPLICE: u8 = 11;
const CLEANER_CHECKPOINT: u8 = 12;
const RESET: u8 = 13;

/// Bytes of a payload before its producer state: the partition and an offset.
const PRODUCERS_PREFIX: usize = 28;

fn put_tp(out: &mut impl BufMut, tp: TopicPartition) {
    out.put_slice(tp.topic.0.as_bytes());
    out.put_i32_le(tp.partition);
}

/// An encoded record, ready to be enqueued.
#[derive(Clone, Debug)]
pub(super) struct Payload {
    pub kind: u8,
    pub bytes: Bytes,
    /// Computed on the caller's thread, so that the committer only checksums headers.
    pub crc: u32,
}

impl Payload {
    fn new(kind: u8, bytes: BytesMut) -> Self {
        let bytes = bytes.freeze();
        Self {
            kind,
            crc: crc32c::crc32c(&bytes),
            bytes,
        }
    }

    /// An append; `fill` gets a buffer with room for `size` bytes of batches and must write them.
    pub fn append(tp: TopicPartition, size: usize, fill: impl FnOnce(&mut BytesMut)) -> Self {
        Self::batches_of(APPEND, tp, size, fill)
    }

    /// A relocated copy of `batches`.
    pub fn moved(tp: TopicPartition, batches: &[u8]) -> Self {
        Self::batches_of(MOVED, tp, batches.len(), |out| out.put_slice(batches))
    }

    /// An atomic truncation to the first of `batches`, followed by their append.
    pub fn replaced(tp: TopicPartition, batches: &[u8]) -> Self {
        Self::batches_of(REPLACED, tp, batches.len(), |out| out.put_slice(batches))
    }

    /// A splice with these batches and index pages.
    pub fn splice(tp: TopicPartition, data: &[u8], directory: &[u8]) -> Self {
        Self::batches_of(SPLICE, tp, data.len() + directory.len(), |out| {
            out.put_slice(data);
            out.put_slice(directory);
        })
    }

    pub fn cleaner_checkpoint(tp: TopicPartition, checkpoint: &CleanerCheckpoint) -> Self {
        let mut bytes = BytesMut::new();
        put_tp(&mut bytes, tp);
        checkpoint.put(&mut bytes);
        Self::new(CLEANER_CHECKPOINT, bytes)
    }

    fn batches_of(
        kind: u8,
        tp: TopicPartition,
        size: usize,
        fill: impl FnOnce(&mut BytesMut),
    ) -> Self {
        let mut prefix = BytesMut::with_capacity(APPEND_PREFIX + size);
        put_tp(&mut prefix, tp);
        let mut batches = prefix.split_off(APPEND_PREFIX);
        fill(&mut batches);
        debug_assert_eq!(batches.len(), size);
        prefix.unsplit(batches);
        Self::new(kind, prefix)
    }

    pub fn truncate(tp: TopicPartition, to: Offset, kept: Kept) -> Self {
        let mut bytes = BytesMut::new();
        put_tp(&mut bytes, tp);
        bytes.put_i64_le(to.get());
        bytes.put_u32_le(kept.len);
        bytes.put_u32_le(kept.batches);
        bytes.put_i64_le(kept.max_timestamp);
        Self::new(TRUNCATE, bytes)
    }

    pub fn restart(tp: TopicPartition, at: Offset) -> Self {
        let mut bytes = BytesMut::new();
        put_tp(&mut bytes, tp);
        bytes.put_i64_le(at.get());
        Self::new(RESTART, bytes)
    }

    pub fn reset(
        tp: TopicPartition,
        at: Offset,
        assignment: PartitionEpoch,
        producers: &[u8],
    ) -> Self {
        let rest = [&assignment.get().to_le_bytes()[..], producers].concat();
        Self::producer_state(RESET, tp, at, &rest)
    }

    pub fn log_start(tp: TopicPartition, to: Offset, producers: &[u8]) -> Self {
        Self::producer_state(LOG_START, tp, to, producers)
    }

    pub fn producers(tp: TopicPartition, as_of: Offset, known: &[u8]) -> Self {
        Self::producer_state(PRODUCERS, tp, as_of, known)
    }

    fn producer_state(kind: u8, tp: TopicPartition, at: Offset, known: &[u8]) -> Self {
        let mut bytes = BytesMut::with_capacity(PRODUCERS_PREFIX + known.len());
        put_tp(&mut bytes, tp);
        bytes.put_i64_le(at.get());
        bytes.put_slice(known);
        Self::new(kind, bytes)
    }

    pub fn checkpoint(encoded: BytesMut) -> Self {
        Self::new(CHECKPOINT, encoded)
    }

    pub fn delete_topic(topic: TopicId) -> Self {
        Self::new(DELETE_TOPIC, BytesMut::from(&topic.0.as_bytes()[..]))
    }

    pub fn high_watermarks(all: &[(TopicPartition, Offset)]) -> Self {
        let mut bytes = BytesMut::with_capacity(all.len() * (APPEND_PREFIX + 8));
        for (tp, offset) in all {
            put_tp(&mut bytes, *tp);
            bytes.put_i64_le(offset.get());
        }
        Self::new(HIGH_WATERMARKS, bytes)
    }

    /// The batches of an append.
    pub fn batches(&self) -> Bytes {
        debug_assert!(has_batches(self.kind));
        self.bytes.slice(APPEND_PREFIX..)
    }

    /// Whether this record can make batches, or a copy of them, dead.
    pub(crate) const fn may_free_space(&self) -> bool {
        !matches!(self.kind, APPEND | HIGH_WATERMARKS | CHECKPOINT | PRODUCERS)
    }

    /// Whether it removes records from the end of a log.
    pub const fn truncates(&self) -> bool {
        matches!(self.kind, TRUNCATE | RESTART | RESET | REPLACED)
    }

    /// Size of this payload's frame.
    pub(crate) fn frame_len(&self) -> u64 {
        frame_len(self.bytes.len())
    }
}

/// Size of a frame with `payload` bytes, including padding.
pub(super) const fn frame_len(payload: usize) -> u64 {
    (FRAME_HEADER + payload).next_multiple_of(FRAME_ALIGN) as u64
}

const fn has_batches(kind: u8) -> bool {
    matches!(kind, APPEND | MOVED | REPLACED | SPLICE)
}

/// The partition named in the payload, if this kind of frame carries batches.
pub(super) fn partition_of(kind: u8, payload: &[u8]) -> Option<TopicPartition> {
    let records = has_batches(kind) && payload.len() > APPEND_PREFIX;
    records.then(|| tp_at(payload, 0))
}

/// Whether frames of this kind can be rebuilt from other frames.
pub(super) const fn is_redundant(kind: u8) -> bool {
    kind == PRODUCERS
}

/// Whether a frame of this kind is a checkpoint.
pub(super) const fn is_checkpoint(kind: u8) -> bool {
    kind == CHECKPOINT
}

/// A frame's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FrameHeader {
    pub payload_len: u32,
    pub payload_crc: u32,
    pub lsn: Lsn,
    pub durable: Lsn,
    pub kind: u8,
}

impl FrameHeader {
    pub fn encode(&self) -> [u8; FRAME_HEADER] {
        let mut out = [0; FRAME_HEADER];
        out[0..4].copy_from_slice(&MAGIC);
        out[8..12].copy_from_slice(&self.payload_len.to_le_bytes());
        out[12..16].copy_from_slice(&self.payload_crc.to_le_bytes());
        out[16..24].copy_from_slice(&self.lsn.get().to_le_bytes());
        out[24..32].copy_from_slice(&self.durable.get().to_le_bytes());
        out[32] = self.kind;
        let crc = crc32c::crc32c(&out[8..]);
        out[4..8].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Decodes a header that has one flipped bit. Its LSN and the payload's CRC must confirm it.
    pub fn decode_flipped(bytes: &[u8]) -> Option<Self> {
        let damaged: [u8; FRAME_HEADER] = *bytes.first_chunk()?;
        (0..FRAME_HEADER * 8).find_map(|bit| {
            let mut bytes = damaged;
            bytes[bit / 8] ^= 1 << (bit % 8);
            Self::decode(&bytes)
        })
    }

    /// Decodes the header at the start of `bytes`, if its magic and CRC are valid.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.get(..FRAME_HEADER)?;
        if bytes[0..4] != MAGIC || crc32c::crc32c(&bytes[8..]) != u32_at(bytes, 4) {
            return None;
        }
        Some(Self {
            payload_len: u32_at(bytes, 8),
            payload_crc: u32_at(bytes, 12),
            lsn: Lsn(u64_at(bytes, 16)),
            durable: Lsn(u64_at(bytes, 24)),
            kind: bytes[32],
        })
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

fn i64_at(bytes: &[u8], at: usize) -> i64 {
    u64_at(bytes, at).cast_signed()
}

pub(super) fn tp_at(bytes: &[u8], at: usize) -> TopicPartition {
    TopicPartition {
        topic: topic_at(bytes, at),
        partition: u32_at(bytes, at + 16).cast_signed(),
    }
}

fn topic_at(bytes: &[u8], at: usize) -> TopicId {
    let id = bytes[at..at + 16].try_into().expect("sixteen bytes");
    TopicId(uuid::Uuid::from_bytes(id))
}

/// Decodes a payload that passed its CRC check. The error describes what is malformed.
pub(super) fn decode_record(kind: u8, payload: &[u8]) -> Result<Record<'_>, String> {
    let len = payload.len();
    let exactly = |expected: usize| match len == expected {
        true => Ok(()),
        false => Err(format!("a record of kind {kind} has {len} bytes")),
    };
    Ok(match kind {
        APPEND if len > APPEND_PREFIX => Record::Append {
            tp: tp_at(payload, 0),
            batches: &payload[APPEND_PREFIX..],
        },
        TRUNCATE => {
            exactly(44)?;
            Record::Truncate {
                tp: tp_at(payload, 0),
                to: Offset(i64_at(payload, 20)),
                kept: Kept {
                    len: u32_at(payload, 28),
                    batches: u32_at(payload, 32),
                    max_timestamp: i64_at(payload, 36),
                },
            }
        }
        RESTART => {
            exactly(28)?;
            let (tp, at) = (tp_at(payload, 0), Offset(i64_at(payload, 20)));
            Record::Restart { tp, at }
        }
        RESET if len >= PRODUCERS_PREFIX + 4 => Record::Reset {
            tp: tp_at(payload, 0),
            at: Offset(i64_at(payload, 20)),
            assignment: PartitionEpoch(u32_at(payload, PRODUCERS_PREFIX).cast_signed()),
            producers: &payload[PRODUCERS_PREFIX + 4..],
        },
        LOG_START if len >= PRODUCERS_PREFIX => Record::LogStart {
            tp: tp_at(payload, 0),
            to: Offset(i64_at(payload, 20)),
            producers: &payload[PRODUCERS_PREFIX..],
        },
        PRODUCERS if len >= PRODUCERS_PREFIX => Record::Producers {
            tp: tp_at(payload, 0),
            as_of: Offset(i64_at(payload, 20)),
            known: &payload[PRODUCERS_PREFIX..],
        },
        REPLACED if len > APPEND_PREFIX => Record::Replaced {
            tp: tp_at(payload, 0),
            batches: &payload[APPEND_PREFIX..],
        },
        SPLICE if len > APPEND_PREFIX => Record::Splice {
            tp: tp_at(payload, 0),
            content: &payload[APPEND_PREFIX..],
        },
        CLEANER_CHECKPOINT if len > APPEND_PREFIX => Record::CleanerCheckpoint {
            tp: tp_at(payload, 0),
            checkpoint: CleanerCheckpoint::get(&mut &payload[APPEND_PREFIX..])
                .ok_or("a cleaner checkpoint ends too early")?,
        },
        CHECKPOINT => Record::Checkpoint(payload),
        MOVED if len > APPEND_PREFIX => Record::Moved {
            tp: tp_at(payload, 0),
            batches: &payload[APPEND_PREFIX..],
        },
        DELETE_TOPIC => {
            exactly(16)?;
            Record::DeleteTopic {
                topic: topic_at(payload, 0),
            }
        }
        HIGH_WATERMARKS if len.is_multiple_of(28) => {
            let entries = payload.chunks_exact(28);
            let entries = entries.map(|entry| (tp_at(entry, 0), Offset(i64_at(entry, 20))));
            Record::HighWatermarks(entries.collect())
        }
        _ => {
            return Err(format!(
                "a record of kind {kind} and {len} bytes is unknown"
            ));
        }
    })
}

/// The LSN of the first batch in the append frame at `lsn`.
pub(super) const fn batches_at(lsn: Lsn) -> Lsn {
    Lsn(lsn.get() + (FRAME_HEADER + APPEND_PREFIX) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tp() -> TopicPartition {
        TopicPartition {
            topic: TopicId(uuid::Uuid::from_u128(77)),
            partition: 3,
        }
    }

    #[test]
    fn every_record_round_trips() {
        let kept = Kept {
            len: 7,
            batches: 2,
            max_timestamp: -1,
        };
        let append = Payload::append(tp(), 5, |out| out.put_slice(b"hello"));
        assert_eq!(append.batches(), "hello");
        let hws = vec![(tp(), Offset(4)), (tp(), Offset(5))];
        let cases = [
            (
                append,
                Record::Append {
                    tp: tp(),
                    batches: b"hello",
                },
            ),
            (
                Payload::truncate(tp(), Offset(9), kept),
                Record::Truncate {
                    tp: tp(),
                    to: Offset(9),
                    kept,
                },
            ),
            (
                Payload::restart(tp(), Offset(1)),
                Record::Restart {
                    tp: tp(),
                    at: Offset(1),
                },
            ),
            (
                Payload::log_start(tp(), Offset(2), b"who"),
                Record::LogStart {
                    tp: tp(),
                    to: Offset(2),
                    producers: b"who",
                },
            ),
            (
                Payload::moved(tp(), b"again"),
                Record::Moved {
                    tp: tp(),
                    batches: b"again",
                },
            ),
            (
                Payload::delete_topic(tp().topic),
                Record::DeleteTopic { topic: tp().topic },
            ),
            (Payload::high_watermarks(&hws), Record::HighWatermarks(hws)),
        ];
        cases.into_iter().for_each(assert_round_trips);
        assert!(decode_record(99, b"").is_err());
    }

    #[test]
    fn producer_and_replacement_records_round_trip() {
        let about = Record::Producers {
            tp: tp(),
            as_of: Offset(2),
            known: b"who",
        };
        assert_round_trips((Payload::producers(tp(), Offset(2), b"who"), about));
        let batches = Record::Replaced {
            tp: tp(),
            batches: b"anew",
        };
        assert_round_trips((Payload::replaced(tp(), b"anew"), batches));
    }

    #[test]
    fn a_reset_round_trips() {
        let (at, assignment) = (Offset(2), PartitionEpoch(-1));
        let reset = Record::Reset {
            tp: tp(),
            at,
            assignment,
            producers: b"who",
        };
        assert_round_trips((Payload::reset(tp(), at, assignment, b"who"), reset));
    }

    fn assert_round_trips((payload, record): (Payload, Record<'_>)) {
        assert_eq!(decode_record(payload.kind, &payload.bytes), Ok(record));
        let cut = decode_record(payload.kind, &payload.bytes[..3]);
        assert!(cut.is_err(), "{payload:?}");
    }

    #[test]
    fn any_flipped_bit_of_a_header_is_noticed() {
        let header = FrameHeader {
            payload_len: 5,
            payload_crc: 6,
            lsn: Lsn(7),
            durable: Lsn(8),
            kind: 1,
        };
        let bytes = header.encode();
        assert_eq!(FrameHeader::decode(&bytes), Some(header));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(FrameHeader::decode(&flipped), None, "bit {bit}");
        }
        assert_eq!(FrameHeader::decode(&bytes[..39]), None);
    }
}
