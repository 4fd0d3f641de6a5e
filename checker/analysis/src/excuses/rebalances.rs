//! Which jumps of a consumer a rebalance explains.
//!
//! After an assignment, a consumer resumes at its group's committed offset. So one assignment
//! explains at most one jump on each partition, and only a jump to where a commit leads.

use checker_history::{KeyId, OpId, ProcessId, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Event, Excuse, Excuses, Reason};
use crate::evidence::consumer_starts::Reset;
use crate::evidence::group_offsets::{Resumption, Source};
use crate::evidence::jumps::{Jump, Jumps};
use crate::evidence::rebalances::{Cause, Move, Rebalances};
use crate::facts::Dialect;

/// The reasons for the jumps that a rebalance explains, by their positions in [`Jumps`].
#[derive(Default)]
pub(crate) struct RebalanceReasons {
    pub within_polls: FxHashMap<usize, Reason>,
    pub across_polls: FxHashMap<usize, Reason>,
}

impl Excuses<'_> {
    /// Gives each assignment to the first jump that needs it, and that it can explain.
    pub fn rebalance_reasons(&self, jumps: &Jumps) -> RebalanceReasons {
        let mut reasons = RebalanceReasons::default();
        if jumps.within_polls.is_empty() && jumps.across_polls.is_empty() {
            return reasons;
        }
        let history = self.facts.history;
        let mut search = Search {
            excuses: self,
            rebalances: match self.facts.dialect {
                Dialect::Own => Rebalances::collect(history),
                Dialect::Jepsen => Rebalances::default(),
            },
            compacts_unknown_keys: history.compacts() && !history.has_record_keys(),
            used: FxHashSet::default(),
        };
        let within = jumps.within_polls.iter().enumerate();
        let within = within.filter(|(_, jump)| search.unused_assignment(jump).is_some());
        let mut in_order = Vec::from_iter(jumps.across_polls.iter().enumerate().chain(within));
        // The sort is stable, so a jump to an operation's first record precedes those within it.
        in_order.sort_by_key(|(_, jump)| jump.to_op);
        for (position, jump) in in_order {
            let (found, reason) = match jump.from_op == jump.to_op {
                true => (&mut reasons.within_polls, search.within_poll(jump)),
                false => (&mut reasons.across_polls, search.across_polls(jump)),
            };
            found.extend(reason.map(|reason| (position, reason)));
        }
        reasons
    }
}

struct Search<'e, 'h> {
    excuses: &'e Excuses<'h>,
    rebalances: Rebalances,
    /// Any record may have been compacted.
    compacts_unknown_keys: bool,
    /// The numbers of the moves that have explained a jump on a key.
    used: FxHashSet<(KeyId, usize)>,
}

fn shown_by(op: Option<OpId>) -> Reason {
    Excuse::Rebalance.because([op.map(Event::Op)])
}

impl Search<'_, '_> {
    fn within_poll(&mut self, jump: &Jump) -> Option<Reason> {
        let assignment = self.unused_assignment(jump)?;
        if self.has_other_explanation(jump) || !self.may_resume_there(assignment, jump) {
            return None;
        }
        self.used.insert((jump.key, assignment.number));
        Some(shown_by(Some(assignment.op)))
    }

    fn across_polls(&mut self, jump: &Jump) -> Option<Reason> {
        let process = self.process(jump);
        // A group in the same run does not excuse consumers outside it.
        if self.excuses.facts.history.has_members() && self.rebalances.is_always_manual(process) {
            return None;
        }
        if !self.rebalances.are_recorded(process, jump) {
            let subscription = self.rebalances.attachment_before(process, jump.to_op);
            return Some(shown_by(subscription.map(|(op, _)| op)));
        }
        if let Some(rolled_back) = self.continued_rollback(jump) {
            return Some(shown_by(Some(rolled_back)));
        }
        let moved = self.free_move(jump).or_else(|| {
            let earliest = self.earliest_unused_move(jump)?;
            self.may_resume_there(earliest, jump).then_some(earliest)
        })?;
        if !self.has_other_explanation(jump) {
            self.used.insert((jump.key, moved.number));
        }
        Some(shown_by(Some(moved.op)))
    }

    fn process(&self, jump: &Jump) -> ProcessId {
        self.excuses.facts.history.op(jump.to_op).process
    }

    fn is_unused(&self, jump: &Jump, moved: &Move) -> bool {
        !self.used.contains(&(jump.key, moved.number))
    }

    fn unused_assignment(&self, jump: &Jump) -> Option<Move> {
        let mut assignments = self.rebalances.assignments(self.process(jump), jump);
        (assignments.find(|moved| self.is_unused(jump, moved))).copied()
    }

    /// The earliest move leaves the later ones for later jumps.
    fn earliest_unused_move(&self, jump: &Jump) -> Option<Move> {
        let mut others = self.rebalances.other_moves(self.process(jump), jump).iter();
        let other = others.find(|moved| self.is_unused(jump, moved)).copied();
        let candidates = other.into_iter().chain(self.unused_assignment(jump));
        candidates.min_by_key(|moved| moved.op)
    }

    /// A move that can have led there whatever the group has committed.
    fn free_move(&self, jump: &Jump) -> Option<Move> {
        let is_free = |moved: &&Move| match moved.cause {
            Cause::ManualAssignment => true,
            Cause::UnknownPoll => jump.delta() > 1,
            Cause::Assignment | Cause::Reassignment | Cause::Rewind => false,
        };
        let others = self.rebalances.other_moves(self.process(jump), jump).iter();
        let mut free = others.filter(is_free);
        free.find(|moved| self.is_unused(jump, moved)).copied()
    }

    /// The last operation that polled the key and did not complete ok, if the consumer then read
    /// its records again, or went on after them.
    fn continued_rollback(&self, jump: &Jump) -> Option<OpId> {
        let history = self.excuses.facts.history;
        let others = self.rebalances.other_moves(self.process(jump), jump);
        let (op, first, last) = others.iter().rev().find_map(|moved| {
            let runs = history.runs_of(history.op(moved.op), RunKind::Poll);
            let of_key = runs.filter(|run| run.key == jump.key);
            let mut records = of_key.flat_map(|run| history.records(run));
            let first = records.next()?;
            Some((moved.op, first, records.last().unwrap_or(first)))
        })?;
        let positions = [first.offset, last.offset.saturating_add(1)];
        let leads_there = |position: i64| position < 0 || self.leads_there(position, jump);
        positions.into_iter().any(leads_there).then_some(op)
    }

    /// Whether the skipped records may be gone, so that the jump needs no rebalance.
    fn has_other_explanation(&self, jump: &Jump) -> bool {
        if jump.delta() < 1 {
            return false;
        }
        let skip = self.excuses.skip_in(jump);
        let claim = self.excuses.of_skip(&skip, jump.key.into());
        claim.is_none_or(|claim| claim.dismissal().is_some())
            || self.excuses.is_only_a_loss(jump, &skip)
            || self.compacts_unknown_keys
    }

    /// Whether a consumer that looked up its group's offset after a move may have arrived at the
    /// jump's later record.
    fn may_resume_there(&self, moved: Move, jump: &Jump) -> bool {
        let facts = self.excuses.facts;
        let poll = facts.history.op(jump.to_op);
        let first = jump.to.0.offset;
        if first < 0 || self.rebalances.seeks(poll.process) {
            return true;
        }
        let offsets = self.excuses.group_offsets();
        let positioned = self.own_commit(jump).unwrap_or(poll.completed.seq);
        let between = (facts.history.op(moved.op).invoked.seq, positioned);
        let log_start = self.excuses.removal(jump.key, poll.completed).bound();
        let (rebalanced, _) = between;
        let start = self.excuses.consumer_starts().before(poll);
        let reset = start.and_then(|start| start.reset);
        let has_expired = offsets.group_of(poll.process).is_some_and(|group| {
            let expiry =
                (self.excuses).of_expired_offset((group, jump.key), rebalanced, jump.to_op);
            expiry.is_some()
        });
        if has_expired && (reset != Some(Reset::Earliest) || self.leads_there(0, jump)) {
            return true;
        }
        match offsets.resumption((poll.process, jump.key), between, (log_start, first), reset) {
            Resumption::Anywhere => true,
            Resumption::From(committed) => self.leads_there(committed, jump),
            Resumption::Higher => false,
        }
    }

    /// The invocation of the first commit between a member's last assignment and a forward jump.
    /// The member had its position by then, so that commit has not led it there.
    fn own_commit(&self, jump: &Jump) -> Option<u32> {
        let process = self.process(jump);
        if jump.delta() < 1 || !self.rebalances.other_moves(process, jump).is_empty() {
            return None;
        }
        let assigned = self.rebalances.assignments(process, jump).last()?.op;
        let history = self.excuses.facts.history;
        let starts = self.excuses.consumer_starts();
        // It may commit records from before the rebalance while it still looks up its position.
        if assigned <= jump.from_op
            || starts.may_have_reset(history.op(jump.to_op), history.op(assigned).invoked.seq)
        {
            return None;
        }
        let offsets = self.excuses.group_offsets();
        let entries = offsets.of(offsets.group_of(process)?, jump.key);
        let later = entries[entries.partition_point(|entry| entry.op <= assigned)..].iter();
        let mut before_poll = later.take_while(|entry| entry.op < jump.to_op);
        let commit = before_poll.find(|entry| {
            entry.source == Source::Attempt && history.op(entry.op).process == process
        })?;
        Some(commit.invoked)
    }

    /// Whether a fetch from a position may begin with the jump's later record, because every
    /// record before it may be gone.
    fn leads_there(&self, position: i64, jump: &Jump) -> bool {
        let facts = self.excuses.facts;
        let key = facts.key(jump.key);
        let (_, first) = jump.to;
        if position > key.log.offsets.at(first) {
            return false;
        }
        if self.compacts_unknown_keys {
            return true;
        }
        let polled = facts.history.op(jump.to_op).completed;
        let removal = self.excuses.removal(jump.key, polled);
        let lowest = position.max(removal.bound());
        let may_pass_losses = jump.may_pass_losses(facts);
        let earlier = (0..first).rev();
        let mut passed = earlier.take_while(|&index| key.log.offsets.at(index) >= lowest);
        passed.all(|index| {
            let number = key.log.order[index as usize];
            removal.of_compacted(number).is_some() || may_pass_losses && !key.at_index(index).read()
        })
    }
}
