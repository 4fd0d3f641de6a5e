//! Activities that any workload can have: a group's committed offsets, and topic changes.

use async_trait::async_trait;
use harness_base::flag::{Flag, Need};
use harness_kafka::secure::claim::Names;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::application::Exec;
use super::compaction::Rereads;
use super::deletions::{DELETE_RECORDS, Deletions};
use super::processing::Processing;
use super::spec::VERIFIABLE_CONSUMER;
use super::verifiable::CatchUp;
use super::{Activity, Context, Stage, WorkloadSpec};
use crate::traffic::{committed, topics};

harness_base::flags! {
    Workload;

    /// Create, alter and delete extra topics during the faults. Every broker must report those
    /// changes afterwards, and after its restart.
    CHANGE_TOPICS: Flag<bool> = Flag::switch("change-topics")
        .needs(&[
            Need::CreateTopics, Need::AlterTopics, Need::OwnTopic, Need::Without("old-metadata"),
        ])
        .drawn(|draw, rng| draw.switch(&CHANGE_TOPICS, rng.percent(8)));
}

/// The activities of a workload.
#[must_use]
pub fn activities(spec: &WorkloadSpec) -> Vec<Box<dyn Activity>> {
    let mut all: Vec<Box<dyn Activity>> = Vec::new();
    if spec.has_group() {
        all.push(Box::new(GroupOffsets));
    }
    // It takes a process number even when it is off, and every seed's history counts on that.
    all.push(Box::new(TopicChanges {
        is_on: spec.flags.get(&CHANGE_TOPICS),
        ..TopicChanges::default()
    }));
    if spec.flags.get(&DELETE_RECORDS) {
        all.push(Box::<Deletions>::default());
    }
    if spec.compacts() {
        all.push(Box::<Rereads>::default());
    }
    if spec.processors() > 0 {
        all.push(Box::<Processing>::default());
    }
    if spec.flags.text(&VERIFIABLE_CONSUMER).is_some() {
        all.push(Box::new(CatchUp));
    }
    if spec.command().is_some() {
        all.push(Box::new(Exec::new(spec)));
    }
    all.extend(spec.workload.definition().activity.map(|new| new()));
    all
}

struct GroupOffsets;

#[async_trait]
impl Activity for GroupOffsets {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<String>> {
        let clients = &context.clients;
        let deadline = Instant::now() + context.spec.recovery_limit;
        let give_up = || context.is_interrupted() || Instant::now() >= deadline;
        match stage {
            Stage::Setup => match committed::begin(clients, &|| context.is_interrupted()).await {
                Err(why) if !context.is_interrupted() => anyhow::bail!(why),
                _ => Ok(None),
            },
            Stage::ReadBack => Ok(committed::read_back(clients, &give_up).await.err()),
            _ => Ok(None),
        }
    }

    fn may_create(&self, topic: &str) -> Names {
        let (topics, groups) = (Vec::new(), vec![committed::group_of(topic)]);
        Names { topics, groups }
    }
}

#[derive(Default)]
struct TopicChanges {
    is_on: bool,
    task: Option<JoinHandle<topics::Changed>>,
    changed: topics::Changed,
}

#[async_trait]
impl Activity for TopicChanges {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<String>> {
        let (clients, brokers) = (context.producers.clone(), context.brokers.clone());
        match stage {
            Stage::Setup if self.is_on => clients.require_own_topic(CHANGE_TOPICS.name)?,
            Stage::Start if self.is_on => {
                let time = context.spec.time;
                let change = async move { topics::change(&clients, &brokers, time).await };
                self.task = Some(tokio::spawn(change));
            }
            Stage::Stop => {
                if let Some(task) = self.task.take() {
                    self.changed = task.await?;
                }
            }
            Stage::ReadBack => {
                return Ok(topics::inspect(&clients, &brokers, &self.changed)
                    .await
                    .err());
            }
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let (topics, groups) = (
            topics::names(topic).filter(|_| self.is_on).collect(),
            Vec::new(),
        );
        Names { topics, groups }
    }

    fn created(&self) -> Vec<String> {
        self.changed.keys().cloned().collect()
    }
}
