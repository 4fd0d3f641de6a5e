//! The broker's configuration and its defaults.
//!
//! * [`settings`]: the table of names and help texts. `broker::cli` reads them from flags,
//!   the environment and a file.
//! * [`check`]: validation of combinations.
//! * [`topic`]: topic settings.
//! * [`dynamic`]: settings that can be altered at runtime.
//! * [`in_force`]: precedence among all of these.

pub mod check;
pub mod cleaner;
pub mod dynamic;
pub mod group;
pub mod in_force;
pub mod security;
pub mod settings;
pub mod topic;
pub mod transaction;
mod values;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use broker_base::seeded_bug::BugSet;
use broker_base::types::{BrokerId, Durability, Endpoint};

/// A voter of the metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The broker.
    pub id: BrokerId,
    /// Its controller listener.
    pub controller: Endpoint,
}

/// The settings of one broker.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// `broker.id`.
    pub id: BrokerId,
    /// All voters of the metadata quorum, including this broker, which may be the only one.
    pub voters: Vec<Voter>,
    /// Whether unset settings take Apache Kafka's defaults ([`settings::KAFKA_DEFAULTS`]).
    pub kafka_defaults: bool,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// `auto.leader.rebalance.enable`.
    pub auto_leader_rebalance: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub leader_imbalance_check_interval: Duration,
    /// `log.message.timestamp.after.max.ms`.
    pub log_timestamp_after_max_ms: i64,
    /// The directory for all persistent data.
    pub data_dir: PathBuf,
    /// Listener for clients.
    pub client_listen: SocketAddr,
    /// Listener for followers' fetches.
    pub replication_listen: SocketAddr,
    /// Listener for Raft and the controller.
    pub controller_listen: SocketAddr,
    /// `/healthz` and `/metrics`.
    pub admin_listen: SocketAddr,
    /// The address advertised to clients.
    pub client_advertised: Endpoint,
    /// The address advertised to followers.
    pub replication_advertised: Endpoint,
    /// When a write counts as held.
    pub durability: Durability,
    /// The WAL rolls to a new file at this size, in bytes.
    pub wal_roll_bytes: u64,
    /// The log index is checkpointed after this many bytes of WAL.
    pub log_checkpoint_bytes: u64,
    /// How many of the newest checkpointed bytes are verified at startup, although they need no
    /// replay.
    pub log_verify_bytes: u64,
    /// The rate at which the log on disk is scanned for corruption; 0 disables it.
    pub log_scrub_bytes_per_second: usize,
    /// `log.segment.bytes`: `segment.bytes` of topics that do not set it.
    pub log_segment_bytes: i64,
    /// `log.roll.ms`: `segment.ms` of topics that do not set it.
    pub log_segment_ms: i64,
    /// `log.retention.bytes`: `retention.bytes` of topics that do not set it; -1: no limit.
    pub log_retention_bytes: i64,
    /// `log.retention.ms`: `retention.ms` of topics that do not set it; -1: no limit.
    pub log_retention_ms: i64,
    /// `log.retention.check.interval.ms`.
    pub log_retention_check_interval: Duration,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration: Duration,
    /// `producer.id.expiration.check.interval.ms`.
    pub producer_id_expiration_check_interval: Duration,
    /// Largest request frame, in bytes.
    pub max_request_bytes: usize,
    /// Largest record batch, in bytes (`message.max.bytes`).
    pub max_message_bytes: usize,
    /// The maximum number of client connections.
    pub max_connections: usize,
    /// The maximum number of in-flight requests per connection.
    pub max_in_flight_per_connection: usize,
    /// `queued.max.request.bytes`: memory for requests in progress, over all connections.
    pub max_queued_request_bytes: usize,
    /// `connections.max.idle.ms`: a client that is idle for this long is disconnected.
    pub connections_max_idle: Duration,
    /// Bytes of recent batches kept in memory for tailing readers, over all partitions.
    pub log_cache_bytes: usize,
    /// Bytes that may be queued for the WAL before produce requests block.
    pub log_queue_bytes: usize,
    /// Appends are refused while the disk has less than this free, in bytes.
    pub log_min_free_bytes: u64,
    /// `min.insync.replicas` of topics that do not set it.
    pub min_insync_replicas: i32,
    /// `default.replication.factor`, capped at the number of voters.
    pub default_replication_factor: i16,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `auto.create.topics.enable`.
    pub auto_create_topics: bool,
    /// The Metadata response that auto-creates a topic has its partitions. Kafka's has not.
    pub report_auto_created_topics: bool,
    /// `replica.lag.time.max.ms`: a follower that is behind for longer leaves the ISR.
    pub replica_lag_time_max: Duration,
    /// An alarm fires if a leader's high watermark stalls below the log end offset for longer.
    pub watermark_alarm: Duration,
    /// An alarm fires if a follower lags by more records than this.
    pub follower_lag_alarm: i64,
    /// `replica.fetch.wait.max.ms`: the long poll of an idle follower.
    pub replica_fetch_wait_max: Duration,
    /// `broker.session.timeout.ms`: without a heartbeat for this long a broker is fenced.
    pub broker_session_timeout: Duration,
    /// `broker.heartbeat.interval.ms`.
    pub broker_heartbeat_interval: Duration,
    /// Raft's heartbeat interval.
    pub raft_heartbeat_interval: Duration,
    /// Raft's election timeout is drawn from this range.
    pub raft_election_timeout: (Duration, Duration),
    /// Log cleaner settings.
    pub cleaner: cleaner::CleanerConfig,
    /// Consumer group settings.
    pub groups: group::GroupConfig,
    /// Transaction settings.
    pub transactions: transaction::TransactionConfig,
    /// TLS and SASL settings of the client port.
    pub security: security::SecurityConfig,
    /// Mutual TLS between brokers.
    pub inter_broker_tls: security::InterBrokerTlsConfig,
    /// Seed of every random draw of this process.
    pub seed: u64,
    /// Enabled seeded bugs; always empty in release builds.
    pub bugs: BugSet,
}

impl Default for BrokerConfig {
    fn default() -> Self {
        let loopback = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let endpoint = |port| Endpoint {
            host: "127.0.0.1".to_owned(),
            port,
        };
        Self {
            id: BrokerId(1),
            voters: vec![Voter {
                id: BrokerId(1),
                controller: endpoint(9094),
            }],
            kafka_defaults: false,
            rack: None,
            auto_leader_rebalance: true,
            leader_imbalance_check_interval: Duration::from_secs(15),
            log_timestamp_after_max_ms: 3_600_000,
            data_dir: PathBuf::from("data"),
            client_listen: loopback(9092),
            replication_listen: loopback(9093),
            controller_listen: loopback(9094),
            admin_listen: loopback(9095),
            client_advertised: endpoint(9092),
            replication_advertised: endpoint(9093),
            durability: Durability::Fsync,
            wal_roll_bytes: 64 << 20,
            log_checkpoint_bytes: 256 << 20,
            log_verify_bytes: 256 << 20,
            log_scrub_bytes_per_second: 4 << 20,
            log_segment_bytes: 1 << 30,
            log_segment_ms: 7 * 24 * 3_600_000,
            log_retention_bytes: -1,
            log_retention_ms: -1,
            log_retention_check_interval: Duration::from_secs(5),
            producer_id_expiration: Duration::from_secs(24 * 3600),
            producer_id_expiration_check_interval: Duration::from_secs(600),
            max_request_bytes: 100 << 20,
            max_message_bytes: 1_048_588,
            max_connections: 1000,
            max_in_flight_per_connection: 64,
            max_queued_request_bytes: 256 << 20,
            connections_max_idle: Duration::from_secs(600),
            log_cache_bytes: 48 << 20,
            log_queue_bytes: 32 << 20,
            log_min_free_bytes: 16 << 20,
            min_insync_replicas: 2,
            default_replication_factor: 3,
            num_partitions: 1,
            auto_create_topics: false,
            report_auto_created_topics: true,
            replica_lag_time_max: Duration::from_secs(5),
            watermark_alarm: Duration::from_secs(5),
            follower_lag_alarm: 100_000,
            replica_fetch_wait_max: Duration::from_millis(500),
            broker_session_timeout: Duration::from_millis(1500),
            broker_heartbeat_interval: Duration::from_millis(250),
            raft_heartbeat_interval: Duration::from_millis(200),
            raft_election_timeout: (Duration::from_millis(1000), Duration::from_millis(2000)),
            cleaner: cleaner::CleanerConfig::default(),
            groups: group::GroupConfig::default(),
            transactions: transaction::TransactionConfig::default(),
            security: security::SecurityConfig::default(),
            inter_broker_tls: security::InterBrokerTlsConfig::default(),
            seed: 0,
            bugs: BugSet::NONE,
        }
    }
}
