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
    refuted_if: "",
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
    only_if: "A leader of the partition [crashed](#crashes) after the message was sent and \
              before it was found missing. The leader epoch changed, and no consumer polled \
              the message. Either the partition has one replica, or the crash was of a kind \
              that loses unsynced writes.",
    refuted_if: "",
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
    refuted_if: "",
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
    refuted_if: "",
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
    only_if: "The profile is `one-copy`. A leader of the partition [crashed](#crashes) after \
              the write and before the write was found missing, and the leader epoch changed. \
              The loss left no hole in the log, and changed no record. For committed offsets \
              and transactions, a crash of any broker counts, because any broker may be the \
              coordinator.",
    refuted_if: "",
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
    only_if: "`unclean.leader.election.enable` is set, and the profile is `acks1` or \
              `one-copy`. The partition had [an election](#elections) after the write and \
              before the write was found missing. A history does not show the elections of \
              coordinators, so the setting alone excuses the loss of a coordinator's state.",
    refuted_if: "",
    source: "Topic config `unclean.leader.election.enable`",
    because: "a replica outside the ISR may have been elected",
    events: &["{} showed the old leader", "{} showed the new leader"],
    inside: "hard-cases/one-copy-lost-in-an-unclean-election",
    outside: "hard-cases/one-copy-lost-in-a-stop",
};
