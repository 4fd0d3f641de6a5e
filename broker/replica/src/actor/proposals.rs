//! The partition actor's requests to the controller. They are asynchronous, so that a controller
//! without a quorum does not block the partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use broker_base::types::LeaderEpoch;
use broker_controller::command::{AlterPartition, Applied, Command, Rejected};
use broker_meta::handle::ProposeError;
use broker_replication::isr::{AlterReply, Proposal};
use broker_runtime::moments;
use broker_runtime::moments::Moment;
use tracing::{info, warn};

use super::Actor;
use crate::partition::Message;

impl Actor {
    /// Sends AlterPartition. The response arrives as a message.
    pub(super) fn propose(&self, proposal: Proposal) {
        let Some(mailbox) = self.own_mailbox.upgrade() else {
            return;
        };
        let meta = self.shared.meta.clone();
        let command = Command::AlterPartition(AlterPartition {
            leader: self.shared.settings.me,
            leader_broker_epoch: self.shared.settings.broker_epoch,
            partition: self.tp,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr: proposal.new_isr.clone(),
        });
        info!(partition = %self.tp, isr = ?proposal.new_isr, "proposing an ISR");
        if let Some(joiner) = self
            .core
            .as_leader()
            .and_then(|leader| leader.isr().joiner())
        {
            let partition = self.tp;
            moments::reached(Moment::ExpandProposed { partition, joiner });
        }
        broker_runtime::exec::spawn("alter-partition", async move {
            let reply = alter_reply(meta.propose(command).await);
            // The actor may have exited.
            let _ = mailbox.send(Message::Altered(proposal, reply));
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

/// R9: translates the outcome of a proposal for the core.
fn alter_reply(outcome: Result<Applied, ProposeError>) -> AlterReply {
    match outcome {
        Ok(Applied::PartitionAltered {
            partition_epoch,
            isr,
        }) => AlterReply::Committed {
            partition_epoch,
            isr: isr.into_iter().collect(),
        },
        Ok(_) => AlterReply::Outdated,
        Err(ProposeError::Rejected(rejected)) => match rejected {
            Rejected::IneligibleReplica(_) => AlterReply::Ineligible,
            Rejected::FencedLeaderEpoch { .. }
            | Rejected::InvalidUpdateVersion { .. }
            | Rejected::UnknownPartition
            | Rejected::InvalidRequest(_) => AlterReply::Outdated,
            Rejected::UnknownBroker(_)
            | Rejected::StaleBrokerEpoch { .. }
            | Rejected::TopicExists(_)
            | Rejected::InvalidTopicName(_)
            | Rejected::InvalidPartitions(_)
            | Rejected::InvalidReplicationFactor { .. }
            | Rejected::InvalidConfig(_)
            | Rejected::TooManyPartitions { .. }
            | Rejected::InvalidAssignment(_)
            | Rejected::HasPartitions(_)
            | Rejected::ConfigsChanged
            | Rejected::NotUpgraded => AlterReply::TryAgain,
        },
        Err(ProposeError::Unknown(_) | ProposeError::Stopping) => AlterReply::Unknown,
    }
}
