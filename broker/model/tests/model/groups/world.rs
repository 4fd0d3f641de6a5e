//! A coordinator with its consumers, the possible events, and the invariants.

use std::collections::BTreeMap;

use broker_base::seeded_bug::BugSet;

use super::consumer::{Consumer, Next, Protocol};
use super::coordinator::{Coordinator, GROUP, PARTITIONS_MAX, Responses};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A consumer sends its next request, or receives the response.
    Step(usize),
    Commit(usize),
    LoseResponse(usize),
    Crash(usize, Protocol),
    Restart(usize, Protocol),
    Pass(u64),
    FailOver,
    AddPartition,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub coordinator: Coordinator,
    pub consumers: Vec<Consumer>,
    /// Events other than steps.
    pub faults: i64,
    acknowledged: BTreeMap<i32, i64>,
}

impl World {
    /// Consumers by their protocol and whether they are static.
    pub fn new(consumers: &[(Protocol, bool)], bugs: BugSet) -> Self {
        let consumers = consumers
            .iter()
            .zip(1..)
            .map(|(&(protocol, is_static), at)| Consumer {
                protocol,
                instance: is_static.then(|| format!("i{at}")),
                number: at * 1000,
                ..Consumer::default()
            });
        Self {
            coordinator: Coordinator::new(2, bugs),
            consumers: consumers.collect(),
            faults: 0,
            acknowledged: BTreeMap::new(),
        }
    }

    pub fn happen(&mut self, event: Event) {
        let Self {
            coordinator,
            consumers,
            ..
        } = self;
        self.faults += i64::from(!matches!(event, Event::Step(_)));
        let mut answers = Responses::new();
        match event {
            Event::Step(at) => match consumers[at].inbox.take() {
                Some(response) => consumers[at].receive(response),
                None if consumers[at].waits => {}
                None => answers = consumers[at].send(coordinator),
            },
            Event::Commit(at) => {
                for partition in &consumers[at].owned {
                    if coordinator
                        .commit(GROUP, consumers[at].identity(), *partition, self.faults)
                        .is_ok()
                    {
                        self.acknowledged.insert(*partition, self.faults);
                    }
                }
            }
            Event::LoseResponse(at) => consumers[at].give_up(),
            Event::Crash(at, protocol) => consumers[at].restart(protocol),
            Event::Restart(at, protocol) => {
                answers = consumers[at].close(coordinator);
                consumers[at].restart(protocol);
            }
            Event::Pass(seconds) => answers = coordinator.pass(seconds),
            Event::FailOver => {
                coordinator.fail_over();
                let pending = consumers
                    .iter_mut()
                    .filter(|one| one.waits && one.inbox.is_none());
                pending.for_each(Consumer::give_up);
            }
            Event::AddPartition => {
                coordinator.partitions = PARTITIONS_MAX.min(coordinator.partitions + 1)
            }
        }
        for (ticket, answer) in answers {
            if let Some(consumer) = consumers.iter_mut().find(|one| one.number == ticket.0) {
                assert!(consumer.waits && consumer.inbox.is_none(), "answered twice");
                consumer.inbox = Some(answer.into());
            }
        }
    }

    /// Returns the violated guarantee, if any. A removed consumer may think that it owns a
    /// partition; ownership here means that its commits are accepted.
    pub fn violation(&self) -> Option<&'static str> {
        let counts = |one: &Consumer, partition| {
            self.coordinator
                .clone()
                .commit(GROUP, one.identity(), partition, 0)
                .is_ok()
        };
        for (at, one) in self.consumers.iter().enumerate() {
            for other in &self.consumers[..at] {
                let mut shared = one.owned.intersection(&other.owned);
                if shared.any(|at| counts(one, *at) && counts(other, *at)) {
                    return Some("two owners of a partition may commit");
                }
            }
        }
        (self.coordinator.offsets() != self.acknowledged)
            .then_some("offsets are not as acknowledged")
    }

    /// Runs without further faults, and returns whether the assignment becomes balanced.
    pub fn settles(&mut self) -> bool {
        for _ in 0..16 {
            for at in (0..self.consumers.len())
                .cycle()
                .take(16 * self.consumers.len())
            {
                self.happen(Event::Step(at));
            }
            self.happen(Event::Pass(10));
        }
        let mut all: Vec<_> = self
            .consumers
            .iter()
            .flat_map(|one| one.owned.clone())
            .collect();
        all.sort_unstable();
        let share = self.coordinator.partitions.div_ceil(self.consumers.len());
        all.into_iter().eq(0..self.coordinator.partitions as i32)
            && self
                .consumers
                .iter()
                .all(|one| one.next == Next::Heartbeat && one.owned.len() <= share)
    }
}
