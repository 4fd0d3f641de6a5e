//! `--processors`: starts the clients that consume, transform and produce, and checks that they
//! catch up with their input after the faults.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use harness_base::history::Proof;
use harness_base::limits::Limit;
use harness_base::seed::{self, Use};
use harness_kafka::secure::claim::Names;
use nemesis_core::Client;
use tokio::time::sleep;

use super::{Activity, Context, PROCESSORS, Stage, Workers, compaction};
use crate::clients::{Feature, Library, expect_ready};
use crate::traffic::members::MemberChurn;
use crate::traffic::plan::{Plan, PlanSpec};
use crate::traffic::processors::{self, Processor};
use crate::traffic::{Clients, committed, tasks, threads};
use crate::workloads::{PRODUCERS, TRICKLES};

/// The messages that one transaction writes, however many it has read.
const OUTPUT_BATCH: usize = 4;
/// Apart from the numbers of the other members' random streams.
const FIRST_STREAM: u32 = 1 << 16;
const AGAIN: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Processing {
    /// The processors' clients of the input, and their threads or tasks.
    running: Option<(Clients, Workers)>,
    is_overtaken: Arc<AtomicBool>,
}

#[async_trait]
impl Activity for Processing {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        let group = processors::group_of(context.clients.stem());
        let input = context.clients.in_group(group);
        match stage {
            Stage::Setup => {
                input.require_own_topic(PROCESSORS.name)?;
                context.begin_group(&input, 0).await?;
            }
            Stage::Start => self.start(input.group(), context)?,
            Stage::Recovered => return Ok(self.catch_up(&input, context).await),
            Stage::Finish => {
                if let Some((clients, workers)) = self.running.take() {
                    match context.is_interrupted() {
                        true => clients.abandon(),
                        false => clients.stop(),
                    }
                    let panics = workers.join().await;
                    ensure!(panics == 0, "{panics} processors panicked");
                }
            }
            Stage::ReadBack => {
                return Ok(context.read_offsets_within(&input, limit(context)).await);
            }
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let (topics, groups) = (Vec::new(), vec![processors::group_of(topic)]);
        Names { topics, groups }
    }
}

/// The offsets of a transaction that was left open are pending until it times out.
fn limit(context: &Context) -> Limit {
    context
        .limit_of_groups()
        .after(context.spec.transaction_timeout())
}

impl Processing {
    fn start(&mut self, input: Clients, context: &Context) -> anyhow::Result<()> {
        let (spec, mut workers) = (&context.spec, Workers::default());
        let output = context.output.as_ref().context("no topic for the output")?;
        let output = context.transactional(output).stopping_with(&input);
        let plans = PlanSpec {
            batch: OUTPUT_BATCH,
            ..spec.plan_spec(context.seed, output.partitions)
        };
        for number in 0..spec.processors() {
            let writer = spec.get(&PRODUCERS) + spec.get(&TRICKLES) + number;
            let plan = Arc::new(Mutex::new(Plan::new(&plans, writer)));
            let output = output.clone();
            let is_overtaken = self.is_overtaken.clone();
            let seed = context.seed;
            let version = context.transaction_version();
            let new_processor = move |input: Clients| Processor {
                output: output.as_part_of(&input),
                input,
                writer,
                version,
                plan: plan.clone(),
                rng: seed::stream(seed, Use::Aborts, writer),
                churn: MemberChurn::new(seed::stream(seed, Use::Whims, FIRST_STREAM + number)),
                is_overtaken: is_overtaken.clone(),
                was_forgotten: false,
            };
            let mut member = context.member(&input);
            let client = Client::Producer { number: writer };
            if let Some(command) = spec.adapter_with(Feature::SendOffsets) {
                member = context.of_library(&member, client, command)?;
            } else if input.settings.library == Library::Own {
                let work = move |input| new_processor(input).run();
                workers.tasks.push(tasks::spawn(&member, client, work));
                continue;
            } else {
                member.slots = None;
            }
            let work = move |input: &Clients| expect_ready(new_processor(input.clone()).run());
            workers.threads.push(threads::spawn(&member, client, work)?);
        }
        self.running = Some((input, workers));
        Ok(())
    }

    /// Waits until the group has committed all acknowledged input. Says what is missing if its
    /// offsets stop moving before that.
    async fn catch_up(&self, input: &Clients, context: &Context) -> Option<Proof> {
        let mut ends = input.acknowledged_to();
        let mut committed = Vec::new();
        let mut wait = context.wait(limit(context));
        while !context.is_interrupted()
            && !context.has_library_failed()
            && !self.is_overtaken.load(Ordering::Relaxed)
        {
            if let Ok(now) = committed::peek(input).await
                && now != committed
            {
                committed = now;
                wait.restart();
            }
            let position = |partition: i32| {
                let found = committed.iter().find(|(one, _)| *one == partition);
                found.and_then(|(_, offset)| *offset)
            };
            let mut behind = (0..).zip(&mut ends);
            let (partition, end) = behind.find(|(one, end)| position(*one) < Some(**end))?;
            let what = format!(
                "the processors committed nothing for {:?} after the last fault, and have not \
                 reached offset {end} of {}",
                wait.limit().time(),
                input.key(partition)
            );
            if let Err(unmet) = wait.check(what) {
                let expired = unmet.expired()?;
                if let Some(from) = position(partition)
                    && compaction::has_removed(context, partition, from..*end).await
                {
                    *end = from;
                    continue;
                }
                return context.attribute_stall(input, expired).await;
            }
            sleep(AGAIN).await;
        }
        None
    }
}
