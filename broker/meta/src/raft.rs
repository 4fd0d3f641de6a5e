//! The state around `openraft::Raft` that the actor's tasks share, and the handlers for peers'
//! requests.
//!
//! Only this file and the `raft_*` modules integrate openraft.

use std::sync::Arc;
use std::time::Duration;

use broker_base::types::{BrokerEpoch, BrokerId};
use broker_rules::config::BrokerConfig;
use broker_rules::controller::command::Command;
use broker_rules::controller::image::MetadataImage;
use broker_runtime::locks::{Lock, Mutex, MutexGuard};
use openraft::error::{ClientWriteError, InitializeError, RaftError};
use openraft::raft::{AppendEntriesResponse, VoteRequest, VoteResponse};
use openraft::{RaftMetrics, ServerState, SnapshotPolicy};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use uuid::Uuid;

use crate::error::MetaError;
use crate::handle::Quorum;
use crate::latest::Latest;
use crate::raft_net::Peers;
use crate::raft_store::MetaStore;
use crate::raft_types::{LogId, Raft, broker_id, node_id};
use crate::rpc::{
    Heartbeat, HeartbeatResponse, MAX_APPEND_ENTRIES, ProposeResponse, Request, Response,
    SNAPSHOT_CHUNK_BYTES,
};
use crate::sessions::Sessions;
use crate::voter_recovery::{Recovery, RecoveryState, Standing};

/// Derives openraft's settings from the broker's. Its own elections are disabled: `election`
/// triggers them, after a pre-vote that openraft 0.9 lacks.
///
/// # Errors
/// [`MetaError::Config`].
pub fn raft_config(
    config: &BrokerConfig,
    snapshot_every: u64,
) -> Result<Arc<openraft::Config>, MetaError> {
    let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    let heartbeat = millis(config.raft_heartbeat_interval);
    // A follower refuses to vote within openraft's maximum election timeout of its last leader
    // contact. Pre-vote's lease is never shorter, so a granted pre-vote is followed by a granted
    // vote. The minimum is the timeout of a vote request.
    let lease = millis(config.raft_election_timeout.0);
    let short_lease = millis(short_lease(config));
    let raft = openraft::Config {
        cluster_name: "metadata".to_owned(),
        heartbeat_interval: heartbeat,
        election_timeout_min: (lease / 2).max(heartbeat + 1),
        election_timeout_max: short_lease,
        enable_elect: false,
        max_payload_entries: MAX_APPEND_ENTRIES,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_every),
        // A follower that lags by less than this gets entries instead of a snapshot.
        max_in_snapshot_log_to_keep: snapshot_every / 2,
        replication_lag_threshold: snapshot_every * 2,
        snapshot_max_chunk_size: SNAPSHOT_CHUNK_BYTES,
        install_snapshot_timeout: millis(Duration::from_secs(5)),
        ..openraft::Config::default()
    };
    let valid = raft.validate().map_err(|error| {
        MetaError::Config(format!(
            "raft.heartbeat.interval and raft.election.timeout do not fit: {error}"
        ))
    })?;
    Ok(Arc::new(valid))
}

/// How long after its last contact a leader counts as alive, if its port refuses connections.
pub fn short_lease(config: &BrokerConfig) -> Duration {
    let (lease, milli) = (config.raft_election_timeout.0, Duration::from_millis(1));
    let vote_timeout = (lease / 2).max(config.raft_heartbeat_interval + milli);
    (vote_timeout + milli).min(lease)
}

/// State shared by the actor's tasks.
pub struct Core {
    /// Settings.
    pub config: Arc<BrokerConfig>,
    /// The openraft node.
    pub raft: Raft,
    /// openraft's metrics.
    pub metrics: watch::Receiver<RaftMetrics<u64, openraft::EmptyNode>>,
    /// Votes, log and snapshot.
    pub store: MetaStore,
    /// The other voters.
    pub peers: Peers,
    /// The latest locally applied image.
    pub images: Latest<Arc<MetadataImage>>,
    /// Sends brokers to unfence to the fencing task.
    pub unfence: mpsc::Sender<(BrokerId, BrokerEpoch)>,
    sessions: Mutex<Sessions>,
    /// When this broker last heard from a leader, or granted a vote.
    contact: Mutex<Option<Duration>>,
    /// Tells the election timer that the leader's process has ended.
    pub leader_ended: Notify,
    /// The other voters' statuses, collected while this store is recovering.
    pub recovery: Mutex<Recovery>,
    started: tokio::time::Instant,
}

impl Core {
    /// Assembles the shared state.
    pub fn new(
        config: Arc<BrokerConfig>,
        raft: Raft,
        store: MetaStore,
        peers: Peers,
        images: Latest<Arc<MetadataImage>>,
        unfence: mpsc::Sender<(BrokerId, BrokerEpoch)>,
    ) -> Self {
        Self {
            metrics: raft.metrics(),
            sessions: Mutex::new(
                Lock::RaftSessions,
                Sessions::new(config.broker_session_timeout).with_bugs(config.bugs),
            ),
            contact: Mutex::new(Lock::RaftContact, None),
            leader_ended: Notify::new(),
            recovery: Mutex::new(
                Lock::RaftYouth,
                Recovery::new(peers.iter().map(|peer| peer.id)),
            ),
            started: tokio::time::Instant::now(),
            config,
            raft,
            store,
            peers,
            images,
            unfence,
        }
    }

    /// Time since the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// The newest applied image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.images.get()
    }

    /// The broker sessions, maintained while this broker is the active controller.
    pub fn sessions(&self) -> MutexGuard<'_, Sessions> {
        self.sessions.lock()
    }

    /// The Raft leader, as far as this broker knows.
    pub fn leader(&self) -> Option<BrokerId> {
        self.metrics.borrow().current_leader.map(broker_id)
    }

    /// Whether this broker is the Raft leader, as far as it knows.
    pub fn leads(&self) -> bool {
        self.metrics.borrow().state == ServerState::Leader
    }

    /// The term in which this broker is the active controller: it is the leader and has applied an
    /// entry of its own term, and thus everything committed earlier.
    pub fn controller_term(&self) -> Option<u64> {
        let metrics = self.metrics.borrow();
        let applied = metrics.last_applied?.leader_id.term;
        let active = metrics.state == ServerState::Leader && applied == metrics.current_term;
        active.then_some(applied)
    }

    /// Whether a majority recently acknowledged this broker as leader.
    pub fn in_touch(&self) -> bool {
        self.peers.in_touch(self.lease())
    }

    /// How long after its last contact a leader counts as alive.
    pub fn lease(&self) -> Duration {
        self.config.raft_election_timeout.0
    }

    /// When this broker last heard from a leader, or granted a vote.
    pub fn last_contact(&self) -> Option<Duration> {
        *self.contact.lock()
    }

    fn note_contact(&self) {
        let mut contact = self.contact.lock();
        *contact = Some(self.now());
    }

    /// Whether the controller port of `peer` refuses connections. A live broker always listens
    /// there, however busy it is, so nobody needs to wait for its timeouts.
    pub async fn is_refused_by(&self, peer: BrokerId) -> bool {
        let Some(voter) = self.config.voters.iter().find(|voter| voter.id == peer) else {
            return false;
        };
        let timeout = self.config.broker_session_timeout;
        let connected = broker_runtime::net::connect(&voter.controller, timeout).await;
        connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    /// Ends the session of `peer`, whose port refuses connections. If it is the leader, shortens
    /// its lease to [`short_lease`].
    pub fn note_refusal(&self, peer: BrokerId) {
        self.sessions()
            .disconnected(self.now(), peer, Duration::ZERO);
        if self.leader() == Some(peer) {
            let skipped = self.lease() - short_lease(&self.config);
            let mut contact = self.contact.lock();
            *contact = contact.map(|at| at.saturating_sub(skipped));
            self.leader_ended.notify_waiters();
        }
    }

    /// Handles a request from another voter.
    pub async fn handle_request(&self, request: Request) -> Response {
        match request {
            Request::Append(append)
                if !self
                    .recovery_state()
                    .may_follow(append.vote.leader_id().term) =>
            {
                Response::Young
            }
            Request::Append(append) => {
                let result = self.raft.append_entries(append).await;
                if matches!(&result, Ok(response) if !reports_higher_vote(response)) {
                    self.note_contact();
                }
                Response::Append(result)
            }
            Request::Vote(vote) if !self.may_vote(&vote) => Response::Vote(Ok(VoteResponse {
                vote: self.store.vote(),
                vote_granted: false,
                last_log_id: self.store.last_log_id(),
            })),
            Request::Vote(vote) => {
                let result = self.raft.vote(vote).await;
                if matches!(&result, Ok(response) if response.vote_granted) {
                    self.note_contact();
                }
                Response::Vote(result)
            }
            Request::Snapshot(chunk)
                if !self
                    .recovery_state()
                    .may_follow(chunk.vote.leader_id().term) =>
            {
                Response::Young
            }
            Request::Snapshot(chunk) => {
                let result = self.raft.install_snapshot(chunk).await;
                if result.is_ok() {
                    self.note_contact();
                }
                Response::Snapshot(result)
            }
            Request::PreVote { last_log_id } => Response::PreVote {
                granted: self.would_vote_for(last_log_id),
            },
            Request::Standing(requester) => {
                self.recovery.lock().observe(&requester);
                Response::Standing(self.standing(requester.id, requester.store))
            }
            Request::Quorum => Response::Quorum(self.quorum_here()),
            Request::Propose(command) => Response::Propose(self.propose_here(command).await),
            Request::Heartbeat(heartbeat) => Response::Heartbeat(self.heartbeat(heartbeat)),
        }
    }

    /// Serves the handle's quorum status requests. Runs until it is dropped.
    pub async fn serve_quorum_requests(
        self: Arc<Self>,
        mut requests: mpsc::Receiver<oneshot::Sender<Quorum>>,
    ) {
        while let Some(reply) = requests.recv().await {
            if let Some(quorum) = self.quorum().await {
                // The requester may have given up.
                let _ = reply.send(quorum);
            }
        }
    }

    /// The quorum status as the leader sees it.
    pub async fn quorum(&self) -> Option<Quorum> {
        let leader = self.peers.get(self.leader()?);
        let Some(leader) = leader.filter(|_| self.image().all_upgraded()) else {
            return self.quorum_here();
        };
        let Ok(Response::Quorum(quorum)) = leader.call(Request::Quorum, self.lease()).await else {
            return None;
        };
        quorum
    }

    fn quorum_here(&self) -> Option<Quorum> {
        let voters = self.config.voters.len();
        let all_read_users = self.sessions().all_read_users(voters, &self.image());
        let metrics = self.metrics.borrow();
        let held = metrics.replication.as_ref()?.iter();
        let held = held.map(|(node, last)| (broker_id(*node), last.map(|id| id.index + 1)));
        Some(Quorum {
            all_read_users,
            leader: self.config.id,
            term: metrics.current_term,
            committed: metrics.last_applied?.index + 1,
            voters: held.collect(),
        })
    }

    /// Grants a pre-vote if no live leader is known and the candidate's log is at least as up to
    /// date as this one.
    fn would_vote_for(&self, last_log_id: Option<LogId>) -> bool {
        let now = self.now();
        let hears = |at: Duration| now.saturating_sub(at) < self.lease();
        let led = self.last_contact().is_some_and(hears);
        let leads = self.leads() && self.in_touch();
        !led && !leads
            && last_log_id >= self.store.last_log_id()
            && self.recovery_state().may_elect(last_log_id)
    }

    /// The recovery state of this voter's store. A recovering voter does not take part in Raft.
    pub fn recovery_state(&self) -> RecoveryState {
        self.store.recovery_state()
    }

    fn may_vote(&self, request: &VoteRequest<u64>) -> bool {
        let term = request.vote.leader_id().term;
        self.recovery_state().may_vote(term, request.last_log_id)
    }

    /// This voter's status, as reported to `requester`.
    pub fn standing(&self, requester: BrokerId, store: Uuid) -> Standing {
        let recovery_state = self.recovery_state();
        Standing {
            id: self.config.id,
            store: recovery_state.store,
            young: recovery_state.is_recovering(),
            term: self.store.term(),
            last: self.store.last_log_id(),
            knew_you: recovery_state.is_founder(requester, store),
        }
    }

    /// Appends `command` to the Raft log, if this broker is the leader.
    pub async fn propose_here(&self, command: Command) -> ProposeResponse {
        let timeout = self.config.raft_election_timeout.1;
        match tokio::time::timeout(timeout, self.raft.client_write(command)).await {
            Ok(Ok(written)) => ProposeResponse::Decided {
                index: written.log_id.index,
                decision: written
                    .data
                    .0
                    .expect("a command's entry is answered with a decision"),
            },
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward)))) => {
                ProposeResponse::NotLeader(forward.leader_id.map(broker_id))
            }
            Ok(Err(other)) => ProposeResponse::Unknown(other.to_string()),
            Err(_) => ProposeResponse::Unknown(format!(
                "the leader, broker {}, has not committed it within {timeout:?}",
                self.config.id
            )),
        }
    }

    /// Handles a heartbeat from any broker, including this one.
    pub fn heartbeat(&self, heartbeat: Heartbeat) -> HeartbeatResponse {
        if self.controller_term().is_none() {
            return HeartbeatResponse::NotController;
        }
        let image = self.image();
        let result = self.sessions().heartbeat(self.now(), heartbeat, &image);
        if let Some(registration) = result.unfence {
            // If the queue is full, the next heartbeat retries.
            let _ = self.unfence.try_send(registration);
        }
        result.response
    }

    /// Initializes the group with the configured voters, unless this broker already belongs to one.
    /// Any voters may do so at any time, since all write the same first entry.
    ///
    /// # Errors
    /// Raft has stopped.
    pub async fn form_group(&self) -> Result<(), MetaError> {
        let voters = self.config.voters.iter().map(|voter| node_id(voter.id));
        let voters: std::collections::BTreeSet<u64> = voters.collect();
        match self.raft.initialize(voters).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(MetaError::Raft(error.to_string())),
        }
    }
}

/// Whether a follower's response shows that the sender is no longer the leader.
fn reports_higher_vote(response: &AppendEntriesResponse<u64>) -> bool {
    matches!(response, AppendEntriesResponse::HigherVote(_))
}
