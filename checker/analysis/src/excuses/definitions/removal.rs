//! The excuses for records that a broker removes on purpose.

use super::Definition;

pub(super) const RETENTION_BY_AGE: Definition = Definition {
    name: "retention-by-age",
    is_harmful: false,
    what: "A record is deleted by age.",
    only_if: "`cleanup.policy` includes `delete`, and the record and all records before it had \
              reached the age of `retention.ms` when a read first passed the record. Earlier \
              records that DeleteRecords or `retention.bytes` may delete do not count. To allow \
              for clock skew, a record may be younger by a quarter of `retention.ms`; this margin \
              is at least 1 s and at most 60 s.",
    refuted_if: "The history shows that [the record was still there](#reads-that-miss-a-record): \
                 by a later log start offset, by a later read, or because the consumer cannot \
                 pass deleted records. A deletion explains only the beginning of a log, and never \
                 a read that had ended before the record was due.",
    source: "Topic config `retention.ms`, which `UnifiedLog.deleteOldSegments` applies last",
    because: "retention deleted it by age",
    events: &["{} sent the record", "{} showed the deletion"],
    inside: "hard-cases/retention-by-age",
    outside: "hard-cases/retention-too-young",
};

pub(super) const RETENTION_BY_CLOCK: Definition = Definition {
    name: "retention-by-a-wrong-clock",
    is_harmful: false,
    what: "A record is deleted early, by a wrong clock.",
    only_if: "`retention.ms` is limited, and a fault changed the clock of a broker that may have \
              led the partition. The record was sent before that fault ended, and was found \
              missing after the fault began. If the fault records its `skew`, the skew was large \
              enough to make the record expire. A fault that sets a producer's clock back counts \
              too.",
    refuted_if: "After the fault, its brokers reported log start offsets that do not exceed the \
                 record's offset; so one fault explains only what was deleted by its end. This \
                 does not apply if the fault gave records timestamps in the past. The excuse also \
                 falls if [the record was still there](#reads-that-miss-a-record).",
    source: "Topic config `retention.ms`, which a broker measures by its time of day",
    because: "retention deleted it by a wrong clock",
    events: &[
        "{} sent the record",
        "{} showed the deletion",
        "{} changed the clock",
    ],
    inside: "hard-cases/clock-jump-expires-records",
    outside: "hard-cases/deleted-before-the-clock-fault",
};

pub(super) const RETENTION_BY_SIZE: Definition = Definition {
    name: "retention-by-size",
    is_harmful: false,
    what: "A record is deleted by size.",
    only_if: "`cleanup.policy` includes `delete`, and the later records, including uncommitted \
              records, may have added up to `retention.bytes`. The checker assumes that every \
              record has the workload's largest `size`, or `max.message.bytes` if the history \
              names no size.",
    refuted_if: "The history shows that [the record was still there](#reads-that-miss-a-record). \
                 Records that were sent after the read do not count towards the limit.",
    source: "Topic config `retention.bytes`",
    because: "retention deleted it by size",
    events: &["{} sent the record", "{} showed the deletion"],
    inside: "hard-cases/retention-by-size",
    outside: "hard-cases/retention-leaves-too-little",
};

pub(super) const REQUEST: Definition = Definition {
    name: "delete-records",
    is_harmful: false,
    what: "A record is deleted on request.",
    only_if: "The record is below the offset of a DeleteRecords request for its partition. The \
              request was sent before the record was found missing, and did not fail. If the \
              history lacks the request's offset, the request covers all records that were \
              sent before it completed, up to the log start offset.",
    refuted_if: "The request had not been acknowledged, and the log start offsets that leaders \
                 reported afterwards show that [the record was still \
                 there](#reads-that-miss-a-record). A later read refutes it too. Where only \
                 requests delete records, a consumer must go on at an offset that was requested \
                 or reported as the log start offset, unless an election overlaps its read. A \
                 request deletes no record that was sent after its acknowledgement.",
    source: "KIP-107",
    because: "a client requested its deletion",
    events: &["{} was the request", "{} showed the deletion"],
    inside: "hard-cases/deleted-as-requested",
    outside: "hard-cases/deleted-beyond-the-request",
};

pub(super) const COMPACTION: Definition = Definition {
    name: "compaction",
    is_harmful: false,
    what: "A record is compacted.",
    only_if: "[A later record with the same key](workloads.md#compacted-topics) had been sent, \
              and three quarters of `min.compaction.lag.ms` had passed by some broker's clock.",
    refuted_if: "The later record was aborted, or was not yet stable: after the read, the leader \
                 reported a last stable offset that does not cover it (KAFKA-13194). If its \
                 offset is unknown, it needs an offset above the missing record at which no other \
                 record was polled. The excuse also falls if [the same replica served the record \
                 later](#reads-that-miss-a-record). One record may replace all earlier records \
                 with its key.",
    source: "Kafka documentation, design 4.8",
    because: "compaction removed it",
    events: &["{} sent a later record with its key"],
    inside: "hard-cases/compacted-by-its-key",
    outside: "hard-cases/compacted-by-another-key",
};

pub(super) const TOMBSTONE_EXPIRY: Definition = Definition {
    name: "tombstone-expiry",
    is_harmful: false,
    what: "A tombstone is removed.",
    only_if: "By some broker's clock, three quarters of `delete.retention.ms` had passed since \
              the tombstone was sent. If a clock fault does not record its `skew`, the checker \
              assumes that the clock may have jumped by any amount.",
    refuted_if: "After the read, the leader reported a last stable offset that does not cover the \
                 tombstone, or [the same replica served the \
                 tombstone](#reads-that-miss-a-record). If the read returned an older value of \
                 the key, the finding can also be a `resurrected-key`.",
    source: "Topic config `delete.retention.ms`",
    because: "it was a tombstone, and had expired",
    events: &["{} sent the record"],
    inside: "hard-cases/tombstone-expired",
    outside: "hard-cases/tombstone-gone-before-the-clock-fault",
};

pub(super) const STABLE_LOG_START: Definition = Definition {
    name: "last-stable-offset-at-log-start",
    is_harmful: false,
    what: "The last stable offset decreases.",
    only_if: "A deletion had raised the last stable offset to the log start offset. The lower \
              value comes from a later leader, and still covers every record that was stable \
              before the deletion.",
    refuted_if: "The lower value comes from the same leader, or an earlier last stable offset \
                 that was not a log start offset is above it. So a deletion explains only the \
                 part of the decrease that it had added.",
    source: "`UnifiedLog.maybeIncrementFirstUnstableOffset`",
    because: "the earlier last stable offset was only the log start offset",
    events: &["{} reported it"],
    inside: "hard-cases/lso-falls-with-the-log-start",
    outside: "hard-cases/lso-falls-below-a-stable-record",
};

pub(super) const LOG_START_IN_CRASH: Definition = Definition {
    name: "log-start-lost-in-a-crash",
    is_harmful: true,
    what: "Deleted records come back on a broker that crashed.",
    only_if: "The broker [crashed](#crashes) after the deletion and before the response that \
              showed the records again. Kafka checkpoints the log start offset only from time \
              to time.",
    refuted_if: "The broker reported a higher log start offset after the crash. So one crash \
                 explains only one decrease.",
    source: "KIP-107",
    because: "the broker crashed, and may not have stored the log start offset",
    events: &["{} hit it"],
    inside: "hard-cases/fault-named-kill-partition-leader",
    outside: "hard-cases/deleted-back-after-stop",
};

pub(super) const LOG_START_OF_NEW_LEADER: Definition = Definition {
    name: "log-start-of-a-new-leader",
    is_harmful: true,
    what: "Deleted records come back on a new leader.",
    only_if: "[An election](#elections) between the deletion and the response made another broker \
              the leader. Kafka's DeleteRecords waits only for the replicas that are alive.",
    refuted_if: "That broker had reported a higher log start offset itself, in this or any \
                 earlier term. So one election explains only one decrease. A report from an \
                 earlier term does not count if the broker may have begun its log anew since: in \
                 a reassignment, or by a truncation that `min.insync.replicas=1` or an unclean \
                 election allows.",
    source: "KIP-107",
    because: "another broker became the leader, and may have missed the deletion",
    events: &["{} showed the old leader", "{} showed the new leader"],
    inside: "hard-cases/deleted-back-on-another-leader",
    outside: "hard-cases/delete-records-ignored",
};
