//! `--administer`: changes topics and a group that hold data, and then uses them.
//!
//! The changes are made during the faults, so that some brokers miss them. The use waits until all
//! brokers know of them: one that is cut off rightly goes on serving a deleted topic.
//!
//! If a deletion gets no response, its topic is left alone, and the verdict has a note.

mod changes;

use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use harness_base::flag::{Flag, Need};
use harness_base::history::Proof;
use harness_base::limits::Unmet;
use harness_base::payload;
use harness_base::seed::activity_stream;
use harness_kafka::secure::claim::Names;
use tokio::task::JoinHandle;

use super::{Activity, Context, RANDOM_READS, Stage, WorkloadSpec};
use crate::clients::own::OwnProducer;
use crate::traffic::plan::Plan;
use crate::traffic::random_reads::RandomReader;
use crate::traffic::{Clients, committed, multi_topic, producers};
use changes::{Administrator, PARTITIONS, PARTITIONS_MAX, WITHIN, names};

harness_base::flags! {
    Workload;

    /// During the faults, change the topic's settings and elect its preferred leaders. Add
    /// partitions to a second topic with data, delete and re-create a third, and delete a group or
    /// one of its offsets. All these topics and groups are used and checked afterwards.
    ADMINISTER: Flag<bool> = Flag::switch("administer")
        .needs(&[Need::CreateTopics, Need::OwnTopic, Need::OwnClient, Need::NoOddity])
        .drawn("on or off", |draw, rng| {
            // Its further topics would take the processors from the rest of a dense plan.
            let share = if draw.is_dense { 15 } else { draw.share_of_disk_work(15) };
            draw.switch(&ADMINISTER, rng.percent(share));
        })
        .in_stream(17);
}

/// The messages in each partition before the changes.
const MESSAGES: usize = 5;
const AGAIN: Duration = Duration::from_millis(200);

impl WorkloadSpec {
    /// Whether the run relies on `__consumer_offsets`.
    pub fn commits_offsets(&self) -> bool {
        self.has_group()
            || self.processors() > 0
            || self.has_idle_clients()
            || self.get(&ADMINISTER)
    }
}

#[derive(Default)]
pub(super) struct Administration {
    administrator: Option<Administrator>,
    running: Option<JoinHandle<Administrator>>,
    created: Vec<String>,
    /// The topics whose messages are in the history.
    topics: Vec<(Clients, Plan)>,
}

#[async_trait]
impl Activity for Administration {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        match stage {
            Stage::Setup => self.set_up(context).await?,
            Stage::Start => {
                self.running = self.administrator.take().map(|it| tokio::spawn(it.run()))
            }
            Stage::Finish => {
                if let Some(task) = self.running.take() {
                    return Ok(self.finish(task.await?, context).await);
                }
            }
            Stage::ReadBack => return Ok(self.read_back(context).await),
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let (topics, group) = names(topic);
        Names {
            topics: topics.into(),
            groups: vec![group],
        }
    }

    fn created(&self) -> Vec<String> {
        self.created.clone()
    }

    fn checked_topics(&self) -> Vec<Clients> {
        self.topics.iter().map(|it| it.0.clone()).collect()
    }
}

fn plan(context: &Context) -> Plan {
    Plan::new(&context.spec.plan_spec(context.seed, PARTITIONS_MAX), 0)
}

impl Administration {
    async fn set_up(&mut self, context: &Context) -> anyhow::Result<()> {
        let mut administrator =
            Administrator::new(context, activity_stream(context.seed, ADMINISTER.name));
        let (topics, group) = names(&context.clients.topic);
        for name in &topics {
            self.created.push(name.clone());
            let topic = administrator.topic(name, PARTITIONS);
            let created = context.brokers.create_topic(&topic, WITHIN * 3).await;
            created.with_context(|| format!("--administer cannot create topic {name}"))?;
        }
        let [grown, deleted] =
            topics.map(|it| context.clients.own().on_partitions(&it, PARTITIONS));
        for clients in [&grown, &deleted] {
            await_metadata(context, clients).await?;
        }
        let (mut plan, give_up) = (plan(context), || context.is_interrupted());
        let batch = Vec::from_iter(
            (0..MESSAGES)
                .flat_map(|_| 0..PARTITIONS)
                .map(|it| plan.message(it)),
        );
        producers::send(&grown, grown.new_process(), &mut None, &batch).await;
        // These are in no history, so a consumer that gets one reports it.
        let run = payload::of_deleted_topic(deleted.run);
        OwnProducer::new(&deleted.settings)
            .send_batch(&deleted.topic, run, &batch, &give_up)
            .await;
        let group = grown.in_group(group);
        let has_groups = committed::begin_at(&group, MESSAGES as i64, &give_up)
            .await
            .is_ok();
        administrator.group = has_groups.then_some(group);
        self.topics.push((grown, plan));
        self.administrator = Some(administrator);
        Ok(())
    }

    /// Makes the changes that are left, and writes to every partition.
    async fn finish(
        &mut self,
        mut administrator: Administrator,
        context: &Context,
    ) -> Option<Proof> {
        administrator.finish(context).await;
        let administrator = self.administrator.insert(administrator);
        let ([grown, recreated], _) = names(&context.clients.topic);
        let clients = context.clients.own();
        // A request that was never acknowledged may have taken effect.
        let views = context.brokers.views(Some(&grown), WITHIN).await;
        if administrator.has_grown
            || views
                .values()
                .any(|it| it.partitions.len() > PARTITIONS as usize)
        {
            self.topics[0].0 = clients.on_partitions(&grown, administrator.grown_to);
        }
        let recreated = administrator
            .is_recreated
            .then(|| clients.on_partitions(&recreated, administrator.recreated_with));
        for topic in [&self.topics[0].0].into_iter().chain(&recreated) {
            if let unmet @ Err(_) = await_metadata(context, topic).await {
                return Proof::of(unmet);
            }
        }
        self.topics.extend(recreated.map(|it| (it, plan(context))));
        for _ in 0..2 {
            multi_topic::send(&context.brokers, &mut self.topics).await;
        }
        None
    }

    async fn read_back(&self, context: &Context) -> Option<Proof> {
        let administrator = self.administrator.as_ref()?;
        if context.spec.get(&RANDOM_READS) {
            let rng = activity_stream(context.seed, ADMINISTER.name);
            let mut reader = RandomReader::new(&self.checked_topics(), rng);
            reader
                .read_healthy_cluster(&|| context.is_interrupted())
                .await;
        }
        context
            .read_offsets_back(administrator.group.as_ref()?)
            .await
    }
}

/// Waits until every broker lists exactly the topic's partitions, with leaders.
async fn await_metadata(context: &Context, clients: &Clients) -> Result<(), Unmet> {
    let limit = context.limits().recovery();
    let all_agree = || async {
        let views = context.brokers.views(Some(&clients.topic), WITHIN).await;
        for id in context.brokers.ids() {
            let partitions = views.get(&id).into_iter().flat_map(|view| &view.partitions);
            let led = partitions.filter(|(_, view)| view.leader.is_some());
            let listed = Vec::from_iter(led.map(|(partition, _)| *partition));
            if !listed.iter().copied().eq(0..clients.partitions) {
                return Err(format!(
                    "topic {} was given {} partitions, but after {:?} broker {id} lists leaders \
                     for {listed:?}",
                    clients.topic,
                    clients.partitions,
                    limit.time()
                ));
            }
        }
        Ok(())
    };
    context.wait(limit).until(AGAIN, all_agree).await
}
