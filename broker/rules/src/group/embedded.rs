//! The consumer protocol embedded in the classic protocol's opaque bytes: subscriptions and
//! assignments. Later versions only add fields, so the known prefix of any version is read.

use std::collections::BTreeSet;

use crate::controller::image::MetadataImage;
use broker_base::records::fields::{Reader, Writer};
use bytes::Bytes;

use crate::group::member::{Partitions, by_topic, flatten};

/// The protocol type that uses this format.
pub const CONSUMER: &str = "consumer";

/// `ConsumerProtocolSubscription`.
pub struct Subscription {
    pub topics: BTreeSet<String>,
    /// The partitions that a cooperative member keeps while it rejoins (KIP-429).
    pub owned: Partitions,
}

pub fn subscription(bytes: &[u8], image: &MetadataImage) -> Option<Subscription> {
    let (version, mut reader) = Reader::plain(bytes)?;
    let topics = reader.array(Reader::text)?;
    reader.blob()?;
    // Some clients declare version 1 but write version 0.
    let owned = (version >= 1).then(|| partitions(&mut reader, image));
    let owned = owned.flatten().unwrap_or_default();
    Some(Subscription { topics, owned })
}

/// Parses `ConsumerProtocolAssignment`: the partitions, and the assignor's user data.
pub fn assignment(bytes: &[u8], image: &MetadataImage) -> Option<(Partitions, Bytes)> {
    if bytes.is_empty() {
        return Some(Default::default());
    }
    let (_, mut reader) = Reader::plain(bytes)?;
    Some((partitions(&mut reader, image)?, reader.blob()?))
}

pub fn write_assignment(assigned: &Partitions, image: &MetadataImage) -> Bytes {
    let named = |(id, numbers)| Some((&image.topics.get(&id)?.name, numbers));
    let topics: Vec<_> = by_topic(assigned).into_iter().filter_map(named).collect();
    Writer::plain(0)
        .array(topics, |writer, (name, numbers)| {
            writer.text(name).array(numbers, Writer::int32)
        })
        .blob(&[])
        .finish()
}

/// Reads a list of partitions, omitting those of deleted topics.
fn partitions(reader: &mut Reader, image: &MetadataImage) -> Option<Partitions> {
    let topics: Vec<_> =
        reader.array(|reader| Some((reader.text()?, reader.array(Reader::int32)?)))?;
    let known = |(name, numbers): (String, _)| Some((*image.topic_ids.get(&name)?, numbers));
    let mut partitions = flatten(topics.into_iter().filter_map(known));
    partitions.retain(|tp| image.partition(*tp).is_some());
    Some(partitions)
}
