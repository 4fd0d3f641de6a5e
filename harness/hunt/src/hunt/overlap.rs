//! Runs drawn plans on a real cluster. One plan is checked, and stored if it has failed, while the
//! next one runs.
//!
//! The next plan waits for the verdict if that may change what happens next: when the run has seen
//! trouble itself, when the cluster has refused a setting, or when a failure would end the hunt.

use std::time::Instant;

use anyhow::Context as _;
use harness_run::{Recorded, ReusedCluster, Summary};

use super::Hunt;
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
    /// else to do. It always runs one.
    pub(super) fn run_plans_on(&mut self, cluster: &mut ReusedCluster) -> anyhow::Result<()> {
        let mut last = self.run_next_plan(cluster, None)?;
        while self.may_overlap(&last, cluster) {
            last = self.run_next_plan(cluster, Some(last))?;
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

    /// Runs a plan, and meanwhile takes in the `earlier` one.
    fn run_next_plan(
        &mut self,
        cluster: &mut ReusedCluster,
        earlier: Option<Unchecked>,
    ) -> anyhow::Result<Unchecked> {
        let subject = self.setup.subject.clone();
        let seed = self.unused_seeds().next().context("no seed is left")?;
        let trial = draw_trial(seed, &self.capabilities, &subject).map_err(anyhow::Error::msg);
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
