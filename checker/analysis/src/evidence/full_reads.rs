//! Full reads (`drain`): the messages that each one returned, and since when each message is known
//! to have existed.
//!
//! A full read covers a range of offsets: its process's polls returned every record in that range
//! between its invocation and its completion. A full read that was cut short has no ok completion,
//! and proves nothing. If its consumer polled past the last record and received nothing, it also
//! proves where the log ends, whatever the brokers report.

use checker_history::{Drain, Function, KeyId, Moment, Op, Outcome, ProcessId, RunKind};
use rustc_hash::FxHashMap;

use crate::facts::{Facts, NONE, acknowledged};

/// One full read of one key.
#[derive(Debug)]
pub struct FullRead {
    /// Its entry in the history.
    pub drain: Drain,
    /// When it was invoked.
    pub invoked: u32,
    /// When it completed.
    pub completed: u32,
    /// Its consumer polled past the last record it received, and got nothing.
    pub asked_on: bool,
    /// The end of the poll that returned its first record.
    pub(crate) first_delivery: Option<Moment>,
    returned: Vec<bool>,
}

impl FullRead {
    /// Whether it returned that message.
    pub fn returned(&self, number: u32) -> bool {
        self.returned[number as usize]
    }

    /// Whether compaction may have removed that message before it ended.
    pub(crate) fn may_lack(&self, facts: &Facts, number: u32) -> bool {
        let ended = facts.history.op(self.drain.op).completed;
        (facts.compaction()).may_have_removed(self.drain.key, number, ended)
    }
}

/// All full reads, and the evidence to compare them with.
#[derive(Debug, Default)]
pub struct FullReads {
    /// By key, in the order of their completions.
    by_key: FxHashMap<KeyId, Vec<FullRead>>,
    /// By key: the moment from which each message is known to have existed.
    proven: FxHashMap<KeyId, Vec<u32>>,
}

/// Marks a message that is not proven to have existed.
pub const UNPROVEN: u32 = u32::MAX;

impl FullReads {
    /// Collects the full reads. Costs nothing if the history has none.
    pub fn collect(facts: &Facts) -> FullReads {
        let mut full_reads = FullReads::default();
        let mut by_process: FxHashMap<ProcessId, Vec<(u32, u32, KeyId, usize)>> =
            FxHashMap::default();
        for &drain in &facts.history.drains {
            let op = facts.history.op(drain.op);
            if op.outcome != Outcome::Ok {
                continue;
            }
            let messages = facts.key(drain.key).messages.len();
            let full_read = FullRead {
                drain,
                invoked: op.invoked.seq,
                completed: op.completed.seq,
                asked_on: false,
                first_delivery: None,
                returned: vec![false; messages],
            };
            let of_key = full_reads.by_key.entry(drain.key).or_default();
            let slot = (
                full_read.invoked,
                full_read.completed,
                drain.key,
                of_key.len(),
            );
            by_process.entry(op.process).or_default().push(slot);
            of_key.push(full_read);
            full_reads
                .proven
                .entry(drain.key)
                .or_insert_with(|| vec![UNPROVEN; messages]);
        }
        if full_reads.by_key.is_empty() {
            return full_reads;
        }
        for (_, op) in facts
            .data_ops()
            .filter(|(_, op)| op.outcome != Outcome::Open)
        {
            full_reads.prove(facts, op);
            if let Some(slots) = by_process.get(&op.process) {
                full_reads.fill(facts, op, slots);
            }
        }
        full_reads
    }

    /// Records the messages that this operation proves to exist: acknowledged, or returned by an ok
    /// poll.
    fn prove(&mut self, facts: &Facts, op: &Op) {
        for run in facts.history.runs(op) {
            let Some(proven) = self.proven.get_mut(&run.key) else {
                continue;
            };
            for (record, number) in facts.messages_of(run).filter(|&(_, n)| n != NONE) {
                let proves = match run.kind {
                    RunKind::Send => acknowledged(op, record),
                    RunKind::Poll => {
                        op.outcome == Outcome::Ok && read_is_proof(facts, run.key, number)
                    }
                    RunKind::Assign | RunKind::Append | RunKind::Read | RunKind::ReadUnknown => {
                        false
                    }
                };
                let slot = &mut proven[number as usize];
                if proves && *slot == UNPROVEN {
                    *slot = op.completed.seq;
                }
            }
        }
    }

    fn fill(&mut self, facts: &Facts, op: &Op, slots: &[(u32, u32, KeyId, usize)]) {
        for &(invoked, completed, key, at) in slots {
            // A poll without an invocation began at an unknown time, but within the full read,
            // because a process is sequential.
            let began = match op.invoked.seq {
                0 => op.completed.seq,
                known => known,
            };
            if began < invoked || op.completed.seq > completed {
                continue;
            }
            let full_read = &mut self.by_key.get_mut(&key).expect("slots are made of passes")[at];
            let runs = facts.history.runs(op).iter();
            // Records of another key do not prove that this key was fetched.
            let nothing_came = runs
                .clone()
                .all(|run| facts.history.records(run).is_empty());
            let asked = op.function == Function::Poll && op.outcome == Outcome::Ok && !op.untold;
            full_read.asked_on |= asked && nothing_came;
            for run in runs.filter(|run| run.kind == RunKind::Poll && run.key == key) {
                full_read.asked_on &= facts.history.records(run).is_empty();
                for (_, number) in facts.messages_of(run).filter(|&(_, n)| n != NONE) {
                    full_read.returned[number as usize] = true;
                }
                if run.len > 0 {
                    full_read.first_delivery.get_or_insert(op.completed);
                }
            }
        }
    }

    /// The full reads of a key, in order of completion.
    pub fn of(&self, key: KeyId) -> &[FullRead] {
        self.by_key.get(&key).map_or(&[], Vec::as_slice)
    }

    /// The moment from which a message is known to have existed; `UNPROVEN` if there is none.
    pub fn proven_at(&self, key: KeyId, number: u32) -> u32 {
        self.proven
            .get(&key)
            .map_or(UNPROVEN, |proven| proven[number as usize])
    }
}

/// Whether a read proves that the message was committed. It does not if consumers may see
/// uncommitted transactional records, or if the message was aborted (`G1a`).
pub fn read_is_proof(facts: &Facts, key: KeyId, number: u32) -> bool {
    let message = &facts.key(key).messages[number as usize];
    let Some(writer) = message.writer() else {
        return true;
    };
    let writer = facts.history.op(writer);
    !writer.transactional
        || writer.outcome == Outcome::Ok
        || (!message.failed() && !facts.history.reads_uncommitted())
}
