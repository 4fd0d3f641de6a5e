//! The record keys of `__consumer_offsets`, in Apache Kafka 4's format. Each value is serialized in
//! the module of the state that it represents.

use bytes::Bytes;

use crate::codec::{Reader, Writer};

/// The type of a group record, with the name of Kafka's schema.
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

/// A record key. Keys sort so that a group's epoch precedes its members, which precede their
/// assignments.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The group's id.
    pub group: String,
    /// The record type.
    pub subject: Subject,
}

/// A key with its new value; without one it is a tombstone.
pub type Record = (Key, Option<Bytes>);

impl Key {
    /// Encodes the key for the log.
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

    /// Decodes a key; `None` if this broker does not write such keys.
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

    /// Its approximate size in a batch, including record overhead.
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
