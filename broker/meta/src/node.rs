//! The metadata actor of one broker, as the rest of the broker sees it: start, watch, stop.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::BrokerId;
use broker_config::BrokerConfig;
use broker_controller::command::Command;
use broker_runtime::exec;
use tokio::sync::{oneshot, watch};

use crate::actor;
use crate::actor::{Ends, Stop};
pub use crate::error::MetaError;
use crate::handle::MetadataHandle;
pub use crate::metrics::MetaMetrics;
pub use crate::options::MetaOptions;
use crate::store_writer::{Drive, WriterThread};

/// A running metadata actor. Dropping it without [`MetaNode::stop`] ends it at once, as a crash
/// would.
pub struct MetaNode {
    handle: MetadataHandle,
    metrics: watch::Receiver<MetaMetrics>,
    ended: watch::Receiver<Option<MetaError>>,
    stop: oneshot::Sender<Stop>,
    /// Ends when the actor is gone and its store is closed.
    closed: oneshot::Receiver<()>,
    id: BrokerId,
}

impl MetaNode {
    /// The door that the rest of the broker uses.
    #[must_use]
    pub fn handle(&self) -> MetadataHandle {
        self.handle.clone()
    }

    /// Figures for `/metrics`.
    #[must_use]
    pub fn metrics(&self) -> watch::Receiver<MetaMetrics> {
        self.metrics.clone()
    }

    /// Becomes `Some` when the actor cannot go on (its store failed, another process took this
    /// broker's id): the process has to stop, and to say why.
    #[must_use]
    pub fn ended(&self) -> watch::Receiver<Option<MetaError>> {
        self.ended.clone()
    }

    /// Tells the controller that this broker is about to stop, which moves its leaderships and
    /// keeps it out of ISRs (KIP-841). Returns when that shows in this broker's image, but after
    /// `patience` at the latest: then the others find out by its silence.
    pub async fn controlled_shutdown(&self, patience: Duration) {
        let Some(epoch) = self.handle.broker_epoch() else {
            return;
        };
        let id = self.id;
        let command = Command::BeginControlledShutdown { id, epoch };
        match tokio::time::timeout(patience, self.handle.propose(command)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(broker = %id, %error, "no controlled shutdown"),
            Err(_) => tracing::warn!(broker = %id, ?patience, "no controlled shutdown in time"),
        }
    }

    /// Stops the actor and closes its store. `logs_closed` says that the partitions' logs were
    /// closed and synced before: then a clean-shutdown marker with the current broker epoch is
    /// left behind, which the next start takes up.
    pub async fn stop(self, logs_closed: bool) {
        // An actor that has ended already needs no telling.
        let _ = self.stop.send(Stop { logs_closed });
        let _ = self.closed.await;
    }

    /// Ends the actor at once, as a crash would, and waits until its store is closed.
    pub async fn kill(self) {
        drop(self.stop);
        let _ = self.closed.await;
    }
}

/// Starts the metadata actor of this broker on a thread of its own: opens its store under
/// `data_dir`, listens on `controller_listen`, forms or joins the quorum, registers the broker
/// and sends heartbeats. Returns as soon as it listens; registration goes on in the background
/// and shows in [`MetadataHandle::watch_broker_epoch`].
///
/// `recovered`: recovery found the partitions' logs as they must be (up to a torn tail).
///
/// # Errors
/// [`MetaError`].
pub async fn start(config: Arc<BrokerConfig>, recovered: bool) -> Result<MetaNode, MetaError> {
    start_with(MetaOptions::new(config, recovered)).await
}

/// Like [`start`], with everything chosen by the caller.
///
/// # Errors
/// [`MetaError`].
pub async fn start_with(options: MetaOptions) -> Result<MetaNode, MetaError> {
    let id = options.config.id;
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let (close, closed) = oneshot::channel();
    let run = move || actor::run(options, Drive::Thread, ready, stopped);
    let thread = exec::spawn_runtime("meta", run, move |writer: Option<WriterThread>| {
        if let Some(writer) = writer {
            writer.join();
        }
        // Nobody waits when the node was dropped.
        let _ = close.send(());
    });
    thread.map_err(|error| MetaError::Raft(format!("no thread for it: {error}")))?;
    node(id, started, stop, closed).await
}

/// Like [`start_with`], but as tasks of the current runtime, the store included: for simulations,
/// where everything is on one thread.
///
/// # Errors
/// [`MetaError`].
pub async fn start_here(options: MetaOptions) -> Result<MetaNode, MetaError> {
    let id = options.config.id;
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let (close, closed) = oneshot::channel();
    exec::spawn("meta", async move {
        actor::run(options, Drive::Inline, ready, stopped).await;
        // Nobody waits when the node was dropped.
        let _ = close.send(());
    });
    node(id, started, stop, closed).await
}

async fn node(
    id: BrokerId,
    started: oneshot::Receiver<Result<Ends, MetaError>>,
    stop: oneshot::Sender<Stop>,
    closed: oneshot::Receiver<()>,
) -> Result<MetaNode, MetaError> {
    let died = |_| Err(MetaError::Raft("it panicked at the start".to_owned()));
    let ends = started.await.unwrap_or_else(died)?;
    Ok(MetaNode {
        handle: ends.handle,
        metrics: ends.metrics,
        ended: ends.ended,
        stop,
        closed,
        id,
    })
}
