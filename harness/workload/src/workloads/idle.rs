//! `--idle-clients`: state that is written once, and must outlive all that follows.
//!
//! Busy clients renew their offsets and sequence numbers all the time, which hides a broker that
//! drops them in a snapshot, a compaction or a restart.

use std::time::Duration;

use async_trait::async_trait;
use harness_base::flag::{Flag, Need, Theme};
use harness_base::history::{Kind, Proof};
use harness_base::note;
use harness_kafka::kafka::{Coordinator, Dialer, Membership, TransactionCoordinator};
use harness_kafka::secure::claim::Names;
use tokio::time::Instant;

use super::retention::has_retention;
use super::{Activity, COMPACTION, Context, DELETE_RECORDS, Stage, TRANSACTIONS, WorkloadSpec};
use crate::clients::{DeliveryOutcome, Outgoing, Producer};
use crate::traffic::plan::Plan;
use crate::traffic::{Clients, committed, producers, reread};
use crate::workloads::{PRODUCERS, TRICKLES};

harness_base::flags! {
    Cluster;

    /// Make the brokers check retention and clean their logs often, with small caches and internal
    /// topics. A target file names these settings under [aging].
    FAST_AGING: Flag<bool> = Flag::switch("fast-aging")
        .needs(&[Need::AgingSettings])
        .drawn_per_cluster("on or off", |draw, rng| draw.switch(&FAST_AGING, rng.percent(30)))
        .in_stream(14);
}

harness_base::flags! {
    Workload;

    /// Add two groups and a producer that write before the faults, and then stay idle. Their
    /// offsets and sequence numbers must survive. With --fast-aging, the internal topics are filled
    /// meanwhile.
    IDLE_CLIENTS: Flag<bool> = Flag::switch("idle-clients")
        .needs(&[Need::OwnTopic, Need::OwnClient, Need::Groups])
        .drawn("on or off", |draw, rng| {
            let ages = [&FAST_AGING, &COMPACTION, &TRANSACTIONS].iter().any(|it| draw.is_on(it));
            let share = match draw.theme {
                // The producer's retry reaches a replica that has never seen it write.
                Theme::Reassignment => 100,
                _ if ages => 35,
                _ => 10,
            };
            draw.switch(&IDLE_CLIENTS, rng.percent(share));
        })
        .in_stream(15);
}

/// Java's `delivery.timeout.ms`: no ordinary producer retries for longer.
const RETRIED_WITHIN: Duration = Duration::from_secs(120);
/// The size of the records that fill internal topics; Kafka allows 4,096 bytes of metadata.
const FILLER_BYTES: usize = 4000;
const FILL_EVERY: Duration = Duration::from_millis(200);
const WITHIN: Duration = Duration::from_secs(2);

impl WorkloadSpec {
    pub fn has_idle_clients(&self) -> bool {
        self.get(&IDLE_CLIENTS)
    }
}

/// The hash codes of the last two differ by one, so they are in different partitions.
fn groups(topic: &str) -> [String; 4] {
    ["idle", "rewound", "filler0", "filler1"].map(|it| format!("{topic}-{it}"))
}

#[derive(Default)]
pub(super) struct IdleClients {
    producer: Option<Producer>,
    plan: Option<Plan>,
    /// The producer's last batch if it was acknowledged, and when it was sent.
    last: Option<(Vec<Outgoing>, Instant)>,
}

#[async_trait]
impl Activity for IdleClients {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        let clients = context.producers.own();
        let [idle, rewound, fillers @ ..] = groups(&clients.topic).map(|it| clients.in_group(it));
        match stage {
            Stage::Setup => {
                context.begin_group(&rewound, 1).await?;
                context.begin_group(&rewound, 0).await?;
                match context.spec.transaction_version() {
                    Some(version) => {
                        committed::commit_start_offsets(&context.transactional(&idle), version)
                            .await
                    }
                    None => context.begin_group(&idle, 1).await?,
                }
                self.send(context).await;
            }
            Stage::Start if context.spec.get(&FAST_AGING) => {
                for filler in fillers {
                    fill_internal_topics(context, filler);
                }
            }
            Stage::Recovered => {
                self.retry(context).await;
                // Half of the producers stay idle until after the restart.
                if context.seed.is_multiple_of(2) {
                    self.send(context).await;
                }
            }
            Stage::ReadBack => {
                self.retry(context).await;
                let missing = context.read_offsets_back(&idle).await;
                return Ok(missing.or(context.read_offsets_back(&rewound).await));
            }
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        Names {
            topics: Vec::new(),
            groups: groups(topic).into(),
        }
    }
}

impl IdleClients {
    async fn send(&mut self, context: &Context) {
        let (clients, spec) = (context.clients.own(), &context.spec);
        // A replica may forget a producer whose batches have all been deleted.
        if !spec.is_idempotent()
            || spec.get(&DELETE_RECORDS)
            || has_retention(&context.created_with.1)
        {
            return;
        }
        let plans = spec.plan_spec(context.seed, clients.partitions);
        let new = || {
            let producers = spec.get(&PRODUCERS) + spec.get(&TRICKLES) + spec.processors();
            Plan::new(&plans, producers)
        };
        let (plan, now) = (self.plan.get_or_insert_with(new), Instant::now());
        // The producer must be remembered when compaction has removed its records.
        let batch = match clients.settings.record_keys() {
            Some(keys) => plan.tombstones(keys, clients.run),
            None => plan.one_each(),
        };
        let kind =
            producers::send(&clients, clients.new_process(), &mut self.producer, &batch).await;
        self.last = (kind == Kind::Ok).then_some((batch, now));
        self.producer.take_if(|_| kind != Kind::Ok);
    }

    /// Repeats the last batch. If that is appended again, a consumer reads it, so that the history
    /// shows the duplicate.
    async fn retry(&mut self, context: &Context) {
        let last = self
            .last
            .as_ref()
            .filter(|it| it.1.elapsed() < RETRIED_WITHIN);
        let (Some(Producer::Own(producer)), Some((batch, sent))) = (&mut self.producer, last)
        else {
            return;
        };
        let (clients, give_up) = (&context.clients, || context.is_interrupted());
        let outcome = producer
            .retry(&clients.topic, clients.run, batch, &give_up)
            .await;
        for ((message, delivery), end) in batch
            .iter()
            .zip(outcome.fates)
            .zip(clients.acknowledged_to())
        {
            if let DeliveryOutcome::Acknowledged(Some(offset)) = delivery
                && offset >= end
            {
                let (key, age) = (clients.key(message.partition), sent.elapsed().as_secs());
                let note = format!(
                    "An idle producer retried message {} of {key} after {age} s, and got offset \
                     {offset}.",
                    message.value
                );
                clients.note(note::Kind::Occurrence, note);
                reread::count(clients, message.partition, offset..offset.saturating_add(1)).await;
            }
        }
    }
}

/// Overwrites large records until the producers stop, so that the coordinators' logs are compacted.
/// Nothing depends on them, so they are not recorded, and may fail.
fn fill_internal_topics(context: &Context, clients: Clients) {
    let filler = "x".repeat(FILLER_BYTES);
    let id = format!("{}-{filler}", clients.group_name());
    let mut transactions = context.spec.transaction_version().map(|version| {
        let dialer = Dialer {
            limits: clients.limits().clone(),
            ..Dialer::default()
        };
        let inner = Coordinator::new(&clients.settings.bootstrap, &id, &clients.topic, WITHIN);
        TransactionCoordinator::new(inner.with_dialer(dialer), version)
    });
    let mut group = committed::coordinator(&clients).with_metadata(filler);
    let offsets = Vec::from_iter((0..clients.partitions.min(6)).map(|it| (it, 0)));
    tokio::spawn(async move {
        while !clients.wait(FILL_EVERY).await {
            let _ = group.commit(&Membership::none(), &offsets).await;
            if let Some(coordinator) = &mut transactions {
                let _ = coordinator.init(None, WITHIN).await;
            }
        }
    });
}
