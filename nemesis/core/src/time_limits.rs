//! The time that the user allows a slow but correct cluster.

use std::time::Duration;

/// A limit that the user can raise.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TimeLimit {
    /// Its length.
    pub time: Duration,
    /// What messages call it, such as `the start limit of 2m (--start-limit)`.
    pub name: String,
}

impl TimeLimit {
    /// The limit of this length and name.
    pub fn new(time: Duration, name: String) -> Self {
        Self { time, name }
    }

    /// Names the limit after the reason for a failure, if the wait has used it up.
    pub(crate) fn explain(&self, why: String, waited: Duration) -> String {
        if self.time.is_zero() || waited < self.time {
            return why;
        }
        format!("{why}; {} has expired", self.name)
    }
}

/// Each of these can only lengthen a wait of the nemesis. By default they are zero.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TimeLimits {
    /// For a process to respond again after a fault.
    pub start: TimeLimit,
    /// For a graceful shutdown.
    pub stop: TimeLimit,
    /// For the election of a leader.
    pub recovery: TimeLimit,
    /// The time within which a healthy broker usually responds to a probe.
    pub probe: Duration,
    /// The probes that verify healing lengthen up to this time.
    pub response: Duration,
    /// For a fault to find its target, and to show its effect. After that it is skipped.
    pub effect: Duration,
}
