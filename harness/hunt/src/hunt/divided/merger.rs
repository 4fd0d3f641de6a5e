//! Makes one hunt of the reports of all workers. Runs go to the hunt's record as they come, so
//! that little more than their seeds stays in memory.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use checker_verdict::{Conclusion, Incident};
use harness_base::folder::Folder;
use harness_options::store::Stored;
use harness_run::results::stored::series::Writer;
use harness_run::results::stored::{Run, Setup};
use serde_json::Value as Json;

use super::report::{EndReport, PlanReport, Report, RunReport, ShrunkReport};
use crate::groups::{self, Symptoms};
use crate::hunt::results::TESTBED_FAILURES_STORED;
use crate::hunt::{Group, Summary, Suspected};
use crate::ledger::Ledger;

pub struct Merger {
    out: PathBuf,
    began_unix_ms: u64,
    summary: Summary,
    seeds: BTreeSet<u64>,
    /// The names of the folders that have been shrunk, or cannot be.
    settled: BTreeSet<String>,
    ledger: Ledger,
    record: Writer,
    setup: Arc<Setup>,
    has_heard_of_clients: bool,
}

impl Merger {
    /// `ledger` is the one with which the hunt began.
    pub fn new(out: &Path, record: Writer, ledger: Ledger, began_unix_ms: u64) -> Self {
        Self {
            out: out.to_owned(),
            began_unix_ms,
            summary: Summary::default(),
            seeds: BTreeSet::new(),
            settled: BTreeSet::new(),
            ledger,
            record,
            setup: Setup::new(Json::Null),
            has_heard_of_clients: false,
        }
    }

    /// The counts, the findings and the suspicions so far.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    /// The findings that a worker should shrink, each with the name of its folder.
    pub fn unshrunk(&self) -> impl Iterator<Item = (&Group, &str)> {
        // A conformance run has no faults to remove.
        let groups = self
            .summary
            .groups
            .iter()
            .filter(|group| group.cases.is_empty());
        let stored = groups.filter_map(|group| Some((group, group.name_of_folder()?)));
        stored.filter(|(_, name)| !self.settled.contains(*name))
    }

    /// The seed after the last of `seeds` that has been reported.
    pub fn next_seed(&self, seeds: Range<u64>) -> u64 {
        let last = self.seeds.range(seeds.clone()).next_back();
        last.map_or(seeds.start, |last| last + 1)
    }

    /// The folders that must be in the results before this report is taken in.
    pub fn wanted_folders(&self, report: &Report) -> Vec<String> {
        let Report::Plan(plan) = report else {
            return report.folders();
        };
        let wanted = plan.runs.iter().filter(|run| self.is_news(run));
        let stored = wanted.filter_map(|run| run.stored.as_ref());
        stored.map(|stored| stored.folder.clone()).collect()
    }

    fn is_news(&self, run: &RunReport) -> bool {
        let symptoms = Symptoms::of(&run.digest);
        let is_new_failure =
            symptoms.is_some_and(|later| groups::is_news(&self.summary.groups, &later));
        let is_known = |signature: &String| {
            let mut known = self.summary.suspicions.iter();
            known.any(|first| first.suspicion.signature == *signature)
        };
        let is_early_testbed_failure = run.digest.verdict == Conclusion::Infrastructure
            && self.summary.of(Conclusion::Infrastructure) < TESTBED_FAILURES_STORED;
        is_new_failure || is_early_testbed_failure || !run.digest.suspicions.iter().all(is_known)
    }

    pub fn take_in(&mut self, report: Report) -> anyhow::Result<()> {
        match report {
            Report::Began { required_kinds, .. } => self.summary.required_kinds = required_kinds,
            Report::Plan(plan) => self.take_in_plan(*plan)?,
            Report::Shrunk(shrunk) => self.take_in_shrunk(*shrunk),
            Report::NotShrunk { folder, .. } => _ = self.settled.insert(folder),
            Report::Ended(end) => self.take_in_end(*end),
        }
        Ok(())
    }

    fn take_in_shrunk(&mut self, shrunk: ShrunkReport) {
        let mut groups = self.summary.groups.iter_mut();
        if let Some(group) = groups.find(|group| group.name_of_folder() == Some(&shrunk.folder)) {
            group.adopt(shrunk.file, shrunk.headline);
        }
        if !shrunk.was_interrupted {
            self.settled.insert(shrunk.folder);
        }
    }

    fn take_in_plan(&mut self, mut plan: PlanReport) -> anyhow::Result<()> {
        if let Some(setup) = plan.setup.take() {
            self.setup = Setup::new(setup);
        }
        for run in &mut plan.runs {
            if !self.is_news(run) {
                run.stored = None;
            }
        }
        // Every worker runs the preparations, and one that takes over may repeat a seed. Those
        // count only if they show something new: a real cluster may fail at the second attempt.
        let is_new_seed = plan.seed.is_some_and(|seed| self.seeds.insert(seed));
        if !is_new_seed && plan.runs.iter().all(|run| run.stored.is_none()) {
            plan.counts.add_names_to(&mut self.summary);
            return Ok(());
        }

        let before = self.summary.tally();
        plan.counts.add_to(&mut self.summary);
        if is_new_seed {
            self.summary.count_drawn_plan(before);
        }
        let after = self.note_time(plan.unix_ms);
        for mut run in plan.runs {
            if let Some(stored) = &run.stored {
                run.digest.name.clone_from(&stored.folder);
                run.digest.command.clone_from(&stored.replay);
            }
            self.count_failure(&run, after)?;
            self.count_suspicions(&run, after)?;
            self.record_run(run)?;
        }
        Ok(())
    }

    /// Returns the time since the hunt began. Results may be collected long after its end.
    fn note_time(&mut self, unix_ms: u64) -> Duration {
        let elapsed = Duration::from_millis(unix_ms.saturating_sub(self.began_unix_ms));
        self.summary.seconds = self.summary.seconds.max(elapsed.as_secs_f64());
        elapsed
    }

    fn count_failure(&mut self, run: &RunReport, found_after: Duration) -> anyhow::Result<()> {
        if let Some(symptoms) = Symptoms::of(&run.digest) {
            let path = run
                .stored
                .as_ref()
                .map(|stored| self.out.join(&stored.folder));
            let folder = path.map(|path| Folder::open(&path)).transpose()?;
            let group = Group::new(&run.digest, symptoms, folder.as_ref(), found_after);
            groups::join(&mut self.summary.groups, group);
        }
        Ok(())
    }

    fn count_suspicions(&mut self, run: &RunReport, after: Duration) -> anyhow::Result<()> {
        let known = &mut self.summary.suspicions;
        for first in known.iter_mut() {
            first.runs += u64::from(run.digest.suspicions.contains(&first.suspicion.signature));
        }
        let Some(stored) = &run.stored else {
            return Ok(());
        };
        for suspicion in &stored.suspicions {
            if (known.iter()).any(|first| first.suspicion.signature == suspicion.signature) {
                continue;
            }
            let here = Stored {
                folder: Folder::open(&self.out.join(&stored.folder))?,
                replay: stored.replay.clone(),
                confidence: None,
            };
            let seed = run.digest.seed.unwrap_or_default();
            known.push(Suspected::new(suspicion.clone(), seed, &here, after));
        }
        Ok(())
    }

    fn record_run(&mut self, report: RunReport) -> anyhow::Result<()> {
        let mut digest = report.digest;
        if report.stored.is_none() && Symptoms::of(&digest).is_some() {
            // The index holds all runs in memory, and a stored run tells this story already.
            digest.incidents = digest.incidents.iter().map(without_story).collect();
            digest.notes.clear();
        }
        self.summary.excused.add(&digest);
        let run = Run {
            digest,
            sort: self.setup.clone(),
            sample: true,
            slight: report.is_slight,
            own_incidents: None,
            folder: None,
        };
        Ok(self.record.append(&run)?)
    }

    fn take_in_end(&mut self, end: EndReport) {
        self.note_time(end.unix_ms);
        self.ledger.add(&end.ledger);
        let summary = &mut self.summary;
        summary.conformance = summary.conformance.take().or(end.conformance);
        summary.has_missed_cases = end.has_missed_cases && summary.conformance.is_none();
        if end.clients.workloads > 0 {
            let is_first = !std::mem::replace(&mut self.has_heard_of_clients, true);
            summary.clients.narrow_unused(end.clients, is_first);
        }
    }

    /// Ends the record. `error` says which workers did not finish.
    pub fn end(mut self, error: Option<String>, was_interrupted: bool) -> anyhow::Result<Summary> {
        let mut summary = self.summary;
        summary.error = error;
        summary.interrupted = was_interrupted;
        summary.points = self.ledger.coverage();
        self.record.end(&summary.ending())?;
        Ok(summary)
    }
}

/// What is needed to group an incident, and to count its bug.
fn without_story(incident: &Incident) -> Incident {
    let mut identity = Incident::default();
    identity.headline.clone_from(&incident.headline);
    identity.findings.clone_from(&incident.findings);
    identity.fingerprint.clone_from(&incident.fingerprint);
    identity.known_bug.clone_from(&incident.known_bug);
    identity.accepted.clone_from(&incident.accepted);
    identity
}
