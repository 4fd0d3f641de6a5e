//! The excuses for fenced producers, and for transactions that are not atomic.

use super::Definition;

pub(super) const FENCING: Definition = Definition {
    name: "fencing",
    is_harmful: false,
    what: "A producer is fenced.",
    only_if: "Another process may have initialised the same transactional id after this \
              producer, or such an InitProducerId request was in transit, or the transaction \
              had lasted for at least half of its timeout. Half is enough because clocks may \
              drift.",
    refuted_if: "The producer committed a transaction that began after the other process's \
                 initialisation had ended. A transaction that a late request may have opened is \
                 no older than the producer's last committed transaction. Each InitProducerId \
                 request in transit fences only one producer. If its client did not count such \
                 requests, the checker assumes a retry every 100 ms.",
    source: "KIP-98, KIP-360",
    because: "the producer may have had a successor, or its transaction may have timed out",
    events: &["{} may have caused the fencing"],
    inside: "hard-cases/fenced-near-the-timeout",
    outside: "hard-cases/fenced-long-before-the-timeout",
};

pub(super) const TIMEOUT_BY_CLOCK: Definition = Definition {
    name: "timeout-by-a-wrong-clock",
    is_harmful: false,
    what: "A transaction times out early or late.",
    only_if: "A fault changed a broker's clock while the producer, or a transaction on the \
              partition, was active. If the fault records its `skew`, the skew was large \
              enough to explain the timeout. Any broker's clock counts, because the history \
              does not say which broker is the coordinator.",
    refuted_if: "The fault ended before the fenced transaction began, and the producer had \
                 committed its previous transaction. Such a fault still explains \
                 INVALID_PRODUCER_ID_MAPPING, because an idle transactional id expires. A hanging \
                 transaction is not explained by a fault during which only committed transactions \
                 were open. One fault explains the timeouts of all transactions that it overlaps.",
    source: "Producer config `transaction.timeout.ms`, which a coordinator measures by its \
             time of day",
    because: "the coordinator's clock may have been wrong",
    events: &["{} changed a clock"],
    inside: "hard-cases/fenced-during-a-clock-fault",
    outside: "hard-cases/fenced-before-a-clock-fault",
};

pub(super) const LATE_ABORT: Definition = Definition {
    name: "late-abort",
    is_harmful: true,
    what: "A committed transaction's records or offsets are missing.",
    only_if: "The profile is `txn`, the transaction version is below 2, and an earlier \
              **abort** of the same producer epoch was [in transit](#requests-in-transit). In \
              each partition, the late abort may hide the transaction's records before the \
              abort marker, but no record after the marker.",
    refuted_if: "The transaction has another producer epoch, which fences the request. The \
                 request is known to have arrived, because a fault dropped its response while no \
                 other fault was in effect. A consumer had polled the missing record. No offset \
                 is free for a marker between a hidden record and a visible one. Each request \
                 ends one transaction, or one part of it, so a transaction uses up a request for \
                 each of its parts that must have ended late. If any of several transactions \
                 would explain a finding, none of them uses up a request for it.",
    source: "KAFKA-17754, KIP-890",
    because: "the abort of an earlier transaction may have arrived late",
    events: &[
        "{} left the request in transit",
        "{} is the transaction that it ended",
    ],
    inside: "trials/excuses/v1-late-abort-tears-next",
    outside: "hard-cases/late-abort-hides-only-the-tail",
};

pub(super) const LATE_COMMIT: Definition = Definition {
    name: "late-commit",
    is_harmful: true,
    what: "An aborted or open transaction's records or offsets are visible.",
    only_if: "The profile is `txn`, the transaction version is below 2, and an earlier \
              **commit** of the same producer epoch was [in transit](#requests-in-transit). \
              The late commit may expose only the records before the commit marker. A late \
              TxnOffsetCommit request may also add its offsets to a later transaction.",
    refuted_if: "The transaction has another producer epoch, the request is known to have \
                 arrived, no offset is free for its marker, or other transactions have used it \
                 up, all as for `late-abort`. A late TxnOffsetCommit request explains only the \
                 offsets of its own transaction, and none if no later transaction of that epoch \
                 may have committed.",
    source: "KAFKA-17754, KIP-890",
    because: "a request of an earlier transaction may have arrived late",
    events: &[
        "{} left the request in transit",
        "{} is the transaction that it ended",
    ],
    inside: "trials/excuses/v1-late-commit-shows-next",
    outside: "trials/excuses/v1-retried-abort-visible",
};

pub(super) const READ_UNCOMMITTED: Definition = Definition {
    name: "read-uncommitted",
    is_harmful: true,
    what: "An aborted or open transaction's record is read.",
    only_if: "The consumers use `read_uncommitted`, and the record was sent in a transaction. \
              The history need not show any fault.",
    refuted_if: "Nothing refutes it, and it is never used up. Such consumers get every record \
                 below the high watermark, and any record of a transaction may have been stored, \
                 however the transaction ended. A single fetch that asked for `read_committed` \
                 is judged by that level, and is not excused.",
    source: "Consumer config `isolation.level`",
    because: "consumers used read_uncommitted",
    events: &[],
    inside: "hard-cases/ru-aborted-group",
    outside: "hard-cases/g1a-plain-send-read-uncommitted",
};
