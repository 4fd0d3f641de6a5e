//! Draws the faults of a plan, by its theme.

use harness_base::flag::{Speed, Theme};
use harness_base::rng::Rng;
use nemesis_core::wire::Request;
use nemesis_core::{Action, Chain, FaultKind, Trigger};

use super::chains::{CHAINS_WITH_CRASHES, Chains, ROUNDS, fits_any_chain, restarts, untangle};
use super::style::Style;
use super::{Capabilities, services};
use crate::{Facts, Plan, Step};

/// Some writes are acknowledged before the first fault.
const LEAD_IN_MS: u64 = 700;
/// The share of a dense plan's chains of any theme that have elections beside them.
const DENSE_ELECTIONS_PERCENT: u32 = 40;
/// The share of the chains that are mutated, in a plan that has such chains.
const MUTATED_PERCENT: u32 = 50;
/// On a real cluster, this many chains that restart no broker precede the others. They cost a
/// fraction of the time.
const CHAINS_WITHOUT_RESTART: usize = 4;
const CHAINS_WITH_HOLDS: usize = 10;
/// Transactions and groups make each second of a plan twice as expensive.
const CHAINS_WITH_COORDINATORS: usize = 2;
/// A real run takes long to start and to end, so it has this many chains of request faults.
const REAL_CHAINS_WITH_REQUESTS: usize = 4;
/// The share of the other plans whose chains have elections beside them.
const ELECTIONS_PERCENT: u32 = 85;
/// In a simulation, elections cost more than the faults beside them.
const SIMULATED_ELECTIONS_PERCENT: u32 = 15;
/// The share of plans in which clients fail beside the brokers.
const SIMULATED_CLIENT_FAULTS_PERCENT: u32 = 80;
/// On a real cluster, each client then needs a process of its own.
const CLIENT_FAULTS_PERCENT: u32 = 25;

/// A plan while its faults are being drawn.
struct Draft<'a> {
    plan: Plan,
    chains: Chains<'a>,
    capabilities: &'a Capabilities,
    style: Style,
    speed: Speed,
    /// Whether leaders are changed beside each chain that allows it.
    has_elections: bool,
    /// Whether a client fails in each chain that allows it.
    has_client_faults: bool,
}

/// Adds the faults of a theme to a plan that has only its settings.
pub(super) fn draw(
    plan: Plan,
    rng: Rng,
    capabilities: &Capabilities,
    facts: &Facts,
    style: Style,
    speed: Speed,
) -> Plan {
    let theme = style.theme;
    let mut chains = Chains::new(rng, capabilities, facts, speed);
    let has_spare_broker = facts.brokers > facts.replicas;
    if theme != Theme::Reassignment && !(style.is_dense && has_spare_broker) {
        chains.offered.retain(|kind| *kind != FaultKind::Reassign);
    }
    let has_elections = match theme {
        _ if !chains.can_elect() => false,
        Theme::Elections | Theme::DiskPoints => true,
        Theme::Replication | Theme::Requests | Theme::Mixed | Theme::Holds => {
            chains.rng.percent(match capabilities.is_simulated {
                true => SIMULATED_ELECTIONS_PERCENT,
                false => ELECTIONS_PERCENT,
            })
        }
        _ => false,
    };
    let has_client_faults = !matches!(theme, Theme::Outage | Theme::StaleLeader)
        && chains.rng.percent(match capabilities.is_simulated {
            true => SIMULATED_CLIENT_FAULTS_PERCENT,
            false => CLIENT_FAULTS_PERCENT,
        });
    let mut draft = Draft {
        has_elections,
        has_client_faults,
        plan,
        chains,
        capabilities,
        style,
        speed,
    };
    if style.outlasts_clients {
        draft.add_outage_beyond_timeouts();
    } else if style.is_dense && !capabilities.is_simulated {
        draft.add_chains_of_all_themes();
    }
    // The user may have named only kinds that those chains cannot have.
    if draft.plan.faults.is_empty() {
        draft.add_faults_of_theme();
    }
    if style.is_dense && capabilities.is_simulated {
        draft.add_chains_of_any_theme(1);
    }
    draft.finish()
}

impl<'a> Draft<'a> {
    fn add_faults_of_theme(&mut self) {
        match self.style.theme {
            Theme::Calm => {}
            Theme::Replication => {
                self.add_chains_without_restart(Chains::around_replication);
                self.add_chains(Chains::around_replication);
            }
            Theme::DiskPoints => self.add_faults_at_points(),
            Theme::Holds => self.add_holds(),
            Theme::Elections => self.add_elections(),
            Theme::Reassignment => self.add_chains(Chains::around_reassignment),
            Theme::LostDisk => self.add_chains(Chains::around_lost_disk),
            Theme::StaleLeader => self.add_chains(Chains::around_stale_leader),
            Theme::Coordinators => self.add_coordinator_faults(),
            Theme::CrashRecovery => self.add_chains(Chains::repeated_crashes),
            Theme::Requests => self.add_request_faults(),
            Theme::Mixed if self.capabilities.tests_only_library => self.add_faults_for_library(),
            Theme::Mixed => self.add_mixed_faults(),
            Theme::Services => self.add_service_faults(),
            Theme::Outage => self.add_outage(),
        }
    }

    fn add_chain(&mut self, mut steps: Vec<Step>) {
        if self.style.is_mutated && self.chains.rng.percent(MUTATED_PERCENT) {
            steps = self.chains.mutated(steps);
        }
        if !self.capabilities.is_simulated {
            steps
                .iter_mut()
                .for_each(|step| self.replace_futile_waits(step));
        }
        if self.has_client_faults {
            steps = self.chains.with_client_fault(steps);
        }
        if self.has_elections {
            steps = self.chains.with_elections(steps);
        }
        let is_dense = self.style.is_dense && !steps.is_empty();
        if is_dense {
            steps = self.chains.with_standing_delay(steps);
        }
        if !self.capabilities.is_simulated {
            spare_restarting_brokers(&mut steps);
        }
        self.push_chain(steps);
        if !is_dense {
            return;
        }
        // A chain of their own lets them wait until every replica is in sync.
        let elections = self.chains.elections_in_all_partitions();
        self.push_chain(elections);
    }

    fn push_chain(&mut self, mut steps: Vec<Step>) {
        untangle(&mut steps);
        let patience_ms = self.speed.slowest_ms() * 3 / 2 + 1_500;
        let at_ms = self.plan.end_ms().max(LEAD_IN_MS) + 100;
        let chain = Chain::new(self.chains.partition, patience_ms);
        self.plan.push_chain(at_ms, chain, steps);
        self.chains.next_chain();
    }

    /// Waiting for an event that this cluster does not have wastes real time.
    fn replace_futile_waits(&self, step: &mut Step) {
        use Trigger::{IsrExpanded, IsrShrunk, LeaderAlone, NewController, NewLeader};
        let facts = self.chains.facts;
        let never_fires = |trigger: &Trigger| match trigger {
            NewLeader | NewController => facts.brokers == 1 || facts.is_leaderless,
            IsrShrunk | IsrExpanded | LeaderAlone => {
                facts.replicas == 1
                    || !self.capabilities.has_followers()
                    || self.capabilities.has_constant_isr
            }
            _ => false,
        };
        if step.timing.until.as_ref().is_some_and(never_fires) {
            step.timing.until = None;
        }
        if never_fires(&step.timing.when) {
            step.timing.when = Trigger::PreviousHealed;
        }
    }

    fn add_chains(&mut self, draw_chain: fn(&mut Chains<'a>) -> Vec<Step>) {
        let count = if self.capabilities.is_simulated { 3 } else { 2 };
        for _ in 0..count {
            let steps = draw_chain(&mut self.chains);
            self.add_chain(steps);
        }
    }

    fn add_chains_of_all_themes(&mut self) {
        let Some(all_kinds) = self.chains.withhold_restarts() else {
            return self.add_chains_of_any_theme(CHAINS_WITHOUT_RESTART / 2);
        };
        self.add_chains_of_any_theme(self.capabilities.chains_at_its_pace(CHAINS_WITHOUT_RESTART));
        self.chains.restore(all_kinds);
        self.add_chains_of_any_theme(1);
    }

    fn add_chains_of_any_theme(&mut self, count: usize) {
        for script in self.chains.some_scripts(count) {
            self.has_elections =
                self.chains.can_elect() && self.chains.rng.percent(DENSE_ELECTIONS_PERCENT);
            let steps = script(&mut self.chains);
            self.add_chain(steps);
        }
    }

    /// The failovers afterwards meet whatever state the expired timeouts have left in the clients.
    fn add_outage_beyond_timeouts(&mut self) {
        let outage = self.chains.outage_beyond_timeouts();
        self.push_chain(outage);
        let steps = self.chains.failovers();
        self.add_chain(steps);
    }

    fn add_chains_without_restart(&mut self, draw_chain: fn(&mut Chains<'a>) -> Vec<Step>) {
        let Some(all_kinds) = self.chains.withhold_restarts() else {
            return;
        };
        for _ in 0..self.capabilities.chains_at_its_pace(CHAINS_WITHOUT_RESTART) {
            let steps = draw_chain(&mut self.chains);
            self.add_chain(steps);
        }
        self.chains.restore(all_kinds);
    }

    fn add_faults_at_points(&mut self) {
        if self.capabilities.is_simulated {
            // A simulation has no threads to park.
            return self.add_crashes_at_points();
        }
        for _ in 0..self.capabilities.chains_at_its_pace(ROUNDS) {
            let steps = self.chains.parked_threads();
            self.add_chain(steps);
            self.add_crashes_at_points();
        }
    }

    fn add_crashes_at_points(&mut self) {
        for _ in 0..CHAINS_WITH_CRASHES {
            let steps = self.chains.crashes();
            self.add_chain(steps);
        }
    }

    fn add_holds(&mut self) {
        let is_simulated = self.capabilities.is_simulated;
        let count = if is_simulated {
            CHAINS_WITH_HOLDS / 2
        } else {
            self.capabilities.chains_at_its_pace(CHAINS_WITH_HOLDS)
        };
        for number in 1..=count {
            let may_restart = number == count || is_simulated;
            let steps = self.chains.around_hold(may_restart);
            self.add_chain(steps);
        }
    }

    fn add_elections(&mut self) {
        self.has_elections = false;
        let steps = self.chains.only_elections();
        self.add_chain(steps);
        self.has_elections = self.chains.can_elect();
        self.add_chains_without_restart(Chains::random);
    }

    fn add_request_faults(&mut self) {
        let steps = self.chains.request_faults(|_| true);
        let first = steps.first().cloned();
        self.add_chain(steps);
        if !self.capabilities.is_simulated {
            for _ in 1..self
                .capabilities
                .chains_at_its_pace(REAL_CHAINS_WITH_REQUESTS)
            {
                let steps = self.chains.request_faults(|_| true);
                self.add_chain(steps);
            }
        }

        let adds_failovers = self.capabilities.is_simulated || self.chains.rng.percent(20);
        if !adds_failovers {
            return;
        }
        // A retry that meets a new leader is the harder case.
        let mut steps = Vec::from_iter(first.map(|step| step.until(Trigger::LastFault)));
        steps.extend(self.chains.failovers());
        self.add_chain(steps);
        if self.chains.has_coordinator() {
            let steps = self.chains.coordination();
            self.add_chain(steps);
        }
    }

    fn add_coordinator_faults(&mut self) {
        if self.chains.facts.transactions {
            let steps = self
                .chains
                .request_faults(|request| request == Request::WriteTxnMarkers);
            self.add_chain(steps);
        }
        for _ in 0..CHAINS_WITH_COORDINATORS {
            let steps = self.chains.coordination();
            self.add_chain(steps);
        }
    }

    /// A library needs no rare race between brokers, but failed requests and leaders that move. So
    /// each plan is short, and has some of both.
    fn add_faults_for_library(&mut self) {
        self.has_elections = false;
        for kind in self.chains.rng.some(&self.chains.offered, 1..=2) {
            let action = self.chains.action(kind);
            self.add_alone(action);
        }
        let steps = self.chains.request_faults(is_of_clients);
        self.add_chain(steps);
        let mut steps = self.chains.only_elections();
        steps.truncate(1);
        self.add_chain(steps);
        let steps = match self.chains.has_coordinator() {
            true => self.chains.coordination(),
            false => self.chains.failovers(),
        };
        self.add_chain(steps);
    }

    fn add_mixed_faults(&mut self) {
        self.chains.kinds = self.chains.rng.some(&self.chains.offered, 1..=4);
        for kind in self.chains.kinds.clone() {
            // Each kind draws an action, needed or not, so that one kind does not alter the others.
            let action = self.chains.action(kind);
            if !fits_any_chain(kind) {
                self.add_alone(action);
            }
        }
        self.add_chains(Chains::random);
    }

    /// Adds a fault that overlaps no other, if the cluster must survive it.
    fn add_alone(&mut self, action: Action) {
        let at_ms = self.plan.end_ms() + self.speed.isr_shrink_ms;
        let for_ms = self
            .chains
            .rng
            .log_uniform(1_000, self.speed.failover_ms.max(500) * 2);
        let mut longer = self.plan.clone();
        longer.push(at_ms, for_ms, action);
        if self.chains.facts.promises(&longer) {
            self.plan = longer;
        }
    }

    fn add_service_faults(&mut self) {
        let Capabilities {
            services, kinds, ..
        } = self.capabilities;
        services::draw(&mut self.plan, &mut self.chains, services, kinds);
    }

    fn add_outage(&mut self) {
        let beyond_failover_limit_ms = self.speed.failover_limit() * 1_000 + 2_000;
        let steps = self.chains.outage(beyond_failover_limit_ms);
        self.add_chain(steps);
    }

    fn finish(mut self) -> Plan {
        self.plan.fit_time();
        if self.plan.faults.is_empty() {
            self.plan.time_ms = match self.capabilities.is_simulated {
                true => 30_000,
                false => self.capabilities.at_its_pace(8_000),
            };
        }
        self.plan
    }
}

/// Ends the elections and delays beside a chain with its last fault, if it restarts a broker. On a
/// small machine, a broker needs several times as long to start and to catch up beside them.
fn spare_restarting_brokers(steps: &mut [Step]) {
    if !steps.iter().any(|step| restarts(step.action.kind())) {
        return;
    }
    for step in steps {
        if step.timing.until == Some(Trigger::Recovered) {
            step.timing.until = Some(Trigger::LastFault);
        }
    }
}

fn is_of_clients(request: Request) -> bool {
    !matches!(request, Request::ReplicaFetch | Request::WriteTxnMarkers)
}
