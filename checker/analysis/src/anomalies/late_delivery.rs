//! `late-delivery`: a waiting fetch did not return an acknowledged record in time.
//!
//! Only a simulation knows how long its network takes. It records this as an observation, in runs
//! without faults.

use crate::definition::{Anomaly, Context, Counted, InLogs, Picture, Search, Tag};
use crate::evidence::observed;
use crate::findings::Findings;
use crate::kind::Kind;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "late-delivery",
    title: "Late deliveries",
    meaning: "Without any fault, a waiting consumer did not get an acknowledged record in time.",
    cause: "A parked fetch is not woken when the high watermark advances.",
    sketch: "ack 7  ·  fetch keeps waiting",
    rank: 216,
    describe: Some(observed::describe),
    hint: None,
    logs: Some(IN_LOGS),
    lists: None,
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a fetch returns as soon as it has min_bytes of records",
        "Kafka protocol, Fetch",
    ),
    exceptions: &[],
    guarantee: None,
    tags: &[Tag::Keyless],
    needs: &[],
    counted: Counted::Each(
        "acknowledged record was delivered late",
        "acknowledged records were delivered late",
    ),
    picture: Picture::Recovery,
    search: Search::Alone(find),
    recheck: observed::recheck,
};

fn find(context: &Context, findings: &mut Findings) {
    observed::report(context.facts.history, Kind::LateDelivery, findings);
}
