//! Finds the polls that returned or skipped each message, in one scan of the history.

use checker_analysis::facts::Facts;
use checker_history::{History, KeyId, Op, OpId, Outcome, Process, ProcessId, RunKind};
use rustc_hash::FxHashMap;

use super::{Piece, Subject, piece_of};

/// For each subject, the polls that returned it and those that skipped it.
#[derive(Debug, Default)]
pub(super) struct Fetches {
    returned: Vec<Vec<OpId>>,
    passed_by: Vec<Vec<OpId>>,
}

/// The subjects of one key, by offset.
type ByOffset = Vec<(i64, usize)>;

impl Fetches {
    /// Scans every poll of the subjects' keys.
    pub fn of(facts: &Facts, subjects: &[Subject], limit: usize) -> Fetches {
        let mut fetches = Fetches {
            returned: vec![Vec::new(); subjects.len()],
            passed_by: vec![Vec::new(); subjects.len()],
        };
        if subjects.is_empty() {
            return fetches;
        }
        let mut by_key: FxHashMap<KeyId, ByOffset> = FxHashMap::default();
        let mut numbers: FxHashMap<(KeyId, u32), usize> = FxHashMap::default();
        for (at, subject) in subjects.iter().enumerate() {
            numbers.insert((subject.key, subject.number), at);
            if let Some(offset) = subject.offset {
                by_key.entry(subject.key).or_default().push((offset, at));
            }
        }
        by_key
            .values_mut()
            .for_each(|offsets| offsets.sort_unstable());
        let mut positions: FxHashMap<(ProcessId, KeyId), i64> = FxHashMap::default();
        for (id, op) in facts
            .data_ops()
            .filter(|(_, op)| op.outcome != Outcome::Open)
        {
            for run in facts.history.runs_of(op, RunKind::Poll) {
                if subjects.iter().all(|subject| subject.key != run.key) {
                    continue;
                }
                let mut here = Vec::new();
                for (_, number) in facts.messages_of(run) {
                    if let Some(&at) = numbers.get(&(run.key, number)) {
                        here.push(at);
                        note(&mut fetches.returned[at], id, limit);
                    }
                }
                let offsets = facts.history.records(run).iter().filter_map(|r| r.offset());
                let Some(highest) = offsets.clone().max() else {
                    continue;
                };
                let lowest = offsets.min().expect("there is a highest");
                // A message between the previous poll's end and this one's was skipped unless this
                // poll returned it.
                let position = positions.entry((op.process, run.key)).or_insert(lowest - 1);
                let from = (*position).min(lowest);
                *position = highest;
                let Some(offsets) = by_key.get(&run.key) else {
                    continue;
                };
                let start = offsets.partition_point(|&(offset, _)| offset <= from);
                for &(_, at) in offsets[start..].iter().take_while(|&&(o, _)| o < highest) {
                    if !here.contains(&at) {
                        note(&mut fetches.passed_by[at], id, limit);
                    }
                }
            }
        }
        fetches
    }

    /// For each subject, the polls that returned it and those that skipped it.
    pub fn into_polls(self) -> impl Iterator<Item = (Vec<OpId>, Vec<OpId>)> {
        self.returned.into_iter().zip(self.passed_by)
    }

    /// The evidence for one subject.
    pub fn pieces(&self, history: &History, at: usize) -> Vec<(u32, Piece)> {
        let piece = |&id: &OpId, present: bool| {
            let op = history.op(id);
            let says = if present {
                "polled it"
            } else {
                "read past its offset"
            };
            piece_of(
                op,
                reader(history, op),
                "fetch",
                Some(present),
                says.to_owned(),
            )
        };
        let returned = self.returned[at].iter().map(|id| piece(id, true));
        returned
            .chain(self.passed_by[at].iter().map(|id| piece(id, false)))
            .collect()
    }
}

fn note(ops: &mut Vec<OpId>, id: OpId, limit: usize) {
    if ops.len() < limit && ops.last() != Some(&id) {
        ops.push(id);
    }
}

fn reader(history: &History, op: &Op) -> String {
    match history.process(op.process) {
        Process::Client(number) => format!("process {number}"),
        Process::Nemesis | Process::Sampler | Process::Unknown => "a client".to_owned(),
    }
}
