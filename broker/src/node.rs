//! One broker: wires its components together, and orders their startup and shutdown.
//!
//! Startup: recover the log, bind the listeners (so a port conflict fails early), then start
//! metadata, replicas and admin. The listeners serve only once the broker has the cluster's
//! metadata; before that, responses would describe an empty cluster.
//!
//! Shutdown: move leaderships away while still serving, drain the listeners, close the logs, and
//! let the metadata actor write the clean-shutdown marker.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker_runtime::net::gate::Gate;
use broker_runtime::net::transport::Transport;
use broker_server::coordinator::transactions::TransactionRouter;
use broker_server::security::inter_broker::InterBrokerTls;
use broker_server::security::tls::Tls;
use broker_server::security::users_file::{self, Passwords};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use uuid::Uuid;

use crate::admin;
use crate::admin::exposition::{ListenerSources, Sources};
use crate::cli::{EXIT_CONFIG, EXIT_INTERNAL, EXIT_IO};
use broker_log::{LogConfig, LogMetrics, LogStore, OpenError};
use broker_meta::handle::MetadataHandle;
use broker_meta::node as meta_node;
use broker_meta::node::{MetaError, MetaNode, MetaOptions};
use broker_rules::config::BrokerConfig;
use broker_runtime::exec;
use broker_runtime::net::connection::{Budget, Limits};
use broker_runtime::net::listener::{Listener, ListenerCounts};
use broker_runtime::net::{ListenerKind, TcpListener};
use broker_runtime::storage::Storage;
use broker_server::api::dispatch::Dispatcher;
use broker_server::api::metrics::RequestMetrics;
use broker_server::api::{Context, first_users, login};
use broker_server::coordinator::router::Router;
use broker_server::replica::manager::ReplicaManager;

/// Timeout for a connection's first request.
const FIRST_REQUEST: Duration = Duration::from_secs(60);
/// Timeout for a write to a peer that does not read.
const WRITE_STALL: Duration = Duration::from_secs(60);
/// Timeout for pending responses after a peer has half-closed.
const AFTER_END: Duration = Duration::from_secs(5);
/// Timeout for moving leaderships away.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for replicas to release their logs.
const REPLICAS_STOP: Duration = Duration::from_secs(3);
/// Maximum connections from other brokers, which need one or two each to replicate, and up to
/// twelve for transactions.
const REPLICATION_CONNECTIONS: usize = 256;
/// Memory for their requests, separate from the clients' budget. Fetch requests are small.
const REPLICATION_REQUEST_BYTES: usize = 64 << 20;

/// File descriptors reserved for the log, the metadata store, controller connections, the admin
/// listener and the runtime.
const OTHER_FILES: usize = 256;
/// Client connections that are allowed however low the file descriptor limit is.
const CONNECTIONS_MIN: usize = 16;

/// Kafka's default of `max.connections`.
const UNLIMITED: usize = i32::MAX as usize;

/// Lowers the connection limit to fit `open_files`, so that the log never runs out of file
/// descriptors. Returns a warning if it did, unless no limit was wanted.
pub(crate) fn fit_connections(config: &mut BrokerConfig, open_files: usize) -> Option<String> {
    let others = REPLICATION_CONNECTIONS + OTHER_FILES;
    let room = open_files.saturating_sub(others).max(CONNECTIONS_MIN);
    if config.max_connections <= room {
        return None;
    }
    let wanted = std::mem::replace(&mut config.max_connections, room);
    (wanted != UNLIMITED).then(|| format!(
        "max-connections: {room} instead of {wanted}, because this process may have {open_files} \
         open files; allow it {} (ulimit -n)",
        wanted.saturating_add(others)
    ))
}

/// Why a broker failed to start, or stopped unexpectedly.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// A listener cannot be bound.
    #[error("{setting}: cannot listen on {error}; choose another address, or stop who has it")]
    Listen {
        /// The setting that names it.
        setting: &'static str,
        /// The OS error, with the address.
        error: std::io::Error,
    },
    /// The metadata actor failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// A certificate, a key or the users file is unusable.
    #[error("{0}")]
    Security(String),
}

impl NodeError {
    /// The process's exit code.
    pub const fn exit_code(&self) -> i32 {
        match self {
            NodeError::Log(OpenError::Foreign { .. }) | NodeError::Security(_) => EXIT_CONFIG,
            NodeError::Log(_) | NodeError::Listen { .. } => EXIT_IO,
            NodeError::Meta(MetaError::Listen { .. } | MetaError::Store { .. }) => EXIT_IO,
            NodeError::Meta(MetaError::Config(_) | MetaError::Superseded(_)) => EXIT_CONFIG,
            NodeError::Meta(_) => EXIT_INTERNAL,
        }
    }
}

/// The disk and process identity that the caller supplies to [`Node::start_here`].
pub struct Environment {
    /// The disk.
    pub storage: Arc<dyn Storage>,
    /// A fresh id for this process.
    pub incarnation: Uuid,
    /// Called on a fatal log write error, after which the process must exit.
    pub on_fatal: Box<dyn Fn(&str) + Send + Sync>,
    /// Returns how long the next group commit takes to sync.
    pub sync_time: Box<dyn FnMut() -> Duration + Send>,
    /// The metadata log is compacted after this many entries.
    pub snapshot_every: u64,
}

/// A running broker.
pub struct Node {
    config: Arc<BrokerConfig>,
    store: LogStore,
    meta: MetaNode,
    replicas: Arc<ReplicaManager>,
    replicas_ended: JoinHandle<()>,
    listeners: Vec<JoinHandle<()>>,
    admin: JoinHandle<()>,
    stop_listeners: watch::Sender<bool>,
    stop_admin: watch::Sender<bool>,
}

/// The bound sockets.
struct Sockets {
    client: TcpListener,
    replication: TcpListener,
    admin: TcpListener,
}

/// The contents of the TLS and SASL files.
struct Secrets {
    tls: Option<Tls>,
    inter_broker: Option<InterBrokerTls>,
    first_users: Passwords,
}

impl Secrets {
    fn read(config: &BrokerConfig) -> Result<Self, NodeError> {
        let users = config.security.users_file.as_deref().map(users_file::read);
        Ok(Self {
            first_users: users
                .transpose()
                .map_err(NodeError::Security)?
                .unwrap_or_default(),
            inter_broker: InterBrokerTls::start(&config.inter_broker_tls)
                .map_err(NodeError::Security)?,
            tls: Tls::start(&config.security).map_err(NodeError::Security)?,
        })
    }
}

impl Node {
    /// Starts a broker. Port 0 is replaced by a free port, in both listen and advertised addresses.
    ///
    /// # Errors
    /// [`NodeError`]; nothing is left running then.
    pub async fn start(mut config: BrokerConfig) -> Result<Self, NodeError> {
        let secrets = Secrets::read(&config)?;
        // The id of a new log comes from OS entropy, so that it differs from all others.
        let store = LogStore::open(log_config(&config, Uuid::new_v4()))?;
        crate::data_dir::protect(&config.data_dir);
        let sockets = listen(&mut config, &store).await?;
        let config = Arc::new(config);
        let options = MetaOptions {
            log: store.found(),
            ..MetaOptions::new(config.clone(), true)
        };
        let transport = secrets.inter_broker.clone().map(Transport::secured);
        let meta = meta_node::start(transport.unwrap_or_default(), options).await?;
        Ok(Self::assemble(config, store, meta, sockets, secrets))
    }

    /// Starts a broker on the given disk without spawning threads: everything is a task of the
    /// current runtime.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn start_here(
        mut config: BrokerConfig,
        environment: Environment,
    ) -> Result<Self, NodeError> {
        let Environment {
            storage,
            incarnation,
            on_fatal,
            sync_time,
            snapshot_every,
        } = environment;
        if config.inter_broker_tls.is_enabled() {
            let why = "inter-broker-tls-*: a simulated broker has no TLS between brokers";
            return Err(NodeError::Security(why.to_owned()));
        }
        let secrets = Secrets::read(&config)?;
        let log = log_config(&config, incarnation);
        let store = LogStore::open_manual(log, storage.clone(), on_fatal)?;
        exec::spawn("wal-committer", store.driver(sync_time));
        let sockets = listen(&mut config, &store).await?;
        let config = Arc::new(config);
        let options = MetaOptions {
            config: config.clone(),
            storage,
            recovered: true,
            log: store.found(),
            incarnation,
            snapshot_every,
        };
        let meta = meta_node::start_here(options).await?;
        Ok(Self::assemble(config, store, meta, sockets, secrets))
    }

    fn assemble(
        config: Arc<BrokerConfig>,
        store: LogStore,
        meta: MetaNode,
        sockets: Sockets,
        secrets: Secrets,
    ) -> Self {
        let handle = meta.handle();
        let replicas = ReplicaManager::new(config.clone(), handle.clone(), store.clone());
        let replicas_ended = exec::spawn("replicas", replicas.clone().run());
        let context = Arc::new(Context::new(config.clone(), handle, replicas.clone()));
        let named = context.named.clone().follow(context.meta.clone());
        exec::spawn("recently-live", named);
        let groups = Router::start_when_needed(Arc::downgrade(&context.groups));
        exec::spawn("groups", groups);
        let transactions = Arc::downgrade(&context.transactions);
        let transactions = TransactionRouter::start_when_needed(transactions);
        exec::spawn("transactions", transactions);
        let budget = Budget::new(config.max_queued_request_bytes);
        let stop_listeners = watch::Sender::new(false);
        let stop_admin = watch::Sender::new(false);
        let mut sources = BTreeMap::new();
        let mut listeners = Vec::new();
        let inter_broker = secrets.inter_broker.clone();
        let endpoints = [
            (ListenerKind::Client, sockets.client, Some(secrets)),
            (ListenerKind::Replication, sockets.replication, None),
        ];
        for (kind, socket, secrets) in endpoints {
            let (max_connections, budget) = match kind {
                ListenerKind::Client => (config.max_connections, budget.clone()),
                ListenerKind::Replication => (
                    REPLICATION_CONNECTIONS,
                    Budget::new(REPLICATION_REQUEST_BYTES),
                ),
            };
            let counts = Arc::new(ListenerCounts::default());
            let requests = Arc::new(RequestMetrics::new(kind));
            let listener = Listener {
                kind,
                max_connections,
                limits: limits(&config, budget),
                service: Arc::new(Dispatcher::new(context.clone(), kind, requests.clone())),
                counts: counts.clone(),
            };
            sources.insert(kind, ListenerSources { counts, requests });
            let stop = stop_listeners.subscribe();
            let (gate, users) = match secrets {
                Some(secrets) => {
                    let gate = login::gate(context.clone(), listener.service.clone(), secrets.tls);
                    (gate, Some(secrets.first_users))
                }
                None => (
                    inter_broker
                        .clone()
                        .map(|tls| Box::new(tls) as Box<dyn Gate>),
                    None,
                ),
            };
            let known = wait_until_ready(context.clone(), users);
            listeners.push(exec::spawn("listener", async move {
                let mut stop_early = stop.clone();
                tokio::select! {
                    biased;
                    () = broker_runtime::net::stopped(&mut stop_early) => return,
                    () = known => {}
                }
                listener.run(gate, socket, stop).await;
            }));
        }
        let sources = Arc::new(Sources {
            context,
            store: store.clone(),
            meta: meta.metrics(),
            listeners: sources,
            budget,
        });
        let admin = admin::serve(inter_broker, sockets.admin, sources, stop_admin.subscribe());
        Self {
            config,
            store,
            meta,
            replicas,
            replicas_ended,
            listeners,
            admin: exec::spawn("admin", admin),
            stop_listeners,
            stop_admin,
        }
    }

    /// Returns the configuration, with the bound ports.
    pub fn config(&self) -> &Arc<BrokerConfig> {
        &self.config
    }

    /// Returns the log's metrics.
    pub fn log_metrics(&self) -> &LogMetrics {
        self.store.metrics()
    }

    /// Cluster metadata as this broker sees it.
    pub fn metadata(&self) -> MetadataHandle {
        self.meta.handle()
    }

    /// Waits for a fatal error. Never completes while the broker is healthy.
    pub async fn failed(&self) -> NodeError {
        let mut ended = self.meta.ended();
        let error = match ended.wait_for(Option::is_some).await {
            Ok(error) => error.clone(),
            Err(_) => None,
        };
        NodeError::Meta(error.unwrap_or_else(|| {
            MetaError::Raft("the metadata actor ended without a word".to_owned())
        }))
    }

    /// Shuts down gracefully, within seconds. Returns whether everything was closed cleanly.
    pub async fn stop(self) -> bool {
        tracing::info!("stopping: handing over leaderships");
        self.meta
            .controlled_shutdown(CONTROLLED_SHUTDOWN_TIMEOUT)
            .await;
        self.stop_listeners.send_replace(true);
        for listener in self.listeners {
            let _ = listener.await;
        }
        self.replicas.stop();
        let released = timeout(REPLICAS_STOP, self.replicas_ended).await.is_ok();
        if !released {
            tracing::warn!("replicas did not stop in time");
        }
        let closed = released && close(&self.store, &self.meta.handle());
        self.meta.stop(closed).await;
        self.stop_admin.send_replace(true);
        let _ = timeout(Duration::from_secs(1), self.admin).await;
        closed
    }
}

/// Closes the log. An unregistered broker has no epoch to record, so its shutdown is not clean.
fn close(store: &LogStore, meta: &MetadataHandle) -> bool {
    let Some(epoch) = meta.broker_epoch() else {
        return false;
    };
    match store.close(epoch) {
        Ok(()) => true,
        Err(error) => {
            tracing::warn!(%error, "the log was not closed cleanly");
            false
        }
    }
}

fn log_config(config: &BrokerConfig, new_log: Uuid) -> LogConfig {
    LogConfig {
        cache_bytes: config.log_cache_bytes,
        queue_bytes: config.log_queue_bytes,
        min_free_bytes: config.log_min_free_bytes,
        ..LogConfig::of(config, new_log)
    }
}

fn limits(config: &BrokerConfig, budget: Budget) -> Limits {
    Limits {
        max_frame_bytes: config.max_request_bytes,
        max_in_flight: config.max_in_flight_per_connection,
        first_request: FIRST_REQUEST.min(config.connections_max_idle),
        idle: config.connections_max_idle,
        write_stall: WRITE_STALL,
        after_end: AFTER_END,
        budget,
        bugs: config.bugs,
    }
}

/// Binds the listeners, and logs their addresses and any torn tail.
async fn listen(config: &mut BrokerConfig, store: &LogStore) -> Result<Sockets, NodeError> {
    if let Some(torn) = store.torn_tail() {
        tracing::info!(?torn, "cut off a torn tail: this broker died while writing");
    }
    let sockets = bind(config).await?;
    tracing::info!(
        broker = %config.id,
        client = %config.client_listen,
        replication = %config.replication_listen,
        admin = %config.admin_listen,
        "listening"
    );
    Ok(sockets)
}

/// Binds every listener but the controller's, and writes the bound ports into `config`.
async fn bind(config: &mut BrokerConfig) -> Result<Sockets, NodeError> {
    async fn one(
        setting: &'static str,
        address: &mut SocketAddr,
    ) -> Result<TcpListener, NodeError> {
        let listen = |error| NodeError::Listen { setting, error };
        let socket = broker_runtime::net::bind(*address).await.map_err(listen)?;
        *address = socket.local_addr().map_err(listen)?;
        Ok(socket)
    }
    let client = one("client-listen", &mut config.client_listen).await?;
    let replication = one("replication-listen", &mut config.replication_listen).await?;
    let admin = one("admin-listen", &mut config.admin_listen).await?;
    if config.client_advertised.port == 0 {
        config.client_advertised.port = config.client_listen.port();
    }
    if config.replication_advertised.port == 0 {
        config.replication_advertised.port = config.replication_listen.port();
    }
    Ok(Sockets {
        client,
        replication,
        admin,
    })
}

/// Waits until a listener may serve. With SASL the initial users must exist first, because a client
/// gives up after an authentication failure.
async fn wait_until_ready(context: Arc<Context>, users: Option<Passwords>) {
    let Context { config, meta, .. } = &*context;
    wait_until_unfenced(config.clone(), meta.clone()).await;
    let Some(users) = users else { return };
    if !config.security.mechanisms.is_empty() {
        first_users::add(meta.clone(), users).await;
        if meta
            .image()
            .users
            .values()
            .all(|user| user.credentials.is_empty())
        {
            tracing::warn!("the cluster has no users, so nobody can log in: see --sasl-users-file");
        }
    } else if !users.is_empty() {
        tracing::warn!("sasl-users-file: nobody is asked to log in without --sasl-mechanisms");
        exec::spawn("first-users", first_users::add(meta.clone(), users));
    }
}

/// Completes when this process is registered and unfenced, which the controller does once it has
/// caught up. Never completes if the metadata actor is gone.
async fn wait_until_unfenced(config: Arc<BrokerConfig>, meta: MetadataHandle) {
    let mut epochs = meta.watch_broker_epoch();
    let mut images = meta.watch_image();
    loop {
        let epoch = *epochs.borrow_and_update();
        let image = images.borrow_and_update().clone();
        let me = image.live_broker(config.id);
        if me.is_some_and(|me| Some(me.epoch) == epoch) {
            return;
        }
        let changed = tokio::select! {
            biased;
            changed = epochs.changed() => changed,
            changed = images.changed() => changed,
        };
        if changed.is_err() {
            return std::future::pending().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_files_for_the_log() {
        for (wanted, open_files, left) in [
            (1000, 100_000, 1000),
            (1000, 1512, 1000),
            (1000, 1511, 999),
            (1000, 1024, 512),
            (1000, 10, CONNECTIONS_MIN),
            (5, 10, 5),
            (usize::MAX, usize::MAX, usize::MAX - 512),
        ] {
            let mut config = BrokerConfig {
                max_connections: wanted,
                ..BrokerConfig::default()
            };
            let warning = fit_connections(&mut config, open_files);
            assert_eq!(config.max_connections, left, "{open_files}");
            assert_eq!(warning.is_some(), left != wanted, "{warning:?}");
        }
    }
}
