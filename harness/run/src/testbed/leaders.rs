//! Notices, before the first fault, that several brokers serve one partition.

use std::collections::BTreeMap;
use std::time::Duration;

use harness_base::note::{self, Note};

use super::{Testbed, WITHIN};

/// So many rounds must agree, since a leader may change between two requests.
const ROUNDS: u32 = 3;
const BETWEEN_ROUNDS: Duration = Duration::from_millis(300);
const ADVICE: &str = "If any broker may serve any partition, declare that with `leaderless = true` \
                      in the target file, or with --leaderless";

#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster seems to have no leaders. {what}, in leader epoch {epoch}. {ADVICE}. Otherwise \
     this is a split brain"
)]
pub(crate) struct SeveralLeaders {
    what: String,
    epoch: i32,
}

/// The brokers that serve one partition at once.
struct Sharing {
    partition: i32,
    /// The leader epoch that all of them report.
    epoch: Option<i32>,
    brokers: Vec<i32>,
}

impl Testbed {
    /// Fails if they report one leader epoch, for which the run would be invalid whatever happened.
    /// Without epochs, a run still checks most things, and only gets a note.
    pub(crate) async fn check_for_one_leader(
        &self,
        topic: &str,
        partitions: i32,
    ) -> Result<Option<Note>, SeveralLeaders> {
        let mut last = None;
        for round in 0..ROUNDS {
            if round > 0 {
                tokio::time::sleep(BETWEEN_ROUNDS).await;
            }
            last = self.shared_partition(topic, partitions).await;
            if last.is_none() {
                break;
            }
        }
        let Some(sharing) = last else {
            return Ok(None);
        };
        let what = format!(
            "Brokers {:?} all serve partition {} of topic {topic} before any fault",
            sharing.brokers, sharing.partition
        );
        match sharing.epoch {
            Some(epoch) => Err(SeveralLeaders { what, epoch }),
            None => Ok(Some(Note::new(
                note::Kind::ClusterDiffers,
                format!("{what}. {ADVICE}."),
            ))),
        }
    }

    async fn shared_partition(&self, topic: &str, partitions: i32) -> Option<Sharing> {
        let mut serving: BTreeMap<_, Vec<i32>> = BTreeMap::new();
        for id in self.brokers.ids() {
            let offsets = self.brokers.offsets(id, topic, partitions, WITHIN).await;
            for (partition, offsets) in offsets.unwrap_or_default() {
                if offsets.high_watermark.is_some() {
                    serving
                        .entry((offsets.epoch, partition))
                        .or_default()
                        .push(id);
                }
            }
        }
        let mut all = serving.into_iter();
        let ((epoch, partition), brokers) = all.rfind(|(_, brokers)| brokers.len() > 1)?;
        Some(Sharing {
            partition,
            epoch,
            brokers,
        })
    }
}
