//! `application-failed`: the user's command exited with an error, or a service exited by itself.
//!
//! Only the test bed sees the process, so it records this as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "application-failed",
    title: "Failed application",
    meaning: "The application exited with an error, or although it was to keep running.",
    cause: "The application's own log says why; the harness keeps it as `application.log`.",
    sketch: "fault  ·  exit 1",
    rank: 550,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the application succeeds",
        source::APPLICATION,
    ),
    tags: &[Tag::Keyless],
    counted: Counted::Once("the application failed"),
    picture: Picture::Recovery,
    needs: &[Need::Application],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
