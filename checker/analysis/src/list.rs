//! The single list of anomalies. [`crate::Kind`], the set of analyses, the profiles, the report,
//! the command line and `docs/anomalies.md` are generated from it.

/// Passes the list to another macro.
///
/// Each line names a file in `anomalies/` and the [`crate::Kind`] of its `ANOMALY`; a variant names
/// its own constant. Analyses that share a kind of search run in this order. Severity is the
/// definition's `rank`, and does not depend on it.
macro_rules! every_anomaly {
    ($then:ident) => {
        $then! {
            lost_write: LostWrite;
            lost_tail: LostTail;
            vanished: Vanished;
            lost_partition: LostPartition;
            inconsistent_offsets: InconsistentOffsets;
            replica_divergence: ReplicaDivergence;
            duplicate: Duplicate;
            g1a: G1a;
            unwritten_read: UnwrittenRead;
            invalid_offset: InvalidOffset;
            dual_leader: DualLeader;
            epoch_regression: EpochRegression;
            wrong_log_start: WrongLogStart;
            stale_watermark: StaleWatermark;
            watermark_regression: WatermarkRegression;
            visible_above_watermark: VisibleAboveWatermark;
            read_past_lso: ReadPastLso;
            torn_transaction: TornTransaction;
            zombie_write: ZombieWrite;
            double_ownership: DoubleOwnership;
            zombie_commit: ZombieCommit;
            double_consume: DoubleConsume;
            committed_offset_regression: CommittedOffsetRegression;
            committed_offset_overrun: CommittedOffsetOverrun;
            deleted_topic_returned: DeletedTopicReturned;
            setting_forgotten: SettingForgotten;
            answers_mixed_up: AnswersMixedUp;
            sequence_refused: SequenceRefused;
            late_delivery: LateDelivery;
            goes_on_after_failed_sync: GoesOnAfterFailedSync;
            precommitted_read: PrecommittedRead;
            poll_skip: PollSkip;
            nonmonotonic_poll: NonmonotonicPoll;
            int_poll_skip: IntPollSkip;
            int_nonmonotonic_poll: IntNonmonotonicPoll;
            nonmonotonic_send: NonmonotonicSend;
            int_nonmonotonic_send: IntNonmonotonicSend;
            reordered_send: ReorderedSend;
            int_send_skip: IntSendSkip;
            g0: G0, G0Process = PROCESS, G0Realtime = REALTIME;
            g1c: G1c, G1cProcess = PROCESS, G1cRealtime = REALTIME;
            read_skew: ReadSkew;
            empty_transaction_graph: EmptyTransactionGraph;
            non_unique_write: NonUniqueWrite;
            broker_unavailable: BrokerUnavailable;
            broker_exit: BrokerExit;
            unseen: Unseen;
            incomplete_read: IncompleteRead;
            not_recovered: NotRecovered;
            not_whole: NotWhole;
            g1b: G1b;
            g_single_item: GSingleItem, GSingleItemProcess = PROCESS,
                GSingleItemRealtime = REALTIME;
            g_nonadjacent_item: GNonadjacentItem, GNonadjacentItemProcess = PROCESS,
                GNonadjacentItemRealtime = REALTIME;
            g2_item: G2Item, G2ItemProcess = PROCESS, G2ItemRealtime = REALTIME;
            internal: Internal;
            future_read: FutureRead;
            dirty_update: DirtyUpdate;
            lost_update: LostUpdate;
            incompatible_order: IncompatibleOrder;
            duplicate_elements: DuplicateElements;
            cycle_exists: ExistsPl1 = PL1, ExistsPl2 = PL2, ExistsPlSi = PL_SI, ExistsPl299 = PL299,
                ExistsPl3 = PL3, ExistsSessionPl1 = SESSION_PL1, ExistsSessionPl2 = SESSION_PL2,
                ExistsSessionSi = SESSION_SI, ExistsSessionSerializable = SESSION_SERIALIZABLE,
                ExistsStrongPl1 = STRONG_PL1, ExistsStrongPl2 = STRONG_PL2,
                ExistsStrongSi = STRONG_SI, ExistsPlSs = PL_SS;
            writes_blocked: WritesBlocked;
            unprocessed_input: UnprocessedInput;
            search_past_lso: SearchPastLso;
            wrongly_fenced: WronglyFenced;
            fatal_error: FatalError;
            hanging_transaction: HangingTransaction;
            resurrected_key: ResurrectedKey;
            log_start_regression: LogStartRegression;
            reader_stuck: ReaderStuck;
            missing_output: MissingOutput;
            duplicate_output: DuplicateOutput;
            reordered_output: ReorderedOutput;
            unexpected_output: UnexpectedOutput;
            client_failed: ClientFailed;
            client_stalled: ClientStalled;
            application_failed: ApplicationFailed;
            application_stalled: ApplicationStalled;
            scattered_key: ScatteredKey;
            wrong_aggregate: WrongAggregate;
            stale_value: StaleValue;
            wrong_fetch: WrongFetch;
            fetch_skip: FetchSkip;
            fetch_stuck: FetchStuck;
            search_skip: SearchSkip;
            search_too_early: SearchTooEarly;
            wrong_epoch_end: WrongEpochEnd;
            malformed_response: MalformedResponse;
            nonconformance: Nonconformance;
            stale_committed_offset: StaleCommittedOffset;
            unwritten_committed_offset: UnwrittenCommittedOffset;
            wrong_out_of_range: WrongOutOfRange;
            read_below_log_start: ReadBelowLogStart;
            wrong_offset_metadata: WrongOffsetMetadata;
            producer_stuck: ProducerStuck;
            reused_producer_id: ReusedProducerId;
            unreadable_replica: UnreadableReplica;
            missed_write: MissedSeenEarlier = SEEN_EARLIER, MissedSeen = SEEN,
                MissedCause = CAUSE, MissedOwn = OWN, MissedReadBefore = READ_BEFORE,
                MissedWrittenBefore = WRITTEN_BEFORE, MissedReadByWriter = READ_BY_WRITER,
                MissedSessionCause = SESSION_CAUSE;
        }
    };
}

pub(crate) use every_anomaly;
