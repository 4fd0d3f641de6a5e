//! The part of a hunt that belongs to its comparison with a baseline.

use std::time::Instant;

use super::Hunt;
use crate::comparison::Ticket;
use crate::comparison::baseline::names_build;
use crate::executor::{Errand, Executor};
use crate::{Acceptance, Ran};

impl Hunt {
    /// Shrinks what the trials call for. Where no drawn plans run beside them, it runs the trials
    /// too, for as long as they promise more than those.
    pub(super) fn compare(&mut self, executor: &Executor) -> anyhow::Result<()> {
        loop {
            self.follow_up(executor)?;
            let are_alone = self.capabilities.is_simulated || self.has_no_plan();
            if !are_alone || !self.has_trial() || executor.is_interrupted() {
                return Ok(());
            }
            self.run_plans(executor, false)?;
        }
    }

    fn follow_up(&mut self, executor: &Executor) -> anyhow::Result<()> {
        let shrinks = self.setup.limits.shrinks && !executor.is_interrupted();
        let deadline = shrinks.then_some(self.deadline);
        let mut comparison = self.comparison.iter_mut();
        comparison.try_for_each(|comparison| comparison.follow_up(executor, deadline))
    }

    fn may_begin_trial(&self) -> bool {
        Instant::now() < self.deadline && !self.has_failure_to_stop_at()
    }

    pub(super) fn has_trial(&self) -> bool {
        let mut comparison = self.comparison.iter().filter(|_| self.may_begin_trial());
        comparison.any(|comparison| comparison.has_trial(self.has_no_plan()))
    }

    pub(super) fn next_trial(&mut self) -> Option<Errand<Option<Ticket>>> {
        let (may_begin, is_last) = (self.may_begin_trial(), self.has_no_plan());
        let comparison = self.comparison.as_mut().filter(|_| may_begin)?;
        let (ticket, runs) = comparison.begin_trial(is_last)?;
        Some(Errand {
            tag: Some(ticket),
            runs,
            is_isolated: true,
        })
    }

    pub(super) fn take_in_trial_of_comparison(
        &mut self,
        ticket: Ticket,
        runs: Vec<Ran>,
    ) -> anyhow::Result<()> {
        let jobs = self.summary.jobs;
        let comparison = self.comparison.as_mut().expect("it has begun this trial");
        let Some((place, mut ran)) = comparison.end_trial(ticket, runs, jobs)? else {
            return Ok(());
        };
        let mut entry = self.record.entry(&ran, &Acceptance::default());
        let stored = self.store_in(&self.setup.out, &mut ran, &entry.digest.command)?;
        entry.set_folder(&stored);
        if let Some(comparison) = &mut self.comparison {
            comparison.note_stored_run(place, &ran, stored.folder.path());
        }
        self.record.add(entry)
    }

    /// Takes the first of the night's two looks, once that is due.
    pub(super) fn look_at_draws(&mut self) {
        let is_last = self.has_no_plan();
        if self
            .comparison
            .iter_mut()
            .any(|comparison| comparison.takes_look(is_last))
        {
            self.judge_draws();
        }
    }

    fn judge_draws(&mut self) {
        let conditions = self.conditions();
        if let Some(comparison) = &mut self.comparison {
            comparison.judge_draws(conditions);
        }
    }

    /// Records the standing of each symptom, also if an error or a signal has ended the hunt.
    pub(super) fn end_comparison(
        &mut self,
        executor: &Executor,
        is_whole: bool,
    ) -> anyhow::Result<()> {
        if self.comparison.is_some() {
            self.judge_draws();
        }
        let judged = self.follow_up(executor);
        let Some(comparison) = self.comparison.take() else {
            return Ok(());
        };
        let results = self.summary.comparison.insert(comparison.results());
        for compared in results {
            self.record.add_comparison(compared)?;
        }
        let has_passed = is_whole && judged.is_ok() && self.summary.ending().gap(None).is_none();
        judged.and(comparison.hand_over(has_passed))
    }

    /// Stands for all but the build that decides which plans are drawn, and how they end.
    fn conditions(&self) -> String {
        let mut given = self.setup.subject.given.clone();
        given.retain(|setting| !names_build(setting));
        let drawn = &self.capabilities;
        let mut parts = given.words();
        parts.extend(drawn.excluded.iter().map(ToString::to_string));
        parts.extend(drawn.kinds.iter().map(ToString::to_string));
        parts.extend(drawn.fixed.iter().map(ToString::to_string));
        parts.push(format!("{} {:?}", drawn.secondaries, self.setup.shard));
        parts.sort();
        let harness = harness_run::build_of_harness().unwrap_or_default();
        format!(
            "{harness}-{:08x}",
            crc32c::crc32c(parts.join(" ").as_bytes())
        )
    }
}
