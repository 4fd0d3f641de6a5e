//! What a worker tells its launcher. Both are of one release.

use checker_report::digest::Digest;
use harness_run::results::stored::Suspicion;
use nemesis_core::FaultKind;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::counts::Counts;
use crate::hunt::Clients;
use crate::investigation::ShrinkFile;
use crate::ledger::Ledger;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Report {
    /// The cluster is up, and these faults may be drawn.
    Began {
        first_seed: u64,
        kinds: Vec<FaultKind>,
        #[serde(default)]
        required_kinds: Vec<FaultKind>,
    },
    Plan(Box<PlanReport>),
    Shrunk(Box<ShrunkReport>),
    NotShrunk {
        folder: String,
        why: String,
    },
    Ended(Box<EndReport>),
}

/// The runs of one plan.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct PlanReport {
    /// `None` for the conformance cases and the calibration, which every worker runs.
    pub seed: Option<u64>,
    pub runs: Vec<RunReport>,
    pub(super) counts: Counts,
    /// The setup that all runs share. Only a worker's first runs carry it.
    pub(super) setup: Option<Json>,
    pub(super) unix_ms: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RunReport {
    /// Its command needs no folder.
    pub digest: Digest,
    pub(super) is_slight: bool,
    pub(super) stored: Option<StoredRun>,
}

/// A run that the worker has kept, in case the launcher has none like it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct StoredRun {
    /// The name of its folder.
    pub folder: String,
    pub replay: String,
    pub suspicions: Vec<Suspicion>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ShrunkReport {
    pub folder: String,
    pub file: ShrinkFile,
    pub headline: Option<String>,
    /// If so, another worker should continue.
    pub was_interrupted: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndReport {
    /// Why the worker gave up.
    pub error: Option<String>,
    pub(super) unix_ms: u64,
    pub(super) clients: Clients,
    pub(super) conformance: Option<String>,
    pub(super) has_missed_cases: bool,
    /// What this worker has added to the ledger.
    pub(super) ledger: Ledger,
}

impl Report {
    /// The names of the folders that the worker has written for it.
    pub fn folders(&self) -> Vec<String> {
        match self {
            Self::Plan(plan) => {
                let stored = plan.runs.iter().filter_map(|run| run.stored.as_ref());
                stored.map(|stored| stored.folder.clone()).collect()
            }
            Self::Shrunk(shrunk) => vec![shrunk.folder.clone()],
            _ => Vec::new(),
        }
    }

    /// The command lines in it, which name the worker's files.
    pub fn commands_mut(&mut self) -> Vec<&mut String> {
        let mut commands = Vec::new();
        match self {
            Self::Plan(plan) => {
                for run in &mut plan.runs {
                    commands.push(&mut run.digest.command);
                    commands.extend(run.stored.as_mut().map(|stored| &mut stored.replay));
                }
                let setup = plan.setup.as_mut();
                let of_hunt = setup.and_then(|setup| setup.pointer_mut("/settings/hunt"));
                if let Some(Json::String(command)) = of_hunt {
                    commands.push(command);
                }
            }
            Self::Shrunk(shrunk) => commands.push(&mut shrunk.file.replay),
            _ => {}
        }
        commands
    }
}
