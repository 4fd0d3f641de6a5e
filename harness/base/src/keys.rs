//! The record keys and tombstones of a compacted topic, as a pure function of a message's value.
//!
//! A key is a 32-bit integer, as Kafka's `IntegerSerializer` writes it. Every second message of a
//! writer has a new key, so that most losses cannot pass for compaction. The others go to a few hot
//! keys, or overwrite or delete one of the writer's earlier keys, at any distance from the previous
//! message to the start of the run. In some stretches all messages go to hot keys, so that whole
//! batches and transactions are removed.
//!
//! A tombstone has no value, so its identity is in a header. That header also repeats the key.

use crate::payload::{self, Identity};
use crate::seed::mix;

/// The name of the header of every record with a key.
pub const HEADER: &std::ffi::CStr = c"harness";
const HOT_KEYS: u64 = 8;
/// The length of a stretch, in messages of one writer.
const STRETCH: u64 = 16;

/// The keys of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keys {
    writers: u64,
}

/// What a message does to which key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Update {
    pub key: u32,
    pub is_tombstone: bool,
}

/// A record's key, value and [`HEADER`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub header: Option<Vec<u8>>,
}

impl Keys {
    /// Writer `i` of `writers` sends the values that are `i` modulo `writers`.
    pub fn new(writers: u32) -> Self {
        let writers = u64::from(writers.max(1));
        Self { writers }
    }

    pub fn update(self, message: Identity) -> Update {
        let value = message.value.unsigned_abs();
        let (number, writer) = (value / self.writers, value % self.writers);
        let salt = mix(message.run ^ u64::from(message.partition.unsigned_abs()));
        let draw = |of: u64, stream: u64| mix(mix(salt ^ stream).wrapping_add(of));
        let own = |number: u64, is_tombstone| Update {
            key: (HOT_KEYS + number * self.writers + writer) as u32,
            is_tombstone,
        };
        let hot = Update {
            key: (draw(value, 1) % HOT_KEYS) as u32,
            is_tombstone: draw(value, 2) % 8 == 0,
        };
        // Each power of two is equally likely.
        let farthest = 2 << (draw(value, 3) % u64::from(number.max(1).ilog2() + 1));
        let distance = 1 + draw(value, 4) % number.clamp(1, farthest);
        let earlier = number.saturating_sub(distance) & !1;
        match draw(value, 5) % 10 {
            _ if draw(number / STRETCH * self.writers + writer, 6) % 5 == 0 => hot,
            _ if number % 2 == 0 => own(number, false),
            0..3 => hot,
            3..6 => own(earlier, false),
            _ => own(earlier, true),
        }
    }
}

/// The record of a message whose payload has about `bytes` bytes.
pub fn record(keys: Option<Keys>, message: Identity, bytes: usize) -> Parts {
    let update = keys.map(|keys| keys.update(message));
    let key = update.map(|it| it.key.to_be_bytes().to_vec());
    let is_tombstone = update.is_some_and(|it| it.is_tombstone);
    let (mut header, mut payload) = (key.clone(), Vec::new());
    payload::encode(&mut payload, message, if is_tombstone { 0 } else { bytes });
    let value = match header.as_mut().filter(|_| is_tombstone) {
        Some(header) => {
            header.append(&mut payload);
            None
        }
        None => Some(payload),
    };
    Parts { key, value, header }
}

/// The payload that identifies a record, or what is wrong with the record.
pub fn payload_of<'a>(
    key: Option<&[u8]>,
    value: Option<&'a [u8]>,
    header: Option<&'a [u8]>,
) -> Result<&'a [u8], &'static str> {
    let Some((sent, identity)) = header.and_then(|it| it.split_at_checked(size_of::<u32>())) else {
        return Ok(value.unwrap_or_default());
    };
    match (value, identity.is_empty()) {
        _ if key != Some(sent) => Err("its key is not the one that was sent"),
        (Some(value), true) => Ok(value),
        (None, false) => Ok(identity),
        (None, true) => Err("it was sent with a value, and has become a tombstone"),
        (Some(_), false) => Err("it was sent as a tombstone, and has a value"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn message(value: i64) -> Identity {
        Identity {
            run: 7,
            partition: 1,
            value,
        }
    }

    #[test]
    fn even_a_short_run_has_keys_of_every_kind() {
        let mut by_key: BTreeMap<u32, Vec<bool>> = BTreeMap::new();
        for number in 0..200 {
            let update = Keys::new(3).update(message(number * 3 + 1));
            by_key
                .entry(update.key)
                .or_default()
                .push(update.is_tombstone);
        }
        let count = |writes: &[bool]| by_key.values().filter(|it| *it == writes).count();
        assert!(count(&[false]) >= 20, "written once: {by_key:?}");
        assert!(count(&[false, false]) >= 3, "overwritten: {by_key:?}");
        assert!(count(&[false, true]) >= 3, "deleted for good: {by_key:?}");
        assert!(by_key.values().any(|it| it.len() >= 8), "hot: {by_key:?}");
    }

    #[test]
    fn a_record_is_identified_only_with_its_key_and_its_kind() {
        let keys = Keys::new(1);
        for value in 0..50 {
            let Parts {
                key,
                value: sent,
                header,
            } = record(Some(keys), message(value), 100);
            assert_eq!(sent.is_none(), keys.update(message(value)).is_tombstone);
            let (key, sent, header) = (key.as_deref(), sent.as_deref(), header.as_deref());
            let payload = payload_of(key, sent, header).expect("it is intact");
            assert_eq!(payload::decode(payload, 7, 1), Ok(value));
            assert!(payload_of(Some(b"other"), sent, header).is_err());
            assert!(payload_of(key, sent.xor(Some(b"")), header).is_err());
        }
    }
}
