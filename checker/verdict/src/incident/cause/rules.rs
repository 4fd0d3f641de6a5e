//! The causes, each with its preconditions. The first rule that applies is taken.

mod applications;
pub mod inspected;
mod transactions;

use checker_analysis::Kind::{self, *};

use super::conditions::*;
use super::{Condition, Rule};

pub const ALL: [&[Rule]; 5] = [
    RECORDS,
    RESPONSES,
    transactions::RULES,
    RECOVERY,
    applications::RULES,
];

const REWRITE: &[Kind] = &[LostWrite, LostTail, Vanished, InconsistentOffsets];
const WATERMARK: &[Kind] = &[StaleWatermark, WatermarkRegression, VisibleAboveWatermark];

const ENDED_BY_LATE_MARKER: &str = "A late marker of the producer's earlier transaction ended \
    this one. In transaction version 1, a partition cannot tell their markers apart (KAFKA-19446).";

const fn cause(
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    says: &'static str,
) -> Rule {
    Rule {
        kinds,
        conditions,
        says,
        decides: true,
        ticket: None,
    }
}

impl Rule {
    const fn published_as(self, ticket: &'static str) -> Self {
        Self {
            ticket: Some(ticket),
            ..self
        }
    }
}

/// Several causes fit. The text says what would tell them apart.
const fn candidates(
    kinds: &'static [Kind],
    conditions: &'static [Condition],
    says: &'static str,
) -> Rule {
    Rule {
        decides: false,
        ..cause(kinds, conditions, says)
    }
}

/// Records that are missing from their offsets.
const RECORDS: &[Rule] = &[
    cause(
        &[LostPartition],
        &[AFTER_RESTART, ONLY_RECREATED_LOST],
        "The deletion or re-creation of the topic is not stored, or not applied when the metadata \
         is loaded at startup.",
    ),
    cause(
        &[LostPartition],
        &[AFTER_RESTART],
        "The data directory or the metadata does not survive a restart, as on a tmpfs or a volume \
         that is not mounted.",
    ),
    candidates(
        REWRITE,
        &[WRONG_OFFSET, JUST_ELECTED],
        "A deposed leader acknowledged a copy that was then truncated, or the base offset in the \
         response is wrong. A run with only --nemesis drop-response tells which.",
    ),
    cause(
        REWRITE,
        &[WRONG_OFFSET, IDEMPOTENT, SEND_MET_FAULT],
        "The Produce response to a retried batch has a wrong base offset, instead of that of the \
         first copy.",
    ),
    cause(
        REWRITE,
        &[WRONG_OFFSET],
        "The base offset in the Produce response is not the one at which the batch was appended, \
         or its records were not appended contiguously.",
    ),
    cause(
        REWRITE,
        &[NOT_SERVED, COMMITTED, NEVER_POLLED, TIMED_OUT],
        "The coordinator aborted the transaction at its timeout without fencing the producer, and \
         then acknowledged its commit.",
    ),
    cause(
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
        REWRITE,
        &[NOT_SERVED, COMMITTED, NEVER_POLLED],
        "The partition treats the transaction as aborted: the coordinator did not keep the \
         decision that it acknowledged, or another transaction's marker ended it.",
    ),
    candidates(
        REWRITE,
        &[IN_DOUBT, HOLE],
        "Either the transaction was aborted and some of its records were served, or it was \
         committed and some are hidden. The marker after them in the log tells which.",
    ),
    cause(
        REWRITE,
        &[SOME_NOT_SERVED, HOLE],
        "Fetch responses leave out batches that the log holds.",
    ),
    candidates(
        REWRITE,
        &[NO_OFFSET, IDEMPOTENT, UPLOAD_STOPPED],
        "The broker recorded the batch's sequence number before its upload, and took the retry for \
         a duplicate, or a later batch overtook it. The objects in the store tell which.",
    ),
    cause(
        REWRITE,
        &[NO_OFFSET, IDEMPOTENT, SEND_MET_FAULT, UNKNOWN_PRODUCER],
        "The broker stored a later batch of the producer before an earlier one, and the client \
         concluded that both were stored (KAFKA-15591).",
    )
    .published_as("KAFKA-15591"),
    candidates(
        REWRITE,
        &[NO_OFFSET],
        "The broker took a batch for a duplicate, or the client reported a success that it never \
         got. The client's protocol log tells which.",
    ),
    cause(
        REWRITE,
        &[OTHER_LEADER, ACKNOWLEDGED, ACKNOWLEDGED_LATE],
        "Broker {old} acknowledged writes after it had been deposed, without the ISR having them.",
    ),
    cause(
        REWRITE,
        &[OFFSET_WAS_TAKEN, IDEMPOTENT, ONE_REPLICA, EARLIER_CRASH],
        "The broker took a new batch for the retry of an old one, as happens if it gives out a \
         producer id again after a crash.",
    ),
    candidates(
        REWRITE,
        &[OFFSET_WAS_TAKEN, ONE_REPLICA],
        "The broker took a new batch for the retry of an old one, or dropped it and responded \
         with an old offset. A run with --no-idempotence tells which.",
    ),
    cause(
        REWRITE,
        &[BELOW_LOG_START, HOLE, NOT_COMPACTED],
        "The broker removed the start of the log, although neither retention nor DeleteRecords \
         allowed that.",
    ),
    cause(
        REWRITE,
        &[SERVICE_FAILED, ACKNOWLEDGED, ONE_REPLICA],
        "The broker acknowledges batches that its supporting service has not stored.",
    ),
    candidates(
        REWRITE,
        &[AFTER_RESTART, COMPACTED, HOLE],
        "The cleaner or the recovery at startup removed them. A run without compaction tells \
         which.",
    ),
    cause(
        REWRITE,
        &[AFTER_RESTART, OTHER_LEADER, REPLICAS_DIVERGE],
        "Broker {new} was elected with a log that had diverged, as when a follower does not \
         truncate (KIP-101).",
    ),
    cause(
        REWRITE,
        &[AFTER_RESTART, WAS_POLLED],
        "The brokers do not keep the records across a restart: they had not written them, or \
         dropped them at startup.",
    ),
    cause(
        REWRITE,
        &[COMPACTED, HOLE, NOT_ON_LEADER, WAS_POLLED, YOUNG_TOMBSTONE],
        "The cleaner removed a tombstone before it had expired.",
    ),
    cause(
        REWRITE,
        &[COMPACTED, HOLE, NOT_ON_LEADER, WAS_POLLED, FAILED_SUCCESSOR],
        "The cleaner let a write that was not committed replace the key's latest value.",
    ),
    cause(
        REWRITE,
        &[COMPACTED, HOLE, NOT_ON_LEADER, WAS_POLLED, LATEST_VALUE],
        "The cleaner removed the latest value of a key.",
    ),
    cause(
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_LOST_POWER],
        "The broker acknowledges or serves records before they are on disk.",
    ),
    cause(
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_CRASHED, NEVER_POLLED],
        "The broker acknowledges records before it has written them.",
    ),
    candidates(
        REWRITE,
        &[ONE_REPLICA, TRUNCATED, LEADER_RESTARTED],
        "The broker had not written them, or dropped them at startup. Its log files, copied \
         before it starts again, tell which.",
    ),
    cause(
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
        REWRITE,
        &[OTHER_LEADER, UNCLEAN_ELECTIONS, NEW_WAS_CUT_OFF],
        "An unclean election: broker {new} was not in the ISR.",
    ),
    cause(
        REWRITE,
        &[OTHER_LEADER, ACKNOWLEDGED, NEW_WAS_CUT_OFF],
        "Broker {old} committed records without broker {new}, which could still be elected: the \
         leader does not wait for every replica that the controller may choose.",
    ),
    cause(
        REWRITE,
        &[ELECTION, NO_FSYNC, LEADER_LOST_POWER],
        "Broker {new} lost unsynced writes with its power, and was elected as if its log were \
         complete (KIP-966).",
    ),
    candidates(
        REWRITE,
        &[ELECTION, LEADER_LOST_POWER],
        "Broker {new} had not synced the records, or truncated them after its restart. A kill in \
         place of the power loss tells which.",
    ),
    cause(
        REWRITE,
        &[REPLICATED, ONLY_POLLED],
        "A dirty read: a leader served records before every replica that could be elected had \
         them.",
    ),
    cause(
        REWRITE,
        &[ELECTION, WAS_POLLED, NEW_COULD_FETCH],
        "Broker {new} truncated committed records, as by going back to a high watermark that \
         lagged (KIP-101).",
    ),
    candidates(
        REWRITE,
        &[OTHER_LEADER],
        "Broker {old} acknowledged before broker {new} had the records, or broker {new} truncated \
         them. The log of broker {new} tells whether it truncated.",
    ),
    candidates(
        REWRITE,
        &[HOLE],
        "The records were never stored, were removed, or are not served. A dump of the broker's \
         log at those offsets tells which.",
    ),
    cause(
        &[UnwrittenRead],
        &[CORRUPT, DISK_DAMAGED],
        "The broker serves damaged bytes from its disk under a valid batch checksum.",
    ),
    candidates(
        &[UnwrittenRead],
        &[CORRUPT],
        "The broker changed the record when it stored, rewrote or served it. A dump of its log at \
         that offset tells which.",
    ),
    cause(
        &[Duplicate],
        &[IDEMPOTENT, BOTH_POLLED, ELECTION],
        "Broker {new} did not have the producer's state, so it appended a retry again.",
    ),
    candidates(
        &[Duplicate],
        &[IDEMPOTENT, BOTH_POLLED],
        "The broker does not deduplicate by sequence number, or had lost the producer's state. A \
         run with only --nemesis drop-response tells which.",
    ),
    cause(
        &[ReplicaDivergence],
        &[EPOCHS_DIFFER],
        "A follower did not truncate the records of an old epoch that the new leader never had \
         (KIP-101).",
    ),
    cause(
        &[ReplicaDivergence],
        &[COMPACTED, ONE_LACKS_IT, LEFT_BEFORE_ABORT],
        "The other replicas removed an abort marker before that broker had fetched it, so it took \
         the aborted write for committed.",
    ),
    cause(
        &[ReplicaDivergence],
        &[COMPACTED, ONE_LACKS_IT],
        "The cleaner of one replica removed a record that compaction must keep.",
    ),
    cause(
        &[ResurrectedKey],
        &[CONSUMERS_SKIP],
        "The cleaner removed the tombstone before delete.retention.ms had passed.",
    ),
    cause(
        &[ResurrectedKey],
        &[REPLICATED, REPLICA_WAS_AWAY, AWAY_UNTIL_EXPIRY],
        "The other replicas removed the tombstone before that broker had fetched it.",
    ),
    candidates(
        &[ResurrectedKey],
        &[REPLICATED, NO_FSYNC, REPLICA_LOST_POWER],
        "That broker lost the tombstone in its power loss and could not fetch it again, or its own \
         cleaner removed it too early. The times at which each replica cleaned tell which.",
    ),
    cause(
        &[LogStartRegression],
        &[RESTART_BETWEEN],
        "The log start offset of DeleteRecords is not stored, or not read at startup.",
    ),
];

/// Wrong high watermarks, positions and responses.
const RESPONSES: &[Rule] = &[
    cause(
        &[StaleWatermark],
        &[ONLY_LSO],
        "The broker stores the last stable offset apart from the high watermark, and updates it \
         late.",
    ),
    cause(
        WATERMARK,
        &[OTHER_LEADER, KEPT, CAUGHT_UP_SOON],
        "Broker {new} responded to ListOffsets before its high watermark had caught up (KIP-207).",
    ),
    candidates(
        WATERMARK,
        &[OTHER_LEADER, KEPT],
        "Broker {new} responded before its high watermark had caught up (KIP-207), or publishes \
         its high watermark late. If it publishes late, it also shows without faults.",
    ),
    cause(
        WATERMARK,
        &[OTHER_LEADER, NEW_WAS_CUT_OFF],
        "The high watermark of broker {old} advanced without broker {new}, which could still be \
         elected.",
    ),
    cause(
        WATERMARK,
        &[OTHER_LEADER, NOT_YET_ACKNOWLEDGED],
        "Broker {old} let consumers read records before every replica that could be elected had \
         them.",
    ),
    candidates(
        WATERMARK,
        &[OTHER_LEADER],
        "Broker {new} responded before its high watermark had caught up (KIP-207), or was elected \
         without those records. Its log end offset at the election tells which.",
    ),
    cause(
        &[StaleWatermark],
        &[NO_ELECTION, POLLED_FIRST],
        "ListOffsets returns an outdated or miscalculated copy of the high watermark that bounds \
         Fetch.",
    ),
    cause(
        &[StaleWatermark],
        &[NO_ELECTION, LAGS_LONG],
        "Consumers get a copy of the high watermark that is updated only from time to time.",
    ),
    cause(
        &[StaleWatermark],
        &[REPLICATED, NO_ELECTION, FOLLOWER_CUT_OFF, NOT_YET_POLLED],
        "The leader acknowledges a batch with acks=all before the ISR has it.",
    ),
    candidates(
        &[StaleWatermark],
        &[],
        "The broker acknowledges before its high watermark covers a batch, or publishes that high \
         watermark late. If it publishes late, it also shows with one replica and no faults.",
    ),
    cause(
        &[NonmonotonicPoll],
        &[JUST_ELECTED, BACK_TO_START],
        "The new leader responded with OFFSET_OUT_OF_RANGE to an offset between its high \
         watermark and its log end.",
    ),
    cause(
        &[PollSkip],
        &[SEEKS_BY_TIME, NOT_COMPACTED],
        "A search by time returns an offset after the first record with that timestamp.",
    ),
    cause(
        &[SearchSkip],
        &[EQUAL_TIMESTAMP, POLLED_LATER],
        "A search by time returns an offset after the first record with that timestamp.",
    ),
    cause(
        &[SearchSkip],
        &[FOUND_NOTHING, BEGINNING_DELETED],
        "The search stops at a segment or batch whose matching records lie below the log start \
         offset, instead of going on to later records.",
    ),
    cause(
        &[FetchSkip],
        &[PLAIN_SEND, POLLED_LATER],
        "A Fetch response left out records that the log holds.",
    ),
    cause(
        &[IntPollSkip, PollSkip],
        &[
            COMPACTED,
            COMMITTED,
            FOLLOWS_ABORT,
            POLLED_LATER,
            SAME_EPOCH,
        ],
        "A Fetch response made the consumer take the transaction for aborted, as when Kafka lists \
         an earlier abort twice while its cleaner replaces segments.",
    ),
    candidates(
        &[IntPollSkip],
        &[COMPACTED],
        "The cleaner removed a record that it must keep, or a Fetch response left it out. A run \
         without compaction tells which.",
    ),
    cause(
        &[IntPollSkip],
        &[NOT_COMPACTED, PLAIN_SEND, WAS_POLLED],
        "A Fetch response left out a batch that the log holds.",
    ),
    cause(
        &[SequenceRefused],
        &[BEFORE_ANY_FAULT, FIRST_ATTEMPT],
        "The broker checks a batch's sequence number against a state that lacks the producer's \
         previous batch.",
    ),
    cause(
        &[SequenceRefused],
        &[LATE_PRODUCE, FIRST_ATTEMPT, FIRST_LEADER, NOTHING_DELETED],
        "A copy of a batch arrived after its transaction had ended, and the broker expects the \
         next transaction to begin with that sequence number.",
    ),
    candidates(
        &[SequenceRefused],
        &[LATE_PRODUCE],
        "The broker expects the sequence number of a batch that arrived after its transaction, \
         does not recognise a retry, had lost the producer's state, or let its first batch be \
         overtaken (KAFKA-15591). The sequence numbers in the broker's log tell which.",
    ),
    cause(
        &[SequenceRefused],
        &[
            RETRIED,
            FIRST_LEADER,
            DURING_FAULT,
            NOTHING_DELETED,
            NO_ERROR_INJECTED,
        ],
        "The broker does not recognise the retry of one of the producer's last five batches.",
    ),
    candidates(
        &[SequenceRefused],
        &[RETRIED],
        "The broker remembers too few batches to recognise a retry, had lost the producer's \
         state, or let its first batch be overtaken (KAFKA-15591). The sequence numbers in the \
         broker's log tell which.",
    ),
    cause(
        &[AnswersMixedUp],
        &[],
        "The broker does not send exactly one response to each request of a connection, in their \
         order.",
    ),
    cause(
        &[LateDelivery],
        &[BEFORE_ANY_FAULT],
        "A waiting Fetch request is not completed when the high watermark advances.",
    ),
];

/// Brokers and topics.
const RECOVERY: &[Rule] = &[
    cause(
        &[DeletedTopicReturned, SettingForgotten],
        &[AFTER_RESTART],
        "The change is not stored, or not applied when the metadata is loaded at startup.",
    ),
    cause(
        &[GoesOnAfterFailedSync],
        &[],
        "The error of fsync is logged or retried, instead of being fatal.",
    ),
    cause(
        &[BrokerUnavailable, BrokerExit],
        &[LOG_UNREADABLE, DISK_INTACT],
        "A write or an earlier recovery left a log that the broker's own recovery rejects.",
    ),
    cause(
        &[WritesBlocked],
        &[ONLY_FOLLOWER_HIT],
        "A follower that does not fetch is never removed from the ISR.",
    ),
    cause(
        &[ReaderStuck],
        &[COMPACTED],
        "The cleaner removed the last batch of the log, so no Fetch response moves a consumer \
         past its offsets (KAFKA-17076).",
    )
    .published_as("KAFKA-17076"),
    cause(
        &[NotWhole],
        &[ADDED_AND_REMOVED],
        "The controller lists a broker as both adding and removing, so the reassignment cannot \
         finish.",
    ),
    cause(
        &[NotWhole],
        &[TOO_MANY_REPLICAS],
        "Replicas are assigned to brokers that do not exist.",
    ),
    candidates(
        &[NotWhole],
        &[UNDER_REPLICATED],
        "A replica cannot catch up, is not added to the ISR, or is not running. Its log end \
         offset beside the leader's tells which.",
    ),
];
