//! The rows, from the sources of Kafka 4.3 and librdkafka 2.12.

use super::Api::{
    AddOffsetsToTxn, AddPartitionsToTxn, ConsumerGroupHeartbeat, EndTxn, Fetch, FindCoordinator,
    Heartbeat, InitProducerId, JoinGroup, LeaveGroup, ListOffsets, Metadata, OffsetCommit,
    OffsetFetch, OffsetForLeaderEpoch, Produce, SyncGroup, TxnOffsetCommit,
};
use super::Cause::{
    BrokenDisk, ChangedTopic, CompactedTopic, DelayedRequest, ExpiredProducer, Failover, Fencing,
    LateEndTxn, LaterEpoch, LostState, NewerRequest, NoEarlierSuccess, OwnAbort, RemovedRecords,
    RivalInstance, TimestampLimit, UnopenedTransaction, WrongClock,
};
use super::Codes::{Any, Named, Retriable};
use super::Judgement::{LeftTo, Needs, NotFatal, Undecidable};
use super::{Api, Row};
use crate::transactions::FENCED;

/// The requests of a transaction that has begun.
const OF_TRANSACTION: &[Api] = &[AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn];
/// The requests that name a transactional id.
const OF_TRANSACTIONAL_ID: &[Api] = &[
    Produce,
    InitProducerId,
    AddPartitionsToTxn,
    AddOffsetsToTxn,
    TxnOffsetCommit,
    EndTxn,
];

const SENDER: &str =
    "Both fail the batch: `Sender.completeBatch`, `rd_kafka_handle_Produce_error`.";
const PRODUCER_FAILS: &str =
    "Both end the producer or its transaction: `TransactionManager`, `rdkafka_txnmgr.c`.";
const MEMBER_IS_FENCED: &str = "Both end the member: `AbstractCoordinator`, \
                                `ConsumerHeartbeatRequestManager`, `rdkafka_cgrp.c`.";
const COMMIT_FAILS: &str = "Both fail the commit: `ConsumerCoordinator`, `CommitRequestManager`, \
                            `rd_kafka_handle_OffsetCommit_error`.";
const JOIN_FAILS: &str = "Java throws from `poll`: `AbstractCoordinator`, \
                          `AbstractHeartbeatRequestManager`. librdkafka reports some to the \
                          application: `rdkafka_cgrp.c`.";
const ANY_HANDLER: &str =
    "Java or librdkafka passes it to the application, from the handler of the API.";
const ONLY_JAVA_RETRIES: &str = "Java retries. librdkafka passes it to the application.";
const RETRIED: &str = "Clients retry.";
const REJOINED: &str = "Clients retry, or join the group again.";
const UNSEEN_REBALANCE: &str = "A rebalance or the expiry of a session causes it, and a history \
                                shows no heartbeats. Applications expect it, and poll again.";

/// Every code of every API. The first row that matches applies.
pub const TABLE: &[Row] = &[
    // Static members.
    Row {
        apis: &[JoinGroup, SyncGroup, ConsumerGroupHeartbeat],
        codes: Named(&["FENCED_INSTANCE_ID"]),
        clients: MEMBER_IS_FENCED,
        judgement: Needs(&[RivalInstance, Failover, LostState]),
    },
    Row {
        apis: &[Heartbeat, OffsetCommit, TxnOffsetCommit],
        codes: Named(&["FENCED_INSTANCE_ID"]),
        clients: MEMBER_IS_FENCED,
        judgement: Needs(&[RivalInstance, DelayedRequest, LostState]),
    },
    Row {
        apis: &[ConsumerGroupHeartbeat],
        codes: Named(&["UNRELEASED_INSTANCE_ID"]),
        clients: MEMBER_IS_FENCED,
        judgement: Undecidable(
            "A predecessor holds the id until its session expires, and a history does not show \
             when that is.",
        ),
    },
    // The APIs whose other errors end no client.
    Row {
        apis: &[Heartbeat, LeaveGroup],
        codes: Any,
        clients: "A member sends the next heartbeat, joins again, or leaves all the same: \
                  `AbstractCoordinator`, `rdkafka_cgrp.c`.",
        judgement: NotFatal,
    },
    Row {
        apis: &[Metadata, OffsetForLeaderEpoch],
        codes: Named(&["TOPIC_AUTHORIZATION_FAILED", "INVALID_TOPIC_EXCEPTION"]),
        clients: "Java throws: `Metadata`, and for the first code `OffsetsForLeaderEpochUtils`.",
        judgement: Undecidable(
            "A history shows neither the ACLs nor the broker's rules for the names of topics.",
        ),
    },
    Row {
        apis: &[Metadata, OffsetForLeaderEpoch],
        codes: Any,
        clients: RETRIED,
        judgement: NotFatal,
    },
    // What the cluster's set-up may refuse.
    Row {
        apis: &[Produce, OffsetCommit],
        codes: Named(&[
            "TOPIC_AUTHORIZATION_FAILED",
            "GROUP_AUTHORIZATION_FAILED",
            "CLUSTER_AUTHORIZATION_FAILED",
            "INVALID_TOPIC_EXCEPTION",
            "INVALID_GROUP_ID",
            "INVALID_REQUIRED_ACKS",
            "UNSUPPORTED_FOR_MESSAGE_FORMAT",
        ]),
        clients: ANY_HANDLER,
        judgement: Needs(&[NoEarlierSuccess, ChangedTopic]),
    },
    Row {
        apis: OF_TRANSACTIONAL_ID,
        codes: Named(&["TRANSACTIONAL_ID_AUTHORIZATION_FAILED"]),
        clients: PRODUCER_FAILS,
        judgement: Needs(&[NoEarlierSuccess]),
    },
    Row {
        apis: Api::ALL,
        codes: Named(&[
            "TOPIC_AUTHORIZATION_FAILED",
            "GROUP_AUTHORIZATION_FAILED",
            "CLUSTER_AUTHORIZATION_FAILED",
            "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
            "SASL_AUTHENTICATION_FAILED",
            "POLICY_VIOLATION",
            "THROTTLING_QUOTA_EXCEEDED",
        ]),
        clients: ANY_HANDLER,
        judgement: Undecidable("A history shows no ACLs, credentials, policies or quotas."),
    },
    Row {
        apis: Api::ALL,
        codes: Named(&[
            "UNSUPPORTED_VERSION",
            "UNSUPPORTED_FOR_MESSAGE_FORMAT",
            "UNSUPPORTED_COMPRESSION_TYPE",
            "UNSUPPORTED_ASSIGNOR",
        ]),
        clients: ANY_HANDLER,
        judgement: Undecidable(
            "A broker may lack a feature, and a history does not show the version, codec or \
             assignor of each request. `harness conform` tests them.",
        ),
    },
    Row {
        apis: Api::ALL,
        codes: Named(&[
            "MESSAGE_TOO_LARGE",
            "RECORD_LIST_TOO_LARGE",
            "OFFSET_METADATA_TOO_LARGE",
            "INVALID_COMMIT_OFFSET_SIZE",
            "INVALID_SESSION_TIMEOUT",
            "INVALID_TRANSACTION_TIMEOUT",
            "GROUP_MAX_SIZE_REACHED",
        ]),
        clients: ANY_HANDLER,
        judgement: Undecidable(
            "A history shows neither the broker's limits nor the size and timeouts of each \
             request.",
        ),
    },
    // Fetch.
    Row {
        apis: &[Fetch],
        codes: Named(&[
            "NOT_LEADER_OR_FOLLOWER",
            "REPLICA_NOT_AVAILABLE",
            "KAFKA_STORAGE_ERROR",
            "FENCED_LEADER_EPOCH",
            "UNKNOWN_LEADER_EPOCH",
            "OFFSET_NOT_AVAILABLE",
            "UNKNOWN_TOPIC_OR_PARTITION",
            "UNKNOWN_TOPIC_ID",
        ]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[Fetch],
        codes: Named(&[
            "FETCH_SESSION_ID_NOT_FOUND",
            "INVALID_FETCH_SESSION_EPOCH",
            "FETCH_SESSION_TOPIC_ID_ERROR",
        ]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[NewerRequest]),
    },
    Row {
        apis: &[Fetch],
        codes: Named(&["INCONSISTENT_TOPIC_ID"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[ChangedTopic]),
    },
    Row {
        apis: &[Fetch],
        codes: Named(&["UNKNOWN_SERVER_ERROR"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[BrokenDisk]),
    },
    Row {
        apis: &[Fetch],
        codes: Named(&["OFFSET_OUT_OF_RANGE"]),
        clients: "Both reset the position, or fail without `auto.offset.reset`: `FetchCollector`, \
                  `rdkafka_fetcher.c`.",
        judgement: LeftTo("wrong-out-of-range"),
    },
    Row {
        apis: &[Fetch],
        codes: Named(&["CORRUPT_MESSAGE"]),
        clients: "Both pass it to the application: `FetchCollector`, `rdkafka_fetcher.c`.",
        judgement: Needs(&[BrokenDisk]),
    },
    Row {
        apis: &[Fetch],
        codes: Any,
        clients: "Java throws an IllegalStateException, even for a retriable code: \
                  `FetchCollector`.",
        judgement: Needs(&[]),
    },
    // An exception that the broker did not expect.
    Row {
        apis: Api::ALL,
        codes: Named(&["UNKNOWN_SERVER_ERROR"]),
        clients: ANY_HANDLER,
        judgement: Needs(&[BrokenDisk]),
    },
    // Produce.
    Row {
        apis: &[Produce],
        codes: Named(&["DUPLICATE_SEQUENCE_NUMBER"]),
        clients: "Both take it for a success.",
        judgement: NotFatal,
    },
    Row {
        apis: &[Produce],
        codes: Named(&["OUT_OF_ORDER_SEQUENCE_NUMBER"]),
        clients: "Java aborts a transaction: `TransactionManager.canRetry`. librdkafka may end the \
                  producer: `rd_kafka_handle_idempotent_Produce_error`.",
        judgement: LeftTo("sequence-refused"),
    },
    Row {
        apis: &[Produce],
        codes: Named(&["UNKNOWN_PRODUCER_ID"]),
        clients: "Both abort a transaction, and otherwise bump the epoch if they can: \
                  `TransactionManager.canRetry`, `rd_kafka_handle_idempotent_Produce_error`.",
        judgement: Needs(&[
            RemovedRecords,
            ExpiredProducer,
            Failover,
            WrongClock,
            BrokenDisk,
        ]),
    },
    Row {
        apis: &[Produce],
        codes: Named(&["INVALID_TIMESTAMP"]),
        clients: SENDER,
        judgement: Needs(&[WrongClock, TimestampLimit, ChangedTopic, NoEarlierSuccess]),
    },
    Row {
        apis: &[Produce],
        codes: Named(&["INVALID_RECORD"]),
        clients: SENDER,
        judgement: Needs(&[CompactedTopic, ChangedTopic, NoEarlierSuccess]),
    },
    Row {
        apis: &[Produce],
        codes: Named(&FENCED),
        clients: "Both fail the batch, or end the producer: `Sender.completeBatch`, \
                  `rd_kafka_handle_Produce_error`. In a transaction, the next row applies.",
        judgement: Needs(&[LaterEpoch]),
    },
    Row {
        apis: &[Produce],
        codes: Named(&[
            "CONCURRENT_TRANSACTIONS",
            "UNKNOWN_TOPIC_ID",
            "INCONSISTENT_TOPIC_ID",
        ]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[NewerRequest]),
    },
    // Transactions.
    Row {
        apis: OF_TRANSACTIONAL_ID,
        codes: Named(&FENCED),
        clients: PRODUCER_FAILS,
        judgement: LeftTo("wrongly-fenced"),
    },
    Row {
        apis: &[Produce, TxnOffsetCommit],
        codes: Named(&["INVALID_TXN_STATE", "TRANSACTION_ABORTABLE"]),
        clients: PRODUCER_FAILS,
        judgement: Needs(&[OwnAbort, Failover, LateEndTxn, Fencing, LostState]),
    },
    Row {
        apis: &[EndTxn],
        codes: Named(&["INVALID_TXN_STATE"]),
        clients: PRODUCER_FAILS,
        judgement: Needs(&[UnopenedTransaction, LateEndTxn, Fencing, LostState]),
    },
    Row {
        apis: &[Produce, AddPartitionsToTxn],
        codes: Named(&["OPERATION_NOT_ATTEMPTED"]),
        clients: "Both abort the transaction, unless the other error is retriable: \
                  `TransactionManager`, `rdkafka_txnmgr.c`.",
        judgement: Undecidable("It only says that another partition has an error."),
    },
    Row {
        apis: &[AddPartitionsToTxn, EndTxn],
        codes: Named(&["REQUEST_TIMED_OUT"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[Failover]),
    },
    Row {
        apis: &[AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit],
        codes: Named(&["REQUEST_TIMED_OUT", "UNKNOWN_TOPIC_OR_PARTITION"]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: OF_TRANSACTION,
        codes: Named(&[
            "NOT_COORDINATOR",
            "COORDINATOR_NOT_AVAILABLE",
            "COORDINATOR_LOAD_IN_PROGRESS",
            "CONCURRENT_TRANSACTIONS",
        ]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[TxnOffsetCommit, OffsetCommit, OffsetFetch],
        codes: Named(&["UNKNOWN_TOPIC_ID"]),
        clients: "librdkafka passes it to the application, and so does Java's classic consumer.",
        judgement: Needs(&[NewerRequest]),
    },
    // Groups.
    Row {
        apis: &[OffsetCommit, TxnOffsetCommit, OffsetFetch],
        codes: Named(&["UNKNOWN_MEMBER_ID", "ILLEGAL_GENERATION"]),
        clients: COMMIT_FAILS,
        judgement: Undecidable(UNSEEN_REBALANCE),
    },
    Row {
        apis: &[OffsetCommit, OffsetFetch],
        codes: Named(&[
            "REBALANCE_IN_PROGRESS",
            "STALE_MEMBER_EPOCH",
            "FENCED_MEMBER_EPOCH",
        ]),
        clients: COMMIT_FAILS,
        judgement: Undecidable(UNSEEN_REBALANCE),
    },
    Row {
        apis: &[ConsumerGroupHeartbeat, OffsetCommit, OffsetFetch],
        codes: Named(&["GROUP_ID_NOT_FOUND"]),
        clients: "Java throws: `AbstractHeartbeatRequestManager`, `CommitRequestManager`.",
        judgement: Undecidable(
            "A coordinator deletes an empty group, or converts it to the other protocol, and a \
             history does not show when. The checks of committed offsets find a group that was \
             lost.",
        ),
    },
    Row {
        apis: &[JoinGroup, SyncGroup],
        codes: Named(&["INCONSISTENT_GROUP_PROTOCOL"]),
        clients: JOIN_FAILS,
        judgement: Undecidable(
            "A history does not show the assignors that the members offer. After a failover, a \
             coordinator also knows only the assignor that was chosen.",
        ),
    },
    Row {
        apis: &[SyncGroup],
        codes: Named(&["COORDINATOR_LOAD_IN_PROGRESS"]),
        clients: "Java throws from `poll`, although the code is retriable: `AbstractCoordinator`. \
                  So Kafka 3.9 returns REBALANCE_IN_PROGRESS instead: `GroupCoordinator`.",
        judgement: Needs(&[]),
    },
    Row {
        apis: &[JoinGroup, SyncGroup, ConsumerGroupHeartbeat, OffsetCommit],
        codes: Named(&[
            "NOT_COORDINATOR",
            "COORDINATOR_NOT_AVAILABLE",
            "COORDINATOR_LOAD_IN_PROGRESS",
            "UNKNOWN_MEMBER_ID",
        ]),
        clients: REJOINED,
        judgement: NotFatal,
    },
    Row {
        apis: &[JoinGroup],
        codes: Named(&["MEMBER_ID_REQUIRED"]),
        clients: REJOINED,
        judgement: NotFatal,
    },
    Row {
        apis: &[JoinGroup],
        codes: Named(&["REBALANCE_IN_PROGRESS"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[Failover]),
    },
    Row {
        apis: &[SyncGroup],
        codes: Named(&["ILLEGAL_GENERATION", "REBALANCE_IN_PROGRESS"]),
        clients: REJOINED,
        judgement: NotFatal,
    },
    Row {
        apis: &[ConsumerGroupHeartbeat],
        codes: Named(&["FENCED_MEMBER_EPOCH"]),
        clients: REJOINED,
        judgement: NotFatal,
    },
    Row {
        apis: &[OffsetCommit],
        codes: Named(&["REQUEST_TIMED_OUT", "UNKNOWN_TOPIC_OR_PARTITION"]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[OffsetFetch],
        codes: Named(&["UNKNOWN_TOPIC_OR_PARTITION"]),
        clients: "Java throws in the classic protocol: `ConsumerCoordinator`.",
        judgement: Needs(&[ChangedTopic, Failover, NoEarlierSuccess]),
    },
    Row {
        apis: &[OffsetFetch],
        codes: Named(&["NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[Failover, NoEarlierSuccess]),
    },
    Row {
        apis: &[ListOffsets],
        codes: Named(&["UNKNOWN_TOPIC_OR_PARTITION"]),
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[ChangedTopic, Failover, NoEarlierSuccess]),
    },
    // The retriable codes that librdkafka retries too.
    Row {
        apis: &[Produce, ListOffsets, FindCoordinator, OffsetFetch],
        codes: Named(&[
            "COORDINATOR_LOAD_IN_PROGRESS",
            "CORRUPT_MESSAGE",
            "KAFKA_STORAGE_ERROR",
            "NOT_ENOUGH_REPLICAS",
            "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
            "REQUEST_TIMED_OUT",
        ]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[Produce, ListOffsets, FindCoordinator],
        codes: Named(&[
            "COORDINATOR_NOT_AVAILABLE",
            "LEADER_NOT_AVAILABLE",
            "NOT_COORDINATOR",
            "NOT_LEADER_OR_FOLLOWER",
            "REPLICA_NOT_AVAILABLE",
        ]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[Produce],
        codes: Named(&["UNKNOWN_TOPIC_OR_PARTITION"]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[ListOffsets],
        codes: Named(&[
            "FENCED_LEADER_EPOCH",
            "OFFSET_NOT_AVAILABLE",
            "UNKNOWN_LEADER_EPOCH",
        ]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[OffsetFetch],
        codes: Named(&["UNSTABLE_OFFSET_COMMIT"]),
        clients: RETRIED,
        judgement: NotFatal,
    },
    Row {
        apis: &[InitProducerId],
        codes: Retriable,
        clients: RETRIED,
        judgement: NotFatal,
    },
    // The default branches of the handlers.
    Row {
        apis: &[Produce, FindCoordinator, OffsetFetch],
        codes: Retriable,
        clients: ONLY_JAVA_RETRIES,
        judgement: Needs(&[]),
    },
    Row {
        apis: &[Produce],
        codes: Any,
        clients: SENDER,
        judgement: Needs(&[]),
    },
    Row {
        apis: &[ListOffsets],
        codes: Any,
        clients: "Java retries. librdkafka reports it, and resets the position: \
                  `rdkafka_partition.c`.",
        judgement: Needs(&[]),
    },
    Row {
        apis: &[FindCoordinator, InitProducerId, OffsetFetch],
        codes: Any,
        clients: "Java throws: `TransactionManager`, `AbstractCoordinator`, `ConsumerCoordinator`, \
                  `CommitRequestManager`.",
        judgement: Needs(&[]),
    },
    Row {
        apis: OF_TRANSACTION,
        codes: Any,
        clients: "librdkafka aborts the transaction: `rdkafka_txnmgr.c`. Java ends the producer or \
                  its transaction, unless the code is retriable: `TransactionManager`.",
        judgement: Needs(&[]),
    },
    Row {
        apis: &[JoinGroup, SyncGroup, ConsumerGroupHeartbeat],
        codes: Any,
        clients: JOIN_FAILS,
        judgement: Needs(&[]),
    },
    Row {
        apis: &[OffsetCommit],
        codes: Any,
        clients: "Java fails the commit, even for a retriable code: `ConsumerCoordinator`, \
                  `CommitRequestManager`.",
        judgement: Needs(&[]),
    },
];
