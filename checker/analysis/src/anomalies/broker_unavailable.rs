//! `broker-unavailable`: a broker did not come back after a fault or a restart.
//!
//! The test bed healed the fault or started the process, and the broker did not serve clients
//! within the limit. A command that fails is not this, but a failure of the test bed.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "broker-unavailable",
    title: "Brokers that did not come back",
    meaning: "A broker did not serve clients again after a restart, or after a fault was healed.",
    cause: "The broker cannot recover its log, or cannot register with the controller.",
    sketch: "started  ·  no response",
    rank: 625,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a broker comes back once its fault is healed",
        "this checker: stalled, not invalid",
    ),
    guarantee: Some(Guarantee::Recovery),
    tags: &[Tag::Liveness, Tag::Keyless],
    needs: &[Need::BrokerProcesses],
    counted: Counted::Each("broker did not come back", "brokers did not come back"),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
