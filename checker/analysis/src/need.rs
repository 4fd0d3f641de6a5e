//! The data that a history must contain for an anomaly to be detectable. [`crate::coverage`] checks
//! for it.

/// A precondition for detecting an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    Acknowledgements,
    Deliveries,
    FailedSends,
    FullRead,
    SeveralReplicas,
    ReplicaLogs,
    /// The harness has at least tried to read the replicas' logs.
    ReplicaReads,
    ListOffsets,
    Leaders,
    KnownLeader,
    LeaderEpochs,
    AcksAll,
    LogStart,
    Deletions,
    KnownRetention,
    LastStableOffset,
    ReadCommitted,
    Transactions,
    TransactionsThatPoll,
    OffsetsInTransactions,
    TransactionTimeout,
    UnansweredRequests,
    SearchesByTime,
    SteadyClocks,
    ProducerEpochs,
    SequenceNumbers,
    Commits,
    Generations,
    HealedFault,
    RecoveryCheck,
    RecoveryCheckOrFullRead,
    BrokerProcesses,
    RecordKeys,
    Tombstones,
    ProducerIds,
    Fetches,
    Searches,
    EpochEnds,
    Application,
    Library,
    TopicChanges,
    Conformance,
    Harness,
    FailedSync,
    CalmSimulation,
    FailoverLimit,
}

impl Need {
    /// The reason to report when this need is not met.
    pub(crate) fn lacking(self) -> &'static str {
        match self {
            Need::Acknowledgements => "no message was acknowledged",
            Need::Deliveries => "no message was polled",
            Need::FailedSends => "no send definitely failed as a whole",
            Need::FullRead => "there was no final read",
            Need::SeveralReplicas => "each partition has one replica",
            Need::ReplicaLogs | Need::ReplicaReads => "the replicas' logs were not read",
            Need::ListOffsets => "no ListOffsets response was recorded",
            Need::Leaders => "the cluster is declared to be leaderless",
            Need::KnownLeader => "no ListOffsets response can be attributed to the current leader",
            Need::LeaderEpochs => "the brokers report no leader epochs",
            Need::AcksAll => "producers did not use acks=all",
            Need::LogStart => "no log start offset was recorded",
            Need::Deletions => "no client deleted records",
            Need::KnownRetention => "retention is unknown, or could explain any deletion",
            Need::LastStableOffset => "no last stable offset was recorded",
            Need::ReadCommitted => "consumers used read_uncommitted",
            Need::Transactions => "there were no transactions",
            Need::TransactionsThatPoll => "no operation both sent and polled",
            Need::OffsetsInTransactions => "no transaction committed offsets",
            Need::TransactionTimeout => "the transaction timeout or the times were not recorded",
            Need::UnansweredRequests => "the clients do not record unanswered requests",
            Need::SearchesByTime => "no search by time was recorded",
            Need::SteadyClocks => "a fault changed a broker's clock",
            Need::ProducerEpochs => "the clients do not record producer epochs",
            Need::SequenceNumbers => {
                "the clients do not record sequence numbers, so OUT_OF_ORDER_SEQUENCE_NUMBER is \
                 not judged"
            }
            Need::Commits => "no consumer group committed offsets",
            Need::Generations => "the clients do not record group generations",
            Need::HealedFault => "no fault was injected and healed",
            Need::RecoveryCheck | Need::RecoveryCheckOrFullRead => {
                "no check of the cluster's recovery was recorded"
            }
            Need::RecordKeys => "there was no compacted topic with record keys",
            Need::Tombstones => "no tombstone was sent to a compacted topic",
            Need::ProducerIds => "the clients do not record producer ids",
            Need::Fetches => "no single fetch was recorded",
            Need::Searches => "no search by time was recorded",
            Need::EpochEnds => "no OffsetForLeaderEpoch response was recorded",
            Need::Application => "no application was tested",
            Need::Library => "no client library was tested",
            Need::TopicChanges => "no topic was changed",
            Need::Conformance => "no conformance case ran",
            Need::Harness => "only the harness observes it",
            Need::FailedSync => "no disk failed",
            Need::CalmSimulation => "the run was no simulation without faults",
            Need::FailoverLimit => "the run had no failover limit",
            Need::BrokerProcesses => {
                "the harness neither paused a broker nor made its final restart"
            }
        }
    }
}
