//! librdkafka's configuration, chosen to detect faults within seconds and give definite outcomes.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use checker_history::observation::{MALFORMED_RESPONSE, WRONG_OFFSET_METADATA};
use harness_base::keys::Keys;
use harness_base::record::Format;
use harness_base::seed::mix;
use harness_kafka::kafka::{Arguments, Dialer, RandomVersions};
use nemesis_core::Client;
use rdkafka::ClientConfig;
use rdkafka::consumer::BaseConsumer;
use rdkafka::error::KafkaError;
use rdkafka::producer::BaseProducer;
use serde::{Deserialize, Serialize};

use super::ClientOptions;
use super::subprocess::ClientSlot;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Library {
    /// librdkafka, the standard client.
    #[default]
    Librdkafka,
    /// Our own, which runs on the runtime that polls it.
    Own,
}

/// The producer setting `acks`: what an acknowledgement waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acks {
    /// Nothing.
    Zero,
    /// The leader.
    One,
    /// Every in-sync replica.
    All,
}

impl fmt::Display for Acks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Acks::Zero => "0",
            Acks::One => "1",
            Acks::All => "all",
        })
    }
}

impl FromStr for Acks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "0" => Ok(Acks::Zero),
            "1" => Ok(Acks::One),
            "all" | "-1" => Ok(Acks::All),
            other => Err(format!("expected 0, 1 or all, not `{other}`")),
        }
    }
}

/// Identifies a client of the workload's main phase; empty for other clients.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClientIdentity {
    /// Its name, which is also its `client.id`.
    pub client: Option<Client>,
    /// Its slot, whose process hosts it. Without one, librdkafka's client starts a process.
    #[serde(skip)]
    pub slot: Option<Arc<ClientSlot>>,
}

/// The settings that a run's producers and consumers share, and the identity of one of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientSettings {
    pub bootstrap: String,
    pub acks: Acks,
    /// `enable.idempotence`; needs [`Acks::All`].
    pub idempotence: bool,
    /// A message times out if it is not acknowledged within this time (`message.timeout.ms`).
    pub delivery_timeout: Duration,
    /// The user's librdkafka settings, which override ours; none of them is secret.
    pub tuning: Vec<(String, String)>,
    #[serde(skip)]
    pub library: Library,
    #[serde(default)]
    pub options: ClientOptions,
    pub identity: ClientIdentity,
}

/// A leader that cannot commit holds a request for this long; then the client refreshes metadata.
const REQUEST_TIMEOUT_MS: &str = "3000";
/// The coordinator must not time out a transaction before the client times out its messages.
pub(crate) const TRANSACTION_SLACK: Duration = Duration::from_secs(10);
const TRANSACTION_TIMEOUT: &str = "transaction.timeout.ms";
const GROUP_PROTOCOL: &str = "group.protocol";
/// Not a setting of librdkafka: records have keys, which this many writers share.
const KEY_WRITERS: &str = "harness.key.writers";
/// Nor are these: `--random-records`, the seed of `--random-versions`, `--compression`, and whether
/// the log may hold zstd.
const RANDOM_RECORDS: &str = "harness.random.records";
const RANDOM_VERSIONS: &str = "harness.random.versions";
const CODECS: &str = "harness.codecs";
const ZSTD: &str = "harness.zstd";
/// Nor are the seed of `--random-arguments`, and `--static-members`.
const RANDOM_ARGUMENTS: &str = "harness.random.arguments";
const STATIC_MEMBERS: &str = "harness.static.members";
const SESSION_TIMEOUT: &str = "session.timeout.ms";
/// Kafka's default minimum, so that members are evicted within a fault.
const SESSION_TIMEOUT_MS: &str = "6000";
/// The session timeout in simulations. Longer than a leader election and shorter than a fault, so
/// that some members keep their generation under a new coordinator, and some lose it.
pub const SESSION: Duration = Duration::from_secs(3);
/// librdkafka's default of `message.max.bytes`.
const MESSAGE_MAX_BYTES: u64 = 1_000_000;
/// librdkafka wants `receive.message.max.bytes` to exceed `fetch.max.bytes` by this.
const FETCH_OVERHEAD_BYTES: u64 = 512;
/// The socket timeout exceeds a fetch's maximum wait by this much.
const FETCH_SLACK_MS: u64 = 3_000;

/// The settings that limit the wait for a response.
const RESPONSE_TIMEOUTS: [&str; 4] = [
    "socket.timeout.ms",
    "socket.connection.setup.timeout.ms",
    "api.version.request.timeout.ms",
    "request.timeout.ms",
];
/// librdkafka accepts no longer one.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(300);

fn number(config: &ClientConfig, name: &str) -> Option<u64> {
    config.get(name)?.trim().parse().ok()
}

impl ClientSettings {
    fn tuning_of(&self, name: &str) -> Option<&str> {
        let last = self.tuning.iter().rfind(|(tuned, _)| tuned == name);
        last.map(|(_, value)| value.as_str())
    }

    fn tune(&mut self, name: &str, value: impl ToString) {
        self.tuning.push((name.to_owned(), value.to_string()));
    }

    /// Makes our own clients fit a real cluster, which refuses the short sessions of simulations.
    pub fn for_real_cluster(mut self) -> Self {
        if self.library == Library::Own {
            self.tune(SESSION_TIMEOUT, SESSION_TIMEOUT_MS);
        }
        self
    }

    /// Makes producers send keys and tombstones, for a topic with this many writers.
    pub fn with_record_keys(mut self, writers: u32) -> Self {
        self.tune(KEY_WRITERS, writers);
        self
    }

    /// The keys of the records, if they have any.
    pub fn record_keys(&self) -> Option<Keys> {
        self.tuning_of(KEY_WRITERS)?.parse().ok().map(Keys::new)
    }

    pub(crate) fn use_random_records(&mut self) {
        self.tune(RANDOM_RECORDS, true);
    }

    pub(crate) fn record_format(&self) -> Format {
        Format {
            keys: self.record_keys(),
            is_random: self.tuning_of(RANDOM_RECORDS).is_some(),
            described: self.options.records.clone(),
        }
    }

    pub(crate) fn use_random_versions(&mut self, seed: u64, has_zstd: bool) {
        self.tune(RANDOM_VERSIONS, seed);
        self.tune(ZSTD, has_zstd);
    }

    /// The versions of a client that starts now, if they are drawn.
    pub(crate) fn versions(&self) -> Option<RandomVersions> {
        let seed: u64 = self.tuning_of(RANDOM_VERSIONS)?.parse().ok()?;
        let violations = self.options.breaches.clone();
        let now = broker_runtime::clock::unix_millis();
        let report = move |what| violations.note(MALFORMED_RESPONSE, what);
        Some(RandomVersions::new(seed ^ now.unsigned_abs() << 20, report))
    }

    /// How a client that starts now connects.
    pub(crate) fn dialer(&self) -> Dialer {
        Dialer {
            limits: self.options.limits.clone(),
            client: self.identity.client,
            versions: self.versions(),
        }
    }

    pub(crate) fn use_random_arguments(&mut self, seed: u64) {
        self.tune(RANDOM_ARGUMENTS, seed);
    }

    /// The arguments of a client that starts now.
    pub(crate) fn arguments(&self) -> Arguments {
        let seed = self.tuning_of(RANDOM_ARGUMENTS);
        let Some(seed) = seed.and_then(|seed| seed.parse::<u64>().ok()) else {
            return Arguments::default();
        };
        let violations = self.options.breaches.clone();
        let now = broker_runtime::clock::unix_millis();
        let report = move |what| violations.note(WRONG_OFFSET_METADATA, what);
        let client = match self.identity.client {
            Some(Client::Producer { number }) => number * 2 + 1,
            Some(Client::Consumer { number }) => number * 2 + 2,
            None => 0,
        };
        let seed = mix(seed ^ now.unsigned_abs() << 20) ^ u64::from(client);
        Arguments::random(seed, report)
    }

    pub(crate) fn use_static_members(&mut self) {
        self.tune(STATIC_MEMBERS, true);
    }

    /// The client's `group.instance.id`, if it has one. Its replacements have the same.
    pub(crate) fn instance(&self) -> Option<String> {
        self.tuning_of(STATIC_MEMBERS)?;
        Some(self.identity.client?.to_string())
    }

    /// The oldest versions of Produce and Fetch that can carry the run's records (KIP-110).
    pub(crate) fn oldest_versions(&self) -> (i16, i16) {
        if self.tuning_of(ZSTD) == Some("true") {
            (7, 10)
        } else {
            (0, 0)
        }
    }

    pub(crate) fn use_codecs(&mut self, list: &str) {
        self.tune(CODECS, list);
    }

    /// The codecs of `--compression` take turns.
    pub(crate) fn codec(&self, turn: usize) -> &str {
        let codecs = Vec::from_iter(self.tuning_of(CODECS).unwrap_or("none").split(','));
        codecs[turn % codecs.len()].trim()
    }

    /// Makes a member use the consumer protocol (KIP-848).
    pub(crate) fn use_consumer_protocol(&mut self) {
        self.tune(GROUP_PROTOCOL, "consumer");
    }

    pub(crate) fn uses_consumer_protocol(&self) -> bool {
        self.tuning_of(GROUP_PROTOCOL) == Some("consumer")
    }

    /// The session timeout of our own members.
    pub(crate) fn session_timeout(&self) -> Duration {
        let millis = self.tuning_of(SESSION_TIMEOUT);
        let millis = millis.and_then(|it| it.parse().ok());
        let usual = millis.map_or(SESSION, Duration::from_millis);
        // A member sends no heartbeat while it awaits a response, and may await two in a row.
        usual + self.options.limits.slowest_overdue_response() * 2
    }

    pub(crate) fn set_transaction_timeout(&mut self, timeout: Duration) {
        self.tune(TRANSACTION_TIMEOUT, timeout.as_millis());
    }

    pub(crate) fn transaction_timeout(&self) -> Duration {
        let millis = self.tuning_of(TRANSACTION_TIMEOUT);
        let millis = millis.and_then(|it| it.parse().ok());
        let usual = self.delivery_timeout + TRANSACTION_SLACK;
        millis.map_or(usual, Duration::from_millis)
    }

    /// Makes librdkafka wait at least this long for each response, unless the user says otherwise.
    pub fn wait_for_responses(&mut self, time: Duration) {
        self.options.least_timeout = self.least_timeout().max(time);
    }

    pub(crate) fn least_timeout(&self) -> Duration {
        self.options.least_timeout.min(LONGEST_TIMEOUT)
    }

    fn allow_for_slow_brokers(&self, config: &mut ClientConfig) {
        let mut raise = |name, least: Duration| {
            let millis = u64::try_from(least.as_millis()).ok();
            self.adapt(config, name, millis, u64::max);
        };
        for name in RESPONSE_TIMEOUTS {
            raise(name, self.least_timeout());
        }
        let interval = self.options.least_refresh_interval;
        raise("topic.metadata.refresh.interval.ms", interval);
        raise("metadata.max.age.ms", interval * 3);
    }

    fn common(&self) -> ClientConfig {
        let name = self.identity.client.map(|client| client.to_string());
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.bootstrap)
            .set("client.id", name.as_deref().unwrap_or("harness"))
            .set("socket.timeout.ms", "4000")
            .set("socket.connection.setup.timeout.ms", "2000")
            .set("socket.keepalive.enable", "true")
            .set("socket.nagle.disable", "true")
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "500")
            .set("topic.metadata.refresh.interval.ms", "1000")
            .set("topic.metadata.refresh.fast.interval.ms", "100")
            .set("topic.metadata.propagation.max.ms", "10000")
            .set("metadata.max.age.ms", "3000")
            .set("retry.backoff.ms", "100")
            .set("retry.backoff.max.ms", "500")
            .set("api.version.request.timeout.ms", "3000")
            .set("allow.auto.create.topics", "false")
            // Faults cause disconnections, and outcomes already show them.
            .set("log.connection.close", "false")
            .set_log_level(rdkafka::config::RDKafkaLogLevel::Critical);
        config
    }

    fn tuned(&self, mut config: ClientConfig) -> ClientConfig {
        config.extend(self.tuning.iter().cloned());
        let of_records = [KEY_WRITERS, RANDOM_RECORDS, CODECS, ZSTD];
        let of_requests = [RANDOM_VERSIONS, RANDOM_ARGUMENTS, STATIC_MEMBERS];
        for name in of_records.into_iter().chain(of_requests) {
            config.remove(name);
        }
        self.allow_for_slow_brokers(&mut config);
        let backoff = number(&config, "reconnect.backoff.ms");
        self.adapt(&mut config, "reconnect.backoff.max.ms", backoff, u64::max);
        let backoff = number(&config, "retry.backoff.ms");
        self.adapt(&mut config, "retry.backoff.max.ms", backoff, u64::max);
        config
    }

    /// librdkafka refuses some pairs of settings that Java's clients accept. Where the user set
    /// one half, the harness's own half gives way.
    fn adapt(
        &self,
        config: &mut ClientConfig,
        name: &str,
        bound: Option<u64>,
        choose: fn(u64, u64) -> u64,
    ) {
        let is_users = self.tuning.iter().any(|(tuned, _)| tuned == name);
        if let (false, Some(own), Some(bound)) = (is_users, number(config, name), bound) {
            config.set(name, choose(own, bound).to_string());
        }
    }

    pub(super) fn transactional(&self, id: &str) -> ClientConfig {
        let timeout = u64::try_from(self.transaction_timeout().as_millis()).unwrap_or(u64::MAX);
        let mut config = self.producer();
        config
            .set("transactional.id", id)
            .set(TRANSACTION_TIMEOUT, timeout.to_string());
        // librdkafka wants these to expire first. The history states the transaction timeout, so it
        // is they that give way, even if the user set them.
        for name in ["socket.timeout.ms", "message.timeout.ms"] {
            if number(&config, name) > Some(timeout) {
                config.set(name, timeout.to_string());
            }
        }
        config
    }

    /// Creates each kind of client once, without brokers: librdkafka checks some settings against
    /// each other only then.
    pub fn try_out(&self, transactions: bool) -> Result<(), String> {
        let refused = |client: &str, error: KafkaError| match error {
            KafkaError::ClientCreation(why) => {
                format!("librdkafka cannot create a {client}: {why}")
            }
            other => format!("librdkafka cannot create a {client}: {other}"),
        };
        let mut producer = match transactions {
            true => self.transactional("trial"),
            false => self.producer(),
        };
        let producer = producer
            .remove("bootstrap.servers")
            .create::<BaseProducer>();
        producer.map_err(|error| refused("producer", error))?;
        let consumer = self
            .reader()
            .remove("bootstrap.servers")
            .create::<BaseConsumer>();
        consumer.map_err(|error| refused("consumer", error))?;
        Ok(())
    }

    pub fn producer(&self) -> ClientConfig {
        let mut config = self.common();
        // librdkafka has one codec for each producer.
        static PRODUCERS: AtomicUsize = AtomicUsize::new(0);
        let turn = PRODUCERS.fetch_add(1, Ordering::Relaxed);
        let timeout = self.delivery_timeout.as_millis().to_string();
        config
            .set("acks", self.acks.to_string())
            .set("enable.idempotence", self.idempotence.to_string())
            .set("message.timeout.ms", timeout)
            .set("request.timeout.ms", REQUEST_TIMEOUT_MS)
            .set("max.in.flight.requests.per.connection", "5")
            .set("message.send.max.retries", "2147483647")
            .set("linger.ms", "5")
            .set("batch.num.messages", "10000")
            .set("batch.size", "1000000")
            .set("queue.buffering.max.messages", "200000")
            .set("queue.buffering.max.kbytes", "524288")
            .set("compression.type", self.codec(turn));
        if !self.idempotence {
            // As idempotence would guarantee, a retry must not be reordered with a later batch.
            config.set("max.in.flight.requests.per.connection", "1");
        }
        if self.options.pipeline > 1 {
            // An idempotent librdkafka producer sends no further request for a partition while
            // five of its messages, not requests, are in flight.
            let depth = self.options.pipeline.to_string();
            config
                .set("batch.num.messages", "1")
                .set("max.in.flight.requests.per.connection", depth);
        }
        self.tuned(config)
    }

    /// The configuration of a group member, which commits manually.
    pub fn member(&self, group: &str) -> ClientConfig {
        let mut config = self.reader();
        config.set("group.id", group);
        // In the consumer protocol these are settings of the brokers.
        if !self.uses_consumer_protocol() {
            config
                .set(SESSION_TIMEOUT, SESSION_TIMEOUT_MS)
                .set("heartbeat.interval.ms", "1000");
        }
        config
    }

    /// The configuration of a consumer. It has no `group.id`, so it never contacts a coordinator.
    pub fn reader(&self) -> ClientConfig {
        let mut config = self.common();
        config
            .set("enable.auto.commit", "false")
            .set("enable.auto.offset.store", "false")
            .set("enable.partition.eof", "true")
            // A reset is never silent: it stops the consumer, and the history records it.
            .set("auto.offset.reset", "error")
            .set("check.crcs", "true")
            .set("isolation.level", "read_committed")
            .set("fetch.error.backoff.ms", "50")
            .set("fetch.wait.max.ms", "200")
            .set("fetch.min.bytes", "1")
            .set("fetch.message.max.bytes", "4194304")
            .set("fetch.max.bytes", "16777216")
            .set("queued.min.messages", "20000")
            // By default a consumer whose queue was full backs off for a second.
            .set("fetch.queue.backoff.ms", "10")
            .set("queued.max.messages.kbytes", "65536");
        let mut config = self.tuned(config);
        let wait = number(&config, "fetch.wait.max.ms");
        let wait = wait.map(|millis| millis.saturating_add(FETCH_SLACK_MS));
        self.adapt(&mut config, "socket.timeout.ms", wait, u64::max);
        let response = number(&config, "receive.message.max.bytes");
        let response = response.map(|bytes| bytes.saturating_sub(FETCH_OVERHEAD_BYTES));
        self.adapt(&mut config, "fetch.max.bytes", response, u64::min);
        // It limits what a producer sends, but librdkafka also wants a fetch to be as large.
        let message = number(&config, "message.max.bytes").unwrap_or(MESSAGE_MAX_BYTES);
        let fetch = number(&config, "fetch.max.bytes").unwrap_or(message);
        config.set("message.max.bytes", message.min(fetch).to_string());
        config
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn tuned(tuning: &[(&str, &str)]) -> ClientSettings {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        ClientSettings {
            bootstrap: String::new(),
            acks: Acks::All,
            idempotence: true,
            delivery_timeout: Duration::from_secs(30),
            tuning: tuning.iter().map(owned).collect(),
            library: Library::Librdkafka,
            options: ClientOptions::default(),
            identity: ClientIdentity::default(),
        }
    }

    #[test]
    fn a_setting_that_is_valid_by_itself_does_not_collide_with_the_harness_s_own() {
        for setting in [
            ("message.max.bytes", "20971520"),
            ("reconnect.backoff.ms", "1000"),
            ("retry.backoff.ms", "1000"),
            ("socket.timeout.ms", "60000"),
            ("fetch.max.bytes", "500000"),
            ("receive.message.max.bytes", "2000000"),
            ("request.timeout.ms", "60000"),
        ] {
            assert_eq!(tuned(&[setting]).try_out(true), Ok(()), "{setting:?}");
        }
    }

    #[test]
    fn settings_of_the_user_that_contradict_each_other_are_refused_by_name() {
        let both = [
            ("reconnect.backoff.ms", "1000"),
            ("reconnect.backoff.max.ms", "10"),
        ];
        let why = tuned(&both).try_out(false).unwrap_err();
        assert!(why.contains("reconnect.backoff.max.ms"), "{why}");
    }

    #[test]
    fn acks_are_read_as_kafka_writes_them() {
        assert_eq!("all".parse(), Ok(Acks::All));
        assert_eq!("-1".parse(), Ok(Acks::All));
        assert_eq!("1".parse(), Ok(Acks::One));
        assert!("2".parse::<Acks>().is_err());
    }
}
