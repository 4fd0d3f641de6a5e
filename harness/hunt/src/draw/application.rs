//! Draws the plan of a hunt for an application's bugs.
//!
//! An application loses or repeats a record when a request fails, when a broker loses what only it
//! had, or when its process ends between two steps. Runs are few, so each plan has some of all
//! that, and consecutive seeds take the likeliest episodes in turn.

use harness_base::rng::Rng;
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, Chain, FaultKind, Shape, Target, Trigger, WireFault};
use rand::Rng as _;

use super::Capabilities;
use crate::{Facts, Plan, Step};

const LEAD_IN_MS: u64 = 1_000;
/// Between two episodes, the application is to get back to work.
const PAUSE_MS: u64 = 2_000;
/// After it was killed, a short session must expire and its group must rebalance.
const REJOIN_MS: u64 = 10_000;
/// Kafka's defaults elect a new leader within this time.
const ELECTION_MS: u64 = 30_000;
/// The usual time from the isolation of a leader to a full ISR.
const CHAIN_MS: u64 = 6_000;

/// The kinds that a hunt draws for an application, unless the user names others.
pub const KINDS: [FaultKind; 13] = [
    FaultKind::Partition,
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Stop,
    FaultKind::DropResponse,
    FaultKind::DelayResponse,
    FaultKind::DuplicateRequest,
    FaultKind::DelayRequest,
    FaultKind::ErrorCode,
    FaultKind::StaleMetadata,
    FaultKind::ApplicationKill,
    FaultKind::ApplicationPause,
    FaultKind::ApplicationStop,
];

/// What the search knows of an application.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Application {
    /// Its topics, as a schedule names them.
    pub topics: Vec<String>,
    /// Those that it writes.
    pub outputs: Vec<String>,
    /// It reads a topic or is not described, and so may commit offsets.
    pub consumes: bool,
    /// It writes a topic or is not described.
    pub produces: bool,
}

struct Episodes<'a> {
    plan: Plan,
    rng: Rng,
    application: &'a Application,
    kinds: &'a [FaultKind],
    facts: &'a Facts,
    /// When the last chain is expected to have ended.
    chained_ms: u64,
}

pub(super) fn draw(
    seed: u64,
    rng: Rng,
    (cluster, facts): (&Capabilities, &Facts),
    application: &Application,
) -> Plan {
    let kinds = &cluster.kinds;
    let mut episodes = Episodes {
        plan: Plan::default(),
        rng,
        application,
        kinds,
        facts,
        chained_ms: 0,
    };
    if application.produces {
        // With one of the two kinds missing, the other is drawn every time.
        let _ = seed.is_multiple_of(2) && episodes.refuse_writes(false)
            || episodes.lose_a_leader()
            || episodes.refuse_writes(false);
    }
    let ends = [FaultKind::ApplicationKill, FaultKind::ApplicationStop];
    // What it has taken over and not yet written is lost if it ends during the refusal.
    let is_nested = seed % 2 == 1 && application.produces && episodes.refuse_writes(true);
    let has_ended = is_nested
        || episodes.end_application(ends[usize::from(seed % 3 == 2)])
        || episodes.end_application(ends[0]);
    episodes.any(if has_ended && application.consumes {
        REJOIN_MS
    } else {
        PAUSE_MS
    });
    if !application.produces || !application.consumes {
        episodes.end_application(ends[0]);
    }
    episodes.plan.fit_time();
    episodes.plan
}

impl Episodes<'_> {
    fn offers(&self, kind: FaultKind) -> bool {
        self.kinds.contains(&kind) && (self.facts.brokers > 1 || !kind.needs_two_brokers())
    }

    fn next_ms(&mut self, pause_ms: u64) -> u64 {
        let end_ms = self.plan.end_ms().max(self.chained_ms);
        let pause_ms = pause_ms + self.rng.0.random_range(0..1_000);
        if end_ms == 0 {
            LEAD_IN_MS
        } else {
            end_ms + pause_ms
        }
    }

    /// Aims the faults from `first` on at one of these topics.
    fn aim(&mut self, first: usize, topics: &[String]) {
        let topic = self.rng.some(topics, 1..=1).pop();
        self.plan.faults[first..]
            .iter_mut()
            .for_each(|it| it.topic.clone_from(&topic));
    }

    /// Every Produce request fails, for longer than a few retries take.
    fn refuse_writes(&mut self, and_kill: bool) -> bool {
        if !self.offers(FaultKind::ErrorCode)
            || and_kill && !self.offers(FaultKind::ApplicationKill)
        {
            return false;
        }
        let wire = WireFault::ErrorCode {
            request: Request::Produce,
            percent: 100,
            partition: None,
            lie: InjectedError::NotLeader,
        };
        let (at_ms, for_ms) = (
            self.next_ms(PAUSE_MS),
            self.rng
                .log_uniform(6_000, if and_kill { 9_000 } else { 18_000 }),
        );
        self.plan
            .push(at_ms, for_ms, Action::Wire { target: None, wire });
        if and_kill {
            self.plan
                .push(at_ms + for_ms - 700, 200, Action::ApplicationKill {});
        }
        true
    }

    /// The leader of an output partition takes writes that no follower gets, and is replaced.
    fn lose_a_leader(&mut self) -> bool {
        if !self.offers(FaultKind::Partition) || self.facts.replicas < 2 {
            return false;
        }
        let partition = self.rng.0.random_range(0..self.facts.partitions.max(1));
        let shape = Shape::Isolate {
            target: Target::Leader { partition },
        };
        let action = Action::Partition {
            shape,
            spares: Vec::new(),
            only: Vec::new(),
            clients: false,
        };
        let step = Step::new(action, self.rng.log_uniform(500, 3_000)).until(Trigger::NewLeader);
        let (first, at_ms) = (self.plan.faults.len(), self.next_ms(PAUSE_MS));
        self.plan
            .push_chain(at_ms, Chain::new(partition, ELECTION_MS), vec![step]);
        self.chained_ms = at_ms + CHAIN_MS;
        self.aim(first, &self.application.outputs);
        true
    }

    /// One fault of any kind but those that end the application.
    fn any(&mut self, pause_ms: u64) {
        let mut kinds = self.kinds.to_vec();
        kinds.retain(|it| {
            self.offers(*it) && (!it.is_of_application() || *it == FaultKind::ApplicationPause)
        });
        let Some(kind) = self.rng.some(&kinds, 1..=1).pop() else {
            return;
        };
        let mut action = kind.draw_action(
            self.rng.0.random(),
            self.facts.brokers,
            self.facts.partitions.max(1),
        );
        let is_used = |it: &Request| match it {
            Request::Produce | Request::EndTxn => self.application.produces,
            Request::Fetch | Request::OffsetCommit | Request::TxnOffsetCommit => {
                self.application.consumes
            }
            _ => false,
        };
        let mut requests = self.facts.requests.clone();
        requests.retain(|it| is_used(it) && kind.can_affect(*it));
        if let Some(request) = self.rng.some(&requests, 1..=1).pop() {
            action.aim_at(request, &mut self.rng.0);
            // The application may use any broker.
            if let Action::Wire { target, .. } = &mut action {
                *target = None;
            }
        }
        let (first, at_ms) = (self.plan.faults.len(), self.next_ms(pause_ms));
        let is_aimed = action.names_a_partition() && kind != FaultKind::Reassign;
        // The longest outlast a short session.
        self.plan
            .push(at_ms, self.rng.log_uniform(3_000, 10_000), action);
        if is_aimed {
            self.aim(first, &self.application.topics);
        }
    }

    fn end_application(&mut self, kind: FaultKind) -> bool {
        let (at_ms, is_offered) = (self.next_ms(PAUSE_MS), self.offers(kind));
        if is_offered {
            self.plan
                .push(at_ms, 200, kind.draw_action(0, self.facts.brokers, 1));
        }
        is_offered
    }
}
