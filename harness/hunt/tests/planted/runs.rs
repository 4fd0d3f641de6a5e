//! Simulates the plans that a hunt draws, on the correct broker.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow};
use harness_hunt::Subject;
use harness_hunt::draw::{self, Capabilities};
use harness_hunt::hunt::survey::{self, Choices};
use harness_hunt::ledger::Ledger;
use harness_options::RunOptions;

use crate::history::History;
use crate::truth::{self, Truth};

/// What clients observed in one run, and what really happened.
pub struct Run {
    pub seed: u64,
    pub history: History,
    pub truth: Truth,
}

pub struct Plans {
    subject: Subject,
    capabilities: Capabilities,
    /// The folder of `PLANTED_RUNS`. It keeps the runs, which saves simulating them again after a
    /// change to the checker.
    store: Option<PathBuf>,
}

impl Plans {
    /// The plans of `harness hunt --runtime sim`.
    pub fn of_simulated_hunt() -> anyhow::Result<Self> {
        let words = ["--runtime", "sim"].map(str::to_owned);
        let options = RunOptions::parsed(words).map_err(anyhow::Error::msg)?;
        let out = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let opened = Subject::open(options.settings.clone(), out, &[], false);
        let mut subject = opened.map_err(|(_, why)| anyhow!(why))?;
        let choices = Choices {
            first_seed: 1,
            kinds: survey::kinds(&subject).map_err(|(_, why)| anyhow!(why))?,
            turned_off: Vec::new(),
            workloads_per_run: None,
            may_unshare: false,
            application: None,
            ledger: Ledger::default(),
        };
        Ok(Self {
            capabilities: choices.capabilities(&mut subject, None),
            subject,
            store: std::env::var_os("PLANTED_RUNS").map(PathBuf::from),
        })
    }

    pub fn run(&self, seed: u64) -> anyhow::Result<Run> {
        let (text, truth) = match &self.store {
            Some(folder) => self.stored_in(folder, seed)?,
            None => self.simulate(seed)?,
        };
        let history = History::parse(&text)?;
        Ok(Run {
            seed,
            truth: truth.on_clock_of_history(history.start_of_main_phase()),
            history,
        })
    }

    fn stored_in(&self, folder: &Path, seed: u64) -> anyhow::Result<(String, Truth)> {
        let history_file = folder.join(format!("{seed}.jsonl"));
        let truth_file = folder.join(format!("{seed}.truth.json"));
        if truth_file.exists() {
            let truth = serde_json::from_slice(&std::fs::read(truth_file)?)?;
            return Ok((std::fs::read_to_string(history_file)?, truth));
        }
        let (text, truth) = self.simulate(seed)?;
        std::fs::create_dir_all(folder)?;
        std::fs::write(history_file, &text)?;
        std::fs::write(truth_file, serde_json::to_vec(&truth)?)?;
        Ok((text, truth))
    }

    fn simulate(&self, seed: u64) -> anyhow::Result<(String, Truth)> {
        let plan = draw::draw(seed, &self.capabilities, &self.subject);
        let prepared = plan.and_then(|plan| self.subject.prepare(&plan, seed));
        let (options, schedule) = prepared.map_err(anyhow::Error::msg)?;
        let (outcome, truth) = truth::simulate(&options.resolve(seed), &schedule)?;
        let history = outcome.history.context("the simulation has no history")?;
        Ok((String::from_utf8(history.lines)?, truth))
    }
}
