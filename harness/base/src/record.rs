//! The record that carries a message, and the comparison of what comes back with what was sent.
//!
//! With `--random-records`, key, headers and timestamp are drawn from the message's identity, so a
//! consumer can rebuild the whole record from its payload, and a history does not grow. A record
//! with a null or empty value has that payload in a header.

use std::sync::Arc;

use crate::keys::{self, Keys};
use crate::payload::{self, Corrupt, Identity};
use crate::seed::mix;

/// The header with the payload of a record whose value is null or empty.
const NULL_VALUE: &[u8] = b"null";
const EMPTY_VALUE: &[u8] = b"empty";
/// Timestamps are up to this far ahead. Earlier ones would let retention delete records early.
const AHEAD_MS: u64 = 700;
/// The most bytes of a field that an error quotes.
const QUOTED_MAX: usize = 12;

/// The fields of a record, owned or borrowed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<B = Vec<u8>> {
    pub key: Option<B>,
    pub value: Option<B>,
    /// Names may repeat.
    pub headers: Vec<(B, Option<B>)>,
    /// The create time. `None` leaves it to the client, or means that the broker has set its own.
    pub timestamp: Option<i64>,
}

/// Records that a user has described, such as the inputs of an application.
pub trait Described: std::fmt::Debug + Send + Sync {
    /// The record of a message.
    fn record(&self, value: i64) -> Record;

    /// The message of a record that is exactly what was sent to this partition.
    fn identify(&self, record: &Record<&[u8]>, partition: i32) -> Option<i64>;
}

/// How the records of a run are made.
#[derive(Clone, Debug, Default)]
pub struct Format {
    /// The keys of a compacted topic.
    pub keys: Option<Keys>,
    pub is_random: bool,
    /// Takes the place of the harness's own records.
    pub described: Option<Arc<dyn Described>>,
}

fn draw(message: Identity, stream: u64) -> u64 {
    let partition = u64::from(message.partition.unsigned_abs());
    mix(mix(message.run ^ partition << 8 ^ stream).wrapping_add(message.value.unsigned_abs()))
}

/// The field that is as large as the payload. Both together stay within the message's size, on
/// which the check of `retention.bytes` relies.
#[derive(PartialEq)]
enum Large {
    Key,
    Header,
    Neither,
}

fn large(message: Identity) -> Large {
    match draw(message, 1) % 8 {
        0 => Large::Key,
        1 => Large::Header,
        _ => Large::Neither,
    }
}

impl Format {
    /// The record of a message of about `bytes` bytes, which is sent at `now` (Unix ms).
    pub fn record(&self, message: Identity, bytes: usize, now: i64) -> Record {
        if let Some(described) = &self.described {
            return described.record(message.value);
        }
        if !self.is_random {
            let keys::Parts { key, value, header } = keys::record(self.keys, message, bytes);
            let header = header.map(|it| (keys::HEADER.to_bytes().to_vec(), Some(it)));
            return Record {
                key,
                value,
                headers: Vec::from_iter(header),
                timestamp: None,
            };
        }
        // Equal timestamps are as important as unordered ones.
        let ahead = draw(message, 2) % [1, 3, AHEAD_MS][draw(message, 3) as usize % 3];
        let bytes = if large(message) == Large::Neither {
            bytes
        } else {
            bytes / 2
        };
        let payload = payload::encode_timed(message, bytes, now + ahead.cast_signed());
        self.around(message, payload)
    }

    fn around(&self, message: Identity, payload: Vec<u8>) -> Record {
        let update = self.keys.map(|it| it.update(message));
        let short = || Some(draw(message, 4).to_be_bytes()[..3].to_vec());
        let long = || Some(Vec::from_iter(payload.iter().rev().copied()));
        let key = match (update, draw(message, 5) % 4) {
            (Some(update), _) => Some(update.key.to_be_bytes().to_vec()),
            _ if large(message) == Large::Key => long(),
            (_, 0) => None,
            (_, 1) => Some(Vec::new()),
            (_, 2) => Some(b"k".to_vec()),
            _ => short(),
        };
        let header = |number| {
            let name = ["a", "a", "b", "", "é"][draw(message, 10 + number) as usize % 5];
            let value = match draw(message, 20 + number) % 3 {
                0 => None,
                1 => Some(Vec::new()),
                _ => short(),
            };
            (name.as_bytes().to_vec(), value)
        };
        let mut headers = Vec::from_iter((0..draw(message, 6) % 4).map(header));
        headers.extend((large(message) == Large::Header).then(|| (b"c".to_vec(), long())));
        let timestamp = payload::timestamp_of(&payload);
        let value = if update.map_or(draw(message, 7).is_multiple_of(12), |it| it.is_tombstone) {
            headers.push((NULL_VALUE.to_vec(), Some(payload)));
            None
        } else if draw(message, 8).is_multiple_of(12) {
            headers.push((EMPTY_VALUE.to_vec(), Some(payload)));
            Some(Vec::new())
        } else {
            Some(payload)
        };
        Record {
            key,
            value,
            headers,
            timestamp,
        }
    }

    /// The payload that identifies a record, or what is wrong with the record.
    pub fn payload_of<'a>(&self, record: &Record<&'a [u8]>) -> Result<&'a [u8], &'static str> {
        let header = |name: &[u8]| record.headers.iter().rfind(|it| it.0 == name)?.1;
        if !self.is_random {
            return keys::payload_of(record.key, record.value, header(keys::HEADER.to_bytes()));
        }
        let value = record.value.filter(|it| !it.is_empty());
        (header(NULL_VALUE).or(header(EMPTY_VALUE)).or(value))
            .ok_or("it has lost its value or its headers")
    }

    /// The message of a record that is exactly what was sent. An error names the field.
    pub fn identify(
        &self,
        record: &Record<&[u8]>,
        run: u64,
        partition: i32,
    ) -> Result<i64, String> {
        if let Some(described) = &self.described {
            let value = described.identify(record, partition);
            return value.ok_or_else(|| "it is none of the inputs that were sent".to_owned());
        }
        let payload = self.payload_of(record)?;
        let value = payload::decode(payload, run, partition).map_err(|why| match why {
            Corrupt::Run(other) if other == payload::of_deleted_topic(run) => {
                "it was sent to a deleted topic of the same name".to_owned()
            }
            why => why.to_string(),
        })?;
        let sent = || {
            self.around(
                Identity {
                    run,
                    partition,
                    value,
                },
                payload.to_vec(),
            )
        };
        match self
            .is_random
            .then(|| difference(&sent().borrowed(), record))
            .flatten()
        {
            Some((field, sent, got)) => Err(format!(
                "message {value} was sent with the {field} {sent}, and has {got}"
            )),
            None => Ok(value),
        }
    }
}

impl<B: AsRef<[u8]>> Record<B> {
    pub fn borrowed(&self) -> Record<&[u8]> {
        let headers = self.headers.iter();
        Record {
            key: self.key.as_ref().map(B::as_ref),
            value: self.value.as_ref().map(B::as_ref),
            headers: headers
                .map(|it| (it.0.as_ref(), it.1.as_ref().map(B::as_ref)))
                .collect(),
            timestamp: self.timestamp,
        }
    }
}

/// The first field that differs, as it was sent and as it came back.
fn difference(sent: &Record<&[u8]>, got: &Record<&[u8]>) -> Option<(&'static str, String, String)> {
    let headers = |record: &Record<&[u8]>| {
        let each = record.headers.iter().take(QUOTED_MAX);
        let each = each.map(|it| format!("{}: {}", quoted(Some(it.0)), quoted(it.1)));
        format!("[{}]", Vec::from_iter(each).join(", "))
    };
    if sent.key != got.key {
        Some(("key", quoted(sent.key), quoted(got.key)))
    } else if sent.value != got.value {
        Some(("value", quoted(sent.value), quoted(got.value)))
    } else if sent.headers != got.headers {
        Some(("headers", headers(sent), headers(got)))
    } else {
        let (sent, got) = sent
            .timestamp
            .zip(got.timestamp)
            .filter(|it| it.0 != it.1)?;
        Some(("timestamp", sent.to_string(), got.to_string()))
    }
}

fn quoted(field: Option<&[u8]>) -> String {
    match field {
        None => "null".to_owned(),
        Some(bytes) if bytes.len() <= QUOTED_MAX => format!("'{}'", bytes.escape_ascii()),
        Some(bytes) => format!("({} bytes, CRC {:08x})", bytes.len(), crc32c::crc32c(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANDOM: Format = Format {
        keys: None,
        is_random: true,
        described: None,
    };

    fn records(format: &Format) -> impl Iterator<Item = Record> {
        (0..300).map(move |value| {
            format.record(
                Identity {
                    run: 7,
                    partition: 1,
                    value,
                },
                200,
                1000,
            )
        })
    }

    #[test]
    fn an_unchanged_record_is_identified_with_or_without_its_timestamp() {
        let keys = Some(Keys::new(3));
        for format in [
            RANDOM,
            Format { keys, ..RANDOM },
            Format {
                keys,
                ..Format::default()
            },
        ] {
            for (value, mut record) in (0..).zip(records(&format)) {
                assert_eq!(format.identify(&record.borrowed(), 7, 1), Ok(value));
                record.timestamp = None;
                assert_eq!(format.identify(&record.borrowed(), 7, 1), Ok(value));
            }
        }
    }

    #[test]
    fn each_change_is_noticed_and_names_its_field() {
        type Change = fn(&mut Record);
        let changes: [(&str, Change); 10] = [
            ("key null", |it| it.key = it.key.take().or(Some(Vec::new()))),
            ("key ''", |it| drop(it.key.take_if(|key| key.is_empty()))),
            ("key (100 bytes", |it| {
                it.key.iter_mut().for_each(|key| key.truncate(64))
            }),
            ("value null", |it| {
                it.value = it.value.take().or(Some(Vec::new()))
            }),
            ("value ''", |it| {
                drop(it.value.take_if(|value| value.is_empty()))
            }),
            ("headers", |it| it.headers.dedup_by(|a, b| a.0 == b.0)),
            ("headers", |it| {
                it.headers.retain(|header| header.1.is_some())
            }),
            ("headers", |it| it.headers.sort()),
            ("headers", |it| it.headers.clear()),
            ("timestamp", |it| it.timestamp = Some(1000)),
        ];
        for (field, change) in changes {
            let mut changed = 0;
            for sent in records(&RANDOM) {
                let mut got = sent.clone();
                change(&mut got);
                let error = RANDOM.identify(&got.borrowed(), 7, 1).err();
                assert_eq!(
                    error.is_some_and(|it| it.contains(field)),
                    got != sent,
                    "{field}"
                );
                changed += u32::from(got != sent);
            }
            assert!(changed > 5, "{field} is drawn too rarely");
        }
    }
}
