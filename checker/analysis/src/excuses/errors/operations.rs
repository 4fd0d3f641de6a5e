//! What the causes of fatal errors need to know about a history's operations.

use checker_history::{Function, History, KeyId, Moment, Op, OpId, Outcome, ProcessId, RunKind};
use rustc_hash::FxHashMap;

/// The events from a process's first invocation to its last completion.
#[derive(Clone, Copy)]
pub(super) struct Activity {
    pub first: u32,
    pub last: u32,
}

/// It comes from one pass over them.
#[derive(Default)]
pub(super) struct Operations<'h> {
    pub by_transactional_id: FxHashMap<&'h str, Vec<OpId>>,
    /// For each position in those lists, the earliest invocation from that position on.
    pub earliest_invocations: FxHashMap<&'h str, Vec<u32>>,
    /// By group and instance id, the processes that were that static member.
    pub by_instance: FxHashMap<(&'h str, &'h str), Vec<ProcessId>>,
    pub activity: FxHashMap<ProcessId, Activity>,
    /// By producer id, each send with its epoch.
    pub epochs: FxHashMap<i64, Vec<(i64, OpId)>>,
    /// By process and function, and for sends also by key.
    pub first_success: FxHashMap<(ProcessId, Function, Option<KeyId>), u32>,
    /// The same for all processes. A transaction with messages counts as a send.
    pub first_of_any_process: FxHashMap<(Function, Option<KeyId>), Moment>,
    /// The `change-topic` operations that did not fail.
    pub topic_changes: Vec<OpId>,
}

impl<'h> Operations<'h> {
    pub fn of(history: &'h History) -> Self {
        let mut all = Self::default();
        for (id, op) in history.iter() {
            all.add(history, id, op);
            all.add_names(history, id, op);
        }
        for (name, ids) in &all.by_transactional_id {
            let mut earliest = Vec::from_iter(ids.iter().map(|id| history.op(*id).invoked.seq));
            for position in (1..earliest.len()).rev() {
                earliest[position - 1] = earliest[position - 1].min(earliest[position]);
            }
            all.earliest_invocations.insert(*name, earliest);
        }
        all
    }

    fn add(&mut self, history: &History, id: OpId, op: &Op) {
        let (first, last) = (op.invoked.seq, op.completed.seq);
        let activity = self.activity.entry(op.process);
        let activity = activity.or_insert(Activity { first, last });
        activity.last = activity.last.max(last);
        if op.outcome == Outcome::Ok {
            let function = match sent_keys(history, op).next() {
                Some(_) => Function::Send,
                None => op.function,
            };
            for key in sent_keys(history, op).map(Some).chain([None]) {
                let of_any = self.first_of_any_process.entry((function, key));
                of_any.or_insert(op.completed);
                let success = (op.process, op.function, key);
                self.first_success.entry(success).or_insert(last);
            }
        }
        if op.function == Function::ChangeTopic && op.outcome != Outcome::Fail {
            self.topic_changes.push(id);
        }
    }

    fn add_names(&mut self, history: &'h History, id: OpId, op: &Op) {
        let Some(detail) = history.detail(op) else {
            return;
        };
        if let Some(name) = detail.transactional_id.as_deref() {
            self.by_transactional_id.entry(name).or_default().push(id);
        } else if let Some((producer, epoch)) = detail.producer {
            let sends = self.epochs.entry(producer).or_default();
            sends.push((epoch, id));
        }
        if let Some(member) = detail.group.as_deref().zip(detail.instance()) {
            let processes = self.by_instance.entry(member).or_default();
            if !processes.contains(&op.process) {
                processes.push(op.process);
            }
        }
    }
}

pub(super) fn sent_keys<'h>(
    history: &'h History,
    op: &Op,
) -> impl Iterator<Item = KeyId> + use<'h> {
    history.runs_of(op, RunKind::Send).map(|run| run.key)
}
