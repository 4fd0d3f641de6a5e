//! Shows on the terminal what the pods of a hunt report.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use checker_base::text::plural;
use checker_report::digest::Digest;
use checker_verdict::Conclusion;
use harness_hunt::hunt::divided::{Merger, PlanReport, Report};

use crate::hunt::shown_time;
use crate::pods::job::Entry;
use crate::pods::protocol::{Assignment, DividedHunt, Message};

/// With more pods, a line for each run would hide the findings.
const MOST_PODS_IN_DETAIL: u64 = 16;
const SHORTEST_PERIOD: Duration = Duration::from_secs(15);
const LONGEST_PERIOD: Duration = Duration::from_secs(60);
const TOTALS_PER_HUNT: u32 = 20;

pub struct Progress {
    assignment: Assignment,
    shows_each_run: bool,
    next_totals: Instant,
    /// The indexes whose hunts have begun.
    begun: BTreeSet<u64>,
    /// The folders of the failures that have been shown.
    shown_failures: BTreeSet<String>,
    shown_suspicions: usize,
    findings: usize,
}

impl Progress {
    pub fn new(assignment: &Assignment, hunt: &DividedHunt) -> Self {
        Self {
            assignment: assignment.clone(),
            shows_each_run: hunt.pods <= MOST_PODS_IN_DETAIL && !hunt.is_simulated,
            next_totals: Instant::now(),
            begun: BTreeSet::new(),
            shown_failures: BTreeSet::new(),
            shown_suspicions: 0,
            findings: 0,
        }
    }

    pub fn say(&self, line: &str) {
        to_stderr!("[{:>6}] {line}", shown_time(self.assignment.elapsed()));
    }

    pub fn take_in(&mut self, entry: &Entry, is_new: bool) {
        let line = match &entry.line.message {
            Message::Hunt(report) => self.line_of(entry.index, report),
            Message::Exited(ending) if ending.was_evicted => Some(format!(
                "pod {} was evicted, and its results are here",
                entry.index
            )),
            Message::Exited(ending) if ending.needs_replacement => Some(format!(
                "the harness in pod {} was killed; it may need more memory",
                entry.index
            )),
            _ => None,
        };
        if let Some(line) = line.filter(|_| is_new) {
            self.say(&line);
        }
    }

    fn line_of(&mut self, index: u64, report: &Report) -> Option<String> {
        match report {
            Report::Began {
                first_seed, kinds, ..
            } => {
                if !self.begun.insert(index) {
                    return Some(format!(
                        "pod {index} was replaced, and resumes at seed {first_seed}"
                    ));
                }
                let kinds = Vec::from_iter(kinds.iter().map(|kind| kind.name())).join(", ");
                let faults = if kinds.is_empty() {
                    "no faults"
                } else {
                    &kinds
                };
                let time = shown_time(self.assignment.time);
                let seed = self.assignment.hunt.as_ref()?.first_seed;
                (self.begun.len() == 1)
                    .then(|| format!("hunting for up to {time} from seed {seed}, with: {faults}"))
            }
            Report::Plan(plan) if self.shows_each_run => line_of_plan(index, plan),
            Report::Plan(_) => None,
            Report::Shrunk(shrunk) => {
                let file = &shrunk.file;
                Some(format!(
                    "pod {index} has shrunk {}: {}",
                    file.anomaly,
                    file.sentence()
                ))
            }
            Report::NotShrunk { folder, why } => {
                Some(format!("pod {index} could not shrink {folder}: {why}"))
            }
            Report::Ended(end) => {
                Some(format!("pod {index} has given up: {}", end.error.as_ref()?))
            }
        }
    }

    /// Shows the findings, variants and suspicions that it has not shown yet.
    pub(crate) fn show_news(&mut self, merger: &Merger) {
        let findings = &merger.summary().groups;
        for (number, finding) in (1..).zip(findings) {
            if let Some(folder) = &finding.folder {
                self.show_failure(&format!("finding {number}"), &finding.sentence, folder);
            }
            for variant in &finding.variants {
                let heading = format!("a variant of finding {number}");
                self.show_failure(&heading, &variant.sentence, &variant.folder);
            }
        }
        self.note_findings(findings.len());
        let suspicions = &merger.summary().suspicions;
        for first in &suspicions[self.shown_suspicions..] {
            self.say(&format!("suspicion: {}", first.suspicion.signature));
        }
        self.shown_suspicions = suspicions.len();
    }

    fn note_findings(&mut self, count: usize) {
        if count < std::mem::replace(&mut self.findings, count) {
            self.say("a run has shown the anomalies of several findings, so they count as one");
        }
    }

    fn show_failure(&mut self, heading: &str, sentence: &str, folder: &Path) {
        let report = folder.join("report.html").display().to_string();
        if self.shown_failures.insert(report.clone()) {
            self.say(&format!("{heading}: {sentence}\n         {report}"));
        }
    }

    pub(crate) fn show_totals(&mut self, merger: &Merger, working: usize) {
        if Instant::now() < self.next_totals {
            return;
        }
        let period = self.assignment.time / TOTALS_PER_HUNT;
        self.next_totals = Instant::now() + period.clamp(SHORTEST_PERIOD, LONGEST_PERIOD);
        self.note_findings(merger.summary().groups.len());
        self.say(&format!(
            "{working} of {} running, {}, {}",
            plural(self.assignment.pods(), "pod", "pods"),
            plural(merger.summary().runs, "run", "runs"),
            plural(self.findings as u64, "finding", "findings"),
        ));
    }
}

fn line_of_plan(index: u64, plan: &PlanReport) -> Option<String> {
    let digests = plan.runs.iter().map(|run| &run.digest);
    let worst = digests.min_by_key(|digest| digest.verdict)?;
    Some(format!(
        "pod {index}, seed {}: {}",
        plan.seed?,
        outcome(worst)
    ))
}

fn outcome(digest: &Digest) -> &str {
    match digest.verdict {
        // These verdicts usually lead to no finding, so no later line would give their reason.
        Conclusion::Vacuous | Conclusion::Unknown => &digest.sentence,
        verdict => verdict.word(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_proves_nothing_is_shown_with_its_reason() {
        let digest = |verdict| Digest {
            verdict,
            sentence: "the reason".to_owned(),
            ..Digest::default()
        };
        assert_eq!(outcome(&digest(Conclusion::Unknown)), "the reason");
        assert_eq!(outcome(&digest(Conclusion::Vacuous)), "the reason");
        assert_eq!(outcome(&digest(Conclusion::Valid)), "valid");
    }
}
