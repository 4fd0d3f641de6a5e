//! What happened to an incident's partition between its two ends, whatever its anomaly: elections,
//! and the restarts and exits of brokers.

use checker_analysis::timeline::{Change, Exit, Fault};
use checker_base::text::moment;
use checker_history::{KeyId, Moment};

use super::Sources;
use super::scope::Scope;

/// Of more events of one sort, a story has the first ones, a count and the last.
const TOLD_MAX: usize = 4;

pub(super) struct Meanwhile<'a> {
    pub elections: Vec<Change>,
    pub restarts: Vec<&'a Fault>,
    /// The coordinators that were replaced, each with the event that showed it.
    pub deposed_coordinators: Vec<(i64, Moment)>,
    exits: Vec<Exit>,
}

impl<'a> Meanwhile<'a> {
    pub fn of(sources: &Sources<'a>, key: Option<KeyId>, scope: &Scope) -> Self {
        let (from, to) = (scope.from.seq, scope.to.seq);
        let leaders = sources.leaders(key);
        let is_replicated = leaders.is_replicated(sources.facts.history);
        let elections = leaders.changes_between(from, to).filter(|_| is_replicated);
        let faults = sources.timeline.effective_faults();
        let restarts = faults.filter(|fault| fault.is_restart() && !fault.is_of_application());
        let exits = sources.timeline.exits.iter().copied();
        Self {
            elections: elections.collect(),
            deposed_coordinators: Vec::new(),
            restarts: restarts
                .filter(|fault| fault.acts_between(from, to))
                .collect(),
            exits: exits
                .filter(|exit| (from.saturating_add(1)..to).contains(&exit.noticed.seq))
                .collect(),
        }
    }

    /// The steps for all that the story does not have yet: the `told` election and the `suspects`.
    pub fn steps(&self, told: Option<Change>, suspects: &[&Fault]) -> Vec<(Moment, String)> {
        let is_told =
            |change: &&Change| told.is_some_and(|told| told.new.number == change.new.number);
        let elections = self.elections.iter().filter(|change| !is_told(change));
        let elections = elections.map(|change| (change.new.first, change.sentence() + "."));
        let is_suspect = |fault: &Fault| suspects.iter().any(|one| one.position == fault.position);
        let restarts = self.restarts.iter().filter(|fault| !is_suspect(fault));
        let restarts = restarts.map(|fault| (fault.began, fault.sentence()));
        let exit = |exit: &Exit| {
            (
                exit.noticed,
                format!("Broker {} was found to have exited.", exit.broker),
            )
        };
        let mut steps = abridged(elections.collect(), "elections");
        steps.extend(abridged(restarts.collect(), "restarts"));
        steps.extend(abridged(self.exits.iter().map(exit).collect(), "exits"));
        steps
    }
}

fn abridged(mut steps: Vec<(Moment, String)>, plural: &str) -> Vec<(Moment, String)> {
    if steps.len() > TOLD_MAX {
        let middle = TOLD_MAX - 2..steps.len() - 1;
        let (first, last) = (steps[middle.start].0, steps[middle.end - 1].0);
        let until = last.ns().map(|time| format!(", until {}", moment(time)));
        let says = format!(
            "There were {} more {plural}{}.",
            middle.len(),
            until.unwrap_or_default()
        );
        steps.splice(middle, [(first, says)]);
    }
    steps
}
