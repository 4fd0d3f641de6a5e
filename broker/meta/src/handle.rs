//! The door to the metadata actor: propose a command, watch the image.

use std::sync::Arc;

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_controller::command::{Applied, Command, Rejected};
use broker_controller::image::MetadataImage;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};

use crate::latest::Latest;

/// Why a proposal has no decision.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// Decided, and refused, in log order.
    #[error("rejected: {0}")]
    Rejected(#[from] Rejected),
    /// Not decided that we know of: it may still be committed later.
    #[error("no answer from the controller within the deadline: {0}")]
    Unknown(String),
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
}

/// What the actor receives.
pub struct Proposal {
    /// The command.
    pub command: Command,
    /// Where the decision goes.
    pub reply: oneshot::Sender<Result<Applied, ProposeError>>,
}

/// The metadata quorum as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: BrokerId,
    /// Raft's term.
    pub term: u64,
    /// Entries that are committed and applied.
    pub committed: u64,
    /// Entries that each voter holds, where that is known.
    pub voters: Vec<(BrokerId, Option<u64>)>,
    /// Every voter has told the leader that it reads metadata format 3.
    #[serde(default)]
    pub all_read_users: bool,
}

/// Cheap to clone; every part of the broker has one.
#[derive(Clone)]
pub struct MetadataHandle {
    proposals: mpsc::Sender<Proposal>,
    image: Latest<Arc<MetadataImage>>,
    /// This broker's current registration; `None` until it is registered.
    broker_epoch: Latest<Option<BrokerEpoch>>,
    /// The active controller (the Raft leader), as far as this broker knows.
    controller: Latest<Option<BrokerId>>,
    /// Where the actor is asked for the quorum.
    quorum: Option<mpsc::Sender<oneshot::Sender<Quorum>>>,
}

impl MetadataHandle {
    /// Ties the ends together; the actor keeps the others.
    #[must_use]
    pub fn new(
        proposals: mpsc::Sender<Proposal>,
        image: Latest<Arc<MetadataImage>>,
        broker_epoch: Latest<Option<BrokerEpoch>>,
        controller: Latest<Option<BrokerId>>,
    ) -> Self {
        Self {
            proposals,
            image,
            broker_epoch,
            controller,
            quorum: None,
        }
    }

    pub(super) fn with_quorum(self, asks: mpsc::Sender<oneshot::Sender<Quorum>>) -> Self {
        let quorum = Some(asks);
        Self { quorum, ..self }
    }

    /// Asks the active controller how far each voter is; `None` when none answers.
    pub async fn quorum(&self) -> Option<Quorum> {
        let (reply, answer) = oneshot::channel();
        self.quorum.as_ref()?.try_send(reply).ok()?;
        answer.await.ok()
    }

    /// The newest applied image: no lock.
    #[must_use]
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.get()
    }

    /// To wait for newer images.
    #[must_use]
    pub fn watch_image(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.image.watch()
    }

    /// This broker's registration, once there is one.
    #[must_use]
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch.get()
    }

    /// To wait for the registration.
    #[must_use]
    pub fn watch_broker_epoch(&self) -> watch::Receiver<Option<BrokerEpoch>> {
        self.broker_epoch.watch()
    }

    /// The active controller as far as this broker knows.
    #[must_use]
    pub fn controller(&self) -> Option<BrokerId> {
        self.controller.get()
    }

    /// Puts `command` into the log, wherever the Raft leader is, and waits until it is applied
    /// *here* (a following `image()` shows its effect).
    ///
    /// # Errors
    /// [`ProposeError::Rejected`] is a decision; [`ProposeError::Unknown`] is none: the command
    /// may still be committed.
    pub async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        let (reply, answer) = oneshot::channel();
        self.proposals
            .send(Proposal { command, reply })
            .await
            .map_err(|_| ProposeError::Stopping)?;
        answer.await.map_err(|_| ProposeError::Stopping)?
    }
}
