//! The situations that a run's faults reached, as far as Metadata responses show them. A hunt that
//! never reached one says nothing about bugs that need it.

use std::collections::BTreeSet;

use nemesis_core::executor::ExecutedFault;
use nemesis_core::{FaultKind, NodeId, Service};
use serde::Deserialize;

/// A state of a chain's partition, as the nemesis recorded it.
#[derive(Clone, Deserialize)]
struct State {
    ms: u64,
    leader: Option<NodeId>,
    isr: Vec<NodeId>,
}

/// What a run shows of its faults.
struct Run<'a> {
    /// The faults that took effect.
    faults: Vec<&'a ExecutedFault>,
    /// The states of each chain.
    chains: Vec<Vec<State>>,
    facts: &'a crate::Facts,
    min_isr: usize,
    brokers: usize,
    failover_ms: u64,
}

type Test = fn(&Run<'_>) -> bool;

const SITUATIONS: [(&str, Test); 18] = [
    ("a leader failed with a full ISR", |run| {
        run.leader_failed(|states, now| now.isr.len() == states[0].isr.len())
    }),
    ("a leader failed with a shrunk ISR", |run| {
        run.leader_failed(|states, now| now.isr.len() < states[0].isr.len())
    }),
    ("a leader failed below min.insync.replicas", |run| {
        run.leader_failed(|_, now| now.isr.len() < run.min_isr)
    }),
    ("a leader failed right after its election", |run| {
        run.failed_after(|before, now| now.leader.filter(|_| now.leader != before.leader))
    }),
    ("a replica failed right after it joined the ISR", |run| {
        run.failed_after(joiner)
    }),
    (
        "a replica was elected right after it joined the ISR",
        |run| {
            run.steps().any(|(states, before, now)| {
                let mut soon = states.iter().filter(|it| run.is_soon(now.ms, it.ms));
                joiner(before, now).is_some_and(|node| soon.any(|it| it.leader == Some(node)))
            })
        },
    ),
    ("a deposed leader was elected again", |run| {
        run.chains.iter().any(|states| {
            let mut leaders = Vec::from_iter(states.iter().filter_map(|it| it.leader));
            leaders.dedup();
            (1..leaders.len()).any(|at| leaders[..at].contains(&leaders[at]))
        })
    }),
    ("a partition had no leader", |run| {
        run.steps().any(|(_, _, now)| now.leader.is_none())
    }),
    (
        "the ISR changed while its leader had a network fault",
        |run| {
            run.steps().any(|(_, before, now)| {
                let hit = run.targets_at(now.ms, FaultKind::is_of_links);
                before.isr != now.isr && now.leader.is_some_and(|it| hit.contains(&it))
            })
        },
    ),
    ("a leader was deposed while it was running", |run| {
        run.steps().any(|(_, before, now)| {
            let cut = run.targets_at(now.ms, FaultKind::is_of_links);
            let down = run.targets_at(now.ms, FaultKind::stops_brokers);
            let is_running = |it: NodeId| cut.contains(&it) && !down.contains(&it);
            now.leader != before.leader && before.leader.is_some_and(is_running)
        })
    }),
    ("the last in-sync replica lost power", |run| {
        run.any_state(FaultKind::is_power_loss, |fault, _, now| {
            now.isr.len() == 1 && fault.targets.contains(&now.isr[0])
        })
    }),
    ("a majority of the brokers was down", |run| {
        let down = |it: &&ExecutedFault| run.brokers_down_at(start(it));
        run.faults.iter().any(|it| down(it) * 2 > run.brokers)
    }),
    ("the controller failed", |run| {
        let has_controller = true;
        run.role_failed("controller", has_controller)
    }),
    ("a coordinator failed", |run| {
        run.role_failed("group-coordinator", run.facts.has_group)
            || run.role_failed("transaction-coordinator", run.facts.transactions)
    }),
    ("a response was lost", |run| {
        run.hit(FaultKind::DropResponse)
    }),
    ("a request arrived twice", |run| {
        run.hit(FaultKind::DuplicateRequest)
    }),
    ("a request arrived after its connection was closed", |run| {
        run.hit(FaultKind::DelayRequest)
    }),
    ("a request got a retriable error", |run| {
        run.hit(FaultKind::ErrorCode)
    }),
];

const OF_SERVICES: [(&str, Test); 8] = [
    ("a service was down or frozen", |run| {
        run.hit_service(FaultKind::stops_brokers)
    }),
    ("a service had a network fault", |run| {
        run.hit_service(FaultKind::is_of_links)
    }),
    ("a service had a disk fault", |run| {
        run.hit_service(FaultKind::is_of_disks)
    }),
    ("a broker failed during a service's fault", |run| {
        let mut of_brokers = run
            .of_kind(FaultKind::stops_brokers)
            .filter(|it| !is_of_service(it));
        of_brokers.any(|it| run.targets_at(start(it), |_| true).iter().any(is_service))
    }),
    ("an HTTP request got an error", |run| {
        run.hit(FaultKind::HttpError)
    }),
    ("an HTTP response was lost", |run| {
        run.hit(FaultKind::HttpDropResponse)
    }),
    (
        "an HTTP request was held back, and its connection closed",
        |run| run.hit(FaultKind::HttpDelayRequest),
    ),
    ("an HTTP body was slow or cut off", |run| {
        run.hit(FaultKind::HttpSlowBody) || run.hit(FaultKind::HttpCutBody)
    }),
];

const OF_REASSIGNMENTS: [(&str, Test); 4] = [
    ("a new replica was elected and read", |run| {
        run.reassignments().any(|it| {
            let elected = &it.measured["verified"]["elected"];
            let before = &it.measured["about"]["from"];
            it.measured["verified"]["records-read"].as_u64() > Some(0)
                && before.as_array().is_some_and(|all| !all.contains(elected))
        })
    }),
    ("a replica was removed and added again", |run| {
        run.reassignments().any(|it| {
            let about = &it.measured["about"];
            let has = |list: &str| {
                about[list]
                    .as_array()
                    .is_some_and(|all| all.contains(&about["finally"][0]))
            };
            has("from") && !has("to")
        })
    }),
    ("a reassignment was cancelled", |run| {
        run.reassignments().any(|it| {
            let about = &it.measured["about"];
            let after = &it.measured["verified"]["replicas"];
            let is_undone = after
                .as_array()
                .is_some_and(|all| !all.contains(&about["to"][0]));
            about["finally"].is_null() && is_undone
        })
    }),
    ("a broker failed during a reassignment", |run| {
        run.reassignments().any(|it| {
            let during = start(it)..=it.healed_ms.unwrap_or(0);
            let mut failures = run.of_kind(FaultKind::stops_brokers);
            failures.any(|failure| during.contains(&start(failure)))
                || run.brokers_down_at(start(it)) > 0
        })
    }),
];

const OF_SHARED_STORAGE: [(&str, Test); 2] = [
    ("a broker lost its disk", |run| run.most_disks_lost() > 0),
    ("all brokers lost their disks at once", |run| {
        run.most_disks_lost() >= run.brokers
    }),
];

/// The names of the further situations of a cluster with shared storage.
pub(crate) fn of_shared_storage() -> impl Iterator<Item = &'static str> {
    OF_SHARED_STORAGE.iter().map(|(name, _)| *name)
}

/// The names of all situations of a cluster.
pub fn all(has_services: bool, has_reassignments: bool) -> impl Iterator<Item = &'static str> {
    let of_services = OF_SERVICES.iter().filter(move |_| has_services);
    let of_moves = OF_REASSIGNMENTS.iter().filter(move |_| has_reassignments);
    let all = SITUATIONS.iter().chain(of_moves).chain(of_services);
    all.map(|(name, _)| *name)
}

/// The situations that these faults reached. "Right after" means within `failover_ms`.
pub fn reached(
    faults: &[ExecutedFault],
    facts: &crate::Facts,
    failover_ms: u64,
) -> Vec<&'static str> {
    let states = |it: &ExecutedFault| Vec::deserialize(it.measured.get("partition-states")?).ok();
    // Without leaders, Metadata names an arbitrary broker, and a change of it is no election.
    let with_leaders = faults.iter().filter(|_| !facts.is_leaderless);
    let run = Run {
        faults: Vec::from_iter(faults.iter().filter(|it| it.effective_ms.is_some())),
        chains: with_leaders.filter_map(states).collect(),
        facts,
        min_isr: facts.min_isr as usize,
        brokers: facts.brokers as usize,
        failover_ms,
    };
    let reached = SITUATIONS
        .iter()
        .chain(&OF_REASSIGNMENTS)
        .chain(&OF_SERVICES)
        .chain(
            OF_SHARED_STORAGE
                .iter()
                .filter(|_| facts.has_shared_storage),
        )
        .filter(|(_, test)| test(&run));
    reached.map(|(name, _)| *name).collect()
}

fn start(fault: &ExecutedFault) -> u64 {
    fault.asked_ms.unwrap_or_default()
}

fn is_service(node: &NodeId) -> bool {
    node.0 >= Service::FIRST_NODE
}

fn is_of_service(fault: &ExecutedFault) -> bool {
    fault.targets.iter().any(is_service)
}

fn joiner(before: &State, now: &State) -> Option<NodeId> {
    now.isr.iter().copied().find(|it| !before.isr.contains(it))
}

impl Run<'_> {
    fn is_soon(&self, from_ms: u64, ms: u64) -> bool {
        (from_ms..=from_ms + self.failover_ms).contains(&ms)
    }

    /// Each change of state, with all states of its chain.
    fn steps(&self) -> impl Iterator<Item = (&[State], &State, &State)> {
        let chains = self.chains.iter();
        chains.flat_map(|all| all.windows(2).map(move |it| (&all[..], &it[0], &it[1])))
    }

    fn of_kind(&self, wanted: fn(FaultKind) -> bool) -> impl Iterator<Item = &ExecutedFault> {
        let faults = self.faults.iter().copied();
        faults.filter(move |it| wanted(it.fault.action.kind()))
    }

    fn reassignments(&self) -> impl Iterator<Item = &ExecutedFault> {
        self.of_kind(|kind| kind == FaultKind::Reassign)
    }

    /// The brokers that such faults affect at a time.
    fn targets_at(&self, ms: u64, wanted: fn(FaultKind) -> bool) -> Vec<NodeId> {
        let is_active = |it: &&ExecutedFault| (start(it)..it.healed_ms.unwrap_or(0)).contains(&ms);
        let active = self.of_kind(wanted).filter(is_active);
        active.flat_map(|it| it.targets.clone()).collect()
    }

    fn brokers_down_at(&self, ms: u64) -> usize {
        let down = self.targets_at(ms, FaultKind::stops_brokers).into_iter();
        BTreeSet::from_iter(down.filter(|it| !is_service(it))).len()
    }

    /// The most brokers that were without their disks at one time.
    fn most_disks_lost(&self) -> usize {
        let is_wipe = |kind: FaultKind| kind == FaultKind::NewDisk;
        let lost_with = |wipe: &ExecutedFault| self.targets_at(start(wipe), is_wipe).len();
        self.of_kind(is_wipe).map(lost_with).max().unwrap_or(0)
    }

    fn hit_service(&self, wanted: fn(FaultKind) -> bool) -> bool {
        self.of_kind(wanted).any(is_of_service)
    }

    /// Whether `test` holds for such a fault of a chain, the chain's states, and that at its start.
    fn any_state(
        &self,
        wanted: fn(FaultKind) -> bool,
        test: impl Fn(&ExecutedFault, &[State], &State) -> bool,
    ) -> bool {
        let chained = |it: &&ExecutedFault| !it.measured["about"]["chain"].is_null();
        self.of_kind(wanted).filter(chained).any(|fault| {
            let is_past = |state: &&State| state.ms <= start(fault);
            let mut chains = self.chains.iter().rev();
            let found = chains.find_map(|all| Some((all, all.iter().rfind(is_past)?)));
            found.is_some_and(|(states, now)| test(fault, states, now))
        })
    }

    fn leader_failed(&self, test: impl Fn(&[State], &State) -> bool) -> bool {
        self.any_state(FaultKind::stops_brokers, |fault, states, now| {
            now.leader.is_some_and(|it| fault.targets.contains(&it)) && test(states, now)
        })
    }

    /// Whether the broker that `who` picks from a change of state went down soon after it.
    fn failed_after(&self, who: fn(&State, &State) -> Option<NodeId>) -> bool {
        self.steps().any(|(_, before, now)| {
            let faults = self.of_kind(FaultKind::stops_brokers);
            let mut soon = faults.filter(|it| self.is_soon(now.ms, start(it)));
            who(before, now).is_some_and(|node| soon.any(|it| it.targets.contains(&node)))
        })
    }

    fn role_failed(&self, role: &str, exists: bool) -> bool {
        let mut faults = self.of_kind(FaultKind::stops_brokers);
        faults.any(|it| {
            let own_brokers = if is_of_service(it) {
                0
            } else {
                it.targets.len()
            };
            // A rolling restart and a blackout hit every role, whoever has it.
            let hits_all = self.brokers_down_at(start(it)).max(own_brokers) >= self.brokers;
            it.measured["about"]["role"] == role || hits_all && exists
        })
    }

    /// Whether a request fault of this kind affected a request.
    fn hit(&self, kind: FaultKind) -> bool {
        let mut faults = self
            .faults
            .iter()
            .filter(|it| it.fault.action.kind() == kind);
        faults.any(|it| it.measured["verified"]["all-in-all"]["hit"].as_u64() > Some(0))
    }
}
