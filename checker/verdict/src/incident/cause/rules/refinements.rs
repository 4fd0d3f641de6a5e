//! Narrower causes for incidents to which a rule about symptoms applies too.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{MISSED_ABORT_MARKER, OVERTAKEN_FIRST_BATCH, cause, invariant};

pub const RULES: &[Rule] = &[
    invariant(
        "emptied-log-rewound",
        &[
            InconsistentOffsets,
            StaleWatermark,
            WatermarkRegression,
            VisibleAboveWatermark,
        ],
        &[LOG_WAS_EMPTIED, RESTART_BETWEEN, DISK_INTACT],
        "A replica without records lost its log start offset in a restart, and truncated to an \
         old high watermark. As the leader, it then gave out the deleted offsets again.",
    ),
    invariant(
        "replica-missed-marker",
        &[G1a],
        &[ABORTED, COMPACTED, HIDDEN_AT_FIRST, AWAY_SINCE_TRANSACTION],
        MISSED_ABORT_MARKER,
    ),
    invariant(
        "replica-missed-tombstone",
        &[ResurrectedKey],
        &[REPLICATED, NO_FSYNC, REPLICA_LOST_POWER, AWAY_UNTIL_EXPIRY],
        "That broker lost the tombstone in its power loss, or had not fetched it yet. The other \
         replicas removed it before that broker was back.",
    ),
    invariant(
        "overtaken-first-batch",
        &[TornTransaction],
        &[
            COMMITTED,
            NO_OFFSET_BEFORE_LATER_ONE,
            SEND_MET_FAULT,
            UNKNOWN_PRODUCER,
        ],
        OVERTAKEN_FIRST_BATCH,
    )
    .published_as("KAFKA-15591"),
    invariant(
        "search-stops-in-cleaned-segment",
        &[SearchSkip],
        &[FOUND_NOTHING, COMPACTED, NO_BEGINNING_DELETED],
        "The search stops at a segment whose matching records the cleaner has removed, instead of \
         going on to later records.",
    )
    .distinguished_by(&[LATER_TIMESTAMP]),
    cause(
        "producer-state-lost-in-election",
        &[Duplicate],
        &[IDEMPOTENT, BOTH_POLLED, JUST_ELECTED],
        "The new leader did not have the producer's state, so it appended a retry again.",
    ),
];
