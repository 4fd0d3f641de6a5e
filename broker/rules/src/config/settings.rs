//! The table of broker settings: name, help text, parser and formatter. Flags, environment
//! variables, the config file, `--help` and DescribeConfigs are all derived from it.
//!
//! Each name is a flag (`--wal-roll-bytes`), an environment variable (`BROKER_WAL_ROLL_BYTES`) and
//! a file key (`wal-roll-bytes`, or Kafka's name where there is one).

use std::path::PathBuf;
use std::time::Duration;

use broker_base::types::BrokerId;

use crate::config::security::TlsMode;
use crate::config::values::{
    address, boolean, directory, double, durability, endpoint, file, integer, millis, rack, range,
    show, show_double, show_durability, show_endpoint, show_file, show_millis, show_range,
    show_voters, voters,
};
use crate::config::{BrokerConfig, security};

/// A setting's type, as reported by DescribeConfigs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// true or false.
    Boolean,
    /// Text.
    Text,
    /// A 32-bit integer.
    Int,
    /// A 64-bit integer.
    Long,
    /// A floating-point number.
    Double,
    /// A comma-separated list.
    List,
}

/// One setting.
pub struct Setting {
    /// Name, with dashes.
    pub name: &'static str,
    /// Kafka's name, where Kafka has the same setting.
    pub kafka_name: Option<&'static str>,
    /// The type of its values.
    pub kind: Kind,
    /// The value placeholder in `--help`.
    pub placeholder: &'static str,
    /// The help text: meaning, units and consequences.
    pub help: &'static str,
    /// Parses and sets a value.
    pub set: fn(&mut BrokerConfig, &str) -> Result<(), String>,
    /// Formats the effective value.
    pub get: fn(&BrokerConfig) -> String,
}

impl Setting {
    /// The environment variable.
    pub fn variable(&self) -> String {
        format!("BROKER_{}", self.name.replace('-', "_").to_uppercase())
    }
}

/// Looks up a setting by its own name or Kafka's; `_` and `-` are equivalent.
pub fn find(name: &str) -> Option<&'static Setting> {
    let dashed = name.replace('_', "-");
    SETTINGS
        .iter()
        .find(|setting| setting.name == dashed || setting.kafka_name == Some(name))
}

/// Returns the closest known name, for error messages.
pub fn nearest(name: &str) -> &'static str {
    let names = SETTINGS.iter().map(|setting| setting.name);
    names
        .min_by_key(|known| strsim::levenshtein(known, name))
        .expect("the table is not empty")
}

macro_rules! setting {
    ($name:literal, $kafka:expr, $kind:ident, $placeholder:literal, $help:literal,
     $($field:ident).+: $set:expr, $get:expr) => {
        Setting {
            name: $name,
            kafka_name: $kafka,
            kind: Kind::$kind,
            placeholder: $placeholder,
            help: $help,
            set: |config, value| {
                config.$($field).+ = $set(value)?;
                Ok(())
            },
            get: |config| $get(&config.$($field).+),
        }
    };
}

/// The values that `--defaults kafka` sets. Durability is not among them: a convenience flag must
/// not weaken what an acknowledgement guarantees.
pub(crate) static KAFKA_DEFAULTS: &[(&str, &str)] = &[
    ("auto-create-topics", "true"),
    ("default-replication-factor", "1"),
    ("min-insync-replicas", "1"),
    ("log-retention-ms", "604800000"),
    ("log-retention-check-interval-ms", "300000"),
    ("replica-lag-time-max-ms", "30000"),
    ("broker-session-timeout-ms", "9000"),
    ("broker-heartbeat-interval-ms", "2000"),
    ("leader-imbalance-check-interval-seconds", "300"),
    ("offsets-topic-num-partitions", "50"),
    ("transaction-state-partitions", "50"),
    ("group-min-session-timeout-ms", "6000"),
    ("group-max-size", "2147483647"),
    // Kafka has no such limit, so this is the highest value.
    ("group-max-bytes", "1099511627776"),
    ("max-connections", "2147483647"),
];

/// Returns the default configuration: this broker's own, or Kafka's.
pub fn defaults(kafka_defaults: bool) -> BrokerConfig {
    let mut config = BrokerConfig {
        kafka_defaults,
        ..BrokerConfig::default()
    };
    for (name, value) in KAFKA_DEFAULTS.iter().filter(|_| kafka_defaults) {
        let setting = find(name).expect("a setting of the table");
        (setting.set)(&mut config, value).expect("a value that it takes");
    }
    config
}

/// Every setting, in the order of `--help`.
pub static SETTINGS: &[Setting] = &[
    // Must come first: settings are applied in this order, and this one resets all others.
    Setting {
        name: "defaults",
        kafka_name: None,
        kind: Kind::Text,
        placeholder: "WHOSE",
        help: "own, or kafka: settings that are not given are as in Apache Kafka (topics are made \
               on demand, with one replica, and keep records for 7 days), but for --durability",
        set: |config, value| {
            *config = match value {
                "own" => defaults(false),
                "kafka" => defaults(true),
                _ => return Err(format!("{value:?} is neither own nor kafka")),
            };
            Ok(())
        },
        get: |config| {
            if config.kafka_defaults {
                "kafka"
            } else {
                "own"
            }
            .to_owned()
        },
    },
    setting!("id", Some("broker.id"), Int, "N",
        "Number of this broker, unique in the cluster; it must be one of --voters",
        id: |v| integer::<i32>(v, 0, i32::MAX).map(BrokerId), show),
    setting!("voters", Some("controller.quorum.voters"), List, "ID@HOST:PORT,..",
        "All brokers of the cluster, each with its controller address; they keep the metadata by \
         majority. Not given: this broker alone is a cluster",
        voters: voters, show_voters),
    setting!("rack", Some("broker.rack"), Text, "NAME",
        "The rack that clients are told this broker is in",
        rack: rack, |rack: &Option<String>| rack.clone().unwrap_or_default()),
    setting!("data-dir", Some("log.dir"), Text, "DIR",
        "Where everything on disk is: the log and the metadata store. It is made if it is not \
         there",
        data_dir: directory, |dir: &PathBuf| dir.display().to_string()),
    setting!("client-listen", None, Text, "IP:PORT",
        "Where clients connect. 0.0.0.0 for every network of this machine; then say \
         --client-advertised too",
        client_listen: address, show),
    setting!("client-advertised", Some("advertised.listeners"), Text, "HOST:PORT",
        "What clients are told to connect to; by default --client-listen",
        client_advertised: endpoint, show_endpoint),
    setting!("tls-certificate-file", None, Text, "PEM",
        "The client port speaks TLS, with this certificate and its chain. It is read again within \
         a second when it changes, and so are the two files below",
        security.certificate_file: file, show_file),
    setting!("tls-key-file", None, Text, "PEM",
        "The private key of that certificate, not encrypted",
        security.key_file: file, show_file),
    setting!("tls-client-ca-file", None, Text, "PEM",
        "Clients must show a certificate that one of these authorities has signed",
        security.client_ca_file: file, show_file),
    setting!("sasl-mechanisms", Some("sasl.enabled.mechanisms"), List, "NAME,..",
        "Clients must log in by one of these: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512",
        security.mechanisms: security::mechanisms, security::names),
    setting!("sasl-users-file", None, Text, "FILE",
        "First users, as lines of name=password. Each is added at the start unless the cluster \
         has had a user of that name; change and delete them with kafka-configs",
        security.users_file: file, show_file),
    setting!("inter-broker-tls-certificate-file", None, Text, "PEM",
        "Brokers use mutual TLS with each other, and the admin port's commands need it. This \
         certificate and its chain are shown as a server and as a client",
        inter_broker_tls.certificate_file: file, show_file),
    setting!("inter-broker-tls-key-file", None, Text, "PEM",
        "The private key of the inter-broker certificate, not encrypted",
        inter_broker_tls.key_file: file, show_file),
    setting!("inter-broker-tls-ca-file", None, Text, "PEM",
        "One of these authorities must have signed every broker's certificate",
        inter_broker_tls.ca_file: file, show_file),
    setting!("inter-broker-tls-name", None, Text, "NAME",
        "The DNS name in every broker's certificate, and in nobody else's. It need not resolve",
        inter_broker_tls.name: |v: &str| Ok::<_, String>(v.to_owned()), show),
    setting!("inter-broker-tls-mode", None, Text, "MODE",
        "To turn TLS on in a running cluster, restart all brokers with each of these in turn. \
         allow: TLS is accepted. prefer: it is used. require: plaintext is refused",
        inter_broker_tls.mode: TlsMode::parse, |mode: &TlsMode| mode.name().to_owned()),
    setting!("replication-listen", None, Text, "IP:PORT",
        "Where the other brokers fetch from this one",
        replication_listen: address, show),
    setting!("replication-advertised", None, Text, "HOST:PORT",
        "What the other brokers are told to fetch from; by default --replication-listen",
        replication_advertised: endpoint, show_endpoint),
    setting!("controller-listen", None, Text, "IP:PORT",
        "Where the brokers agree on metadata (Raft); by default its own entry in --voters",
        controller_listen: address, show),
    setting!("admin-listen", None, Text, "IP:PORT",
        "Where /healthz and /metrics are",
        admin_listen: address, show),
    setting!("durability", None, Text, "MODE",
        "fsync: acknowledged data survives power loss of every broker at once. replicated \
         (Kafka's default): it is durable by being on several brokers, and faster",
        durability: durability, show_durability),
    setting!("min-insync-replicas", Some("min.insync.replicas"), Int, "N",
        "Brokers that must hold a record before acks=all is answered, capped at the topic's \
         replication factor; a topic may say otherwise",
        min_insync_replicas: |v| integer(v, 1, 1000), show),
    setting!("default-replication-factor", Some("default.replication.factor"), Int, "N",
        "Copies of a topic that does not say how many, capped at the number of --voters",
        default_replication_factor: |v| integer(v, 1, 1000), show),
    setting!("num-partitions", Some("num.partitions"), Int, "N",
        "Partitions of a topic that does not say how many",
        num_partitions: |v| integer(v, 1, 10_000), show),
    setting!("auto-create-topics", Some("auto.create.topics.enable"), Boolean, "BOOL",
        "Whether asking for an unknown topic makes it",
        auto_create_topics: boolean, show),
    setting!("report-auto-created-topics", None, Boolean, "BOOL",
        "Whether the Metadata response that creates a topic has its partitions; Kafka's has not",
        report_auto_created_topics: boolean, show),
    setting!("auto-leader-rebalance", Some("auto.leader.rebalance.enable"), Boolean, "BOOL",
        "Whether a partition's first replica is made its leader again when it is back in sync",
        auto_leader_rebalance: boolean, show),
    setting!("leader-imbalance-check-interval-seconds",
        Some("leader.imbalance.check.interval.seconds"), Long, "SECONDS",
        "How often that is looked for; it has to be in sync at two looks in a row",
        leader_imbalance_check_interval: |v| integer(v, 1, 86_400).map(Duration::from_secs),
        |interval: &Duration| interval.as_secs().to_string()),
    setting!("wal-roll-bytes", None, Long, "BYTES",
        "A file of the write-ahead log is closed and a new one begun at this size",
        wal_roll_bytes: |v| integer(v, 64 << 10, 1 << 40), show),
    setting!("log-checkpoint-bytes", None, Long, "BYTES",
        "The log's index is written down after this many bytes of the write-ahead log; what came \
         later is replayed at start",
        log_checkpoint_bytes: |v| integer(v, 64 << 10, 1 << 50), show),
    setting!("log-verify-bytes", None, Long, "BYTES",
        "Of what needs no replay at start, the newest bytes that are checked for damage all the \
         same; the rest is checked when it is read",
        log_verify_bytes: |v| integer(v, 0, 1 << 50), show),
    setting!("log-cache-bytes", None, Long, "BYTES",
        "Memory for recent records, from which followers and consumers at the end are served",
        log_cache_bytes: |v| integer(v, 0, 1 << 40), show),
    setting!("log-queue-bytes", None, Long, "BYTES",
        "Records that may wait to be written before produce requests have to wait",
        log_queue_bytes: |v| integer(v, 1 << 20, 1 << 40), show),
    setting!("log-min-free-bytes", None, Long, "BYTES",
        "Appends leave this much of the disk free, or more if reclaiming space needs it",
        log_min_free_bytes: |v| integer(v, 0, 1 << 50), show),
    setting!("log-scrub-bytes-per-second", None, Long, "BYTES",
        "How fast the log on disk is looked through for damage, round and round; 0: not at all",
        log_scrub_bytes_per_second: |v| integer(v, 0, 1 << 40), show),
    setting!("log-segment-bytes", Some("log.segment.bytes"), Long, "BYTES",
        "Records are deleted in segments of at most this size; a topic may say otherwise",
        log_segment_bytes: |v| integer(v, 1 << 10, i64::MAX), show),
    setting!("log-segment-ms", Some("log.roll.ms"), Long, "MS",
        "Records of one segment are at most this far apart; a topic may say otherwise",
        log_segment_ms: |v| integer(v, 1, i64::MAX), show),
    setting!("log-retention-bytes", Some("log.retention.bytes"), Long, "BYTES",
        "Of each partition the oldest segments are deleted while this much is left; -1: none is; \
         a topic may say otherwise",
        log_retention_bytes: |v| integer(v, -1, i64::MAX), show),
    setting!("log-retention-ms", Some("log.retention.ms"), Long, "MS",
        "Segments are deleted when their youngest record is older than this; -1: none is; a \
         topic may say otherwise",
        log_retention_ms: |v| integer(v, -1, i64::MAX), show),
    setting!("log-retention-check-interval-ms", Some("log.retention.check.interval.ms"), Long,
        "MS", "How often it is looked for segments to delete",
        log_retention_check_interval: |v| millis(v, 10), show_millis),
    setting!("log-cleaner-enable", Some("log.cleaner.enable"), Boolean, "BOOL",
        "Whether topics with cleanup.policy=compact are compacted",
        cleaner.enable: boolean, show),
    setting!("log-cleaner-backoff-ms", Some("log.cleaner.backoff.ms"), Long, "MS",
        "How long the log cleaner pauses when there is nothing to compact",
        cleaner.backoff: |v| integer(v, 0, i64::MAX as u64).map(Duration::from_millis),
        show_millis),
    setting!("log-cleaner-dedupe-buffer-size", Some("log.cleaner.dedupe.buffer.size"), Long,
        "BYTES", "Most memory for the log cleaner's map from keys to offsets",
        cleaner.dedupe_buffer_bytes: |v| integer(v, 0, i64::MAX as u64), show),
    setting!("log-cleaner-io-max-bytes-per-second", Some("log.cleaner.io.max.bytes.per.second"),
        Double, "BYTES", "The log cleaner reads and writes at most this much in a second",
        cleaner.io_max_bytes_per_second: |v| double(v, 1.0, f64::MAX), show_double),
    setting!("log-cleaner-min-cleanable-ratio", Some("log.cleaner.min.cleanable.ratio"), Double,
        "RATIO", "A log is compacted when this share of it is dirty; a topic may say otherwise",
        cleaner.topic_defaults.min_cleanable_dirty_ratio: |v| double(v, 0.0, 1.0), show_double),
    setting!("log-cleaner-min-compaction-lag-ms", Some("log.cleaner.min.compaction.lag.ms"), Long,
        "MS", "Records stay uncompacted at least this long; a topic may say otherwise",
        cleaner.topic_defaults.min_lag_ms: |v| integer(v, 0, i64::MAX), show),
    setting!("log-cleaner-max-compaction-lag-ms", Some("log.cleaner.max.compaction.lag.ms"), Long,
        "MS", "A log with an older dirty record is compacted whatever its dirty ratio; a topic may \
         say otherwise",
        cleaner.topic_defaults.max_lag_ms: |v| integer(v, 1, i64::MAX), show),
    setting!("log-cleaner-delete-retention-ms", Some("log.cleaner.delete.retention.ms"), Long,
        "MS", "Compaction keeps tombstones and transaction markers at least this long; a topic may \
         say otherwise",
        cleaner.topic_defaults.delete_retention_ms: |v| integer(v, 0, i64::MAX), show),
    setting!("log-timestamp-after-max-ms", Some("log.message.timestamp.after.max.ms"), Long, "MS",
        "A record whose timestamp is further ahead of this broker's clock is refused; a topic may \
         say otherwise",
        log_timestamp_after_max_ms: |v| integer(v, 0, i64::MAX), show),
    setting!("max-message-bytes", Some("message.max.bytes"), Int, "BYTES",
        "Largest record batch; a topic may say otherwise",
        max_message_bytes: |v| integer(v, 1 << 10, 1 << 30), show),
    setting!("max-request-bytes", Some("socket.request.max.bytes"), Int, "BYTES",
        "Largest request; a larger one closes its connection",
        max_request_bytes: |v| integer(v, 16 << 10, 1 << 30), show),
    setting!("max-queued-request-bytes", Some("queued.max.request.bytes"), Long, "BYTES",
        "Memory for large requests in progress, over all connections; who finds it used up waits",
        max_queued_request_bytes: |v| integer(v, 1 << 20, 1 << 40), show),
    setting!("max-connections", Some("max.connections"), Int, "N",
        "Client connections served at once; one more is closed as soon as it is made",
        max_connections: |v| integer(v, 1, i32::MAX as usize), show),
    setting!("max-in-flight-per-connection", None, Int, "N",
        "Requests of one connection in progress at once; more are left unread",
        max_in_flight_per_connection: |v| integer(v, 1, 1 << 16), show),
    setting!("connections-max-idle-ms", Some("connections.max.idle.ms"), Long, "MS",
        "A client that asks nothing for this long is disconnected",
        connections_max_idle: |v| millis(v, 1000), show_millis),
    setting!("replica-lag-time-max-ms", Some("replica.lag.time.max.ms"), Long, "MS",
        "A follower that has been behind for longer leaves the in-sync replicas",
        replica_lag_time_max: |v| millis(v, 10), show_millis),
    setting!("watermark-alarm-ms", None, Long, "MS",
        "A leader says so, in its log and in /metrics, when the high watermark of a partition has \
         not moved for longer though there are records above it",
        watermark_alarm: |v| millis(v, 10), show_millis),
    setting!("follower-lag-alarm-records", None, Long, "N",
        "A leader says so when a follower is behind by more records",
        follower_lag_alarm: |v| integer(v, 1, i64::MAX), show),
    setting!("replica-fetch-wait-max-ms", Some("replica.fetch.wait.max.ms"), Long, "MS",
        "How long a fetch of a follower waits when there is nothing new",
        replica_fetch_wait_max: |v| millis(v, 1), show_millis),
    setting!("broker-session-timeout-ms", Some("broker.session.timeout.ms"), Long, "MS",
        "A broker whose heartbeats stop for this long is fenced, and its leaderships move",
        broker_session_timeout: |v| millis(v, 100), show_millis),
    setting!("broker-heartbeat-interval-ms", Some("broker.heartbeat.interval.ms"), Long, "MS",
        "Time between two heartbeats to the controller",
        broker_heartbeat_interval: |v| millis(v, 10), show_millis),
    setting!("raft-heartbeat-interval-ms", None, Long, "MS",
        "Time between two heartbeats of the active controller to the other voters",
        raft_heartbeat_interval: |v| millis(v, 10), show_millis),
    setting!("raft-election-timeout-ms", None, Text, "MIN-MAX",
        "A voter that hears nothing from the active controller for a time drawn from this range \
         stands for election, e.g. 1000-2000",
        raft_election_timeout: range, show_range),
    setting!("offsets-topic-num-partitions", Some("offsets.topic.num.partitions"), Int, "N",
        "Partitions of __consumer_offsets, over whose leaders groups are spread; it counts when the \
         first group is used",
        groups.partitions: |v| integer(v, 1, 1000), show),
    setting!("offsets-retention-minutes", Some("offsets.retention.minutes"), Int, "N",
        "Committed offsets are deleted when their group has had neither members nor a newer commit \
         for so long",
        groups.retention_minutes: |v| integer(v, 1, i32::MAX.into()), show),
    setting!("offset-metadata-max-bytes", Some("offset.metadata.max.bytes"), Int, "BYTES",
        "Longest text that may be committed with an offset",
        groups.metadata_max_bytes: |v| integer(v, 0, 32_767), show),
    setting!("group-initial-rebalance-delay-ms", Some("group.initial.rebalance.delay.ms"),
        Int, "MS",
        "How long a classic group that was empty waits for more members before it assigns",
        groups.initial_rebalance_delay: |v| millis(v, 0), show_millis),
    setting!("group-min-session-timeout-ms", Some("group.min.session.timeout.ms"), Int, "MS",
        "Least session.timeout.ms that a classic member may ask for",
        groups.min_session_timeout: |v| millis(v, 1), show_millis),
    setting!("group-max-session-timeout-ms", Some("group.max.session.timeout.ms"), Int, "MS",
        "Most session.timeout.ms that a classic member may ask for",
        groups.max_session_timeout: |v| millis(v, 1), show_millis),
    setting!("group-consumer-session-timeout-ms", Some("group.consumer.session.timeout.ms"),
        Int, "MS",
        "A member with group.protocol=consumer is removed after so long without a heartbeat",
        groups.consumer_session_timeout: |v| millis(v, 100), show_millis),
    setting!("group-consumer-heartbeat-interval-ms", Some("group.consumer.heartbeat.interval.ms"),
        Int, "MS",
        "Time between two heartbeats of a member with group.protocol=consumer",
        groups.consumer_heartbeat_interval: |v| millis(v, 10), show_millis),
    setting!("group-max-size", Some("group.max.size"), Int, "N",
        "Most members of one group",
        groups.max_size: |v| integer(v, 1, i32::MAX as usize), show),
    setting!("group-max-bytes", None, Long, "BYTES",
        "Memory for the groups and offsets of the whole cluster; when it runs short, new ones are \
         refused",
        groups.max_bytes: |v| integer(v, 1 << 20, 1 << 40), show),
    setting!("transaction-state-partitions", Some("transaction.state.log.num.partitions"), Int, "N",
        "Partitions of __transaction_state, over whose leaders transactional ids are spread; it \
         counts when the first one is used",
        transactions.partitions: |v| integer(v, 1, 1000), show),
    setting!("transaction-max-timeout-ms", Some("transaction.max.timeout.ms"), Int, "MS",
        "Longest transaction.timeout.ms that a producer may ask for",
        transactions.max_timeout: |v| millis(v, 1), show_millis),
    setting!("producer-id-expiration-ms", Some("producer.id.expiration.ms"), Int, "MS",
        "A producer expires on a partition after so long without a batch or an open transaction",
        producer_id_expiration: |v| integer(v, 1, i32::MAX as u64).map(Duration::from_millis),
        show_millis),
    setting!("producer-id-expiration-check-interval-ms",
        Some("producer.id.expiration.check.interval.ms"), Int, "MS",
        "Longest pause between two searches for such producers",
        producer_id_expiration_check_interval: |v| millis(v, 1), show_millis),
    setting!("transactional-id-expiration-ms", Some("transactional.id.expiration.ms"), Int, "MS",
        "A transactional id is deleted after so long without a transaction",
        transactions.id_expiration: |v| integer(v, 1, i32::MAX as u64).map(Duration::from_millis),
        show_millis),
    setting!("transaction-max-bytes", None, Long, "BYTES",
        "Memory for the transactional ids of the whole cluster; when it runs short, idle ones are \
         deleted and new ones refused",
        transactions.max_bytes: |v| integer(v, 1 << 16, 1 << 40), show),
    setting!("transaction-max-producer-epoch", None, Int, "N",
        "After this epoch a transactional producer gets a new id; lower it to test clients",
        transactions.max_producer_epoch: |v| integer(v, 1, i16::MAX - 1), show),
    setting!("seed", None, Long, "N",
        "Seed of every random draw of this broker; 0 draws one",
        seed: |v| integer(v, 0, u64::MAX), show),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_default_is_shown_as_a_value_that_reads_as_the_same() {
        for setting in SETTINGS {
            let mut config = BrokerConfig::default();
            let shown = (setting.get)(&config);
            (setting.set)(&mut config, &shown).unwrap();
            assert_eq!((setting.get)(&config), shown, "{}", setting.name);
        }
    }

    #[test]
    fn names_are_unique_and_found_in_every_spelling() {
        let mut names = BTreeSet::new();
        for setting in SETTINGS {
            assert!(names.insert(setting.name));
            assert!(!setting.help.ends_with('.'), "{}", setting.name);
            let underscored = setting.name.replace('-', "_");
            assert_eq!(find(&underscored).unwrap().name, setting.name);
            if let Some(kafka) = setting.kafka_name {
                assert!(names.insert(kafka));
                assert_eq!(find(kafka).unwrap().name, setting.name);
            }
        }
        assert_eq!(nearest("wal-rol-byte"), "wal-roll-bytes");
        assert_eq!(find("id").unwrap().variable(), "BROKER_ID");
        assert!(find("no-such").is_none());
    }

    #[test]
    fn errors_for_bad_values_name_the_allowed_ones() {
        let cases = [
            ("id", "-1"),
            ("voters", "1@"),
            ("voters", "a@b:1"),
            ("voters", ""),
            ("client-listen", "localhost"),
            ("client-advertised", "host name:1"),
            ("client-advertised", "host:99999"),
            ("durability", "sometimes"),
            ("auto-create-topics", "yes"),
            ("raft-election-timeout-ms", "2000-1000"),
            ("broker-session-timeout-ms", "1.5"),
            ("max-request-bytes", "9999999999999999999999"),
            ("data-dir", ""),
        ];
        for (name, value) in cases {
            let set = find(name).unwrap().set;
            let message = set(&mut BrokerConfig::default(), value).unwrap_err();
            assert!(message.len() > 20, "{name}: {message}");
        }
        let mut config = BrokerConfig::default();
        (find("client-advertised").unwrap().set)(&mut config, "[::1]:9092").unwrap();
        assert_eq!(config.client_advertised.host, "::1");
    }
}
