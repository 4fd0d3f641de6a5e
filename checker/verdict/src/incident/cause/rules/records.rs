//! The causes of records that are missing from their offsets, or differ from what was sent.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{
    ENDED_BY_LATE_MARKER, MISSED_ABORT_MARKER, OVERTAKEN_FIRST_BATCH, REWRITE, candidates, cause,
    invariant,
};

pub const RULES: &[Rule] = &[
    cause(
        "data-directory-lost",
        &[LostPartition],
        &[AFTER_RESTART],
        "The data directory or the metadata does not survive a restart, as on a tmpfs or a volume \
         that is not mounted.",
    )
    .unless(&[ONLY_RECREATED_LOST]),
    invariant(
        "wrong-offset-of-retry",
        REWRITE,
        &[WRONG_OFFSET, IDEMPOTENT, SEND_MET_FAULT],
        "The Produce response to a retried batch has a wrong base offset, instead of that of the \
         first copy.",
    )
    .unless(&[JUST_ELECTED]),
    cause(
        "wrong-base-offset",
        REWRITE,
        &[WRONG_OFFSET],
        "The base offset in the Produce response is not the one at which the batch was appended, \
         or its records were not appended contiguously.",
    )
    .unless(&[JUST_ELECTED]),
    cause(
        "timeout-without-fencing",
        REWRITE,
        &[NOT_SERVED, COMMITTED, NEVER_POLLED, TIMED_OUT],
        "The coordinator aborted the transaction at its timeout without fencing the producer, and \
         then acknowledged its commit.",
    ),
    invariant(
        "late-marker",
        REWRITE,
        &[
            NOT_SERVED,
            COMMITTED,
            NEVER_POLLED,
            LATE_MARKER,
            MAY_HAVE_ABORTED_BEFORE,
        ],
        ENDED_BY_LATE_MARKER,
    )
    .published_as("KAFKA-19446"),
    cause(
        "committed-taken-for-aborted",
        REWRITE,
        &[NOT_SERVED, COMMITTED, NEVER_POLLED],
        "The partition treats the transaction as aborted: the coordinator did not keep the \
         decision that it acknowledged, or another transaction's marker ended it.",
    ),
    cause(
        "ended-by-abort-marker",
        REWRITE,
        &[SOME_NOT_SERVED, COMMITTED, NEXT_MARKER_ABORTS],
        "The partition has no commit marker for the transaction. Its producer's next marker there is \
         an abort, which hides the records.",
    ),
    invariant(
        "overtaken-first-batch",
        REWRITE,
        &[NO_OFFSET, IDEMPOTENT, SEND_MET_FAULT, UNKNOWN_PRODUCER],
        OVERTAKEN_FIRST_BATCH,
    )
    .published_as("KAFKA-15591"),
    candidates(
        "success-without-offset",
        REWRITE,
        &[NO_OFFSET],
        "The broker took a batch for a duplicate, or the client reported a success that it never \
         got. The client's protocol log tells which.",
    ),
    invariant(
        "acknowledged-after-deposition",
        REWRITE,
        &[OTHER_LEADER, ACKNOWLEDGED, ACKNOWLEDGED_LATE],
        "Broker {old} acknowledged writes after it had been deposed, without the ISR having them.",
    ),
    cause(
        "producer-id-reused",
        REWRITE,
        &[OFFSET_WAS_TAKEN, IDEMPOTENT, ONE_REPLICA, EARLIER_CRASH],
        "The broker took a new batch for the retry of an old one, as happens if it gives out a \
         producer id again after a crash.",
    ),
    invariant(
        "log-start-moved-too-far",
        REWRITE,
        &[BELOW_LOG_START, HOLE, NOT_COMPACTED],
        "The broker removed the start of the log, although neither retention nor DeleteRecords \
         allowed that.",
    ),
    cause(
        "acknowledged-before-upload",
        REWRITE,
        &[SERVICE_FAILED, ACKNOWLEDGED, ONE_REPLICA],
        "The broker acknowledges batches that its supporting service has not stored.",
    ),
    cause(
        "lost-in-restart",
        REWRITE,
        &[AFTER_RESTART, WAS_POLLED],
        "The brokers do not keep the records across a restart: they had not written them, or \
         dropped them at startup.",
    )
    .unless(&[COMPACTED]),
    cause(
        "acknowledged-before-fsync",
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_LOST_POWER],
        "The broker acknowledges or serves records before they are on disk.",
    ),
    cause(
        "acknowledged-before-write",
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_CRASHED, NEVER_POLLED],
        "The broker acknowledges records before it has written them.",
    ),
    candidates(
        "unwritten-or-dropped-at-startup",
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_RESTARTED],
        "The broker had not written them, or dropped them at startup. Its log files, copied \
         before it starts again, tell which.",
    ),
    cause(
        "same-epoch-after-power-loss",
        REWRITE,
        &[
            REPLICATED,
            NO_FSYNC,
            TRUNCATED,
            LEADER_LOST_POWER,
            SAME_EPOCH,
        ],
        "The leader lost unsynced writes with its power, and went on leading in the same epoch \
         (KAFKA-18106).",
    )
    .published_as("KAFKA-18106"),
    cause(
        "committed-without-electable-replica",
        REWRITE,
        &[OTHER_LEADER, ACKNOWLEDGED, NEW_WAS_CUT_OFF],
        "Broker {old} committed records without broker {new}, which could still be elected: the \
         leader does not wait for every replica that the controller may choose.",
    )
    .unless(&[UNCLEAN_ELECTIONS]),
    cause(
        "incomplete-replica-elected",
        REWRITE,
        &[ELECTION, NO_FSYNC, LEADER_LOST_POWER],
        "Broker {new} lost unsynced writes with its power, and was elected as if its log were \
         complete (KIP-966).",
    ),
    cause(
        "dirty-read",
        REWRITE,
        &[REPLICATED, ONLY_POLLED],
        "A dirty read: a leader served records before every replica that could be elected had \
         them.",
    ),
    cause(
        "committed-records-truncated",
        REWRITE,
        &[ELECTION, WAS_POLLED, NEW_COULD_FETCH],
        "Broker {new} truncated committed records, as by going back to a high watermark that \
         lagged (KIP-101).",
    )
    .unless(&[LEADER_LOST_POWER]),
    candidates(
        "unreplicated-or-truncated",
        REWRITE,
        &[OTHER_LEADER],
        "Broker {old} acknowledged before broker {new} had the records, or broker {new} truncated \
         them. The log of broker {new} tells whether it truncated.",
    ),
    candidates(
        "hole-in-log",
        REWRITE,
        &[HOLE],
        "The records were never stored, were removed, or are not served. The broker's data at \
         those offsets tells which.",
    ),
    cause(
        "producer-state-lost-in-election",
        &[Duplicate],
        &[IDEMPOTENT, BOTH_POLLED, ELECTION],
        "Broker {new} did not have the producer's state, so it appended a retry again.",
    ),
    candidates(
        "retry-appended-again",
        &[Duplicate],
        &[IDEMPOTENT, BOTH_POLLED],
        "The broker does not deduplicate by sequence number, or had lost the producer's state. A \
         run with only --nemesis drop-response tells which.",
    ),
    cause(
        "follower-not-truncated",
        &[ReplicaDivergence],
        &[EPOCHS_DIFFER],
        "A follower did not truncate the records of an old epoch that the new leader never had \
         (KIP-101).",
    ),
    invariant(
        "replica-missed-marker",
        &[ReplicaDivergence],
        &[COMPACTED, ONE_LACKS_IT, LEFT_BEFORE_ABORT],
        MISSED_ABORT_MARKER,
    ),
    cause(
        "tombstone-removed-early",
        &[ResurrectedKey],
        &[CONSUMERS_SKIP],
        "The cleaner removed the tombstone before delete.retention.ms had passed.",
    ),
    invariant(
        "replica-missed-tombstone",
        &[ResurrectedKey],
        &[REPLICATED, REPLICA_WAS_AWAY, AWAY_UNTIL_EXPIRY],
        "The other replicas removed the tombstone before that broker had fetched it.",
    ),
    cause(
        "log-start-not-stored",
        &[LogStartRegression],
        &[RESTART_BETWEEN],
        "The log start offset of DeleteRecords is not stored, or not read at startup.",
    ),
];
