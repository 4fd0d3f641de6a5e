//! Rules of replication: leader, follower, ISR and controller.

use super::{Entry, Fate, Needs};
use crate::chaos::seeded_bug::SeededBug;
use crate::invariants::link;

pub(super) const REPLICATION: &[Entry] = &[
    Entry {
        number: 1,
        bug: Some(SeededBug::HwIsLeo),
        rule: "A consumer reads below the high watermark.",
        decided: "replica/src/view.rs",
        breaks: &["I5"],
        anomalies: &["vanished", "inconsistent-offsets"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "replica/src/view_test.rs",
            "m01_shows_consumers_the_end_of_the_log",
        )],
    },
    Entry {
        number: 2,
        bug: Some(SeededBug::HwSync5s),
        rule: "A consumer sees the newest high watermark.",
        decided: "replica/src/view.rs",
        breaks: &["L3"],
        anomalies: &["unseen", "watermark-regression"],
        nemeses: &["none", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[link(
            "replica/src/view_test.rs",
            "m02_refreshes_what_consumers_see_every_five_seconds",
        )],
    },
    Entry {
        number: 3,
        bug: Some(SeededBug::HwFromMetadata),
        rule: "A new leader keeps its log.",
        decided: "replication/src/core.rs",
        breaks: &["I6"],
        anomalies: &["lost-write", "lost-tail"],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link("model/tests/model/main.rs", "m03_hw_from_metadata_is_found"),
            link(
                "replication/src/core_test.rs",
                "m03_a_new_leader_loses_what_is_committed",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::HwFromMetadata, Durability",
            ),
        ],
    },
    Entry {
        number: 4,
        bug: Some(SeededBug::HwAtLocalFsync),
        rule: "The maximal ISR holds what is below the high watermark.",
        decided: "replication/src/leader.rs",
        breaks: &["I2"],
        anomalies: &["lost-write", "inconsistent-offsets"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m04_hw_at_local_fsync_is_found",
            ),
            link(
                "replication/src/leader_seeded_test.rs",
                "m04_commits_what_nobody_else_has",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::HwAtLocalFsync, Durability",
            ),
        ],
    },
    Entry {
        number: 5,
        bug: Some(SeededBug::AcksAllAs1),
        rule: "acks=all waits for the high watermark.",
        decided: "replication/src/leader.rs",
        breaks: &["I17"],
        anomalies: &["lost-write", "lost-tail"],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/leader_test.rs",
                "m05_acknowledges_what_only_the_leader_holds",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::AcksAllAs1, Durability",
            ),
        ],
    },
    Entry {
        number: 6,
        bug: None,
        rule: "acks=all waits for the last record of a batch.",
        decided: "replica/src/actor.rs",
        breaks: &["I17"],
        anomalies: &[],
        nemeses: &["kill"],
        needs: Needs::Any,
        fate: Fate::Equivalent(
            "An equivalent mutant: a produce request holds one batch, which is \
                appended, fetched and cut as a whole, so no watermark lies within one.",
        ),
        shown: &[link(
            "replica/src/actor_test.rs",
            "m06_is_no_bug_here_because_a_watermark_never_lies_within_a_batch",
        )],
    },
    Entry {
        number: 7,
        bug: Some(SeededBug::QuorumFallback1),
        rule: "A leader whose proposal has no answer counts everybody whom it may \
                concern.",
        decided: "replication/src/leader.rs",
        breaks: &["I3", "I13"],
        anomalies: &["lost-write"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m07_quorum_fallback_1_is_found",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::QuorumFallback1, Durability",
            ),
        ],
    },
    Entry {
        number: 8,
        bug: Some(SeededBug::TruncateToHw),
        rule: "A follower cuts its log where the leader's epochs end (KIP-101).",
        decided: "replication/src/follower.rs",
        breaks: &["I11"],
        anomalies: &["lost-write", "replica-divergence"],
        nemeses: &["delay-watermark", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link("model/tests/model/main.rs", "m08_truncate_to_hw_is_found"),
            link(
                "replication/src/core_test.rs",
                "kip_101_a_restarted_follower_keeps_what_is_committed",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::TruncateToHw, Durability",
            ),
        ],
    },
    Entry {
        number: 9,
        bug: Some(SeededBug::NoTruncate),
        rule: "A leader tells a follower where their logs part.",
        decided: "replication/src/leader.rs",
        breaks: &["I8"],
        anomalies: &["inconsistent-offsets", "replica-divergence"],
        nemeses: &["partition"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/core_test.rs",
                "m09_never_reports_a_divergence_and_answers_beyond_its_end_with_nothing",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::NoTruncate, Durability",
            ),
        ],
    },
    Entry {
        number: 10,
        bug: Some(SeededBug::EpochEndOffByOne),
        rule: "A follower cuts at the lesser of the leader's and its own end of an \
                epoch (KIP-279).",
        decided: "replication/src/follower.rs",
        breaks: &["L2"],
        anomalies: &["not-recovered"],
        nemeses: &["delay-watermark", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/core_test.rs",
                "m10_a_follower_that_does_not_look_at_its_own_epochs_never_rejoins",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::EpochEndOffByOne, Durability",
            ),
        ],
    },
    Entry {
        number: 11,
        bug: Some(SeededBug::NoEpochFence),
        rule: "A fetch of another leader epoch changes nothing (KIP-320).",
        decided: "replication/src/leader.rs",
        breaks: &["I10"],
        anomalies: &["lost-write"],
        nemeses: &["pause", "partition"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "kip_320_fetches_of_other_epochs_are_fenced",
            ),
            link(
                "replication/src/leader_test.rs",
                "m11_takes_a_fetch_of_an_older_epoch_for_progress",
            ),
        ],
    },
    Entry {
        number: 12,
        bug: Some(SeededBug::ZombieSelfIsr),
        rule: "Who is to leave counts until the controller has committed it.",
        decided: "replication/src/leader.rs",
        breaks: &["I13"],
        anomalies: &["lost-write", "dual-leader"],
        nemeses: &["partition"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link("model/tests/model/main.rs", "m12_zombie_self_isr_is_found"),
            link(
                "replication/src/leader_test.rs",
                "m12_goes_on_alone_while_its_proposal_has_no_answer",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::ZombieSelfIsr, Durability",
            ),
        ],
    },
    Entry {
        number: 13,
        bug: Some(SeededBug::ShrinkBeforeCommit),
        rule: "A proposed, smaller ISR counts once the controller has committed it.",
        decided: "replication/src/isr.rs",
        breaks: &["I13"],
        anomalies: &["lost-write"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m13_shrink_before_commit_is_found",
            ),
            link(
                "replication/src/isr_test.rs",
                "m13_counts_a_leaver_no_more_before_the_commit",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::ShrinkBeforeCommit, Durability",
            ),
        ],
    },
    Entry {
        number: 14,
        bug: Some(SeededBug::ExpandAfterCommit),
        rule: "A joiner counts from its proposal on.",
        decided: "replication/src/isr.rs",
        breaks: &["I9", "I13"],
        anomalies: &["lost-write"],
        nemeses: &["delay-watermark", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m14_expand_after_commit_is_found",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::ExpandAfterCommit, Durability",
            ),
        ],
    },
    Entry {
        number: 15,
        bug: Some(SeededBug::ExpandWithoutLeso),
        rule: "A joiner has everything up to the start of the leader's epoch.",
        decided: "replication/src/leader.rs",
        breaks: &["I7", "I12"],
        anomalies: &["lost-write"],
        nemeses: &["delay-watermark", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m15_expand_without_leso_is_found",
            ),
            link(
                "replication/src/leader_test.rs",
                "m15_admits_a_joiner_at_a_stale_watermark",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::ExpandWithoutLeso, Durability",
            ),
        ],
    },
    Entry {
        number: 16,
        bug: Some(SeededBug::StaleBrokerEpoch),
        rule: "A joiner is the incarnation that is registered (KIP-903).",
        decided: "controller/src/controller.rs",
        breaks: &["I12"],
        anomalies: &["lost-write"],
        nemeses: &["partition", "lose-unsynced"],
        needs: Needs::Replicated,
        fate: Fate::Found,
        shown: &[
            link(
                "controller/src/state_seeded_test.rs",
                "m16_lets_an_incarnation_join_that_has_been_replaced",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::StaleBrokerEpoch, Durability",
            ),
        ],
    },
    Entry {
        number: 17,
        bug: Some(SeededBug::MinIsrOnlyAtAppend),
        rule: "The ISR is large enough when a producer is told, too.",
        decided: "replication/src/leader.rs",
        breaks: &["I3", "I17"],
        anomalies: &["lost-write", "lost-tail"],
        nemeses: &["partition", "lose-unsynced"],
        needs: Needs::Replicated,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/leader_seeded_test.rs",
                "m17_acknowledges_what_one_replica_holds",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::MinIsrOnlyAtAppend, Durability",
            ),
        ],
    },
    Entry {
        number: 18,
        bug: Some(SeededBug::HwMovesUnderMinIsr),
        rule: "The high watermark stands still below min.insync.replicas (KIP-966).",
        decided: "replication/src/leader.rs",
        breaks: &["I3"],
        anomalies: &["vanished"],
        nemeses: &["partition", "kill"],
        needs: Needs::Replicated,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/leader_seeded_test.rs",
                "m18_shows_what_one_replica_holds_and_acknowledges_it_to_acks_1_only",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::HwMovesUnderMinIsr, Durability",
            ),
        ],
    },
    Entry {
        number: 19,
        bug: Some(SeededBug::UncleanElection),
        rule: "A leader is elected from the ISR, else from the ELR, else there is none.",
        decided: "controller/src/controller.rs",
        breaks: &["I15", "I6", "I11"],
        anomalies: &["lost-write", "inconsistent-offsets"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "controller/src/state_seeded_test.rs",
                "m19_elects_somebody_who_left_the_isr",
            ),
            link(
                "controller/src/state_seeded_test.rs",
                "m19_trips_the_rule_of_clean_elections",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::UncleanElection, Durability",
            ),
        ],
    },
    Entry {
        number: 20,
        bug: Some(SeededBug::LastReplicaStanding),
        rule: "Who left the ISR at its minimum stays eligible, before who restarted \
                uncleanly (KIP-966).",
        decided: "controller/src/controller.rs",
        breaks: &["I7", "I16"],
        anomalies: &["lost-write"],
        nemeses: &["partition", "lose-unsynced"],
        needs: Needs::Replicated,
        fate: Fate::Found,
        shown: &[
            link(
                "controller/src/state_seeded_test.rs",
                "m20_elects_the_last_of_the_isr_again_though_it_lost_its_tail",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::LastReplicaStanding, Durability",
            ),
        ],
    },
    Entry {
        number: 49,
        bug: Some(SeededBug::IsrNeverShrinks),
        rule: "A follower that lags is to leave the ISR.",
        decided: "replication/src/leader.rs",
        breaks: &["L2", "L3"],
        anomalies: &["not-recovered"],
        nemeses: &["one-way"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "replication/src/leader_seeded_test.rs",
                "m49_waits_for_a_follower_that_never_fetches",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::IsrNeverShrinks, Durability",
            ),
        ],
    },
    Entry {
        number: 53,
        bug: Some(SeededBug::WaitersOutliveEpoch),
        rule: "Who waits for acks=all fails when the leadership ends.",
        decided: "replication/src/core.rs",
        breaks: &["I17"],
        anomalies: &["lost-write"],
        nemeses: &["partition"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m53_waiters_outlive_epoch_is_found",
            ),
            link(
                "replica/src/actor_test.rs",
                "m53_completes_a_request_of_a_leadership_that_has_ended",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::WaitersOutliveEpoch, Durability",
            ),
        ],
    },
    Entry {
        number: 55,
        bug: Some(SeededBug::SameEpochResume),
        rule: "A new incarnation leads in a new epoch only (KAFKA-18106).",
        decided: "controller/src/state.rs",
        breaks: &["I1", "I8", "I14", "I16"],
        anomalies: &["inconsistent-offsets", "replica-divergence"],
        nemeses: &["partition", "lose-unsynced"],
        needs: Needs::Replicated,
        fate: Fate::Found,
        shown: &[
            link(
                "controller/src/state_seeded_test.rs",
                "m55_leaves_the_leadership_with_an_incarnation_that_is_gone",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::SameEpochResume, Durability",
            ),
        ],
    },
    Entry {
        number: 56,
        bug: Some(SeededBug::RollbackOnUnknown),
        rule: "A change of the ISR without a known outcome stays pending.",
        decided: "replication/src/isr.rs",
        breaks: &["I9", "I13"],
        anomalies: &["lost-write"],
        nemeses: &["partition", "kill"],
        needs: Needs::Any,
        fate: Fate::Found,
        shown: &[
            link(
                "model/tests/model/main.rs",
                "m56_rollback_on_unknown_is_found",
            ),
            link(
                "model/tests/walk/main.rs",
                "SeededBug::RollbackOnUnknown, Durability",
            ),
        ],
    },
];
