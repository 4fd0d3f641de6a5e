//! Stores a completed operation, and its value in the history's side tables: samples, full reads,
//! audits, phases, group offsets and nemesis steps.

use serde_json::Value as Json;

use super::Builder;
use crate::batch::Payload;
use crate::events::{Audit, Detail, Drain, FaultStage, GroupOffsets, NemesisStep, Phase, Sample};
use crate::select::strip;
use crate::{KeyId, Moment, Op, OpId, Outcome};

impl Builder {
    /// A nemesis writes one event per step. If it also writes an invocation, that counts only for
    /// the `asked` step.
    pub(super) fn nemesis_invoked(&mut self, at: Moment, payload: Payload) {
        if let Payload::Nemesis {
            step: FaultStage::Asked,
            ..
        } = payload
        {
            self.push_step(at, payload, false, None);
        }
    }

    fn push_step(&mut self, at: Moment, payload: Payload, failed: bool, error: Option<Json>) {
        let Payload::Nemesis {
            fault,
            id,
            step,
            value,
        } = payload
        else {
            return;
        };
        let targets = value.get("targets").cloned().unwrap_or(Json::Null);
        let step = NemesisStep {
            at,
            fault,
            id,
            step,
            failed,
            targets,
            value,
            error,
        };
        self.history.nemesis.push(step);
    }

    pub(super) fn push_op(&mut self, mut op: Op, payload: Payload, detail: Option<Box<Detail>>) {
        let id = OpId(self.history.ops.len() as u32);
        if let Some(detail) = detail {
            self.history.details.push(*detail);
            op.detail = self.history.details.len() as u32 - 1;
        }
        let history = &mut self.history;
        let error = || history.detail(&op).and_then(|detail| detail.error.clone());
        match payload {
            Payload::Samples(samples) => {
                let samples = samples.into_iter();
                history
                    .samples
                    .extend(samples.map(|sample| Sample { op: id, ..sample }));
            }
            Payload::Ranges(ranges) => {
                history
                    .drains
                    .extend(ranges.into_iter().map(|(key, from, to)| Drain {
                        op: id,
                        key,
                        from,
                        to,
                    }))
            }
            Payload::Audits(audits) => {
                let audits = audits.into_iter().map(|audit| Audit { op: id, ..audit });
                history.audits.extend(audits);
            }
            Payload::Phase(name) => history.phases.push(Phase {
                at: op.completed,
                name,
            }),
            Payload::Config(config) if history.config.is_empty() => {
                let workload = config.get("workload").and_then(Json::as_str);
                history.in_transactions = workload == Some("txn");
                history.config = config;
            }
            Payload::Offsets { group, offsets } => {
                history.group_offsets.push(GroupOffsets {
                    op: id,
                    group,
                    offsets,
                });
            }
            Payload::Nemesis { .. } => {
                let error = error();
                let failed = op.outcome == Outcome::Fail || error.is_some();
                self.push_step(op.completed, payload, failed, error);
            }
            Payload::Config(_) | Payload::Json(_) | Payload::Data | Payload::None => {}
        }
        self.history.ops.push(op);
    }

    /// Removes the data of keys that are not kept.
    pub(super) fn select(&self, payload: &mut Payload, detail: Option<&mut Detail>) {
        let keeps = |key: KeyId| self.selection.keeps(key);
        if let Some(detail) = detail {
            strip(detail, keeps);
        }
        match payload {
            Payload::Samples(samples) => samples.retain(|sample| keeps(sample.key)),
            Payload::Ranges(ranges) => ranges.retain(|&(key, ..)| keeps(key)),
            Payload::Audits(audits) => audits.retain(|audit| keeps(audit.key)),
            Payload::Offsets { offsets, .. } => offsets.retain(|&(key, _)| keeps(key)),
            Payload::None
            | Payload::Data
            | Payload::Json(_)
            | Payload::Nemesis { .. }
            | Payload::Phase(_)
            | Payload::Config(_) => {}
        }
    }
}
