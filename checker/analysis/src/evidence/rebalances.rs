//! When a consumer's position may have moved: rebalances, and what else disturbs it.
//!
//! Where a client records its rebalances, a subscription excuses a skip or a step back only across
//! one of them. A client is known to record them for a key once an operation of its process has
//! named the key in its rebalance log: being given a key is a rebalance too. The log has an entry
//! for each time that keys were given or taken. Who took its keys by hand is moved by none.
//!
//! After a rebalance a consumer goes on where its group had committed, so one that goes on anywhere
//! else has no excuse, where it is known that something was committed, and what may have been.

use std::cell::OnceCell;

use checker_history::{Function, KeyId, Op, Outcome, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};

use super::group_offsets::GroupOffsets;
use super::jumps::Jump;
use super::watermarks::Watermarks;
use crate::facts::Facts;

/// What moved positions, by process and in order of completion.
#[derive(Default)]
pub(crate) struct Rebalances<'h> {
    logged: FxHashMap<(ProcessId, KeyId), Vec<u32>>,
    /// When the operations in which they lie began, by their completion.
    began: FxHashMap<u32, u32>,
    disturbed: FxHashMap<ProcessId, Vec<u32>>,
    /// When a process last said what it wants to read, and whether it took keys by hand.
    attached: FxHashMap<ProcessId, Vec<(u32, bool)>>,
    /// Who ever began at the beginning on purpose: each rebalance may lead there again.
    seeks: FxHashSet<ProcessId>,
    offsets: OnceCell<GroupOffsets<'h>>,
}

impl<'h> Rebalances<'h> {
    /// Collects them; costs next to nothing where no consumer subscribed.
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
            // A poll or transaction that did not end ok may rewind its consumer, or not.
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

    /// Whether a step is to be excused by nothing that is known: no rebalance lies there, or none
    /// that can have led to where the consumer went on.
    pub fn excuse_nothing(&self, facts: &Facts<'h>, watermarks: &Watermarks, step: &Jump) -> bool {
        let to = facts.history.op(step.to_op);
        // A group beside them excuses nothing of those who are not in it.
        let outside = |attached: &Vec<(u32, bool)>| attached.iter().all(|&(_, by_hand)| by_hand);
        if facts.history.has_members() && self.attached.get(&to.process).is_some_and(outside) {
            return true;
        }
        let polled = to.completed.seq;
        // What was committed may be gone: then consumers begin where their settings say.
        let gone = watermarks.of(step.key).deleted_below(polled) > Some(0);
        let gone = gone || facts.history.compacts();
        self.contiguous(facts, step) || !gone && self.led_elsewhere(facts, step)
    }

    /// Whether a rebalance lies between two polls, or within the later, before which the group had
    /// committed, and neither that nor anything else that may have been committed leads to where
    /// the later poll begins.
    fn led_elsewhere(&self, facts: &Facts<'h>, step: &Jump) -> bool {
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
        let offsets = self
            .offsets
            .get_or_init(|| GroupOffsets::collect(facts.history));
        let moment = (self.began[moved], to.completed.seq);
        offsets.lead_elsewhere(facts, (from.process, step.key), moment, first)
    }

    /// Whether nothing can have moved the consumer between two polls: its rebalances are recorded,
    /// and none lies between. One within the earlier poll may have come after its records, unless
    /// it is the first since the consumer subscribed: by that it was given the key.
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
        let given = logged.get(since) == Some(&from.completed.seq);
        let after = since + usize::from(given);
        logged[0] <= from.completed.seq && !logged[after..].iter().any(within)
    }
}
