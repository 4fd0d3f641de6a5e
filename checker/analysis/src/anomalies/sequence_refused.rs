//! `sequence-refused`: a broker rejected a valid producer sequence number.
//!
//! The batch was the next in order, or a retry of one of the last five. The simulated producers
//! record this as an observation; librdkafka does not report sequence numbers.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "sequence-refused",
    title: "Valid sequence numbers rejected",
    meaning: "A broker rejected a valid producer sequence number: the next in order, or a retry of \
              a stored batch.",
    cause: "The broker keeps too few batches in its producer state, or lost that state in a \
            failover.",
    sketch: "stored 4  ·  retry of 4 rejected",
    rank: 214,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a broker recognises the last five batches of each producer",
        source::KIP_98,
    ),
    tags: &[Tag::Keyless],
    needs: &[Need::SequenceNumbers],
    counted: Counted::Each(
        "valid producer sequence number was rejected",
        "valid producer sequence numbers were rejected",
    ),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
