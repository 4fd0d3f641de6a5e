//! The excuses for fatal errors. [The table](checker_history::fatal_errors::TABLE) says which of
//! them each code accepts.

use checker_history::fatal_errors::Cause;

use super::{Definition, replication};

const FATAL_ERROR: Definition = Definition {
    name: "",
    is_harmful: false,
    what: "A client gets a fatal error.",
    only_if: "",
    refuted_if: "",
    source: "",
    because: "",
    events: &[],
    inside: "",
    outside: "",
};

pub(super) fn of(cause: Cause) -> &'static Definition {
    match cause {
        Cause::Injection => &INJECTION,
        Cause::Fencing => &FENCING,
        Cause::LateEndTxn => &LATE_END_TXN,
        Cause::UnopenedTransaction => &UNOPENED_TRANSACTION,
        Cause::OwnAbort => &OWN_ABORT,
        Cause::LaterEpoch => &LATER_EPOCH,
        Cause::RivalInstance => &RIVAL_INSTANCE,
        Cause::DelayedRequest => &DELAYED_REQUEST,
        Cause::Failover => &FAILOVER,
        Cause::BrokenDisk => &BROKEN_DISK,
        Cause::WrongClock => &WRONG_CLOCK,
        Cause::TimestampLimit => &TIMESTAMP_LIMIT,
        Cause::RemovedRecords => &REMOVED_RECORDS,
        Cause::ExpiredProducer => &EXPIRED_PRODUCER,
        Cause::CompactedTopic => &COMPACTED_TOPIC,
        Cause::ChangedTopic => &CHANGED_TOPIC,
        Cause::NoEarlierSuccess => &NO_EARLIER_SUCCESS,
        Cause::NewerRequest => &NEWER_REQUEST,
        Cause::LostState => &replication::ONLY_COPY,
    }
}

const INJECTION: Definition = Definition {
    name: "injected-error",
    only_if: "An `error-code` fault with that code and API was \
              [recent](fatal-errors.md#which-errors-the-checker-sees).",
    refuted_if: "The fault was skipped, or hit only other brokers.",
    source: "The fault `error-code`",
    because: "a fault injected that error",
    events: &["{} did so"],
    inside: "hard-cases/fatal-fetch-error-injected",
    outside: "hard-cases/fatal-fetch-error-other-than-the-injected-one",
    ..FATAL_ERROR
};

const FENCING: Definition = Definition {
    name: "unseen-fencing",
    only_if: "The producer may have been [fenced](#fencing), and the history records too little \
              to tell: it lacks the transaction or its timeout, or a \
              [recent](fatal-errors.md#which-errors-the-checker-sees) fault may have left an \
              InitProducerId request in transit, and the client does not list such requests.",
    refuted_if: "The fault was no longer recent when the last committed transaction of that \
                 producer began.",
    source: "`TransactionCoordinator`; KAFKA-20785",
    because: "the producer may have been fenced, which the history cannot rule out",
    events: &["{} may have delayed a request"],
    inside: "hard-cases/fatal-commit-refused-soon-after-a-fault",
    outside: "hard-cases/fatal-commit-refused-long-after-a-fault",
    ..FATAL_ERROR
};

const LATE_END_TXN: Definition = Definition {
    name: "ended-by-a-late-request",
    only_if: "The transaction version is below 2, and an earlier transaction of the same \
              producer epoch left an EndTxn request [in transit](#requests-in-transit), which \
              may have ended this one.",
    refuted_if: "A transaction's own retry does not count, and each request ends only one \
                 transaction.",
    source: "KAFKA-17754",
    because: "a late EndTxn request may have ended the transaction",
    events: &["{} left the request in transit"],
    inside: "hard-cases/fatal-commit-refused-after-a-late-end-txn",
    outside: "hard-cases/fatal-commit-refused-after-a-late-end-txn-of-an-older-epoch",
    ..FATAL_ERROR
};

const UNOPENED_TRANSACTION: Definition = Definition {
    name: "unopened-transaction",
    only_if: "The transaction version is below 2. The transaction was aborted with sends in \
              flight, or had another error, a request without a response, or a \
              [recent](fatal-errors.md#which-errors-the-checker-sees) fault, or its client does \
              not reveal its requests. A coordinator refuses to abort a transaction to which \
              nothing was added.",
    refuted_if: "A message of the transaction was acknowledged.",
    source: "`TransactionCoordinator.endTransactionWithTV1`",
    because: "the coordinator may never have learnt of the transaction",
    events: &["{} is that transaction"],
    inside: "hard-cases/fatal-abort-refused-before-any-partition-was-added",
    outside: "hard-cases/fatal-abort-refused-after-a-record-was-stored",
    ..FATAL_ERROR
};

const OWN_ABORT: Definition = Definition {
    name: "own-abort",
    only_if: "The client aborted the transaction on purpose, or was killed, so its EndTxn \
              request may have overtaken its records.",
    refuted_if: "The error belongs to another transaction.",
    source: "KIP-890",
    because: "the producer's own abort may have overtaken the request",
    events: &["{} is that transaction"],
    inside: "hard-cases/fatal-records-refused-behind-their-own-abort",
    outside: "hard-cases/fatal-records-refused-in-an-open-transaction",
    ..FATAL_ERROR
};

const LATER_EPOCH: Definition = Definition {
    name: "later-epoch",
    only_if: "A send with the same producer id and a higher epoch had begun, or the process \
              bumped its epoch in this send or the one before it.",
    refuted_if: "That send began only after the error.",
    source: "`ProducerAppendInfo.checkProducerEpoch`",
    because: "the producer id had a later epoch",
    events: &["{} had that epoch"],
    inside: "hard-cases/fatal-old-epoch-beside-a-later-one",
    outside: "hard-cases/fatal-old-epoch-without-a-later-one",
    ..FATAL_ERROR
};

const RIVAL_INSTANCE: Definition = Definition {
    name: "rival-instance",
    only_if: "Another process with the same `group` and `instance` was active since this member \
              began, or a fault hit a client meanwhile. An error whose member the history does \
              not name counts too.",
    refuted_if: "The other process had ended before this member began.",
    source: "KIP-345",
    because: "another member may have had the same instance id",
    events: &[],
    inside: "hard-cases/fatal-instance-fenced-by-a-rival",
    outside: "hard-cases/fatal-instance-fenced-after-its-predecessor-ended",
    ..FATAL_ERROR
};

const DELAYED_REQUEST: Definition = Definition {
    name: "delayed-request",
    only_if: "A [recent](fatal-errors.md#which-errors-the-checker-sees) fault hit the network \
              or requests, or paused or slowed a broker. A static member's own late JoinGroup \
              request replaces that member.",
    refuted_if: "The fault was skipped.",
    source: "KIP-345",
    because: "a request of that member may have arrived late",
    events: &["{} may have delayed it"],
    inside: "hard-cases/fatal-instance-fenced-after-a-delay",
    outside: "hard-cases/fatal-instance-fenced-after-a-kill",
    ..FATAL_ERROR
};

const FAILOVER: Definition = Definition {
    name: "failover",
    only_if: "A [recent](fatal-errors.md#which-errors-the-checker-sees) fault hit any broker, \
              other than by its clock, or a coordinator was seen to move within the recovery \
              limit. A new coordinator has to load its state, and lacks what its predecessor \
              had not stored. A deposed one responds from old state.",
    refuted_if: "The fault was skipped, or hit only clients. For a plain send, a reassignment of \
                 another partition does not count.",
    source: "Kafka protocol guide, error codes",
    because: "a leader or a coordinator may have moved",
    events: &["{} may have moved it"],
    inside: "hard-cases/fatal-join-refused-in-a-failover",
    outside: "hard-cases/fatal-join-refused-without-a-failover",
    ..FATAL_ERROR
};

const BROKEN_DISK: Definition = Definition {
    name: "broken-disk",
    only_if: "The disk of the broker that responded failed in a \
              [recent](fatal-errors.md#which-errors-the-checker-sees) fault, or any earlier \
              fault damaged its data. A recent fault whose effect is unknown counts too.",
    refuted_if: "The fault was skipped, or hit only other brokers. An empty disk is not \
                 broken, and ends the damage of the disk that it replaces.",
    source: "`LogDirFailureChannel`; `CorruptRecordException`",
    because: "the broker's disk was broken",
    events: &["{} broke it"],
    inside: "hard-cases/fatal-server-error-after-a-disk-error",
    outside: "hard-cases/fatal-server-error-after-another-brokers-disk-error",
    ..FATAL_ERROR
};

const WRONG_CLOCK: Definition = Definition {
    name: "wrong-clock",
    only_if: "A [recent](fatal-errors.md#which-errors-the-checker-sees) fault changed the clock \
              of a client, or of the broker that responded.",
    refuted_if: "The fault was skipped, or hit only other brokers.",
    source: "`LogValidator`; `ProducerStateManager`",
    because: "a clock was wrong",
    events: &["{} changed it"],
    inside: "hard-cases/fatal-timestamp-refused-after-a-clock-fault",
    outside: "hard-cases/fatal-timestamp-refused-long-after-a-clock-fault",
    ..FATAL_ERROR
};

const TIMESTAMP_LIMIT: Definition = Definition {
    name: "timestamp-limit",
    only_if: "One of the settings `message.timestamp.*.max.ms` is below a minute. For the limit \
              on old records, the duration of the send is added to that minute.",
    refuted_if: "All are higher, as by default. A history does not show the timestamps that were \
                 sent, and the checker takes them to be within a minute of the broker's clock.",
    source: "`LogValidator`",
    because: "the topic limits the timestamps of records",
    events: &[],
    inside: "hard-cases/fatal-timestamp-refused-under-a-limit",
    outside: "hard-cases/fatal-timestamp-refused-under-the-default-limit",
    ..FATAL_ERROR
};

const REMOVED_RECORDS: Definition = Definition {
    name: "removed-records",
    only_if: "Records of the partition may have been deleted by then, or the history lacks \
              `topic-config`. Before KIP-360, a leader forgot a producer together with its last \
              record.",
    refuted_if: "No limit of retention had been reached, and no deletion had been requested. \
                 Compaction does not count, because the cleaner keeps the header of a producer's \
                 last batch.",
    source: "KIP-360; `Cleaner.cleanInto`",
    because: "the producer's records may have been removed",
    events: &[],
    inside: "hard-cases/fatal-producer-unknown-after-a-deletion",
    outside: "hard-cases/fatal-producer-unknown-before-a-deletion",
    ..FATAL_ERROR
};

const EXPIRED_PRODUCER: Definition = Definition {
    name: "expired-producer",
    only_if: "The producer may have written nothing to a partition for \
              `producer.id.expiration.ms`.",
    refuted_if: "Its process had a send to each of these partitions acknowledged that began \
                 less than that time before.",
    source: "Broker config `producer.id.expiration.ms`",
    because: "the producer id may have expired",
    events: &[],
    inside: "hard-cases/fatal-producer-unknown-after-its-expiry",
    outside: "hard-cases/fatal-producer-unknown-before-its-expiry",
    ..FATAL_ERROR
};

const COMPACTED_TOPIC: Definition = Definition {
    name: "record-without-a-key",
    only_if: "`cleanup.policy` includes `compact`, so a record needs a key.",
    refuted_if: "The send records a key for each of its messages.",
    source: "`LogValidator`",
    because: "a compacted topic refuses a record without a key",
    events: &[],
    inside: "hard-cases/fatal-record-without-a-key-refused",
    outside: "hard-cases/fatal-record-with-a-key-refused",
    ..FATAL_ERROR
};

const CHANGED_TOPIC: Definition = Definition {
    name: "changed-topic",
    only_if: "A `change-topic` operation had begun, and did not fail.",
    refuted_if: "It changed another topic than those to which the refused operation sent. A \
                 successful one counts only for the recovery limit, unless it deleted the topic, \
                 or set `cleanup.policy` or a setting `message.*`.",
    source: "Kafka protocol guide, error codes",
    because: "the topic had been deleted, or its settings changed",
    events: &["{} changed it"],
    inside: "hard-cases/fatal-record-refused-after-a-change",
    outside: "hard-cases/fatal-record-refused-after-a-change-of-another-topic",
    ..FATAL_ERROR
};

const NO_EARLIER_SUCCESS: Definition = Definition {
    name: "never-accepted",
    only_if: "The cluster may refuse the request by an ACL or a setting that the history does \
              not show, or may not know a new topic yet.",
    refuted_if: "The process had already completed such an operation, and a send to each of its \
                 partitions. For an error of Produce, and for an observation, any client's success \
                 refutes it, unless it is about rights or `acks`. For a new topic, that takes the \
                 recovery limit.",
    source: "Kafka documentation, security 7.5 (authorisation and ACLs)",
    because: "the cluster may never have accepted such a request",
    events: &[],
    inside: "hard-cases/fatal-send-never-authorised",
    outside: "hard-cases/fatal-send-no-longer-authorised",
    ..FATAL_ERROR
};

const NEWER_REQUEST: Definition = Definition {
    name: "newer-request",
    only_if: "The request may have had a version or a fetch session that librdkafka does not \
              use. Kafka sends these codes only to clients that retry them.",
    refuted_if: "The error records a `version` from before that code, or is \
                 CONCURRENT_TRANSACTIONS outside a transaction.",
    source: "KIP-227, KIP-516, KIP-890",
    because: "only newer clients get that error, and they retry",
    events: &[],
    inside: "hard-cases/fatal-topic-id-unknown-to-a-new-request",
    outside: "hard-cases/fatal-topic-id-unknown-to-an-old-request",
    ..FATAL_ERROR
};
