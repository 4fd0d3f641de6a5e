//! The handle to the metadata actor, for proposing commands and watching the image.

use std::sync::Arc;

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::controller::command::{Applied, Command, Rejected};
use broker_rules::controller::image::MetadataImage;
use broker_runtime::net::transport::Transport;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};

use crate::latest::Latest;

/// Why a proposal failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The command was committed, and the state machine rejected it.
    #[error("rejected: {0}")]
    Rejected(#[from] Rejected),
    /// The outcome is unknown: the command may still be committed.
    #[error("no answer from the controller within the deadline: {0}")]
    Unknown(String),
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
}

/// A proposal as the actor receives it.
pub struct Proposal {
    /// The command.
    pub command: Command,
    /// Receives the result.
    pub reply: oneshot::Sender<Result<Applied, ProposeError>>,
}

/// The metadata quorum as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quorum {
    /// The active controller.
    pub leader: BrokerId,
    /// Raft's term.
    pub term: u64,
    /// Number of committed and applied entries.
    pub committed: u64,
    /// Number of entries that each voter has, if known.
    pub voters: Vec<(BrokerId, Option<u64>)>,
    /// Every voter has reported to the leader that it supports metadata format 3.
    #[serde(default)]
    pub all_read_users: bool,
}

/// A handle to the metadata actor. Cheap to clone; every part of the broker has one.
#[derive(Clone)]
pub struct MetadataHandle {
    proposals: mpsc::Sender<Proposal>,
    image: Latest<Arc<MetadataImage>>,
    /// This broker's current epoch; `None` until it is registered.
    broker_epoch: Latest<Option<BrokerEpoch>>,
    /// The active controller (the Raft leader), as far as this broker knows.
    controller: Latest<Option<BrokerId>>,
    /// Sends quorum status requests to the actor.
    pub(crate) quorum: Option<mpsc::Sender<oneshot::Sender<Quorum>>>,
    pub(crate) started_uncleanly: bool,
    pub(crate) transport: Transport,
}

impl MetadataHandle {
    /// Builds a handle from channels whose other ends the actor keeps.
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
            started_uncleanly: false,
            transport: Transport::default(),
        }
    }

    /// How to connect to the brokers of the image.
    pub const fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Whether this broker's logs may have lost an unsynced tail before it started.
    pub fn started_uncleanly(&self) -> bool {
        self.started_uncleanly
    }

    /// Queries the active controller for each voter's progress. Returns `None` without a response.
    pub async fn quorum(&self) -> Option<Quorum> {
        let (reply, response) = oneshot::channel();
        self.quorum.as_ref()?.try_send(reply).ok()?;
        response.await.ok()
    }

    /// The latest applied image. Lock-free.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.get()
    }

    /// Subscribes to new images.
    pub fn watch_image(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.image.watch()
    }

    /// This broker's epoch, once it is registered.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch.get()
    }

    /// Subscribes to changes of the broker epoch.
    pub fn watch_broker_epoch(&self) -> watch::Receiver<Option<BrokerEpoch>> {
        self.broker_epoch.watch()
    }

    /// The active controller as far as this broker knows.
    pub fn controller(&self) -> Option<BrokerId> {
        self.controller.get()
    }

    /// Proposes `command` to the Raft leader and waits until it is applied *locally*, so that a
    /// subsequent `image()` reflects it.
    ///
    /// # Errors
    /// [`ProposeError::Rejected`] is definite. [`ProposeError::Unknown`] is indeterminate: the
    /// command may still be committed.
    pub async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        let (reply, response) = oneshot::channel();
        self.proposals
            .send(Proposal { command, reply })
            .await
            .map_err(|_| ProposeError::Stopping)?;
        response.await.map_err(|_| ProposeError::Stopping)?
    }
}
