//! Decodes the records in which coordinators keep transactions and committed offsets. Their format
//! is Apache Kafka's, so nothing is found on a broker that keeps its state otherwise.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use checker_history::observation::TRANSACTIONS_TOPIC;
use serde_json::{Value as Json, json};

use super::tail::Contents;
use crate::kafka::{Batch, Stored};

/// Stands for the offset in a record without a value.
const TOMBSTONE: i64 = -1;
/// Kafka's `TransactionState`, by its id.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

/// A record's group or transactional id, and what else its row has.
type Decoded = (String, Json);

/// Whether a group or a transactional id is the run's.
pub type IsOfRun = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Turns the run's records in an internal topic into rows of `coordinator-records`.
pub struct CoordinatorRecords {
    is_of_run: IsOfRun,
    began_ms: i64,
}

impl CoordinatorRecords {
    /// `elapsed` is the time on the history's clock.
    pub fn new(is_of_run: IsOfRun, elapsed: Duration) -> Self {
        Self {
            is_of_run,
            began_ms: broker_runtime::clock::unix_millis() - elapsed.as_millis() as i64,
        }
    }

    pub(super) fn of(&self, topic: &str, batch: &Batch) -> Contents {
        let decode = match topic {
            TRANSACTIONS_TOPIC => transaction,
            _ => commit,
        };
        let row_of = |stored: &Stored| {
            let value = stored.record.value.clone().unwrap_or_default();
            let (name, state) = decode(stored.record.key.clone()?, value)?;
            let ms = stored.timestamp.saturating_sub(self.began_ms);
            let row = json!([stored.offset, stored.leader_epoch, ms, name, state]);
            (self.is_of_run)(&name).then_some(row)
        };
        let records = batch.records().unwrap_or_default();
        let of_data = records.iter().filter(|_| !batch.is_control());
        let span = batch.last_offset().saturating_sub(batch.base_offset());
        Contents {
            rows: of_data.filter_map(row_of).collect(),
            lacks_records: records.len() as i64 <= span,
            is_older_than_run: (records.last()).is_some_and(|last| last.timestamp < self.began_ms),
        }
    }
}

/// `TransactionLogKey` and `TransactionLogValue`.
fn transaction(key: Bytes, value: Bytes) -> Option<Decoded> {
    let mut key = Reader::of(key);
    (key.bytes.try_get_i16().ok()? == 0).then_some(())?;
    let id = key.string()?;

    let mut value = Reader::of(value);
    value.is_flexible = match value.bytes.try_get_i16().ok()? {
        0 => false,
        1 => true,
        _ => return None,
    };
    let producer_id = value.bytes.try_get_i64().ok()?;
    let epoch = value.bytes.try_get_i16().ok()?;
    let _timeout = value.bytes.try_get_i32().ok()?;
    let state = STATES.get(usize::from(value.bytes.try_get_u8().ok()?))?;
    let mut keys = Vec::new();
    for _ in 0..value.array_length()? {
        let topic = value.string()?;
        for _ in 0..value.array_length()? {
            keys.push(format!("{topic}-{}", value.bytes.try_get_i32().ok()?));
        }
        value.skip_tagged_fields()?;
    }
    Some((id, json!([state, [producer_id, epoch], keys])))
}

/// `OffsetCommitKey` and `OffsetCommitValue`. The other types of key describe a group's members.
fn commit(key: Bytes, mut value: Bytes) -> Option<Decoded> {
    let mut key = Reader::of(key);
    matches!(key.bytes.try_get_i16().ok()?, 0 | 1).then_some(())?;
    let group = key.string()?;
    let topic = key.string()?;
    let partition = key.bytes.try_get_i32().ok()?;
    let offset = match value.try_get_i16() {
        Ok(_version) => value.try_get_i64().ok()?,
        Err(_) => TOMBSTONE,
    };
    Some((group, json!([format!("{topic}-{partition}"), offset])))
}

struct Reader {
    bytes: Bytes,
    /// Whether it has compact lengths and tagged fields (KIP-482).
    is_flexible: bool,
}

impl Reader {
    fn of(bytes: Bytes) -> Self {
        let is_flexible = false;
        Self { bytes, is_flexible }
    }

    fn string(&mut self) -> Option<String> {
        let length = match self.is_flexible {
            true => self.varint()?.checked_sub(1)?,
            false => usize::try_from(self.bytes.try_get_i16().ok()?).ok()?,
        };
        Some(String::from_utf8_lossy(&self.take(length)?).into_owned())
    }

    /// A null array counts as empty.
    fn array_length(&mut self) -> Option<usize> {
        Some(match self.is_flexible {
            true => self.varint()?.saturating_sub(1),
            false => usize::try_from(self.bytes.try_get_i32().ok()?).unwrap_or(0),
        })
    }

    fn skip_tagged_fields(&mut self) -> Option<()> {
        let count = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            let _tag = self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Some(())
    }

    fn varint(&mut self) -> Option<usize> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.bytes.try_get_u8().ok()?;
            number |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.bytes.len()).then(|| self.bytes.split_to(length))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bytes(hexadecimal: &str) -> Bytes {
        hex::decode(hexadecimal.replace(' ', "")).unwrap().into()
    }

    #[test]
    fn a_transaction_is_decoded_in_both_versions() {
        let plain = "0000 0000000000000005 0002 0000ea60 02 00000001 0001 74 00000001 00000003";
        let flexible = "0001 0000000000000005 0002 0000ea60 02 02 02 74 02 00000003 01 07 01 ff";
        for value in [plain, flexible] {
            let (id, state) = transaction(bytes("0000 0001 78"), bytes(value)).unwrap();
            assert_eq!(id, "x");
            assert_eq!(state, json!(["PrepareCommit", [5, 2], ["t-3"]]));
        }
    }

    #[test]
    fn a_commit_is_decoded_and_a_groups_metadata_is_not() {
        let value = || bytes("0003 0000000000000009 ffffffff");
        let decoded = commit(bytes("0001 0001 67 0001 74 00000003"), value());
        assert_eq!(decoded, Some(("g".to_owned(), json!(["t-3", 9]))));
        let deleted = commit(bytes("0001 0001 67 0001 74 00000003"), Bytes::new());
        assert_eq!(deleted, Some(("g".to_owned(), json!(["t-3", TOMBSTONE]))));
        assert_eq!(commit(bytes("0002 0001 67"), value()), None);
    }

    proptest! {
        #[test]
        fn no_value_makes_it_panic(value in proptest::collection::vec(0_u8..3, 0..64)) {
            let decoded = transaction(bytes("0000 0001 78"), value.into());
            prop_assert!(decoded.is_none_or(|(id, _)| id == "x"));
        }
    }
}
