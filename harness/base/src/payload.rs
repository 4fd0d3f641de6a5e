//! The payload of a message: a value that is unique in its partition, the run and partition that it
//! belongs to, and a checksum.
//!
//! Layout, big-endian: magic (4), CRC-32C of everything after it (4), run (8), value (8), partition
//! (4), length (4), filler. The filler is derived from the value, so checking it takes no memory,
//! and it is incompressible. A record never decodes if it was truncated, bit-flipped, mixed with
//! another, or delivered for another partition or run.
//!
//! Topics that a user's programs read or write hold text instead: see [`NUMBERED`] and
//! [`VERIFIABLE`].

use std::fmt;

const MAGIC: [u8; 4] = *b"KVH1";
/// A payload of [`crate::record`] whose filler begins with its record's timestamp.
const TIMED_MAGIC: [u8; 4] = *b"KVH2";
/// The size of the header, and so of the smallest message.
pub const MIN_BYTES: usize = 32;
const CHECKED_FROM: usize = 8;

/// In place of a run's identity: a payload is its value as a decimal number. When it is read, other
/// text may surround that.
pub const NUMBERED: u64 = u64::from_be_bytes(*b"NUMBERED");
/// In place of a run's identity: a payload is `PREFIX.NUMBER`, as VerifiableProducer writes it.
pub const VERIFIABLE: u64 = u64::from_be_bytes(*b"PREFIXED");
/// The value of such a payload is its prefix times this, plus its number.
pub const PER_PREFIX: i64 = 1_000_000_000;

/// The first run of digits in a text.
pub fn first_number(text: &[u8]) -> Option<i64> {
    let mut runs = text.split(|byte| !byte.is_ascii_digit());
    str::from_utf8(runs.find(|it| !it.is_empty())?)
        .ok()?
        .parse()
        .ok()
}

fn prefixed(text: &[u8]) -> Option<i64> {
    let (prefix, number) = str::from_utf8(text).ok()?.split_once('.')?;
    let [prefix, number] = [prefix, number].map(|it| it.parse::<u32>().ok().map(i64::from));
    Some(prefix? * PER_PREFIX + number.filter(|it| *it < PER_PREFIX)?)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The run that sent it, so that a reused topic name cannot confuse two runs.
    pub run: u64,
    pub partition: i32,
    /// Unique among the messages of its partition.
    pub value: i64,
}

/// Why a payload is not a message of this run and partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Corrupt {
    /// Shorter than a header, or not the length that the header states.
    Length {
        /// Bytes stated by the payload, if it has a header.
        stated: Option<usize>,
        got: usize,
    },
    Magic,
    Checksum,
    /// Intact, but sent in another run.
    Run(u64),
    /// Intact, but sent to another partition.
    Partition {
        sent_to: i32,
        /// Its value there.
        value: i64,
    },
}

impl fmt::Display for Corrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Corrupt::Length { stated: None, got } => {
                write!(f, "{got} bytes, too short for a message of this run")
            }
            Corrupt::Length {
                stated: Some(stated),
                got,
            } => write!(f, "{got} bytes, but {stated} were sent"),
            Corrupt::Magic => write!(f, "not a message from this harness"),
            Corrupt::Checksum => write!(f, "checksum does not match"),
            Corrupt::Run(run) => write!(f, "message from another run ({run:016x})"),
            Corrupt::Partition { sent_to, value } => {
                write!(f, "message {value} was sent to partition {sent_to}")
            }
        }
    }
}

/// Writes the message into `into` (cleared first), `bytes` long but never under [`MIN_BYTES`].
pub fn encode(into: &mut Vec<u8>, identity: Identity, bytes: usize) {
    let bytes = bytes.max(MIN_BYTES);
    into.clear();
    let (prefix, number) = (identity.value / PER_PREFIX, identity.value % PER_PREFIX);
    match identity.run {
        NUMBERED => return into.extend(identity.value.to_string().bytes()),
        VERIFIABLE => return into.extend(format!("{prefix}.{number}").bytes()),
        _ => {}
    }
    into.reserve(bytes);
    into.extend_from_slice(&MAGIC);
    into.extend_from_slice(&[0; 4]);
    into.extend_from_slice(&identity.run.to_be_bytes());
    into.extend_from_slice(&identity.value.to_be_bytes());
    into.extend_from_slice(&identity.partition.to_be_bytes());
    into.extend_from_slice(&(bytes as u32).to_be_bytes());
    let mut state = (identity.value as u64) ^ identity.run ^ 0x9E37_79B9_7F4A_7C15;
    while into.len() < bytes {
        // xorshift64*: only makes the filler incompressible, and decides nothing.
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        let word = state.wrapping_mul(0x2545_F491_4F6C_DD1D).to_be_bytes();
        let take = word.len().min(bytes - into.len());
        into.extend_from_slice(&word[..take]);
    }
    write_checksum(into);
}

fn write_checksum(payload: &mut [u8]) {
    let crc = crc32c::crc32c(&payload[CHECKED_FROM..]);
    payload[4..8].copy_from_slice(&crc.to_be_bytes());
}

/// Like [`encode`], with a timestamp. Every second filler is compressible.
pub(crate) fn encode_timed(identity: Identity, bytes: usize, timestamp: i64) -> Vec<u8> {
    let (mut payload, end) = (Vec::new(), MIN_BYTES + size_of::<i64>());
    encode(&mut payload, identity, bytes.max(end));
    payload[..4].copy_from_slice(&TIMED_MAGIC);
    payload[MIN_BYTES..end].copy_from_slice(&timestamp.to_be_bytes());
    if payload[4] % 2 == 0 {
        payload[end..].fill(b'x');
    }
    write_checksum(&mut payload);
    payload
}

/// The timestamp in a payload of [`encode_timed`].
pub(crate) fn timestamp_of(payload: &[u8]) -> Option<i64> {
    let filler = payload
        .get(MIN_BYTES..)
        .filter(|_| payload.starts_with(&TIMED_MAGIC))?;
    filler.first_chunk().copied().map(i64::from_be_bytes)
}

/// In place of a run's identity, for the messages of a topic that the run is going to delete.
pub fn of_deleted_topic(run: u64) -> u64 {
    !run
}

/// Whether a payload carries the identity of `run`, even if it is otherwise damaged.
pub fn is_of_run(payload: &[u8], run: u64) -> bool {
    payload.get(CHECKED_FROM..).and_then(<[u8]>::first_chunk) == Some(&run.to_be_bytes())
}

/// Returns the value of a payload, if it is exactly what was sent to `partition` in `run`.
pub fn decode(payload: &[u8], run: u64, partition: i32) -> Result<i64, Corrupt> {
    match run {
        NUMBERED => return first_number(payload).ok_or(Corrupt::Magic),
        VERIFIABLE => return prefixed(payload).ok_or(Corrupt::Magic),
        _ => {}
    }
    if payload.len() < MIN_BYTES {
        return Err(Corrupt::Length {
            stated: None,
            got: payload.len(),
        });
    }
    if payload[..4] != MAGIC && payload[..4] != TIMED_MAGIC {
        return Err(Corrupt::Magic);
    }
    let word = |at: usize| -> u32 {
        u32::from_be_bytes(payload[at..at + 4].try_into().expect("four bytes"))
    };
    let long = |at: usize| -> u64 {
        u64::from_be_bytes(payload[at..at + 8].try_into().expect("eight bytes"))
    };
    let stated = word(28) as usize;
    if stated != payload.len() {
        return Err(Corrupt::Length {
            stated: Some(stated),
            got: payload.len(),
        });
    }
    if crc32c::crc32c(&payload[CHECKED_FROM..]) != word(4) {
        return Err(Corrupt::Checksum);
    }
    if long(8) != run {
        return Err(Corrupt::Run(long(8)));
    }
    let (value, sent_to) = (long(16) as i64, word(24) as i32);
    if sent_to != partition {
        return Err(Corrupt::Partition { sent_to, value });
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(identity: Identity, bytes: usize) -> Vec<u8> {
        let mut payload = Vec::new();
        encode(&mut payload, identity, bytes);
        payload
    }

    proptest! {
        #[test]
        fn what_was_sent_is_read(
            run: u64,
            partition in 0..1000_i32,
            value: i64,
            bytes in 0..9000_usize
        ) {
            let payload = message(Identity { run, partition, value }, bytes);
            prop_assert_eq!(payload.len(), bytes.max(MIN_BYTES));
            prop_assert_eq!(decode(&payload, run, partition), Ok(value));
        }

        #[test]
        fn one_flipped_bit_is_noticed(
            value: i64,
            bytes in 32..400_usize,
            at: usize,
            bit in 0..8_u8
        ) {
            let mut payload = message(Identity { run: 7, partition: 3, value }, bytes);
            let at = at % payload.len();
            payload[at] ^= 1 << bit;
            prop_assert!(decode(&payload, 7, 3).is_err());
        }

        #[test]
        fn a_cut_or_extended_message_is_noticed(value: i64, keep in 0..200_usize) {
            let payload = message(Identity { run: 7, partition: 3, value }, 200);
            prop_assert!(decode(&payload[..keep], 7, 3).is_err());
            let mut longer = payload;
            longer.push(0);
            prop_assert!(decode(&longer, 7, 3).is_err());
        }

        #[test]
        fn arbitrary_bytes_never_panic(payload in proptest::collection::vec(any::<u8>(), 0..300)) {
            prop_assert!(decode(&payload, 7, 3).is_err());
        }
    }

    #[test]
    fn text_payloads_are_read_as_other_programs_write_them() {
        let text = |run, value| {
            message(
                Identity {
                    run,
                    partition: 0,
                    value,
                },
                100,
            )
        };
        assert_eq!(text(NUMBERED, 17), b"17");
        assert_eq!(decode(br#"{"id": 17, "sum": 3}"#, NUMBERED, 5), Ok(17));
        assert!(decode(b"none", NUMBERED, 0).is_err());
        assert_eq!(text(VERIFIABLE, 3 * PER_PREFIX + 17), b"3.17");
        assert_eq!(decode(b"3.17", VERIFIABLE, 0), Ok(3 * PER_PREFIX + 17));
        for wrong in ["17", "3.x", "3.1000000000", ""] {
            assert!(decode(wrong.as_bytes(), VERIFIABLE, 0).is_err(), "{wrong}");
        }
    }

    #[test]
    fn another_partition_and_another_run_are_told_apart() {
        let payload = message(
            Identity {
                run: 7,
                partition: 3,
                value: 11,
            },
            100,
        );
        let elsewhere = Corrupt::Partition {
            sent_to: 3,
            value: 11,
        };
        assert_eq!(decode(&payload, 7, 2), Err(elsewhere));
        assert_eq!(decode(&payload, 8, 3), Err(Corrupt::Run(7)));
    }
}
