//! Draws chains in which one request between brokers, or its response, is held while the cluster
//! moves on. It is then released into a state that it was not meant for.

use nemesis_core::Trigger::{Held, IsrShrunk, LastFault, PreviousFault, PreviousHealed};
use nemesis_core::hold::{HeldRequest, ResponseClass};
use nemesis_core::wire::Request;
use nemesis_core::{Action, FaultKind, Target};
use rand::Rng as _;

use super::Chains;
use crate::Step;

impl Chains<'_> {
    pub fn around_hold(&mut self, may_restart: bool) -> Vec<Step> {
        let is_sent = |request| u32::from(self.facts.requests.contains(&request));
        let has_transactions = is_sent(Request::WriteTxnMarkers);
        let has_kafkas_controller = is_sent(Request::BrokerHeartbeat);
        let request = self.rng.weighted(&[
            (4, Request::ReplicaFetch),
            (
                3 * is_sent(Request::AlterPartition),
                Request::AlterPartition,
            ),
            (3 * has_transactions, Request::WriteTxnMarkers),
            (2 * has_transactions, Request::ReplicaAddPartitionsToTxn),
            (has_kafkas_controller, Request::BrokerHeartbeat),
            (has_kafkas_controller, Request::ControllerFetch),
        ]);
        let follower = self.follower();
        let Some(hold) = self.hold(request, &follower) else {
            return Vec::new();
        };
        // The faults that follow take effect a little after they start.
        let hold = Step::new(hold, self.long_delay_ms()).until(LastFault);

        let mut steps = Vec::new();
        let mut when = PreviousFault;
        if request == Request::AlterPartition {
            // A leader proposes a follower for the ISR when that has caught up again.
            let cut = self.cut_replication(&follower);
            steps.extend(cut.map(|cut| Step::new(cut, 100).until(IsrShrunk)));
            when = if steps.is_empty() { when } else { IsrShrunk };
        }
        steps.push(hold.when(when, 0));

        let mut when = Held;
        for _ in 0..self.rng.0.random_range(1..=2) {
            // An election trusts the ISR, which may still list a broker that has lost writes.
            if steps.iter().any(|step| step.action.kind().loses_unsynced()) {
                break;
            }
            if let Some(step) = self.change_during_hold(&follower, may_restart) {
                steps.push(step.when(when, 0));
                when = PreviousHealed;
            }
        }
        steps
    }

    fn hold(&mut self, request: Request, follower: &Target) -> Option<Action> {
        let mut held = HeldRequest::new(request);
        let mut target = None;
        let mut response = ResponseClass::Any;
        if request == Request::ReplicaFetch {
            target = Some(self.leader());
            held.from = Some(follower.clone());
            held.partition = self.rng.percent(70).then_some(self.partition);
            response = self.rng.pick(&[ResponseClass::Records, ResponseClass::Any]);
        }
        let mut actions = vec![
            Action::HoldRequest {
                target: target.clone(),
                held: held.clone(),
            },
            Action::HoldResponse {
                target,
                held,
                response,
            },
        ];
        actions.retain(|action| self.aimed_kinds.contains(&action.kind()));
        self.rng.some(&actions, 1..=1).pop()
    }

    /// Moves the leadership, or freezes or restarts a replica.
    fn change_during_hold(&mut self, follower: &Target, may_restart: bool) -> Option<Step> {
        if self.rng.percent(60)
            && let Some(elections) = self.burst_of_elections()
        {
            return Some(elections);
        }
        let target = self.rng.pick(&[self.leader(), follower.clone()]);
        let action = match may_restart {
            true => self.stop(&target),
            false => self.aimed(FaultKind::Pause, &target),
        };
        Some(Step::new(action?, self.long_delay_ms()))
    }
}
