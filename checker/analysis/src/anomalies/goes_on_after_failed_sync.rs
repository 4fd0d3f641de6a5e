//! `goes-on-after-failed-sync`: a broker kept running after a failed fsync.
//!
//! The kernel may have dropped the pages that it could not write, so that a later fsync succeeds
//! without them. A simulation records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "goes-on-after-failed-sync",
    title: "Failed fsync ignored",
    meaning: "A broker kept running after an fsync of its log had failed.",
    cause: "The error is logged or retried instead of being fatal.",
    sketch: "fsync: EIO  ·  still running",
    rank: 218,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "after a failed fsync, a log is recovered before it is used again",
        "Rebello et al. 2020, Can Applications Recover from fsync Failures?",
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each("failed fsync was ignored", "failed fsyncs were ignored"),
    picture: Picture::Recovery,
    needs: &[Need::FailedSync],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
