//! `client-stalled`: a client of the library under test did not work again after the faults.
//!
//! Only the test bed sees the process, so it records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "client-stalled",
    title: "Stalled client",
    meaning: "A client of the library under test hung or kept failing after the faults.",
    cause: "The library retries with stale metadata, or waits without a timeout.",
    sketch: "healed  ·  send  ·  no response",
    rank: 665,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a client works again once the faults are healed",
        source::CLIENT_LIBRARY,
    ),
    tags: &[Tag::Liveness, Tag::Keyless],
    counted: Counted::Once("a client did not work again after the faults"),
    picture: Picture::Recovery,
    needs: &[Need::Library],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
