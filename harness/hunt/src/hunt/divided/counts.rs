//! The figures of a hunt's summary that can be added up.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Exposure;
use crate::hunt::Summary;

type ByName = BTreeMap<String, u64>;

/// The fields mean the same as in [`Summary`].
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Counts {
    runs: u64,
    run_seconds: f64,
    accepted_runs: u64,
    transactions: u64,
    within_scopes: u64,
    leader_changes: u64,
    workloads: u64,
    verdicts: ByName,
    accepted: ByName,
    faults: ByName,
    situations: ByName,
    actions: ByName,
}

impl Counts {
    pub fn of(summary: &Summary) -> Self {
        Self {
            runs: summary.runs,
            run_seconds: summary.run_seconds,
            accepted_runs: summary.accepted_runs,
            transactions: summary.exposure.transactions,
            within_scopes: summary.exposure.within_scopes,
            leader_changes: summary.leader_changes,
            workloads: summary.clients.workloads,
            verdicts: summary.verdicts.clone(),
            accepted: summary.accepted.clone(),
            faults: summary.faults.clone(),
            situations: summary.situations.clone(),
            actions: summary.clients.actions.clone(),
        }
    }

    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            runs: self.runs - earlier.runs,
            run_seconds: self.run_seconds - earlier.run_seconds,
            accepted_runs: self.accepted_runs - earlier.accepted_runs,
            transactions: self.transactions - earlier.transactions,
            within_scopes: self.within_scopes - earlier.within_scopes,
            leader_changes: self.leader_changes - earlier.leader_changes,
            workloads: self.workloads - earlier.workloads,
            verdicts: difference(&self.verdicts, &earlier.verdicts),
            accepted: difference(&self.accepted, &earlier.accepted),
            faults: difference(&self.faults, &earlier.faults),
            situations: difference(&self.situations, &earlier.situations),
            actions: difference(&self.actions, &earlier.actions),
        }
    }

    pub(crate) fn add_to(self, summary: &mut Summary) {
        summary.runs += self.runs;
        summary.run_seconds += self.run_seconds;
        summary.accepted_runs += self.accepted_runs;
        summary.exposure += Exposure {
            transactions: self.transactions,
            within_scopes: self.within_scopes,
        };
        summary.leader_changes += self.leader_changes;
        summary.clients.workloads += self.workloads;
        add(&mut summary.verdicts, self.verdicts);
        add(&mut summary.accepted, self.accepted);
        add(&mut summary.faults, self.faults);
        add(&mut summary.situations, self.situations);
        add(&mut summary.clients.actions, self.actions);
    }

    /// Adds only the names, because a summary also lists what has never happened.
    pub(crate) fn add_names_to(self, summary: &mut Summary) {
        for name in self.situations.into_keys() {
            summary.situations.entry(name).or_default();
        }
        for name in self.actions.into_keys() {
            summary.clients.actions.entry(name).or_default();
        }
        for (reason, runs) in self.accepted {
            let total = summary.accepted.entry(reason).or_default();
            *total = runs.max(*total);
        }
    }
}

/// A new name is kept, even with a count of zero.
fn difference(now: &ByName, earlier: &ByName) -> ByName {
    let mut changes = ByName::new();
    for (name, count) in now {
        let before = earlier.get(name);
        if before != Some(count) {
            changes.insert(name.clone(), count.saturating_sub(*before.unwrap_or(&0)));
        }
    }
    changes
}

fn add(totals: &mut ByName, more: ByName) {
    for (name, count) in more {
        *totals.entry(name).or_default() += count;
    }
}
