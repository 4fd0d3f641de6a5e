//! Chooses the drawn plans for real clusters, and takes them in as they end.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::iter::Peekable;
use std::time::{Duration, Instant};

use harness_base::pool::Slot;
use nemesis_core::Chain;

use super::Hunt;
use crate::draw::draw_trial;
use crate::executor::{Errand, Executor};
use crate::{Ran, Trial};

/// Gives each cluster consecutive seeds, because those share the settings of their brokers.
pub(super) struct Seeds {
    unassigned: Peekable<Box<dyn Iterator<Item = u64>>>,
    per_cluster: u64,
    assigned: BTreeMap<Slot, VecDeque<u64>>,
}

impl Seeds {
    pub fn new(all: impl Iterator<Item = u64> + 'static, per_cluster: u64) -> Self {
        let all: Box<dyn Iterator<Item = u64>> = Box::new(all);
        Self {
            unassigned: all.peekable(),
            per_cluster,
            assigned: BTreeMap::new(),
        }
    }

    /// The last seeds go to whichever cluster is free.
    fn next(&mut self, slot: Slot) -> Option<u64> {
        let own = self.assigned.entry(slot).or_default();
        if own.is_empty()
            && let Some(&first) = self.unassigned.peek()
        {
            let is_neighbour = |seed: &u64| seed / self.per_cluster == first / self.per_cluster;
            own.extend(std::iter::from_fn(|| self.unassigned.next_if(is_neighbour)));
        }
        let seed = own.pop_front();
        seed.or_else(|| self.assigned.values_mut().find_map(VecDeque::pop_front))
    }
}

impl Hunt {
    /// Runs the plans of the next seeds and the trials of a comparison, until the loop has
    /// something else to do. Without `draws`, it runs only trials.
    pub(super) fn run_plans(&mut self, executor: &Executor, draws: bool) -> anyhow::Result<()> {
        let hunt = RefCell::new(self);
        let mut is_first = true;
        let next = |slot| {
            let mut hunt = hunt.borrow_mut();
            let is_real = !hunt.capabilities.is_simulated;
            if slot > 0 && is_real {
                executor.stop_at(hunt.timetable.stop());
            }
            // The first one may be owed although the time is up.
            let is_owed = std::mem::take(&mut is_first);
            if let Some(errand) = hunt.next_trial() {
                return Some(Ok(errand));
            }
            let is_due = draws && (is_owed || hunt.has_next_plan());
            let trial = is_due.then(|| hunt.choose_trial(slot))??;
            Some(trial.map(|trial| Errand {
                tag: None,
                runs: vec![(hunt.setup.subject.clone(), trial)],
                is_isolated: false,
            }))
        };
        executor.run_as_they_come(next, |ticket, runs| {
            let mut hunt = hunt.borrow_mut();
            hunt.summary.jobs = hunt.summary.jobs.max(executor.jobs());
            match ticket {
                Some(ticket) => hunt.take_in_trial_of_comparison(ticket, runs)?,
                None => runs
                    .into_iter()
                    .try_for_each(|ran| hunt.take_in_plan(ran))?,
            }
            if hunt.summary.has_hunted() && !hunt.capabilities.is_simulated {
                executor.stop_at(hunt.timetable.stop());
            }
            Ok(())
        })
    }

    fn has_next_plan(&self) -> bool {
        Instant::now() < self.deadline && !self.is_over() && !self.has_failure_to_investigate()
    }

    /// The trial of a cluster's next seed, unless that would end too late.
    fn choose_trial(&mut self, slot: Slot) -> Option<anyhow::Result<Trial>> {
        let draw = |seed| draw_trial(seed, &self.capabilities, &self.setup.subject);
        let seeds = std::iter::from_fn(|| self.seeds.next(slot));
        let mut trials = seeds.map(|seed| draw(seed).map_err(anyhow::Error::msg));
        let chosen = match self.summary.has_hunted() || slot > 0 {
            // An error takes no time, so it is not passed over.
            true => self.timetable.choose(Instant::now(), trials, |trial| {
                trial.as_ref().map_or(Duration::ZERO, planned_time)
            }),
            false => trials.next(),
        };
        // Shrinking may still use the time that is left.
        self.has_run_out_of_plans = chosen.is_none();
        chosen
    }

    pub(super) fn take_in_plan(&mut self, ran: Ran) -> anyhow::Result<()> {
        self.seeds_used += 1;
        if !self.capabilities.is_simulated {
            let took = ran.start.clock.elapsed();
            self.timetable.note_plan(planned_time(&ran.trial), took);
        }
        let before = self.summary.tally();
        let seed = ran.trial.seed;
        if let Some(comparison) = &mut self.comparison {
            comparison.count_draw(seed / self.capabilities.seeds_per_cluster, &ran);
        }
        let taken_in = self.take_in_trial(ran);
        self.summary.count_drawn_plan(before);
        self.look_at_draws();
        taken_in.and(self.report_plan(Some(seed)))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_keeps_its_settings_and_every_seed_runs_once() {
        let mut seeds = Seeds::new(2..9, 4);
        let taken = [0, 1, 0, 1, 0, 0, 2, 1].map(|slot| seeds.next(slot));
        let expected = [2, 4, 3, 5, 8, 6, 7].map(Some);
        assert_eq!(taken[..7], expected);
        assert_eq!(taken[7], None);
    }
}
