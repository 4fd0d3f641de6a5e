//! The public interface of a broker's metadata actor: start, watch and stop.

use std::time::Duration;

use broker_base::types::BrokerId;
use broker_rules::controller::command::Command;
use broker_runtime::exec;
use broker_runtime::net::transport::Transport;
use tokio::sync::{oneshot, watch};

use crate::actor;
use crate::actor::{ActorHandles, Stop};
pub use crate::error::MetaError;
use crate::handle::MetadataHandle;
pub use crate::metrics::MetaMetrics;
pub use crate::options::MetaOptions;
use crate::store_writer::{WriterMode, WriterThread};

/// A running metadata actor. Dropping it without [`MetaNode::stop`] ends it immediately, like a
/// crash.
pub struct MetaNode {
    handles: ActorHandles,
    stop: oneshot::Sender<Stop>,
    /// Completes when the actor has exited and its store is closed.
    closed: oneshot::Receiver<()>,
    id: BrokerId,
}

impl MetaNode {
    /// Returns a handle for the rest of the broker.
    pub fn handle(&self) -> MetadataHandle {
        self.handles.handle.clone()
    }

    /// The values for `/metrics`.
    pub fn metrics(&self) -> watch::Receiver<MetaMetrics> {
        self.handles.metrics.clone()
    }

    /// Becomes `Some` on a fatal error, such as a failed store or another process with this
    /// broker's id. The process must then report it and stop.
    pub fn ended(&self) -> watch::Receiver<Option<MetaError>> {
        self.handles.ended.clone()
    }

    /// Requests a controlled shutdown, which moves this broker's leaderships and keeps it out of
    /// ISRs (KIP-841). Returns once the local image reflects it, or after `timeout`, in which case
    /// the controller relies on session expiry.
    pub async fn controlled_shutdown(&self, timeout: Duration) {
        let Some(epoch) = self.handles.handle.broker_epoch() else {
            return;
        };
        let id = self.id;
        let command = Command::BeginControlledShutdown { id, epoch };
        match tokio::time::timeout(timeout, self.handles.handle.propose(command)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(broker = %id, %error, "no controlled shutdown"),
            Err(_) => {
                tracing::warn!(broker = %id, patience = ?timeout, "no controlled shutdown in time")
            }
        }
    }

    /// Stops the actor and closes its store. If `logs_closed`, the partitions' logs are already
    /// closed and synced, and a clean-shutdown marker with the current broker epoch is written for
    /// the next start.
    pub async fn stop(self, logs_closed: bool) {
        // The actor may have exited already.
        let _ = self.stop.send(Stop { logs_closed });
        let _ = self.closed.await;
    }

    /// Ends the actor immediately, like a crash, and waits until its store is closed.
    pub async fn kill(self) {
        drop(self.stop);
        let _ = self.closed.await;
    }
}

/// Starts this broker's metadata actor on a dedicated thread. The actor opens its store under
/// `data_dir`, listens on `controller_listen`, forms or joins the quorum, registers the broker and
/// sends heartbeats. Returns as soon as it listens; [`MetadataHandle::watch_broker_epoch`] reports
/// when registration completes.
///
/// Connections between brokers use `transport`.
///
/// # Errors
/// [`MetaError`].
pub async fn start(transport: Transport, options: MetaOptions) -> Result<MetaNode, MetaError> {
    let id = options.config.id;
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let (close, closed) = oneshot::channel();
    let run = move || actor::run(options, transport, WriterMode::Thread, ready, stopped);
    let thread = exec::spawn_runtime("meta", run, move |writer: Option<WriterThread>| {
        if let Some(writer) = writer {
            writer.join();
        }
        // The node may have been dropped.
        let _ = close.send(());
    });
    thread.map_err(|error| MetaError::Raft(format!("no thread for it: {error}")))?;
    node(id, started, stop, closed).await
}

/// Like [`start`], but runs the actor and its store on the current runtime, for
/// single-threaded simulation.
///
/// # Errors
/// [`MetaError`].
pub async fn start_here(options: MetaOptions) -> Result<MetaNode, MetaError> {
    let id = options.config.id;
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel();
    let (close, closed) = oneshot::channel();
    exec::spawn("meta", async move {
        let transport = Transport::default();
        actor::run(options, transport, WriterMode::Inline, ready, stopped).await;
        // The node may have been dropped.
        let _ = close.send(());
    });
    node(id, started, stop, closed).await
}

async fn node(
    id: BrokerId,
    started: oneshot::Receiver<Result<ActorHandles, MetaError>>,
    stop: oneshot::Sender<Stop>,
    closed: oneshot::Receiver<()>,
) -> Result<MetaNode, MetaError> {
    let died = |_| Err(MetaError::Raft("it panicked at the start".to_owned()));
    let handles = started.await.unwrap_or_else(died)?;
    Ok(MetaNode {
        handles,
        stop,
        closed,
        id,
    })
}
