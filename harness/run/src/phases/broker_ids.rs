//! Checks the broker ids that a schedule names. Only a cluster that is up can tell its ids.

use nemesis_core::{Fault, FaultKind, NodeId, Schedule, Target};

#[derive(Debug, thiserror::Error)]
#[error(
    "fault {fault} of the schedule names broker {id}, but this cluster's ids are {known}; correct \
     its `id`"
)]
pub(super) struct UnknownBroker {
    fault: u32,
    id: u32,
    known: String,
}

pub(super) fn check(schedule: &Schedule, brokers: &[NodeId]) -> Result<(), UnknownBroker> {
    // Later faults may name the broker that is added.
    let keeps_brokers = |fault: &&Fault| fault.action.kind() != FaultKind::AddBroker;
    for fault in schedule.faults.iter().take_while(keeps_brokers) {
        if let Some(&Target::Broker { id }) = fault.action.target()
            && !brokers.contains(&NodeId(id))
        {
            let known = Vec::from_iter(brokers.iter().map(|broker| broker.0.to_string()));
            return Err(UnknownBroker {
                fault: fault.id,
                id,
                known: known.join(", "),
            });
        }
    }
    Ok(())
}
