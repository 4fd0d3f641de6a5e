//! The excuses for messages that too few replicas had.

use super::Definition;

pub(super) const UNREPLICATED: Definition = Definition {
    name: "unreplicated",
    is_harmful: true,
    what: "A message with acks=1 is lost, and its offset is reused.",
    only_if: "[An election](#elections), even a graceful handover, gave the partition another \
              leader. The election ended after the send began, and began before the message \
              was found missing. The old leader's high watermark had not covered the message, \
              no client read it, and its loss left no hole in the log.",
    refuted_if: "The old leader was [down or paused](#outages) throughout the send, or had \
                 stepped down before it. Or the broker that acknowledged the message was not one \
                 that this election deposed. Or [the rest of the log](#truncations) shows that \
                 this election did not remove the message. One election explains the loss of one \
                 suffix of the old leader's log.",
    source: "Producer config `acks`",
    because: "only its leader had it, and another broker took over",
    events: &["{} showed the old leader", "{} showed the new leader"],
    inside: "hard-cases/acks1-lost-before-its-commit",
    outside: "hard-cases/acks1-lost-after-the-last-election",
};

pub(super) const UNSYNCED: Definition = Definition {
    name: "unsynced",
    is_harmful: true,
    what: "A message with acks=1 is lost in a crash.",
    only_if: "A leader of the partition [crashed](#crashes) after the message was sent and before \
              it was found missing. The leader epoch changed after the crash, and no consumer \
              polled the message. Either the partition has one replica, or the crash was of a \
              kind that loses unsynced writes.",
    refuted_if: "The broker was already [down](#outages) when the send began, or [the rest of the \
                 log](#truncations) shows that this crash did not remove the message. A kill does \
                 not explain the loss of a message that a high watermark had covered, and with \
                 `durability = \"shared\"` no crash does. One crash explains the loss of one \
                 suffix of the log.",
    source: "Topic config `flush.messages`",
    because: "its leader crashed, and may not have synced it",
    events: &["{} hit the leader"],
    inside: "hard-cases/acks1-one-replica-lost-with-power",
    outside: "hard-cases/acks1-another-broker-killed",
};

pub(super) const MOVE_OF_ONLY_REPLICA: Definition = Definition {
    name: "move-of-the-only-replica",
    is_harmful: true,
    what: "A message with acks=1 is lost, although its partition has one replica.",
    only_if: "The partition was being reassigned after the message was sent and before it was \
              found missing. During the reassignment the partition had a second replica, which \
              took over as leader.",
    refuted_if: "The old leader's high watermark had covered the message, or that leader had \
                 stepped down before the send. Or [the rest of the log](#truncations) shows that \
                 this move did not remove the message. One move explains the loss of one suffix \
                 of the log.",
    source: "KIP-455",
    because: "only its leader had it, and a new replica took over",
    events: &["{} moved the partition", "{} showed the new leader"],
    inside: "hard-cases/acks1-one-replica-lost-in-its-move",
    outside: "hard-cases/acks1-lost-between-two-moves",
};

pub(super) const NO_ACKNOWLEDGEMENT: Definition = Definition {
    name: "acks-0",
    is_harmful: true,
    what: "A message with acks=0 is lost.",
    only_if: "No consumer polled the message. The history need not show any fault or election.",
    refuted_if: "Only a read of the message refutes it, because nothing else shows that the \
                 request reached a broker. It explains any number of losses.",
    source: "Producer config `acks`",
    because: "its producer did not wait for an acknowledgement",
    events: &[],
    inside: "hard-cases/acks0-skips-what-was-lost",
    outside: "hard-cases/acks0-polled-and-replaced",
};

pub(super) const ONLY_COPY: Definition = Definition {
    name: "only-copy",
    is_harmful: true,
    what: "Committed records, offsets or transactions are lost.",
    only_if: "The profile is `one-copy`. A leader of the partition [crashed](#crashes) after the \
              write and before the write was found missing, and the leader epoch changed after \
              the crash. The loss left no hole in the log, and changed no record. For committed \
              offsets and transactions, a crash of any broker counts, because any broker may be \
              the coordinator.",
    refuted_if: "The run declares `durability = \"shared\"`, or the broker was already \
                 [down](#outages) when the send began, or [the rest of the log](#truncations) \
                 shows that this crash did not remove the message. One crash explains the loss of \
                 one suffix of each log. A history does not show the ISR, so it cannot prove that \
                 there was a second copy.",
    source: "KIP-966",
    because: "the only broker that had it may have crashed",
    events: &["{} hit that broker"],
    inside: "hard-cases/one-copy-lost-with-power",
    outside: "hard-cases/one-copy-offset-lost-before-the-crash",
};

pub(super) const UNCLEAN_ELECTION: Definition = Definition {
    name: "unclean-election",
    is_harmful: true,
    what: "Committed records are lost without a crash.",
    only_if: "The profile is `acks1` or `one-copy`. The partition had [an election](#elections) \
              after the write and before the write was found missing, while \
              `unclean.leader.election.enable` [was set](#settings-that-change). Under `acks1`, \
              no consumer polled the record. A history does not show the elections of \
              coordinators, so the brokers' setting and any earlier fault excuse the loss of a \
              coordinator's state.",
    refuted_if: "The run declares `durability = \"shared\"`. Or the history records its faults, \
                 and none that could make the ISR unavailable was in effect during the old \
                 leader's term. Or the old leader was [down or paused](#outages) throughout the \
                 send, or [the rest of the log](#truncations) shows that this election did not \
                 remove the record. One election explains the loss of one suffix of the log.",
    source: "Topic config `unclean.leader.election.enable`",
    because: "a replica outside the ISR may have been elected",
    events: &["{} showed the old leader", "{} showed the new leader"],
    inside: "hard-cases/one-copy-lost-in-an-unclean-election",
    outside: "hard-cases/one-copy-lost-in-a-stop",
};
