//! Seeded bugs of consumer groups.

use super::{Entry, Fate, Needs};
use crate::chaos::seeded_bug::SeededBug;
use crate::invariants::link;

pub(super) const GROUPS: &[Entry] = &[
    Entry {
        number: 38,
        bug: Some(SeededBug::OffsetCommitUnreplicated),
        rule: "A commit of offsets is answered when its records are below the high watermark.",
        decided: "coordinator/src/coordinator.rs",
        breaks: &["I23"],
        anomalies: &["committed-offset-regression"],
        nemeses: &["partition"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "tests/cluster/groups.rs",
            "m38_answers_what_no_follower_has",
        )],
    },
    Entry {
        number: 39,
        bug: Some(SeededBug::GenerationUnfenced),
        rule: "Only a member of the current generation commits offsets.",
        decided: "group/src/groups.rs",
        breaks: &["I23"],
        anomalies: &["zombie-commit"],
        nemeses: &["none"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "model/tests/model/groups/mod.rs",
            "m39_takes_the_commit_of_a_former_owner",
        )],
    },
    Entry {
        number: 40,
        bug: Some(SeededBug::ServeWhileLoading),
        rule: "A new coordinator answers when it has read its log.",
        decided: "coordinator/src/coordinator.rs",
        breaks: &["I22"],
        anomalies: &["committed-offset-regression"],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "tests/cluster/groups.rs",
            "m40_knows_no_offset_after_a_restart",
        )],
    },
    Entry {
        number: 41,
        bug: Some(SeededBug::DualOwner),
        rule: "A member is told its assignment when the leader has made that of its generation.",
        decided: "group/src/classic.rs",
        breaks: &["I24"],
        anomalies: &["double-ownership"],
        nemeses: &["none"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "model/tests/model/groups/mod.rs",
            "m41_gives_a_partition_two_owners",
        )],
    },
];
