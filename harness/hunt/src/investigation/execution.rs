//! How the faults of a stored run were executed, and how a replay follows that.

use std::path::Path;
use std::time::Duration;

use checker_base::text::plural;
use checker_report::stored::{self, StoredError};
use harness_options::{RunOptions, flags};
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Chain, Fault};
use serde::Deserialize;

use crate::ledger::narrow_points;
use crate::{Plan, Refusal, bad_input};

/// A fault that began less late than this counts as punctual.
const TOLERANCE_MS: u64 = 500;

/// The contents of `schedule.json`.
#[derive(Default, Deserialize)]
pub(super) struct Execution {
    generated: Generated,
    #[serde(default)]
    chains: Vec<Chain>,
    #[serde(default)]
    pub executed: Vec<ExecutedFault>,
}

#[derive(Default, Deserialize)]
struct Generated {
    faults: Vec<Fault>,
}

impl Execution {
    /// It is empty if the run has not stored it.
    pub fn read(run: &Path) -> Result<Self, StoredError> {
        Ok(stored::json(&run.join("schedule.json"))?.unwrap_or_default())
    }

    /// Whether a replay has the faults that the run was given, and no edited ones.
    pub fn is_of(&self, replay: &RunOptions) -> bool {
        replay.faults.as_ref() == Some(&self.generated.faults) && replay.chains == self.chains
    }
}

/// Gives a replay on a real cluster the faults as the run in `folder` executed them, unless its
/// schedule was edited. Returns the differences from the schedule, in words.
pub fn follow_execution(replay: &mut RunOptions, folder: &Path) -> Result<Vec<String>, Refusal> {
    let execution = Execution::read(folder).map_err(bad_input)?;
    if !execution.is_of(replay) {
        return Ok(Vec::new());
    }
    let mut plan = Plan {
        time_ms: replay.get(&flags::TIME).as_millis() as u64,
        faults: execution.generated.faults,
        chains: execution.chains,
        ..Plan::default()
    };
    let differences = follow(&mut plan, &execution.executed);
    if !differences.is_empty() {
        replay.set(&flags::TIME, Duration::from_millis(plan.time_ms));
        replay.derive(&flags::OVERLAP, false);
        replay.set_faults(plan.faults);
        replay.chains = plan.chains;
    }
    Ok(differences)
}

/// Roles and triggers stay, because on another cluster other brokers have the roles, and the
/// triggers come at other times.
fn follow(plan: &mut Plan, executed: &[ExecutedFault]) -> Vec<String> {
    let mut differences = Vec::new();

    let scheduled = plan.clone();
    narrow_points(plan, executed);
    if *plan != scheduled {
        differences.push("faults at disk points wait for the points that they hit".to_owned());
    }

    let delay_ms = delay(plan, executed);
    if delay_ms > 0 {
        let seconds = delay_ms as f64 / 1e3;
        differences.push(format!("faults begin up to {seconds:.1} s late"));
    }

    let never_began = |done: &&ExecutedFault| done.skipped.is_some() && done.asked_ms.is_none();
    let skipped = Vec::from_iter(
        executed
            .iter()
            .filter(never_began)
            .map(|done| done.fault.id),
    );
    if !skipped.is_empty() {
        *plan = plan.without(&skipped);
        let faults = plural(skipped.len() as u64, "fault is", "faults are");
        differences.push(format!("{faults} skipped"));
    }
    differences
}

/// Lets each fault begin as late as it did, and returns the longest delay. Nested faults move with
/// the fault around them, and no fault overtakes another.
fn delay(plan: &mut Plan, executed: &[ExecutedFault]) -> u64 {
    let mut outermost = Vec::new();
    for episode in plan.episodes() {
        outermost.extend(episode.first().filter(|id| plan.timing(**id).is_none()));
    }
    let mut delay_ms = 0;
    for fault in &mut plan.faults {
        let done = executed.iter().find(|done| done.fault.id == fault.id);
        let asked_ms = done.and_then(|done| done.asked_ms).unwrap_or(0);
        let late_ms = asked_ms.saturating_sub(fault.at_ms);
        if outermost.contains(&fault.id) && late_ms >= delay_ms + TOLERANCE_MS {
            delay_ms = late_ms;
        }
        fault.at_ms += delay_ms;
    }
    plan.time_ms += delay_ms;
    delay_ms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{executed, kill, pause};

    fn plan() -> Plan {
        let mut plan = Plan::default();
        plan.push(1_000, 500, pause());
        plan.push(2_000, 3_000, pause());
        plan.push(2_500, 500, kill());
        plan.push(6_000, 500, kill());
        plan.fit_time();
        plan
    }

    fn execution(starts_ms: [Option<u64>; 4]) -> Vec<ExecutedFault> {
        let faults = plan().faults.into_iter().zip(starts_ms);
        Vec::from_iter(faults.map(|(fault, start_ms)| executed(&fault, start_ms)))
    }

    #[test]
    fn a_punctual_execution_changes_nothing() {
        let mut followed = plan();
        let punctual = execution([1_010, 2_020, 2_600, 6_100].map(Some));
        assert!(follow(&mut followed, &punctual).is_empty());
        assert_eq!(followed, plan());
    }

    #[test]
    fn skipped_faults_are_left_out_and_late_ones_stay_nested_and_in_order() {
        let mut followed = plan();
        let late = execution([None, Some(9_000), Some(11_900), Some(12_500)]);
        assert_eq!(
            follow(&mut followed, &late),
            ["faults begin up to 7.0 s late", "1 fault is skipped"]
        );
        let starts_ms = Vec::from_iter(followed.faults.iter().map(|fault| fault.at_ms));
        assert_eq!(starts_ms, [9_000, 9_500, 13_000]);
        assert_eq!(followed.episodes(), [vec![1, 2], vec![3]]);
        assert!(followed.end_ms() < followed.time_ms);
    }
}
