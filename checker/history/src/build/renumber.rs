//! Translates the numbers of a batch's keys, values and errors into those of the history.

use std::mem;

use super::Builder;
use crate::batch::{Batch, Payload};
use crate::{Detail, KeyId, Value};

/// Maps a batch's numbers to those of the history.
pub(super) struct Renumbering {
    keys: Vec<KeyId>,
    pub(super) values: Vec<Value>,
    /// The detail that holds each error alone.
    pub(super) errors: Vec<u32>,
}

impl Renumbering {
    pub(super) fn key(&self, key: &mut KeyId) {
        *key = self.keys[key.at()];
    }

    pub(super) fn value(&self, value: &mut Value) {
        if let Some(number) = value.interned() {
            *value = self.values[number];
        }
    }

    pub(super) fn payload(&self, payload: &mut Payload) {
        match payload {
            Payload::Samples(samples) => samples.iter_mut().for_each(|s| self.key(&mut s.key)),
            Payload::Ranges(ranges) => ranges.iter_mut().for_each(|(key, ..)| self.key(key)),
            Payload::Audits(audits) => {
                for audit in audits {
                    self.key(&mut audit.key);
                    let records = audit.records.iter_mut();
                    records.for_each(|record| self.value(&mut record.value));
                }
            }
            Payload::Offsets { offsets, .. } => {
                offsets.iter_mut().for_each(|(key, _)| self.key(key));
            }
            Payload::None
            | Payload::Data
            | Payload::Json(_)
            | Payload::Nemesis { .. }
            | Payload::Phase(_)
            | Payload::Config(_) => {}
        }
    }

    pub(super) fn detail(&self, detail: &mut Detail) {
        let keys = detail.rebalanced.iter_mut().chain(&mut detail.assigned);
        keys.for_each(|key| self.key(key));
        for (_, offsets) in &mut detail.sent_offsets {
            offsets.iter_mut().for_each(|(key, _)| self.key(key));
        }
    }
}

impl Builder {
    pub(super) fn renumber(&mut self, batch: &mut Batch) -> Renumbering {
        let history = &mut self.history;
        let names = batch.keys.iter().map(|key| batch.keys.name(key));
        let keys = names.map(|name| history.keys.intern(name)).collect();
        self.selection.learn(history);
        let scalars = mem::take(&mut batch.values).into_scalars().into_iter();
        let values = scalars.map(|json| history.values.scalar(json)).collect();
        let errors = mem::take(&mut batch.errors).into_iter();
        let errors = errors.map(|error| {
            *self.errors.entry(error.to_string()).or_insert_with(|| {
                history.details.push(Detail {
                    error: Some(error),
                    ..Detail::default()
                });
                history.details.len() as u32 - 1
            })
        });
        Renumbering {
            keys,
            values,
            errors: errors.collect(),
        }
    }
}
