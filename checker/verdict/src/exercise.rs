//! Per-partition and per-fault criteria for [`crate::vacuity`].
//!
//! * `operations-in-faults`: some client operation overlapped each fault. Otherwise the fault
//!   tested nothing.
//! * `acks-at-risk`: some messages were acknowledged before their partition changed leader. Only
//!   those could have been lost in an election.
//! * `partitions-in-use`: every partition that the sampler queried had acknowledged messages. An
//!   idle partition proves nothing.

use checker_analysis::facts::acknowledged;
use checker_analysis::timeline::Fault;
use checker_analysis::timeline::Timeline;
use checker_history::{History, KeyId, Op, RunKind};

use crate::Criterion;

/// `operations-in-faults`.
pub(super) fn operations_in_faults(history: &History, faults: &[Fault]) -> Option<Criterion> {
    let effective: Vec<&Fault> = faults.iter().filter(|f| f.took_effect()).collect();
    if effective.is_empty() {
        return None;
    }
    let mut met = vec![0_u64; effective.len()];
    for op in history.data_ops() {
        for (count, fault) in met.iter_mut().zip(&effective) {
            *count += u64::from(fault.overlaps(op));
        }
    }
    let pairs = || effective.iter().zip(&met);
    let alone = pairs().filter(|(_, count)| **count == 0);
    let alone: Vec<String> = alone.map(|(fault, _)| fault.label()).collect();
    let achieved = effective.len() - alone.len();
    let fewest = met.iter().min().copied().unwrap_or(0);
    let mut says = format!(
        "{achieved} of {} faults overlapped client operations (fewest operations in a fault: \
         {fewest})",
        effective.len()
    );
    if !alone.is_empty() {
        says += &format!(" (exceptions: {})", alone.join(", "));
    }
    let (achieved, all) = (achieved as u64, effective.len() as u64);
    Some(Criterion::at_least(
        "operations-in-faults",
        achieved,
        all,
        says,
    ))
}

/// Acknowledgement statistics over all partitions.
pub(super) struct Partitions {
    /// Partitions that the sampler queried.
    sampled: u64,
    /// Those with acknowledged messages.
    used: u64,
    /// The first few without any.
    idle: Vec<String>,
    /// Messages acknowledged before a leader change that preceded the planned restart.
    at_risk: u64,
}

const NAMED: usize = 5;

impl Partitions {
    pub(super) fn of(history: &History, timeline: &Timeline) -> Self {
        let watermarks = &timeline.watermarks;
        let keys = history.keys().len();
        let last_change = |key| timeline.leader_changes(key).last();
        let changed: Vec<_> = history.keys().iter().map(last_change).collect();
        let (mut counts, mut at_risk) = (vec![0_u64; keys], 0);
        for op in history.data_ops() {
            for (key, count) in acknowledged_by_key(history, op) {
                counts[key] += count;
                if changed[key].is_some_and(|change| op.completed.seq < change.seq) {
                    at_risk += count;
                }
            }
        }
        // An application's inputs may have fewer keys than its topic has partitions.
        let is_idle = |key: KeyId| counts[key.at()] == 0 && !history.is_input(key);
        let idle = watermarks.iter().filter(|(key, _)| is_idle(*key));
        let idle = idle.map(|(key, _)| history.keys().name(key).to_owned());
        let idle: Vec<String> = idle.collect();
        let sampled = watermarks.iter().count() as u64;
        Self {
            sampled,
            used: sampled - idle.len() as u64,
            idle: idle.into_iter().take(NAMED).collect(),
            at_risk,
        }
    }

    /// `acks-at-risk`.
    pub(super) fn at_risk(&self) -> Criterion {
        let n = self.at_risk;
        let says =
            format!("{n} messages were acknowledged before a leader change on their partition");
        Criterion::at_least("acks-at-risk", n, 1, says)
    }

    /// `partitions-in-use`.
    pub(super) fn in_use(&self) -> Option<Criterion> {
        if self.sampled == 0 {
            return None;
        }
        let mut says = format!(
            "messages were acknowledged in {} of {} partitions",
            self.used, self.sampled
        );
        if !self.idle.is_empty() {
            let more = self.sampled - self.used - self.idle.len() as u64;
            let more = if more > 0 {
                format!(" and {more} more")
            } else {
                String::new()
            };
            says += &format!(" (idle: {}{more})", self.idle.join(", "));
        }
        Some(Criterion::at_least(
            "partitions-in-use",
            self.used,
            self.sampled,
            says,
        ))
    }
}

fn acknowledged_by_key<'a>(
    history: &'a History,
    op: &'a Op,
) -> impl Iterator<Item = (usize, u64)> + 'a {
    let sends = history.runs_of(op, RunKind::Send);
    sends.map(move |run| {
        let records = history.records(run).iter();
        let count = records.filter(|&&record| acknowledged(op, record)).count();
        (run.key.at(), count as u64)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use checker_history::script::script;

    #[test]
    fn only_what_was_acknowledged_before_another_leader_is_at_risk() {
        let history = script(
            "
            0 ok send x-0=1@0 x-0=2@1
            sample x-0 hw=2 epoch=3 asked=1
            0 ok send x-0=3@2 x-1=1@0
            sample x-0 hw=3 epoch=4 asked=2
            0 ok send x-0=4@3
            sample x-1 hw=1 epoch=1 asked=1
            ",
        );
        let partitions = Partitions::of(&history, &Timeline::of(&history));
        assert_eq!(partitions.at_risk, 3);
        assert!(partitions.in_use().expect("sampled").met);
        let calm = script("0 ok send x-0=1@0\nsample x-0 hw=1 epoch=3 asked=1");
        let partitions = Partitions::of(&calm, &Timeline::of(&calm));
        assert!(!partitions.at_risk().met);
    }

    #[test]
    fn an_idle_partition_is_named() {
        let history = script(
            "
            0 ok send x-0=1@0
            0 fail send x-1=1
            sample x-0 hw=1 epoch=1 asked=1
            sample x-1 hw=0 epoch=1 asked=1
            ",
        );
        let partitions = Partitions::of(&history, &Timeline::of(&history));
        let criterion = partitions.in_use().expect("sampled");
        assert!(!criterion.met);
        assert!(
            criterion.says.ends_with("1 of 2 partitions (idle: x-1)"),
            "{}",
            criterion.says
        );
    }

    #[test]
    fn a_fault_without_concurrent_operations_is_vacuous() {
        let step = |id: u32, step: &str| {
            format!(
                r#"{{"process":"nemesis","type":"info","f":"kill","value":{{"fault":"kill","id":{id},"step":"{step}","targets":[1]}}}}"#
            )
        };
        let history = script(&format!(
            "{}\n{}\n0 ok send x-0=1@0\n{}\n{}\n{}\n{}",
            step(1, "asked"),
            step(1, "effective"),
            step(1, "verified"),
            step(2, "asked"),
            step(2, "effective"),
            step(2, "verified"),
        ));
        let faults = Timeline::of(&history).faults;
        let criterion = operations_in_faults(&history, &faults).expect("there are faults");
        assert!(!criterion.met);
        assert!(
            criterion.says.ends_with("(exceptions: fault 2 (kill))"),
            "{}",
            criterion.says
        );
    }
}
