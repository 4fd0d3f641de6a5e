//! Lets a client fail at the same moment as a broker. The broker's successor then inherits an open
//! transaction, or a member that never returns, and has only its log to learn that from.

use nemesis_core::Trigger::{PreviousFault, PreviousHealed};
use nemesis_core::{Action, Client, FaultKind, Target};
use rand::Rng as _;

use super::Chains;
use crate::Step;

/// A client's number wraps around, and this is a multiple of the usual counts.
const CLIENT_NUMBERS: u32 = 12;

impl Chains<'_> {
    /// Adds a client's fault just before one of the faults that depose a broker.
    pub fn with_client_fault(&mut self, mut steps: Vec<Step>) -> Vec<Step> {
        // A client fault waits for an operation, which would spoil a race with any other trigger.
        let can_wait = |step: &Step| matches!(step.timing.when, PreviousFault | PreviousHealed);
        let deposes = |step: &Step| {
            let kind = step.action.kind();
            step.action.target().is_some() && (kind.stops_brokers() || kind.is_of_links())
        };
        let mut candidates = Vec::from_iter(0..steps.len());
        candidates.retain(|position| can_wait(&steps[*position]) && deposes(&steps[*position]));
        let Some(position) = self.rng.some(&candidates, 1..=1).pop() else {
            return steps;
        };
        let of_broker = &mut steps[position];
        let Some(action) = self.client_fault(of_broker.action.target()) else {
            return steps;
        };
        // A zombie returns during the failover, or after it.
        let for_ms = match action.kind() {
            FaultKind::ZombieClient => self.long_delay_ms(),
            _ => 1,
        };
        let timing = &mut of_broker.timing;
        let of_client = Step::new(action, for_ms).when(timing.when, timing.wait_ms);
        timing.when = PreviousFault;
        timing.wait_ms = self.rng.pick(&[0, 0, 1, 5]);
        steps.insert(position, of_client);
        steps
    }

    fn client_fault(&mut self, broker: Option<&Target>) -> Option<Action> {
        let number = self.rng.0.random_range(0..CLIENT_NUMBERS);
        let client = match broker {
            Some(Target::GroupCoordinator) => Client::Consumer { number },
            // The role is that of the first producer's coordinator.
            Some(Target::TransactionCoordinator) => Client::Producer { number: 0 },
            _ if self.facts.has_group && self.rng.percent(50) => Client::Consumer { number },
            _ => Client::Producer { number },
        };
        let after_ms = self.rng.log_uniform(1, 30) as u32 - 1;
        let crash = self.offers(Action::ClientCrash { client, after_ms });
        let zombie = self.offers(Action::ZombieClient { client, after_ms });
        match self.rng.percent(60) {
            true => crash.or(zombie),
            false => zombie.or(crash),
        }
    }
}
