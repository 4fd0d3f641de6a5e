//! Validates a producer's records against the topic's settings (Kafka's `LogValidator`).
//!
//! Every record is parsed once, so the broker never acknowledges one that would block consumers. A
//! batch is stored exactly as sent, unless the topic requires another codec or `LogAppendTime`, or
//! the header's max timestamp is wrong.

use kafka_protocol::ResponseError;

use crate::records::batch::{BatchError, ProducedBatch};
use crate::records::codec::{Codec, UnpackError};
use crate::records::parse;
use crate::records::parse::Record;

/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;
/// The maximum number of records listed in one error.
const CULPRITS_MAX: usize = 1_000;

/// A topic's record validation settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admission {
    /// `max.message.bytes`.
    pub max_message_bytes: usize,
    /// `compression.type`; `None` keeps the producer's codec.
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

/// The reason why a batch is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inadmissible {
    /// The error code for the client.
    pub error: ResponseError,
    /// The error message.
    pub reason: String,
    /// The batch indexes of the offending records (KIP-467).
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
    /// Validates the batch and returns it ready to append. `now` is the wall-clock time.
    /// Decompressed bytes are deducted from `room`.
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
        let plain = parse::unpack(header, batch.bytes(), room).map_err(|error| {
            let code = match error {
                UnpackError::Malformed(_) => ResponseError::InvalidRecord,
                UnpackError::TooLarge(_) => ResponseError::MessageTooLarge,
            };
            Inadmissible::whole(code, error)
        })?;
        let (mut latest, mut place, mut refusal) = (i64::MIN, 0, None);
        let walked = parse::walk(header, &plain, |record| {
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
        // Retention and timestamp lookups use the header's value, which some clients leave unset.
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
