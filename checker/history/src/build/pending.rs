//! Holds invocations until they complete, and pairs each completion with its invocation.

use rustc_hash::FxHashMap;

use super::{Builder, Slice, in_transaction, keep};
use crate::extra_fields::FIELDS;
use crate::select::keeps_operation;
use crate::{
    Detail, Function, History, KeyId, Moment, NO_DETAIL, Op, Outcome, Process, ProcessId, Record,
    Run, RunKind, Value,
};

/// An invocation that has not completed.
pub(super) struct Pending {
    index: i64,
    pub(super) invoked: Moment,
    /// It has a poll.
    pub(super) untold: bool,
    pub(super) runs: Vec<Run>,
    pub(super) records: Vec<Record>,
    /// The offset that its runs' record positions are relative to.
    pub(super) base: u32,
    pub(super) detail: Option<Box<Detail>>,
}

impl Pending {
    pub(super) fn slice(&self) -> Slice<'_> {
        Slice {
            runs: &self.runs,
            records: &self.records,
            base: self.base,
            untold: self.untold,
        }
    }
}

impl Builder {
    pub(super) fn add_pending(
        &mut self,
        pairing: (ProcessId, Function),
        index: i64,
        invoked: Moment,
        detail: Option<Box<Detail>>,
        slice: &Slice,
    ) {
        let mut pending = self.spare.pop().unwrap_or_else(|| Pending {
            index,
            invoked,
            untold: false,
            runs: Vec::new(),
            records: Vec::new(),
            base: 0,
            detail: None,
        });
        pending.index = index;
        pending.invoked = invoked;
        pending.untold = slice.untold;
        pending.detail = detail;
        pending.base = slice.base;
        pending.runs.clear();
        pending.runs.extend_from_slice(slice.runs);
        pending.records.clear();
        pending.records.extend_from_slice(slice.records);
        if let Some(replaced) = self.pending.insert(pairing, pending) {
            self.abandoned.entry(pairing).or_default().push(replaced);
        }
    }

    /// Takes the invocation that a completion belongs to. Several may be pending, for an unnamed
    /// process or a client that was not sequential. It then picks the one that sent the same
    /// messages (for an unnamed process, the oldest such).
    pub(super) fn take_pending(
        &mut self,
        pairing: (ProcessId, Function),
        slice: &Slice,
    ) -> Option<Pending> {
        let known = self.history.process(pairing.0) != Process::Unknown;
        if known && !self.abandoned.contains_key(&pairing) {
            return self.pending.remove(&pairing);
        }
        fn sent<'s>(slice: &'s Slice<'s>) -> impl Iterator<Item = (KeyId, Value)> + 's {
            let writes = |run: &&Run| matches!(run.kind, RunKind::Send | RunKind::Append);
            let runs = slice.runs.iter().filter(writes);
            runs.flat_map(|run| {
                let from = (run.start - slice.base) as usize;
                let records = &slice.records[from..from + run.len as usize];
                records.iter().map(|record| (run.key, record.value))
            })
        }
        let alike = |pending: &Pending| sent(&pending.slice()).eq(sent(slice));
        if known && self.pending.get(&pairing).is_some_and(alike) {
            return self.pending.remove(&pairing);
        }
        let abandoned = self.abandoned.get_mut(&pairing);
        let mut taken = abandoned
            .and_then(|all| Some(all.remove(all.iter().position(alike)?)))
            .or_else(|| self.pending.remove(&pairing))?;
        if !known && sent(slice).next().is_none() {
            self.backdate_to_oldest(pairing, &mut taken);
        }
        Some(taken)
    }

    /// Operations of an unnamed process that wrote nothing are indistinguishable: while others are
    /// pending, each may have begun when the oldest did.
    fn backdate_to_oldest(&mut self, pairing: (ProcessId, Function), taken: &mut Pending) {
        let oldest = self.oldest.remove(&pairing);
        if let Some(oldest) = oldest.filter(|oldest| oldest.seq < taken.invoked.seq) {
            taken.invoked = oldest;
        }
        let others = self
            .abandoned
            .get(&pairing)
            .is_some_and(|all| !all.is_empty());
        if others || self.pending.contains_key(&pairing) {
            self.oldest.insert(pairing, taken.invoked);
        }
    }

    pub(super) fn recycle(&mut self, pending: Option<Pending>) {
        if let Some(pending) = pending.filter(|_| self.spare.len() < 1024) {
            self.spare.push(pending);
        }
    }
}

/// Merges a completion's details with those that only its invocation has.
pub(super) fn inherit(
    completion: Option<Box<Detail>>,
    invocation: Option<Box<Detail>>,
) -> Box<Detail> {
    let Some(mut detail) = completion else {
        return invocation.unwrap_or_default();
    };
    let Some(mut invoked_with) = invocation else {
        detail.producer_told_late = detail.producer.is_some();
        return detail;
    };
    detail.producer_told_late = detail.producer.is_some() && invoked_with.producer.is_none();
    detail.seek_to_beginning |= invoked_with.seek_to_beginning;
    detail.epoch_bumped |= invoked_with.epoch_bumped;
    for field in FIELDS.iter().filter(|field| field.is_of_invocation) {
        if let Some(value) = invoked_with.other.remove(field.name) {
            detail.other.entry(field.name).or_insert(value);
        }
    }
    detail.group = detail.group.or(invoked_with.group);
    detail.topic = detail.topic.or(invoked_with.topic);
    detail.member = detail.member.or(invoked_with.member);
    detail.generation = detail.generation.or(invoked_with.generation);
    detail.transactional_id = detail.transactional_id.or(invoked_with.transactional_id);
    detail.producer = detail.producer.or(invoked_with.producer);
    detail
}

type Open<'p> = (ProcessId, Function, &'p Pending);

/// Invocations that have not completed, in order.
pub(super) fn sorted<'p>(
    pending: &'p FxHashMap<(ProcessId, Function), Pending>,
    abandoned: &'p FxHashMap<(ProcessId, Function), Vec<Pending>>,
) -> Vec<Open<'p>> {
    let pending = pending
        .iter()
        .map(|(&(process, function), pending)| (process, function, pending));
    let abandoned = abandoned.iter().flat_map(|(&(process, function), all)| {
        all.iter().map(move |pending| (process, function, pending))
    });
    let mut open: Vec<_> = pending.chain(abandoned).collect();
    open.sort_by_key(|(_, _, pending)| pending.invoked.seq);
    open
}

pub(super) fn push_open(
    history: &mut History,
    (process, function, pending): Open,
    keeps: impl Fn(KeyId) -> bool,
) {
    let mut detail = NO_DETAIL;
    if let Some(of_invocation) = &pending.detail {
        detail = history.details.len() as u32;
        history.details.push((**of_invocation).clone());
    }
    let runs = history.runs.len() as u32;
    keep(history, &pending.slice(), keeps);
    let kept = history.runs.len() - runs as usize;
    if !keeps_operation(history, function, pending.runs.len(), kept) {
        return;
    }
    history.ops.push(Op {
        index: pending.index,
        invoked: pending.invoked,
        completed: Moment::NEVER,
        process,
        outcome: Outcome::Open,
        function,
        transactional: in_transaction(history, function, pending.detail.as_deref()),
        untold: false,
        runs: (runs, history.runs.len() as u32 - runs),
        detail,
    });
}
