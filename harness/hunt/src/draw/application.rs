//! Draws the plan of a hunt for an application's bugs.
//!
//! An application loses or repeats a record when a request fails, when a broker loses what only it
//! had, when its database fails, or when its process ends between two steps. Runs are few, so each
//! plan has some of all that, and consecutive seeds take the likeliest episodes in turn.
//!
//! After a kill, a plan leaves no time for a session to expire, because the nemesis waits until
//! output resumes.

use harness_base::rng::Rng;
use nemesis_core::wire::Request;
use nemesis_core::{Action, Chain, FaultKind, Listener, Shape, Target, Trigger};
use rand::Rng as _;

use super::chains::{pause_of_all_brokers, refusal_of};
use crate::{Facts, Plan, Service, Step};

const LEAD_IN_MS: u64 = 1_000;
/// Between two episodes, the application is to get back to work.
const PAUSE_MS: u64 = 2_000;
/// The output of an application without a description cannot be seen. After a kill, it gets this
/// long for a default session of 45 s to expire, and for its group to rebalance.
const REJOIN_MS: u64 = 50_000;
/// Kafka Streams holds the results of an aggregation back until it commits, by default this often.
const STREAMS_COMMIT_MS: u64 = 30_000;
/// The application is killed or paused this long before a refusal ends.
const BEFORE_THE_END_MS: u64 = 700;
/// A refusal of this length leaves an instance with unsent outputs, and makes no client give up.
const BRIEF_REFUSAL_MS: u64 = 1_500;
/// Kafka's defaults elect a new leader within this time.
const ELECTION_MS: u64 = 30_000;
/// The usual time from the isolation of a leader to a full ISR.
const CHAIN_MS: u64 = 6_000;
/// An application that was ended is started again after this time.
const DOWN_MS: u64 = 200;
const SHORTEST_REFUSAL_MS: u64 = 6_000;
const LONGEST_REFUSAL_MS: u64 = 18_000;
/// One in this many plans ends with an outage that outlasts timeouts of the application's clients.
const PLANS_PER_OUTAGE: u64 = 4;
/// The lengths of those outages, which take turns. By default, Kafka's request timeout is 30 s, its
/// session timeout 45 s, and its delivery timeout 120 s.
const OUTAGES_MS: [u64; 2] = [50_000, 125_000];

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

/// The further kinds for an application with a database or other services.
pub(crate) const KINDS_FOR_SERVICES: [FaultKind; 2] = [FaultKind::Reset, FaultKind::HalfOpen];
/// These make the application's writes to a service fail.
const FAILURES_OF_SERVICE: [FaultKind; 3] = [FaultKind::Reset, FaultKind::Kill, FaultKind::Stop];
/// These make those writes hang.
const SILENCES_OF_SERVICE: [FaultKind; 3] =
    [FaultKind::Partition, FaultKind::Pause, FaultKind::HalfOpen];

/// What the search knows of an application.
#[derive(Clone, Debug, Default)]
pub struct Application {
    /// Its topics, as a schedule names them.
    pub topics: Vec<String>,
    /// Those that it writes.
    pub outputs: Vec<String>,
    /// It reads a topic or is not described, and so may commit offsets.
    pub consumes: bool,
    /// It writes a topic or is not described.
    pub produces: bool,
    /// Its records are checked.
    pub is_described: bool,
    /// One of its outputs is a count or a sum.
    pub aggregates: bool,
    /// An instance that is paused comes back as a zombie.
    pub has_several_instances: bool,
    /// Its file makes promises about single outputs, beyond one guarantee.
    pub has_further_promises: bool,
    /// Those on which it depends, such as its database.
    pub services: Vec<Service>,
}

impl Application {
    fn sends(&self, request: Request) -> bool {
        match request {
            Request::Produce | Request::EndTxn => self.produces,
            Request::Fetch | Request::OffsetCommit | Request::TxnOffsetCommit => self.consumes,
            _ => false,
        }
    }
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
    kinds: &[FaultKind],
    facts: &Facts,
    application: &Application,
) -> Plan {
    let mut episodes = Episodes {
        plan: Plan::default(),
        rng,
        application,
        kinds,
        facts,
        chained_ms: 0,
    };
    // One run of an aggregation may take a whole short hunt, so each tries to make it count twice.
    let is_even = seed.is_multiple_of(2);
    let writes_only_to_services = !application.produces && !application.services.is_empty();
    if application.consumes && (is_even || application.aggregates) {
        episodes.kill_during_refusal(Request::OffsetCommit);
    } else if !writes_only_to_services {
        episodes.kill_during_refusal(Request::Produce);
    }
    // By now, even an instance that started slowly has joined its group.
    if application.has_several_instances {
        episodes.make_a_zombie();
    }
    if application.produces {
        episodes.disturb_writes(seed);
    }
    episodes.disturb_service(&FAILURES_OF_SERVICE, seed);
    let silence_end_ms = episodes.disturb_service(&SILENCES_OF_SERVICE, seed);
    // As during a refusal of Produce, it then has work in hand that it may already have committed.
    if let Some(end_ms) = silence_end_ms
        && episodes.offers(FaultKind::ApplicationKill)
    {
        let kill = Action::ApplicationKill {};
        episodes
            .plan
            .push(end_ms - BEFORE_THE_END_MS, DOWN_MS, kill);
    }
    episodes.add_any_fault();
    if application.aggregates && !is_even && episodes.offers(FaultKind::ApplicationKill) {
        episodes.kill_during_refusal(Request::Produce);
    } else {
        episodes.end_application_at_work(seed);
    }
    if seed.is_multiple_of(PLANS_PER_OUTAGE) {
        let turn = (seed / PLANS_PER_OUTAGE) as usize % OUTAGES_MS.len();
        episodes.outlast_timeouts(OUTAGES_MS[turn]);
    }
    episodes.plan.fit_time();
    episodes.plan
}

/// Cuts a broker off from the others: on these listeners only, or else on all.
pub(crate) fn isolation(target: Target, only: Vec<Listener>) -> Action {
    Action::Partition {
        shape: Shape::Isolate { target },
        spares: Vec::new(),
        only,
        clients: false,
    }
}

impl Episodes<'_> {
    /// Even seeds refuse writes, and odd ones lose a leader. If only one is possible, all do that.
    fn disturb_writes(&mut self, seed: u64) {
        let can_lose_leader = self.offers(FaultKind::Partition) && self.facts.replicas > 1;
        let prefers_refusal = seed.is_multiple_of(2) || !can_lose_leader;
        if prefers_refusal && self.offers(FaultKind::ErrorCode) {
            let for_ms = self
                .rng
                .log_uniform(SHORTEST_REFUSAL_MS, LONGEST_REFUSAL_MS);
            self.refuse(Request::Produce, for_ms);
        } else if can_lose_leader {
            self.lose_a_leader();
        }
    }

    /// Consecutive seeds take the services in turn, and then those of the `kinds` that they
    /// survive. Returns when the fault ends, if there is one.
    fn disturb_service(&mut self, kinds: &[FaultKind], seed: u64) -> Option<u64> {
        let services = &self.application.services;
        let round = (seed as usize).checked_div(services.len())?;
        let service = &services[seed as usize % services.len()];
        let mut kinds = kinds.to_vec();
        kinds.retain(|kind| self.kinds.contains(kind) && service.survives.contains(kind));
        let turn = round.checked_rem(kinds.len())?;
        let (target, listeners) = (service.target(), Vec::new());
        let action = match kinds[turn] {
            FaultKind::Reset => Action::Reset { target, listeners },
            FaultKind::HalfOpen => Action::HalfOpen { target, listeners },
            FaultKind::Kill => Action::Kill { target },
            FaultKind::Stop => Action::Stop { target },
            FaultKind::Pause => Action::Pause { target },
            _ => isolation(target, Vec::new()),
        };
        let at_ms = self.next_ms();
        let for_ms = self.rng.log_uniform(2_000, 8_000);
        self.plan.push(at_ms, for_ms, action);
        Some(at_ms + for_ms)
    }

    /// An application that is killed while it cannot commit repeats work. One that is killed while
    /// it cannot write may lose work.
    fn kill_during_refusal(&mut self, request: Request) {
        if !self.offers(FaultKind::ApplicationKill) {
            return;
        }
        let mut for_ms = self
            .rng
            .log_uniform(SHORTEST_REFUSAL_MS, LONGEST_REFUSAL_MS / 2);
        if request == Request::OffsetCommit && self.application.aggregates {
            for_ms += STREAMS_COMMIT_MS;
        }
        self.strike_during_refusal(Action::ApplicationKill {}, request, for_ms);
    }

    /// Pauses an instance that has outputs in hand, until the others have taken over.
    fn make_a_zombie(&mut self) {
        if self.offers(FaultKind::ApplicationPause) {
            let pause = Action::ApplicationPause {};
            self.strike_during_refusal(pause, Request::Produce, BRIEF_REFUSAL_MS);
        }
    }

    /// Adds a fault of the application, at the end of a refusal if it can have that.
    fn strike_during_refusal(&mut self, action: Action, request: Request, for_ms: u64) {
        let at_ms = match self.offers(FaultKind::ErrorCode) && self.application.sends(request) {
            true => self.refuse(request, for_ms) - BEFORE_THE_END_MS,
            false => self.next_ms(),
        };
        self.plan.push(at_ms, DOWN_MS, action);
    }

    /// Stops or kills the application while nothing else is wrong. A kill costs a session, so one
    /// that both consumes and produces gets it only in every third plan.
    fn end_application_at_work(&mut self, seed: u64) {
        let does_both = self.application.consumes && self.application.produces;
        let mut kinds = [FaultKind::ApplicationKill, FaultKind::ApplicationStop];
        if does_both != (seed % 3 == 2) {
            kinds.reverse();
        }
        if let Some(kind) = kinds.into_iter().find(|kind| self.offers(*kind)) {
            let at_ms = self.next_ms();
            let action = kind.draw_action(0, self.facts.brokers, 1);
            self.plan.push(at_ms, DOWN_MS, action);
        }
    }

    /// Lets no broker respond, or else refuses every write.
    fn outlast_timeouts(&mut self, for_ms: u64) {
        if self.offers(FaultKind::Pause) {
            let pauses = pause_of_all_brokers(self.facts.brokers, for_ms);
            let first = self.plan.faults.len();
            let at_ms = self.next_ms();
            self.plan
                .push_chain(at_ms, Chain::new(0, ELECTION_MS), pauses);
            self.aim(first, &self.application.topics);
        } else if self.offers(FaultKind::ErrorCode) && self.application.produces {
            self.refuse(Request::Produce, for_ms);
        }
    }

    fn offers(&self, kind: FaultKind) -> bool {
        self.kinds.contains(&kind) && (self.facts.brokers > 1 || !kind.needs_two_brokers())
    }

    /// Draws when the next episode begins.
    fn next_ms(&mut self) -> u64 {
        let last = self.plan.faults.last().map(|fault| fault.action.kind());
        let pause_ms = match last {
            Some(FaultKind::ApplicationKill) if !self.application.is_described => REJOIN_MS,
            _ => PAUSE_MS,
        };
        let end_ms = self.plan.end_ms().max(self.chained_ms);
        let pause_ms = pause_ms + self.rng.0.random_range(0..1_000);
        if end_ms == 0 {
            LEAD_IN_MS
        } else {
            end_ms + pause_ms
        }
    }

    /// Aims the faults from position `first` on at one of these topics.
    fn aim(&mut self, first: usize, topics: &[String]) {
        let topic = self.rng.some(topics, 1..=1).pop();
        for fault in &mut self.plan.faults[first..] {
            fault.topic.clone_from(&topic);
        }
    }

    /// Makes every request of this type fail, and returns when that ends.
    fn refuse(&mut self, request: Request, for_ms: u64) -> u64 {
        let at_ms = self.next_ms();
        self.plan.push(at_ms, for_ms, refusal_of(request));
        at_ms + for_ms
    }

    /// The leader of an output partition takes writes that no follower gets, and is replaced.
    fn lose_a_leader(&mut self) {
        let partition = self.rng.0.random_range(0..self.facts.partitions.max(1));
        let action = isolation(Target::Leader { partition }, Vec::new());
        let step = Step::new(action, self.rng.log_uniform(500, 3_000)).until(Trigger::NewLeader);
        let first = self.plan.faults.len();
        let at_ms = self.next_ms();
        self.plan
            .push_chain(at_ms, Chain::new(partition, ELECTION_MS), vec![step]);
        self.chained_ms = at_ms + CHAIN_MS;
        self.aim(first, &self.application.outputs);
    }

    /// Adds one fault of any kind but those that end the application.
    fn add_any_fault(&mut self) {
        let ends_application =
            |kind: FaultKind| kind.is_of_application() && kind != FaultKind::ApplicationPause;
        let mut kinds = self.kinds.to_vec();
        kinds.retain(|kind| self.offers(*kind) && !ends_application(*kind));
        let Some(kind) = self.rng.some(&kinds, 1..=1).pop() else {
            return;
        };
        let action = self.draw_action(kind);
        let needs_topic = action.names_a_partition() && kind != FaultKind::Reassign;

        let first = self.plan.faults.len();
        let at_ms = self.next_ms();
        // The longest faults outlast a short session.
        let for_ms = self.rng.log_uniform(3_000, 10_000);
        self.plan.push(at_ms, for_ms, action);
        if needs_topic {
            self.aim(first, &self.application.topics);
        }
    }

    /// A fault of requests affects a request that the application sends.
    fn draw_action(&mut self, kind: FaultKind) -> Action {
        let seed = self.rng.0.random();
        let mut action = kind.draw_action(seed, self.facts.brokers, self.facts.partitions.max(1));
        let mut requests = self.facts.requests.clone();
        requests.retain(|request| self.application.sends(*request) && kind.can_affect(*request));
        if let Some(request) = self.rng.some(&requests, 1..=1).pop() {
            action.aim_at(request, &mut self.rng.0);
            // The application may use any broker.
            if let Action::Wire { target, .. } = &mut action {
                *target = None;
            }
        }
        action
    }
}
