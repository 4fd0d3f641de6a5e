//! What shrinking and the search for a cause need from whoever runs their plans.

use std::time::Duration;

use harness_run::Branch;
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
    /// A simulation follows `seed` up to this point, and then another seed.
    pub branch: Option<Branch>,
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

/// What one run has shown.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// Whether it had the anomaly; `None` if it says nothing either way.
    pub shows: Option<bool>,
    /// On its own clock, real or simulated.
    pub took: Duration,
}

/// The runs of one plan.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub failed: u64,
    pub runs: u64,
    pub seconds: f64,
}

impl Tally {
    pub fn add(&mut self, attempt: Attempt) {
        self.failed += u64::from(attempt.shows == Some(true));
        self.runs += 1;
        self.seconds += attempt.took.as_secs_f64();
    }

    pub fn rate(self) -> Rate {
        Rate::new(self.failed, self.runs)
    }

    pub fn seconds_per_run(self) -> f64 {
        self.seconds / self.runs.max(1) as f64
    }

    pub fn seconds_per_failure(self) -> f64 {
        match self.failed {
            0 => f64::INFINITY,
            failed => self.seconds / failed as f64,
        }
    }
}

/// Runs plans, and looks for one anomaly.
pub trait Experiments {
    /// Whether the plan can be run, and the cluster promises to survive it.
    fn admits(&self, plan: &Plan) -> bool;

    /// Returns an attempt for each trial, in order. They end early when time is up.
    fn run(&mut self, trials: &[Trial]) -> Vec<Attempt>;

    /// The number of trials that run at once.
    fn jobs(&self) -> usize {
        1
    }

    /// The share of the time that is left, from 1 down to 0. It is 0 after an interrupt.
    fn time_left(&self) -> f64;

    /// Takes note that this plan is the best so far. It has just failed, or is the first.
    fn accept(&mut self, trial: &Trial);

    /// Returns a seed that no earlier trial had.
    fn fresh_seed(&mut self) -> u64;
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Decides each trial by a function. A run takes two seconds longer than its plan.
    pub struct Model<F> {
        pub fails: F,
        pub runs_left: u64,
        pub seed: u64,
        /// The plans that it has run.
        pub plans: Vec<Plan>,
    }

    pub fn model<F: Fn(&Trial) -> bool>(fails: F) -> Model<F> {
        Model {
            fails,
            runs_left: 100_000,
            seed: 0,
            plans: Vec::new(),
        }
    }

    impl<F: Fn(&Trial) -> bool> Experiments for Model<F> {
        fn admits(&self, _: &Plan) -> bool {
            true
        }

        fn run(&mut self, trials: &[Trial]) -> Vec<Attempt> {
            let mut attempts = Vec::new();
            for trial in trials.iter().take(self.runs_left as usize) {
                self.runs_left -= 1;
                self.plans.push(trial.plan.clone());
                attempts.push(Attempt {
                    shows: Some((self.fails)(trial)),
                    took: Duration::from_millis(trial.plan.time_ms + 2_000),
                });
            }
            attempts
        }

        fn time_left(&self) -> f64 {
            self.runs_left.min(1) as f64
        }

        fn accept(&mut self, _: &Trial) {}

        fn fresh_seed(&mut self) -> u64 {
            self.seed += 1;
            self.seed
        }
    }
}
