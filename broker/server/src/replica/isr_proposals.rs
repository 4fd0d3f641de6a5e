//! Sends the ISR proposals of all partitions that this broker leads to the controller.
//!
//! One batch is in flight at a time, and the next accumulates meanwhile, so a slow quorum gets
//! larger batches instead of more work. A proposal that became obsolete while it waited fails its
//! compare-and-swap.

use broker_meta::handle::{MetadataHandle, ProposeError};
use broker_rules::controller::command::{
    AlterPartition, Applied, Command, MAX_COMMAND_BYTES, Rejected,
};
use broker_rules::replication::isr::{AlterReply, Proposal};
use futures_util::future::join_all;
use tokio::sync::mpsc;

use crate::replica::partition::Message;

/// One partition's proposal. The queue is bounded because a leader epoch has at most one in it.
pub(crate) struct Queued {
    pub command: AlterPartition,
    pub proposal: Proposal,
    /// Receives the outcome.
    pub mailbox: mpsc::WeakUnboundedSender<Message>,
}

/// An upper bound of the bytes that `command` adds to an encoded batch.
fn encoded_size(command: &AlterPartition) -> usize {
    256 + 36 * command.new_isr.len()
}

/// Runs until every sender is dropped.
pub(crate) async fn run(meta: MetadataHandle, mut queue: mpsc::UnboundedReceiver<Queued>) {
    while let Some(first) = queue.recv().await {
        let batch = fill(first, &mut queue);
        let commands = batch.iter().map(|queued| queued.command.clone());
        let outcomes = propose(&meta, commands.collect()).await;
        for (queued, outcome) in batch.into_iter().zip(outcomes) {
            if let Some(mailbox) = queued.mailbox.upgrade() {
                // The actor may have exited.
                let _ = mailbox.send(Message::Altered(queued.proposal, alter_reply(outcome)));
            }
        }
    }
}

/// Takes as many queued proposals as fit in one command.
fn fill(first: Queued, queue: &mut mpsc::UnboundedReceiver<Queued>) -> Vec<Queued> {
    /// Leaves room for the proposal that crosses it.
    const FULL: usize = MAX_COMMAND_BYTES - (8 << 10);
    let mut bytes = encoded_size(&first.command);
    let mut batch = vec![first];
    while bytes < FULL
        && let Ok(next) = queue.try_recv()
    {
        bytes += encoded_size(&next.command);
        batch.push(next);
    }
    batch
}

/// Returns the outcome of each of `commands`.
async fn propose(
    meta: &MetadataHandle,
    commands: Vec<AlterPartition>,
) -> Vec<Result<Applied, ProposeError>> {
    let count = commands.len();
    if count == 1 || !meta.image().batches_isr_proposals() {
        let singly = commands.into_iter().map(Command::AlterPartition);
        return join_all(singly.map(|command| meta.propose(command))).await;
    }
    match meta.propose(Command::AlterPartitions(commands)).await {
        Ok(Applied::Each(decisions)) => decisions.into_iter().map(|one| Ok(one?)).collect(),
        undecided => vec![undecided; count],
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

#[cfg(test)]
mod tests {
    use broker_base::types::{
        BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicId, TopicPartition,
    };

    use super::*;

    #[test]
    fn a_batch_of_the_largest_proposals_fits_in_a_command() {
        for members in [1, 3, 9] {
            let (mailbox, _) = mpsc::unbounded_channel();
            let (sender, mut queue) = mpsc::unbounded_channel();
            let (id, epoch) = (BrokerId(i32::MIN), BrokerEpoch(i64::MIN));
            let proposal = Proposal {
                leader_epoch: LeaderEpoch(i32::MIN),
                partition_epoch: PartitionEpoch(i32::MIN),
                new_isr: vec![(id, epoch); members],
            };
            let command = AlterPartition {
                leader: id,
                leader_broker_epoch: epoch,
                partition: TopicPartition {
                    topic: TopicId::default(),
                    partition: i32::MIN,
                },
                leader_epoch: proposal.leader_epoch,
                partition_epoch: proposal.partition_epoch,
                new_isr: proposal.new_isr.clone(),
            };
            let queued = || Queued {
                command: command.clone(),
                proposal: proposal.clone(),
                mailbox: mailbox.downgrade(),
            };
            (0..1000).for_each(|_| sender.send(queued()).expect("it is open"));
            let batch = fill(queued(), &mut queue);
            assert!(batch.len() >= 90, "{}", batch.len());
            let commands = batch.into_iter().map(|queued| queued.command).collect();
            assert_eq!(Command::AlterPartitions(commands).check_size(), Ok(()));
        }
    }
}
