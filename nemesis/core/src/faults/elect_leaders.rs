//! Changes leaders without a timeout or a restart: another in-sync replica is put first in the
//! assignment, and is elected as the preferred leader. No data moves.
//!
//! Elections come in bursts. A burst waits until a write has been acknowledged since the last,
//! as elections without a break starve the clients. The fault is active when Metadata shows a
//! new leader, and healed when the requests end. The replicas stay in their last order.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, Nesting, Runtimes};
use super::{Action, ElectLeaders};
use crate::admin::{Admin, AdminError, TopicState};
use crate::capability::Capability;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Inapplicable, Measured, lock};
use crate::fault_effect::FaultEffect;
use crate::node::NodeId;
use crate::replica::PartitionState;

const HOW: &str =
    "exact: AlterPartitionReassignments and ElectLeaders, where the brokers advertise them";

pub(super) const ELECT_LEADERS: Definition = Definition {
    name: "elect-leaders",
    about: "moves leaders to other in-sync replicas through the admin API, many times a minute",
    effects: &[FaultEffect::Election],
    needs: &[Capability::Reassignments, Capability::TwoBrokers],
    nesting: Nesting::Outer,
    can_be_chained: true,
    runtimes: Runtimes::managed(HOW).external(HOW).sim(HOW),
    draw: |draw| Action::ElectLeaders {
        partition: None,
        except_partition: None,
        coordinators: false,
        rounds: draw.rng.random_range(1..=4),
        every_ms: draw.one_of(&[20, 100, 400]),
        rest_ms: draw.one_of(&[800, 1_500, 2_500]),
    },
    ..Definition::BASE
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An election reaches the brokers' Metadata within this time.
const VISIBLE_WITHIN: Duration = Duration::from_secs(5);
/// Other faults may block all writes, so a burst waits no longer than this for one.
const ACKNOWLEDGED_WITHIN: Duration = Duration::from_secs(3);

#[async_trait]
impl Behavior for ElectLeaders {
    fn describe(&self) -> String {
        let mut text = match (self.partition, self.except_partition) {
            (Some(only), _) => format!("partition {only}"),
            (None, Some(spared)) => format!("all partitions but {spared}"),
            (None, None) => "all partitions".to_owned(),
        };
        if self.coordinators {
            text += ", and the coordinators";
        }
        format!(
            "{text}: an election every {} ms, and a rest of {} ms after each burst of {}",
            self.every_ms, self.rest_ms, self.rounds
        )
    }

    fn milder(&self) -> Option<Action> {
        self.coordinators.then_some(Action::ElectLeaders {
            partition: self.partition,
            except_partition: self.except_partition,
            coordinators: false,
            rounds: self.rounds,
            every_ms: self.every_ms,
            rest_ms: self.rest_ms,
        })
    }

    fn partition(&self) -> Option<u32> {
        self.partition.or(self.except_partition)
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        if self.rounds == 0 {
            return Some(("rounds", "`rounds` is at least 1"));
        }
        let has_both = self.partition.is_some() && self.except_partition.is_some();
        has_both.then_some((
            "except-partition",
            "give either `partition` or `except-partition`",
        ))
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let roles = &resolution.context.roles;
        if roles.admin().is_none() {
            let why = "the run did not create this topic".to_owned();
            return Some(Box::new(Inapplicable(why)));
        }
        if let Some(partition) = self.partition {
            resolution.record("partition", roles.partition_name(partition));
        }
        resolution.record("coordinators", self.coordinators);
        // A replay makes the same choices, and two faults of a run make different ones.
        let seed = resolution
            .tag
            .bytes()
            .fold(0, |seed, byte| seed << 8 | u64::from(byte));
        Some(Box::new(ElectionEffect {
            settings: ElectLeaders { ..*self },
            state: Mutex::new(State {
                rng: ChaCha8Rng::seed_from_u64(seed),
                leaders: BTreeMap::new(),
                changes: 0,
                own_partitions: Vec::new(),
            }),
            is_unsupported: AtomicBool::new(false),
        }))
    }
}

struct ElectionEffect {
    settings: ElectLeaders,
    state: Mutex<State>,
    is_unsupported: AtomicBool,
}

struct State {
    rng: ChaCha8Rng,
    /// The leader that was seen last, by topic and partition.
    leaders: BTreeMap<(String, u32), NodeId>,
    /// How often it was another than before.
    changes: u64,
    /// The partitions of the run's own topic.
    own_partitions: Vec<u32>,
}

/// The new orders of replicas, by partition.
type Orders = BTreeMap<u32, Vec<NodeId>>;

fn admin(context: &Context) -> &dyn Admin {
    let admin = context.roles.admin();
    admin.expect("the fault was resolved with it")
}

/// The replicas with a random in-sync follower first, if there is one.
fn reordered(partition: &PartitionState, rng: &mut ChaCha8Rng) -> Option<Vec<NodeId>> {
    let leader = partition.leader?;
    let mut followers = partition.isr.clone();
    followers.retain(|node| *node != leader && partition.replicas.contains(node));
    let successor = followers.choose(rng)?;
    let mut replicas = partition.replicas.clone();
    replicas.sort_by_key(|node| node != successor);
    Some(replicas)
}

impl ElectionEffect {
    /// The partitions that take part. Their new leaders are counted.
    async fn look(&self, context: &Context) -> Vec<TopicState> {
        let settings = &self.settings;
        let mut topics = admin(context).electable_topics(settings.coordinators).await;
        let mut state = lock(&self.state);
        if let Some((own, others)) = topics.split_first_mut() {
            state.own_partitions = own.partitions.keys().copied().collect();
            own.partitions.retain(|&number, _| {
                settings.partition.is_none_or(|only| only == number)
                    && settings.except_partition != Some(number)
            });
            for other in others.iter_mut().filter(|topic| !topic.is_internal) {
                other.partitions.retain(|_, _| settings.partition.is_none());
            }
        }
        for topic in &topics {
            for (&number, partition) in &topic.partitions {
                let Some(leader) = partition.leader else {
                    continue;
                };
                let before = state.leaders.insert((topic.name.clone(), number), leader);
                state.changes += u64::from(before.is_some_and(|before| before != leader));
            }
        }
        topics
    }

    /// Asks for new leaders: of every partition if `is_for_all`, and otherwise of about half.
    async fn round(&self, context: &Context, is_for_all: bool) -> Result<(), Failure> {
        let topics = self.look(context).await;
        let orders_of = |topic: &TopicState| {
            let rng = &mut lock(&self.state).rng;
            let mut orders = Orders::new();
            for (&number, partition) in &topic.partitions {
                if is_for_all || self.settings.partition.is_some() || rng.random() {
                    orders.extend(reordered(partition, rng).map(|replicas| (number, replicas)));
                }
            }
            (!orders.is_empty()).then(|| (topic.name.clone(), orders))
        };
        let orders = Vec::from_iter(topics.iter().filter_map(orders_of));
        context.skip_if_halted()?;
        let admin = admin(context);
        let elections = orders
            .iter()
            .map(|(topic, orders)| admin.elect(topic, orders));
        for result in join_all(elections).await {
            // Other errors concern one partition, or one moment.
            if let Err(AdminError::Unsupported(why)) = result {
                self.is_unsupported.store(true, Ordering::Relaxed);
                return Err(Failure::NoTarget(why));
            }
        }
        Ok(())
    }

    async fn rest(&self, context: &Context) {
        let partitions = lock(&self.state).own_partitions.clone();
        let acknowledged = || {
            let each = partitions
                .iter()
                .map(|&number| context.roles.acknowledged(number));
            each.fold(0, i64::wrapping_add)
        };
        sleep(Duration::from_millis(self.settings.rest_ms.into()) / 2).await;
        // Writes that were acknowledged just after the burst may have preceded it.
        let before = acknowledged();
        sleep(Duration::from_millis(self.settings.rest_ms.into()) / 2).await;
        let deadline = Instant::now() + ACKNOWLEDGED_WITHIN;
        while acknowledged() == before && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[async_trait]
impl Effect for ElectionEffect {
    fn why_missed(&self) -> Option<String> {
        (lock(&self.state).changes == 0).then(|| "no leader changed".to_owned())
    }

    fn is_unsupported(&self) -> bool {
        self.is_unsupported.load(Ordering::Relaxed)
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        self.round(context, true).await
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        let deadline = Instant::now() + context.effect_timeout(VISIBLE_WITHIN);
        while Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            self.look(context).await;
            let changes = lock(&self.state).changes;
            if changes > 0 {
                return Ok(json!({"leader-changes": changes}));
            }
            self.round(context, true).await?;
        }
        let why = "no leader changed; a partition needs an in-sync follower that can take over";
        Err(Failure::NoTarget(why.to_owned()))
    }

    async fn repeat(&self, context: &Context) {
        let between_rounds = Duration::from_millis(self.settings.every_ms.into());
        // Applying the fault was the first round.
        for done in 1_u32.. {
            match done.is_multiple_of(self.settings.rounds) {
                true => self.rest(context).await,
                false => sleep(between_rounds).await,
            }
            if self.round(context, false).await.is_err() {
                return;
            }
        }
    }

    async fn heal(&self, _: &Context) -> Result<(), Failure> {
        Ok(())
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        self.look(context).await;
        Ok(json!({"leader-changes": lock(&self.state).changes}))
    }
}
