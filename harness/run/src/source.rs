//! Where the cluster under test comes from: a runtime in which the harness starts it, or an
//! external cluster, with or without a driver that controls its brokers.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use harness_base::exit::Exit;
use harness_base::threads::block_on;
use harness_cluster::artifacts::{self, Artifacts, Executable, Wanted};
use harness_cluster::runtime::docker::ComposeDriver;
use harness_cluster::runtime::driver::{Driver, FileDriver};
use harness_cluster::runtime::{self, RuntimeChoice, RuntimeKind};
use harness_cluster::target::Target;
use nemesis::FaultKind;

use crate::config::Config;
use crate::locks::Locks;

pub(crate) enum ClusterSource {
    Managed(ManagedRuntime),
    Driver(OpenDriver),
    Bootstrap(String),
}

/// The directory of the fault journals and topic claims of the runs in `out`.
#[must_use]
pub fn journal_dir(out: &Path) -> PathBuf {
    out.join(".journal")
}

/// Removes what killed runs left behind.
fn heal_killed_runs(out: &Path) -> anyhow::Result<()> {
    for line in block_on(runtime::heal(&journal_dir(out), false))??.removed {
        notice!("left by a killed run, removed: {line}");
    }
    Ok(())
}

impl ClusterSource {
    /// See [`ManagedRuntime::select`].
    pub fn of(config: &Config, faults: &[FaultKind]) -> anyhow::Result<Self> {
        let driver = match &config.cluster.open_driver {
            Some(driver) => Some(driver.clone()),
            None => OpenDriver::open(config, true).map_err(|(_, why)| anyhow!(why))?,
        };
        Ok(match (driver, &config.cluster.bootstrap) {
            (Some(driver), _) => {
                heal_killed_runs(&config.out)?;
                Self::Driver(driver)
            }
            (None, Some(bootstrap)) => Self::Bootstrap(bootstrap.clone()),
            (None, None) => Self::Managed(ManagedRuntime::select(config, faults)?),
        })
    }

    pub fn runtime_name(&self) -> &'static str {
        match self {
            Self::Managed(managed) => managed.kind.name(),
            _ => RuntimeKind::External.name(),
        }
    }

    /// The program of the reference broker, if that is under test.
    pub fn broker(&self) -> Option<&Artifacts> {
        let Self::Managed(managed) = self else {
            return None;
        };
        Some(&managed.artifacts).filter(|it| it.choice != artifacts::Choice::Other)
    }

    /// Whether every broker can be killed and started again.
    pub fn can_restart(&self) -> bool {
        match self {
            Self::Managed(_) => true,
            Self::Driver(it) => it.driver.offers(FaultKind::Kill) && it.driver.reaches_brokers(),
            Self::Bootstrap(_) => false,
        }
    }
}

/// A runtime in which the harness can start a cluster on this machine.
#[non_exhaustive]
pub struct ManagedRuntime {
    /// Which runtime.
    pub kind: RuntimeKind,
    /// Why it was chosen.
    pub why: String,
    /// The programs that its nodes run.
    pub artifacts: Artifacts,
}

impl ManagedRuntime {
    /// Chooses a runtime that offers `faults`, and enters its namespaces if it has any. That
    /// executes this program again, so call it while there is only one thread.
    pub fn select(config: &Config, faults: &[FaultKind]) -> anyhow::Result<Self> {
        let cluster = &config.cluster;
        let choice = match (cluster.target, cluster.runtime.kind()) {
            (Target::Kafka, _) => RuntimeChoice::Only(RuntimeKind::Docker),
            (_, None | Some(RuntimeKind::External)) => RuntimeChoice::Auto,
            (_, Some(kind)) => RuntimeChoice::Only(kind),
        };
        heal_killed_runs(&config.out)?;
        let selected = block_on(runtime::select_for(choice, faults))??;
        let (kind, name, why) = (selected.kind, selected.kind.name(), &selected.why);
        if config.keep && !kind.can_keep() {
            bail!("--keep needs Docker: {name} ends with the harness ({why})");
        }
        let missing = |fault: &&FaultKind| fault.fidelity(kind.platform()).is_none();
        if let Some(fault) = faults.iter().find(missing) {
            bail!(
                "--nemesis {fault} is not possible in {name} ({why}); `harness list nemeses` says \
                 what is, or give --runtime {name} and --nemesis all"
            );
        }
        let harness = Executable::this().context("the harness does not find its own program")?;
        let wanted = Wanted {
            named: cluster.broker_binary.as_deref(),
            seeded_bugs: cluster.seeded_bug.is_some(),
        };
        let artifacts = match cluster.target {
            Target::Broker => artifacts::find(&harness, wanted)?,
            Target::Kafka => Artifacts::of_agent_alone(&harness),
        };
        runtime::enter(&selected, &artifacts)?;
        let why = selected.why;
        Ok(Self {
            kind,
            why,
            artifacts,
        })
    }
}

/// The driver of `--driver` or `--compose`, which has found its brokers.
#[derive(Clone)]
#[non_exhaustive]
pub struct OpenDriver {
    /// Controls the brokers.
    pub driver: Arc<dyn Driver>,
    /// The number of brokers.
    pub brokers: u32,
    _locks: Arc<Locks>,
}

impl std::fmt::Debug for OpenDriver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.driver.name())
    }
}

impl OpenDriver {
    /// Opens the configured driver, if there is one. With `lock`, no other run can use its cluster
    /// until the last clone is dropped. An error comes with the exit code that it calls for.
    pub fn open(config: &Config, lock: bool) -> Result<Option<Self>, (Exit, String)> {
        let (cluster, mut locks) = (&config.cluster, Locks::default());
        let in_use = |why| (Exit::Usage, why);
        let connector = config.clients.access.connector.as_deref();
        let driver: Arc<dyn Driver> = match (&cluster.driver, &cluster.compose) {
            (None, None) => return Ok(None),
            (Some(path), _) => {
                Arc::new(FileDriver::read(path).map_err(|why| (Exit::BadInput, why.to_string()))?)
            }
            (None, Some(path)) => {
                if lock {
                    locks.project(path).map_err(in_use)?;
                }
                let found = block_on(ComposeDriver::find_secured(path, connector));
                let found = found.map_err(|error| (Exit::Internal, error.to_string()))?;
                Arc::new(found.map_err(|why| (Exit::Infrastructure, why.to_string()))?)
            }
        };
        let nodes = block_on(driver.nodes()).and_then(|nodes| nodes.map_err(anyhow::Error::msg));
        let nodes = nodes.context(driver.name());
        let nodes = nodes.map_err(|error| (Exit::Infrastructure, format!("{error:#}")))?;
        for node in nodes.iter().filter(|_| lock) {
            locks.broker(&node.address).map_err(in_use)?;
        }
        Ok(Some(Self {
            driver,
            brokers: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            _locks: Arc::new(locks),
        }))
    }
}
