//! A run's retention settings. Kafka deletes a record only when it is older than `retention.ms`,
//! or when the rest of its log has at least `retention.bytes`. Neither limit applies to a topic
//! that is only compacted.

use checker_history::{History, KeyId, Moment, Outcome};
use serde_json::Value as Json;

use super::settings::{changes, clock_rates, number};
use crate::facts::{Facts, KeyFacts, NONE, idempotent};
use crate::timeline::disturbances::{ClockError, Disturbances};

/// The value of a topic setting that the cluster did not report.
pub const UNKNOWN: &str = "unknown";

/// How far a broker's clock may be ahead of the producer's, in ns: a quarter of `retention.ms`, but
/// within these bounds.
const CLOCK_SKEW: (i64, i64) = (1_000_000_000, 60_000_000_000);
/// The maximum overhead of a record in bytes, when it is alone in its batch.
const RECORD_OVERHEAD: i64 = 200;
/// Kafka's default of `retention.ms`, seven days, in ns.
const DEFAULT_RETENTION: i64 = 7 * 24 * 3_600 * 1_000_000_000;
/// Kafka's default of `max.message.bytes`.
const MAX_MESSAGE_BYTES: i64 = 1_048_588;

/// The known retention limits of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// `retention.ms` in ns; `None` is unlimited.
    pub time: Option<i64>,
    pub bytes: Option<i64>,
    /// If this is false, a limit that the cluster did not report may delete any record.
    pub is_complete: bool,
    /// The largest payload that the workload sends, or that the topic accepts.
    payload: i64,
    /// The rate of the fastest broker clock.
    clock_rate: f64,
    /// The time at which the run began.
    began: i64,
}

/// The limits that a topic's brokers may have applied for some time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    pub limits: Retention,
    /// The event at which they were requested.
    pub from: u32,
    /// When every broker had learned of their successor.
    pub until: Option<Moment>,
}

impl Period {
    pub(crate) fn whole_run(limits: Retention) -> Self {
        Self {
            limits,
            from: 0,
            until: None,
        }
    }

    /// The first limits of a partition, and those of each `change-topic`. A broker learns of a
    /// change within `grace` ns without faults. Returns `None` if any are unknown.
    pub fn all(history: &History, key: KeyId, grace: i64) -> Option<Vec<Period>> {
        let mut limits = Retention::of(history)?;
        let mut periods = vec![Period::whole_run(limits)];
        for (op, settings) in changes(history, key) {
            let time = settings.get("retention.ms");
            let bytes = settings.get("retention.bytes");
            if time.or(bytes).is_none() || history.only_compacts() {
                continue;
            }
            let before = limits;
            let limit = |text: &str, unit: i64| {
                let number: i64 = text.trim().parse().ok()?;
                Some((number >= 0).then(|| number.saturating_mul(unit)))
            };
            limits.time = time.map_or(Some(limits.time), |it| limit(it, 1_000_000))?;
            limits.bytes = bytes.map_or(Some(limits.bytes), |it| limit(it, 1))?;
            let from = op.invoked.seq;
            let until = None;
            if op.outcome == Outcome::Ok {
                let known = Disturbances::from_history(history).moment_of_recovery(
                    history,
                    op.completed,
                    grace,
                );
                for earlier in periods.iter_mut().filter(|it| it.until.is_none()) {
                    earlier.until = known;
                }
            } else {
                limits = limits.or(before);
            }
            periods.push(Period {
                limits,
                from,
                until,
            });
        }
        Some(periods)
    }
}

/// Whether the run queried the cluster's retention settings and did not get them.
pub fn is_unknown(history: &History) -> bool {
    let settings = history.config.get("topic-config").and_then(Json::as_object);
    let bounds_deletion = |name: &str| {
        name.starts_with("retention.") || ["cleanup.policy", "max.message.bytes"].contains(&name)
    };
    let mut settings = settings.into_iter().flatten();
    !history.only_compacts()
        && settings.any(|(name, value)| value == UNKNOWN && bounds_deletion(name))
}

/// The limit of a topic whose settings name no `retention.ms`. If no broker's clock can have
/// reached it, the topic counts as unlimited, so that judging a deletion needs no times.
fn default_retention(history: &History) -> Option<i64> {
    let span = history.time_span().map_or(0, |(first, last)| last - first);
    let (_, fastest_rate) = clock_rates(history);
    let by_fastest_clock = (span as f64 * fastest_rate) as i64;
    let clock_error = ClockError::sum(Disturbances::from_history(history).of_clocks(0, u32::MAX));
    let greatest_age = by_fastest_clock.saturating_add(clock_error);
    (greatest_age >= DEFAULT_RETENTION - CLOCK_SKEW.1).then_some(DEFAULT_RETENTION)
}

impl Retention {
    /// Returns `None` if the history does not have the settings.
    pub fn of(history: &History) -> Option<Self> {
        let topic = history.config.get("topic-config")?;
        let broker = history.config.get("broker-config").unwrap_or(&Json::Null);
        if topic["cleanup.policy"] == UNKNOWN {
            return None;
        }
        // Some(None) is no known limit, and None a value that is not understood.
        let limit = |units: &[(&str, i64)], default: fn(&History) -> Option<i64>| {
            let in_topic = |&(name, unit): &(&str, i64)| Some((topic.get(name)?, unit));
            let in_broker = |&(name, unit): &(&str, i64)| {
                let value = broker.get(format!("log.{name}")).or(broker.get(name));
                Some((value?, unit))
            };
            let set = units.iter().filter_map(in_topic);
            let mut set = set.chain(units.iter().filter_map(in_broker));
            let Some((value, unit)) = set.find(|(value, _)| !value.is_null()) else {
                return Some(default(history));
            };
            if value == UNKNOWN && is_unknown(history) {
                return Some(None);
            }
            let number = number(value)?;
            Some((number >= 0).then(|| number.saturating_mul(unit)))
        };
        let retention = |units: &[(&str, i64)], default| match history.only_compacts() {
            true => Some(None),
            false => limit(units, default),
        };
        let sent = history.config.get("size").and_then(|size| size[1].as_i64());
        // Other applications' records in an existing topic may be of any size.
        let sent = history.config.get("topic").map_or(sent, |_| Some(i64::MAX));
        let accepted = [("max.message.bytes", 1), ("message.max.bytes", 1)];
        let accepted = limit(&accepted, |_| None).flatten();
        let time_units = [
            ("retention.ms", 1_000_000),
            ("retention.minutes", 60_000_000_000),
            ("retention.hours", 3_600_000_000_000),
        ];
        Some(Self {
            time: retention(&time_units, default_retention)?,
            bytes: retention(&[("retention.bytes", 1)], |_| None)?,
            is_complete: !is_unknown(history),
            payload: sent.or(accepted).unwrap_or(MAX_MESSAGE_BYTES).max(0),
            clock_rate: clock_rates(history).1,
            began: history.time_span().map_or(0, |(first, _)| first),
        })
    }

    /// The limits that delete whatever either of the two does.
    pub fn or(self, other: Self) -> Self {
        let lower = |a: Option<i64>, b: Option<i64>| a.into_iter().chain(b).min();
        Self {
            time: lower(self.time, other.time),
            bytes: lower(self.bytes, other.bytes),
            ..self
        }
    }

    /// Whether `retention.bytes` may delete any record at any time, because the history does not
    /// bound the size of what follows it.
    pub(crate) fn is_size_unbounded(&self) -> bool {
        self.bytes
            .is_some_and(|bytes| bytes == 0 || self.payload == i64::MAX)
    }

    /// The fewest records that may take up `retention.bytes`.
    pub(crate) fn records_to_fill(&self) -> Option<i64> {
        let size = self.payload.saturating_add(RECORD_OVERHEAD).unsigned_abs();
        Some(self.bytes?.unsigned_abs().div_ceil(size).cast_signed())
    }

    /// The age in ns from which a record may be deleted, which allows for clock skew.
    pub(crate) fn least_age(&self) -> Option<i64> {
        let limit = self.time?;
        Some(limit - (limit / 4).clamp(CLOCK_SKEW.0, CLOCK_SKEW.1))
    }

    /// The latest time at which a record can have been sent that may have expired by `now`.
    pub fn expired_if_sent_by(&self, now: i64) -> Option<i64> {
        // A fast clock gains on the producer's from the start of the run.
        let gain = now.saturating_sub(self.began) as f64 * (self.clock_rate - 1.0);
        let by_broker = now.saturating_add(gain as i64);
        Some(by_broker.saturating_sub(self.least_age()?))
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
    /// The messages at unknown offsets, or at offsets that others had too.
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
            // An aborted record is stored like any other.
            let was_refused = message.failed() && op.is_some_and(|it| !it.transactional);
            Sent {
                by: op
                    .filter(|_| !history.has_late_invocations())
                    .map_or(0, |op| op.invoked.seq),
                end: if last == NONE {
                    0
                } else {
                    key.log.offsets.at(last).saturating_add(1)
                },
                unplaced: i64::from(last == NONE && !was_refused),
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
        // A record that lost its offset to another, in a truncation, may have been there as well.
        let mut before = Sent {
            unplaced: key.log.conflicts.len() as i64,
            ..Sent::default()
        };
        for sent in &mut all {
            sent.end = sent.end.max(before.end);
            sent.unplaced += before.unplaced;
            sent.retried_until = sent.retried_until.max(before.retried_until);
            before = *sent;
        }
        Self(all)
    }

    /// The most that the log end offset can have been between two events, if no marker or unknown
    /// record reaches beyond `high_watermark`.
    pub fn highest(&self, (from, to): (u32, u32), high_watermark: i64) -> i64 {
        let earlier = &self.0[..self.0.partition_point(|it| it.by < to)];
        let mut sent = earlier.last().copied().unwrap_or_default();
        if sent.retried_until > from {
            // The copies are not counted anywhere, so allow for as much as was ever sent.
            sent.unplaced += self.0.len() as i64;
        }
        sent.end.max(high_watermark).saturating_add(sent.unplaced)
    }
}
