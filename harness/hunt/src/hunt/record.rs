//! The record of a hunt, from which the index, JUnit and GitHub get its runs. It is a series whose
//! number of seeds is not known in advance.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_options::store::Stored;
use harness_run::results::stored::series::{self, Writer};
use harness_run::results::stored::{Run, Setup};
use serde_json::{Value as Json, json};

use super::Summary;
use crate::comparison::Compared;
use crate::{Acceptance, Ran, is_failure};

const UNWRITABLE: &str = "the record of the hunt cannot be written";

/// A run that is about to be recorded.
pub(super) struct Entry {
    pub digest: Digest,
    folder: Option<PathBuf>,
}

impl Entry {
    pub(crate) fn set_folder(&mut self, stored: &Stored) {
        let folder = stored.folder.path();
        let name = folder.file_name().unwrap_or_default();
        self.digest.name = name.to_string_lossy().into_owned();
        self.digest.command.clone_from(&stored.replay);
        self.folder = Some(folder.to_owned());
    }
}

pub(super) struct Record {
    writer: Writer,
    /// The hunt's command, without its time and seed.
    command: String,
    /// All runs are draws from one distribution, so they share a setup and a confidence bound.
    setup: Option<Arc<Setup>>,
    runs: Vec<Run>,
    has_baseline: bool,
}

impl Record {
    pub fn begin(hunt: &super::Setup) -> anyhow::Result<Self> {
        let (out, command, shard) = (&hunt.out, &hunt.command, hunt.shard);
        let first_seed = hunt.choices.first_seed;
        let seconds = hunt.limits.time.as_secs().max(1);
        let plan = series::Plan {
            schema: series::SCHEMA,
            first: first_seed,
            seeds: 0,
            shard,
            flags: vec![command.to_owned(), format!("--seed={first_seed}")],
            command: format!("{command} --for {seconds}s --seed {first_seed}"),
        };
        let writer = Writer::create(out, &plan)
            .with_context(|| format!("{} cannot be written; give another --out", out.display()))?;
        Ok(Self {
            writer,
            command: command.to_owned(),
            setup: None,
            runs: Vec::new(),
            has_baseline: hunt.baseline.is_some(),
        })
    }

    /// Summarises a run. Until it is stored, the hunt's own command is what repeats it.
    pub fn entry(&mut self, ran: &Ran, known: &Acceptance) -> Entry {
        let seed = ran.trial.seed;
        let verdict = &ran.outcome.verdict;
        let mut config = ran.outcome.summary.settings.clone();
        // The title of a run would name these, but those of one hunt should be alike.
        config["acks"] = Json::Null;
        config["workload"] = Json::Null;
        config["nemesis"] = json!("hunt");
        self.adopt_setup(ran);
        let run_file = json!({
            "started": ran.start.time.to_string(),
            "seconds": ran.start.clock.elapsed().as_secs_f64(),
            "seed": seed,
            "command": format!("{} --seed {seed} --runs 1", self.command),
            "config": config,
            "suspicions": known.open_suspicions,
        });

        let has_new_findings = is_failure(verdict.verdict) && !known.covers_all;
        let history = ran.outcome.history.as_ref().filter(|_| has_new_findings);
        let history = history.map(|history| &history.parsed);
        let mut digest = Digest::of("", &run_file, Some(verdict), history);
        known.enter_in(&mut digest);
        if has_new_findings {
            let kinds = ran.trial.plan.kinds().into_iter();
            digest.fault_kinds = kinds.map(|kind| kind.name().to_owned()).collect();
        }
        Entry {
            digest,
            folder: None,
        }
    }

    fn adopt_setup(&mut self, ran: &Ran) {
        if self.setup.is_some() {
            return;
        }
        let summary = &ran.outcome.summary;
        let builds = summary.setup.as_ref().map(|setup| &setup["builds"]);
        let runtime = &summary.settings["runtime"];
        let settings = json!({"hunt": self.command, "nemesis": "hunt", "runtime": runtime});
        self.setup = Some(Setup::new(json!({"settings": settings, "builds": builds})));
    }

    pub(crate) fn newest_run(&self) -> Option<&Run> {
        self.runs.last()
    }

    pub fn add(&mut self, entry: Entry) -> anyhow::Result<()> {
        let mut digest = entry.digest;
        // A drawn plan need not exercise what a single run must, and then proves nothing. The
        // ending says whether too many were like that.
        digest.tolerated = !is_failure(digest.verdict) && digest.verdict != Conclusion::Valid;
        let proves_nothing = digest.has_only_known_findings() || digest.tolerated;
        if proves_nothing {
            digest.findings.clear();
            digest.unmet.clear();
        }
        digest.tolerated |= self.has_baseline && is_failure(digest.verdict);
        digest.figures = None;
        digest.not_checked.clear();

        let run = Run {
            digest,
            sort: self.setup.clone().context("no entry was made")?,
            sample: true,
            slight: proves_nothing,
            own_incidents: None,
            folder: entry.folder,
        };
        self.append(run)
    }

    pub fn add_comparison(&mut self, compared: &Compared) -> anyhow::Result<()> {
        self.append(Run {
            digest: compared.digest(&self.command),
            sort: Setup::new(Json::Null),
            sample: false,
            slight: true,
            own_incidents: None,
            folder: None,
        })
    }

    fn append(&mut self, run: Run) -> anyhow::Result<()> {
        let written = self.writer.append(&run);
        self.runs.push(run);
        written.context(UNWRITABLE)
    }

    /// Ends the record, and returns its runs. If that fails, `summary` gets the error.
    pub fn end(mut self, summary: &mut Summary) -> Vec<Run> {
        if let Err(error) = self.writer.end(&summary.ending()) {
            (summary.error).get_or_insert(format!("{UNWRITABLE}: {error}"));
        }
        self.runs.iter_mut().for_each(Run::tell_shrunk);
        self.runs
    }
}
