//! What a history can lack to decide whether a finding is excused.

/// Why something could not be judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Lack {
    /// The topic's retention settings.
    RetentionSettings,
    /// `delete.retention.ms`.
    TombstoneRetention,
    /// The settings of compaction after a `change-topic`.
    ChangedCompaction,
    /// Times in nanoseconds.
    Times,
    /// A log start offset after the message was missed.
    LogStart,
    /// The log start offset that a consumer was told, where a leader contradicts itself about it.
    UnstableLogStart,
    /// A leader epoch after the finding.
    LeaderEpochs,
    /// The run's faults.
    Faults,
    /// What a fault with an unknown name does.
    FaultEffect,
    /// The record keys of a compacted topic.
    RecordKeys,
    /// What some polls returned.
    PollResults,
    /// A read of the message's offset. This makes a run `stalled`, as `unseen`.
    Read,
    /// The same below a log start offset that nothing explains, which is `wrong-log-start`.
    ReadBelowLogStart,
    /// One order of each list, which the search for missed writes needs.
    VersionOrder,
    /// An end of that search within its limit.
    SmallerComponents,
}

/// The texts of one [`Lack`].
struct Texts {
    name: &'static str,
    because: &'static str,
    remedy: &'static str,
}

impl Lack {
    /// Every one.
    pub const ALL: &[Lack] = &[
        Lack::RetentionSettings,
        Lack::TombstoneRetention,
        Lack::ChangedCompaction,
        Lack::Times,
        Lack::LogStart,
        Lack::UnstableLogStart,
        Lack::LeaderEpochs,
        Lack::Faults,
        Lack::FaultEffect,
        Lack::RecordKeys,
        Lack::PollResults,
        Lack::Read,
        Lack::ReadBelowLogStart,
        Lack::VersionOrder,
        Lack::SmallerComponents,
    ];

    fn texts(self) -> Texts {
        match self {
            Lack::RetentionSettings => Texts {
                name: "retention-settings",
                because: "the log start offset moved, and the topic's retention is unknown",
                remedy: "record retention.ms, retention.bytes and cleanup.policy as \
                         `topic-config`, or set them with the harness's --topic-config",
            },
            Lack::TombstoneRetention => Texts {
                name: "tombstone-retention",
                because: "tombstones are missing, and it is unknown for how long they must stay",
                remedy: "record delete.retention.ms in `topic-config`",
            },
            Lack::ChangedCompaction => Texts {
                name: "changed-compaction",
                because: "a `change-topic` had changed how the topic is compacted",
                remedy: "set the cleanup policy and its limits before the run",
            },
            Lack::Times => Texts {
                name: "times",
                because: "records may have expired, and the history's times are missing, negative \
                          or too close together to be nanoseconds",
                remedy: "record each event's `time` in nanoseconds",
            },
            Lack::LogStart => Texts {
                name: "log-start",
                because: "records may have been deleted, but no later response shows the deletion",
                remedy: "record `list-offsets` with `log-start` until the end of the run",
            },
            Lack::UnstableLogStart => Texts {
                name: "unstable-log-start",
                because: "a consumer went on at the log start offset, and a leader reported a log \
                          start offset that it later took back",
                remedy: "correct the broker's response to ListOffsets for the earliest offset",
            },
            Lack::LeaderEpochs => Texts {
                name: "leader-epochs",
                because: "an election would explain the loss, but the history does not show \
                          whether an election took place",
                remedy: "record `list-offsets` with `epoch` until the end of the run",
            },
            Lack::Faults => Texts {
                name: "faults",
                because: "a crash would explain the loss, but the history says nothing about \
                          faults",
                remedy: "record each fault, or the setting `\"nemesis\": \"none\"`",
            },
            Lack::FaultEffect => Texts {
                name: "fault-effect",
                because: "a crash would explain the loss, but a fault's name does not say whether \
                          the fault was a crash",
                remedy: "name each fault with a word such as `kill`, `power` or `partition`",
            },
            Lack::RecordKeys => Texts {
                name: "record-keys",
                because: "messages are missing from a compacted log, and the history does not show \
                          which of them were replaced by a later message with the same record key",
                remedy: "record `record-keys` with each send",
            },
            Lack::PollResults => Texts {
                name: "poll-results",
                because: "some polls do not record what they returned",
                remedy: "record the result of every poll",
            },
            Lack::Read => Texts {
                name: "read",
                because: "no consumer polled them, and nothing proves that they are gone",
                remedy: "end the run with a `drain`, and `list-offsets` after it",
            },
            Lack::ReadBelowLogStart => Texts {
                name: "read-below-log-start",
                because: "the log start offset passed them for no reason, and no consumer asked \
                          for them afterwards",
                remedy: "begin each `drain` at offset 0",
            },
            Lack::VersionOrder => Texts {
                name: "version-order",
                because: "reads disagree on the order of a list",
                remedy: "require `read-committed` too, which forbids that",
            },
            Lack::SmallerComponents => Texts {
                name: "smaller-components",
                because: "too many transactions depend on each other to search them all",
                remedy: "check a shorter history",
            },
        }
    }

    /// The name in `verdict.json`.
    pub fn name(self) -> &'static str {
        self.texts().name
    }

    /// A clause that says what is missing, and what to record.
    pub fn says(self) -> String {
        let Texts {
            because, remedy, ..
        } = self.texts();
        format!("{because}; {remedy}")
    }
}
