//! `--random-reads`: when the reader of [`crate::traffic::random_reads`] runs.
//!
//! It reads throughout the faults, from a new leader immediately after its election, and after each
//! final read.

use std::time::Duration;

use async_trait::async_trait;
use harness_base::flag::{Flag, Need};
use harness_base::history::Proof;
use harness_base::seed::activity_stream;
use tokio::task::JoinHandle;

use super::{Activity, Context, Stage};
use crate::traffic::random_reads::RandomReader;

harness_base::flags! {
    Workload;

    /// Add a client that fetches from any offset, with any byte limit and isolation level, and
    /// looks up offsets by time and by leader epoch: during the faults, and after each final read.
    RANDOM_READS: Flag<bool> = Flag::switch("random-reads")
        .needs(&[Need::OwnTopic, Need::RecordBatches])
        .drawn("on or off", |draw, rng| {
            draw.switch(&RANDOM_READS, rng.percent(draw.share_after_draws(45, 2)));
        })
        .in_stream(16);
}

const PAUSE: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct RandomReads {
    running: Option<JoinHandle<RandomReader>>,
    reader: Option<RandomReader>,
}

#[async_trait]
impl Activity for RandomReads {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        if stage == Stage::Start {
            let clients = context.consumers.own();
            let rng = activity_stream(context.seed, RANDOM_READS.name);
            let mut reader = RandomReader::new(std::slice::from_ref(&clients), rng);
            self.running = Some(tokio::spawn(async move {
                while !clients.wait(PAUSE).await {
                    reader.read().await;
                }
                reader
            }));
        } else if let Some(task) = self.running.take_if(|_| stage == Stage::Finish) {
            self.reader = Some(task.await?);
        } else if let (Stage::ReadBack, Some(reader)) = (stage, &mut self.reader) {
            reader
                .read_healthy_cluster(&|| context.is_interrupted())
                .await;
        }
        Ok(None)
    }
}
