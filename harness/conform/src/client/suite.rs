//! What all cases of a run share: the cluster, and what earlier cases have shown about it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use harness_kafka::kafka::Brokers;
use harness_kafka::secure::claim::Names;
use kafka_protocol::messages::ApiKey;
use tokio::sync::{Mutex, Semaphore};

use super::problem::{Outcome, Problem};
use super::{RESPONSE_WITHIN, Topic};

/// A broker on an object store may create one topic after another, and take a second for each.
const CONCURRENT_CREATIONS: usize = 4;

type Claim = Box<dyn Fn(&Names) -> anyhow::Result<()>>;

/// The cluster under test.
pub struct Cluster {
    pub(super) brokers: Arc<Brokers>,
    pub(super) bootstrap: String,
    pub(super) replication_factor: Cell<i16>,
    pub(super) stem: String,
    pub(super) claim: Claim,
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
            brokers,
            bootstrap,
            replication_factor: replication_factor.into(),
            stem,
            claim,
        }
    }
}

/// A topic that the first case to need it creates, and that no case changes.
pub(super) type Fixture = Mutex<Option<Outcome<Topic>>>;

pub struct Suite {
    pub(super) cluster: Cluster,
    advertised: BTreeMap<i16, RangeInclusive<i16>>,
    pub(super) names: Cell<u32>,
    pub(super) empty_topic: Fixture,
    pub(super) sample_topic: Fixture,
    pub(super) creations: Semaphore,
    /// The bootstrap broker did not respond to the last probe.
    pub is_down: Cell<bool>,
    /// The API keys and versions that other cases do without, if they can.
    pub avoided: RefCell<BTreeSet<(i16, i16)>>,
    /// By key, the APIs that work in no version, with the case that shows it.
    pub broken: RefCell<BTreeMap<i16, String>>,
    /// By a problem's signature, the first case that failed on it.
    pub failures: RefCell<BTreeMap<String, String>>,
}

impl Suite {
    pub async fn connect(cluster: Cluster) -> anyhow::Result<Rc<Self>> {
        let conn = cluster
            .brokers
            .open(&cluster.bootstrap, RESPONSE_WITHIN)
            .await?;
        let keys = ApiKey::iter().map(|it| it as i16);
        Ok(Rc::new(Self {
            advertised: keys
                .filter_map(|key| Some((key, conn.advertised(key)?)))
                .collect(),
            cluster,
            names: Cell::default(),
            empty_topic: Fixture::default(),
            sample_topic: Fixture::default(),
            creations: Semaphore::new(CONCURRENT_CREATIONS),
            is_down: Cell::default(),
            avoided: RefCell::default(),
            broken: RefCell::default(),
            failures: RefCell::default(),
        }))
    }

    pub fn advertised(&self, api: ApiKey) -> Option<RangeInclusive<i16>> {
        self.advertised.get(&(api as i16)).cloned()
    }

    /// Whether the problem is with a version that is known to fail, and another one remains.
    pub fn can_avoid(&self, problem: &Problem) -> bool {
        problem.api.is_some_and(|api| {
            let is_avoided = |version| self.avoided.borrow().contains(&(api as i16, version));
            is_avoided(problem.version)
                && !self.advertised(api).into_iter().flatten().all(is_avoided)
        })
    }

    pub async fn probe(&self) {
        let Cluster {
            brokers, bootstrap, ..
        } = &self.cluster;
        self.is_down
            .set(brokers.open(bootstrap, RESPONSE_WITHIN).await.is_err());
    }

    /// A broker need not keep its topics when it restarts.
    pub async fn forget_fixtures(&self) {
        for fixture in [&self.empty_topic, &self.sample_topic] {
            fixture.lock().await.take();
        }
    }
}
