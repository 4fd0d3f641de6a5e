//! Helpers shared by the rechecks of list-append anomalies.

use checker_history::{Op, Run, RunKind};
use serde_json::Value as Json;

use super::Listed;
use super::{Lookup, require};

/// Whether a run appends to that key.
pub fn appends(raw: &Lookup, run: &Run, key: &str) -> bool {
    run.kind == RunKind::Append && raw.history.keys().name(run.key) == key
}

/// An operation's reads of a key. A null read is an empty list.
pub fn reads<'r>(raw: &'r Lookup, op: &Op, key: &'r str) -> impl Iterator<Item = Json> + 'r {
    let runs = raw.history.runs(op).to_vec();
    let of_key = runs.into_iter().filter(move |run| {
        matches!(run.kind, RunKind::Read | RunKind::ReadUnknown)
            && raw.history.keys().name(run.key) == key
    });
    of_key.map(|run| {
        let records = raw.history.records(&run).iter();
        records
            .map(|record| raw.history.values().json(record.value))
            .collect()
    })
}

/// The read that a finding names, and the element that it is about.
pub struct NamedRead<'f> {
    pub op: &'f Op,
    pub key: &'f str,
    pub list: Json,
    element: &'f Json,
}

/// Looks up a finding's read in its operation.
pub fn named_read<'f>(raw: &'f Lookup, finding: &'f Listed) -> Result<NamedRead<'f>, &'static str> {
    let op = raw.op(finding, "op").ok_or("it names an operation")?;
    let mop = finding.details.get("mop").ok_or("it names a micro-op")?;
    let key = mop[1].as_str().unwrap_or("");
    let list = match &mop[2] {
        Json::Null => Json::Array(Vec::new()),
        list => list.clone(),
    };
    require(
        reads(raw, op, key).any(|read| read == list),
        "the operation has that read",
    )?;
    let element = finding.details.get("element").unwrap_or(&Json::Null);
    Ok(NamedRead {
        op,
        key,
        list,
        element,
    })
}

impl NamedRead<'_> {
    pub fn shows_element(&self) -> bool {
        self.list
            .as_array()
            .is_some_and(|list| list.contains(self.element))
    }

    pub fn element_is_of(&self, raw: &Lookup, writer: &Op) -> bool {
        raw.has(writer, RunKind::Append, self.key, self.element)
    }
}
