//! `circumstances.json`: what a run on a reused cluster had besides its flags and its schedule.

use std::path::Path;
use std::time::Duration;

use harness_base::flag::Scope;
use harness_options::{RunOptions, repeat};
use harness_run::ClusterUse;
use serde::{Deserialize, Serialize};

/// A warm-up lasts as long as the cluster had been up, but no longer than this.
const LONGEST_WARM_UP: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Circumstances {
    schema: u32,
    pub cluster: ClusterUse,
    /// All workloads that shared the faults. The faults were aimed at the topic of the first.
    pub workloads: Vec<Workload>,
    /// Which of them this run is, counted from 0.
    pub position: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Workload {
    pub seed: u64,
    /// Its flags without those of the cluster, and without secrets.
    pub flags: Vec<String>,
}

impl Workload {
    pub fn of(args: &RunOptions, seed: u64) -> Self {
        let mut settings = repeat::lasting(args);
        settings.retain(|setting| setting.flag.scope != Scope::Cluster);
        Self {
            seed,
            flags: settings.words(),
        }
    }
}

impl Circumstances {
    pub const FILE: &str = "circumstances.json";

    pub fn new(cluster: ClusterUse, workloads: Vec<Workload>, position: usize) -> Self {
        Self {
            schema: 1,
            cluster,
            workloads,
            position,
        }
    }

    /// `None` if the run had a cluster of its own, or is from a release that did not store them.
    pub fn read(run: &Path) -> anyhow::Result<Option<Self>> {
        let path = run.join(Self::FILE);
        let Some(stored) = checker_report::stored::json::<Self>(&path)? else {
            return Ok(None);
        };
        let unusable = || format!("{} is unusable; remove it to do without it", path.display());
        if stored.position >= stored.workloads.len() {
            let why = anyhow::anyhow!("there is no workload at `position` {}", stored.position);
            return Err(why.context(unusable()));
        }
        Ok(Some(stored))
    }

    /// How long clients use a new cluster before the run is repeated; `None` if it was new then.
    pub(crate) fn warm_up(&self) -> Option<Duration> {
        let age = Duration::from_secs(self.cluster.age_seconds.max(1));
        (self.cluster.earlier_runs > 0).then_some(age.min(LONGEST_WARM_UP))
    }
}
