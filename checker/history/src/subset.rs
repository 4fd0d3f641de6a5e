//! Extracts part of a history: some of its operations, at their original moments, and optionally
//! only some of their messages.

use std::borrow::Cow;

use crate::arena::Arena;
use crate::{Detail, Function, History, KeyId, NO_DETAIL, OpId, Record, RunKind, Value};

impl History {
    /// The history of these operations alone (ascending), with the run's settings, phases and
    /// faults. Keys, values, indices and moments are those of the whole.
    pub fn subset(&self, ops: &[OpId]) -> History {
        self.excerpt(ops, |_, _| true)
    }

    /// Like [`History::subset`], as if only the log messages that `keeps` selects had been sent.
    #[doc(hidden)]
    pub fn excerpt(&self, ops: &[OpId], keeps: impl Fn(KeyId, Value) -> bool) -> History {
        let mut part = History {
            keys: self.keys.clone(),
            values: self.values.clone(),
            processes: self.processes.clone(),
            phases: self.phases.clone(),
            nemesis: self.nemesis.clone(),
            config: self.config.clone(),
            events: self.events,
            has_observations: self.has_observations,
            ..History::default()
        };
        for &id in ops {
            part.untold += u32::from(self.op(id).untold);
            self.copy_op(id, &mut part, &keeps);
        }
        // These entries are rare, and each operation's are contiguous and in order.
        let place = |id: OpId| ops.binary_search(&id).ok().map(|at| OpId(at as u32));
        let samples = self.samples.iter();
        part.samples = samples
            .filter_map(|sample| place(sample.op).map(|op| crate::Sample { op, ..*sample }))
            .collect();
        let drains = self.drains.iter();
        part.drains = drains
            .filter_map(|drain| place(drain.op).map(|op| crate::Drain { op, ..*drain }))
            .collect();
        let audits = self.audits.iter();
        part.audits = audits
            .filter_map(|audit| {
                let op = place(audit.op)?;
                let mut audit = audit.clone();
                let key = audit.key;
                audit.records.retain(|record| keeps(key, record.value));
                Some(crate::Audit { op, ..audit })
            })
            .collect();
        let offsets = self.group_offsets.iter();
        part.group_offsets = offsets
            .filter_map(|entry| {
                let op = place(entry.op)?;
                Some(crate::GroupOffsets {
                    op,
                    ..entry.clone()
                })
            })
            .collect();
        part
    }

    fn copy_op(&self, id: OpId, part: &mut History, keeps: &impl Fn(KeyId, Value) -> bool) {
        let mut op = *self.op(id);
        let runs = part.runs.len() as u32;
        // Corrupt records are identified by position, so none may be removed.
        let damaged = self.detail(&op).is_some_and(|of| !of.corrupt.is_empty());
        for run in self.runs(&op) {
            let mut records = Cow::Borrowed(self.records(run));
            if matches!(run.kind, RunKind::Send | RunKind::Poll) && !damaged {
                let stays = |record: &Record| keeps(run.key, record.value);
                if !records.iter().all(stays) {
                    records = records.iter().copied().filter(stays).collect();
                    if records.is_empty() {
                        continue;
                    }
                }
            }
            let mut kept = *run;
            kept.len = records.len() as u32;
            kept.start = Arena::store(&mut part.records, &kept, &records);
            part.runs.push(kept);
        }
        op.runs = (runs, part.runs.len() as u32 - runs);
        if let Some(detail) = self.detail(&op) {
            let mut detail = Detail::clone(detail);
            self.retain_listed(&mut detail, keeps);
            part.details.push(detail);
            op.detail = part.details.len() as u32 - 1;
        } else {
            op.detail = NO_DETAIL;
        }
        part.ops.push(op);
    }

    /// Whether an operation records the run's setup, phases or faults, rather than what clients
    /// saw.
    pub fn is_context(&self, id: OpId) -> bool {
        matches!(
            self.op(id).function,
            Function::Config | Function::Phase | Function::Nemesis
        )
    }
}
