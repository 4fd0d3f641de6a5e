//! The partition actor's requests to the controller. They are asynchronous, so that a controller
//! without a quorum does not block the partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_base::types::LeaderEpoch;
use broker_rules::controller::command::{AlterPartition, Command};
use broker_rules::replication::isr::Proposal;
use broker_runtime::moments;
use broker_runtime::moments::Moment;
use tracing::{info, warn};

use super::Actor;
use crate::replica::isr_proposals::Queued;

impl Actor {
    /// Queues AlterPartition. The response arrives as a message.
    pub(super) fn propose(&self, proposal: Proposal) {
        let command = AlterPartition {
            leader: self.shared.settings.me,
            leader_broker_epoch: self.shared.settings.broker_epoch,
            partition: self.tp,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr: proposal.new_isr.clone(),
        };
        info!(partition = %self.tp, isr = ?proposal.new_isr, "proposing an ISR");
        if let Some(joiner) = self
            .core
            .as_leader()
            .and_then(|leader| leader.isr().joiner())
        {
            let partition = self.tp;
            moments::reached(Moment::ExpandProposed { partition, joiner });
        }
        // The queue closes only when the incarnation ends.
        let _ = self.shared.isr_proposals.send(Queued {
            command,
            proposal,
            mailbox: self.own_mailbox.clone(),
        });
    }

    /// Asks that another in-sync replica take over from this leader of `leader_epoch`.
    pub(super) fn resign(&self, leader_epoch: LeaderEpoch) {
        self.hand_over(Command::Resign {
            partition: self.tp,
            leader: self.shared.settings.me,
            leader_broker_epoch: self.shared.settings.broker_epoch,
            leader_epoch,
        });
    }

    /// Proposes a step toward another leader, unless one is in flight. The caller repeats it until
    /// an image shows the result.
    pub(super) fn hand_over(&self, command: Command) {
        if self.handing_over.swap(true, Ordering::Relaxed) {
            return;
        }
        let (meta, partition) = (self.shared.meta.clone(), self.tp);
        info!(%partition, ?command, "handing the leadership over");
        let handing_over = Arc::clone(&self.handing_over);
        broker_runtime::exec::spawn("resign", async move {
            if let Err(error) = meta.propose(command).await {
                warn!(%partition, %error, "leadership stays here for now");
            }
            handing_over.store(false, Ordering::Relaxed);
        });
    }
}
