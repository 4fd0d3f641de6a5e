//! The committed offsets of one group, each stored as Kafka's `OffsetCommitValue`.

use std::collections::BTreeMap;

use crate::controller::image::MetadataImage;
use broker_base::records::fields::{Reader, Writer};
use broker_base::types::TopicId;

use crate::group::member::OVERHEAD;
use crate::group::record::Subject;
use crate::group::turn::Turn;

const VERSION: i16 = 4;

/// A topic name and partition index.
pub type Named = (String, i32);

/// A committed offset with its metadata. It is stored as given, even beyond the log end offset; the
/// consumer handles that case (`auto.offset.reset`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// The next offset to consume.
    pub offset: i64,
    /// The leader epoch of the record before it; -1 if unknown.
    pub leader_epoch: i32,
    /// Client-defined metadata.
    pub metadata: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Committed {
    position: Position,
    /// The commit time, in milliseconds since 1970.
    at: i64,
    /// Keeps the offset from applying to a later topic with the same name.
    topic: TopicId,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Offsets {
    committed: BTreeMap<Named, Committed>,
    size: usize,
}

/// The approximate size of one offset, in bytes.
pub(super) fn size(group: &str, named: &Named, position: &Position) -> usize {
    OVERHEAD + group.len() + named.0.len() + position.metadata.len()
}

impl Offsets {
    pub fn size(&self) -> usize {
        self.size
    }

    pub fn is_empty(&self) -> bool {
        self.committed.is_empty()
    }

    pub fn get(&self, named: &Named, image: &MetadataImage) -> Option<&Position> {
        let committed = self.committed.get(named)?;
        image
            .topics
            .contains_key(&committed.topic)
            .then_some(&committed.position)
    }

    pub fn partitions(&self) -> impl Iterator<Item = &Named> {
        self.committed.keys()
    }

    pub fn commit(
        &mut self,
        group: &str,
        named: Named,
        topic: TopicId,
        position: Position,
        turn: &mut Turn,
    ) {
        let at = turn.unix_millis;
        let value = Writer::flexible(VERSION)
            .int64(position.offset)
            .int32(position.leader_epoch)
            .text(&position.metadata)
            .int64(at)
            .tag(0, |writer| writer.uuid(topic.0))
            .finish();
        turn.write(
            group,
            Subject::Offset(named.0.clone(), named.1),
            Some(value),
        );
        self.insert(
            group,
            named,
            Committed {
                position,
                at,
                topic,
            },
        );
    }

    pub fn restore(&mut self, group: &str, named: Named, value: &[u8]) -> Option<()> {
        let mut reader = Reader::flexible(value, VERSION)?;
        let committed = Committed {
            position: Position {
                offset: reader.int64()?,
                leader_epoch: reader.int32()?,
                metadata: reader.text()?,
            },
            at: reader.int64()?,
            topic: TopicId(reader.tags()??.uuid()?),
        };
        self.insert(group, named, committed);
        Some(())
    }

    fn insert(&mut self, group: &str, named: Named, committed: Committed) {
        self.size += size(group, &named, &committed.position);
        self.size -= self
            .committed
            .get(&named)
            .map_or(0, |old| size(group, &named, &old.position));
        self.committed.insert(named, committed);
    }

    pub fn delete(&mut self, group: &str, named: &Named, turn: &mut Turn) {
        if let Some(old) = self.committed.remove(named) {
            self.size -= size(group, named, &old.position);
            turn.write(group, Subject::Offset(named.0.clone(), named.1), None);
        }
    }

    /// Deletes the offsets of deleted topics, and those committed before `before`.
    pub fn expire(&mut self, group: &str, before: i64, turn: &mut Turn) {
        let all = self.committed.iter();
        let old =
            all.filter(|(_, one)| one.at < before || !turn.image.topics.contains_key(&one.topic));
        for named in old.map(|(named, _)| named.clone()).collect::<Vec<_>>() {
            self.delete(group, &named, turn);
        }
    }
}
