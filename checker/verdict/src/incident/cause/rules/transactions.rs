//! The causes of anomalies of transactions and groups.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{ENDED_BY_LATE_MARKER, candidates, cause};

const PERHAPS_LATE_MARKER: &str = "A late marker of the producer's earlier transaction ended this \
    one (KAFKA-19446), or records or markers are missing. Their order in each log tells which.";

pub const RULES: &[Rule] = &[
    cause(
        &[G1a, TornTransaction],
        &[LATE_END_TXN],
        "A late EndTxn request ended the producer's next transaction, which the broker cannot \
         tell apart before KIP-890 (KAFKA-17754).",
    )
    .published_as("KAFKA-17754"),
    cause(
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
        &[G1a],
        &[NEVER_HIDDEN, LATE_MARKER, MAY_HAVE_COMMITTED_BEFORE],
        PERHAPS_LATE_MARKER,
    ),
    candidates(
        &[G1a],
        &[PLAIN_SEND],
        "The broker stored a batch that it rejected, or the client recorded an indefinite error \
         as a failure. The send's error code tells which.",
    ),
    cause(
        &[G1a],
        &[ABORTED, HIDDEN_LATER, READS_PAST_LSO],
        "A read_committed Fetch is not bounded by the last stable offset.",
    ),
    cause(
        &[G1a],
        &[ABORTED, COMPACTED, HIDDEN_AT_FIRST],
        "Compaction kept the transaction's records, but not the fact that they were aborted.",
    ),
    candidates(
        &[G1a],
        &[ABORTED, COMPACTED],
        "The cleaner removed the abort before its records, or Fetch does not list the transaction \
         as aborted. A run without compaction tells which.",
    ),
    cause(
        &[G1a],
        &[ABORTED, HIDDEN_AT_FIRST, RESTART_BETWEEN],
        "A broker that restarts or takes over does not rebuild its aborted transactions from the \
         log.",
    ),
    cause(
        &[G1a],
        &[ABORTED, HIDDEN_LATER],
        "A Fetch response had the transaction's records, but did not list it as aborted.",
    ),
    cause(
        &[G1a],
        &[
            ABORTED,
            NEVER_HIDDEN,
            UNKNOWN_TO_COORDINATOR,
            LATE_END_TXN_IN_V2,
        ],
        "A late EndTxn request committed the producer's next transaction: the end of a \
         transaction does not raise the epoch (KIP-890).",
    ),
    cause(
        &[G1a],
        &[ABORTED, NEVER_HIDDEN, FENCED],
        "The broker fences a producer without aborting its open transaction in the partition.",
    ),
    candidates(
        &[G1a],
        &[ABORTED, NEVER_HIDDEN, EPOCH_REUSED],
        "A late Produce request joined the producer's next transaction, or Fetch does not list \
         this one as aborted. The order of the record and the abort marker in the log tells \
         which.",
    ),
    cause(
        &[ReadPastLso],
        &[NO_ELECTION],
        "A read_committed Fetch is not bounded by the last stable offset that ListOffsets \
         reports.",
    ),
    cause(
        &[SearchPastLso],
        &[],
        "A search by time is bounded by the high watermark, whatever the isolation level.",
    ),
    cause(
        &[TornTransaction],
        &[COMMITTED, TIMED_OUT],
        "The coordinator aborted the transaction at its timeout without fencing the producer, \
         which went on and committed the rest.",
    ),
    candidates(
        &[TornTransaction],
        &[COMMITTED, LATE_MARKER, MAY_HAVE_ABORTED_BEFORE],
        PERHAPS_LATE_MARKER,
    ),
    candidates(
        &[TornTransaction],
        &[],
        "The transaction's records were ended by different markers, or some are not served. The \
         markers after them in each log tell which.",
    ),
    cause(
        &[WronglyFenced],
        &[RESTART_BETWEEN],
        "A coordinator that takes over loads a state that lacks the epoch with which the producer \
         retries.",
    ),
    cause(
        &[ZombieWrite],
        &[],
        "The leader does not reject batches of a lower producer epoch.",
    ),
    cause(
        &[HangingTransaction],
        &[COMMITTED],
        "The coordinator decided the transaction, but never completed it with a marker in this \
         partition.",
    ),
    cause(
        &[HangingTransaction],
        &[UNKNOWN_TO_COORDINATOR, RESTART_BETWEEN],
        "The coordinator lost an ongoing transaction in a failover, so nothing ever ends it.",
    ),
    cause(
        &[HangingTransaction],
        &[IN_DOUBT, BEFORE_ANY_FAULT],
        "The partition accepted records of a transaction that was not ongoing at its coordinator \
         (KIP-890).",
    ),
    candidates(
        &[HangingTransaction],
        &[],
        "The partition accepted records of a transaction that the coordinator does not know, or \
         the coordinator never wrote its marker. DescribeProducers and DescribeTransactions tell \
         which.",
    ),
    cause(
        &[UnprocessedInput, CommittedOffsetOverrun],
        &[ABORTED],
        "The group coordinator applies a transaction's offsets without waiting for its commit.",
    ),
    cause(
        &[ZombieCommit],
        &[],
        "The coordinator does not check the generation of an OffsetCommit request.",
    ),
    cause(
        &[DoubleOwnership],
        &[],
        "The coordinator gave a member an assignment that is not the one of its generation.",
    ),
    candidates(
        &[StaleCommittedOffset],
        &[RESTART_BETWEEN],
        "The coordinator acknowledged the commit before it was safe, or loads an older commit \
         over a newer one. A dump of __consumer_offsets tells which.",
    ),
    cause(
        &[CommittedOffsetRegression],
        &[OFFSET_RETURNS, RESTART_BETWEEN],
        "A new coordinator responds before it has loaded the group's offsets.",
    ),
    candidates(
        &[CommittedOffsetRegression],
        &[RESTART_BETWEEN],
        "The coordinator acknowledged the commit before it was safe, or responded before it had \
         loaded the offsets. A later OffsetFetch, with no commit in between, tells which.",
    ),
];
