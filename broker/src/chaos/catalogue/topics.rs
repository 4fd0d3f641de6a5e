//! Seeded bugs of topics and their settings.

use super::{Entry, Fate, Needs};
use crate::chaos::seeded_bug::SeededBug;
use crate::invariants::{Link, link};

const SHOWN: &[Link] = &[link(
    "tests/cluster/topics.rs",
    "m57_and_m58_undo_at_a_restart_what_was_acknowledged",
)];

pub(super) const TOPICS: &[Entry] = &[
    Entry {
        number: 57,
        bug: Some(SeededBug::DeletedTopicReturns),
        rule: "A topic that was deleted stays deleted after a restart.",
        decided: "controller/src/state.rs",
        breaks: &["I27"],
        anomalies: &["deleted-topic-returned"],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: SHOWN,
    },
    Entry {
        number: 58,
        bug: Some(SeededBug::SettingsForgotten),
        rule: "A setting that was altered stays so after a restart.",
        decided: "controller/src/state.rs",
        breaks: &["I27"],
        anomalies: &["setting-forgotten"],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: SHOWN,
    },
];
