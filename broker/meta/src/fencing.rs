//! The active controller's fencing task: it fences brokers whose sessions expire, unfences those
//! that return, and writes the profiles and features from their heartbeats to the metadata log.
//!
//! The task runs on every broker, and is idle unless the broker is the active controller. Its
//! decisions go through the Raft log, so a deposed controller cannot apply any.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::controller::command::Command;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;

use crate::raft::Core;
use crate::rpc::ProposeResponse;

/// Checks the sessions periodically. Runs until it is dropped.
pub async fn run(core: Arc<Core>, mut unfence: mpsc::Receiver<(BrokerId, BrokerEpoch)>) {
    let pause = core.config.broker_heartbeat_interval / 2;
    let pause = pause.min(core.config.broker_session_timeout / 8);
    let mut tick = tokio::time::interval(pause);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Brokers with a command in flight.
    let mut pending: BTreeSet<BrokerId> = BTreeSet::new();
    let mut profiles = FuturesUnordered::new();
    let mut commands = FuturesUnordered::new();
    let mut probes = FuturesUnordered::new();
    let mut metrics = core.metrics.clone();
    let mut term = None;
    loop {
        tokio::select! {
            biased;
            // Poll this before unfencing, so that a new cluster is upgraded by the time its brokers
            // serve.
            Some(_) = profiles.next(), if !profiles.is_empty() => continue,
            Some(id) = commands.next(), if !commands.is_empty() => {
                pending.remove(&id);
            }
            Some((id, epoch)) = unfence.recv() => {
                if pending.insert(id) {
                    let command = Command::UnfenceBroker { id, epoch };
                    commands.push(propose(core.clone(), id, command));
                }
            }
            Some((peer, is_refused)) = probes.next(), if !probes.is_empty() => {
                if is_refused {
                    core.note_refusal(peer);
                    tick.reset_immediately();
                }
            }
            _ = tick.tick() => {
                let expired = check_expiry(&core);
                // A broker that ended under an earlier controller closes no connection to this one.
                let before = std::mem::replace(&mut term, core.controller_term());
                if term.is_some() && term != before {
                    probes.extend(core.peers.iter().map(|peer| probe(core.clone(), peer.id)));
                }
                for (id, epoch) in expired {
                    if pending.insert(id) {
                        tracing::warn!(broker = %id, %epoch, "session ended, fencing");
                        let command = Command::FenceBroker { id, epoch };
                        commands.push(propose(core.clone(), id, command));
                    }
                }
            }
            Ok(()) = metrics.changed() => {
                if core.controller_term() != term {
                    tick.reset_immediately();
                }
                continue;
            }
        }
        let voters = core.config.voters.len();
        if profiles.is_empty() {
            let (sessions, image) = (core.sessions(), core.image());
            let changed = sessions.new_profiles(voters, &image);
            if !changed.is_empty() {
                profiles.push(core.propose_here(Command::SetProfiles(changed)));
            }
            for command in sessions.new_features(voters, &image) {
                profiles.push(core.propose_here(command));
            }
        }
    }
}

async fn probe(core: Arc<Core>, peer: BrokerId) -> (BrokerId, bool) {
    (peer, core.is_refused_by(peer).await)
}

fn check_expiry(core: &Core) -> Vec<(BrokerId, BrokerEpoch)> {
    let mut sessions = core.sessions();
    let Some(term) = core.controller_term() else {
        sessions.resign();
        return Vec::new();
    };
    sessions.check_expiry(core.now(), term, core.in_touch(), &core.image())
}

/// Proposes once. After a failure, the next session check or heartbeat triggers a retry.
async fn propose(core: Arc<Core>, id: BrokerId, command: Command) -> BrokerId {
    let response = core.propose_here(command).await;
    if !matches!(response, ProposeResponse::Decided { .. }) {
        tracing::debug!(broker = %id, answer = ?response, "fencing or unfencing was not decided");
    }
    id
}
