//! `late-delivery`: a waiting fetch did not return an acknowledged record in time.
//!
//! Only a simulation knows how long its network takes. It records this as an observation, in runs
//! without faults.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "late-delivery",
    title: "Late deliveries",
    meaning: "With no fault in effect, a waiting consumer did not receive an acknowledged message \
              in time.",
    cause: "A waiting Fetch request is not completed when the high watermark advances.",
    sketch: "ack 7  ·  fetch keeps waiting",
    rank: 216,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a Fetch request returns as soon as min_bytes are available",
        "Kafka protocol, Fetch",
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "acknowledged message was delivered late",
        "acknowledged messages were delivered late",
    ),
    picture: Picture::Recovery,
    needs: &[Need::CalmSimulation],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
