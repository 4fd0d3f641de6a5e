//! Forwards this broker's proposals to the Raft leader, and retries until they are decided.
//!
//! An attempt with an unknown outcome is retried, which is safe because every command may be
//! applied twice (see `state` in the controller). The result is thus a decision on this command,
//! but not always the first: a compare-and-swap that succeeded in the first attempt fails in the
//! second. Proposals run concurrently, so a slow one delays no other.

use std::sync::Arc;
use std::time::Duration;

use broker_rules::controller::command::{Applied, Command, Rejected};
use broker_rules::controller::image::{MIN_INSYNC_REPLICAS, MetadataImage};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::handle::{Proposal, ProposeError};
use crate::raft::Core;
use crate::rpc::{ProposeResponse, Request, Response};

/// Maximum number of this broker's proposals in flight. Others wait in the handle's queue.
const MAX_IN_PROGRESS: usize = 1024;
/// Backoff before a retry, when the leader is unknown or unreachable.
const RETRY_BACKOFF: Duration = Duration::from_millis(25);

/// Serves the handle's proposals. Runs until it is dropped, or every handle is gone.
pub async fn serve(core: Arc<Core>, mut inbox: mpsc::Receiver<Proposal>) {
    let mut in_progress = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(()) = in_progress.next(), if !in_progress.is_empty() => {}
            next = inbox.recv(), if in_progress.len() < MAX_IN_PROGRESS => {
                let Some(proposal) = next else { break };
                in_progress.push(decide(core.clone(), proposal));
            }
        }
    }
    while in_progress.next().await.is_some() {}
}

async fn decide(core: Arc<Core>, proposal: Proposal) {
    let Proposal { command, mut reply } = proposal;
    let decision = tokio::select! {
        biased;
        () = reply.closed() => return,
        decision = core.propose(command) => decision,
    };
    // The proposer may have just given up.
    let _ = reply.send(decision);
}

impl Core {
    /// The timeout of a proposal, which allows for two elections.
    fn propose_deadline(&self) -> Duration {
        self.config.raft_election_timeout.1 * 2 + Duration::from_secs(1)
    }

    /// Proposes `command` and waits until it is applied locally.
    ///
    /// # Errors
    /// [`ProposeError`].
    pub async fn propose(&self, mut command: Command) -> Result<Applied, ProposeError> {
        if command.needs_upgrade() {
            self.upgraded(MetadataImage::all_upgraded).await?;
        }
        if matches!(command, Command::Reassign { .. }) {
            self.upgraded(MetadataImage::moves_replicas).await?;
        }
        if matches!(command, Command::SetUser { .. }) {
            self.all_read_users().await?;
        }
        self.complete(&mut command);
        command.check_size()?;
        let deadline = tokio::time::Instant::now() + self.propose_deadline();
        let mut reason = "no leader is known".to_owned();
        loop {
            match self.attempt(&command, deadline).await {
                ProposeResponse::Decided { index, decision } => {
                    self.applied(index, deadline).await?;
                    return Ok(decision?);
                }
                ProposeResponse::NotLeader(Some(id)) => reason = format!("broker {id} may lead"),
                ProposeResponse::NotLeader(None) => {}
                ProposeResponse::Busy => reason = "the leader is busy".to_owned(),
                ProposeResponse::Unknown(why) => reason = why,
            }
            if tokio::time::Instant::now() + RETRY_BACKOFF >= deadline {
                return Err(ProposeError::Unknown(reason));
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits briefly for all brokers to be upgraded, since the last may have just registered.
    async fn upgraded(&self, is_upgraded: fn(&MetadataImage) -> bool) -> Result<(), Rejected> {
        let mut images = self.images.watch();
        let upgraded = images.wait_for(|image| is_upgraded(image));
        match tokio::time::timeout(self.lease(), upgraded).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Rejected::NotUpgraded),
        }
    }

    /// Checks that all voters support format 3. Only the first user introduces that format, so a
    /// cluster without users can be downgraded. Waits briefly, since a new controller may not have
    /// all heartbeats yet.
    async fn all_read_users(&self) -> Result<(), ProposeError> {
        let deadline = Instant::now() + self.lease();
        while self.image().users.is_empty() {
            let why_not = match self.quorum().await {
                Some(quorum) if quorum.all_read_users => break,
                Some(_) => Rejected::NotUpgraded.into(),
                None => ProposeError::Unknown("no leader answers".to_owned()),
            };
            if Instant::now() >= deadline {
                return Err(why_not);
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
        Ok(())
    }

    /// Fills in `min.insync.replicas` at topic creation. Brokers must agree on it for safety, and
    /// the image has no default until all are upgraded.
    fn complete(&self, command: &mut Command) {
        if let Command::CreateTopic { configs, .. } = command
            && !self.image().all_upgraded()
        {
            configs
                .entry(MIN_INSYNC_REPLICAS.to_owned())
                .or_insert_with(|| self.config.min_insync_replicas.to_string());
        }
    }

    /// One attempt with the currently known leader.
    async fn attempt(&self, command: &Command, deadline: Instant) -> ProposeResponse {
        let Some(leader) = self.leader() else {
            return ProposeResponse::NotLeader(None);
        };
        if leader == self.config.id {
            return self.propose_here(command.clone()).await;
        }
        let Some(peer) = self.peers.get(leader) else {
            return ProposeResponse::NotLeader(None);
        };
        // The leader times out slightly earlier and reports that.
        let timeout = self.config.raft_election_timeout.1 + Duration::from_millis(500);
        let left = deadline.saturating_duration_since(tokio::time::Instant::now());
        let request = Request::Propose(command.clone());
        match peer.call(request, timeout.min(left)).await {
            Ok(Response::Propose(response)) => response,
            Ok(other) => ProposeResponse::Unknown(format!("broker {leader} answered {other:?}")),
            Err(error) => ProposeResponse::Unknown(error.to_string()),
        }
    }

    async fn applied(&self, index: u64, deadline: Instant) -> Result<(), ProposeError> {
        let mut images = self.images.watch();
        let reached = images.wait_for(|image| image.index >= index);
        match tokio::time::timeout_at(deadline, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::Stopping),
            Err(_) => Err(ProposeError::Unknown(format!(
                "entry {index} was decided, but has not reached this broker"
            ))),
        }
    }
}
