//! The causes that the cluster's own state and logs show. They take precedence over those that are
//! inferred from symptoms.

use checker_analysis::Kind::{self, *};

use super::super::conditions::*;
use super::super::{Condition, Rule};
use super::{ENDED_BY_LATE_MARKER, REWRITE, cause, invariant};

/// What a missing marker looks like once the producer's next transaction has ended.
const WRONGLY_ENDED: &[Kind] = &[TornTransaction, G1a, LostWrite, LostTail, Vanished];
const UNFINISHED: &[Kind] = &[HangingTransaction, ProducerStuck];
const LOST_COMMIT: &[Kind] = &[StaleCommittedOffset, CommittedOffsetRegression];

const FORGOT_PARTITION: &str = "The transaction coordinator lost a partition of the transaction \
    when it changed: it had acknowledged that partition before the record was committed in its log.";
const RETRY_FENCED: &str = "The old coordinator had stored the producer's next epoch. The new one \
    does not recognise the retry of that request, because the state that it loads lacks the \
    previous epoch.";
const FENCED_CURRENT_EPOCH: &str = "A transaction coordinator that was being replaced, or had just \
    taken over, fenced the current epoch instead of returning a retriable error.";
const SKIPPED_MARKER: &str = "The transaction coordinator completed the transaction, although one \
    partition had not stored its marker durably.";
const UNLISTED_ABORT: &str = "The log has the transaction as aborted, but a replica that copied \
    it as a follower does not list it in aborted_transactions once it leads.";
const OF_UNLISTED_ABORT: &[Condition] = &[
    ABORTED,
    ABORT_MARKER_FOLLOWS,
    SERVED_BY_FORMER_FOLLOWER,
    DISK_INTACT,
    NOT_COMPACTED,
];

pub const RULES: &[Rule] = &[
    cause(
        "follower-not-truncated",
        REWRITE,
        &[REPLICAS_DIVERGED_HERE, DISK_INTACT, CLEAN_ELECTIONS],
        "A follower did not truncate the records of an old epoch that the new leader never had \
         (KIP-101), so what consumers get depends on which replica leads.",
    ),
    invariant(
        "coordinator-forgot-partition",
        WRONGLY_ENDED,
        &[LEFT_OUT, COORDINATOR_MOVED, LOGS_DURABLE],
        FORGOT_PARTITION,
    )
    .distinguished_by(&[COORDINATOR_MOVED_TWICE]),
    invariant(
        "coordinator-forgot-partition",
        &[HangingTransaction],
        &[COMMITTED, LEFT_OUT, COORDINATOR_MOVED, LOGS_DURABLE],
        FORGOT_PARTITION,
    )
    .distinguished_by(&[COORDINATOR_MOVED_TWICE]),
    invariant(
        "coordinator-forgot-partition",
        &[HangingTransaction, FatalError],
        &[
            UNKNOWN_TO_COORDINATOR,
            NOT_LOGGED,
            COORDINATOR_MOVED,
            LOGS_DURABLE,
            NO_PRODUCE_FAULT,
        ],
        FORGOT_PARTITION,
    )
    .distinguished_by(&[COORDINATOR_MOVED_TWICE]),
    invariant(
        "coordinator-forgot-partition",
        &[G1a, HangingTransaction, FatalError],
        &[
            UNKNOWN_TO_COORDINATOR,
            UNMARKED_AND_CLEANED,
            COORDINATOR_MOVED,
            NOT_COMPACTED,
            LOGS_DURABLE,
            NO_PRODUCE_FAULT,
        ],
        FORGOT_PARTITION,
    )
    .distinguished_by(&[COORDINATOR_MOVED_TWICE]),
    invariant(
        "deposed-coordinator-refuses",
        &[FatalError],
        &[
            TRANSACTION_VERSION_2,
            UNKNOWN_TO_COORDINATOR,
            REFUSED_BY_DEPOSED_COORDINATOR,
        ],
        "The transaction began at a new coordinator. The old one had not learnt of its \
         replacement, and refused to end a transaction that it did not know.",
    ),
    cause(
        "unverified-transaction",
        &[FatalError],
        &[UNKNOWN_TO_COORDINATOR, NOT_LOGGED, BEFORE_ANY_FAULT],
        "The partition accepted records of a transaction that was not ongoing at its coordinator \
         (KIP-890).",
    ),
    invariant(
        "previous-epoch-not-loaded",
        &[WronglyFenced],
        &[NEXT_EPOCH_STORED, COORDINATOR_MOVED, LOGS_DURABLE],
        RETRY_FENCED,
    ),
    invariant(
        "current-epoch-fenced",
        &[WronglyFenced],
        &[OWN_EPOCH_STORED, COORDINATOR_MOVED, LOGS_DURABLE],
        FENCED_CURRENT_EPOCH,
    ),
    invariant(
        "current-epoch-fenced",
        &[WronglyFenced],
        &[
            SUCCESSOR_HAS_NEXT_EPOCH,
            COORDINATOR_MOVED,
            NO_EARLIER_POWER_LOSS,
            DISK_INTACT,
            CLEAN_ELECTIONS,
        ],
        FENCED_CURRENT_EPOCH,
    )
    .unless(&[OWN_EPOCH_LOST]),
    invariant(
        "previous-epoch-not-loaded",
        &[WronglyFenced],
        &[REQUESTED_EPOCH_SKIPPED, COORDINATOR_MOVED, LOGS_DURABLE],
        RETRY_FENCED,
    )
    .unless(&[OWN_EPOCH_LOST]),
    invariant(
        "coordinator-forgot-abort",
        WRONGLY_ENDED,
        &[
            COMMITTED,
            TIMED_OUT,
            FENCING_MARKER_FOLLOWS,
            COORDINATOR_MOVED_TWICE,
            LOGS_DURABLE,
        ],
        "A transaction coordinator sent the markers of an abort before its log had committed that \
         decision. A later coordinator lacked it, and acknowledged the producer's commit.",
    ),
    invariant(
        "late-marker",
        &[TornTransaction],
        &[
            COMMITTED,
            LATE_MARKER,
            MAY_HAVE_ABORTED_BEFORE,
            ABORT_MARKER_FOLLOWS,
        ],
        ENDED_BY_LATE_MARKER,
    )
    .published_as("KAFKA-19446"),
    invariant(
        "completed-without-marker",
        WRONGLY_ENDED,
        &[COMPLETED_WITHOUT_MARKER, NOT_COMPACTED, LOGS_DURABLE],
        SKIPPED_MARKER,
    ),
    invariant(
        "completed-without-marker",
        &[HangingTransaction],
        &[
            COMPLETED_WITHOUT_MARKER,
            NOT_COMPACTED,
            LOGS_DURABLE,
            NO_PRODUCE_FAULT,
        ],
        SKIPPED_MARKER,
    ),
    invariant(
        "coordinator-forgot-completion",
        UNFINISHED,
        &[
            STILL_PREPARED,
            NEXT_TRANSACTION_WRITTEN,
            COORDINATOR_MOVED_EARLIER,
            LOGS_DURABLE,
        ],
        "A transaction coordinator let the next transaction begin before its log had committed the \
         end of the previous one. A later coordinator sends the old marker again, which the \
         partition refuses.",
    ),
    invariant(
        "decided-transaction-not-resumed",
        UNFINISHED,
        &[
            STILL_PREPARED,
            NO_NEXT_TRANSACTION,
            ALL_RESPONDED,
            PARTITIONS_WHOLE,
        ],
        "The transaction coordinator does not finish a transaction that it has decided, as when it \
         does not resume the markers after a failover.",
    )
    .unless(&[COORDINATOR_ALONE]),
    invariant(
        "abort-unlisted-by-former-follower",
        &[ReplicaDivergence, WrongFetch],
        OF_UNLISTED_ABORT,
        UNLISTED_ABORT,
    ),
    // A poll may also have returned the records before their marker was written.
    cause(
        "abort-unlisted-by-former-follower",
        &[G1a],
        OF_UNLISTED_ABORT,
        UNLISTED_ABORT,
    ),
    invariant(
        "overtaken-first-batch",
        &[SequenceRefused],
        &[FIRST_BATCH_OVERTAKEN, NOT_COMPACTED, NO_PRODUCE_FAULT],
        "The broker accepts any sequence number from a producer that it does not know, so a later \
         batch overtook the first one (KAFKA-15591).",
    )
    .published_as("KAFKA-15591"),
    invariant(
        "producer-state-lacks-batch",
        &[SequenceRefused],
        &[
            RETRIED,
            RECENT_COPY_STORED,
            LOG_OF_REFUSER,
            NO_PRODUCE_FAULT,
        ],
        "The leader's producer state lacks a batch that its log holds, so it does not recognise \
         the retry.",
    ),
    invariant(
        "commit-not-replicated",
        LOST_COMMIT,
        &[COMMIT_NOT_STORED, COORDINATOR_MOVED, LOGS_DURABLE],
        "The group coordinator acknowledged or served a commit before its log had committed it, \
         and the next coordinator did not have it.",
    ),
    invariant(
        "commit-not-replicated",
        LOST_COMMIT,
        &[COMMIT_NOT_STORED, COORDINATOR_MOVED_EARLIER, LOGS_DURABLE],
        "A group coordinator acknowledged a commit before its log had committed it, as a deposed \
         coordinator does if it waits for no replica.",
    ),
    invariant(
        "commit-not-loaded",
        LOST_COMMIT,
        &[COMMIT_STORED, COORDINATOR_MOVED],
        "The new group coordinator responded with offsets that lack a commit of its log, as when \
         it has not loaded all of that log.",
    ),
    invariant(
        "loaded-state-unreadable",
        &[FatalError],
        &[SERVER_ERROR_OF_READ, COORDINATOR_NEW],
        "A group coordinator that has just taken over fails a read with an internal error, as when \
         it has no snapshot at its high watermark.",
    ),
    cause(
        "follower-stopped",
        &[NotWhole],
        &[UNDER_REPLICATED, OUTSIDER_BEHIND],
        "A follower has stopped replicating this partition, although its broker runs.",
    ),
];
