//! Formats elements and micro-ops for the details of a finding.

use checker_history::{KeyId, OpId, Run, RunKind};
use serde_json::{Value as Json, json};

use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_facts::{Element, Lists};

/// An element as it appears in the history.
pub(crate) fn element(lists: &Lists, key: KeyId, number: u32) -> Json {
    lists
        .history
        .values()
        .json(lists.key(key).elements[number as usize].value)
}

/// Several elements of one key, as they appear in the history.
pub(crate) fn elements(lists: &Lists, key: KeyId, numbers: &[u32]) -> Vec<Json> {
    let shown = numbers.iter().map(|&number| element(lists, key, number));
    shown.collect()
}

/// Starts the details of a finding with an operation and one of its micro-ops.
pub(crate) fn detail<'h>(lists: &Lists<'h>, id: OpId, run: &Run) -> Details<'h> {
    let key = lists.history.keys().name(run.key);
    let list = || -> Json {
        lists
            .numbers(run)
            .iter()
            .map(|&number| element(lists, run.key, number))
            .collect()
    };
    let mop = match run.kind {
        RunKind::Append => json!(["append", key, element(lists, run.key, lists.appended(run))]),
        RunKind::Read => json!(["r", key, list()]),
        RunKind::Send | RunKind::Poll | RunKind::Assign | RunKind::ReadUnknown => {
            json!(["r", key, null])
        }
    };
    Details::new(lists.history).op(Some(id)).json("mop", mop)
}

/// Reports each element that is `wrong`.
pub(crate) fn report_elements(
    lists: &Lists,
    kind: Kind,
    wrong: impl Fn(&Element) -> bool,
    findings: &mut Findings,
) {
    for key in &lists.keys {
        for element in key.elements.iter().filter(|element| wrong(element)) {
            findings.add(kind, key.key, || {
                Details::new(lists.history)
                    .key(key.key)
                    .value(element.value)
                    .writer(element.writer())
            });
        }
    }
}
