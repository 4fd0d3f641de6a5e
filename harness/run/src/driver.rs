//! Opens the driver that controls the brokers of an external cluster.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::limits::Limits;
use harness_base::threads::block_on;
use harness_cluster::artifacts::Executable;
use harness_cluster::runtime::docker::{ComposeDriver, CopyOptions};
use harness_cluster::runtime::driver::pods::{PodDriver, Purpose, Selection};
use harness_cluster::runtime::driver::{Driver, FileDriver};
use harness_kafka::kafka::Brokers;
use harness_kafka::secure::Access;
use nemesis_core::FaultKind;

use crate::locks::Locks;

/// The driver of `--driver`, `--compose` or `--kubernetes`, which has found its brokers.
#[derive(Clone)]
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
    /// Whether every broker can be killed and started again.
    pub fn can_restart(&self) -> bool {
        self.driver.why_not(FaultKind::Kill).is_none() && self.driver.reaches_brokers()
    }

    pub(crate) fn open(
        file: Option<&Path>,
        compose: Option<(&Path, Option<&str>)>,
        access: &Access,
        (lock, copy): (bool, CopyOptions),
        limits: &Limits,
    ) -> Result<Option<Self>, (Exit, String)> {
        let mut locks = Locks::default();
        let in_use = |why| (Exit::Usage, why);
        let driver: Arc<dyn Driver> = match (file, compose) {
            (None, None) => return Ok(None),
            (Some(path), _) => {
                Arc::new(FileDriver::read(path).map_err(|why| (Exit::BadInput, why.to_string()))?)
            }
            (None, Some((path, name))) => {
                if let Err(error) = path.metadata() {
                    let why = format!("--compose {}: {error}", path.display());
                    return Err((Exit::Usage, why));
                }
                if lock {
                    locks.project(path, name).map_err(in_use)?;
                }
                let harness = Executable::this().map_err(|it| (Exit::Internal, it.to_string()))?;
                let connector = access.connector.clone();
                let found = block_on(ComposeDriver::open(
                    (path, name),
                    connector,
                    &harness,
                    copy,
                    limits,
                ));
                let found = found.map_err(|error| (Exit::Internal, error.to_string()))?;
                Arc::new(found.map_err(|why| (Exit::Infrastructure, why.to_string()))?)
            }
        };
        Self::of(driver, locks, lock).map(Some)
    }

    /// Without `lock`, the pods are only looked at.
    pub(crate) fn of_pods(
        mut selection: Selection,
        access: &Access,
        lock: bool,
        limits: &Limits,
    ) -> Result<Self, (Exit, String)> {
        selection.limits = limits.clone();
        if !lock {
            selection.purpose = Purpose::Description;
        }
        let found = block_on(PodDriver::open(selection, access.connector.as_deref()));
        let found = found.map_err(|error| (Exit::Internal, error.to_string()))?;
        let driver = found.map_err(|why| (Exit::Infrastructure, why))?;
        Self::of(Arc::new(driver), Locks::default(), lock)
    }

    fn of(driver: Arc<dyn Driver>, mut locks: Locks, lock: bool) -> Result<Self, (Exit, String)> {
        let in_use = |why| (Exit::Usage, why);
        let nodes = block_on(driver.nodes()).and_then(|nodes| nodes.map_err(anyhow::Error::msg));
        let nodes = nodes.context(driver.name());
        let nodes = nodes.map_err(|error| (Exit::Infrastructure, format!("{error:#}")))?;
        for node in nodes.iter().filter(|_| lock) {
            locks.broker(&node.address).map_err(in_use)?;
        }
        Ok(Self {
            driver,
            brokers: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
            _locks: Arc::new(locks),
        })
    }
}

pub(crate) fn count_brokers(bootstrap: &str, access: &Access, limits: &Limits) -> Option<u32> {
    let limit = limits.response().time();
    let found = Brokers::discover_secured(bootstrap, access.connector.clone(), limit);
    block_on(found).ok()?.ok()?.ids().len().try_into().ok()
}
