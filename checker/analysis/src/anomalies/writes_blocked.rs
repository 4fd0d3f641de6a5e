//! `writes-blocked`: the cluster did not fail over in time after it lost one broker.
//!
//! While a single fault took away one broker and enough in-sync replicas remained, no write was
//! acknowledged within the run's `--failover-limit`. A correct cluster elects a new leader or
//! shrinks the ISR, and accepts writes again before the fault is healed. Only the harness knows
//! what a fault took away, so it records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "writes-blocked",
    title: "Blocked writes",
    meaning: "A single fault took down one broker and the ISR stayed large enough, but no write \
              was acknowledged within the failover limit.",
    cause: "No new leader is elected, or a lagging follower is never removed from the ISR.",
    sketch: "one broker down  ·  no ack",
    rank: 647,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "writes resume as long as the ISR is large enough",
        "this checker: stalled, not invalid",
    ),
    // A history does not show whether failovers were timed, so a run without this observation is
    // reported neither as having passed nor as "not checked".
    tags: &[Tag::Liveness, Tag::Keyless],
    counted: Counted::Each(
        "failover blocked writes for too long",
        "failovers blocked writes for too long",
    ),
    picture: Picture::Recovery,
    needs: &[Need::FailoverLimit],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
