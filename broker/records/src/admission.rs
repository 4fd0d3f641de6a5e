//! What a topic asks of a producer's records (Kafka's `LogValidator`).
//!
//! Every record is read once, so that nothing is acknowledged at which consumers would stop. A
//! batch stays byte for byte what was sent, unless the topic asks for another codec or for the time
//! of the append, or its header is wrong about its largest timestamp.

use kafka_protocol::ResponseError;

use crate::batch::{BatchError, ProducedBatch};
use crate::codec::{Codec, UnpackError};
use crate::records;
use crate::records::Record;

/// Of a record that has no time.
const NO_TIMESTAMP: i64 = -1;
/// Records that one refusal names at most.
const CULPRITS_MAX: usize = 1_000;

/// A topic's settings about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// `max.message.bytes`.
    pub max_message_bytes: usize,
    /// `compression.type`; `None`: the producer's.
    pub codec: Option<Codec>,
    /// `cleanup.policy` has `compact`.
    pub needs_keys: bool,
    /// `message.timestamp.type` is `LogAppendTime`.
    pub append_time: bool,
    /// `message.timestamp.before.max.ms`.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub after_max_ms: i64,
}

/// Why a batch is not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inadmissible {
    /// What the client is told.
    pub error: ResponseError,
    /// In words.
    pub reason: String,
    /// The records that are to blame, by their place in the batch (KIP-467).
    pub culprits: Vec<i32>,
}

impl Inadmissible {
    fn whole(error: ResponseError, reason: impl std::fmt::Display) -> Self {
        Self {
            error,
            reason: format!("record batch is refused: {reason}"),
            culprits: Vec::new(),
        }
    }
}

impl Admission {
    /// The batch as it is to be appended. `now` is the time of day; what is decompressed is taken
    /// from `room`.
    ///
    /// # Errors
    /// [`Inadmissible`].
    pub fn admit(
        &self,
        batch: &ProducedBatch,
        now: i64,
        room: &mut usize,
    ) -> Result<ProducedBatch, Inadmissible> {
        let header = batch.header();
        self.check_size(batch)?;
        let plain = records::unpack(header, batch.bytes(), room).map_err(|error| {
            let code = match error {
                UnpackError::Malformed(_) => ResponseError::InvalidRecord,
                UnpackError::TooLarge(_) => ResponseError::MessageTooLarge,
            };
            Inadmissible::whole(code, error)
        })?;
        let (mut latest, mut place, mut refusal) = (i64::MIN, 0, None);
        let walked = records::walk(header, &plain, |record| {
            latest = latest.max(record.timestamp);
            if self.lacks_key(&record) || !self.is_timely(record.timestamp, now) {
                let refusal = refusal.get_or_insert_with(|| self.refuse(&record, place, now));
                if refusal.culprits.len() < CULPRITS_MAX {
                    refusal.culprits.push(place);
                }
            }
            place += 1;
        });
        walked.map_err(|reason| Inadmissible::whole(ResponseError::InvalidRecord, reason))?;
        if let Some(refusal) = refusal {
            return Err(refusal);
        }
        let mut admitted = match self.codec {
            Some(codec) if codec as i16 != header.compression() => batch.with_codec(codec, &plain),
            Some(_) | None => batch.clone(),
        };
        self.check_size(&admitted)?;
        // Retention and searches go by the header, which some clients leave to the broker.
        if latest != header.max_timestamp {
            admitted = admitted.with_max_timestamp(latest);
        }
        admitted.wants_append_time = self.append_time;
        Ok(admitted)
    }

    fn check_size(&self, batch: &ProducedBatch) -> Result<(), Inadmissible> {
        let (size, limit) = (batch.size(), self.max_message_bytes);
        if size <= limit {
            return Ok(());
        }
        Err(Inadmissible {
            error: ResponseError::MessageTooLarge,
            reason: BatchError::TooLarge { size, limit }.to_string(),
            culprits: Vec::new(),
        })
    }

    #[inline]
    const fn lacks_key(&self, record: &Record<'_>) -> bool {
        self.needs_keys && record.key.is_none()
    }

    #[inline]
    const fn is_timely(&self, timestamp: i64, now: i64) -> bool {
        now.saturating_sub(timestamp) <= self.before_max_ms
            && timestamp.saturating_sub(now) <= self.after_max_ms
            || timestamp == NO_TIMESTAMP
            || self.append_time
    }

    #[cold]
    fn refuse(&self, record: &Record<'_>, place: i32, now: i64) -> Inadmissible {
        if self.lacks_key(record) {
            let reason = format!("record {place} has no key, and cleanup.policy is compact");
            return Inadmissible::whole(ResponseError::InvalidRecord, reason);
        }
        let (side, most) = match record.timestamp > now {
            true => ("after", self.after_max_ms),
            false => ("before", self.before_max_ms),
        };
        let reason = format!(
            "the timestamp of record {place}, {}, is more than message.timestamp.{side}.max.ms = \
             {most} {side} the broker's time, {now}; timestamps are milliseconds since 1970",
            record.timestamp
        );
        Inadmissible::whole(ResponseError::InvalidTimestamp, reason)
    }
}
