//! The excuses for the positions and committed offsets of consumer groups.

use super::Definition;

pub(super) const REBALANCE: Definition = Definition {
    name: "rebalance",
    is_harmful: false,
    what: "A member of a group skips or repeats records.",
    only_if: "The consumer had subscribed, and a rebalance may have moved its position between \
              the two polls. If the history records the consumer's rebalances and its group's \
              commits, the consumer must have resumed at an offset that may have been \
              committed, unless the record at the committed offset may have been deleted or \
              compacted.",
    refuted_if: "",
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
    only_if: "The earlier commit was [in transit](#requests-in-transit), and had not been \
              fenced. A commit of a later generation fences the earlier commit; in the \
              consumer protocol (KIP-848), the later commit must come from another member. If \
              the history records no generations, the earlier commit is fenced once another \
              member has taken the partition over and committed. Each request in transit \
              explains only one decrease.",
    refuted_if: "",
    source: "ILLEGAL_GENERATION; KIP-848",
    because: "an earlier commit may have arrived late",
    events: &["{} left the request in transit"],
    inside: "trials/excuses/late-offset-commit",
    outside: "hard-cases/one-late-commit-lands-three-times",
};
