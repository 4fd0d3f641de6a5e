//! The causes of wrong high watermarks, positions and responses.

use checker_analysis::Kind::*;

use super::super::Rule;
use super::super::conditions::*;
use super::{WATERMARK, candidates, cause, invariant};

pub const RULES: &[Rule] = &[
    cause(
        "late-last-stable-offset",
        &[StaleWatermark],
        &[ONLY_LSO],
        "The broker stores the last stable offset apart from the high watermark, and updates it \
         late.",
    ),
    cause(
        "offsets-before-catching-up",
        WATERMARK,
        &[OTHER_LEADER, KEPT, CAUGHT_UP_SOON],
        "Broker {new} responded to ListOffsets before its high watermark had caught up (KIP-207).",
    ),
    cause(
        "dirty-read",
        WATERMARK,
        &[OTHER_LEADER, NOT_YET_ACKNOWLEDGED],
        "Broker {old} let consumers read records before every replica that could be elected had \
         them.",
    ),
    candidates(
        "new-leader-behind-or-incomplete",
        WATERMARK,
        &[OTHER_LEADER],
        "Broker {new} responded before its high watermark had caught up (KIP-207), or was elected \
         without those records. Its log end offset at the election tells which.",
    ),
    cause(
        "list-offsets-outdated",
        &[StaleWatermark],
        &[NO_ELECTION, POLLED_FIRST],
        "ListOffsets returns an outdated or miscalculated copy of the high watermark that bounds \
         Fetch.",
    ),
    cause(
        "watermark-updated-periodically",
        &[StaleWatermark],
        &[NO_ELECTION, LAGS_LONG],
        "Consumers get a copy of the high watermark that is updated only from time to time.",
    ),
    cause(
        "acknowledged-before-replication",
        &[StaleWatermark],
        &[REPLICATED, NO_ELECTION, FOLLOWER_CUT_OFF, NOT_YET_POLLED],
        "The leader acknowledges a batch with acks=all before the ISR has it.",
    ),
    candidates(
        "early-acknowledgement-or-late-watermark",
        &[StaleWatermark],
        &[],
        "The broker acknowledges before its high watermark covers a batch, or publishes that high \
         watermark late. If it publishes late, it also shows with one replica and no faults.",
    ),
    cause(
        "out-of-range-below-log-end",
        &[NonmonotonicPoll],
        &[JUST_ELECTED, BACK_TO_START],
        "The new leader responded with OFFSET_OUT_OF_RANGE to an offset between its high \
         watermark and its log end.",
    ),
    invariant(
        "search-stops-below-log-start",
        &[SearchSkip],
        &[FOUND_NOTHING, BEGINNING_DELETED],
        "The search stops at a segment or batch whose matching records lie below the log start \
         offset, instead of going on to later records.",
    )
    .distinguished_by(&[LATER_TIMESTAMP]),
    invariant(
        "abort-listed-twice",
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
    )
    .distinguished_by(&[CLEANER_UNSUSPECTED]),
    candidates(
        "cleaner-or-fetch",
        &[IntPollSkip],
        &[COMPACTED],
        "The cleaner removed a record that it must keep, or a Fetch response left it out. A run \
         without compaction tells which.",
    ),
    cause(
        "fetch-omits-batch",
        &[IntPollSkip],
        &[NOT_COMPACTED, PLAIN_SEND, WAS_POLLED],
        "A Fetch response left out a batch that the log holds.",
    ),
    cause(
        "late-produce",
        &[SequenceRefused],
        &[LATE_PRODUCE, FIRST_ATTEMPT, FIRST_LEADER, NOTHING_DELETED],
        "A copy of a batch arrived after its transaction had ended, and the broker expects the \
         next transaction to begin with that sequence number.",
    ),
    candidates(
        "sequence-refused-after-late-produce",
        &[SequenceRefused],
        &[LATE_PRODUCE],
        "The broker expects the sequence number of a batch that arrived after its transaction, \
         does not recognise a retry, had lost the producer's state, or let its first batch be \
         overtaken (KAFKA-15591). The sequence numbers in the broker's log tell which.",
    )
    .counted_as_invariant(),
    candidates(
        "retry-refused",
        &[SequenceRefused],
        &[RETRIED],
        "The broker remembers too few batches to recognise a retry, had lost the producer's \
         state, or let its first batch be overtaken (KAFKA-15591). The sequence numbers in the \
         broker's log tell which.",
    ),
    cause(
        "responses-out-of-order",
        &[AnswersMixedUp],
        &[],
        "The broker does not send exactly one response to each request of a connection, in their \
         order.",
    ),
];
