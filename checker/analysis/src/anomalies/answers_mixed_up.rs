//! `answers-mixed-up`: a response had the correlation id of another request.
//!
//! A broker responds to the requests of a connection in their order. The simulated clients record
//! a violation as an observation; librdkafka does not report one.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "answers-mixed-up",
    title: "Responses out of order",
    meaning: "A response had the correlation id of another request on its connection.",
    cause: "The broker handles the requests of one connection in parallel.",
    sketch: "request 7  ·  response 8",
    rank: 212,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "responses on a connection are sent in request order",
        "Kafka protocol guide, Network",
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "response had the wrong correlation id",
        "responses had the wrong correlation id",
    ),
    picture: Picture::Recovery,
    needs: &[Need::Harness],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
