//! The metadata actor's lifecycle: open the store, listen, join the quorum, run the tasks, stop.
//!
//! Everything runs on one thread. In production that thread is dedicated, so that a flood of
//! produce requests cannot cause elections. [`run`] owns all tasks, and they end with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::config::BrokerConfig;
use broker_rules::controller::command::LogClaim;
use broker_rules::controller::image::MetadataImage;
use broker_runtime::net::transport::Transport;
use broker_runtime::storage::room::FULL_POLL;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::MetaError;
use crate::handle::MetadataHandle;
use crate::latest::Latest;
use crate::metrics::MetaMetrics;
use crate::options::MetaOptions;
use crate::raft::Core;
use crate::raft_machine::Machine;
use crate::raft_net::{OwnedTask, Peer, Peers};
use crate::raft_store::MetaStore;
use crate::raft_types::{Raft, broker_id, node_id, seed_thread};
use crate::rpc::{Request, Response};
use crate::store_writer::{WriterMode, WriterThread};
use crate::voter_recovery::{RecoveryState, Standing, Verdict};
use crate::{balance, election, fencing, latest, lifecycle, proposals, raft, rpc_server};

/// Directory of the metadata store in `data_dir`.
const DIR: &str = "meta";
/// Capacity of the proposal queue.
const INBOX: usize = 1024;
/// Capacity of the queue of quorum status requests.
const QUORUM_REQUESTS: usize = 32;
/// Timeout for writing the clean-shutdown marker, which never completes on a full disk.
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for Raft's graceful shutdown. The store is safe without one.
const RAFT_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A request to stop.
pub struct Stop {
    /// The partitions' logs were closed and synced.
    pub logs_closed: bool,
}

/// The actor's handles, held by the rest of the broker.
pub struct ActorHandles {
    /// For proposals and images.
    pub handle: MetadataHandle,
    /// The actor's metrics.
    pub metrics: watch::Receiver<MetaMetrics>,
    /// The fatal error, once the actor has failed.
    pub ended: watch::Receiver<Option<MetaError>>,
}

/// Runs the actor until `stop` fires, or is dropped (which skips all cleanup). Returns the store's
/// thread, to be joined after the rest of the actor is dropped.
pub async fn run(
    options: MetaOptions,
    transport: Transport,
    mode: WriterMode,
    mut ready: oneshot::Sender<Result<ActorHandles, MetaError>>,
    stop: oneshot::Receiver<Stop>,
) -> Option<WriterThread> {
    let opened = tokio::select! {
        biased;
        () = ready.closed() => return None,
        opened = open(&options, mode) => opened,
    };
    let (store, writer) = match opened {
        Ok(opened) => opened,
        Err(error) => {
            let _ = ready.send(Err(error));
            return None;
        }
    };
    match Actor::start(options, transport, store).await {
        Err(error) => {
            let _ = ready.send(Err(error));
        }
        Ok((actor, handles)) => {
            // If the caller has stopped waiting, `stop` has been dropped too.
            let _ = ready.send(Ok(handles));
            actor.run(stop).await;
        }
    }
    Some(writer)
}

/// Opens the store. After an unclean shutdown this requires writes, so it waits while the disk is
/// full. A broker that died on a full disk thus recovers once there is space.
async fn open(
    options: &MetaOptions,
    mode: WriterMode,
) -> Result<(MetaStore, WriterThread), MetaError> {
    check(&options.config)?;
    let dir = options.config.data_dir.join(DIR);
    let mut logged = false;
    loop {
        match MetaStore::open(&*options.storage, &dir, mode) {
            Err(error) if error.full => {
                if !std::mem::replace(&mut logged, true) {
                    tracing::error!(%error, "the broker starts when there is room on its disk");
                }
                tokio::time::sleep(FULL_POLL).await;
            }
            opened => return Ok(opened?),
        }
    }
}

/// Rejects inconsistent settings.
fn check(config: &BrokerConfig) -> Result<(), MetaError> {
    let refuse = |reason: String| Err(MetaError::Config(reason));
    let ids: BTreeSet<BrokerId> = config.voters.iter().map(|voter| voter.id).collect();
    if ids.len() != config.voters.len() {
        return refuse("two voters have the same broker id".to_owned());
    }
    if ids.iter().any(|id| id.get() < 0) {
        return refuse("a voter's broker id is negative".to_owned());
    }
    if !ids.contains(&config.id) {
        return refuse(format!(
            "broker {} is not among the voters {ids:?}",
            config.id
        ));
    }
    let (least, most) = config.raft_election_timeout;
    if config.raft_heartbeat_interval * 2 > least || least >= most {
        return refuse(format!(
            "election timeout {least:?} to {most:?}: it has to begin at two heartbeats \
             ({:?} each) or more, and to end later than it begins",
            config.raft_heartbeat_interval
        ));
    }
    if config.broker_heartbeat_interval * 2 > config.broker_session_timeout
        || config.broker_heartbeat_interval.is_zero()
    {
        return refuse(format!(
            "broker.session.timeout.ms {:?} has to be at least two heartbeats ({:?} each)",
            config.broker_session_timeout, config.broker_heartbeat_interval
        ));
    }
    Ok(())
}

struct Actor {
    core: Arc<Core>,
    stopping: Arc<AtomicBool>,
    epoch: Latest<Option<BrokerEpoch>>,
    _tasks: Vec<OwnedTask>,
}

impl Actor {
    async fn start(
        options: MetaOptions,
        transport: Transport,
        store: MetaStore,
    ) -> Result<(Self, ActorHandles), MetaError> {
        let config = options.config.clone();
        let address = config.controller_listen;
        let listener =
            broker_runtime::net::bind(address)
                .await
                .map_err(|error| MetaError::Listen {
                    address: address.to_string(),
                    reason: error.to_string(),
                })?;
        if store.startup_state().is_new {
            store
                .set_recovery_state(RecoveryState::recovering(options.incarnation))
                .await?;
        }
        let log = lifecycle::claim(&config, options.recovered, options.log, &store).await?;
        // Each broker gets its own random sequence, even if all share one seed.
        let seed = config.seed.wrapping_add(node_id(config.id) << 32);
        seed_thread(seed);
        let (unfence, unfenced) = mpsc::channel(64);
        let core = join_quorum(&options, &transport, store, unfence).await?;

        let (proposals, inbox) = mpsc::channel(INBOX);
        let (set_epoch, epoch) = latest::channel(None);
        let (set_controller, controller) = latest::channel(None);
        let (set_metrics, metrics) = watch::channel(MetaMetrics::default());
        let (set_ended, ended) = watch::channel(None);
        let elections = Arc::new(AtomicU64::new(0));
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let stopping = Arc::new(AtomicBool::new(false));
        let publisher = StatusPublisher {
            core: core.clone(),
            stopping: stopping.clone(),
            elections: elections.clone(),
            metrics: set_metrics,
            controller: set_controller,
            ended: set_ended,
        };
        let logs = (log, options.log.id);
        let member = lifecycle::run(core.clone(), options.incarnation, logs, set_epoch);
        let (quorum_sender, quorum_requests) = mpsc::channel(QUORUM_REQUESTS);
        let serving = rpc_server::serve(core.clone(), listener, transport.clone());
        let tasks = vec![
            OwnedTask::spawn("controller", serving),
            OwnedTask::spawn("election", election::run(core.clone(), rng, elections)),
            OwnedTask::spawn("fencing", fencing::run(core.clone(), unfenced)),
            OwnedTask::spawn("proposals", proposals::serve(core.clone(), inbox)),
            OwnedTask::spawn("balance", balance::run(core.clone())),
            OwnedTask::spawn(
                "quorum",
                core.clone().serve_quorum_requests(quorum_requests),
            ),
            OwnedTask::spawn("bootstrap", bootstrap(core.clone())),
            OwnedTask::spawn("member", publisher.run(member)),
        ];
        let image = core.images.clone();
        let mut handle = MetadataHandle::new(proposals, image, epoch.clone(), controller);
        handle.quorum = Some(quorum_sender);
        handle.transport = transport;
        handle.started_uncleanly = log == LogClaim::Unclean;
        let handles = ActorHandles {
            handle,
            metrics,
            ended,
        };
        let actor = Self {
            core,
            stopping,
            epoch,
            _tasks: tasks,
        };
        Ok((actor, handles))
    }

    async fn run(self, stop: oneshot::Receiver<Stop>) {
        let Ok(stop) = stop.await else {
            return;
        };
        let epoch = self.epoch.get();
        if let (true, Some(epoch)) = (stop.logs_closed, epoch) {
            let marker = self.core.store.set_clean_epoch(Some(epoch));
            match tokio::time::timeout(MARKER_TIMEOUT, marker).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "no clean-shutdown marker was left"),
                Err(_) => tracing::warn!("no clean-shutdown marker was left in time"),
            }
        }
        self.stopping.store(true, Ordering::Release);
        if tokio::time::timeout(RAFT_SHUTDOWN_TIMEOUT, self.core.raft.shutdown())
            .await
            .is_err()
        {
            tracing::warn!("the metadata quorum's tasks did not end in time");
        }
    }
}

/// Starts Raft from the content of `store`.
async fn join_quorum(
    options: &MetaOptions,
    transport: &Transport,
    store: MetaStore,
    unfence: mpsc::Sender<(BrokerId, BrokerEpoch)>,
) -> Result<Arc<Core>, MetaError> {
    let config = options.config.clone();
    let (images, image) = latest::channel(Arc::new(MetadataImage::default()));
    let machine = Machine::new(store.clone(), images, config.bugs);
    let machine = machine.map_err(|error| MetaError::Store {
        path: config.data_dir.join(DIR).display().to_string(),
        reason: error.to_string(),
    })?;
    let peers = peers_of(&config, transport);
    let raft = Raft::new(
        node_id(config.id),
        raft::raft_config(&config, options.snapshot_every)?,
        peers.clone(),
        store.clone(),
        machine,
    );
    let raft = raft
        .await
        .map_err(|error| MetaError::Raft(error.to_string()))?;
    Ok(Arc::new(Core::new(
        config, raft, store, peers, image, unfence,
    )))
}

fn peers_of(config: &BrokerConfig, transport: &Transport) -> Peers {
    let mut voters: Vec<BrokerId> = config.voters.iter().map(|voter| voter.id).collect();
    voters.sort_unstable();
    let others = config.voters.iter().filter(|voter| voter.id != config.id);
    let silence = config.raft_heartbeat_interval * 3;
    let peer = |voter: &broker_rules::config::Voter| {
        let endpoint = voter.controller.clone();
        Peer::new(
            config.id,
            voter.id,
            endpoint,
            voters.clone(),
            silence,
            transport.clone(),
        )
    };
    let backoff = config.raft_heartbeat_interval / 2;
    Peers::new(config.id, others.map(peer).collect(), backoff)
}

/// Forms the Raft group at a cluster's first start. The voter with the lowest id does so
/// immediately, and the others only after a timeout, so that there is usually a single candidate.
async fn bootstrap(core: Arc<Core>) {
    if core.recovery_state().is_recovering()
        && let Err(error) = recover(&core).await
    {
        tracing::error!(%error, "this voter cannot note its recovery, and stays out of the quorum");
        return;
    }
    if core.recovery_state().founding.is_none() {
        // The group already exists, and its leader will replicate the log.
        return;
    }
    let lowest = core.config.voters.iter().map(|voter| voter.id).min();
    if lowest != Some(core.config.id) {
        let mut metrics = core.metrics.clone();
        let formed = metrics.wait_for(|now| now.membership_config.log_id().is_some());
        let timeout = core.config.raft_election_timeout.1;
        if tokio::time::timeout(timeout, formed).await.is_ok() {
            return;
        }
    }
    if let Err(error) = core.form_group().await {
        tracing::error!(%error, "the metadata quorum was not formed");
    }
}

/// Polls the other voters until it is known what this voter may have promised with a previous disk.
async fn recover(core: &Core) -> Result<(), MetaError> {
    let store = core.recovery_state().store;
    let period = core.config.raft_heartbeat_interval;
    for round in 0_u32.. {
        let query = |peer: &Arc<Peer>| {
            let (peer, reported) = (peer.clone(), core.standing(peer.id, store));
            let timeout = core.lease() / 2;
            async move { peer.call(Request::Standing(reported), timeout).await }
        };
        let responses = futures_util::future::join_all(core.peers.iter().map(query)).await;
        let verdict = {
            let mut recovery = core.recovery.lock();
            let reported = |response: &Standing| recovery.observe(response);
            let standing = |response| match response {
                Ok(Response::Standing(standing)) => Some(standing),
                _ => None,
            };
            let standings: Vec<Standing> = responses.into_iter().filter_map(standing).collect();
            standings.iter().for_each(reported);
            recovery.evaluate(store)
        };
        let should_log = round % 50 == 10;
        match verdict {
            Verdict::Grown(recovery_state) => {
                let (floor, founding) = (recovery_state.floor, recovery_state.founding.is_some());
                tracing::info!(?floor, founding, "this voter's store has recovered");
                core.store.set_recovery_state(recovery_state).await?;
                return Ok(());
            }
            Verdict::Wait(missing) if should_log => tracing::warn!(
                ?missing,
                "the metadata store of this voter is new: it does not vote until every other \
                 voter has said what it knows"
            ),
            Verdict::TooManyNew(young) if should_log => tracing::error!(
                ?young,
                "the metadata store of this voter is new, and so are others', but not all: what \
                 they held is lost; bring back one of the old disks"
            ),
            Verdict::Wait(_) | Verdict::TooManyNew(_) => {}
        }
        tokio::time::sleep(period).await;
    }
    Ok(())
}

/// Publishes the actor's status to the rest of the broker.
struct StatusPublisher {
    core: Arc<Core>,
    /// A shutdown was requested.
    stopping: Arc<AtomicBool>,
    elections: Arc<AtomicU64>,
    metrics: watch::Sender<MetaMetrics>,
    controller: latest::Publisher<Option<BrokerId>>,
    ended: watch::Sender<Option<MetaError>>,
}

impl StatusPublisher {
    /// `member` keeps this broker registered, and returns why its membership ended.
    async fn run(self, member: impl Future<Output = MetaError>) {
        let why = tokio::select! {
            biased;
            why = self.publish_status() => why,
            why = member => why,
        };
        if self.stopping.load(Ordering::Acquire) {
            tracing::debug!(%why, "metadata has ended, as it was told to");
        } else {
            tracing::error!(broker = %self.core.config.id, error = %why, "metadata has ended");
            self.ended.send_replace(Some(why));
        }
        // Keep the last published values readable until the broker stops.
        std::future::pending::<()>().await;
    }

    /// Publishes the metrics and the current controller until Raft stops.
    async fn publish_status(&self) -> MetaError {
        let mut raft = self.core.metrics.clone();
        let mut published_leader = None;
        loop {
            let (status, state) = {
                let now = raft.borrow_and_update();
                let index = |id: Option<openraft::LogId<u64>>| id.map_or(0, |id| id.index);
                let leader = now.current_leader.map(broker_id);
                let status = MetaMetrics {
                    term: now.current_term,
                    leader,
                    is_controller: leader == Some(self.core.config.id),
                    last_log_index: now.last_log_index.unwrap_or(0),
                    applied_index: index(now.last_applied),
                    snapshot_index: index(now.snapshot),
                    elections_started: self.elections.load(Ordering::Relaxed),
                };
                (status, now.running_state.clone())
            };
            let leader = status.leader;
            if published_leader != Some(leader) {
                published_leader = Some(leader);
                self.controller.send_replace(leader);
            }
            self.metrics.send_replace(status);
            if let Err(fatal) = state {
                return MetaError::Raft(fatal.to_string());
            }
            if raft.changed().await.is_err() {
                return MetaError::Raft("its tasks have ended".to_owned());
            }
        }
    }
}
