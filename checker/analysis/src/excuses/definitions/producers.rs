//! The excuses for duplicated and reordered messages.

use super::Definition;

pub(super) const NOT_IDEMPOTENT: Definition = Definition {
    name: "not-idempotent",
    is_harmful: true,
    what: "A message is duplicated or reordered.",
    only_if: "The producer is not idempotent, and may have retried the send or left its request \
              in transit. Not all clients say when they retry, so the history need not show a \
              fault.",
    refuted_if: "No retry puts a send before a message that was acknowledged before that send \
                 began. A send [says that it was not retried](history-format.md#further-fields), \
                 and no fault of requests was in effect. A send that does not say was not retried \
                 if it succeeded within 50 ms, during no fault and no [election](#elections) of \
                 its partition. If the history says nothing about faults, such a send may still \
                 have been retried at once, but no copy can follow the message of a later send. A \
                 send that may have been retried explains any number of copies.",
    source: "KIP-98",
    because: "its producer was not idempotent",
    events: &["{} was that send", "{} may have caused a retry"],
    inside: "hard-cases/duplicate-without-idempotence",
    outside: "hard-cases/duplicate-of-a-quick-send",
};

pub(super) const EPOCH_BUMP: Definition = Definition {
    name: "epoch-bump",
    is_harmful: true,
    what: "An idempotent producer's message is duplicated under a new epoch.",
    only_if: "The producer bumped its epoch during the send, so no broker could recognise the \
              retry.",
    refuted_if: "The message was acknowledged, and a copy follows the message of a send that \
                 began afterwards. A broker that has stored the new epoch's copy refuses the old \
                 epoch's. A history does not count the bumps, so they explain any number of \
                 copies.",
    source: "KIP-360",
    because: "its producer bumped its epoch, so no broker could recognise the retry",
    events: &["{} was that send"],
    inside: "hard-cases/duplicate-after-an-epoch-bump",
    outside: "hard-cases/duplicate-within-an-epoch",
};

pub(super) const FORGOTTEN_PRODUCER: Definition = Definition {
    name: "forgotten-producer",
    is_harmful: true,
    what: "An idempotent producer's message is duplicated on a new or restarted leader.",
    only_if: "During the send, the first copy of the message was deleted, and another broker \
              became the leader. The new leader may have restarted its log at the log start \
              offset, without producer state. The checker accepts this if, during the send, a \
              fault hit that broker or the network, or the partition was being reassigned. In \
              a history that says nothing about faults, a deletion by retention is enough. \
              A leader that restarts after the deletion forgets the producer too, because it \
              rebuilds that state from its log.",
    refuted_if: "Each change or restart of the leader explains only one further copy, and only if \
                 the previous copy had been deleted.",
    source: "`UnifiedLog.truncateFullyAndStartAt`; `ProducerStateManager.truncateAndReload`",
    because: "the first copy was deleted, and the new leader never had it",
    events: &[
        "{} showed the deletion",
        "{} showed the new leader",
        "{} may have kept the first copy from it",
    ],
    inside: "hard-cases/duplicate-on-a-returning-follower",
    outside: "hard-cases/duplicate-long-after-a-move",
};
