//! The time limits of compaction, as the brokers' clocks may measure them.

use checker_history::{History, Moment};

use crate::evidence::settings::{clock_rates, number, setting};
use crate::facts::compaction::NEVER;
use crate::timeline::disturbances::{ClockError, Disturbance, Disturbances};

/// The share of `delete.retention.ms` on which a consumer can rely. The rest allows for the time
/// that a cleaner takes, and for clock skew.
const RELIABLE: f64 = 0.75;

/// How early a record may be compacted, or a tombstone expire, given the brokers' clocks.
pub(super) struct Clocks {
    /// The reliable part of `delete.retention.ms`, in ns, if the history lets it be measured.
    retention: Option<f64>,
    /// The same of `min.compaction.lag.ms`, if there is one.
    pub lag: Option<f64>,
    /// The time at which the run began.
    began: i64,
    slowest: f64,
    fastest: f64,
    faults: Vec<Disturbance>,
}

impl Clocks {
    pub fn of(history: &History, disturbances: &Disturbances) -> Self {
        let has_times = history.has_nanosecond_times();
        let retention = history.delete_retention();
        let retention = retention.filter(|time| has_times || time.is_zero());
        let lag = setting(
            history,
            "min.compaction.lag.ms",
            "log.cleaner.min.compaction.lag.ms",
        );
        let lag = lag.and_then(number).filter(|ms| *ms > 0 && has_times);
        let (slowest, fastest) = clock_rates(history);
        Self {
            retention: retention.map(|time| time.as_nanos() as f64 * RELIABLE),
            lag: lag.map(|ms| ms as f64 * 1e6 * RELIABLE),
            began: history.time_span().map_or(0, |(first, _)| first),
            slowest,
            fastest,
            faults: disturbances.of_clocks(0, NEVER).cloned().collect(),
        }
    }

    /// The time in ns for which a tombstone stays on the fastest broker.
    pub(crate) fn tombstones_stay(&self) -> Option<i64> {
        Some((self.retention? / self.fastest) as i64)
    }

    /// The time from which a tombstone may have expired.
    pub fn expiry(&self, sent: Moment) -> i64 {
        self.retention.map_or(i64::MIN, |it| self.after(sent, it))
    }

    /// The earliest time at which a broker may find that `wait` ns have passed since `sent`. The
    /// slowest broker may note the beginning, and the fastest one the end.
    pub fn after(&self, sent: Moment, wait: f64) -> i64 {
        if sent.time < 0 || sent.seq == 0 || wait == 0.0 {
            return i64::MIN;
        }
        let noted = sent.time.saturating_sub(self.began) as f64 * self.slowest;
        let steady = self
            .began
            .saturating_add(((noted + wait) / self.fastest) as i64);
        let faults = self.faults.iter().filter(|it| it.overlaps(sent.seq, NEVER));
        let began = faults
            .clone()
            .map(|it| it.began.time)
            .fold(steady, i64::min);
        began.max(steady.saturating_sub(ClockError::sum(faults)))
    }
}
