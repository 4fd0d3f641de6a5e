//! `malformed-response`: a whole response could not be decoded in the version of its request.
//!
//! The broker had advertised that version. The harness's own client records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "malformed-response",
    title: "Malformed responses",
    meaning: "A response could not be decoded in a version that the broker advertises.",
    cause: "A field is written in a version that lacks it, or left out of a version that has it.",
    sketch: "Fetch v7  ·  response of v11",
    rank: 213,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a response has the schema of its version",
        "Kafka protocol guide, Compatibility",
    ),
    tags: &[Tag::Keyless],
    picture: Picture::Recovery,
    counted: Counted::Each(
        "response could not be decoded",
        "responses could not be decoded",
    ),
    needs: &[Need::Harness],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
