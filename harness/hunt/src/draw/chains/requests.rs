//! Draws chains of lost, late, repeated and refused requests.

use nemesis_core::Trigger::{PreviousFault, PreviousHealed};
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, WireFault};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::Chains;
use crate::Step;

/// The most request faults of one chain.
const REQUEST_FAULTS: usize = 8;

impl Chains<'_> {
    /// Overlapping faults of a few kinds. Requests that change something come first, since only
    /// those can do damage when they are lost, late or repeated.
    pub fn request_faults(&mut self, is_wanted: fn(Request) -> bool) -> Vec<Step> {
        let mut kinds = self.offered.clone();
        kinds.retain(|kind| kind.is_of_the_wire() && kind.can_affect(Request::Produce));
        let kinds = self.rng.some(&kinds, 3..=4);
        let facts = self.facts;
        let mut on_writes = Vec::new();
        let mut on_reads = Vec::new();
        for kind in kinds {
            for &request in &facts.requests {
                if !kind.can_affect(request) || !is_wanted(request) {
                    continue;
                }
                let mut action = self.action(kind);
                action.aim_at(request, &mut self.rng.0);
                match is_write(request) {
                    true => on_writes.extend(on_every_broker(action)),
                    false => on_reads.extend(on_every_broker(action)),
                }
            }
        }

        let mut actions = on_writes;
        actions.shuffle(&mut self.rng.0);
        actions.truncate(REQUEST_FAULTS - 1);
        actions.extend(self.rng.some(&on_reads, 1..=2));
        actions.shuffle(&mut self.rng.0);

        let mut steps: Vec<Step> = Vec::new();
        for action in actions {
            let for_ms = self.rng.0.random_range(1_500..=3_500);
            let wait_ms = self.rng.0.random_range(800..=1_600);
            let [for_ms, wait_ms] = [for_ms, wait_ms].map(|ms| self.capabilities.at_its_pace(ms));
            // A broker has room for one fault of its peers' requests, and would skip a second one.
            let previous = steps.last().map(|step| &step.action);
            let step = Step::new(action, for_ms);
            steps.push(match previous.is_some_and(Action::is_between_brokers) {
                true => step.when(PreviousHealed, 0),
                false => step.when(PreviousFault, wait_ms),
            });
        }
        steps
    }
}

fn is_write(request: Request) -> bool {
    use Request::{
        AlterPartition, EndTxn, OffsetCommit, Produce, TxnOffsetCommit, WriteTxnMarkers,
    };
    let commits = matches!(request, EndTxn | OffsetCommit | TxnOffsetCommit);
    commits || matches!(request, Produce | AlterPartition | WriteTxnMarkers)
}

/// The fault without a target. An error code comes once before the broker sees the request, and
/// once as it was drawn.
fn on_every_broker(action: Action) -> Vec<Action> {
    let Action::Wire { wire, .. } = action else {
        return Vec::new();
    };
    let mut refusal = wire;
    if let WireFault::ErrorCode {
        error, partition, ..
    } = &mut refusal
    {
        *error = InjectedError::NotLeader;
        *partition = None;
    }
    let mut faults = vec![wire, refusal];
    faults.dedup();
    let action = |wire| Action::Wire { target: None, wire };
    faults.into_iter().map(action).collect()
}
