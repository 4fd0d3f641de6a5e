//! The error codes that the proxy injects, and where Apache Kafka returns each of them.
//!
//! A client need not survive a code that Kafka never sends for a request, so only the codes of
//! [`Request::code_of_kafka`] are drawn. Citations name a method and a line of Kafka 4.3.1.

use serde::Serialize;

use super::{InjectedError, Request, WireFault};

/// An error code of Kafka's protocol. It is serialised as its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Code {
    NotLeaderOrFollower = 6,
    RequestTimedOut = 7,
    CoordinatorNotAvailable = 15,
    NotCoordinator = 16,
    NotEnoughReplicasAfterAppend = 20,
    NotController = 41,
}

impl Request {
    /// The retriable code that the proxy returns for this error in this API; `None` if the proxy
    /// cannot inject it. No code here proves that the request had no effect. Kafka itself does not
    /// send all of them: see [`Self::can_fail_with`].
    pub fn error_code(self, error: InjectedError) -> Option<i16> {
        self.code(error).map(|code| code as i16)
    }

    /// Whether the proxy can inject this error, with a code that Kafka returns for this request.
    pub fn can_fail_with(self, error: InjectedError) -> bool {
        self.code_of_kafka(error).is_some()
    }

    fn code(self, error: InjectedError) -> Option<Code> {
        self.code_of_kafka(error)
            .or_else(|| self.code_of_released_schedules(error))
    }

    /// No row depends on the request's version. Each row cites the place where the broker returns
    /// the code, and then the place where the sender handles it.
    fn code_of_kafka(self, error: InjectedError) -> Option<Code> {
        use InjectedError::{NotLeader, TimedOut, TooFewReplicas};
        let code = match (self, error) {
            // Partition.appendRecordsToLeader:1246; Sender.canRetry:881.
            (Self::Produce, NotLeader) => Code::NotLeaderOrFollower,
            // The constructor of DelayedProduce:114; Sender.canRetry:881.
            (Self::Produce, TimedOut) => Code::RequestTimedOut,
            // Partition.checkEnoughReplicasReachOffset:977; Sender.canRetry:881.
            (Self::Produce, TooFewReplicas) => Code::NotEnoughReplicasAfterAppend,
            // Partition.getLocalLog:389, from fetchRecords:1301 and 1327;
            // FetchCollector.handleInitializeErrors:319 and
            // AbstractFetcherThread.processFetchRequest:436.
            (Self::Fetch | Self::ReplicaFetch, NotLeader) => Code::NotLeaderOrFollower,
            // Partition.getLocalLog:389, from fetchOffsetForTimestamp:1439;
            // OffsetFetcherUtils.handleListOffsetResponse:136.
            (Self::ListOffsets, NotLeader) => Code::NotLeaderOrFollower,
            // ReplicaManager.lastOffsetForLeaderEpoch:2284;
            // OffsetsForLeaderEpochUtils.handleResponse:95 and
            // AbstractFetcherThread.maybeTruncateToEpochEndOffsets:280.
            (Self::OffsetForLeaderEpoch | Self::ReplicaOffsetForLeaderEpoch, NotLeader) => {
                Code::NotLeaderOrFollower
            }
            // Partition.deleteRecordsOnLeader:1537; DeleteRecordsHandler.handlePartitionError.
            (Self::DeleteRecords, NotLeader) => Code::NotLeaderOrFollower,
            // The constructor of DelayedDeleteRecords:66;
            // DeleteRecordsHandler.handlePartitionError:160.
            (Self::DeleteRecords, TimedOut) => Code::RequestTimedOut,
            // KafkaApis.getCoordinator:1295; AbstractCoordinator:960 and TransactionManager:1725.
            (Self::FindCoordinator, NotLeader) => Code::CoordinatorNotAvailable,
            // CoordinatorRuntime.contextOrThrow:2069; ConsumerCoordinator:1524.
            (Self::OffsetFetch, NotLeader) => Code::NotCoordinator,
            // GroupCoordinatorService schedules each of these as a write. In this order, they are
            // handled in AbstractCoordinator:697, 892 and 1253, AbstractCoordinator's
            // LeaveGroupResponseHandler, AbstractHeartbeatRequestManager:365 and 376,
            // ConsumerCoordinator:1393 and TransactionManager:1922.
            (
                Self::JoinGroup
                | Self::SyncGroup
                | Self::Heartbeat
                | Self::LeaveGroup
                | Self::ConsumerGroupHeartbeat
                | Self::OffsetCommit
                | Self::TxnOffsetCommit,
                _,
            ) => match error {
                // CoordinatorRuntime.contextOrThrow:2069.
                NotLeader => Code::NotCoordinator,
                // CoordinatorOperationExceptionHelper.handleOperationException:66.
                TimedOut => Code::CoordinatorNotAvailable,
                TooFewReplicas => return None,
            },
            // In this order, they are handled in TransactionManager:1537, 1593, 1850 and 1787. An
            // InitProducerId without a transactional id reaches no coordinator
            // (TransactionCoordinator.handleInitProducerId:122), so the proxy leaves it alone.
            (
                Self::InitProducerId
                | Self::AddPartitionsToTxn
                | Self::AddOffsetsToTxn
                | Self::EndTxn,
                _,
            ) => match error {
                // TransactionStateManager.getAndMaybeAddTransactionState:414.
                NotLeader => Code::NotCoordinator,
                // TransactionStateManager.appendTransactionToLog:693.
                TimedOut => Code::CoordinatorNotAvailable,
                TooFewReplicas => return None,
            },
            // In this order, they are handled in AlterPartitionManager:188,
            // BrokerLifecycleManager:641 and 549, and RPCProducerIdManager:172. Before that,
            // NodeToControllerRequestThread:146 retries after NOT_CONTROLLER.
            (
                Self::AlterPartition
                | Self::BrokerHeartbeat
                | Self::BrokerRegistration
                | Self::AllocateProducerIds,
                _,
            ) => match error {
                // QuorumController.ControllerWriteEvent.run:798.
                NotLeader => Code::NotController,
                // EventHandlerExceptionInfo.fromInternal:82, while the controller shuts down. It
                // has not handled that attempt, but may have handled one whose response was lost.
                TimedOut => Code::RequestTimedOut,
                TooFewReplicas => return None,
            },
            _ => return None,
        };
        Some(code)
    }

    /// The codes that Kafka never sends for a request, but that schedules of earlier releases have.
    /// A fetch that waits in vain gets an empty response. Given either code, the Java consumer
    /// throws an IllegalStateException (FetchCollector.handleInitializeErrors:376).
    fn code_of_released_schedules(self, error: InjectedError) -> Option<Code> {
        match (self, error) {
            (Self::Fetch | Self::ReplicaFetch, InjectedError::TimedOut) => {
                Some(Code::RequestTimedOut)
            }
            (Self::Fetch, InjectedError::TooFewReplicas) => {
                Some(Code::NotEnoughReplicasAfterAppend)
            }
            _ => None,
        }
    }
}

/// What a history says about the code of an `error-code` fault.
#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct InjectedCode {
    number: i16,
    name: Code,
    sent_by_kafka: bool,
}

impl WireFault {
    /// The code that it injects, if it is an `error-code` fault.
    pub(crate) fn injected_code(self) -> Option<InjectedCode> {
        let Self::ErrorCode { request, error, .. } = self else {
            return None;
        };
        let code = request.code(error)?;
        Some(InjectedCode {
            number: code as i16,
            name: code,
            sent_by_kafka: request.can_fail_with(error),
        })
    }
}
