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

use super::findings::{self, Candidate, Finding};
use super::report::{EndReport, PlanReport, Report, RunReport};
use crate::groups::Symptoms;
use crate::hunt::results::TESTBED_FAILURES_STORED;
use crate::hunt::{Summary, Suspected};
use crate::ledger::Ledger;

pub struct Merger {
    out: PathBuf,
    began_unix_ms: u64,
    summary: Summary,
    seeds: BTreeSet<u64>,
    candidates: Vec<Candidate>,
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
            candidates: Vec::new(),
            ledger,
            record,
            setup: Setup::new(Json::Null),
            has_heard_of_clients: false,
        }
    }

    /// The counts and the suspicions so far.
    pub fn summary(&self) -> &Summary {
        &self.summary
    }

    pub fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    pub fn findings(&self) -> Vec<Finding<'_>> {
        findings::of(&self.candidates)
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
        let is_new_failure = symptoms.is_some_and(|later| self.position_of(&later).is_none());
        let is_known = |signature: &String| {
            let mut known = self.summary.suspicions.iter();
            known.any(|first| first.suspicion.signature == *signature)
        };
        let is_early_testbed_failure = run.digest.verdict == Conclusion::Infrastructure
            && self.summary.of(Conclusion::Infrastructure) < TESTBED_FAILURES_STORED;
        is_new_failure || is_early_testbed_failure || !run.digest.suspicions.iter().all(is_known)
    }

    /// The candidate that stands for a failure.
    fn position_of(&self, later: &Symptoms) -> Option<usize> {
        let mut candidates = self.candidates.iter();
        candidates.position(|candidate| candidate.symptoms.stand_for(later))
    }

    pub fn take_in(&mut self, report: Report) -> anyhow::Result<()> {
        match report {
            Report::Began { required_kinds, .. } => self.summary.required_kinds = required_kinds,
            Report::Plan(plan) => self.take_in_plan(*plan)?,
            Report::Shrunk(shrunk) => {
                if let Some(candidate) = self.candidate_in(&shrunk.folder) {
                    candidate.shrunk = Some(*shrunk);
                }
            }
            Report::NotShrunk { folder, .. } => {
                if let Some(candidate) = self.candidate_in(&folder) {
                    candidate.can_be_shrunk = false;
                }
            }
            Report::Ended(end) => self.take_in_end(*end),
        }
        Ok(())
    }

    fn candidate_in(&mut self, folder: &str) -> Option<&mut Candidate> {
        let mut candidates = self.candidates.iter_mut();
        candidates.find(|candidate| candidate.stored.folder == folder)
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
        for run in plan.runs {
            self.count_failure(&run, after);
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

    fn count_failure(&mut self, run: &RunReport, found_after: Duration) {
        let Some(symptoms) = Symptoms::of(&run.digest) else {
            return;
        };
        let anomalies = symptoms.anomalies().iter().cloned();
        match self.position_of(&symptoms) {
            Some(position) => {
                let candidate = &mut self.candidates[position];
                candidate.runs += 1;
                candidate.anomalies.extend(anomalies);
            }
            None => self.candidates.push(Candidate {
                // A worker stores each failure for which none of its earlier ones stands.
                stored: run.stored.clone().unwrap_or_default(),
                // A conformance run has no faults to remove.
                can_be_shrunk: symptoms.cases.is_empty() && run.stored.is_some(),
                anomalies: anomalies.collect(),
                symptoms,
                seed: run.digest.seed.unwrap_or_default(),
                found_after,
                runs: 1,
                shrunk: None,
            }),
        }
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
        if let Some(stored) = report.stored {
            digest.name = stored.folder;
            digest.command = stored.replay;
        } else if Symptoms::of(&digest).is_some() {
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
            is_told_shrunk: false,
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
        for finding in findings::of(&self.candidates) {
            self.summary.groups.push(finding.to_group(&self.out)?);
        }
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
    identity.accepted.clone_from(&incident.accepted);
    identity
}
