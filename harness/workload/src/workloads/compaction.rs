//! `--compaction`: the topic is compacted, and records have keys ([`harness_base::keys`]).
//!
//! The other consumers stay near the end of the log, which no cleaner touches. So one more consumer
//! reads a partition from its beginning again and again, as an application restores its state. It
//! sees what each leader has left of the log.

use std::ops::Range;
use std::time::Duration;

use anyhow::ensure;
use async_trait::async_trait;
use harness_base::flag::{Flag, Need};
use harness_base::history::Proof;
use tokio::task::JoinHandle;

use super::{Activity, Context, DELETE_RECORDS, Stage, WorkloadSpec};
use crate::clients::{OffsetReset, run_concurrently};
use crate::traffic::Clients;
use crate::traffic::reread::{count, read};

harness_base::flags! {
    Workload;

    /// Use a compacted topic that is cleaned within seconds, and send records with keys and
    /// tombstones. Each key's latest value must stay, and no deleted key may return.
    COMPACTION: Flag<bool> = Flag::switch("compaction")
        .needs(&[Need::Cleaner, Need::CreateTopics, Need::OwnTopic, Need::NoOddity])
        .drawn("on or off", |draw, rng| {
            let share = draw.share_of_disk_work(15);
            draw.switch(&COMPACTION, !draw.is_on(&COMPACTION) && rng.percent(share));
        })
        .in_stream(2);
}

/// Topic settings by which a broker cleans, and removes tombstones, many times in a short run.
const TOPIC_SETTINGS: [(&str, &str); 4] = [
    ("segment.ms", "500"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("max.compaction.lag.ms", "1000"),
    ("delete.retention.ms", "3000"),
];
/// The least pause between two reads from the beginning.
const PAUSE: Duration = Duration::from_millis(300);
/// The pause grows with the log, so that these reads stay a small part of the history.
const PAUSE_PER_RECORD: Duration = Duration::from_micros(200);

impl WorkloadSpec {
    /// Whether the run's topics are compacted.
    pub fn compacts(&self) -> bool {
        self.get(&COMPACTION)
    }

    /// The topic settings that `--compaction` stands for.
    pub fn compaction_settings(&self) -> Vec<(&'static str, &'static str)> {
        // Kafka refuses DeleteRecords unless the policy includes `delete`.
        let policy = match self.get(&DELETE_RECORDS) {
            true => "compact,delete",
            false => "compact",
        };
        let all = [("cleanup.policy", policy)]
            .into_iter()
            .chain(TOPIC_SETTINGS);
        all.filter(|_| self.compacts()).collect()
    }
}

#[derive(Default)]
pub(super) struct Rereads {
    task: Option<JoinHandle<()>>,
}

#[async_trait]
impl Activity for Rereads {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Setup {
            context.clients.require_own_topic(COMPACTION.name)?;
        } else if stage == Stage::Start {
            let mut clients = context.consumers.clone();
            clients.settings.options.reset = OffsetReset::Error;
            let library = clients.settings.library;
            let work = async move { reread_until_stopped(&clients).await };
            self.task = Some(tokio::spawn(run_concurrently(library, "reread", work)));
        } else if let Some(task) = self.task.take_if(|_| stage == Stage::Finish) {
            let ended = task.await;
            ensure!(ended.is_ok(), "the consumer that rereads the log panicked");
        }
        Ok(None)
    }
}

async fn reread_until_stopped(clients: &Clients) {
    let mut records = 0;
    for partition in (0..clients.partitions).cycle() {
        if clients.wait(PAUSE.max(PAUSE_PER_RECORD * records)).await {
            return;
        }
        let end = clients.acknowledged_to()[partition.unsigned_abs() as usize];
        records = read(clients, partition, 0..end).await.0;
    }
}

/// Whether compaction has left no record at these offsets, as when they held only tombstones.
pub(super) async fn has_removed(context: &Context, partition: i32, offsets: Range<i64>) -> bool {
    context.spec.compacts() && count(&context.clients, partition, offsets).await == (0, true)
}
