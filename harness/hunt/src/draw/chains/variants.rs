//! The other legal values of a fault's arguments that are names, lists and switches.

use nemesis_core::hold::ResponseClass;
use nemesis_core::wire::{InjectedError, Request};
use nemesis_core::{Action, FaultKind, Listener, Shape, WireFault};
use rand::seq::IndexedRandom as _;

use super::Chains;

const RESPONSE_CLASSES: [ResponseClass; 5] = [
    ResponseClass::Any,
    ResponseClass::Records,
    ResponseClass::Empty,
    ResponseClass::Error,
    ResponseClass::DivergingEpoch,
];
const ERRORS: [InjectedError; 3] = [
    InjectedError::NotLeader,
    InjectedError::TimedOut,
    InjectedError::TooFewReplicas,
];

impl Chains<'_> {
    /// Draws one such argument again, if the cluster offers the fault that results.
    pub(super) fn vary(&mut self, action: &mut Action) {
        let mut variant = action.clone();
        let has_separate_ports = self.offered.contains(&FaultKind::PortPartition);
        match &mut variant {
            Action::Partition { shape, .. } if shape.target().is_none() => return,
            Action::Partition {
                shape: Shape::Clients { .. },
                ..
            } => return,
            Action::Partition { clients, .. } if self.rng.percent(30) => {
                *clients = self.offered.contains(&FaultKind::ClientPartition);
            }
            Action::Partition { spares, only, .. } if has_separate_ports => {
                let both = [Listener::Replication, Listener::Controller];
                let one = vec![self.rng.pick(&both)];
                (*spares, *only) = self.rng.pick(&[
                    (one.clone(), Vec::new()),
                    (Vec::new(), one),
                    (Vec::new(), both.to_vec()),
                ]);
            }
            Action::Reset { listeners, .. } | Action::HalfOpen { listeners, .. } => {
                let mut all = vec![Listener::Client];
                all.extend((self.facts.brokers > 1).then_some(Listener::Replication));
                // Brokers whose controller is a service have no such port.
                let has_controller = has_separate_ports && self.capabilities.services.is_empty();
                all.extend(has_controller.then_some(Listener::Controller));
                *listeners = self.rng.some(&all, 1..=3);
            }
            Action::Wire {
                wire: WireFault::ErrorCode { request, error, .. },
                ..
            } if self.rng.percent(50) => {
                let mut errors = ERRORS.to_vec();
                errors.retain(|error| request.can_fail_with(*error));
                *error = errors.choose(&mut self.rng.0).copied().unwrap_or(*error);
            }
            // A broker has room for only one fault of its peers' requests.
            Action::Wire { .. } if !action.is_between_brokers() => {
                let request = self.rng.pick(&self.occasional_requests());
                variant.aim_at(request, &mut self.rng.0);
            }
            Action::HoldResponse { held, response, .. }
                if held.request == Request::ReplicaFetch =>
            {
                *response = self.rng.pick(&RESPONSE_CLASSES);
            }
            Action::HoldRequest { held, .. } | Action::HoldResponse { held, .. } => {
                held.skip = self.rng.pick(&[0, 1, 5]);
            }
            _ => return,
        }
        if let Some(variant) = self.offers(variant) {
            *action = variant;
        }
    }

    /// What clients send only when they begin, or after another fault.
    fn occasional_requests(&self) -> Vec<Request> {
        use Request::{
            FindCoordinator, InitProducerId, JoinGroup, LeaveGroup, OffsetFetch,
            OffsetForLeaderEpoch, SyncGroup,
        };
        let mut requests = vec![OffsetForLeaderEpoch, InitProducerId];
        if self.has_coordinator() {
            requests.push(FindCoordinator);
        }
        if self.facts.has_group {
            requests.push(OffsetFetch);
        }
        if self.facts.requests.contains(&Request::Heartbeat) {
            requests.extend([JoinGroup, SyncGroup, LeaveGroup]);
        }
        requests
    }
}
