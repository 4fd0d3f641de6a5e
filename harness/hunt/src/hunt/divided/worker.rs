//! What a hunt does differently as one of several workers.

use std::time::Instant;

use nemesis_core::journal::unix_ms;

use super::counts::Counts;
use super::report::{EndReport, PlanReport, Report, RunReport, ShrunkReport, StoredRun};
use crate::executor::Executor;
use crate::hunt::Hunt;
use crate::investigation::{self, Failure};

/// A worker's link to its launcher.
pub trait Launcher: Send {
    fn send(&mut self, report: Report) -> anyhow::Result<()>;

    /// Waits until the launcher has acted on all reports, unless it is gone.
    fn wait_for_orders(&self);

    /// The name of a folder that this worker is to shrink, and has not opened yet.
    fn folder_to_shrink(&self) -> Option<String>;

    fn open_failure(&mut self, folder: &str) -> Result<Failure, String>;
}

pub struct Worker {
    launcher: Box<dyn Launcher>,
    unreported_runs: Vec<RunReport>,
    reported_counts: Counts,
    has_reported_setup: bool,
}

impl Worker {
    pub fn new(launcher: Box<dyn Launcher>) -> Self {
        Self {
            launcher,
            unreported_runs: Vec::new(),
            reported_counts: Counts::default(),
            has_reported_setup: false,
        }
    }

    pub(in crate::hunt) fn has_order(&self) -> bool {
        self.launcher.folder_to_shrink().is_some()
    }
}

/// These do nothing in a hunt that is no worker.
impl Hunt {
    pub(in crate::hunt) fn send(&mut self, report: Report) -> anyhow::Result<()> {
        match &mut self.setup.worker {
            Some(worker) => worker.launcher.send(report),
            None => Ok(()),
        }
    }

    /// Keeps the run that was just recorded for the report on its plan. `command` repeats it
    /// without its folder.
    pub(in crate::hunt) fn note_newest_run(&mut self, command: String) {
        let (Some(worker), Some(run)) = (&mut self.setup.worker, self.record.newest_run()) else {
            return;
        };
        let mut digest = run.digest.clone();
        let mut stored = StoredRun {
            folder: std::mem::take(&mut digest.name),
            replay: std::mem::replace(&mut digest.command, command),
            ..StoredRun::default()
        };
        for first in &self.summary.suspicions {
            if Some(&first.folder) == run.folder.as_ref() {
                stored.suspicions.push(first.suspicion.clone());
            }
        }
        worker.unreported_runs.push(RunReport {
            digest,
            is_slight: run.slight,
            stored: run.folder.is_some().then_some(stored),
        });
    }

    /// Reports the runs since the last report. A preparation has no `seed`.
    pub(in crate::hunt) fn report_plan(&mut self, seed: Option<u64>) -> anyhow::Result<()> {
        let Some(worker) = &mut self.setup.worker else {
            return Ok(());
        };
        // The worker that takes over must run the seed that was cut short.
        if worker.unreported_runs.is_empty() && harness_base::interrupt::is_interrupted() {
            return Ok(());
        }
        let counts = Counts::of(&self.summary);
        let newest_run = self.record.newest_run();
        let with_setup = newest_run.filter(|_| !worker.has_reported_setup);
        let plan = PlanReport {
            seed,
            runs: std::mem::take(&mut worker.unreported_runs),
            counts: counts.since(&worker.reported_counts),
            setup: with_setup.map(|run| run.sort.json.clone()),
            unix_ms: unix_ms(),
        };
        worker.reported_counts = counts;
        worker.has_reported_setup = newest_run.is_some();
        worker.launcher.send(Report::Plan(Box::new(plan)))
    }

    /// Shrinks the failures that the launcher has given to this worker.
    pub(in crate::hunt) fn follow_orders(&mut self, executor: &Executor) -> anyhow::Result<()> {
        while Instant::now() < self.deadline && !executor.is_interrupted() {
            let is_last_chance = self.is_over() && !self.summary.groups.is_empty();
            let time = self.time_for_shrinking();
            let Some(Worker { launcher, .. }) = &mut self.setup.worker else {
                break;
            };
            if is_last_chance {
                launcher.wait_for_orders();
            }
            let Some(folder) = launcher.folder_to_shrink() else {
                break;
            };
            let shrunk = launcher.open_failure(&folder).and_then(|failure| {
                investigation::shrink_with(executor, &failure, time, &self.observer)
                    .map_err(|error| format!("{error:#}"))
            });
            launcher.send(match shrunk {
                Ok(shrunk) => Report::Shrunk(Box::new(ShrunkReport {
                    folder,
                    was_interrupted: shrunk.file.interrupted,
                    file: shrunk.file,
                    headline: shrunk.headline,
                })),
                Err(why) => Report::NotShrunk { folder, why },
            })?;
        }
        Ok(())
    }

    pub(in crate::hunt) fn report_end(&mut self) -> anyhow::Result<()> {
        // An error may have ended the hunt in the middle of a preparation.
        self.report_plan(None)?;
        self.send(Report::Ended(Box::new(EndReport {
            error: self.summary.error.clone(),
            unix_ms: unix_ms(),
            clients: self.summary.clients.clone(),
            conformance: self.summary.conformance.clone(),
            has_missed_cases: self.summary.has_missed_cases,
            ledger: self.capabilities.ledger.since(&self.setup.choices.ledger),
        })))
    }
}
