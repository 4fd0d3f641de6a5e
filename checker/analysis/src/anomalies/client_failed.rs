//! `client-failed`: a client of the library under test exited by itself.
//!
//! Only the test bed sees the process, so it records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "client-failed",
    title: "Crashed client",
    meaning: "A client of the library under test exited, although no fault was aimed at it.",
    cause: "The library does not handle an error. Its log, such as `producer-0.log`, says which.",
    sketch: "fault  ·  exit 1",
    rank: 555,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a client survives the faults of its cluster",
        source::CLIENT_LIBRARY,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Once("a client crashed"),
    picture: Picture::Recovery,
    needs: &[Need::Library],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
