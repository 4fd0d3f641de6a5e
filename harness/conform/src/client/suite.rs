//! What all cases of a run share: the cluster, and what earlier cases have shown about it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use harness_base::history::Proof;
use harness_kafka::kafka::{Brokers, Conn, RequestError};
use harness_kafka::secure::claim::Names;
use kafka_protocol::messages::ApiKey;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::Topic;
use super::exchanges::Recorded;
use super::patience::{Patience, begin};
use super::problem::{Outcome, Problem};

/// A broker on an object store may create one topic after another, and take a second for each.
const CONCURRENT_CREATIONS: usize = 4;
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// A standby, or a broker that is down from the start, must not delay the cases for long.
const PROBE_WITHIN: Duration = Duration::from_secs(2);
/// TLS and SASL take several exchanges before a connection is open.
const PROBES_PER_LOGIN: u32 = 4;

type Claim = Box<dyn Fn(&Names) -> anyhow::Result<()>>;

/// The cluster under test.
pub struct Cluster {
    pub(super) brokers: Arc<Brokers>,
    pub(crate) patience: Patience,
    pub(super) bootstrap: String,
    pub(super) replication_factor: Cell<i16>,
    pub(super) stem: String,
    pub(super) claim: Claim,
    /// The settings of every topic, unless its case gives another value.
    pub(crate) topic_settings: RefCell<Vec<(String, String)>>,
    pub(super) visibility_delay: Duration,
    pub(super) search_tolerance: Duration,
    pub(super) keeps_topics: bool,
}

impl Cluster {
    /// Every name begins with `stem`. `claim` gets each topic and group before it is created.
    pub fn new(
        (brokers, bootstrap): (Arc<Brokers>, String),
        replication_factor: i16,
        stem: String,
        claim: Claim,
    ) -> Self {
        Self {
            patience: Patience {
                limits: brokers.limits().clone(),
            },
            brokers,
            bootstrap,
            replication_factor: replication_factor.into(),
            stem,
            claim,
            topic_settings: RefCell::default(),
            visibility_delay: Duration::ZERO,
            search_tolerance: Duration::ZERO,
            keeps_topics: false,
        }
    }

    /// A record that becomes visible within this time of its acknowledgement only differs.
    pub fn with_visibility_delay(self, visibility_delay: Duration) -> Self {
        Self {
            visibility_delay,
            ..self
        }
    }

    /// A search by time only differs if it finds a record that is up to this much too old.
    pub fn with_search_tolerance(self, search_tolerance: Duration) -> Self {
        Self {
            search_tolerance,
            ..self
        }
    }

    /// Creates the cases' topics with these settings, as far as the cases can work with them.
    pub fn with_topic_settings(self, settings: Vec<(String, String)>) -> Self {
        Self {
            topic_settings: settings.into(),
            ..self
        }
    }

    /// With `true`, the topics of finished cases stay even if the cluster has no room for more.
    pub fn keeping_topics(self, keeps_topics: bool) -> Self {
        Self {
            keeps_topics,
            ..self
        }
    }

    /// Connects to a broker that has to respond.
    pub(super) async fn open(&self, address: &str) -> Result<Conn, Proof> {
        let limit = self.patience.limits.response();
        let wait = begin(limit);
        loop {
            let began = Instant::now();
            let why = match self.brokers.open(address, limit.time()).await {
                Ok(conn) => return Ok(conn),
                // Its own message ends in advice for the user, which a case does not give.
                Err(RequestError::Unreachable { address, why }) => {
                    format!("broker {address} cannot be reached: {why}")
                }
                Err(other) => other.to_string(),
            };
            if began.elapsed() < limit.time() {
                return Err(Proof::Permanent(why));
            }
            // Only starvation leaves time for another attempt.
            self.patience.check(&wait, why)?;
        }
    }

    /// Whether a broker that may be a standby responds.
    async fn responds_soon(&self, address: &str) -> bool {
        let step = self.patience.limits.probe_timeout(PROBE_WITHIN);
        let within = match self.brokers.is_secured() {
            true => step * PROBES_PER_LOGIN,
            false => step,
        };
        // By itself, the connection would wait for the whole response limit.
        let opened = timeout(within, self.brokers.open(address, step)).await;
        matches!(opened, Ok(Ok(_)))
    }
}

/// A topic that the first case to need it creates, and that no case changes, with the requests that
/// have made it.
pub(super) type Fixture = Mutex<Option<Outcome<(Topic, Vec<Recorded>)>>>;

pub struct Suite {
    pub(crate) cluster: Cluster,
    /// The addresses of the brokers that responded at the start.
    responsive: Vec<String>,
    advertised: BTreeMap<i16, RangeInclusive<i16>>,
    pub(super) names: Cell<u32>,
    pub(super) empty_topic: Fixture,
    pub(super) sample_topic: Fixture,
    pub(super) creations: Semaphore,
    /// The topics of the cases that have ended. The shared topics are not among them.
    pub(super) finished_topics: Mutex<Vec<String>>,
    /// The longest transaction timeout, in ms, that the cluster has not refused.
    pub(super) transaction_timeout: Cell<i32>,
    /// Why the last probe of the brokers has failed.
    pub outage: RefCell<Option<Proof>>,
    /// The API keys and versions that other cases do without, if they can.
    pub avoided: RefCell<BTreeSet<(i16, i16)>>,
    /// The API keys and versions that cases have chosen.
    pub used: RefCell<BTreeSet<(i16, i16)>>,
    /// By key, the APIs that work in no version, with the case that shows it.
    pub broken: RefCell<BTreeMap<i16, String>>,
    /// By a problem's signature, the first case that failed on it.
    pub failures: RefCell<BTreeMap<String, String>>,
}

impl Suite {
    pub async fn connect(cluster: Cluster) -> anyhow::Result<Rc<Self>> {
        let conn = cluster.open(&cluster.bootstrap).await?;
        let keys = ApiKey::iter().map(|it| it as i16);
        let mut responsive = vec![cluster.bootstrap.clone()];
        for (_, address) in cluster.brokers.addresses() {
            let is_another = address != cluster.bootstrap;
            if is_another && cluster.responds_soon(address).await {
                responsive.push(address.to_owned());
            }
        }
        let timeout_ms = cluster.patience.with_latency_ms(TRANSACTION_TIMEOUT_MS);
        Ok(Rc::new(Self {
            responsive,
            transaction_timeout: timeout_ms.into(),
            used: RefCell::default(),
            advertised: keys
                .filter_map(|key| Some((key, conn.advertised(key)?)))
                .collect(),
            cluster,
            names: Cell::default(),
            empty_topic: Fixture::default(),
            sample_topic: Fixture::default(),
            creations: Semaphore::new(CONCURRENT_CREATIONS),
            finished_topics: Mutex::default(),
            outage: RefCell::default(),
            avoided: RefCell::default(),
            broken: RefCell::default(),
            failures: RefCell::default(),
        }))
    }

    pub fn advertised(&self, api: ApiKey) -> Option<RangeInclusive<i16>> {
        self.advertised.get(&(api as i16)).cloned()
    }

    /// Whether the problem is with a version that is known to fail, and another one remains.
    pub(crate) fn can_avoid(&self, problem: &Problem) -> bool {
        problem.api.is_some_and(|api| {
            let is_avoided = |version| self.avoided.borrow().contains(&(api as i16, version));
            is_avoided(problem.version)
                && !self.advertised(api).into_iter().flatten().all(is_avoided)
        })
    }

    pub async fn probe(&self) {
        let opened = self
            .responsive
            .iter()
            .map(|address| self.cluster.open(address));
        let outage = try_join_all(opened).await.err();
        self.outage.replace(outage);
    }

    pub fn is_down(&self) -> bool {
        self.outage.borrow().is_some()
    }

    /// Fails if the harness was starved or could not encode a request. No result counts then.
    pub(crate) fn check_testbed(&self) -> anyhow::Result<()> {
        match self.cluster.patience.limits.own_failure() {
            Some(why) => Err(anyhow::Error::msg(why)),
            None => Ok(()),
        }
    }

    /// Forgets what cases have shown.
    pub async fn reset(&self) {
        self.avoided.take();
        self.broken.take();
        self.failures.take();
        self.forget_fixtures().await;
    }

    /// A broker need not keep its topics when it restarts.
    pub(crate) async fn forget_fixtures(&self) {
        for fixture in [&self.empty_topic, &self.sample_topic] {
            fixture.lock().await.take();
        }
    }
}
