//! `broker-exit`: a broker process exited although no fault stopped it.
//!
//! Only the test bed can see this, and records it as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "broker-exit",
    title: "Broker crashes",
    meaning: "A broker process exited although no fault stopped it.",
    cause: "A failed assertion, an uncaught exception, or lack of memory.",
    sketch: "running  ·  exit code 1",
    rank: 635,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a broker keeps running unless it is stopped",
        "this checker: stalled, not invalid",
    ),
    guarantee: Some(Guarantee::Recovery),
    tags: &[Tag::Liveness, Tag::Keyless],
    needs: &[Need::BrokerProcesses],
    counted: Counted::Each("broker exited unexpectedly", "brokers exited unexpectedly"),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
