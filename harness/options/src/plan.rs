//! A plan: the settings and faults of one run, and the edits that keep it well formed.

use std::collections::BTreeMap;

use harness_base::flag::{Setting, Settings, Shrink};
use nemesis_core::{Action, Chain, Fault, FaultKind, Replica, Target, Timing, Trigger};
use serde::{Deserialize, Serialize};

/// The main phase lasts this much longer than its last fault is scheduled to.
const TAIL_MS: u64 = 1_000;

/// Everything that the search chooses about a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    #[serde(with = "crate::flags::by_name")]
    pub settings: Settings,
    /// The least length of the main phase. Chains make it longer.
    pub time_ms: u64,
    /// In order of time, with ids counted from 1.
    pub faults: Vec<Fault>,
    pub chains: Vec<Chain>,
    /// Whether a run is vacuous if it leaves out one of the settings. Drawn ones are optional.
    pub requires_settings: bool,
}

/// A fault of a chain that is being built.
#[derive(Clone, Debug)]
pub struct Step {
    pub action: Action,
    pub timing: Timing,
    for_ms: u64,
}

impl Step {
    /// A fault that starts with the previous one.
    pub fn new(action: Action, for_ms: u64) -> Self {
        Self {
            action,
            timing: Timing::default(),
            for_ms: for_ms.max(1),
        }
    }

    /// Makes it start `wait_ms` after an event.
    pub fn when(mut self, trigger: Trigger, wait_ms: u64) -> Self {
        self.timing.when = trigger;
        self.timing.wait_ms = wait_ms;
        self
    }

    /// Gives it another duration.
    pub fn set_duration(&mut self, for_ms: u64) {
        self.for_ms = for_ms.max(1);
    }

    /// Makes its duration count from an event.
    pub fn until(mut self, trigger: Trigger) -> Self {
        self.timing.until = Some(trigger);
        self
    }
}

impl Plan {
    /// Appends a fault that is not part of a chain.
    pub fn push(&mut self, at_ms: u64, for_ms: u64, action: Action) {
        let id = self.faults.len() as u32 + 1;
        self.faults.push(Fault::new(id, at_ms, for_ms, action));
    }

    /// Appends a chain, and fills it with `steps`.
    pub fn push_chain(&mut self, at_ms: u64, mut chain: Chain, steps: Vec<Step>) {
        for mut step in steps {
            self.push(at_ms, step.for_ms, step.action);
            step.timing.fault = self.faults.len() as u32;
            chain.faults.push(step.timing);
        }
        self.chains.push(chain);
        self.renumber();
    }

    /// Sorts the faults by time, numbers them from 1, and drops what refers to a removed one.
    fn renumber(&mut self) {
        self.faults.sort_by_key(|fault| fault.at_ms);
        let new_ids = BTreeMap::from_iter(self.faults.iter().map(|fault| fault.id).zip(1..));
        for chain in &mut self.chains {
            chain
                .faults
                .retain(|timing| new_ids.contains_key(&timing.fault));
            for timing in &mut chain.faults {
                timing.fault = new_ids[&timing.fault];
            }
        }
        self.chains.retain(|chain| !chain.faults.is_empty());
        for (id, fault) in (1..).zip(&mut self.faults) {
            fault.id = id;
        }
    }

    pub fn timing(&self, id: u32) -> Option<&Timing> {
        self.chains.iter().find_map(|chain| chain.timing(id))
    }

    /// When the last fault is scheduled to end. A chain's end is not known in advance.
    pub fn end_ms(&self) -> u64 {
        let end = |fault: &Fault| match self.timing(fault.id) {
            Some(_) => fault.at_ms,
            None => fault.at_ms + fault.for_ms,
        };
        self.faults.iter().map(end).max().unwrap_or(0)
    }

    pub fn fit_time(&mut self) {
        self.time_ms = self.end_ms() + TAIL_MS;
    }

    /// The ids of the faults that overlap: each chain, and each fault with those nested in it.
    pub fn episodes(&self) -> Vec<Vec<u32>> {
        let timed = Vec::from_iter(self.faults.iter().filter(|it| self.timing(it.id).is_none()));
        let outermost = timed
            .iter()
            .filter(|it| !timed.iter().any(|other| other.holds_around(it)));
        let with_nested = outermost.map(|outer| {
            let inside = |it: &&&Fault| it.id == outer.id || outer.holds_around(it);
            timed.iter().filter(inside).map(|it| it.id).collect()
        });
        let chains = self.chains.iter();
        let chains = chains.map(|chain| chain.faults.iter().map(|it| it.fault).collect());
        let mut all: Vec<Vec<u32>> = with_nested.chain(chains).collect();
        all.sort_unstable();
        all
    }

    /// The plan without some faults. The next fault of a chain takes over a removed one's wait.
    pub fn without(&self, ids: &[u32]) -> Self {
        let mut plan = self.clone();
        for chain in &self.chains {
            plan.pass_on_first_role(chain, ids);
        }
        for chain in &mut plan.chains {
            for at in 1..chain.faults.len() {
                let (removed, next) = (chain.faults[at - 1], &mut chain.faults[at]);
                if ids.contains(&removed.fault) && next.when == Trigger::PreviousFault {
                    (next.when, next.wait_ms) = (removed.when, removed.wait_ms + next.wait_ms);
                }
            }
        }
        plan.faults.retain(|fault| !ids.contains(&fault.id));
        plan.renumber();
        for chain in &mut plan.chains {
            for position in 1..chain.faults.len() {
                // The previous fault would be healed only after the one that waits for that.
                let previous_end = chain.faults[position - 1].until;
                let start = &mut chain.faults[position].when;
                if previous_end == Some(Trigger::Recovered) && *start == Trigger::PreviousHealed {
                    *start = Trigger::PreviousFault;
                }
            }
        }
        plan
    }

    /// If the fault that chooses a chain's [`Replica::Same`] is among the `removed`, the next fault
    /// that remains and is aimed at that broker gets its role.
    fn pass_on_first_role(&mut self, chain: &Chain, removed: &[u32]) {
        let same = Target::Replica {
            which: Replica::Same,
        };
        let mut first_role = None;
        for timing in &chain.faults {
            let action = &mut self.faults[timing.fault as usize - 1].action;
            let Some(target) = action.target_mut().filter(|target| target.is_role()) else {
                continue;
            };
            let role = first_role.get_or_insert_with(|| target.clone());
            if !removed.contains(&timing.fault) {
                if *target == same {
                    target.clone_from(role);
                }
                return;
            }
        }
    }

    /// The plan without one setting, which then has its default.
    pub fn without_setting(&self, setting: &Setting) -> Self {
        let mut plan = self.clone();
        plan.settings.retain(|it| it != setting);
        plan
    }

    /// The settings that a run can do without.
    pub fn optional_settings(&self) -> impl Iterator<Item = &Setting> {
        let is_optional = |it: &&Setting| matches!(it.flag.shrink, Shrink::Remove | Shrink::To(_));
        self.settings.iter().filter(is_optional)
    }

    /// The kinds of its faults, without duplicates.
    pub fn kinds(&self) -> Vec<FaultKind> {
        let mut kinds = Vec::from_iter(self.faults.iter().map(|fault| fault.action.kind()));
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }

    /// One line for each fault.
    pub fn describe(&self) -> Vec<String> {
        let line = |fault: &Fault| {
            let is_first = |chain: &Chain| chain.faults[0].fault == fault.id;
            let at = fault.at_ms as f64 / 1e3;
            let timing = match self.timing(fault.id).map(|it| it.describe(fault.for_ms)) {
                Some(timing) if self.chains.iter().any(is_first) => {
                    format!("new chain, {timing}")
                }
                Some(timing) => timing,
                None => format!("at {at:.3} s, for {} ms", fault.for_ms),
            };
            let (kind, what) = (fault.action.kind(), fault.describe());
            format!("{}. {kind}: {what} ({timing})", fault.id)
        };
        self.faults.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use nemesis_core::Target;

    use super::*;

    fn kill() -> Action {
        let target = Target::Leader { partition: 0 };
        Action::Kill { target }
    }

    fn pause() -> Action {
        let target = Target::Controller;
        Action::Pause { target }
    }

    #[test]
    fn removing_a_fault_renumbers_the_chain_and_keeps_its_trigger() {
        let mut plan = Plan::default();
        plan.push(0, 500, pause());
        let steps = vec![
            Step::new(pause(), 10).when(Trigger::IsrShrunk, 5),
            Step::new(kill(), 20).when(Trigger::PreviousFault, 7),
        ];
        plan.push_chain(1_000, Chain::new(0, 5_000), steps);
        assert_eq!(plan.episodes(), [vec![1], vec![2, 3]]);
        assert_eq!(
            plan.without(&[1, 2]).describe(),
            ["1. kill: leader of partition 0 (new chain, 12 ms after the ISR shrinks, for 20 ms)"]
        );
        assert_eq!(plan.without(&[2, 3]).chains, []);
    }
}
