//! The consumer group as a whole: its first offsets, `--group-churn`, its catching up after the
//! faults, and its offsets at the end.
//!
//! The reference broker's default group does not affect the schedule, so that a seed draws the same
//! faults for every broker. No member crashes, pauses or leaves on purpose after the last fault, so
//! that the harness's own disturbances count against no limit. In a simulation, or a run without
//! faults, they end with the main phase.

use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use harness_base::history::Proof;
use harness_base::limits::Limit;
use harness_base::note;
use harness_base::seed::activity_stream;
use harness_kafka::secure::claim::Names;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::{Activity, Context, GROUP_CHURN, Stage, VERIFIABLE_CONSUMER};
use crate::traffic::{Clients, committed, members};

const AGAIN: Duration = Duration::from_millis(100);
/// The group is stopped for at most this many pauses, in which its members have to leave.
const ATTEMPTS: u32 = 8;
const PAUSE: Duration = Duration::from_millis(500);
/// The most offsets by which it is rewound.
const REWOUND_MAX: i64 = 200;

const CONSUMER_SESSION: &str = "group.consumer.session.timeout.ms";
/// Its default in Apache Kafka.
const DEFAULT_CONSUMER_SESSION: Duration = Duration::from_secs(45);

#[derive(Default)]
pub(super) struct Group {
    churn: Option<JoinHandle<bool>>,
}

#[async_trait]
impl Activity for Group {
    async fn at(&mut self, stage: Stage, context: &Context) -> anyhow::Result<Option<Proof>> {
        match stage {
            Stage::Setup => context.begin_group(&context.clients, 0).await?,
            Stage::Start if context.spec.get(&GROUP_CHURN) => {
                let rng = activity_stream(context.seed, GROUP_CHURN.name);
                self.churn = Some(tokio::spawn(churn(context.producers.own(), rng)));
            }
            Stage::Stop => {
                if let Some(task) = self.churn.take()
                    && !task.await?
                {
                    let text = "The run ended before --group-churn had stopped the group once.";
                    context.clients.note_left_out(&GROUP_CHURN, text);
                }
            }
            Stage::Recovered => return Ok(catch_up(context).await),
            Stage::ReadBack => return Ok(context.read_offsets_back(&context.clients).await),
            _ => {}
        }
        Ok(None)
    }

    fn may_create(&self, topic: &str) -> Names {
        let (topics, groups) = (Vec::new(), vec![committed::group_of(topic)]);
        Names { topics, groups }
    }
}

impl Context {
    /// Commits a group's first offsets, `ahead` of the start of each partition.
    pub(super) async fn begin_group(&self, group: &Clients, ahead: i64) -> anyhow::Result<()> {
        match committed::begin_at(group, ahead, &|| self.is_interrupted()).await {
            Err(why) if !self.is_interrupted() => anyhow::bail!(why),
            _ => Ok(()),
        }
    }

    /// Finds out for how long a real cluster leaves a crashed member its partitions. In the
    /// consumer protocol the brokers decide that (KIP-848).
    pub async fn learn_session_timeout(&mut self) {
        if self.spec.uses_consumer_protocol() {
            let within = self.limits().response().time();
            let settings = self.brokers.broker_settings(within).await;
            let millis = settings
                .get(CONSUMER_SESSION)
                .and_then(|text| text.parse().ok());
            self.brokers_session_timeout =
                millis.map_or(DEFAULT_CONSUMER_SESSION, Duration::from_millis);
        }
    }

    /// The limit for a group's progress. None is due until the sessions of the members that were
    /// disturbed have expired.
    pub(super) fn limit_of_groups(&self) -> Limit {
        let absence = members::longest_pause(&self.clients).max(self.brokers_session_timeout);
        self.limits().recovery().after(absence)
    }

    /// Records a group's offsets, or says why they cannot be fetched.
    pub(super) async fn read_offsets_back(&self, group: &Clients) -> Option<Proof> {
        self.read_offsets_within(group, self.limits().recovery())
            .await
    }

    pub(super) async fn read_offsets_within(&self, group: &Clients, limit: Limit) -> Option<Proof> {
        let wait = self.wait(limit);
        let why = committed::read_back(group, &|| wait.is_over())
            .await
            .err()?;
        match wait.check(&why) {
            Ok(()) => Some(Proof::Permanent(why)),
            unmet => Proof::of(unmet),
        }
    }
}

/// Returns whether it has stopped the group at all.
async fn churn(clients: Clients, mut rng: ChaCha8Rng) -> bool {
    let mut has_stopped = false;
    let mut coordinator = committed::coordinator(&clients);
    let partitions = Vec::from_iter(0..clients.partitions);
    while !clients
        .wait(Duration::from_millis(rng.random_range(2_000..9_000)))
        .await
        && clients.may_disturb()
    {
        has_stopped = true;
        clients.is_group_stopped.store(true, Ordering::Relaxed);
        let by = rng
            .random_bool(0.6)
            .then(|| rng.random_range(1..=REWOUND_MAX));
        for _ in 0..ATTEMPTS {
            let (false, Some(by)) = (clients.wait(PAUSE).await, by) else {
                break;
            };
            let offsets = coordinator.committed(&partitions).await.unwrap_or_default();
            let rewound = Vec::from_iter(offsets.into_iter().filter_map(|(partition, offset)| {
                Some((
                    partition,
                    (offset? - by)
                        .max(clients.first_kept(partition))
                        .min(offset?),
                ))
            }));
            if !rewound.is_empty()
                && committed::reset(&clients, &mut coordinator, &rewound)
                    .await
                    .is_ok()
            {
                break;
            }
        }
        clients.is_group_stopped.store(false, Ordering::Relaxed);
    }
    has_stopped
}

/// Waits until the members have polled what was acknowledged, and says where they stay if they do
/// not. The final reads bypass the group, so only this shows that it still works.
async fn catch_up(context: &Context) -> Option<Proof> {
    let clients = &context.consumers;
    let mut wait = context.wait(context.limit_of_groups());
    let limit = wait.limit().time();
    let is_verifiable = context.spec.text(&VERIFIABLE_CONSUMER).is_some();
    let (mut ends, began) = (clients.acknowledged_to(), Instant::now());
    let (mut seen, mut moved_at) = (clients.group_seen_to(), began);
    // Slow members that keep moving need not hold up the run.
    while !context.is_interrupted()
        && !context.has_library_failed()
        && (is_verifiable || moved_at < began + context.limits().recovery().time())
    {
        let mut each = (0..).zip(seen.iter().zip(&mut ends));
        let (partition, (&at, end)) = each.find(|(_, (at, end))| **at < **end)?;
        let key = clients.key(partition);
        if clients.first_kept(partition) >= *end {
            let note = format!(
                "{key} was emptied before the group had read it, so its progress was not checked."
            );
            clients.note(note::Kind::PartlyTested, note);
            *end = at;
        } else if let Err(unmet) = wait.check(&key) {
            let expired = unmet.expired()?;
            // Those records may be lost or removed, which is for the checker to judge.
            if crate::traffic::reread::count(&context.clients, partition, at..*end)
                .await
                .0
                > 0
            {
                let who = match is_verifiable {
                    true => "the verifiable consumers".to_owned(),
                    false => format!("the members of group {}", clients.group_name()),
                };
                let what = format!("{who} stayed at offset {at} of {key} for {limit:?}");
                return context
                    .attribute_stall(clients, expired.described(what))
                    .await;
            }
            *end = at;
        }
        sleep(AGAIN).await;
        if seen != clients.group_seen_to() {
            (seen, moved_at) = (clients.group_seen_to(), Instant::now());
            wait.restart();
        }
    }
    None
}
