//! Runs drawn plans on a real cluster. One plan is checked, and stored if it has failed, while the
//! next one runs.
//!
//! The next plan waits for the verdict if that may change what happens next: when the run has seen
//! trouble itself, when the cluster has refused a setting, or when a failure would end the hunt.
//!
//! A stall that shows only in the verdict therefore replaces the cluster one plan late. That extra
//! plan counts like any other.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use harness_run::{Recorded, ReusedCluster, Summary};
use nemesis_core::Chain;

use super::Hunt;
use crate::Trial;
use crate::draw::draw_trial;
use crate::subject::Executed;

/// A plan that has run, and whose verdicts have not been taken in.
type Unchecked = Executed<Recorded>;

/// The state in which a plan has left its cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClusterState {
    Sound,
    BrokenDown,
}

impl Hunt {
    /// Runs the plans of the next seeds, until a plan must be waited for or the loop has something
    /// else to do.
    pub(super) fn run_plans_on(&mut self, cluster: &mut ReusedCluster) -> anyhow::Result<()> {
        let first = match self.summary.has_hunted() {
            true => self.choose_trial(),
            false => self.unused_seeds().next().map(|seed| self.draw(seed)),
        };
        let Some(first) = first else {
            self.deadline = Instant::now();
            return Ok(());
        };
        let mut last = self.run_plan(cluster, first, None)?;
        while self.may_overlap(&last, cluster)
            && let Some(next) = self.choose_trial()
        {
            cluster.stop_at(self.timetable.stop());
            last = self.run_plan(cluster, next, Some(last))?;
        }
        if self.take_in_plan(last)? == ClusterState::BrokenDown {
            cluster.replace();
        }
        Ok(())
    }

    fn may_overlap(&self, last: &Unchecked, cluster: &ReusedCluster) -> bool {
        let has_next_plan = Instant::now() < self.deadline
            && self.plans_left() > 0
            && !self.has_failure_to_shrink()
            && !cluster.is_interrupted();
        has_next_plan
            && !self.setup.limits.stops_at_first_failure
            // The first verdicts on an application say whether it can be tested at all.
            && self.capabilities.application.is_none()
            && cluster.is_reusable()
            && !last.summaries().any(was_refused)
    }

    fn draw(&self, seed: u64) -> anyhow::Result<Trial> {
        draw_trial(seed, &self.capabilities, &self.setup.subject).map_err(anyhow::Error::msg)
    }

    /// The trial of the next seed, unless that would end too late. `None` if the hunt is to end.
    fn choose_trial(&mut self) -> Option<anyhow::Result<Trial>> {
        let trials = (0..).zip(self.unused_seeds().map(|seed| self.draw(seed)));
        // An error takes no time, so it is not passed over.
        let chosen = self.timetable.choose(Instant::now(), trials, |(_, trial)| {
            trial.as_ref().map_or(Duration::ZERO, planned_time)
        });
        let (passed_over, trial) = chosen?;
        self.seeds_passed_over += passed_over;
        Some(trial)
    }

    /// Runs a plan, and meanwhile takes in the `earlier` one.
    fn run_plan(
        &mut self,
        cluster: &mut ReusedCluster,
        trial: anyhow::Result<Trial>,
        earlier: Option<Unchecked>,
    ) -> anyhow::Result<Unchecked> {
        let subject = self.setup.subject.clone();
        let planned = trial.as_ref().map_or(Duration::ZERO, planned_time);
        let began = Instant::now();
        let run = || subject.execute_together(trial?, |runs| cluster.record_together(runs));

        let (last, after_earlier) = match earlier {
            // A first run may enter namespaces, which it cannot do beside another thread.
            None => (run(), Ok(ClusterState::Sound)),
            Some(earlier) => beside(run, || self.take_in_plan(earlier)),
        };
        let last = match last {
            Ok(last) => last,
            Err(error) => return after_earlier.and(Err(error)),
        };
        self.seeds_used += 1;
        self.timetable.note_plan(planned, began.elapsed());

        let primary = last.summaries().next().context("there is no run")?;
        let ledger_was_written = self.take_in_faults(primary);
        match ledger_was_written.and(after_earlier) {
            Ok(ClusterState::Sound) => {}
            Ok(ClusterState::BrokenDown) => cluster.replace(),
            Err(error) => {
                // The hunt ends, but what this plan has found must not be lost.
                self.take_in_plan(last)?;
                return Err(error);
            }
        }
        Ok(last)
    }

    /// Waits for the verdicts of a plan. Returns the state in which it has left the cluster.
    fn take_in_plan(&mut self, plan: Unchecked) -> anyhow::Result<ClusterState> {
        let ran = plan.into_ran(Recorded::checked)?;
        let after = match ran.has_recovered() {
            true => ClusterState::Sound,
            false => ClusterState::BrokenDown,
        };
        let tally = self.summary.tally();
        let seed = ran.trial.seed;
        let taken_in = self.take_in_verdicts(ran);
        self.summary.count_drawn_plan(tally);
        taken_in.and(self.report_plan(Some(seed))).map(|()| after)
    }
}

/// The time of a plan leaves out its chains. Each takes at least as long as its longest fault.
fn planned_time(trial: &Trial) -> Duration {
    let plan = &trial.plan;
    let least_ms = |chain: &Chain| {
        let faults = plan.faults.iter();
        let chained = faults.filter(|fault| chain.timing(fault.id).is_some());
        chained.map(|fault| fault.for_ms).max().unwrap_or(0)
    };
    Duration::from_millis(plan.time_ms + plan.chains.iter().map(least_ms).sum::<u64>())
}

fn was_refused(run: &Summary) -> bool {
    run.settings_refused.is_some() || run.codec_refused
}

/// Does `work` on this thread, and `other_work` on another.
fn beside<A, B: Send>(work: impl FnOnce() -> A, other_work: impl FnOnce() -> B + Send) -> (A, B) {
    std::thread::scope(|scope| {
        let other = scope.spawn(other_work);
        let result = work();
        let other_result = other.join();
        (
            result,
            other_result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        )
    })
}
