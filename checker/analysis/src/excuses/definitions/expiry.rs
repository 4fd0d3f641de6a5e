//! The excuses for state that a broker was told to forget.

use super::Definition;

pub(super) const OFFSET: Definition = Definition {
    name: "offset-expiry",
    is_harmful: false,
    what: "A group's committed offset is gone, and its members reset their positions.",
    only_if: "The group's last successful commit for the partition began at least \
              `offsets.retention.minutes` before the offset was found missing. The error of a \
              wrong clock counts towards that time. In a classic group that has had members, the \
              time counts from the last commit of a member.",
    refuted_if: "The offset is younger, or the group has a lower offset instead of none. A \
                 classic group must also have been empty for that long, so commits with a \
                 `generation` refute the excuse if they leave no such gap and every `subscribe` \
                 of the group names the topic. A group of the consumer protocol may lose an old \
                 offset as soon as it is empty, which a history cannot rule out.",
    source: "Broker config `offsets.retention.minutes`; KIP-211, KIP-496; \
             `offsetExpirationCondition` of `ClassicGroup` and `ConsumerGroup`",
    because: "the group's offset may have expired",
    events: &["its retention counts from {}"],
    inside: "hard-cases/offset-expires-as-configured",
    outside: "hard-cases/offset-expires-too-early",
};

pub(super) const TRANSACTIONAL_ID: Definition = Definition {
    name: "transactional-id-expiry",
    is_harmful: false,
    what: "A producer gets INVALID_PRODUCER_ID_MAPPING.",
    only_if: "The producer's last committed transaction, or else its initialisation, began at \
              least `transactional.id.expiration.ms` before the error.",
    refuted_if: "The id is younger, or the error is another one.",
    source: "Broker config `transactional.id.expiration.ms`",
    because: "the transactional id may have expired",
    events: &["{} last used it"],
    inside: "hard-cases/transactional-id-expires-as-configured",
    outside: "hard-cases/transactional-id-expires-too-early",
};

pub(super) const PRODUCER: Definition = Definition {
    name: "producer-expiry",
    is_harmful: true,
    what: "An idempotent producer's message is duplicated.",
    only_if: "The send lasted for at least `producer.id.expiration.ms`, so the leader may have \
              forgotten the producer before a retry. A send that did not succeed counts until its \
              last copy was polled.",
    refuted_if: "The message was sent in a transaction, during which a producer does not expire. \
                 Each such period explains only one further copy.",
    source: "Broker config `producer.id.expiration.ms`",
    because: "its producer id may have expired before the retry",
    events: &["{} was that send"],
    inside: "hard-cases/duplicate-after-its-producer-expired",
    outside: "hard-cases/duplicate-before-its-producer-expires",
};
