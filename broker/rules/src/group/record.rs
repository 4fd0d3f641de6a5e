//! The record keys of `__consumer_offsets`, in Apache Kafka 4's format. Each value is serialized in
//! the module of the state that it represents.

use broker_base::records::fields::{Reader, Writer};
use bytes::Bytes;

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
    /// An offset in an open transaction, by producer id, topic and partition. Not Kafka's.
    PendingOffset(i64, String, i32),
    /// The last marker of a producer id, under the empty group id. Not Kafka's.
    LastMarker(i64),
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
            Subject::PendingOffset(producer, topic, partition) => begin(1000)
                .int64(*producer)
                .text(topic)
                .int32(*partition)
                .finish(),
            Subject::LastMarker(producer) => begin(1001).int64(*producer).finish(),
        }
    }

    /// Decodes a key; `None` if this broker does not write such keys.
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
            1000 => Subject::PendingOffset(reader.int64()?, reader.text()?, reader.int32()?),
            1001 => Subject::LastMarker(reader.int64()?),
            _ => return None,
        };
        Some(Self { group, subject })
    }

    /// Its approximate size in a batch, including record overhead.
    pub fn size(&self) -> usize {
        let name = match &self.subject {
            Subject::Offset(name, _)
            | Subject::PendingOffset(_, name, _)
            | Subject::Member(name)
            | Subject::Target(name)
            | Subject::Current(name) => name.len(),
            Subject::Classic | Subject::Epoch | Subject::TargetEpoch | Subject::LastMarker(_) => 0,
        };
        self.group.len() + name + 20
    }
}
