//! The table of invariants: where each is asserted, the model, simulation or test that checks it,
//! and the seeded bugs that violate it. A test verifies every link.
//!
//! The running broker asserts them, except those that need a view of all brokers: the oracle of the
//! random walks asserts I7, half of I8, and liveness.

use std::fmt::{self, Write};

use broker_base::invariants::Invariant;
use broker_base::seeded_bug::SeededBug;

mod compaction;
mod transactions;

/// A location in the sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Link {
    /// The file, relative to the folder `broker`.
    pub file: &'static str,
    /// Text in that file: the name of a test or an assertion.
    pub symbol: &'static str,
}

/// A [`Link`].
pub const fn link(file: &'static str, symbol: &'static str) -> Link {
    Link { file, symbol }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let symbol = self.symbol.trim_start_matches("fn ");
        write!(f, "`{}`: `{symbol}`", self.file)
    }
}

/// One invariant, or one liveness property.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// `I1` to `I27`, `L1` to `L4`.
    pub id: &'static str,
    /// Its name in assertions. Liveness properties have none, because no single state violates
    /// them.
    pub invariant: Option<Invariant>,
    /// The property that must hold.
    pub statement: &'static str,
    /// Where it is asserted, in release builds too.
    pub asserted: &'static [Link],
    /// Models, random walks and tests that look for a violation.
    pub checked: &'static [Link],
    /// Seeded bugs that violate it. At least one is shown to, by a test that expects the assertion
    /// by name or by the walks (`TRIPS` in `model/tests/walk/main.rs`).
    pub tripped_by: &'static [SeededBug],
}

/// [`TABLE`] as a Markdown table.
pub fn markdown() -> String {
    let mut out = String::from(
        "| id | name | what holds | asserted in | checked by | tripped by |\n\
         |---|---|---|---|---|---|\n",
    );
    let all = |links: &[Link]| {
        let links: Vec<_> = links.iter().map(Link::to_string).collect();
        links.join("<br>")
    };
    // Writing into a string cannot fail.
    for entry in TABLE {
        let name = entry
            .invariant
            .map_or("-".to_owned(), |name| format!("{name:?}"));
        let bugs: Vec<_> = entry.tripped_by.iter().map(|bug| bug.name()).collect();
        let (asserted, checked) = (all(entry.asserted), all(entry.checked));
        let (id, statement, bugs) = (entry.id, entry.statement, bugs.join(", "));
        let _ = writeln!(
            out,
            "| {id} | {name} | {statement} | {asserted} | {checked} | {bugs} |"
        );
    }
    out
}

/// Every invariant that this broker has to keep.
pub const TABLE: &[Entry] = &[
    Entry {
        id: "I1",
        invariant: Some(Invariant::HwMonotone),
        statement: "Within an epoch the leader's high watermark never decreases, and what is \
                told of it never goes back.",
        asserted: &[
            link("server/src/replica/actor.rs", "Invariant::HwMonotone"),
            link("rules/src/replication/watermark.rs", "pub fn raise"),
        ],
        checked: &[
            link("model/src/ghost.rs", "I1: a leader"),
            link(
                "rules/src/replication/watermark.rs",
                "fn a_leaders_watermark_only_rises",
            ),
        ],
        tripped_by: &[SeededBug::SameEpochResume, SeededBug::LatestBeforeLeso],
    },
    Entry {
        id: "I2",
        invariant: Some(Invariant::HwWithinMaximalIsr),
        statement: "A raised high watermark is at most the fetch offset of every member of \
                the maximal ISR.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::HwWithinMaximalIsr",
        )],
        checked: &[
            link(
                "model/tests/model/main.rs",
                "fn m04_hw_at_local_fsync_is_found",
            ),
            link(
                "rules/src/replication/leader_seeded_test.rs",
                "fn m04_commits_what_nobody_else_has",
            ),
        ],
        tripped_by: &[SeededBug::HwAtLocalFsync],
    },
    Entry {
        id: "I3",
        invariant: Some(Invariant::HwNeedsMinIsr),
        statement: "The high watermark rises only while the ISR has min.insync.replicas \
                members.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::HwNeedsMinIsr",
        )],
        checked: &[
            link(
                "rules/src/replication/leader_seeded_test.rs",
                "fn m17_acknowledges_what_one_replica_holds",
            ),
            link(
                "model/tests/model/main.rs",
                "fn kip_966_the_watermark_needs_the_minimum_isr",
            ),
            link(
                "model/tests/walk/main.rs",
                "fn a_clean_cluster_breaks_no_invariant",
            ),
        ],
        tripped_by: &[
            SeededBug::MinIsrOnlyAtAppend,
            SeededBug::HwMovesUnderMinIsr,
            SeededBug::QuorumFallback1,
        ],
    },
    Entry {
        id: "I4",
        invariant: Some(Invariant::ViewOrdered),
        statement: "Log start <= last stable offset <= high watermark <= own end <= log end, \
                and between them a position is within the log.",
        asserted: &[link("server/src/replica/view.rs", "Invariant::ViewOrdered")],
        checked: &[
            link(
                "server/src/replica/view_test.rs",
                "fn a_view_whose_watermark_is_beyond_what_is_held_is_never_published",
            ),
            link(
                "model/src/ghost.rs",
                "I4: a high watermark above the log end",
            ),
        ],
        tripped_by: &[SeededBug::RangeErrorAboveHw, SeededBug::TornView],
    },
    Entry {
        id: "I5",
        invariant: Some(Invariant::ReadWithinBound),
        statement: "No byte above the high watermark (read_committed: above the last stable \
                offset) reaches a consumer.",
        asserted: &[link(
            "server/src/replica/view.rs",
            "Invariant::ReadWithinBound",
        )],
        checked: &[
            link(
                "server/src/replica/view_test.rs",
                "fn consumers_read_below_the_watermark_and_followers_to_the_end",
            ),
            link("model/src/ghost.rs", "I5, I8: two values"),
        ],
        tripped_by: &[SeededBug::HwIsLeo],
    },
    Entry {
        id: "I6",
        invariant: Some(Invariant::LeaderComplete),
        statement: "A leader's log holds every committed offset.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::LeaderComplete",
        )],
        checked: &[
            link("model/src/properties.rs", "fn leader_is_complete"),
            link("model/tests/walk/oracle.rs", "fn leader_is_complete"),
        ],
        tripped_by: &[SeededBug::HwFromMetadata, SeededBug::UncleanElection],
    },
    Entry {
        id: "I7",
        invariant: Some(Invariant::CandidatesComplete),
        statement: "So does the log of every member of the ISR and of the ELR.",
        asserted: &[link(
            "model/tests/walk/oracle.rs",
            "Invariant::CandidatesComplete",
        )],
        checked: &[
            link("model/src/properties.rs", "fn members_are_complete"),
            link(
                "model/tests/model/main.rs",
                "fn kip_966_the_last_replica_standing_is_not_elected_without_its_log",
            ),
            link("model/tests/walk/oracle.rs", "fn candidates_are_complete"),
        ],
        tripped_by: &[SeededBug::ExpandWithoutLeso, SeededBug::LastReplicaStanding],
    },
    Entry {
        id: "I8",
        invariant: Some(Invariant::LogsMatch),
        statement: "Two logs are equal below the lesser of their watermarks.",
        asserted: &[
            link("log/src/partition_state.rs", "batches leave no gap"),
            link("model/tests/walk/oracle.rs", "Invariant::LogsMatch"),
        ],
        checked: &[
            link("model/src/ghost.rs", "I5, I8: two values"),
            link("model/tests/walk/oracle.rs", "fn logs_match"),
        ],
        tripped_by: &[SeededBug::NoTruncate, SeededBug::SameEpochResume],
    },
    Entry {
        id: "I9",
        invariant: Some(Invariant::QuorumsOverlap),
        statement: "Whoever may be elected counts for the high watermark.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::QuorumsOverlap",
        )],
        checked: &[
            link("model/src/properties.rs", "fn quorums_overlap"),
            link(
                "model/tests/model/main.rs",
                "fn m14_expand_after_commit_is_found",
            ),
        ],
        tripped_by: &[SeededBug::ExpandAfterCommit, SeededBug::RollbackOnUnknown],
    },
    Entry {
        id: "I10",
        invariant: Some(Invariant::EpochFenced),
        statement: "A message of another leader epoch changes nothing.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::EpochFenced",
        )],
        checked: &[
            link(
                "model/tests/model/main.rs",
                "fn kip_320_fetches_of_other_epochs_are_fenced",
            ),
            link(
                "rules/src/replication/leader_test.rs",
                "fn fetches_of_other_epochs_incarnations_and_strangers_change_nothing",
            ),
        ],
        tripped_by: &[SeededBug::NoEpochFence],
    },
    Entry {
        id: "I11",
        invariant: Some(Invariant::TruncateFirst),
        statement: "A follower truncates before its first append in an epoch, and never \
                below what is committed.",
        asserted: &[link(
            "rules/src/replication/follower.rs",
            "Invariant::TruncateFirst",
        )],
        checked: &[
            link(
                "model/tests/model/main.rs",
                "fn m08_truncate_to_hw_is_found",
            ),
            link(
                "model/tests/model/main.rs",
                "fn kip_279_the_followers_own_end_of_an_epoch_counts_too",
            ),
            link(
                "rules/src/replication/core_test.rs",
                "fn kip_101_a_restarted_follower_keeps_what_is_committed",
            ),
        ],
        tripped_by: &[SeededBug::UncleanElection, SeededBug::TruncateToHw],
    },
    Entry {
        id: "I12",
        invariant: Some(Invariant::JoinerComplete),
        statement: "A joiner of the ISR has fetched in this epoch, at or above the high \
                watermark and the epoch's start, as the incarnation that is registered \
                and not fenced.",
        asserted: &[
            link(
                "rules/src/replication/leader.rs",
                "Invariant::JoinerComplete",
            ),
            link(
                "rules/src/controller/election.rs",
                "Invariant::JoinerComplete",
            ),
        ],
        checked: &[
            link(
                "model/tests/model/main.rs",
                "fn m15_expand_without_leso_is_found",
            ),
            link(
                "model/tests/model/main.rs",
                "fn kip_903_a_fetch_of_an_earlier_process_lets_nobody_in",
            ),
            link(
                "rules/src/controller/state_seeded_test.rs",
                "fn m16_lets_an_incarnation_join_that_has_been_replaced",
            ),
        ],
        tripped_by: &[SeededBug::ExpandWithoutLeso, SeededBug::StaleBrokerEpoch],
    },
    Entry {
        id: "I13",
        invariant: Some(Invariant::MaximalIsr),
        statement: "A shrink counts once the controller has committed it, an expansion at \
                once.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::MaximalIsr",
        )],
        checked: &[
            link(
                "model/tests/model/main.rs",
                "fn m13_shrink_before_commit_is_found",
            ),
            link("model/src/properties.rs", "fn quorums_overlap"),
        ],
        tripped_by: &[
            SeededBug::ShrinkBeforeCommit,
            SeededBug::ZombieSelfIsr,
            SeededBug::ExpandAfterCommit,
        ],
    },
    Entry {
        id: "I14",
        invariant: Some(Invariant::EpochsGrow),
        statement: "Leader, partition and broker epochs grow with every committed change, \
                and with every new incarnation of a leader.",
        asserted: &[
            link("rules/src/controller/election.rs", "Invariant::EpochsGrow"),
            link("rules/src/controller/state.rs", "Invariant::EpochsGrow"),
        ],
        checked: &[
            link("rules/src/controller/state_property_test.rs", "proptest!"),
            link(
                "rules/src/controller/state_seeded_test.rs",
                "fn m55_leaves_the_leadership_with_an_incarnation_that_is_gone",
            ),
        ],
        tripped_by: &[SeededBug::SameEpochResume],
    },
    Entry {
        id: "I15",
        invariant: Some(Invariant::CleanElection),
        statement: "A leader is elected from the ISR, else from the ELR, else there is none.",
        asserted: &[link(
            "rules/src/controller/election.rs",
            "Invariant::CleanElection",
        )],
        checked: &[
            link(
                "rules/src/controller/state_seeded_test.rs",
                "fn m19_trips_the_rule_of_clean_elections",
            ),
            link("rules/src/controller/state_property_test.rs", "proptest!"),
        ],
        tripped_by: &[SeededBug::UncleanElection],
    },
    Entry {
        id: "I16",
        invariant: Some(Invariant::LostLogsLeave),
        statement: "A broker whose log may lack acknowledged records leaves every ISR and \
                ELR, and leads in a new epoch only.",
        asserted: &[
            link(
                "rules/src/controller/election.rs",
                "Invariant::LostLogsLeave",
            ),
            link("rules/src/controller/state.rs", "Invariant::LostLogsLeave"),
        ],
        checked: &[
            link(
                "rules/src/controller/state_test.rs",
                "fn an_unclean_start_loses_every_claim",
            ),
            link(
                "model/tests/walk/main.rs",
                "fn a_clean_cluster_breaks_no_invariant",
            ),
        ],
        tripped_by: &[SeededBug::SameEpochResume, SeededBug::LastReplicaStanding],
    },
    Entry {
        id: "I17",
        invariant: Some(Invariant::AckedIsHeld),
        statement: "acks=all succeeds below the high watermark, acks=1 below the own end.",
        asserted: &[link(
            "rules/src/replication/leader.rs",
            "Invariant::AckedIsHeld",
        )],
        checked: &[
            link(
                "model/src/ghost.rs",
                "I17: acknowledged before it was committed",
            ),
            link(
                "rules/src/replication/leader_seeded_test.rs",
                "fn m21_acknowledges_acks_1_before_the_record_is_held",
            ),
        ],
        tripped_by: &[
            SeededBug::AckBeforeAppend,
            SeededBug::AcksAllAs1,
            SeededBug::WaitersOutliveEpoch,
            SeededBug::DuplicateAckedEarly,
        ],
    },
    Entry {
        id: "I18",
        invariant: Some(Invariant::SyncedBeforeDurable),
        statement: "What counts as durable was synced; a failed fdatasync is fatal.",
        asserted: &[link("log/src/wal.rs", "Invariant::SyncedBeforeDurable")],
        checked: &[
            link(
                "log/src/tests/seeded.rs",
                "fn m23_takes_a_failed_fdatasync_for_a_success",
            ),
            link("log/src/tests/crashes.rs", "proptest!"),
        ],
        tripped_by: &[SeededBug::FsyncErrorIgnored, SeededBug::AckBeforeFsync],
    },
    Entry {
        id: "I19",
        invariant: Some(Invariant::ProducersAreFolded),
        statement: "Producer state and epoch cache are folds over the log: rebuilt by \
                recovery, equal where logs are equal.",
        asserted: &[link(
            "server/src/replica/actor/remembering.rs",
            "Invariant::ProducersAreFolded",
        )],
        checked: &[
            link(
                "server/src/replica/actor_test.rs",
                "fn m26_a_new_leader_appends_what_it_has_already",
            ),
            link("rules/src/replication/producers_test.rs", "proptest!"),
        ],
        tripped_by: &[SeededBug::ProducerStateNotRebuilt],
    },
    Entry {
        id: "I20",
        invariant: Some(Invariant::SequencesContiguous),
        statement: "Sequence numbers of a producer epoch are contiguous, a duplicate keeps \
                its first offset, a lower epoch is refused.",
        asserted: &[link(
            "rules/src/replication/producers.rs",
            "Invariant::SequencesContiguous",
        )],
        checked: &[
            link(
                "server/src/replica/actor_test.rs",
                "fn m27_appends_two_copies_that_come_together",
            ),
            link("rules/src/replication/producers_test.rs", "proptest!"),
        ],
        tripped_by: &[
            SeededBug::CheckThenActSequences,
            SeededBug::NoProducerEpochFence,
            SeededBug::DedupeWindow1,
            SeededBug::DuplicateNewOffset,
        ],
    },
    transactions::ATOMIC,
    Entry {
        id: "I22",
        invariant: Some(Invariant::CoordinatorLoaded),
        statement: "A coordinator serves once it has replayed its log to the epoch's end.",
        asserted: &[link(
            "server/src/coordinator/shell.rs",
            "Invariant::CoordinatorLoaded",
        )],
        checked: &[link(
            "tests/cluster/groups.rs",
            "fn offsets_outlive_their_coordinator_a_disk_and_the_death_of_all",
        )],
        tripped_by: &[SeededBug::ServeWhileLoading],
    },
    Entry {
        id: "I23",
        invariant: Some(Invariant::OffsetsCommitted),
        statement: "A committed group offset is committed in the log, by a current member.",
        asserted: &[
            link(
                "server/src/coordinator/shell.rs",
                "Invariant::OffsetsCommitted",
            ),
            link("rules/src/group/groups.rs", "Invariant::OffsetsCommitted"),
        ],
        checked: &[
            link(
                "tests/cluster/groups.rs",
                "fn m38_answers_what_no_follower_has",
            ),
            link(
                "model/tests/model/groups/mod.rs",
                "fn random_walks_keep_every_promise_and_settle",
            ),
        ],
        tripped_by: &[
            SeededBug::OffsetCommitUnreplicated,
            SeededBug::GenerationUnfenced,
        ],
    },
    Entry {
        id: "I24",
        invariant: Some(Invariant::OneOwner),
        statement: "Within one generation a partition has at most one owner.",
        asserted: &[link("rules/src/group/classic.rs", "Invariant::OneOwner")],
        checked: &[
            link(
                "model/tests/model/groups/mod.rs",
                "fn two_members_keep_every_promise_in_every_order",
            ),
            link(
                "model/tests/model/groups/mod.rs",
                "fn random_walks_keep_every_promise_and_settle",
            ),
        ],
        tripped_by: &[SeededBug::DualOwner],
    },
    Entry {
        id: "I25",
        invariant: Some(Invariant::AnswersInOrder),
        statement: "Answers leave a connection in the order of their requests.",
        asserted: &[link(
            "runtime/src/net/connection.rs",
            "Invariant::AnswersInOrder",
        )],
        checked: &[
            link(
                "runtime/src/net/connection_test.rs",
                "fn responses_are_sent_in_request_order_while_later_requests_start",
            ),
            link(
                "runtime/src/net/connection_test.rs",
                "fn m46_answers_overtake_each_other",
            ),
        ],
        tripped_by: &[SeededBug::ResponseOutOfOrder],
    },
    Entry {
        id: "I26",
        invariant: Some(Invariant::BatchesUntouched),
        statement: "A stored batch is what was admitted, but for base offset and leader \
                epoch.",
        asserted: &[
            link("log/src/partition_log.rs", "Invariant::BatchesUntouched"),
            link("log/src/recovery.rs", "Invariant::BatchesUntouched"),
            link("log/src/snapshot.rs", "fn check_stored"),
        ],
        checked: &[
            link("log/src/tests/damage.rs", "fn a_flipped_bit_loses_nothing"),
            link(
                "log/src/tests/seeded.rs",
                "fn m24_takes_a_torn_batch_for_a_record",
            ),
        ],
        tripped_by: &[SeededBug::TornTailAccepted, SeededBug::SegmentBoundary],
    },
    Entry {
        id: "I27",
        invariant: Some(Invariant::DecisionsLast),
        statement: "A deleted topic stays deleted and an altered setting altered, also after a \
                restart.",
        asserted: &[link(
            "rules/src/controller/state.rs",
            "Invariant::DecisionsLast",
        )],
        checked: &[link(
            "rules/src/controller/state_admin_test.rs",
            "fn m57_and_m58_trip_the_rule_that_decisions_last",
        )],
        tripped_by: &[SeededBug::DeletedTopicReturns, SeededBug::SettingsForgotten],
    },
    compaction::LATEST_STAYS,
    Entry {
        id: "L1",
        invariant: None,
        statement: "After healing every partition has one leader.",
        asserted: &[
            link("model/tests/walk/oracle.rs", "fn one_leader"),
            link("model/tests/walk/oracle.rs", "fn without_one"),
        ],
        checked: &[
            link(
                "model/tests/walk/main.rs",
                "fn a_clean_cluster_recovers_once_it_is_healed",
            ),
            link(
                "tests/cluster/failover.rs",
                "fn what_is_acknowledged_survives_the_death_of_its_leader",
            ),
        ],
        tripped_by: &[
            SeededBug::HardcodedAssignment,
            SeededBug::StickyControllerClock,
        ],
    },
    Entry {
        id: "L2",
        invariant: None,
        statement: "After healing every live replica is in sync.",
        asserted: &[link("model/tests/walk/oracle.rs", "fn all_in_sync")],
        checked: &[
            link(
                "model/tests/walk/main.rs",
                "fn a_clean_cluster_recovers_once_it_is_healed",
            ),
            link(
                "tests/cluster/failover.rs",
                "fn a_follower_that_is_gone_for_long_leaves_the_isr_and_comes_back",
            ),
        ],
        tripped_by: &[SeededBug::EpochEndOffByOne, SeededBug::IsrNeverShrinks],
    },
    Entry {
        id: "L3",
        invariant: None,
        statement: "After healing acks=all succeeds.",
        asserted: &[link("model/tests/walk/oracle.rs", "fn acks_all_succeeds")],
        checked: &[
            link(
                "model/tests/walk/main.rs",
                "fn a_clean_cluster_recovers_once_it_is_healed",
            ),
            link(
                "tests/cluster/failover.rs",
                "fn all_brokers_die_at_once_and_nothing_acknowledged_is_lost",
            ),
        ],
        tripped_by: &[
            SeededBug::HwSync5s,
            SeededBug::LostWakeup,
            SeededBug::IsrNeverShrinks,
        ],
    },
    transactions::COMPLETE,
];
