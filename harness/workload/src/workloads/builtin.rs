//! The activities that a workload's flags select, and that of `--change-topics`.

use async_trait::async_trait;
use harness_base::flag::{Flag, Need, Theme};
use harness_base::history::Proof;
use harness_kafka::secure::claim::Names;
use tokio::task::JoinHandle;

use super::administration::{ADMINISTER, Administration};
use super::application::Exec;
use super::compaction::Rereads;
use super::deletions::{DELETE_RECORDS, Deletions};
use super::group::Group;
use super::idle::IdleClients;
use super::processing::Processing;
use super::random_reads::{RANDOM_READS, RandomReads};
use super::retention::FollowLogStart;
use super::setting_changes::{CHANGE_SETTINGS, SettingChanges};
use super::zombies::Zombies;
use super::{Activity, Context, Stage, WorkloadSpec};
use crate::traffic::topics;
use crate::workloads::{TIME, WORKLOAD, ZOMBIES};

harness_base::flags! {
    Workload;

    /// Create, alter and delete extra topics during the faults. Every broker must report those
    /// changes afterwards, and after its restart.
    CHANGE_TOPICS: Flag<bool> = Flag::switch("change-topics")
        .needs(&[
            Need::CreateTopics, Need::AlterTopics, Need::OwnTopic, Need::Without("old-metadata"),
        ])
        .drawn("on or off", |draw, rng| {
            let provokes_points = draw.theme == Theme::DiskPoints;
            draw.switch(&CHANGE_TOPICS, rng.percent(if provokes_points { 90 } else { 8 }));
        });
}

/// The activities of a workload.
pub fn activities(spec: &WorkloadSpec) -> Vec<Box<dyn Activity>> {
    let mut all: Vec<Box<dyn Activity>> = Vec::new();
    if spec.get(&ZOMBIES) {
        all.push(Box::<Zombies>::default());
    }
    if spec.has_group() {
        all.push(Box::<Group>::default());
    }
    // It takes a process number even when it is off, and every seed's history counts on that.
    all.push(Box::new(TopicChanges {
        is_on: spec.get(&CHANGE_TOPICS),
        ..TopicChanges::default()
    }));
    if spec.get(&DELETE_RECORDS) {
        all.push(Box::<Deletions>::default());
    }
    if spec.compacts() {
        all.push(Box::<Rereads>::default());
    }
    if spec.processors() > 0 {
        all.push(Box::<Processing>::default());
    }
    all.push(Box::new(FollowLogStart));
    if spec.has_idle_clients() {
        all.push(Box::<IdleClients>::default());
    }
    if spec.get(&ADMINISTER) {
        all.push(Box::<Administration>::default());
    }
    if spec.get(&ADMINISTER) || spec.text(&CHANGE_SETTINGS).is_some() {
        all.push(Box::<SettingChanges>::default());
    }
    if spec.get(&RANDOM_READS) {
        all.push(Box::<RandomReads>::default());
    }
    if spec.command().is_some() {
        all.push(Box::new(Exec::new(spec)));
    }
    all.extend(spec.get(&WORKLOAD).definition().activity.map(|new| new()));
    all
}

#[derive(Default)]
struct TopicChanges {
    is_on: bool,
    task: Option<JoinHandle<topics::Changed>>,
    changed: topics::Changed,
}

#[async_trait]
impl Activity for TopicChanges {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        let (clients, brokers) = (context.producers.clone(), context.brokers.clone());
        match stage {
            Stage::Setup if self.is_on => clients.require_own_topic(CHANGE_TOPICS.name)?,
            Stage::Start if self.is_on => {
                let time = context.spec.get(&TIME);
                let (_, settings) = &context.created_with;
                let rolls = settings.iter().any(|(name, _)| name == "segment.ms");
                let change = async move { topics::change(&clients, &brokers, time, rolls).await };
                self.task = Some(tokio::spawn(change));
            }
            Stage::Stop => {
                if let Some(task) = self.task.take() {
                    self.changed = task.await?;
                }
            }
            Stage::ReadBack => {
                let agreement = topics::await_agreement(
                    &clients,
                    &brokers,
                    &self.changed,
                    &*context.interrupted,
                );
                return Ok(Proof::of(agreement.await));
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
