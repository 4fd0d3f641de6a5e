//! The cluster under test: either managed by one of the runtimes, or external.

mod access;
mod application_topics;
mod broker_args;
mod existing_topic;
mod leaders;
mod readiness;
mod rights;
mod startup;
mod topic;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use harness_base::history::Proof;
use harness_base::interrupt;
use harness_base::limits::Limits;
use nemesis_core::{Cluster, Journal, Listener, NodeId, NodeState};
use tokio::time::Instant;

use harness_cluster::artifacts::{Artifacts, Choice};
use harness_cluster::runtime::Driverless;
use harness_cluster::runtime::driver::{self, Driven, Driver, DriverRun};
use harness_cluster::runtime::{self, ClusterSpec, Program, Runtime, RuntimeKind};
use harness_cluster::target_file::{TargetCluster, TargetFile};
use harness_kafka::kafka::{Brokers, RequestError};
use harness_kafka::secure::admission;
use harness_kafka::secure::claim::Claim;
use harness_kafka::wire::Addresses;

use crate::config::{ClientConfig, Config, MAX_VERSIONS, without_protocols};
use crate::flags;
use crate::leftovers::{journal_dir, report_leftovers_in};
use crate::source::ManagedRuntime;
pub use access::ClientAccess;
pub use broker_args::durability_args;
pub(crate) use broker_args::{LAG_MAX_MS, broker_args};
pub(crate) use leaders::SeveralLeaders;
pub(crate) use topic::{SettingsRefused, Topic};

/// A broker that is listed in Metadata can be reached at its advertised address within this time.
const ADVERTISED_WITHIN: Duration = Duration::from_secs(5);
const WITHIN: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(100);
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error(transparent)]
    Denied(#[from] RequestError),
    #[error("the cluster did not start: {proof}; the brokers' logs are in the run's folder")]
    Late {
        /// The first broker that did not respond.
        silent: Option<u32>,
        proof: Proof,
    },
    #[error("the run was interrupted while the cluster was starting")]
    Interrupted,
}

/// Adds the response limit to a failure of the set-up, if a request has just exceeded that limit.
pub(crate) fn with_expired_limit(error: anyhow::Error, limits: &Limits) -> anyhow::Error {
    match limits.unanswered_request() {
        Some(expired) => anyhow::anyhow!("{error:#}; a request has exceeded {}", expired.limit()),
        None => error,
    }
}

pub struct Testbed {
    /// Kills brokers and cuts links. `None` for an external cluster without a driver.
    pub runtime: Option<Arc<dyn Runtime>>,
    /// The brokers, at the addresses that clients use.
    pub brokers: Arc<Brokers>,
    /// The brokers, bypassing the `--odd` proxies, so that the nemesis finds the right target.
    pub direct: Arc<Brokers>,
    /// `bootstrap.servers`. For a secured cluster these are the proxy's addresses.
    pub bootstrap: String,
    /// The address of each broker's `/metrics`.
    pub admin: Vec<(i32, String)>,
    /// The driver that controls an external cluster's processes.
    pub driven: Option<Arc<Driven>>,
    pub client_access: ClientAccess,
    /// The topics and groups that the run creates on an external cluster.
    pub claim: Option<Claim>,
    /// The directory of the claim.
    claim_dir: PathBuf,
    /// What request faults act on, for an external cluster without a driver.
    pub(crate) proxied: Option<Arc<dyn Cluster>>,
    /// The cluster of a simulation, which has no runtime.
    pub(crate) simulated: Option<Arc<dyn Cluster>>,
    /// The user has declared that any broker serves any partition.
    pub(crate) is_leaderless: bool,
}

impl Testbed {
    /// A cluster of which only the brokers' addresses are known.
    pub(crate) fn at(brokers: Brokers) -> Self {
        let brokers = Arc::new(brokers);
        Self {
            runtime: None,
            bootstrap: Vec::from_iter(brokers.addresses().map(|(_, at)| at)).join(","),
            direct: brokers.clone(),
            brokers,
            admin: Vec::new(),
            driven: None,
            client_access: ClientAccess::default(),
            claim: None,
            claim_dir: PathBuf::new(),
            proxied: None,
            simulated: None,
            is_leaderless: false,
        }
    }

    /// The limits of the current run.
    pub fn limits(&self) -> &Limits {
        self.brokers.limits()
    }

    /// Starts a managed cluster. On an error it leaves nothing behind.
    pub async fn start(
        managed: &ManagedRuntime,
        spec: &ClusterSpec,
        clients: &ClientConfig,
        limits: &Limits,
    ) -> anyhow::Result<Self> {
        let spec = &mut spec.clone();
        let mut target = match (spec.program, &managed.target) {
            (Program::Kafka, Some(target)) => Some(target.clone()),
            // The benchmark starts Apache Kafka in the runtime of the reference broker.
            (Program::Kafka, None) => Some(TargetCluster::new(TargetFile::kafka()?)),
            _ => None,
        };
        let Artifacts { broker, choice, .. } = &managed.artifacts;
        let named = (*choice == Choice::Named).then(|| broker.path());
        let client_access = ClientAccess::to_managed(spec, target.as_mut(), clients, named)?;
        let runtime =
            runtime::up_in_run(managed.kind, spec, target, &managed.artifacts, limits).await?;
        let testbed = Self::around(runtime.clone(), spec.program, client_access, limits);
        let testbed = testbed.and_then(|testbed| match spec.odd {
            Some(_) => testbed.through_proxies(runtime.as_ref()),
            None => Ok(testbed),
        });
        if testbed.is_err() {
            runtime.down().await?;
        }
        testbed
    }

    fn around(
        runtime: Arc<dyn Runtime>,
        program: Program,
        client_access: ClientAccess,
        limits: &Limits,
    ) -> anyhow::Result<Self> {
        let mut addresses = Vec::new();
        let mut admin = Vec::new();
        for node in runtime.nodes() {
            let id = i32::try_from(node.0).context("more nodes than broker ids")?;
            addresses.push((id, runtime.direct_address(node)?.to_string()));
            // Only the reference broker has such a listener.
            if program == Program::Broker {
                admin.push((id, runtime.admin_address(node)?.to_string()));
            }
        }
        let mut brokers = Brokers::new(addresses)
            .secured(client_access.access.connector.clone())
            .in_run(limits);
        // A driver's ids are checked instead.
        if runtime.kind() != RuntimeKind::External {
            let mut advertised = BTreeMap::new();
            for node in runtime.nodes() {
                let own = runtime
                    .endpoint(node, Listener::Client)
                    .ok()
                    .filter(|_| program == Program::Kafka);
                let all = own
                    .map(Into::into)
                    .into_iter()
                    .chain([runtime.client_address(node)?]);
                advertised.extend(all.map(|it: SocketAddr| (it.to_string(), node.0.cast_signed())));
            }
            brokers = brokers.recognised_by(advertised);
        }
        Ok(Self {
            bootstrap: runtime.bootstrap(),
            admin,
            runtime: Some(runtime),
            client_access,
            ..Self::at(brokers)
        })
    }

    /// Routes the harness's own requests through the `--odd` proxies, like those of clients.
    fn through_proxies(self, runtime: &dyn Runtime) -> anyhow::Result<Self> {
        let address = |id: i32| {
            let node = NodeId(u32::try_from(id).context("a broker without a node")?);
            anyhow::Ok((id, runtime.client_address(node)?.to_string()))
        };
        let addresses: anyhow::Result<Vec<_>> =
            self.brokers.ids().into_iter().map(address).collect();
        Ok(Self {
            brokers: Arc::new(self.brokers.at(addresses?)),
            ..self
        })
    }

    /// Connects to an external cluster and takes control of its processes. Fails if a broker does
    /// not respond, or is not the one that the driver reports.
    pub(crate) async fn driven(
        driver: Arc<dyn Driver>,
        run: &DriverRun,
        journal: &Journal,
        config: &Config,
        limits: &Limits,
    ) -> anyhow::Result<Self> {
        let access = &config.access;
        let nodes = driver.nodes().await.map_err(anyhow::Error::msg)?;
        let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
        admission::check(&addresses, access.connector.as_deref()).await?;
        let driven = driver::up_for(driver.clone(), run, journal, access).await?;
        let entering = async {
            let named = driven.bootstrap();
            let (client_access, bootstrap) = ClientAccess::to_external(&named, access).await?;
            let mut testbed = Self {
                driven: Some(driven.clone()),
                bootstrap,
                ..Self::around(driven.clone(), Program::Kafka, client_access, limits)?
            };
            // Connect by host name: certificates contain the names, and addresses may change.
            let by_name = testbed
                .brokers
                .ids()
                .into_iter()
                .zip(named.split(',').map(str::to_owned));
            let brokers = Brokers::new(by_name).secured(access.connector.clone());
            testbed.brokers = Arc::new(brokers.in_run(limits));
            testbed.direct = testbed.brokers.clone();
            // Such a cluster may list any brokers.
            if !config.is_leaderless() {
                testbed.check_ids(&named).await?;
            }
            if run.kinds.iter().any(|kind| kind.is_of_the_wire())
                || config.workload.asks_for_proxy()
                || config.get(&MAX_VERSIONS).is_some()
            {
                driven.use_proxies(testbed.proxy_clients(&named).await?);
            }
            // The topics of a disposable cluster go with its data, and so must their claim.
            let data = driver.is_disposable().then(|| run.dir.join("data"));
            let out = &data.unwrap_or(config.get(&flags::OUT));
            testbed.claimed(&named, &config.clients(), out).await
        };
        let testbed = entering.await;
        if testbed.is_err() {
            driven.down().await?;
        }
        testbed
    }

    /// Removes what killed runs left on this cluster, and opens this run's claim.
    async fn claimed(
        mut self,
        named: &str,
        clients: &ClientConfig,
        out: &Path,
    ) -> anyhow::Result<Self> {
        report_leftovers_in(out);
        let dir = journal_dir(out);
        let mut abandoned = Claim::abandoned(&dir);
        abandoned.retain(|claim| claim.bootstrap() == named);
        let spared = clients.spared_topic.as_deref();
        abandoned.retain(|claim| !spared.is_some_and(|it| it.starts_with(claim.stem())));
        for claim in abandoned {
            match claim.remove(&self.brokers).await {
                Ok(what) => notice!("removed what a killed run left behind: {what}"),
                Err(left) => warning!(LeftBehind, "{left:#}"),
            }
        }
        self.claim_dir = dir;
        self.open_claim(named, clients)?;
        Ok(self)
    }

    fn open_claim(&mut self, named: &str, clients: &ClientConfig) -> anyhow::Result<()> {
        let dir = &self.claim_dir;
        let claim = Claim::open(dir, &clients.prefix, named, clients.access.source.clone());
        self.claim = Some(claim.with_context(|| format!("{} cannot be written", dir.display()))?);
        Ok(())
    }

    /// Gives the next run on an external cluster names of its own.
    pub(crate) fn renew_claim(&mut self, clients: &ClientConfig) -> anyhow::Result<()> {
        match self.claim.take() {
            Some(old) => {
                old.give_up_if_unused();
                self.open_claim(old.bootstrap(), clients)
            }
            None => Ok(()),
        }
    }

    /// Checks the driver's broker ids and addresses against the cluster's metadata, so that a fault
    /// cannot hit the wrong broker.
    async fn check_ids(&self, named: &str) -> anyhow::Result<()> {
        let wait = self.limits().start().wait(&interrupt::is_interrupted);
        let ids: BTreeSet<i32> = self.brokers.ids().into_iter().collect();
        loop {
            let views = self.brokers.views(None, WITHIN).await;
            let known: BTreeSet<i32> = views
                .values()
                .flat_map(|view| &view.brokers)
                .map(|broker| broker.id)
                .collect();
            if known == ids {
                break;
            }
            self.check_admission(&wait).await?;
            let mismatch = format!(
                "the driver lists brokers {ids:?}, but the cluster has {known:?}; a driver must \
                 use the brokers' Kafka ids, unless the cluster is --leaderless"
            );
            anyhow::ensure!(known.is_subset(&ids), mismatch);
            wait.check(mismatch)?;
            tokio::time::sleep(self.pause()).await;
        }
        let views = self.brokers.views(None, WITHIN).await;
        let shared = views.values().flat_map(|view| &view.brokers);
        let ours: Vec<(&str, i32)> = named.split(',').zip(self.brokers.ids()).collect();
        for broker in shared {
            let named = ours.iter().find(|(at, _)| *at == broker.address);
            if let Some((at, id)) = named.filter(|(_, id)| *id != broker.id) {
                let is = broker.id;
                bail!("the driver says that broker {id} is at {at}, but that is broker {is}");
            }
        }
        // Clients connect to the advertised addresses, so the certificates must match those too.
        let shared = views.values().take(1).flat_map(|view| &view.brokers);
        let shared = Vec::from_iter(shared.map(|broker| (broker.id, broker.address.as_str())));
        self.check_advertised(&shared).await
    }

    /// Checks that clients can connect and authenticate at each broker's advertised address.
    async fn check_advertised(&self, advertised: &[(i32, &str)]) -> anyhow::Result<()> {
        let addresses: Vec<&str> = advertised.iter().map(|(_, at)| *at).collect();
        admission::check(&addresses, self.client_access.access.connector.as_deref()).await?;
        let deadline = Instant::now() + ADVERTISED_WITHIN;
        let reached = advertised.iter().map(|(id, address)| async move {
            loop {
                match self.brokers.open(address, WITHIN).await {
                    Err(RequestError::Unreachable { why, .. }) if Instant::now() >= deadline => {
                        bail!(
                            "broker {id} advertises {address}, which cannot be reached from here: \
                         {why}; set its advertised.listeners to an address that clients can reach"
                        )
                    }
                    Err(RequestError::Unreachable { .. }) => tokio::time::sleep(AGAIN).await,
                    Ok(_) | Err(_) => return Ok(()),
                }
            }
        });
        futures_util::future::try_join_all(reached).await.map(drop)
    }

    /// The polling interval for a cluster that is not ready. Only reference brokers, which have an
    /// admin port, start fast enough for a shorter interval to save time.
    pub fn pause(&self) -> Duration {
        if self.admin.is_empty() {
            AGAIN
        } else {
            AGAIN / 5
        }
    }

    /// Discovers an external cluster. Fails if none of the addresses responds.
    /// With `proxied`, clients go through the proxies for request faults.
    pub async fn external(
        named: &str,
        clients: &ClientConfig,
        out: &Path,
        proxied: bool,
        limits: &Limits,
    ) -> anyhow::Result<Self> {
        let (named, connector) = (&without_protocols(named), &clients.access.connector);
        admission::check(&named.split(',').collect::<Vec<_>>(), connector.as_deref()).await?;
        let brokers = Brokers::discover_in_run(named, connector.clone(), WITHIN, limits)
            .await
            .with_context(|| format!("no cluster at --bootstrap {named}"))?;
        let (client_access, bootstrap) = ClientAccess::to_external(named, &clients.access).await?;
        let mut testbed = Self {
            bootstrap,
            client_access,
            ..Self::at(brokers)
        };
        testbed
            .check_advertised(&Vec::from_iter(testbed.brokers.addresses()))
            .await?;
        if proxied {
            let proxies = testbed.proxy_clients(named).await?;
            testbed.proxied = Some(Arc::new(Driverless::proxied(
                testbed.brokers.clone(),
                proxies,
            )));
        }
        testbed.claimed(named, clients, out).await
    }

    /// Makes the clients of an external cluster go through Kafka proxies, and returns those.
    async fn proxy_clients(&mut self, named: &str) -> anyhow::Result<Arc<Addresses>> {
        let proxies = self
            .client_access
            .proxies(named, &mut self.bootstrap)
            .await?;
        // A broker gets its proxy when a response first names it.
        let discovered =
            Brokers::discover_in_run(&self.bootstrap, None, ADVERTISED_WITHIN, self.limits()).await;
        discovered.context("the cluster does not respond through the Kafka proxy")?;
        Ok(proxies)
    }

    /// Marks the cluster as kept for the user, and starts any stopped brokers.
    pub(crate) async fn keep(&self) -> anyhow::Result<()> {
        let Some(runtime) = &self.runtime else {
            return Ok(());
        };
        runtime.detach().await?;
        runtime.keep()?;
        self.start_stopped().await?;
        if let Some(driven) = &self.driven {
            driven.tear_down().await?;
        }
        Ok(())
    }

    /// Starts the brokers that the audit has stopped, and waits until all serve clients.
    pub(crate) async fn start_stopped(&self) -> anyhow::Result<()> {
        let Some(runtime) = &self.runtime else {
            return Ok(());
        };
        for node in runtime.nodes() {
            if matches!(runtime.state(node).await?, NodeState::Stopped { .. }) {
                runtime.start(node).await?;
            }
        }
        self.restarted().await?;
        Ok(())
    }

    /// Tears down a managed cluster. Fails if anything is left behind.
    pub async fn down(&self) -> anyhow::Result<()> {
        if let Some(runtime) = &self.runtime {
            runtime.down().await?;
        }
        Ok(())
    }
}
