//! The definition of every seeded bug. To add one, append an entry with the next number, and
//! branch on it once, in the file that `decided` names.
//!
//! An entry starts with the bug's number, its variant of `SeededBug` and its name for
//! `--seeded-bug`. The fields from `rule` to `shown` are required, in this order, and become an
//! `Entry` of `xtask/src/broker/seeded_bugs.rs`. Any further fields are those of its
//! `Reproduction`, which configures the runs of `cargo xtask matrix`.

/// Invokes the macro `$callback` with the list of seeded bugs. This crate generates the enum from
/// it, and `xtask` the catalogue.
#[macro_export]
macro_rules! with_seeded_bugs {
    ($callback:ident) => { $callback! {
        /// M01: consumers read up to the log end offset instead of the high watermark.
        1 HwIsLeo "hw-is-leo" {
            rule: "Consumers read only below the high watermark.",
            decided: "server/src/replica/view.rs", breaks: ["I5"], needs: Any,
            anomalies: ["vanished", "inconsistent-offsets"], nemeses: ["partition", "kill"],
            shown: ["server/src/replica/view_test.rs": "m01_shows_consumers_the_end_of_the_log"],
        }
        /// M02: the high watermark that consumers see is refreshed only every 5 s.
        2 HwSync5s "hw-sync-5s" {
            rule: "A consumer sees the newest high watermark.",
            decided: "server/src/replica/view.rs", breaks: ["L3"], needs: Any,
            anomalies: ["unseen", "watermark-regression"], nemeses: ["none", "kill"],
            shown: ["server/src/replica/view_test.rs":
                        "m02_refreshes_what_consumers_see_every_five_seconds"],
        }
        /// M03: a new leader truncates to the last high watermark it received.
        3 HwFromMetadata "hw-from-metadata" {
            rule: "A new leader keeps its log.",
            decided: "rules/src/replication/core.rs", breaks: ["I6"], needs: Any,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["kill"],
            shown: ["model/tests/model/main.rs": "m03_hw_from_metadata_is_found",
                    "rules/src/replication/core_test.rs": "m03_a_new_leader_loses_what_is_committed",
                    "model/tests/walk/main.rs": "SeededBug::HwFromMetadata, Durability"],
        }
        /// M04: the high watermark is the leader's own held end; followers are ignored.
        4 HwAtLocalFsync "hw-at-local-fsync" {
            rule: "The high watermark waits for every replica of the maximal ISR.",
            decided: "rules/src/replication/leader.rs", breaks: ["I2"], needs: Any,
            anomalies: ["lost-write", "inconsistent-offsets"], nemeses: ["partition", "kill"],
            shown: ["model/tests/model/main.rs": "m04_hw_at_local_fsync_is_found",
                    "rules/src/replication/leader_seeded_test.rs": "m04_commits_what_nobody_else_has",
                    "model/tests/walk/main.rs": "SeededBug::HwAtLocalFsync, Durability"],
        }
        /// M05: acks=all is acknowledged after the local append.
        5 AcksAllAs1 "acks-all-as-1" {
            rule: "acks=all waits for the high watermark.",
            decided: "rules/src/replication/leader.rs", breaks: ["I17"], needs: Any,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["kill"],
            shown: ["rules/src/replication/leader_test.rs": "m05_acknowledges_what_only_the_leader_holds",
                    "model/tests/walk/main.rs": "SeededBug::AcksAllAs1, Durability"],
        }
        /// M07: a leader whose AlterPartition gets no response falls back to a quorum of 1.
        7 QuorumFallback1 "quorum-fallback-1" {
            rule: "While an ISR change is unconfirmed, the leader waits for the old and the new \
                ISR.",
            decided: "rules/src/replication/leader.rs", breaks: ["I3", "I13"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["partition", "kill"],
            shown: ["model/tests/model/main.rs": "m07_quorum_fallback_1_is_found",
                    "model/tests/walk/main.rs": "SeededBug::QuorumFallback1, Durability"],
        }
        /// M08: a follower truncates to its own high watermark, not by epoch (before KIP-101).
        8 TruncateToHw "truncate-to-hw" {
            rule: "A follower truncates by leader epoch, not to its high watermark (KIP-101).",
            decided: "rules/src/replication/follower.rs", breaks: ["I11"], needs: Any,
            anomalies: ["lost-write", "replica-divergence"], nemeses: ["delay-watermark", "kill"],
            shown: ["model/tests/model/main.rs": "m08_truncate_to_hw_is_found",
                    "rules/src/replication/core_test.rs":
                        "kip_101_a_restarted_follower_keeps_what_is_committed",
                    "model/tests/walk/main.rs": "SeededBug::TruncateToHw, Durability"],
            sim_flags: &["--ambush", "blips"],
        }
        /// M09: the leader never reports a diverging epoch.
        9 NoTruncate "no-truncate" {
            rule: "A leader tells a follower where their logs diverge.",
            decided: "rules/src/replication/leader.rs", breaks: ["I8"], needs: Any,
            anomalies: ["inconsistent-offsets", "replica-divergence"], nemeses: ["partition"],
            shown: ["rules/src/replication/core_test.rs":
                        "m09_never_reports_a_divergence_and_answers_beyond_its_end_with_nothing",
                    "model/tests/walk/main.rs": "SeededBug::NoTruncate, Durability"],
        }
        /// M10: a follower truncates to the leader's epoch end offset, ignoring its own (KIP-279).
        10 EpochEndOffByOne "epoch-end-off-by-one" {
            rule: "A follower truncates to the lower of its own and the leader's end of an epoch \
                (KIP-279).",
            decided: "rules/src/replication/follower.rs", breaks: ["L2"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["delay-watermark", "kill"],
            shown: ["rules/src/replication/core_test.rs":
                        "m10_a_follower_that_does_not_look_at_its_own_epochs_never_rejoins",
                    "model/tests/walk/main.rs": "SeededBug::EpochEndOffByOne, Durability"],
            sim_flags: &["--ambush", "blips"],
        }
        /// M11: a fetch from another leader epoch counts as progress (before KIP-320).
        11 NoEpochFence "no-epoch-fence" {
            rule: "A fetch with another leader epoch has no effect (KIP-320).",
            decided: "rules/src/replication/leader.rs", breaks: ["I10"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["pause", "partition"],
            shown: ["model/tests/model/main.rs": "kip_320_fetches_of_other_epochs_are_fenced",
                    "rules/src/replication/leader_test.rs":
                        "m11_takes_a_fetch_of_an_older_epoch_for_progress"],
            why_hidden: Some("a fetch must be in flight during two elections, reach a broker that \
                leads again, and pass the check for divergence; the model finds it with a delayed \
                message and three epochs"),
        }
        /// M12: a deposed leader shrinks its ISR to itself and keeps acknowledging.
        12 ZombieSelfIsr "zombie-self-isr" {
            rule: "A replica stays in the ISR until the controller commits its removal.",
            decided: "rules/src/replication/leader.rs", breaks: ["I13"], needs: Any,
            anomalies: ["lost-write", "dual-leader"], nemeses: ["partition"],
            shown: ["model/tests/model/main.rs": "m12_zombie_self_isr_is_found",
                    "rules/src/replication/leader_test.rs":
                        "m12_goes_on_alone_while_its_proposal_has_no_answer",
                    "model/tests/walk/main.rs": "SeededBug::ZombieSelfIsr, Durability"],
        }
        /// M13: an ISR shrink counts for the high watermark before the controller commits it.
        13 ShrinkBeforeCommit "shrink-before-commit" {
            rule: "A proposed ISR shrink counts only once the controller has committed it.",
            decided: "rules/src/replication/isr.rs", breaks: ["I13"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["partition", "kill"],
            shown: ["model/tests/model/main.rs": "m13_shrink_before_commit_is_found",
                    "rules/src/replication/isr_test.rs": "m13_counts_a_leaver_no_more_before_the_commit",
                    "model/tests/walk/main.rs": "SeededBug::ShrinkBeforeCommit, Durability"],
        }
        /// M14: an ISR expansion counts for the high watermark only after it is confirmed.
        14 ExpandAfterCommit "expand-after-commit" {
            rule: "A replica counts as in sync from the moment that it is proposed for the ISR.",
            decided: "rules/src/replication/isr.rs", breaks: ["I9", "I13"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["delay-watermark", "kill"],
            shown: ["model/tests/model/main.rs": "m14_expand_after_commit_is_found",
                    "model/tests/walk/main.rs": "SeededBug::ExpandAfterCommit, Durability"],
            sim_flags: &["--ambush", "joiner"],
            why_hidden: Some("the joining replica must lack a record that is committed between the \
                controller's decision and its response, and then be elected; the broker's random \
                walks find it"),
        }
        /// M15: a follower joins the ISR at a stale high watermark, below the epoch start offset.
        15 ExpandWithoutLeso "expand-without-leso" {
            rule: "A replica joins the ISR only with every record from before the leader's \
                epoch.",
            decided: "rules/src/replication/leader.rs", breaks: ["I7", "I12"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["delay-watermark", "kill"],
            shown: ["model/tests/model/main.rs": "m15_expand_without_leso_is_found",
                    "rules/src/replication/leader_test.rs": "m15_admits_a_joiner_at_a_stale_watermark",
                    "model/tests/walk/main.rs": "SeededBug::ExpandWithoutLeso, Durability"],
            sim_flags: &["--ambush", "fenced-joiner"],
            why_hidden: Some("a replica must return, join the ISR and be elected within the one \
                round of fetches in which a new leader's high watermark is stale; the broker's \
                random walks find it"),
        }
        /// M16: the controller lets a replaced incarnation join the ISR (before KIP-903).
        16 StaleBrokerEpoch "stale-broker-epoch" {
            rule: "A replica joins the ISR only with its current broker epoch (KIP-903).",
            decided: "rules/src/controller/election.rs", breaks: ["I12"], needs: Replicated,
            anomalies: ["lost-write"], nemeses: ["partition", "lose-unsynced"],
            shown: ["rules/src/controller/state_seeded_test.rs":
                        "m16_lets_an_incarnation_join_that_has_been_replaced",
                    "model/tests/walk/main.rs": "SeededBug::StaleBrokerEpoch, Durability"],
            sim_flags: &["--ambush", "reborn-joiner"],
        }
        /// M17: `min.insync.replicas` is checked only before the append.
        17 MinIsrOnlyAtAppend "min-isr-only-at-append" {
            rule: "min.insync.replicas is checked again when a write is acknowledged.",
            decided: "rules/src/replication/leader.rs", breaks: ["I3", "I17"], needs: Replicated,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["partition", "lose-unsynced"],
            shown: ["rules/src/replication/leader_seeded_test.rs":
                        "m17_acknowledges_what_one_replica_holds",
                    "model/tests/walk/main.rs": "SeededBug::MinIsrOnlyAtAppend, Durability"],
        }
        /// M18: the high watermark advances below `min.insync.replicas` (before KIP-966).
        18 HwMovesUnderMinIsr "hw-moves-under-min-isr" {
            rule: "The high watermark does not advance below min.insync.replicas (KIP-966).",
            decided: "rules/src/replication/leader.rs", breaks: ["I3"], needs: Replicated,
            anomalies: ["vanished"], nemeses: ["partition", "kill"],
            shown: ["rules/src/replication/leader_seeded_test.rs":
                        "m18_shows_what_one_replica_holds_and_acknowledges_it_to_acks_1_only",
                    "model/tests/walk/main.rs": "SeededBug::HwMovesUnderMinIsr, Durability"],
        }
        /// M19: any live replica may be elected.
        19 UncleanElection "unclean-election" {
            rule: "Only a member of the ISR or the ELR is elected.",
            decided: "rules/src/controller/election.rs", breaks: ["I15", "I6", "I11"], needs: Any,
            anomalies: ["lost-write", "inconsistent-offsets"], nemeses: ["partition", "kill"],
            shown: ["rules/src/controller/state_seeded_test.rs": "m19_elects_somebody_who_left_the_isr",
                    "rules/src/controller/state_seeded_test.rs": "m19_trips_the_rule_of_clean_elections",
                    "model/tests/walk/main.rs": "SeededBug::UncleanElection, Durability"],
            // Only an ISR of one leaves two other brokers to hold an election.
            flags: &["--min-insync-replicas", "1"],
            // Cuts off only the leader's replication port, so that the ISR shrinks to the leader.
            sim_nemeses: Some(&["port-partition", "kill"]),
        }
        /// M20: there is no ELR: the last ISR member is re-elected even if it lost data.
        20 LastReplicaStanding "last-replica-standing" {
            rule: "An eligible leader replica is preferred to one that restarted uncleanly \
                (KIP-966).",
            decided: "rules/src/controller/election.rs", breaks: ["I7", "I16"], needs: Replicated,
            anomalies: ["lost-write"], nemeses: ["partition", "lose-unsynced"],
            shown: ["rules/src/controller/state_seeded_test.rs":
                        "m20_elects_the_last_of_the_isr_again_though_it_lost_its_tail",
                    "model/tests/walk/main.rs": "SeededBug::LastReplicaStanding, Durability"],
            sim_flags: &["--ambush", "last-standing"],
        }
        /// M21: acks=1 is acknowledged before the leader holds the record.
        21 AckBeforeAppend "ack-before-append" {
            rule: "With acks=1, a record is acknowledged only after the leader has stored it.",
            decided: "rules/src/replication/leader.rs", breaks: ["I17"], needs: Any,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["kill"],
            shown: ["rules/src/replication/leader_seeded_test.rs":
                        "m21_acknowledges_acks_1_before_the_record_is_held",
                    "server/src/replica/actor_test.rs": "m21_answers_acks_1_before_the_wal_is_written"],
            // The bug affects only acks=1.
            flags: &["--acks", "1", "--replication-factor", "1"],
            // A power loss drops records that are acknowledged but not yet written.
            sim_nemeses: Some(&["slow-disk", "lose-unsynced"]),
        }
        /// M22: in fsync mode, written data counts as held before it is synced.
        22 AckBeforeFsync "ack-before-fsync" {
            rule: "In fsync mode, a record counts as stored only after its fsync.",
            decided: "log/src/partition_log.rs", breaks: ["I18"], needs: Fsync,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["slow-disk", "blackout"],
            shown: ["log/src/tests/seeded.rs": "m22_holds_what_a_power_loss_takes"],
        }
        /// M23: a failed fdatasync is logged and treated as a success.
        23 FsyncErrorIgnored "fsync-error-ignored" {
            rule: "A failed fdatasync ends the process.",
            decided: "log/src/wal.rs", breaks: ["I18"], needs: Fsync,
            anomalies: ["lost-write"], nemeses: ["sync-error"],
            shown: ["log/src/tests/seeded.rs": "m23_takes_a_failed_fdatasync_for_a_success"],
        }
        /// M24: recovery does not check the CRC of a frame's payload.
        24 TornTailAccepted "torn-tail-accepted" {
            rule: "Recovery accepts only frames with a correct CRC.",
            decided: "log/src/recovery.rs", breaks: ["I26"], needs: Any,
            anomalies: ["unwritten-read", "not-recovered"], nemeses: ["torn-writes"],
            shown: ["log/src/tests/seeded.rs": "m24_takes_a_torn_batch_for_a_record"],
            // The torn tail has to be long.
            sim_flags: &["--ambush", "torn"],
        }
        /// M25: replay stops one frame early.
        25 RecoveryDropsLast "recovery-drops-last" {
            rule: "Recovery keeps every intact frame.",
            decided: "log/src/recovery.rs", breaks: ["I6", "I18"], needs: Any,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["kill", "blackout"],
            shown: ["log/src/tests/seeded.rs": "m25_forgets_the_last_record"],
        }
        /// M26: a new leader does not rebuild producer state from the log.
        26 ProducerStateNotRebuilt "producer-state-not-rebuilt" {
            rule: "Producer state is rebuilt from the log.",
            decided: "server/src/replica/actor/remembering.rs", breaks: ["I19"], needs: Any,
            anomalies: ["duplicate"], nemeses: ["kill", "partition"],
            shown: ["server/src/replica/actor_test.rs": "m26_a_new_leader_appends_what_it_has_already"],
        }
        /// M27: producer state is updated only after the next batch has been checked.
        27 CheckThenActSequences "check-then-act-sequences" {
            rule: "A batch's sequence number is recorded before the next batch is checked.",
            decided: "server/src/replica/actor.rs", breaks: ["I20"], needs: Any,
            anomalies: ["duplicate", "nonmonotonic-send"],
            nemeses: ["none", "pause", "duplicate-request"],
            shown: ["server/src/replica/actor_test.rs": "m27_appends_two_copies_that_come_together"],
            // Duplicates arrive together if the producer retries without waiting.
            sim_flags: &["--ambush", "stutter", "--request-timeout", "120"],
            why_hidden: Some("both copies of a batch must reach the partition within \
                microseconds"),
        }
        /// M28: one batch per producer is retained for deduplication instead of five.
        28 DedupeWindow1 "dedupe-window-1" {
            rule: "A partition remembers each producer's last five batches.",
            decided: "rules/src/replication/producers.rs", breaks: ["I20"], needs: Any,
            anomalies: ["duplicate", "not-recovered"], nemeses: ["partition", "drop-response"],
            shown: ["rules/src/replication/producers_test.rs":
                        "m28_forgets_a_batch_that_is_still_in_flight"],
            // The oldest of several in-flight batches is retried.
            sim_flags: &["--request-timeout", "500", "--pipeline", "4"],
            sim_nemeses: Some(&["delay-watermark", "kill"]),
        }
        /// M29: the response to a duplicate carries the log end offset.
        29 DuplicateNewOffset "duplicate-new-offset" {
            rule: "A duplicate is acknowledged with the offset of the original.",
            decided: "server/src/replica/actor.rs", breaks: ["I20"], needs: Any,
            anomalies: ["inconsistent-offsets"], nemeses: ["partition", "drop-response"],
            shown: ["server/src/replica/actor_test.rs":
                        "m29_answers_a_duplicate_with_an_offset_where_it_is_not"],
        }
        /// M30: batches with an old producer epoch are accepted.
        30 NoProducerEpochFence "no-producer-epoch-fence" {
            rule: "Batches of a lower producer epoch are refused.",
            decided: "rules/src/replication/producers.rs", breaks: ["I20"], needs: Any,
            anomalies: ["G1a"], nemeses: ["pause", "delay-request"],
            shown: ["rules/src/replication/producers_test.rs":
                        "m30_takes_a_batch_of_a_producer_that_has_been_replaced"],
            sim_flags: &["--zombies"],
        }
        /// M31: a read that starts below the last stable offset runs on to the high watermark.
        31 ReadPastLso "read-past-lso" {
            rule: "A read_committed fetch stops at the last stable offset.",
            decided: "server/src/replica/view.rs", breaks: ["I5"], needs: Any,
            anomalies: ["read-past-lso", "G1a"], nemeses: ["none"],
            shown: ["server/src/replica/actor/transactions_test.rs": "m31_reads_an_open_transaction"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M32: a new last stable offset is published with the previous aborted transactions.
        32 AbortedListLags "aborted-list-lags" {
            rule: "A fetch reads the LSO and the aborted transactions atomically (KAFKA-9807).",
            decided: "server/src/replica/view.rs", breaks: ["I21"], needs: Any,
            anomalies: ["G1a"], nemeses: ["none"],
            shown: ["server/src/replica/actor/transactions_test.rs":
                        "m32_omits_a_transaction_that_was_just_aborted"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M33: a fetch that had to wait lists no aborted transactions.
        33 WokenFetchOmitsAborted "woken-fetch-omits-aborted" {
            rule: "A delayed fetch lists aborted transactions, too (KAFKA-5376).",
            decided: "server/src/api/fetch_wait.rs", breaks: ["I21"], needs: Any,
            anomalies: ["G1a"], nemeses: ["none"],
            shown: ["tests/cluster/transactions/seeded.rs":
                        "m33_shows_a_waiting_consumer_aborted_records"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M34: the coordinator keeps a transaction's partitions in memory only.
        34 OngoingNotStored "ongoing-not-stored" {
            rule: "A transaction's partitions are stored before they get records.",
            decided: "rules/src/txn/coordinator.rs", breaks: ["I21", "L4"], needs: Any,
            anomalies: ["hanging-transaction", "lost-write"], nemeses: ["kill"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::OngoingNotStored"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M35: a new coordinator does not write the markers of decided transactions.
        35 PrepareNotResumed "prepare-not-resumed" {
            rule: "A decided transaction is completed after a failover (KAFKA-16352).",
            decided: "rules/src/txn/coordinator.rs", breaks: ["L4"], needs: Any,
            anomalies: ["hanging-transaction"], nemeses: ["kill"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::PrepareNotResumed"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M36: a late copy of a marker ends the producer's next transaction.
        36 MarkerUnfenced "marker-unfenced" {
            rule: "A marker ends only its own transaction (KAFKA-19446).",
            decided: "rules/src/txn/partition.rs", breaks: ["I21"], needs: Any,
            anomalies: ["torn-transaction", "G1a", "lost-write"], nemeses: ["partition"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::MarkerUnfenced"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M37: offsets take effect at TxnOffsetCommit, not at the marker.
        37 TxnOffsetsEarly "txn-offsets-early" {
            rule: "Offsets in a transaction are committed with it.",
            decided: "rules/src/group/groups/transactions.rs", breaks: ["I21"], needs: Any,
            anomalies: ["unprocessed-input"], nemeses: ["none"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::TxnOffsetsEarly"],
            flags: &["--transactions", "--transaction-kinds", "all", "--processors", "2"],
        }
        /// M38: an offset commit is acknowledged after the local append.
        38 OffsetCommitUnreplicated "offset-commit-unreplicated" {
            rule: "An offset commit is acknowledged only once it is replicated.",
            decided: "server/src/coordinator/shell.rs", breaks: ["I23"], needs: Any,
            anomalies: ["committed-offset-regression"], nemeses: ["partition"],
            shown: ["tests/cluster/groups.rs": "m38_answers_what_no_follower_has"],
            with_group: true,
        }
        /// M39: any client may commit offsets, including a former member.
        39 GenerationUnfenced "generation-unfenced" {
            rule: "Only a member of the current generation commits offsets.",
            decided: "rules/src/group/groups.rs", breaks: ["I23"], needs: Any,
            anomalies: ["zombie-commit"], nemeses: ["none"],
            shown: ["model/tests/model/groups/mod.rs": "m39_takes_the_commit_of_a_former_owner"],
            with_group: true,
            sim_only: Some("needs simulated members, which tell their generation"),
        }
        /// M40: a new coordinator responds before it has loaded its log.
        40 ServeWhileLoading "serve-while-loading" {
            rule: "A new coordinator responds only after it has loaded its log.",
            decided: "server/src/coordinator/shell.rs", breaks: ["I22"], needs: Any,
            anomalies: ["committed-offset-regression"], nemeses: ["kill"],
            shown: ["tests/cluster/groups.rs": "m40_knows_no_offset_after_a_restart"],
            with_group: true,
        }
        /// M41: SyncGroup returns immediately, with the previous generation's assignment.
        41 DualOwner "dual-owner" {
            rule: "A member gets only the assignment of its own generation.",
            decided: "rules/src/group/classic.rs", breaks: ["I24"], needs: Any,
            anomalies: ["double-ownership"], nemeses: ["none"],
            shown: ["model/tests/model/groups/mod.rs": "m41_gives_a_partition_two_owners"],
            with_group: true,
            sim_only: Some("needs simulated members, which tell their generation"),
        }
        /// M42: a new leader reports its stale high watermark as the latest offset.
        42 LatestBeforeLeso "latest-before-leso" {
            rule: "A new leader reports no latest offset until its high watermark has caught up \
                (KIP-207).",
            decided: "server/src/replica/view.rs", breaks: ["I1"], needs: Any,
            anomalies: ["watermark-regression", "stale-watermark"],
            nemeses: ["delay-watermark", "kill"],
            shown: ["server/src/replica/view_test.rs": "m42_tells_a_stale_watermark_for_the_end"],
        }
        /// M43: a fetch between the high watermark and the log end offset is out of range.
        43 RangeErrorAboveHw "range-error-above-hw" {
            rule: "A fetch between the high watermark and the log end offset gets no error.",
            decided: "server/src/replica/view.rs", breaks: ["I4"], needs: Any,
            anomalies: ["poll-skip", "nonmonotonic-poll"], nemeses: ["delay-watermark", "kill"],
            shown: ["server/src/replica/view_test.rs": "m43_refuses_a_position_that_is_not_wrong"],
            // The error is visible in where consumers resume.
            sim_flags: &["--ambush", "blips", "--offset-reset", "earliest"],
        }
        /// M44: the high watermark is published before the log it refers to.
        44 TornView "torn-view" {
            rule: "The high watermark and the log are published atomically.",
            decided: "server/src/replica/view.rs", breaks: ["I4"], needs: Any,
            anomalies: ["late-delivery", "int-poll-skip"], nemeses: ["none"],
            shown: ["server/src/replica/view_test.rs":
                        "m44_shows_a_watermark_beyond_the_log_that_is_beside_it"],
            why_hidden: Some("the next publication follows within the same group commit, and reads \
                are bounded by the log itself"),
        }
        /// M45: a fetch does not recheck for data after registering for a wakeup.
        45 LostWakeup "lost-wakeup" {
            rule: "A delayed fetch checks for records again after it has begun to wait.",
            decided: "server/src/replica/view.rs", breaks: ["L3"], needs: Any,
            anomalies: ["unseen"], nemeses: ["none"],
            shown: ["server/src/replica/view_test.rs":
                        "m45_sleeps_through_what_was_published_before_it_registered"],
            // No other append must wake a fetch that missed its records.
            sim_flags: &["--messages", "600", "--partitions", "9", "--fetch-wait", "20000"],
            why_hidden: Some("records must become visible in the few milliseconds between a \
                fetch's check and its registration, and no others for 150 ms after that"),
        }
        /// M46: a connection sends responses as they complete, not in request order.
        46 ResponseOutOfOrder "response-out-of-order" {
            rule: "Responses leave a connection in the order of their requests.",
            decided: "runtime/src/net/connection.rs", breaks: ["I25"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["none"],
            shown: ["runtime/src/net/connection_test.rs": "m46_answers_overtake_each_other"],
            // Requests are pipelined on one connection.
            sim_flags: &["--pipeline", "4", "--partitions", "9", "--batch", "40"],
        }
        /// M48: replicas are always placed on brokers 1, 2 and 3.
        48 HardcodedAssignment "hardcoded-assignment" {
            rule: "Replicas are placed on live brokers.",
            decided: "rules/src/controller/state/topics.rs", breaks: ["L1"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["none"],
            shown: ["rules/src/controller/state_seeded_test.rs":
                        "m48_places_replicas_on_brokers_that_there_are_not",
                    "model/tests/walk/main.rs": "SeededBug::HardcodedAssignment, Durability"],
            // The bug is visible only if there is no broker 3.
            flags: &["--brokers", "2", "--min-insync-replicas", "1"],
        }
        /// M49: a lagging follower stays in the ISR.
        49 IsrNeverShrinks "isr-never-shrinks" {
            rule: "A follower that lags is removed from the ISR.",
            decided: "rules/src/replication/leader.rs", breaks: ["L2", "L3"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["one-way"],
            shown: ["rules/src/replication/leader_seeded_test.rs":
                        "m49_waits_for_a_follower_that_never_fetches",
                    "model/tests/walk/main.rs": "SeededBug::IsrNeverShrinks, Durability"],
            why_hidden: Some("writes only wait until the follower is back, and no profile forbids \
                that during a fault"),
        }
        /// M50: reads skip the first batch after a WAL roll.
        50 SegmentBoundary "segment-boundary" {
            rule: "A read continues with the first batch of the next file.",
            decided: "log/src/snapshot.rs", breaks: ["I26"], needs: Any,
            anomalies: ["poll-skip", "lost-write"], nemeses: ["none"],
            shown: ["log/src/tests/seeded.rs": "m50_skips_a_batch_at_the_edge_of_a_file"],
        }
        /// M51: a lookup by timestamp compares with `>` instead of `>=`.
        51 TimeIndexStrict "time-index-strict" {
            rule: "A search by time finds a record with exactly that timestamp.",
            decided: "log/src/by_time.rs", breaks: ["I26"], needs: Any,
            anomalies: ["poll-skip"], nemeses: ["none"],
            shown: ["log/src/tests/seeded.rs": "m51_seeks_past_the_record_of_that_very_time"],
            sim_flags: &["--seek-by-time"],
        }
        /// M52: a new controller keeps the session deadlines of its previous term.
        52 StickyControllerClock "sticky-controller-clock" {
            rule: "A new controller gives every broker a full session.",
            decided: "meta/src/sessions.rs", breaks: ["L1"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["kill", "pause"],
            shown: ["meta/src/sessions.rs":
                        "m52_fences_a_broker_that_had_no_full_session_under_the_new_controller"],
            why_hidden: Some("a broker that is fenced too early is back with its next heartbeat, \
                which causes more elections but no anomaly"),
        }
        /// M53: acks=all requests outlive their leader epoch and complete in a later one.
        53 WaitersOutliveEpoch "waiters-outlive-epoch" {
            rule: "Waiting acks=all requests fail when the leadership ends.",
            decided: "rules/src/replication/core.rs", breaks: ["I17"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["partition"],
            shown: ["model/tests/model/main.rs": "m53_waiters_outlive_epoch_is_found",
                    "server/src/replica/actor_test.rs":
                        "m53_completes_a_request_of_a_leadership_that_has_ended",
                    "model/tests/walk/main.rs": "SeededBug::WaitersOutliveEpoch, Durability"],
        }
        /// M54: a duplicate of an uncommitted batch is acknowledged immediately.
        54 DuplicateAckedEarly "duplicate-acked-early" {
            rule: "A duplicate is acknowledged only once the original is committed.",
            decided: "server/src/replica/actor.rs", breaks: ["I17"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["delay-watermark", "kill"],
            shown: ["server/src/replica/actor_test.rs":
                        "m54_acknowledges_a_duplicate_of_what_is_not_committed"],
            sim_flags: &["--request-timeout", "300"],
        }
        /// M55: a restarted leader resumes in its old leader epoch (KAFKA-18106).
        55 SameEpochResume "same-epoch-resume" {
            rule: "A restarted leader begins a new leader epoch (KAFKA-18106).",
            decided: "rules/src/controller/state.rs", breaks: ["I1", "I8", "I14", "I16"],
            needs: Replicated,
            anomalies: ["inconsistent-offsets", "replica-divergence"],
            nemeses: ["partition", "lose-unsynced"],
            shown: ["rules/src/controller/state_seeded_test.rs":
                        "m55_leaves_the_leadership_with_an_incarnation_that_is_gone",
                    "model/tests/walk/main.rs": "SeededBug::SameEpochResume, Durability"],
        }
        /// M56: a pending ISR change is rolled back when its response is lost.
        56 RollbackOnUnknown "rollback-on-unknown" {
            rule: "An ISR change with an unknown outcome stays pending.",
            decided: "rules/src/replication/isr.rs", breaks: ["I9", "I13"], needs: Any,
            anomalies: ["lost-write"], nemeses: ["partition", "kill"],
            shown: ["model/tests/model/main.rs": "m56_rollback_on_unknown_is_found",
                    "model/tests/walk/main.rs": "SeededBug::RollbackOnUnknown, Durability"],
            sim_flags: &["--ambush", "joiner"],
            why_hidden: Some("a leader whose proposal gets no response is fenced before it gives \
                the proposal up"),
        }
        /// M57: on restart, a broker skips the topic deletions in its metadata log.
        57 DeletedTopicReturns "deleted-topic-returns" {
            rule: "A deleted topic stays deleted after a restart.",
            decided: "rules/src/controller/state.rs", breaks: ["I27"], needs: Any,
            anomalies: ["deleted-topic-returned"], nemeses: ["kill"],
            shown: ["tests/cluster/topics.rs":
                        "m57_and_m58_undo_at_a_restart_what_was_acknowledged"],
            flags: &["--change-topics"],
        }
        /// M58: on restart, a broker skips the config changes in its metadata log.
        58 SettingsForgotten "settings-forgotten" {
            rule: "An altered setting survives a restart.",
            decided: "rules/src/controller/state.rs", breaks: ["I27"], needs: Any,
            anomalies: ["setting-forgotten"], nemeses: ["kill"],
            shown: ["tests/cluster/topics.rs":
                        "m57_and_m58_undo_at_a_restart_what_was_acknowledged"],
            flags: &["--change-topics"],
        }
        /// M59: a read_committed lookup by timestamp searches up to the high watermark.
        59 TimeSearchPastLso "time-search-past-lso" {
            rule: "A search by time stops at the last stable offset (KAFKA-5522).",
            decided: "server/src/replica/view.rs", breaks: ["I5"], needs: Any,
            anomalies: ["search-past-lso"], nemeses: ["none"],
            shown: ["server/src/replica/actor/transactions_test.rs":
                        "m59_finds_a_record_of_an_open_transaction"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M60: a transaction that times out is aborted without fencing its producer.
        60 TimeoutKeepsEpoch "timeout-keeps-epoch" {
            rule: "A timeout bumps the producer epoch (KAFKA-6119).",
            decided: "rules/src/txn/coordinator.rs", breaks: ["I21"], needs: Any,
            anomalies: ["torn-transaction", "lost-write"], nemeses: ["none"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::TimeoutKeepsEpoch"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M61: a leader appends a transaction's first batch without asking the coordinator.
        61 FirstBatchUnverified "first-batch-unverified" {
            rule: "The first batch of a transaction is verified (KAFKA-14561).",
            decided: "rules/src/txn/partition.rs", breaks: ["I21", "L4"], needs: Any,
            anomalies: ["hanging-transaction"], nemeses: ["none"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::FirstBatchUnverified"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M62: a batch is appended although its transaction's marker overtook the verification.
        62 LateVerificationAccepted "late-verification-accepted" {
            rule: "A marker voids an earlier verification (KAFKA-14884).",
            decided: "rules/src/txn/partition.rs", breaks: ["I21", "L4"], needs: Any,
            anomalies: ["hanging-transaction", "G1a"], nemeses: ["partition"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::LateVerificationAccepted"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M63: EndTxn of transaction version 2 does not bump the epoch.
        63 EndKeepsEpoch "end-keeps-epoch" {
            rule: "Under KIP-890 each transaction has its own epoch (KAFKA-17754).",
            decided: "rules/src/txn/coordinator.rs", breaks: ["I21"], needs: Any,
            anomalies: ["torn-transaction", "G1a", "lost-write"], nemeses: ["none"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::EndKeepsEpoch"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M64: a leader refuses the retry of a marker that it has already written.
        64 RepeatedMarkerRefused "repeated-marker-refused" {
            rule: "The retry of a marker succeeds (KAFKA-19999).",
            decided: "rules/src/txn/partition.rs", breaks: ["L4"], needs: Any,
            anomalies: ["not-recovered"], nemeses: ["kill"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::RepeatedMarkerRefused"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M65: a new coordinator does not know the producer's previous id and epoch.
        65 PreviousProducerNotStored "previous-producer-not-stored" {
            rule: "The previous producer id and epoch are stored (KAFKA-20310).",
            decided: "rules/src/txn/stored.rs", breaks: ["L4"], needs: Any,
            anomalies: ["wrongly-fenced"], nemeses: ["kill"],
            shown: ["model/tests/model/transactions/mod.rs":
                        "SeededBug::PreviousProducerNotStored"],
            flags: &["--transactions", "--transaction-kinds", "all"],
        }
        /// M66: a marker is acknowledged before the group coordinator has committed its offsets.
        66 MarkerAckedBeforeOffsets "marker-acked-before-offsets" {
            rule: "Offsets apply before their marker is acknowledged (KAFKA-17507).",
            decided: "server/src/coordinator/transactions/markers.rs", breaks: ["I21"], needs: Any,
            anomalies: ["double-consume"], nemeses: ["kill"],
            shown: ["tests/cluster/transactions/seeded.rs":
                        "m66_completes_a_transaction_without_its_offsets"],
            flags: &["--transactions", "--transaction-kinds", "all", "--processors", "2"],
        }
        /// M67: the offsets of a transaction are lost if their group is empty when it commits.
        67 PendingOffsetsNeedGroup "pending-offsets-need-group" {
            rule: "Pending offsets outlive an empty group (KAFKA-19163).",
            decided: "rules/src/group/groups/transactions.rs", breaks: ["I21"], needs: Any,
            anomalies: ["double-consume"], nemeses: ["none"],
            shown: ["model/tests/model/transactions/mod.rs": "SeededBug::PendingOffsetsNeedGroup"],
            flags: &["--transactions", "--transaction-kinds", "all", "--processors", "2"],
        }
        /// M68: a leader cleans with records that may still be truncated.
        68 CleanPastHw "clean-past-hw" {
            rule: "Cleaning stops at the last stable offset (KAFKA-13194).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["lost-write", "G1a"], nemeses: ["partition"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::CleanPastHw"],
            flags: &["--compaction"],
        }
        /// M69: the first cleaning removes tombstones and markers.
        69 TombstonesExpireAtOnce "tombstones-expire-at-once" {
            rule: "Tombstones stay for delete.retention.ms (KAFKA-4529).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["resurrected-key"], nemeses: ["kill"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::TombstonesExpireAtOnce"],
            flags: &["--compaction"],
        }
        /// M70: a marker expires while records still need it.
        70 MarkerRemovedBeforeData "marker-removed-before-data" {
            rule: "A marker stays as long as its records need it (KAFKA-8351).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["replica-divergence", "hanging-transaction"], nemeses: ["kill"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::MarkerRemovedBeforeData"],
            flags: &["--compaction", "--transactions"],
        }
        /// M71: a pass that ends before an abort marker takes its records as committed.
        71 AbortedForgottenInPass "aborted-forgotten-in-pass" {
            rule: "Aborted ranges survive a partial pass (KAFKA-13727).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["G1a", "lost-write"], nemeses: ["none"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::AbortedForgottenInPass"],
            flags: &["--compaction", "--transactions"],
        }
        /// M72: a record with the key of a marker supersedes it.
        72 MarkerKeyCollides "marker-key-collides" {
            rule: "Markers have no user key (KAFKA-14055).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["resurrected-key", "hanging-transaction"], nemeses: ["kill"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::MarkerKeyCollides"],
            flags: &["--compaction", "--transactions"],
        }
        /// M73: cleaning removes a producer's last batches.
        73 LastBatchOfProducerRemoved "last-batch-of-producer-removed" {
            rule: "A producer's last batch stays, even if empty (KAFKA-5490).",
            decided: "server/src/replica/cleaner/pass.rs", breaks: ["I28"], needs: Any,
            anomalies: ["sequence-refused"], nemeses: ["kill"],
            shown: ["server/src/replica/actor/compaction_test.rs":
                        "SeededBug::LastBatchOfProducerRemoved"],
            flags: &["--compaction"],
        }
        /// M74: a consumer gets nothing where only removed records follow.
        74 LastBatchRemoved "last-batch-removed" {
            rule: "The log's last batch stays, even if empty (KAFKA-17076).",
            decided: "server/src/replica/view.rs", breaks: ["I28"], needs: Any,
            anomalies: ["reader-stuck"], nemeses: ["none"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::LastBatchRemoved"],
            flags: &["--compaction"],
        }
        /// M75: tombstones and markers expire by a timer alone, as in Apache Kafka.
        75 RemovalIgnoresReplicas "removal-ignores-replicas" {
            rule: "Tombstones and markers stay until every replica has cleaned past them.",
            decided: "server/src/replica/actor/compaction.rs", breaks: ["I28"], needs: Any,
            anomalies: ["resurrected-key", "G1a"], nemeses: ["kill"],
            shown: ["server/src/replica/actor/compaction_test.rs": "SeededBug::RemovalIgnoresReplicas"],
            flags: &["--compaction"],
        }
        /// M76: a reassignment takes its new replicas to be in sync, and completes at once.
        76 MoveCompletesEarly "move-completes-early" {
            rule: "A reassignment completes only when its new replicas are in the ISR.",
            decided: "rules/src/controller/reassignment.rs", breaks: ["I7", "I15"], needs: Any,
            anomalies: ["lost-write", "vanished"], nemeses: ["reassign"],
            shown: ["model/tests/model/main.rs": "SeededBug::MoveCompletesEarly",
                    "model/tests/walk/main.rs": "SeededBug::MoveCompletesEarly, Durability"],
        }
        /// M77: a removed replica stays eligible, although it discards its log.
        77 RemovedReplicaStaysEligible "removed-replica-stays-eligible" {
            rule: "A removed replica leaves the ELR.",
            decided: "rules/src/controller/reassignment.rs", breaks: ["I7", "I16"], needs: Any,
            anomalies: ["lost-write", "vanished"], nemeses: ["reassign", "kill"],
            shown: ["model/tests/model/main.rs": "SeededBug::RemovedReplicaStaysEligible",
                    "model/tests/walk/main.rs": "SeededBug::RemovedReplicaStaysEligible"],
        }
        /// M78: a replica that returns continues its old log, whose tombstones may have expired.
        78 ReusedLog "reused-log" {
            rule: "A replica that was removed and returns starts from an empty log.",
            decided: "rules/src/replication/assignment.rs", breaks: ["I28"], needs: Any,
            anomalies: ["resurrected-key", "replica-divergence"], nemeses: ["reassign"],
            shown: ["tests/cluster/reassignment.rs": "SeededBug::ReusedLog"],
            flags: &["--compaction"],
        }
        /// M79: a reassignment ends as long as one in-sync replica remains, as in Apache Kafka.
        79 MoveIgnoresMinIsr "move-ignores-min-isr" {
            rule: "Replicas are removed only if min.insync.replicas complete ones remain.",
            decided: "rules/src/controller/reassignment.rs", breaks: ["I6", "I7"], needs: Replicated,
            anomalies: ["lost-write", "vanished"], nemeses: ["reassign", "lose-unsynced"],
            shown: ["rules/src/controller/state_reassignment_test.rs": "SeededBug::MoveIgnoresMinIsr",
                    "model/tests/walk/main.rs": "SeededBug::MoveIgnoresMinIsr, Durability"],
        }
        /// M80: a new replica knows no producer of the deleted batches, as in Apache Kafka.
        80 NewReplicaForgetsProducers "new-replica-forgets-producers" {
            rule: "A replica that begins at the log start offset gets the producer state there.",
            decided: "server/src/replica/actor/following.rs", breaks: ["I20"], needs: Any,
            anomalies: ["duplicate"], nemeses: ["reassign"],
            shown: ["tests/cluster/reassignment.rs": "SeededBug::NewReplicaForgetsProducers"],
            why_hidden: Some("a batch must be deleted before its producer retries it"),
        }
        /// M81: in `replicated` mode, a new disk counts as a mere unclean restart.
        81 NewLogElected "new-log-elected" {
            rule: "A new log is not elected while another replica may have records.",
            decided: "meta/src/lifecycle.rs", breaks: ["I6", "I16"], needs: Replicated,
            anomalies: ["lost-write", "inconsistent-offsets"], nemeses: ["new-disk", "kill"],
            shown: ["tests/cluster/lost_disk.rs": "SeededBug::NewLogElected"],
            flags: &["--min-insync-replicas", "1"],
            why_hidden: Some("the other replicas must restart while the leader has no disk"),
        }
        /// M82: once a producer has expired, any first sequence is accepted, as in Apache Kafka.
        82 ExpiryAcceptsAnySequence "expiry-accepts-any-sequence" {
            rule: "The newest producers keep their sequences when they expire (KAFKA-15591).",
            decided: "server/src/replica/sequences.rs", breaks: ["I20"], needs: Any,
            anomalies: ["sequence-refused", "lost-write"], nemeses: ["error-code"],
            shown: ["server/src/replica/actor/expiry_test.rs": "SeededBug::ExpiryAcceptsAnySequence"],
            flags: &["--broker-config", "producer-id-expiration-ms=500", "--pipeline", "5",
                     "--new-producer-every", "1"],
        }
        /// M83: the WAL cleaner copies nothing while the disk is full.
        83 FullDiskStaysFull "full-disk-stays-full" {
            rule: "A full disk accepts writes again once its live data fits.",
            decided: "log/src/space.rs", breaks: ["L1"], needs: Any,
            anomalies: ["stalled"], nemeses: ["none"],
            shown: ["log/src/tests/reclaiming.rs": "SeededBug::FullDiskStaysFull"],
            sim_flags: &["--ambush", "full-disk"],
            sim_only: Some("only a simulation gives a disk a capacity that a topic can fill"),
        }
        /// M84: a WAL file that was created just before a crash counts as damage.
        84 EmptyFileRefused "empty-file-refused" {
            rule: "A broker starts although its newest WAL file has no header yet.",
            decided: "log/src/recovery.rs", breaks: ["L1"], needs: Any,
            anomalies: ["stalled"], nemeses: ["kill-at-point"],
            shown: ["log/src/tests/seeded.rs": "m84_refuses_a_file_without_a_header"],
            sim_nemeses: Some(&["kill"]),
            why_hidden: Some("the crash must fall between the creation of a file and its header"),
        }
        /// M85: in fsync mode, the name of a new WAL file is synced only with its second commit.
        85 NameSyncedLate "name-synced-late" {
            rule: "A WAL file's name is durable before a record in it counts as stored.",
            decided: "log/src/wal.rs", breaks: ["I18"], needs: Fsync,
            anomalies: ["lost-write", "lost-tail"], nemeses: ["power-loss-at-point"],
            shown: ["log/src/tests/seeded.rs": "m85_loses_the_first_commit_of_a_file"],
            sim_nemeses: Some(&["blackout"]),
            why_hidden: Some("the power must fail between the first two commits of a file"),
        }
        /// M86: a failed write to the WAL is treated as a success.
        86 WriteErrorIgnored "write-error-ignored" {
            rule: "A write that fails on a disk with space ends the process.",
            decided: "log/src/wal.rs", breaks: ["I18"], needs: Any,
            anomalies: ["lost-write", "stalled"], nemeses: ["io-error-at-point"],
            shown: ["log/src/tests/seeded.rs": "m86_takes_a_failed_write_for_a_success"],
            sim_nemeses: Some(&["sync-error"]),
            why_hidden: Some("only an I/O error at a point fails a write on a disk with space"),
        }
    } };
}
