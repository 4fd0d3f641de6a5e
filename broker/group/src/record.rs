//! The keys of `__consumer_offsets`, as Apache Kafka 4 writes them. Each value is written and read
//! beside the state that it stands for.

use bytes::Bytes;

use crate::codec::{Reader, Writer};

/// What of a group a record is about; the names of Kafka's schemas are given.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Subject {
    /// `OffsetCommit`, of a topic's partition.
    Offset(String, i32),
    /// `GroupMetadata`: a classic group with its members.
    Classic,
    /// `ConsumerGroupMetadata`: the group epoch.
    Epoch,
    /// `ConsumerGroupMemberMetadata`, of a member.
    Member(String),
    /// `ConsumerGroupTargetAssignmentMetadata`.
    TargetEpoch,
    /// `ConsumerGroupTargetAssignmentMember`, of a member.
    Target(String),
    /// `ConsumerGroupCurrentMemberAssignment`, of a member.
    Current(String),
}

/// A record's key. In their order a group's epoch comes before its members, and these before their
/// assignments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The group's id.
    pub group: String,
    /// What of it.
    pub subject: Subject,
}

/// A key with its new value; without one it is a tombstone.
pub type Record = (Key, Option<Bytes>);

impl Key {
    /// As it stands in the log.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let begin = |kind| {
            let mut writer = Writer::plain(kind);
            writer.text(&self.group);
            writer
        };
        match &self.subject {
            Subject::Offset(topic, partition) => begin(1).text(topic).int32(*partition).finish(),
            Subject::Classic => begin(2).finish(),
            Subject::Epoch => begin(3).finish(),
            Subject::Member(id) => begin(5).text(id).finish(),
            Subject::TargetEpoch => begin(6).finish(),
            Subject::Target(id) => begin(7).text(id).finish(),
            Subject::Current(id) => begin(8).text(id).finish(),
        }
    }

    /// `None`: not a key that this broker writes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (kind, mut reader) = Reader::plain(bytes)?;
        let group = reader.text()?;
        let subject = match kind {
            1 => Subject::Offset(reader.text()?, reader.int32()?),
            2 => Subject::Classic,
            3 => Subject::Epoch,
            5 => Subject::Member(reader.text()?),
            6 => Subject::TargetEpoch,
            7 => Subject::Target(reader.text()?),
            8 => Subject::Current(reader.text()?),
            _ => return None,
        };
        Some(Self { group, subject })
    }

    /// About how many bytes it takes in a batch, with what surrounds a record.
    #[must_use]
    pub fn size(&self) -> usize {
        let name = match &self.subject {
            Subject::Offset(name, _)
            | Subject::Member(name)
            | Subject::Target(name)
            | Subject::Current(name) => name.len(),
            Subject::Classic | Subject::Epoch | Subject::TargetEpoch => 0,
        };
        self.group.len() + name + 20
    }
}
