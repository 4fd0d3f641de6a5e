//! A coordinator's copy of a partition of its internal topic: the latest record of each key, and
//! the compaction that removes the others.
//!
//! Compaction appends the live records again, some in each turn, and then advances the log start
//! offset to where it began. Nothing is rewritten in place, so replication and recovery are
//! unaffected, and an interrupted compaction leaves only duplicates.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Bound;

use broker_base::records::batch::{HEADER_LEN, ProducedBatch};
use broker_base::types::Offset;
use bytes::{Bytes, BytesMut};
use kafka_protocol::records::{
    self, Compression, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

/// Compaction starts when the log exceeds twice its live bytes by this much.
const SLACK_BYTES: usize = 256 << 10;
/// A batch is closed at the first allowed boundary after this many bytes.
const BATCH_BYTES: usize = 512 << 10;

/// The key of a coordinator's records.
pub trait JournalKey: Clone + Debug + Ord + Send + Sync + 'static {
    fn encode(&self) -> Bytes;

    /// Returns `None` if this broker does not write such keys.
    fn decode(bytes: &[u8]) -> Option<Self>;

    /// Its approximate size in a batch, including record overhead.
    fn size(&self) -> usize;

    /// Whether the next record must be in the same batch, so that both are committed or neither.
    fn is_bound_to(&self, _next: &Self) -> bool {
        false
    }

    /// A key that never has a value, so that its tombstone changes nothing.
    fn unused() -> Self;
}

/// A key with its new value; without one it is a tombstone.
pub type Record<K> = (K, Option<Bytes>);

struct Compaction<K> {
    /// The log end offset when compaction began; `superseded_bytes` is the log's size then.
    from: Offset,
    superseded_bytes: usize,
    /// The next key to copy, or `None` when all are copied.
    next: Option<Bound<K>>,
}

pub struct Journal<K> {
    live: BTreeMap<K, Bytes>,
    live_bytes: usize,
    log_bytes: usize,
    end: Offset,
    compaction: Option<Compaction<K>>,
}

fn size<K: JournalKey>((key, value): &Record<K>) -> usize {
    key.size() + value.as_ref().map_or(0, Bytes::len)
}

impl<K: JournalKey> Journal<K> {
    /// Creates an empty journal for a log that starts at `start`.
    pub fn new(start: Offset) -> Self {
        Self {
            live: BTreeMap::new(),
            live_bytes: 0,
            log_bytes: 0,
            end: start,
            compaction: None,
        }
    }

    pub fn live(&self) -> &BTreeMap<K, Bytes> {
        &self.live
    }

    /// Returns the offset after the last known record.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Applies the next batches of the log. An unknown record is an error, because compaction would
    /// delete it.
    pub fn replay(&mut self, mut batches: Bytes) -> Result<(), String> {
        for batch in
            RecordBatchDecoder::decode_all(&mut batches).map_err(|error| error.to_string())?
        {
            self.log_bytes += HEADER_LEN;
            for record in batch.records {
                let key = record.key.as_deref().and_then(K::decode);
                let key = key.ok_or_else(|| {
                    format!("the record at offset {} has an unknown key", record.offset)
                })?;
                // Copy the value: a slice would keep the whole read buffer in memory.
                self.apply((key, record.value.as_deref().map(Bytes::copy_from_slice)));
                self.end = Offset(record.offset + 1);
            }
        }
        Ok(())
    }

    fn apply(&mut self, record: Record<K>) {
        self.log_bytes += size(&record);
        let (key, value) = record;
        self.live_bytes -= self
            .live
            .remove(&key)
            .map_or(0, |old| key.size() + old.len());
        if let Some(value) = value {
            self.live_bytes += key.size() + value.len();
            self.live.insert(key, value);
        }
    }

    /// Applies records that are about to be appended, and returns their batches, each with its
    /// expected base offset.
    pub fn write(
        &mut self,
        records: Vec<Record<K>>,
        unix_millis: i64,
    ) -> Vec<(Offset, ProducedBatch)> {
        let mut bytes = 0;
        let together = |last: &Record<K>, (next, _): &Record<K>| {
            bytes += size(last);
            let together = last.0.is_bound_to(next) || bytes < BATCH_BYTES;
            if !together {
                bytes = 0;
            }
            together
        };
        let mut batches = Vec::new();
        for records in records.chunk_by(together) {
            let batch = encode(records, unix_millis);
            let at = self.end;
            self.end = at.plus(batch.header().record_count.into());
            self.log_bytes += HEADER_LEN;
            batches.push((at, batch));
        }
        records.into_iter().for_each(|record| self.apply(record));
        batches
    }

    /// Returns the next live records to rewrite, if a compaction is due or in progress. They must
    /// be written before any other records.
    pub fn copies(&mut self) -> Vec<Record<K>> {
        if self.compaction.is_none() && self.log_bytes > 2 * self.live_bytes + SLACK_BYTES {
            self.compaction = Some(Compaction {
                from: self.end,
                superseded_bytes: self.log_bytes,
                next: Some(Bound::Unbounded),
            });
        }
        let mut copies = Vec::new();
        if let Some(compaction) = &mut self.compaction
            && let Some(next) = compaction.next.take()
        {
            let mut bytes = 0;
            for (key, value) in self.live.range((next, Bound::Unbounded)) {
                if bytes >= BATCH_BYTES {
                    compaction.next = Some(Bound::Included(key.clone()));
                    break;
                }
                bytes += key.size() + value.len();
                copies.push((key.clone(), Some(value.clone())));
            }
        }
        copies
    }

    /// Call after a commit. Returns the new log start offset if that commit completed a compaction.
    pub fn compacted(&mut self) -> Option<Offset> {
        let done = self
            .compaction
            .take_if(|compaction| compaction.next.is_none())?;
        self.log_bytes -= done.superseded_bytes;
        Some(done.from)
    }
}

fn encode<K: JournalKey>(records: &[Record<K>], timestamp: i64) -> ProducedBatch {
    let one = |((key, value), at): (&Record<K>, i32)| records::Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
        producer_id: records::NO_PRODUCER_ID,
        producer_epoch: records::NO_PRODUCER_EPOCH,
        timestamp_type: TimestampType::Creation,
        offset: at.into(),
        // The encoder starts a new batch unless sequences increase with offsets.
        sequence: records::NO_SEQUENCE + at,
        timestamp,
        key: Some(key.encode()),
        value: value.clone(),
        headers: Default::default(),
    };
    let records: Vec<_> = records.iter().zip(0..).map(one).collect();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    let mut bytes = BytesMut::new();
    RecordBatchEncoder::encode(&mut bytes, &records, &options).expect("records are bounded");
    ProducedBatch::validate(bytes.freeze(), usize::MAX).expect("one whole batch was encoded")
}

#[cfg(test)]
mod tests {
    use broker_rules::group::record::{Key, Subject};
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn the_log_stays_small_and_replays_the_same_wherever_compaction_is_interrupted() {
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let mut journal = Journal::new(Offset::ZERO);
        let (mut log, mut newest) = (BTreeMap::new(), BTreeMap::new());
        let (mut compactions, mut cut_short) = (0, 0);
        for turn in 0..250_u8 {
            let mut records = journal.copies();
            for _ in 0..20 {
                let key = Key {
                    group: "g".to_owned(),
                    subject: Subject::Offset("t".to_owned(), random.random_range(0..400)),
                };
                let value = random
                    .random_bool(0.9)
                    .then(|| Bytes::from(vec![turn; 4000]));
                match &value {
                    Some(value) => newest.insert(key.clone(), value.clone()),
                    None => newest.remove(&key),
                };
                records.push((key, value));
            }
            log.extend(journal.write(records, 0));
            if let Some(start) = journal.compacted() {
                log = log.split_off(&start);
                compactions += 1;
            }
            if random.random_bool(0.2) {
                cut_short += usize::from(journal.compaction.is_some());
                journal = Journal::new(Offset::ZERO);
                for (at, batch) in &log {
                    let stored = [&at.get().to_be_bytes(), &batch.bytes()[8..]].concat();
                    journal.replay(stored.into()).unwrap();
                }
                assert!(journal.live == newest, "turn {turn}");
            }
            assert!(log.values().map(ProducedBatch::size).sum::<usize>() < 9 << 20);
        }
        assert!(
            compactions > 5 && cut_short > 0,
            "{compactions}, {cut_short}"
        );
    }
}
