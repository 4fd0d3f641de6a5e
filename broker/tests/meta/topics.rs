//! Creates topics through a member of the quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use broker_base::types::TopicId;
use broker_meta::handle::{MetadataHandle, ProposeError};
use broker_rules::controller::command::{Applied, Command, Rejected};

use crate::platform::new_uuid;
use crate::support::wait::wait_for;

pub fn creation(name: &str, replication_factor: i16) -> Command {
    Command::CreateTopic {
        name: name.to_owned(),
        id: TopicId(new_uuid()),
        partitions: 3,
        replication_factor,
        configs: BTreeMap::new(),
    }
}

/// Creates a topic as a client does: it retries without a response, and accepts that an earlier
/// attempt may have succeeded.
pub async fn create(handle: &MetadataHandle, name: &str, replication_factor: i16) {
    let mut undecided = Vec::new();
    while handle.image().topic_by_name(name).is_none() {
        assert!(undecided.len() < 20, "{name}: {undecided:?}");
        match handle.propose(creation(name, replication_factor)).await {
            Ok(Applied::TopicCreated { .. }) => {
                let there = handle.image().topic_by_name(name).is_some();
                assert!(there, "an answered proposal is applied here");
            }
            Err(ProposeError::Unknown(why)) => {
                undecided.push(why);
                wait_while_topics_appear(handle, name).await;
            }
            Err(ProposeError::Rejected(Rejected::TopicExists(_))) if !undecided.is_empty() => {
                let there = || handle.image().topic_by_name(name).is_some();
                wait_for("the topic is known here", there).await;
            }
            other => panic!("{name}: {other:?} after {undecided:?}"),
        }
    }
}

/// A proposal without a response may still be in the leader's queue. On a slow machine, repeating
/// it at once makes that queue grow faster than it is committed.
async fn wait_while_topics_appear(handle: &MetadataHandle, awaited: &str) {
    const LONGEST_GAP: Duration = Duration::from_secs(2);
    let mut images = handle.watch_image();
    while handle.image().topic_by_name(awaited).is_none() {
        let known = handle.image().topics.len();
        let another = images.wait_for(|image| image.topics.len() > known);
        if !matches!(tokio::time::timeout(LONGEST_GAP, another).await, Ok(Ok(_))) {
            return;
        }
    }
}
