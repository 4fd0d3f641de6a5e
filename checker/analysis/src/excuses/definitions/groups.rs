//! The excuses for the positions and committed offsets of consumer groups.

use super::Definition;

pub(super) const REBALANCE: Definition = Definition {
    name: "rebalance",
    is_harmful: false,
    what: "A member of a group skips or repeats records.",
    only_if: "The consumer had subscribed, and may have been moved between the two records: it \
              was assigned the partition, subscribed again, rolled back a transaction, or got an \
              error that reports a rebalance. Any other failed poll moves nothing. A consumer \
              that records no rebalances may have been moved between any two polls.",
    refuted_if: "Each assignment explains only one jump on each partition. If the consumer did \
                 not own the partition before, the assignment explains no jump after its first \
                 record. If the history records the consumer's rebalances and its group's \
                 commits, the consumer must have resumed at an offset that may have been \
                 committed, and may have passed only records that may have been compacted. It \
                 may resume anywhere if the record at the committed offset may have been deleted. \
                 So it may without such an offset, unless it declares `earliest`. A member \
                 that records its resets has resumed before its own first commit.",
    source: "Kafka documentation, design 4.5; consumer config `auto.offset.reset`",
    because: "a rebalance may have moved the consumer",
    events: &["{} shows the rebalance or the subscription"],
    inside: "hard-cases/resumed-at-the-committed-offset",
    outside: "hard-cases/resumed-below-the-committed-offset",
};

pub(super) const LATE_OFFSET_COMMIT: Definition = Definition {
    name: "late-offset-commit",
    is_harmful: false,
    what: "A group's offset goes back to the offset of an earlier commit.",
    only_if: "The earlier commit was [in transit](#requests-in-transit).",
    refuted_if: "The earlier commit had been fenced. A commit of a later generation fences it; \
                 in the consumer protocol (KIP-848), the later commit must come from another \
                 member. If the history records no generations, the earlier commit is fenced \
                 once another member has taken the partition over and committed. Each request \
                 in transit explains only one change of the offset, and none if OffsetFetch had \
                 already shown that it arrived.",
    source: "ILLEGAL_GENERATION; KIP-848",
    because: "an earlier commit may have arrived late",
    events: &["{} left the request in transit"],
    inside: "trials/excuses/late-offset-commit",
    outside: "hard-cases/one-late-commit-lands-three-times",
};
