//! Looks up the operations that an explanation names.

use std::collections::BTreeMap;

use checker_base::text::moment;
use checker_history::{Function, History, Op, OpId, Outcome, observation};
use serde::Serialize;
use serde_json::{Map, Value as Json};

/// An operation, as it was recorded.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Operation {
    /// `index` of its completion.
    pub index: i64,
    /// The process.
    pub process: String,
    /// `ok`, `fail`, `info`, or `open` where it has no completion.
    #[serde(rename = "type")]
    pub outcome: &'static str,
    /// The function.
    pub f: &'static str,
    /// When it was invoked, in ns; -1 if unknown.
    pub invoked: i64,
    /// When it completed, in ns.
    pub completed: i64,
    /// Its micro-ops.
    pub value: Json,
    /// Its extra fields, which stand beside its value: `error`, `group`, `producer`, ...
    #[serde(flatten)]
    pub beside: Map<String, Json>,
}

impl Operation {
    /// [`Operation::process`] for readers: `producer 3` instead of `process 3`.
    pub fn who(&self) -> String {
        match self.process.strip_prefix("process ") {
            Some(number) => format!("{} {number}", Function::role_of(self.f)),
            None => self.process.clone(),
        }
    }
}

/// Finds operations by the index of their completion.
pub struct Operations<'h> {
    pub history: &'h History,
    by_index: BTreeMap<i64, OpId>,
}

impl<'h> Operations<'h> {
    /// Indexes the `wanted` operations.
    pub fn new(history: &'h History, wanted: &[i64]) -> Operations<'h> {
        let found = history.iter().filter(|(_, op)| wanted.contains(&op.index));
        Operations {
            history,
            by_index: found.map(|(id, op)| (op.index, id)).collect(),
        }
    }

    /// The operation whose completion has that index.
    pub fn op(&self, index: i64) -> Option<&'h Op> {
        self.by_index.get(&index).map(|&id| self.history.op(id))
    }

    /// The named operations, deduplicated and in order.
    pub fn all(&self, named: &[i64]) -> Vec<Operation> {
        let ids = self
            .by_index
            .iter()
            .filter(|(index, _)| named.contains(index));
        recorded(self.history, ids.map(|(_, &id)| id).collect())
    }

    /// `operation 7 (producer 3, send, ok at 1.20 s)`.
    pub fn name(&self, index: i64) -> String {
        let Some(op) = self.op(index) else {
            return format!("operation {index}");
        };
        let time = op.completed.time;
        let at = match time {
            0.. => format!(" at {}", moment(time)),
            _ => String::new(),
        };
        format!(
            "operation {index} ({}, {}, {}{at})",
            self.history.client_name(op),
            function(op),
            outcome(op)
        )
    }
}

/// Operations as they were recorded, by index.
pub fn recorded(history: &History, mut ids: Vec<OpId>) -> Vec<Operation> {
    ids.sort_unstable();
    let part = history.subset(&ids);
    let values = part.values_written();
    let shown = part.ops().iter().zip(values).map(|(op, value)| Operation {
        index: op.index,
        process: part.process(op.process).to_string(),
        outcome: outcome(op),
        f: function(op),
        invoked: op.invoked.time,
        completed: op.completed.time,
        value,
        beside: part.beside_value(op),
    });
    let mut shown: Vec<Operation> = shown.collect();
    shown.sort_by_key(|operation| operation.index);
    shown
}

pub fn outcome(op: &Op) -> &'static str {
    match op.outcome {
        Outcome::Ok => "ok",
        Outcome::Fail => "fail",
        Outcome::Info => "info",
        Outcome::Open => "open",
    }
}

pub fn function(op: &Op) -> &'static str {
    match op.function {
        // The history keeps no other such operation.
        Function::Other => observation::OBSERVATION,
        function => function.name(),
    }
}
