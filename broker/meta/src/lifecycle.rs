//! The broker's cluster membership: registration, heartbeats, and detection of a duplicate id.
//!
//! A process registers once and keeps its registration until it exits. When its session expires it
//! is fenced, not removed. It keeps sending heartbeats, and is unfenced in the same broker epoch
//! once it has caught up with the metadata. This is safe because the process has lost no data. Only
//! a new process (another incarnation) may have, and that gets a new epoch.
//!
//! If the image shows another incarnation under this broker's id, it is either a delayed
//! registration of its predecessor or another process with the same id. The first time, the broker
//! registers again, which overrides a delayed registration. It then claims nothing for its log,
//! since the other process may have joined ISRs with different data. The second time it stops, so
//! of two processes that share an id by mistake only the newer one survives.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{BrokerEpoch, Durability};
use broker_log::{LOG_DIR, LogFound};
use broker_rules::config::BrokerConfig;
use broker_rules::controller::command::{Applied, Command, LogClaim};
use broker_rules::controller::image::Profile;
use uuid::Uuid;

use crate::error::MetaError;
use crate::latest::Publisher;
use crate::raft::Core;
use crate::raft_store::MetaStore;
use crate::rpc::{Heartbeat, HeartbeatResponse, Request, Response};

/// Determines what this broker can claim about its log when it registers. Removes the
/// clean-shutdown marker first, so that the marker covers one shutdown only.
///
/// A store without a past registration is on a new disk, where an empty log recovers without errors
/// but proves nothing. The same applies to an empty log other than the one with which the broker
/// registered. Recovery proves a log complete only if it was written in fsync mode, regardless of
/// the current mode.
///
/// # Errors
/// The store fails, or the log is not empty and not the one with which this broker registered.
pub async fn claim(
    config: &BrokerConfig,
    recovered: bool,
    log: LogFound,
    store: &MetaStore,
) -> Result<LogClaim, MetaError> {
    let startup_state = store.startup_state();
    let same = startup_state.log_id.is_none_or(|known| known == log.id);
    if !same && !log.empty {
        return Err(MetaError::Config(format!(
            "the log in {} is not the one with which broker {} registered: directories were \
             exchanged or copied; put its own log back, or move this one away to start over from \
             the other replicas (leave the metadata where it is)",
            config.data_dir.join(LOG_DIR).display(),
            config.id
        )));
    }
    if startup_state.clean_epoch.is_some() {
        store.set_clean_epoch(None).await?;
    }
    let kept = recovered && startup_state.registered && same;
    let is_loss_ignored =
        config.durability == Durability::Replicated && config.bugs.has(SeededBug::NewLogElected);
    if !kept {
        return Ok(match is_loss_ignored {
            false => LogClaim::Lost,
            true => LogClaim::Unclean,
        });
    }
    let was_synced = startup_state.durability == Some(Durability::Fsync);
    if was_synced && config.durability == Durability::Fsync {
        return Ok(LogClaim::Recovered);
    }
    let marker = startup_state.clean_epoch;
    Ok(marker.map_or(LogClaim::Unclean, LogClaim::CleanShutdown))
}

/// Registers this broker, then sends heartbeats. Returns the reason why its membership ended.
pub async fn run(
    core: Arc<Core>,
    incarnation: Uuid,
    (log, log_id): (LogClaim, Uuid),
    epoch: Publisher<Option<BrokerEpoch>>,
) -> MetaError {
    // The second claim is unclean: the other process may have joined ISRs with another log.
    for log in [log, LogClaim::Unclean] {
        let granted = register(&core, incarnation, log).await;
        tracing::info!(broker = %core.config.id, epoch = %granted, ?log, "registered");
        let mode = core.config.durability;
        if let Err(error) = core.store.set_registered(log_id, mode).await {
            return MetaError::from(error);
        }
        if log == LogClaim::Lost {
            log_leaderless_partitions(&core);
        }
        epoch.send_replace(Some(granted));
        tokio::select! {
            biased;
            () = superseded(&core, incarnation) => {}
            () = send_heartbeats(&core, granted) => {}
        }
        tracing::warn!(broker = %core.config.id, "another process registered under this id");
    }
    MetaError::Superseded(core.config.id)
}

/// Logs the partitions that have no eligible leader because this broker's log is lost.
fn log_leaderless_partitions(core: &Core) {
    let (id, image) = (core.config.id, core.image());
    for topic in image.topics.values() {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let orphan = partition.leader.is_none()
                && partition.last_known_leader.is_none()
                && partition.elr.is_empty();
            if orphan && partition.replicas.contains(&id) {
                tracing::error!(
                    broker = %id, topic = %topic.name, partition = number,
                    "no leader, for good: the logs of all in-sync replicas are gone, and another \
                     replica may hold committed records that they had; it is left as it is until \
                     somebody orders `broker elect-unclean`"
                );
            }
        }
    }
}

/// Formats a cluster id as Kafka does: 22 characters, without a leading dash, which tools would
/// parse as a flag.
fn cluster_id(drawn: Uuid) -> String {
    let mut bytes = drawn.into_bytes();
    bytes[0] &= 0x7f;
    URL_SAFE_NO_PAD.encode(bytes)
}

async fn register(core: &Core, incarnation: Uuid, log: LogClaim) -> BrokerEpoch {
    let config = &core.config;
    let command = Command::RegisterBroker {
        id: config.id,
        incarnation,
        cluster_id: cluster_id(incarnation),
        client: config.client_advertised.clone(),
        replication: config.replication_advertised.clone(),
        log,
    };
    loop {
        match core.propose(command.clone()).await {
            Ok(Applied::Registered { epoch }) => return epoch,
            Ok(other) => unreachable!("a registration was answered with {other:?}"),
            Err(error) => tracing::warn!(broker = %config.id, %error, "not registered yet"),
        }
        tokio::time::sleep(config.broker_heartbeat_interval).await;
    }
}

/// Completes when another process has registered under this broker's id.
async fn superseded(core: &Core, incarnation: Uuid) {
    let id = core.config.id;
    let mut images = core.images.watch();
    let another = images.wait_for(|image| {
        let broker = image.brokers.get(&id);
        broker.is_some_and(|broker| broker.incarnation != incarnation)
    });
    if another.await.is_err() {
        // The actor is shutting down, and the cause is reported elsewhere.
        std::future::pending::<()>().await;
    }
}

async fn send_heartbeats(core: &Core, epoch: BrokerEpoch) {
    let interval = core.config.broker_heartbeat_interval;
    let mut metrics = core.metrics.clone();
    loop {
        let leader = core.leader();
        let response = send_heartbeat(core, epoch).await;
        let image = core.image();
        let fenced = image.live_broker(core.config.id).is_none();
        tracing::trace!(broker = %core.config.id, ?leader, answer = ?response, "heartbeat");
        // A fenced broker cannot serve, so it sends heartbeats more often.
        let pause = if fenced { interval / 5 } else { interval };
        let another_leader =
            metrics.wait_for(|now| now.current_leader.map(crate::raft_types::broker_id) != leader);
        let waited = tokio::time::timeout(pause, another_leader).await;
        let stopped = matches!(waited, Ok(Err(_)));
        drop(waited);
        if stopped {
            // Raft has stopped, and the cause is reported elsewhere.
            std::future::pending::<()>().await;
        }
    }
}

async fn send_heartbeat(core: &Core, epoch: BrokerEpoch) -> Option<HeartbeatResponse> {
    let heartbeat = Heartbeat {
        id: core.config.id,
        epoch,
        applied: core.image().index,
        reads_users: true,
        metadata_version: broker_rules::controller::image::METADATA_VERSION,
        profile: Some(Profile {
            rack: core.config.rack.clone(),
            min_insync_replicas: usize::try_from(core.config.min_insync_replicas).unwrap_or(1),
        }),
    };
    let leader = core.leader()?;
    if leader == core.config.id {
        return Some(core.heartbeat(heartbeat));
    }
    let timeout = core.config.broker_heartbeat_interval * 2;
    let timeout = timeout.max(Duration::from_millis(100));
    let peer = core.peers.get(leader)?;
    match peer.call(Request::Heartbeat(heartbeat), timeout).await {
        Ok(Response::Heartbeat(response)) => Some(response),
        Ok(other) => {
            tracing::warn!(%leader, ?other, "a heartbeat was answered with something else");
            None
        }
        Err(error) => {
            tracing::debug!(%leader, %error, "heartbeat not answered");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use broker_runtime::storage::memory::MemoryStorage;

    use super::*;
    use crate::store_writer::WriterMode;

    /// Runs one incarnation on a disk: returns its claim for this log, and writes what it leaves
    /// behind.
    async fn incarnation(
        (disk, durability): (&MemoryStorage, Durability),
        recovered: bool,
        log: LogFound,
        stopped_at: Option<i64>,
    ) -> Result<LogClaim, MetaError> {
        let config = BrokerConfig {
            durability,
            ..BrokerConfig::default()
        };
        let opened = MetaStore::open(disk, Path::new("meta"), WriterMode::Inline);
        let store = opened.expect("opened").0;
        let claimed = claim(&config, recovered, log, &store).await?;
        let registered = store.set_registered(log.id, durability);
        registered.await.expect("works");
        if let Some(epoch) = stopped_at {
            let marker = Some(BrokerEpoch(epoch));
            store.set_clean_epoch(marker).await.expect("works");
        }
        Ok(claimed)
    }

    fn log(id: u128, empty: bool) -> LogFound {
        let id = Uuid::from_u128(id);
        LogFound { id, empty }
    }

    const MODES: [Durability; 2] = [Durability::Fsync, Durability::Replicated];

    #[tokio::test]
    async fn a_marker_covers_one_shutdown_and_a_new_disk_claims_nothing() {
        let nothing = LogClaim::Lost;
        for durability in MODES {
            let disk = MemoryStorage::new();
            let incarnation = async |recovered: bool, stopped_at: Option<i64>| {
                let claimed =
                    incarnation((&disk, durability), recovered, log(1, false), stopped_at);
                claimed.await.expect("the same log")
            };
            let kept = |claim| match durability {
                Durability::Fsync => LogClaim::Recovered,
                Durability::Replicated => claim,
            };
            assert_eq!(incarnation(true, Some(7)).await, nothing, "a new disk");
            let marker = LogClaim::CleanShutdown(BrokerEpoch(7));
            assert_eq!(incarnation(true, None).await, kept(marker));
            let crashed = kept(LogClaim::Unclean);
            assert_eq!(incarnation(true, Some(9)).await, crashed, "crashed");
            assert_eq!(incarnation(false, None).await, nothing, "not recovered");
            assert_eq!(incarnation(true, None).await, crashed, "marker used up");
        }
    }

    /// After a power loss in `replicated` mode, the broker restarts in `fsync` mode. The recovered
    /// log may lack an acknowledged tail.
    #[tokio::test]
    async fn an_unsynced_log_is_not_trusted_after_a_mode_change() {
        let disk = MemoryStorage::new();
        let incarnation = async |durability, stopped_at: Option<i64>| {
            let claimed = incarnation((&disk, durability), true, log(1, false), stopped_at);
            claimed.await.expect("the same log")
        };
        incarnation(Durability::Replicated, None).await;
        assert_eq!(
            incarnation(Durability::Fsync, None).await,
            LogClaim::Unclean
        );
        assert_eq!(
            incarnation(Durability::Fsync, None).await,
            LogClaim::Recovered
        );
        incarnation(Durability::Replicated, Some(7)).await;
        let marker = LogClaim::CleanShutdown(BrokerEpoch(7));
        assert_eq!(incarnation(Durability::Fsync, None).await, marker);
    }

    #[tokio::test]
    async fn a_different_log_claims_nothing_if_empty_and_is_refused_otherwise() {
        let nothing = LogClaim::Lost;
        for durability in MODES {
            let disk = MemoryStorage::new();
            let on = (&disk, durability);
            let first = incarnation(on, true, log(1, true), None).await;
            assert_eq!(first.expect("a new disk"), nothing);
            let refused = incarnation(on, true, log(2, false), None).await;
            let refused = refused.expect_err("exchanged").to_string();
            assert!(refused.contains("not the one with which"), "{refused}");
            let gone = incarnation(on, true, log(2, true), Some(7)).await;
            assert_eq!(gone.expect("begun anew"), nothing);
            let marked = incarnation(on, true, log(2, false), None)
                .await
                .expect("its own");
            assert_ne!(marked, nothing, "what it holds since counts");
        }
    }
}
