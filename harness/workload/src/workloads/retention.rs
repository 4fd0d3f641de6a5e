//! Tells consumers how far retention has moved the log start offset, so that one that is overtaken
//! goes on there. Whether that deletion was due is for the checker to judge.

use std::time::Duration;

use async_trait::async_trait;
use harness_base::history::Proof;
use harness_kafka::kafka::{OffsetSpec, offset_at};

use super::{Activity, Context, Stage};
use crate::clients::own::metadata::ClusterMetadata;
use crate::traffic::Clients;

const EVERY: Duration = Duration::from_millis(250);
const WITHIN: Duration = Duration::from_secs(1);

/// Whether these settings of a topic limit its retention.
pub fn has_retention(settings: &[(String, String)]) -> bool {
    settings
        .iter()
        .any(|(name, value)| name.starts_with("retention.") && value != "-1")
}

pub(super) struct FollowLogStart;

#[async_trait]
impl Activity for FollowLogStart {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Start && has_retention(&context.created_with.1) {
            tokio::spawn(follow(context.consumers.own()));
        }
        Ok(None)
    }
}

/// Ends with the consumers.
async fn follow(clients: Clients) {
    let mut metadata = ClusterMetadata::new(&clients.settings, &clients.topic);
    while !clients.wait(EVERY).await {
        for partition in 0..clients.partitions {
            let Some((leader, mut conn)) = metadata.connect_to_leader(partition).await else {
                continue;
            };
            match offset_at(
                &mut conn,
                &clients.topic,
                partition,
                OffsetSpec::Earliest,
                WITHIN,
            )
            .await
            {
                Ok(Some(start)) => clients.note_deleted(partition, start),
                _ => metadata.mark_stale(),
            }
            metadata.give_back(leader.id, Some(conn));
        }
    }
}
