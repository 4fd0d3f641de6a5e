//! The excuses for duplicated and reordered messages.

use super::Definition;

pub(super) const NOT_IDEMPOTENT: Definition = Definition {
    name: "not-idempotent",
    is_harmful: true,
    what: "A message is duplicated or reordered.",
    only_if: "The producer is not idempotent. The history need not show any fault or retry.",
    refuted_if: "",
    source: "KIP-98",
    because: "its producer was not idempotent",
    events: &[],
    inside: "hard-cases/duplicate-without-idempotence",
    outside: "hard-cases/duplicate-within-an-epoch",
};

pub(super) const EPOCH_BUMP: Definition = Definition {
    name: "epoch-bump",
    is_harmful: true,
    what: "An idempotent producer's message is duplicated under a new epoch.",
    only_if: "The producer bumped its epoch during the send, so no broker could recognise the \
              retry.",
    refuted_if: "",
    source: "KIP-360",
    because: "its producer bumped its epoch, so no broker could recognise the retry",
    events: &["{} was that send"],
    inside: "hard-cases/duplicate-after-an-epoch-bump",
    outside: "hard-cases/duplicate-within-an-epoch",
};

pub(super) const FORGOTTEN_PRODUCER: Definition = Definition {
    name: "forgotten-producer",
    is_harmful: true,
    what: "An idempotent producer's message is duplicated on a new leader.",
    only_if: "During the send, the first copy of the message was deleted, and another broker \
              became the leader. The new leader may have restarted its log at the log start \
              offset, without producer state. The checker accepts this if, during the send, a \
              fault hit that broker or the network, or the partition was being reassigned. In \
              a history that says nothing about faults, a deletion by retention is enough.",
    refuted_if: "",
    source: "`UnifiedLog.truncateFullyAndStartAt`",
    because: "the first copy was deleted, and the new leader never had it",
    events: &[
        "{} showed the deletion",
        "{} showed the new leader",
        "{} may have kept the first copy from it",
    ],
    inside: "hard-cases/duplicate-on-a-returning-follower",
    outside: "hard-cases/duplicate-long-after-a-move",
};
