//! The deletions that retention can explain. Kafka deletes a record only when it is older than
//! `retention.ms`, or when its log has grown beyond `retention.bytes`.

use checker_history::History;
use serde_json::Value as Json;

use crate::facts::KeyFacts;

/// The value of a topic setting that the cluster did not report.
pub const UNKNOWN: &str = "unknown";

/// How far a broker's clock may be ahead of the producer's, in ns: a quarter of `retention.ms`, but
/// within these bounds.
const CLOCK_SKEW: (i64, i64) = (1_000_000_000, 60_000_000_000);
/// The maximum overhead of a record in bytes, when it is alone in its batch.
const RECORD_OVERHEAD: i64 = 200;
/// Kafka's default of `max.message.bytes`.
const MAX_MESSAGE_BYTES: i64 = 1_048_588;

/// The retention limits of a run that records all of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// `retention.ms` in ns; `None` is unlimited.
    pub time: Option<i64>,
    bytes: Option<i64>,
    /// The largest payload that the workload sends, or that the topic accepts.
    payload: i64,
    /// The rate of the fastest broker clock.
    clock_rate: f64,
}

/// Whether the run queried the cluster's retention settings and did not get them.
#[must_use]
pub fn is_unknown(history: &History) -> bool {
    let settings = history.config.get("topic-config").and_then(Json::as_object);
    settings.is_some_and(|all| all.values().any(|value| value == UNKNOWN))
}

impl Retention {
    /// Returns `None` if any record may have been deleted at any time.
    pub fn of(history: &History) -> Option<Self> {
        let topic = history.config.get("topic-config")?;
        let broker = history.config.get("broker-config").unwrap_or(&Json::Null);
        let excused = history.compacts() && !history.has_record_keys()
            || history.unknown_functions.contains_key("delete-records")
            || history.nemesis.iter().any(|step| step.fault == "clock");
        if excused {
            return None;
        }
        // Some(None) is unlimited, and None a value that is not understood.
        let limit = |units: &[(&str, i64)]| {
            let in_topic = |&(name, unit): &(&str, i64)| Some((topic.get(name)?, unit));
            let in_broker = |&(name, unit): &(&str, i64)| {
                let value = broker.get(format!("log.{name}")).or(broker.get(name));
                Some((value?, unit))
            };
            let set = units.iter().filter_map(in_topic);
            let mut set = set.chain(units.iter().filter_map(in_broker));
            let Some((value, unit)) = set.find(|(value, _)| !value.is_null()) else {
                return Some(None);
            };
            let text = || value.as_str()?.trim().parse().ok();
            let number: i64 = value.as_i64().or_else(text)?;
            Some((number >= 0).then(|| number.saturating_mul(unit)))
        };
        let rates = history.config.get("clock-rates").and_then(Json::as_array);
        let rates = rates.into_iter().flatten().filter_map(Json::as_f64);
        let sent = history.config.get("size").and_then(|size| size[1].as_i64());
        // Other applications' records in an existing topic may be of any size.
        let sent = history.config.get("topic").map_or(sent, |_| Some(i64::MAX));
        let accepted = limit(&[("max.message.bytes", 1), ("message.max.bytes", 1)]).flatten();
        Some(Self {
            time: limit(&[
                ("retention.ms", 1_000_000),
                ("retention.minutes", 60_000_000_000),
                ("retention.hours", 3_600_000_000_000),
            ])?,
            bytes: limit(&[("retention.bytes", 1)])?,
            payload: sent.or(accepted).unwrap_or(MAX_MESSAGE_BYTES),
            clock_rate: rates.fold(1.0, f64::max),
        })
    }

    /// Whether this log may have grown beyond `retention.bytes`.
    pub fn may_be_full(&self, key: &KeyFacts, end: Option<i64>) -> bool {
        let Some(bytes) = self.bytes else {
            return false;
        };
        let records = (key.messages.len() as i64).max(end.unwrap_or(0));
        records.saturating_mul(self.payload.saturating_add(RECORD_OVERHEAD)) >= bytes
    }

    /// Whether a record whose send began at `sent` may have expired by `now`. Both are in ns, and
    /// negative if the history has no times.
    pub fn may_have_expired(&self, sent: i64, now: i64) -> bool {
        self.time.is_some_and(|limit| {
            // A fast clock gains on the producer's from the start of the run.
            let age = now as f64 * self.clock_rate - sent as f64;
            sent < 0
                || now < 0
                || age >= (limit - (limit / 4).clamp(CLOCK_SKEW.0, CLOCK_SKEW.1)) as f64
        })
    }
}
