//! The deletions that retention can explain. Kafka deletes a record only when it is older than
//! `retention.ms`, or when the rest of its log has at least `retention.bytes`. Neither limit
//! applies to a topic that is only compacted.

use checker_history::History;
use serde_json::Value as Json;

use super::watermarks::ListOffsetsResponse;
use crate::facts::{Facts, KeyFacts, NONE, idempotent};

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
    pub bytes: Option<i64>,
    /// The largest payload that the workload sends, or that the topic accepts.
    payload: i64,
    /// The rate of the fastest broker clock.
    clock_rate: f64,
}

/// Whether the run queried the cluster's retention settings and did not get them.
#[must_use]
pub fn is_unknown(history: &History) -> bool {
    let settings = history.config.get("topic-config").and_then(Json::as_object);
    !history.only_compacts()
        && settings.is_some_and(|all| all.values().any(|value| value == UNKNOWN))
}

impl Retention {
    /// Returns `None` if any record may have been deleted at any time.
    pub fn of(history: &History) -> Option<Self> {
        let topic = history.config.get("topic-config")?;
        let broker = history.config.get("broker-config").unwrap_or(&Json::Null);
        let excused = history.compacts() && !history.has_record_keys()
            || history.unknown_functions.contains_key("delete-records");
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
        let limits = Self {
            time: limit(&[
                ("retention.ms", 1_000_000),
                ("retention.minutes", 60_000_000_000),
                ("retention.hours", 3_600_000_000_000),
            ])?,
            bytes: limit(&[("retention.bytes", 1)])?,
            payload: sent.or(accepted).unwrap_or(MAX_MESSAGE_BYTES),
            clock_rate: rates.fold(1.0, f64::max),
        };
        // A broker measures age by its time of day, but no size.
        (limits.time.is_none() || super::timeouts::has_steady_clocks(history)).then_some(limits)
    }

    /// Whether `retention.bytes` may delete any record at any time, because the history does not
    /// bound the size of what follows it.
    pub fn is_size_unbounded(&self) -> bool {
        self.bytes
            .is_some_and(|bytes| bytes == 0 || self.payload == i64::MAX)
    }

    /// Whether this many records may take up `retention.bytes`.
    pub fn may_fill(&self, records: i64) -> bool {
        let size = records.saturating_mul(self.payload.saturating_add(RECORD_OVERHEAD));
        self.is_size_unbounded() || self.bytes.is_some_and(|bytes| size >= bytes)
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

/// Upper bounds of a leader's log end offset over time. Kafka counts uncommitted records towards
/// `retention.bytes`, so the high watermark alone is none.
pub(crate) struct LogEnds(Vec<Sent>);

/// What had been sent to a log by some event.
#[derive(Clone, Copy, Default)]
struct Sent {
    by: u32,
    /// The offset after the highest known one.
    end: i64,
    /// The messages at unknown offsets.
    unplaced: i64,
    /// Until this event, the log may end in any number of copies of a retried batch.
    retried_until: u32,
}

impl LogEnds {
    pub fn of(facts: &Facts, key: &KeyFacts) -> Self {
        let history = facts.history;
        let may_repeat = !idempotent(history, facts.acks) && !history.nemesis.is_empty();
        let mut all = Vec::from_iter(key.messages.iter().map(|message| {
            let (op, last) = (message.writer().map(|it| history.op(it)), key.last(message));
            Sent {
                by: op
                    .filter(|_| !history.has_late_invocations())
                    .map_or(0, |op| op.invoked.seq),
                end: if last == NONE {
                    0
                } else {
                    key.log.offsets.at(last).saturating_add(1)
                },
                unplaced: i64::from(last == NONE),
                retried_until: op.filter(|_| may_repeat).map_or(0, |op| {
                    if message.acknowledged() {
                        op.completed.seq
                    } else {
                        u32::MAX
                    }
                }),
            }
        }));
        all.sort_unstable_by_key(|it| it.by);
        let mut before = Sent::default();
        for sent in &mut all {
            sent.end = sent.end.max(before.end);
            sent.unplaced += before.unplaced;
            sent.retried_until = sent.retried_until.max(before.retried_until);
            before = *sent;
        }
        Self(all)
    }

    /// The most records that may have followed `offset` when this response was made.
    pub fn records_after(&self, offset: i64, response: &ListOffsetsResponse) -> i64 {
        let earlier = &self.0[..self.0.partition_point(|it| it.by < response.completed)];
        let mut sent = earlier.last().copied().unwrap_or_default();
        if sent.retried_until > response.invoked {
            // The copies are not counted anywhere, so allow for as much as was ever sent.
            sent.unplaced += self.0.len() as i64;
        }
        let end = sent.end.max(response.sample.high_watermark.unwrap_or(0));
        (end.saturating_sub(offset) - 1).saturating_add(sent.unplaced)
    }
}
