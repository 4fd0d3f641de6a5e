//! The frozen executor, which runs the current one, and what it reports.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::Instant;

use super::types::{Fault, Schedule};
use super::{ConversionError, by_value, released, transcode};
use crate::{Chain, ClientControl, Cluster, Journal, NemesisError, NodeId, Roles, StepKind};

/// The frozen form of [`crate::Step`].
#[derive(Clone, Debug)]
pub struct Step {
    pub fault: Fault,
    pub kind: StepKind,
    pub targets: Vec<NodeId>,
    pub value: Value,
}

/// The frozen form of [`crate::Observer`].
pub trait Observer: Send + Sync {
    /// Called after each step. It must not block.
    fn step(&self, step: &Step);
}

/// The frozen form of [`crate::executor::ExecutedFault`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ExecutedFault {
    #[serde(flatten)]
    pub fault: Fault,
    pub targets: Vec<NodeId>,
    pub asked_ms: Option<u64>,
    pub effective_ms: Option<u64>,
    pub healed_ms: Option<u64>,
    pub verified_ms: Option<u64>,
    pub skipped: Option<String>,
    pub measured: Value,
}

/// The frozen form of [`crate::Execution`].
#[derive(Debug)]
pub struct Execution {
    pub faults: Vec<ExecutedFault>,
    pub error: Option<NemesisError>,
}

/// The frozen form of [`crate::Executor`].
#[derive(Clone)]
pub struct Executor {
    pub cluster: Arc<dyn Cluster>,
    pub roles: Arc<dyn Roles>,
    pub clients: Option<Arc<dyn ClientControl>>,
    pub observer: Arc<dyn Observer>,
    pub journal: Arc<Journal>,
}

impl Executor {
    /// See [`crate::Executor::run`].
    pub async fn run(
        &self,
        schedule: &Schedule,
        start: Instant,
        stop: watch::Receiver<bool>,
    ) -> Execution {
        self.run_chains(schedule, &[], start, stop, false).await
    }

    /// See [`crate::Executor::run_foreign`].
    pub async fn run_foreign(
        &self,
        schedule: &Schedule,
        start: Instant,
        stop: watch::Receiver<bool>,
    ) -> Execution {
        self.run_chains(schedule, &[], start, stop, true).await
    }

    /// See [`crate::Executor::run_chains`].
    pub async fn run_chains(
        &self,
        schedule: &Schedule,
        chains: &[Chain],
        start: Instant,
        stop: watch::Receiver<bool>,
        foreign: bool,
    ) -> Execution {
        let Self {
            cluster,
            roles,
            clients,
            observer,
            journal,
        } = self.clone();
        let observer = Arc::new(FrozenObserver(observer));
        let mut executor = crate::Executor::new(cluster, roles, observer, journal);
        executor.clients = clients;
        let schedule = schedule.into();
        released(
            executor
                .run_chains(&schedule, chains, start, stop, foreign)
                .await,
        )
    }
}

/// It is private, because it must see only the steps of a frozen schedule.
struct FrozenObserver(Arc<dyn Observer>);

impl crate::Observer for FrozenObserver {
    fn step(&self, step: &crate::Step) {
        self.0.step(&released(step));
    }
}

impl ExecutedFault {
    /// See [`crate::executor::ExecutedFault::unavailable`].
    #[must_use]
    pub fn unavailable(&self) -> Option<NodeId> {
        crate::executor::ExecutedFault::from(self).unavailable()
    }
}

impl From<&Step> for crate::Step {
    fn from(frozen: &Step) -> Self {
        let Step {
            fault,
            kind,
            targets,
            value,
        } = frozen.clone();
        Self::new(fault.into(), kind, targets, value)
    }
}

impl TryFrom<&crate::Step> for Step {
    type Error = ConversionError;

    fn try_from(current: &crate::Step) -> Result<Self, Self::Error> {
        Ok(Self {
            fault: Fault::try_from(&current.fault)?,
            kind: current.kind,
            targets: current.targets.clone(),
            value: current.value.clone(),
        })
    }
}

impl From<&ExecutedFault> for crate::executor::ExecutedFault {
    fn from(frozen: &ExecutedFault) -> Self {
        transcode(frozen).expect("stored runs stay readable")
    }
}

impl TryFrom<&crate::executor::ExecutedFault> for ExecutedFault {
    type Error = ConversionError;

    fn try_from(current: &crate::executor::ExecutedFault) -> Result<Self, Self::Error> {
        Fault::try_from(&current.fault)?;
        transcode(current).map_err(|_| ConversionError::of(current))
    }
}

by_value!(
    Step = crate::Step,
    ExecutedFault = crate::executor::ExecutedFault
);

impl From<Execution> for crate::Execution {
    fn from(frozen: Execution) -> Self {
        let mut current = Self::default();
        current.faults.extend(frozen.faults.iter().map(Into::into));
        current.error = frozen.error;
        current
    }
}

impl TryFrom<crate::Execution> for Execution {
    type Error = ConversionError;

    fn try_from(current: crate::Execution) -> Result<Self, Self::Error> {
        let faults = current.faults.iter().map(ExecutedFault::try_from);
        Ok(Self {
            faults: faults.collect::<Result<_, _>>()?,
            error: current.error,
        })
    }
}
