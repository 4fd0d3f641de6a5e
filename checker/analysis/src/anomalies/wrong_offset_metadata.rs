//! `wrong-offset-metadata`: a committed offset came back without what was committed with it.
//!
//! Applications keep state in an offset's metadata, as Kafka Streams does its time. With
//! `--random-arguments` the metadata follows from the offset, and the harness's own client records
//! any other as an observation.

use super::shared::observed;
use crate::definition::{Anomaly, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "wrong-offset-metadata",
    title: "Wrong metadata of committed offsets",
    meaning: "A committed offset came back with other metadata, or another leader epoch, than it \
              was committed with.",
    cause: "A coordinator does not store that field, or does not restore it from its log.",
    sketch: "commit 7 with \"a\"  ·  failover  ·  fetch 7 with \"\"",
    rank: 209,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a committed offset keeps its metadata",
        "Kafka protocol, OffsetCommit and OffsetFetch",
    ),
    tags: &[Tag::Keyless],
    picture: Picture::Recovery,
    counted: Counted::Each(
        "committed offset came back with wrong metadata",
        "committed offsets came back with wrong metadata",
    ),
    needs: &[Need::Commits],
    ..InLogs::found_by(Search::Observed, observed::recheck)
};
