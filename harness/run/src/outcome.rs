//! The result of a run.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::results::stored::Suspicion;
use anyhow::Context as _;
use checker_base::Options;
use checker_history::History;
use checker_history::requests::Requests;
use checker_verdict::Verdict;
use harness_base::folder::Folder;
use harness_base::history;
use harness_workload::clients::ProtocolViolation;
use nemesis_core::FaultKind;
use nemesis_core::executor::ExecutedFault;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::config::Config;
use crate::flags;
use crate::settings;

/// The checker's verdict on a run, and where its history is.
#[derive(Debug)]
pub struct Outcome {
    pub verdict: Verdict,
    /// The folder with `history.jsonl` and the brokers' logs. A simulation writes no file.
    pub folder: Option<Folder>,
    /// The history of a simulation.
    pub history: Option<MemoryHistory>,
    pub summary: Summary,
}

/// A history that was recorded in memory.
#[derive(Debug)]
pub struct MemoryHistory {
    /// The contents of `history.jsonl`.
    pub lines: Vec<u8>,
    pub parsed: History,
}

/// Facts about a run for reports and statistics. The verdict depends on none of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Summary {
    /// The history's `config` event.
    pub settings: Json,
    /// What the run shares with runs that differ only in their seed; see `setup.rs`.
    pub setup: Option<Json>,
    /// The program of the reference broker, if that was under test.
    pub broker: Option<Json>,
    /// See [`RunFile::build`](crate::results::stored::RunFile::build).
    pub build: Option<String>,
    /// The faults as they were executed; `None` if the run ended before the nemesis started.
    pub executed: Option<Vec<ExecutedFault>>,
    pub testbed_failures: Vec<String>,
    /// The cluster's reason, if it did not accept the topic's settings.
    pub settings_refused: Option<String>,
    /// Whether it responded with UNSUPPORTED_COMPRESSION_TYPE.
    pub codec_refused: bool,
    /// Brokers that exited although no fault stopped them.
    pub exits: Vec<String>,
    /// Assertions that failed in simulated brokers.
    pub panics: Vec<String>,
    /// Protocol violations and failed recoveries, which no client operation shows.
    #[serde(skip)]
    pub violations: Vec<ProtocolViolation>,
    /// Signs of a bug in the logs or the errors of a real run.
    pub suspicions: Vec<Suspicion>,
    /// How often brokers reached each point of their disks and object stores.
    pub points: BTreeMap<String, u64>,
    /// The topics that the run created.
    pub topics: Vec<String>,
    /// Those that it created under the names of an application file.
    pub application_topics: Vec<String>,
    /// The number of acknowledged messages in the first topic.
    pub acknowledged: u64,
    /// The number of leader elections. Only simulations count them.
    pub elections: u64,
    /// The run's duration by its own clock, real or simulated.
    pub elapsed: Duration,
    pub interrupted: bool,
    /// The time of day from which the times in a real run's history count.
    pub began_at: Option<SystemTime>,
    /// The requests that clients sent. Of simulations, only [`crate::simulate_with_logs`] has them.
    #[serde(skip)]
    pub requests: Option<Arc<Requests>>,
    /// Measurements of each phase, for `run.json`.
    pub notes: Map<String, Json>,
    /// Set if the run's cluster was started for several runs.
    pub cluster_use: Option<ClusterUse>,
}

/// How a cluster for several runs differed from one for a single run, when a run began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClusterUse {
    pub earlier_runs: u64,
    pub age_seconds: u64,
    /// The brokers' default, which internal topics have.
    pub min_insync_replicas: Option<i32>,
    /// The faults for which it had disks, clocks and proxies.
    pub fault_kinds: Vec<FaultKind>,
}

impl Summary {
    pub(crate) fn note(&mut self, name: &str, value: Json) {
        self.notes.insert(name.to_owned(), value);
    }

    pub(crate) fn violated(&mut self, name: &'static str, what: String) {
        self.violations.push(ProtocolViolation { name, what });
    }

    /// [`Self::began_at`] as a timestamp.
    pub fn began(&self) -> Option<jiff::Timestamp> {
        self.began_at?.try_into().ok()
    }

    /// Whether a simulated run did enough for a valid verdict to count towards a bound.
    pub fn is_substantial(&self) -> bool {
        self.acknowledged >= 1000 && self.elections >= 1 && self.elapsed.as_secs() >= 30
    }
}

impl Outcome {
    pub fn in_folder(verdict: Verdict, folder: Folder, summary: Summary) -> Self {
        let (folder, history) = (Some(folder), None);
        Self {
            verdict,
            folder,
            history,
            summary,
        }
    }

    /// Adds to its incidents the exceptions in the brokers' logs, which must be in its folder.
    pub(crate) fn add_exceptions(&mut self) {
        if let Some((folder, began)) = self.folder.as_ref().zip(self.summary.began()) {
            checker_report::add_exceptions(&mut self.verdict, folder.path(), began.as_nanosecond());
        }
    }

    /// Records that the test bed failed, or that the run died without a verdict. Without such a
    /// folder a build server would find no `junit.xml`, and an index would count one run less.
    pub fn failed(config: &Config, why: &str) -> anyhow::Result<Self> {
        let folder = config.open_folder()?;
        let mut settings = settings::planned(config, None, 0);
        settings["runtime"] = json!(config.get(&flags::RUNTIME).name());
        let path = folder.file("history.jsonl");
        history::append_failure(&path, &settings, why)?;
        let summary = Summary {
            settings,
            testbed_failures: vec![why.to_owned()],
            ..Summary::default()
        };
        Ok(Self::in_folder(check(&path)?, folder, summary))
    }

    /// The verdict that another process stored in `folder`, with an empty summary.
    pub fn load(folder: &Folder) -> Option<Self> {
        let verdict = serde_json::from_slice(&std::fs::read(folder.file("verdict.json")).ok()?);
        let summary = Summary::default();
        Some(Self::in_folder(verdict.ok()?, folder.clone(), summary))
    }
}

impl Config {
    /// Opens or creates the run's folder, and points `latest` at it.
    pub fn open_folder(&self) -> anyhow::Result<Folder> {
        let folder = match &self.folder {
            Some(path) => Folder::open(path),
            None => Folder::create(&self.get(&flags::OUT), self.seed),
        };
        let out = self.get(&flags::OUT);
        let out = out.display();
        let folder = folder.with_context(|| format!("cannot create a folder in {out}"))?;
        folder.make_latest()?;
        Ok(folder)
    }
}

/// Checks a history file, as `harness check` and `checker check` do.
pub(crate) fn check(history: &Path) -> anyhow::Result<Verdict> {
    checker_verdict::check_path(history, &Options::default())
        .context("the harness recorded an invalid history")
}
