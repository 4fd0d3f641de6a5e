//! The cluster under test: one of our own in some runtime, or somebody else's.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nemesis::{Journal, NodeId, NodeState};
use tokio::time::Instant;

use crate::args::{ClientArgs, DurabilityName, RunArgs, Target};
use crate::run::entrance::Entrance;
use crate::run::housekeeping::journal_dir;
use harness_base::folder::Folder;
use harness_cluster::artifacts::Artifacts;
use harness_cluster::runtime::driver::{self, Driven, Driver};
use harness_cluster::runtime::{self, ClusterSpec, Program, Runtime, RuntimeKind};
use harness_kafka::kafka::{Brokers, ClusterView, RequestError};
use harness_kafka::secure::admission;
use harness_kafka::secure::claim::Claim;

/// The cluster comes up within this time, or never.
pub const UP_WITHIN: Duration = Duration::from_secs(120);
/// A broker that is coming up knows its users by then.
const ADMITS_WITHIN: Duration = Duration::from_secs(10);
/// A broker that is listed in Metadata can be reached at its advertised address within this time.
const ADVERTISED_WITHIN: Duration = Duration::from_secs(5);
/// An external cluster that names no controller for so long has none that it would name.
const CONTROLLER_WITHIN: Duration = Duration::from_secs(10);
pub(super) const WITHIN: Duration = Duration::from_secs(2);
const AGAIN: Duration = Duration::from_millis(100);
/// WAL files are this small, so that rolls and reads from disk happen in every run.
const WAL_ROLL_BYTES: u64 = 8 << 20;
/// A follower that is cut off leaves the in-sync replicas within a fault, not after it: what is
/// acknowledged then rests on the fewest copies that the promise allows.
pub const LAG_MAX_MS: u64 = 2_000;

/// Why a cluster is not ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    #[error(transparent)]
    Denied(#[from] RequestError),
    #[error("the cluster did not come up: {what}; the brokers' logs are in the run's folder")]
    Late {
        /// The first broker that did not respond.
        silent: Option<u32>,
        what: String,
    },
}

/// A cluster that is up.
pub struct Site {
    /// Who can kill and cut; nobody in somebody else's cluster.
    pub runtime: Option<Arc<dyn Runtime>>,
    /// Each broker, to ask it as its clients do.
    pub brokers: Arc<Brokers>,
    /// The same, past whoever makes them odd: the nemesis has to hit.
    pub direct: Arc<Brokers>,
    /// `bootstrap.servers`: those of the proxy, where the cluster is secured.
    pub bootstrap: String,
    /// Where each broker's `/metrics` are.
    pub admin: Vec<(i32, String)>,
    /// Who works the processes, where they are somebody else's.
    pub driven: Option<Arc<Driven>>,
    /// How clients get in.
    pub entrance: Entrance,
    /// What is made there, where the cluster is somebody else's.
    pub claim: Option<Claim>,
}

impl Site {
    /// Brings up a cluster of our own.
    ///
    /// # Errors
    /// Where the runtime cannot; nothing is left then.
    pub async fn own(
        kind: RuntimeKind,
        artifacts: &Artifacts,
        args: &RunArgs,
        seed: u64,
        spec: ClusterSpec,
    ) -> anyhow::Result<Self> {
        let spec = ClusterSpec {
            broker_args: broker_args(args, seed),
            ..spec
        };
        Self::start(kind, artifacts, &spec, &args.clients).await
    }

    /// Brings up the cluster of that specification.
    ///
    /// # Errors
    /// Where the runtime cannot; nothing is left then.
    pub async fn start(
        kind: RuntimeKind,
        artifacts: &Artifacts,
        spec: &ClusterSpec,
        clients: &ClientArgs,
    ) -> anyhow::Result<Self> {
        let spec = &mut spec.clone();
        let entrance = Entrance::to_ours(spec, clients)?;
        let runtime = runtime::up(kind, spec, artifacts).await?;
        let site = Self::around(runtime.clone(), spec.program, entrance);
        let site = site.and_then(|site| match spec.odd {
            Some(_) => site.asked_as_by_clients(runtime.as_ref()),
            None => Ok(site),
        });
        match site {
            Ok(site) => Ok(site),
            Err(error) => {
                runtime.down().await?;
                Err(error)
            }
        }
    }

    fn around(
        runtime: Arc<dyn Runtime>,
        program: Program,
        entrance: Entrance,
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
        let brokers = Arc::new(Brokers::new(addresses).secured(entrance.access.connector.clone()));
        Ok(Self {
            direct: brokers.clone(),
            brokers,
            bootstrap: runtime.bootstrap(),
            admin,
            runtime: Some(runtime),
            driven: None,
            entrance,
            claim: None,
        })
    }

    /// Brokers that are odd are so to everybody.
    fn asked_as_by_clients(self, runtime: &dyn Runtime) -> anyhow::Result<Self> {
        let address = |id: i32| {
            let node = NodeId(u32::try_from(id).context("a broker without a node")?);
            anyhow::Ok((id, runtime.client_address(node)?.to_string()))
        };
        let addresses: anyhow::Result<Vec<_>> =
            self.brokers.ids().into_iter().map(address).collect();
        Ok(Self {
            brokers: Arc::new(Brokers::new(addresses?)),
            ..self
        })
    }

    /// Takes hold of somebody else's cluster, and of its processes.
    ///
    /// # Errors
    /// Where a broker does not answer, or is not the one that the driver says.
    pub async fn driven(
        driver: Arc<dyn Driver>,
        run_id: String,
        folder: &Folder,
        journal: &Journal,
        args: &RunArgs,
    ) -> anyhow::Result<Self> {
        let access = &args.clients.access;
        let nodes = driver.nodes().await.map_err(anyhow::Error::msg)?;
        let addresses: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
        admission::check(&addresses, access.connector.as_deref()).await?;
        let driven = driver::up_secured(driver, run_id, folder.path(), journal, access).await?;
        driven.allow_for_a_start(args.recovery_limit);
        let entering = async {
            let named = driven.bootstrap();
            let (entrance, bootstrap) = Entrance::to_theirs(&named, access).await?;
            let mut site = Self {
                driven: Some(driven.clone()),
                bootstrap,
                ..Self::around(driven.clone(), Program::Kafka, entrance)?
            };
            if access.connector.is_some() {
                // By their names, which are in their certificates.
                let by_name = site
                    .brokers
                    .ids()
                    .into_iter()
                    .zip(named.split(',').map(str::to_owned));
                site.brokers = Arc::new(Brokers::new(by_name).secured(access.connector.clone()));
                site.direct = site.brokers.clone();
            }
            site.check_ids(&named).await?;
            site.claimed(&named, &args.clients, &args.out).await
        };
        let site = entering.await;
        if site.is_err() {
            driven.down().await?;
        }
        site
    }

    /// From that time on, a broker that turns our clients away is not waited for.
    async fn admitted_by(&self, time: Instant) -> Result<(), RequestError> {
        if Instant::now() >= time {
            let addresses: Vec<&str> = self.direct.addresses().map(|(_, at)| at).collect();
            admission::check(&addresses, self.entrance.access.connector.as_deref()).await?;
        }
        Ok(())
    }

    /// Removes what killed runs left on this cluster, and begins the list of what this one makes.
    async fn claimed(
        mut self,
        named: &str,
        clients: &ClientArgs,
        out: &Path,
    ) -> anyhow::Result<Self> {
        let dir = journal_dir(out);
        let mut abandoned = Claim::abandoned(&dir);
        abandoned.retain(|claim| claim.bootstrap() == named);
        for claim in abandoned {
            match claim.remove(&self.brokers).await {
                Ok(what) => to_stderr!("left by a killed run, removed: {what}"),
                Err(left) => to_stderr!("{left:#}"),
            }
        }
        let claim = Claim::open(&dir, &clients.prefix, named, clients.access.source.clone());
        self.claim = Some(claim.with_context(|| format!("{} cannot be written", dir.display()))?);
        Ok(self)
    }

    /// That brokers are where the driver says, by what they themselves say: a fault must not hit
    /// another one than it is told to.
    async fn check_ids(&self, named: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + UP_WITHIN;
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
            self.admitted_by(deadline - UP_WITHIN + ADMITS_WITHIN)
                .await?;
            if !known.is_subset(&ids) || Instant::now() > deadline {
                bail!(
                    "the driver names brokers {ids:?}, and the cluster has {known:?}; ids in a \
                     driver are those of Kafka's protocol"
                );
            }
            tokio::time::sleep(self.pause()).await;
        }
        let views = self.brokers.views(None, WITHIN).await;
        let told = views.values().flat_map(|view| &view.brokers);
        let ours: Vec<(&str, i32)> = named.split(',').zip(self.brokers.ids()).collect();
        for broker in told {
            let named = ours.iter().find(|(at, _)| *at == broker.address);
            if let Some((at, id)) = named.filter(|(_, id)| *id != broker.id) {
                let is = broker.id;
                bail!("the driver says that broker {id} is at {at}, where broker {is} is");
            }
        }
        // Clients go where brokers say that they are, which a certificate has to fit as well.
        let told = views.values().take(1).flat_map(|view| &view.brokers);
        let told = Vec::from_iter(told.map(|broker| (broker.id, broker.address.as_str())));
        self.check_advertised(&told).await
    }

    /// Checks that clients can reach and enter each broker at the address that it advertises.
    async fn check_advertised(&self, advertised: &[(i32, &str)]) -> anyhow::Result<()> {
        let addresses: Vec<&str> = advertised.iter().map(|(_, at)| *at).collect();
        admission::check(&addresses, self.entrance.access.connector.as_deref()).await?;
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

    /// Between two looks at a cluster that is not ready. Only processes of the reference broker,
    /// the ones with an admin port, are ready so soon that looking more often saves time.
    #[must_use]
    pub fn pause(&self) -> Duration {
        if self.admin.is_empty() {
            AGAIN
        } else {
            AGAIN / 5
        }
    }

    /// Whether the cluster was made for this run.
    #[must_use]
    pub fn is_ours(&self) -> bool {
        let kind = self.runtime.as_ref().map(|runtime| runtime.kind());
        kind.is_some_and(|kind| kind != RuntimeKind::External)
    }

    /// Stores the logs of somebody else's brokers; what cannot be had, in words.
    pub async fn gather_logs(&self) -> Vec<String> {
        match &self.driven {
            Some(driven) => driven.gather_logs().await,
            None => Vec::new(),
        }
    }

    /// Finds somebody else's cluster.
    ///
    /// # Errors
    /// Where none of the addresses answers.
    pub async fn external(named: &str, clients: &ClientArgs, out: &Path) -> anyhow::Result<Self> {
        let connector = &clients.access.connector;
        admission::check(&named.split(',').collect::<Vec<_>>(), connector.as_deref()).await?;
        let brokers = Brokers::discover_secured(named, connector.clone(), WITHIN)
            .await
            .with_context(|| format!("no cluster at --bootstrap {named}"))?;
        let brokers = Arc::new(brokers);
        let (entrance, bootstrap) = Entrance::to_theirs(named, &clients.access).await?;
        let site = Self {
            runtime: None,
            direct: brokers.clone(),
            brokers,
            bootstrap,
            admin: Vec::new(),
            driven: None,
            entrance,
            claim: None,
        };
        site.check_advertised(&Vec::from_iter(site.brokers.addresses()))
            .await?;
        site.claimed(named, clients, out).await
    }

    /// Waits until every broker answers, knows all the others and a controller.
    ///
    /// # Errors
    /// Where that takes too long; the message says what was seen last.
    pub async fn ready(&self, limit: Duration) -> Result<(), NotReady> {
        let all: BTreeSet<i32> = self.brokers.ids().into_iter().collect();
        let began = Instant::now();
        loop {
            let views = self.brokers.views(None, WITHIN).await;
            let known = |view: &ClusterView| BTreeSet::from_iter(view.brokers.iter().map(|b| b.id));
            let optional = self.claim.is_some() && began.elapsed() >= CONTROLLER_WITHIN;
            let lacking = views
                .iter()
                .find(|(_, view)| known(view) != all || (view.controller.is_none() && !optional));
            let silent = self
                .brokers
                .addresses()
                .find(|(id, _)| !views.contains_key(id));
            let seconds = limit.as_secs();
            let what = match (silent, lacking) {
                (None, None) => return Ok(()),
                (Some((id, at)), _) => {
                    format!("broker {id} did not respond at {at} within {seconds} s")
                }
                (None, Some((id, view))) if known(view) == all => {
                    format!("broker {id} knew no controller within {seconds} s")
                }
                (None, Some((id, view))) => format!(
                    "broker {id} listed only brokers {:?} of {all:?} for {seconds} s",
                    known(view)
                ),
            };
            self.admitted_by(began + ADMITS_WITHIN).await?;
            if began.elapsed() > limit {
                let silent = silent.and_then(|(id, _)| u32::try_from(id).ok());
                return Err(NotReady::Late { silent, what });
            }
            tokio::time::sleep(self.pause()).await;
        }
    }

    /// Starts whichever brokers are stopped, and leaves the cluster to the user.
    ///
    /// # Errors
    /// Where a broker does not come up, or the mark that keeps it cannot be written.
    pub async fn keep(&self) -> anyhow::Result<()> {
        let Some(runtime) = &self.runtime else {
            return Ok(());
        };
        runtime.keep()?;
        for node in runtime.nodes() {
            if matches!(runtime.state(node).await?, NodeState::Stopped { .. }) {
                runtime.start(node).await?;
            }
        }
        Ok(self.ready(UP_WITHIN).await?)
    }

    /// Takes the cluster down, if it is ours.
    ///
    /// # Errors
    /// Where something is left.
    pub async fn down(&self) -> anyhow::Result<()> {
        if let Some(runtime) = &self.runtime {
            runtime.down().await?;
        }
        Ok(())
    }
}

/// Settings of every broker of our own cluster.
fn broker_args(args: &RunArgs, seed: u64) -> Vec<String> {
    let mut arguments = match args.target.target {
        Target::Broker => reference_args(args, seed),
        Target::Kafka => kafka_args(args),
    };
    arguments.extend(args.target.broker_settings());
    arguments
}

/// Properties of Apache Kafka.
fn kafka_args(args: &RunArgs) -> Vec<String> {
    let mut properties = vec![format!(
        "min.insync.replicas={}",
        args.min_insync_replicas()
    )];
    properties.extend(kafka_durability(args.durability()).map(str::to_owned));
    properties
}

/// Kafka leaves syncing to the operating system, unless it is to sync after each message.
pub(crate) fn kafka_durability(durability: DurabilityName) -> Option<&'static str> {
    match durability {
        DurabilityName::Fsync => Some("log.flush.interval.messages=1"),
        DurabilityName::Replicated => None,
    }
}

/// Flags of the reference broker.
fn reference_args(args: &RunArgs, seed: u64) -> Vec<String> {
    let durability = match args.durability() {
        DurabilityName::Fsync => "fsync",
        DurabilityName::Replicated => "replicated",
    };
    let settings = [
        ("--wal-roll-bytes", WAL_ROLL_BYTES.to_string()),
        ("--durability", durability.to_owned()),
        (
            "--min-insync-replicas",
            args.min_insync_replicas().to_string(),
        ),
        ("--replica-lag-time-max-ms", LAG_MAX_MS.to_string()),
        ("--seed", seed.to_string()),
    ];
    let mut arguments: Vec<String> = settings
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
    // Members are to read and commit before the first fault.
    let delay = "group-initial-rebalance-delay-ms";
    if args.has_group()
        && args
            .target
            .broker_config
            .iter()
            .all(|(name, _)| name != delay)
    {
        arguments.push(format!("--{delay}=0"));
    }
    if let Some(bug) = args.seeded_bug {
        arguments.extend(["--seeded-bug".to_owned(), bug.name().to_owned()]);
    }
    arguments
}
