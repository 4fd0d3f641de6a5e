//! The causes of anomalies of transactions and groups.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{ENDED_BY_LATE_MARKER, candidates, cause, invariant};

pub const RULES: &[Rule] = &[
    cause(
        "late-end-txn",
        &[G1a, TornTransaction],
        &[LATE_END_TXN],
        "A late EndTxn request ended the producer's next transaction, which the broker cannot \
         tell apart before KIP-890 (KAFKA-17754).",
    )
    .published_as("KAFKA-17754"),
    invariant(
        "late-marker",
        &[G1a],
        &[
            NEVER_HIDDEN,
            NOT_COMPACTED,
            NOT_FENCED,
            NO_LATE_PRODUCE,
            LATE_MARKER,
            MAY_HAVE_COMMITTED_BEFORE,
        ],
        ENDED_BY_LATE_MARKER,
    )
    .published_as("KAFKA-19446"),
    candidates(
        "rejected-batch-stored",
        &[G1a],
        &[PLAIN_SEND],
        "The broker stored a batch that it rejected, or the client recorded an indefinite error \
         as a failure. The send's error code tells which.",
    ),
    cause(
        "fetch-past-last-stable-offset",
        &[G1a],
        &[ABORTED, HIDDEN_LATER, READS_PAST_LSO],
        "A read_committed Fetch is not bounded by the last stable offset.",
    ),
    cause(
        "abort-forgotten-in-compaction",
        &[G1a],
        &[ABORTED, COMPACTED, HIDDEN_AT_FIRST],
        "Compaction kept the transaction's records, but not the fact that they were aborted.",
    ),
    candidates(
        "abort-cleaned-or-unlisted",
        &[G1a],
        &[ABORTED, COMPACTED],
        "The cleaner removed the abort before its records, or Fetch does not list the transaction \
         as aborted. A run without compaction tells which.",
    ),
    cause(
        "abort-unlisted-in-one-response",
        &[G1a],
        &[ABORTED, HIDDEN_LATER],
        "A Fetch response had the transaction's records, but did not list it as aborted.",
    ),
    cause(
        "fenced-without-abort",
        &[G1a],
        &[ABORTED, NEVER_HIDDEN, FENCED],
        "The broker fences a producer without aborting its open transaction in the partition.",
    ),
    candidates(
        "late-produce-or-unlisted-abort",
        &[G1a],
        &[ABORTED, NEVER_HIDDEN, EPOCH_REUSED],
        "A late Produce request joined the producer's next transaction, or Fetch does not list \
         this one as aborted. The order of the record and the abort marker in the log tells \
         which.",
    ),
    cause(
        "fetch-past-last-stable-offset",
        &[ReadPastLso],
        &[NO_ELECTION],
        "A read_committed Fetch is not bounded by the last stable offset that ListOffsets \
         reports.",
    ),
    cause(
        "search-past-last-stable-offset",
        &[SearchPastLso],
        &[],
        "A search by time is bounded by the high watermark, whatever the isolation level.",
    ),
    cause(
        "timeout-without-fencing",
        &[TornTransaction],
        &[COMMITTED, TIMED_OUT],
        "The coordinator aborted the transaction at its timeout without fencing the producer, \
         which went on and committed the rest.",
    ),
    candidates(
        "ended-by-different-markers",
        &[TornTransaction],
        &[],
        "The transaction's records were ended by different markers, or some are not served. The \
         markers after them in each log tell which.",
    ),
    cause(
        "old-epoch-accepted",
        &[ZombieWrite],
        &[],
        "The leader does not reject batches of a lower producer epoch.",
    ),
    cause(
        "decided-without-marker",
        &[HangingTransaction],
        &[COMMITTED],
        "The coordinator decided the transaction, but never completed it with a marker in this \
         partition.",
    ),
    cause(
        "unverified-transaction",
        &[HangingTransaction],
        &[IN_DOUBT, BEFORE_ANY_FAULT],
        "The partition accepted records of a transaction that was not ongoing at its coordinator \
         (KIP-890).",
    ),
    candidates(
        "unknown-or-unfinished-transaction",
        &[HangingTransaction],
        &[],
        "The partition accepted records of a transaction that the coordinator does not know, or \
         the coordinator never wrote its marker. DescribeProducers and DescribeTransactions tell \
         which.",
    ),
    cause(
        "offsets-applied-before-commit",
        &[UnprocessedInput, CommittedOffsetOverrun],
        &[ABORTED],
        "The group coordinator applies a transaction's offsets without waiting for its commit.",
    ),
    cause(
        "generation-not-checked",
        &[ZombieCommit],
        &[],
        "The coordinator does not check the generation of an OffsetCommit request.",
    ),
    cause(
        "assignment-of-other-generation",
        &[DoubleOwnership],
        &[],
        "The coordinator gave a member an assignment that is not the one of its generation.",
    ),
];
