//! What shrinking and the search for a cause need from whoever runs their plans.

use serde::{Deserialize, Serialize};

use crate::Plan;
use crate::circumstances::Circumstances;
use crate::statistics::Rate;

/// One run of a plan.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trial {
    pub plan: Plan,
    /// The seed of the workload, and of a simulation's network and disks.
    pub seed: u64,
    /// A simulation follows `seed` up to this time of its main phase, and then this other seed.
    pub branch: Option<(u64, u64)>,
    /// Whether all faults end where it branches.
    pub heals_at_branch: bool,
    /// How long its main phase took, if it has been run. Chains make that longer than planned.
    pub lasted_ms: u64,
    /// Runs with other settings and topics, which share its faults on a real cluster.
    pub secondaries: Vec<Trial>,
    /// How often its plan repeats the same faults, if shrinking has made it do so; otherwise 1.
    pub(crate) rounds: u32,
    /// Known once it has run on a reused cluster.
    pub(crate) circumstances: Option<Circumstances>,
}

impl Trial {
    pub fn new(plan: Plan, seed: u64) -> Self {
        Self {
            plan,
            seed,
            branch: None,
            heals_at_branch: false,
            lasted_ms: 0,
            secondaries: Vec::new(),
            rounds: 1,
            circumstances: None,
        }
    }

    /// Its plan, which stays as long as this run whichever faults are removed. Otherwise a fault
    /// would seem to matter that only gives the failure more time.
    pub(crate) fn at_full_length(&self) -> Plan {
        let mut plan = self.plan.clone();
        if !plan.chains.is_empty() {
            plan.time_ms = plan.time_ms.max(self.lasted_ms);
        }
        plan
    }
}

/// Runs plans, and looks for one anomaly.
pub trait Experiments {
    /// Whether the plan can be run, and the cluster promises to survive it.
    fn admits(&self, plan: &Plan) -> bool;

    /// Returns for each trial, in order, whether it showed the anomaly; `None` if it says nothing
    /// either way. The results end early when time is up, or `until_failure` after a failure.
    fn run(&mut self, trials: &[Trial], until_failure: bool) -> Vec<Option<bool>>;

    /// The number of trials that run at once.
    fn jobs(&self) -> usize {
        1
    }

    /// The share of the time that is left, from 1 down to 0. It is 0 after an interrupt.
    fn time_left(&self) -> f64;

    /// Takes note that the last failure is of the best plan so far.
    fn accept(&mut self, trial: &Trial);

    /// Gives each further run a new cluster. Returns whether that changes anything.
    fn use_new_clusters(&mut self) -> bool {
        false
    }

    /// Returns a seed that no earlier trial had.
    fn fresh_seed(&mut self) -> u64;

    /// Measures how often a plan fails on up to `runs` fresh seeds.
    fn measure(&mut self, plan: &Plan, runs: u64) -> Rate {
        let trials = Vec::from_iter((0..runs).map(|_| Trial::new(plan.clone(), self.fresh_seed())));
        Rate::of(self.run(&trials, false))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Decides each trial by a function.
    pub struct Model<F> {
        pub fails: F,
        pub runs_left: u64,
        pub seed: u64,
        /// Every run fails, until the runs get new clusters.
        pub fails_when_reused: bool,
    }

    pub fn model<F: Fn(&Trial) -> bool>(fails: F) -> Model<F> {
        Model {
            fails,
            runs_left: 100_000,
            seed: 0,
            fails_when_reused: false,
        }
    }

    impl<F: Fn(&Trial) -> bool> Experiments for Model<F> {
        fn admits(&self, _: &Plan) -> bool {
            true
        }

        fn run(&mut self, trials: &[Trial], until_failure: bool) -> Vec<Option<bool>> {
            let mut results = Vec::new();
            for trial in trials.iter().take(self.runs_left as usize) {
                self.runs_left -= 1;
                results.push(Some(self.fails_when_reused || (self.fails)(trial)));
                if until_failure && results.last() == Some(&Some(true)) {
                    break;
                }
            }
            results
        }

        fn time_left(&self) -> f64 {
            self.runs_left.min(1) as f64
        }

        fn accept(&mut self, _: &Trial) {}

        fn use_new_clusters(&mut self) -> bool {
            std::mem::take(&mut self.fails_when_reused)
        }

        fn fresh_seed(&mut self) -> u64 {
            self.seed += 1;
            self.seed
        }
    }
}
