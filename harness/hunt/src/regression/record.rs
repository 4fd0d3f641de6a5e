//! Records each test as one run of a series, whatever the number of its repetitions was.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use checker_report::digest::{self, Digest};
use checker_verdict::Conclusion;
use harness_base::folder::Folder;
use harness_run::results::stored::series::{self, Ending, Writer};
use harness_run::results::stored::{Run, Setup, Setups};
use serde_json::json;

use super::{Status, TestResult};
use crate::Ran;

const UNWRITABLE: &str = "the record of the tests cannot be written";
/// The name of their suite in `junit.xml`, and of their setup in the index.
const TITLE: &str = "regression tests";

pub struct Record {
    writer: Writer,
    out: PathBuf,
    command: String,
    label: Option<String>,
    runs: Vec<Run>,
}

impl Record {
    /// `command` runs the tests again.
    pub fn begin(out: &Path, command: &str, label: Option<String>) -> anyhow::Result<Self> {
        let plan = series::Plan::open_ended(command.to_owned(), command.to_owned());
        let writer = Writer::create(out, &plan)
            .with_context(|| format!("{} cannot be written; give another --out", out.display()))?;
        Ok(Self {
            writer,
            out: out.to_owned(),
            command: command.to_owned(),
            label,
            runs: Vec::new(),
        })
    }

    /// Stores the run that a test has failed with, or that has proved nothing, and returns its
    /// folder.
    pub fn add(&mut self, result: &mut TestResult) -> anyhow::Result<Option<Folder>> {
        let mut digest = Digest::of("", &json!({"command": self.command}), None, None);
        digest.started = digest::stamp(jiff::Timestamp::now());
        digest.checked = true;
        digest.verdict = match result.status {
            Status::Passed | Status::Fixed | Status::ExpectedFailure => Conclusion::Valid,
            Status::Unsupported => Conclusion::Vacuous,
            Status::Failed | Status::Inconclusive | Status::Malformed => Conclusion::Unknown,
        };
        let mut folder = None;
        match (&mut result.ran, result.status) {
            (Some(ran), Status::ExpectedFailure) => {
                digest.known = ran.outcome.verdict.anomalies.keys().cloned().collect();
            }
            (Some(ran), _) => {
                let stored = self.store(ran)?;
                let run = Run::read(stored.path(), &mut Setups::default());
                digest = run.context("the folder of a run is gone")?.digest;
                folder = Some(stored);
            }
            (None, _) => {}
        }
        digest.test = Some(result.name.clone());
        digest.title = TITLE.to_owned();
        digest.sentence.clone_from(&result.sentence);
        digest.took_ms = result.took.as_millis() as u64;

        let builds = json!({"broker": result.build, "label": self.label});
        let run = Run {
            digest,
            sort: Setup::new(json!({"settings": {"nemesis": TITLE}, "builds": builds})),
            sample: false,
            slight: true,
            own_incidents: None,
            folder: folder.as_ref().map(|folder| folder.path().to_owned()),
        };
        let written = self.writer.append(&run);
        self.runs.push(run);
        written.context(UNWRITABLE).map(|()| folder)
    }

    fn store(&self, ran: &mut Ran) -> anyhow::Result<Folder> {
        let folder = Folder::create(&self.out, ran.trial.seed);
        let folder = folder.with_context(|| format!("{} cannot be written", self.out.display()))?;
        ran.store(folder.path())?;
        folder.make_latest()?;
        Ok(folder)
    }

    pub fn end(mut self, ending: &Ending) -> Vec<Run> {
        if let Err(error) = self.writer.end(ending) {
            harness_base::output::report_unwritten(format!("{UNWRITABLE}: {error}"));
        }
        self.runs
    }
}
