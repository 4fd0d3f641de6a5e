//! Tracks when a consumer's position may have moved: rebalances and other disturbances.
//!
//! If a client records its rebalances, a subscription excuses a skip or a step back only across a
//! rebalance. A client is known to record them for a key once an operation of its process lists the
//! key in its rebalance log. The log has an entry for every assignment and revocation, including
//! the first. A consumer with a manual assignment is never rebalanced.
//!
//! After a rebalance a consumer resumes at its group's committed offset. Resuming anywhere else is
//! not excused, provided that the group is known to have committed and all possible commits are
//! known.

use std::cell::OnceCell;

use checker_history::{Function, KeyId, Op, OpId, Outcome, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};

use super::group_offsets::GroupOffsets;
use super::jumps::Jump;
use crate::facts::Facts;

/// The events that moved positions, by process and in order of completion.
#[derive(Default)]
pub(crate) struct Rebalances<'h> {
    logged: FxHashMap<(ProcessId, KeyId), Vec<u32>>,
    /// Maps the completion of each operation with a rebalance to its invocation.
    began: FxHashMap<u32, u32>,
    disturbed: FxHashMap<ProcessId, Vec<u32>>,
    /// By process, each assign or subscribe, and whether it was a manual assignment.
    attached: FxHashMap<ProcessId, Vec<(u32, bool)>>,
    /// The processes that ever sought to the beginning. Any rebalance may take them there again.
    seeks: FxHashSet<ProcessId>,
    offsets: OnceCell<GroupOffsets<'h>>,
}

impl<'h> Rebalances<'h> {
    /// Collects the rebalances. Costs almost nothing if no consumer subscribed.
    pub fn collect(facts: &Facts<'h>) -> Rebalances<'h> {
        let mut all = Rebalances::default();
        let subscribes = |op: &Op| op.function == Function::Subscribe;
        let mut details = facts.history.details.iter();
        if details.all(|detail| detail.rebalanced.is_empty())
            && !facts.history.ops().iter().any(subscribes)
        {
            return all;
        }
        for (_, op) in facts.history.iter() {
            let detail = facts.history.detail(op);
            if detail.is_some_and(|detail| detail.seek_to_beginning) {
                all.seeks.insert(op.process);
            }
            for &key in detail.into_iter().flat_map(|detail| &detail.rebalanced) {
                all.began.insert(op.completed.seq, op.invoked.seq);
                all.logged
                    .entry((op.process, key))
                    .or_default()
                    .push(op.completed.seq);
            }
            let reattached = matches!(op.function, Function::Assign | Function::Subscribe);
            if reattached {
                let attached = all.attached.entry(op.process).or_default();
                attached.push((op.completed.seq, op.function == Function::Assign));
            }
            // A poll or transaction that did not complete ok may or may not rewind its consumer.
            let undone = op.function.is_data() && op.outcome != Outcome::Ok;
            if reattached || undone || op.function == Function::Crash {
                all.disturbed
                    .entry(op.process)
                    .or_default()
                    .push(op.completed.seq);
            }
        }
        all
    }

    /// Whether a step is known to have no excuse: there was no rebalance, or none that can have led
    /// to where the consumer resumed. A committed offset below `log_start` may have been deleted,
    /// and consumers then follow `auto.offset.reset`.
    pub fn is_inexcusable(&self, facts: &Facts<'h>, log_start: i64, step: &Jump) -> bool {
        let to = facts.history.op(step.to_op);
        // A group in the same run does not excuse consumers outside it.
        let outside = |attached: &Vec<(u32, bool)>| attached.iter().all(|&(_, manual)| manual);
        if facts.history.has_members() && self.attached.get(&to.process).is_some_and(outside) {
            return true;
        }
        self.contiguous(facts, step)
            || !facts.history.compacts() && self.led_elsewhere(facts, step, log_start)
    }

    /// The last operation before a step's later poll ended that may have moved its consumer.
    pub fn cause(&self, facts: &Facts, step: &Jump) -> Option<OpId> {
        let to = facts.history.op(step.to_op);
        let logged = self.logged.get(&(to.process, step.key));
        let lists = logged.into_iter().chain(self.disturbed.get(&to.process));
        let last_of = |events: &Vec<u32>| {
            let earlier = events.partition_point(|&event| event <= to.completed.seq);
            events[..earlier].last().copied()
        };
        let event = lists.filter_map(last_of).max()?;
        let ops = facts.history.ops();
        Some(OpId(
            ops.partition_point(|op| op.completed.seq < event) as u32
        ))
    }

    /// Whether a rebalance occurred between two polls or during the later one, the group had
    /// committed before it, and no possibly committed offset leads to where the later poll starts.
    fn led_elsewhere(&self, facts: &Facts<'h>, step: &Jump, log_start: i64) -> bool {
        let (from, to) = (facts.history.op(step.from_op), facts.history.op(step.to_op));
        let between = from.completed.seq + 1..=to.completed.seq;
        let mut disturbed = self.disturbed.get(&from.process).into_iter().flatten();
        let logged = self.logged.get(&(from.process, step.key));
        let mut moved = logged.into_iter().flatten();
        let Some(moved) = moved.find(|at| between.contains(at)) else {
            return false;
        };
        let first = step.to.0.offset;
        let seeks = self.seeks.contains(&from.process);
        if seeks || first < 0 || disturbed.any(|at| between.contains(at)) {
            return false;
        }
        let offsets = self.offsets.get_or_init(|| GroupOffsets::collect(facts));
        let moment = (self.began[moved], to.completed.seq);
        offsets.lead_elsewhere(facts, (from.process, step.key), moment, (log_start, first))
    }

    /// Whether nothing can have moved the consumer between two polls: its rebalances are recorded,
    /// and none lies in between. A rebalance during the earlier poll may have followed its records,
    /// unless it is the first since the consumer subscribed, which assigned the key.
    pub fn contiguous(&self, facts: &Facts, step: &Jump) -> bool {
        let (from, to) = (facts.history.op(step.from_op), facts.history.op(step.to_op));
        let within = |seq: &u32| (from.completed.seq..=to.completed.seq).contains(seq);
        let disturbed = self.disturbed.get(&from.process);
        if disturbed.is_some_and(|moments| moments.iter().any(within)) {
            return false;
        }
        let attached = self
            .attached
            .get(&from.process)
            .map_or(&[][..], Vec::as_slice);
        let before = attached.partition_point(|(at, _)| *at < from.completed.seq);
        if before.checked_sub(1).is_some_and(|last| attached[last].1) {
            return true;
        }
        let Some(logged) = self.logged.get(&(from.process, step.key)) else {
            return false;
        };
        let subscribed = before.checked_sub(1).map_or(0, |last| attached[last].0);
        let since = logged.partition_point(|at| *at < subscribed);
        let assigned = logged.get(since) == Some(&from.completed.seq);
        let after = since + usize::from(assigned);
        logged[0] <= from.completed.seq && !logged[after..].iter().any(within)
    }
}
