//! Alarms for an operator: a partition's high watermark is stalled below the log end offset, or a
//! follower lags far behind. Pure.
//!
//! Replication normally resolves both by removing lagging followers from the ISR. An alarm fires
//! when it has not done so within the configured limits. Alarms never affect the high watermark.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerId, Offset};

/// Alarm thresholds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `watermark.alarm.ms`: how long the high watermark may stall below the log end offset.
    pub stalled_for: Duration,
    /// `follower.lag.alarm.records`: how many records a follower may lag.
    pub behind: i64,
}

/// A snapshot of the leader's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// The high watermark.
    pub hw: Offset,
    /// The log end offset.
    pub end: Offset,
    /// Each follower's lag, in records.
    pub lags: Vec<(BrokerId, i64)>,
}

/// An alarm that fired or cleared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The high watermark has been stalled for this long.
    Stalled(Duration),
    /// The high watermark advances again.
    Moves,
    /// The follower lags by this many records.
    Behind(BrokerId, i64),
    /// The follower's lag is within the limit again.
    CaughtUp(BrokerId),
}

/// The alarm state of one leader epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlarmWatch {
    /// The high watermark, and since when it has been at that offset with records above it.
    waits: Option<(Offset, Duration)>,
    stalled: bool,
    behind: BTreeSet<BrokerId>,
}

impl AlarmWatch {
    /// Evaluates the alarms at `now`, and returns the changes.
    pub fn check(&mut self, limits: Limits, facts: &Facts, now: Duration) -> Vec<Change> {
        let mut changes = Vec::new();
        self.waits = match self.waits {
            _ if facts.hw >= facts.end => None,
            Some((hw, since)) if hw == facts.hw => Some((hw, since)),
            _ => Some((facts.hw, now)),
        };
        let waited = self
            .waits
            .map_or(Duration::ZERO, |(_, since)| now.saturating_sub(since));
        let stalls = waited > limits.stalled_for;
        if stalls != self.stalled {
            self.stalled = stalls;
            changes.push(match stalls {
                true => Change::Stalled(waited),
                false => Change::Moves,
            });
        }
        for (id, lag) in &facts.lags {
            if *lag > limits.behind {
                if self.behind.insert(*id) {
                    changes.push(Change::Behind(*id, *lag));
                }
            } else if self.behind.remove(id) {
                changes.push(Change::CaughtUp(*id));
            }
        }
        changes
    }

    /// Whether the high watermark is stalled.
    pub fn is_stalled(&self) -> bool {
        self.stalled
    }

    /// How many followers are far behind.
    pub fn behind(&self) -> usize {
        self.behind.len()
    }
}

/// Counts of the alarms that fired in this process, over all partitions.
#[derive(Debug, Default)]
pub struct AlarmCounts {
    /// Alarms for a stalled high watermark.
    pub stalled: AtomicU64,
    /// Alarms for a lagging follower.
    pub behind: AtomicU64,
}

impl AlarmCounts {
    /// Counts `change` if it is an alarm firing.
    pub fn count(&self, change: Change) {
        match change {
            Change::Stalled(_) => self.stalled.fetch_add(1, Ordering::Relaxed),
            Change::Behind(..) => self.behind.fetch_add(1, Ordering::Relaxed),
            Change::Moves | Change::CaughtUp(_) => 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits {
        stalled_for: Duration::from_secs(5),
        behind: 100,
    };

    fn facts(hw: i64, end: i64, lag: i64) -> Facts {
        Facts {
            hw: Offset(hw),
            end: Offset(end),
            lags: vec![(BrokerId(2), lag)],
        }
    }

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    #[test]
    fn the_stall_alarm_fires_once_and_clears_when_the_watermark_advances() {
        let mut watch = AlarmWatch::default();
        for second in 0..20 {
            let idle = watch.check(LIMITS, &facts(7, 7, 0), seconds(second));
            assert_eq!(idle, [], "nothing to commit is no alarm");
        }
        assert_eq!(watch.check(LIMITS, &facts(7, 9, 2), seconds(20)), []);
        assert_eq!(watch.check(LIMITS, &facts(7, 12, 5), seconds(25)), []);
        let fired = watch.check(LIMITS, &facts(7, 12, 5), seconds(26));
        assert_eq!(fired, [Change::Stalled(seconds(6))]);
        assert!(watch.is_stalled());
        assert_eq!(watch.check(LIMITS, &facts(7, 12, 5), seconds(40)), []);
        let moved = watch.check(LIMITS, &facts(8, 12, 4), seconds(41));
        assert_eq!(moved, [Change::Moves]);
        assert_eq!(watch.check(LIMITS, &facts(9, 12, 4), seconds(45)), []);
        assert_eq!(
            watch.check(LIMITS, &facts(10, 12, 4), seconds(49)),
            [],
            "it moves, slowly"
        );
    }

    #[test]
    fn the_lag_alarm_fires_once_and_clears_when_the_follower_catches_up() {
        let mut watch = AlarmWatch::default();
        assert_eq!(watch.check(LIMITS, &facts(0, 0, 100), seconds(0)), []);
        let fired = watch.check(LIMITS, &facts(0, 0, 101), seconds(1));
        assert_eq!(fired, [Change::Behind(BrokerId(2), 101)]);
        assert_eq!(watch.behind(), 1);
        assert_eq!(watch.check(LIMITS, &facts(0, 0, 5000), seconds(2)), []);
        let over = watch.check(LIMITS, &facts(0, 0, 3), seconds(3));
        assert_eq!(over, [Change::CaughtUp(BrokerId(2))]);
        assert_eq!(watch, AlarmWatch::default());
    }
}
