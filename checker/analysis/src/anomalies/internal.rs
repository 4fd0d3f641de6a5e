//! `internal`: a transaction contradicts itself (Cerone, Bernardi and Gotsman, 2015, axiom INT).
//!
//! A read disagrees with the transaction's own earlier reads of and appends to that key. After an
//! append to a list that was not read before, only the list's suffix is known. Checked for ok
//! transactions. The first contradiction of each is reported.

use checker_history::{KeyId, Op, Run, RunKind};
use serde_json::{Value as Json, json};

use crate::definition::{Anomaly, InLists, ListContext, ListSearch};
use crate::findings::{Finding, Findings};
use crate::kind::Kind;
use crate::list_append::detail::{detail, element};
use crate::list_append::index::Lists;
use crate::lookup::lists::named_read;
use crate::lookup::{Claim, Lookup};
use crate::wording::{few, field, micro_op};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "internal",
    title: "Internal contradictions",
    meaning: "A transaction did not see its own earlier reads or writes.",
    cause: "Reads do not come from the transaction's own state.",
    sketch: "T1 appends 1  ·  T1 reads [ ]",
    rank: 420,
    describe: Some(describe),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find),
        recheck,
    }),
    ..Anomaly::BASE
};

/// The state that a transaction must see for a key.
struct Expected<'l> {
    key: KeyId,
    /// Its last read. If there is none, only the list's suffix is known.
    read: Option<&'l [u32]>,
    /// The last read showed null, the state before any append.
    null: bool,
    /// Its appends since that read.
    appended: Vec<u32>,
}

fn find(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    for &id in context.revisiting {
        let op = lists.history.op(id);
        if let Some((run, expected)) = contradiction(lists, op) {
            findings.add(Kind::Internal, run.key, || {
                detail(lists, id, &run).json("expected", expected).finish()
            });
        }
    }
}

fn contradiction(lists: &Lists, op: &Op) -> Option<(Run, Json)> {
    let mut known: Vec<Expected> = Vec::new();
    for run in lists.history.runs(op) {
        let at = known.iter().position(|expected| expected.key == run.key);
        match (run.kind, at) {
            (RunKind::Append, Some(at)) => {
                known[at].null = false;
                known[at].appended.push(lists.appended(run));
            }
            (RunKind::Append, None) => known.push(Expected {
                key: run.key,
                read: None,
                null: false,
                appended: vec![lists.appended(run)],
            }),
            (RunKind::Read | RunKind::ReadUnknown, at) => {
                let seen = lists.numbers(run);
                let null = run.kind == RunKind::ReadUnknown;
                if let Some(expected) = at.map(|at| &known[at])
                    && !agrees(expected, seen, null)
                {
                    return Some((*run, shown(lists, expected)));
                }
                let state = Expected {
                    key: run.key,
                    read: Some(seen),
                    null,
                    appended: Vec::new(),
                };
                match at {
                    Some(at) => known[at] = state,
                    None => known.push(state),
                }
            }
            _ => {}
        }
    }
    None
}

fn agrees(expected: &Expected, seen: &[u32], null: bool) -> bool {
    let before = seen.strip_suffix(&expected.appended[..]);
    match expected.read {
        None => before.is_some(),
        Some(read) => expected.null == null && before == Some(read),
    }
}

fn shown(lists: &Lists, expected: &Expected) -> Json {
    if expected.null {
        return Json::Null;
    }
    let prefix = expected.read.is_none().then(|| json!("..."));
    let read = expected.read.unwrap_or_default().iter();
    let elements = read
        .chain(&expected.appended)
        .map(|&n| element(lists, expected.key, n));
    prefix.into_iter().chain(elements).collect()
}

fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    named_read(raw, finding).map(drop)
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    format!(
        "operation {} contradicts its own earlier reads or writes: {}, but should have read {}.",
        is("op"),
        micro_op(witness),
        expected(witness)
    )
}

/// Describes the expected read: only the suffix, if the transaction could not know the prefix.
fn expected(witness: &Json) -> String {
    let list = witness.get("expected").and_then(Json::as_array);
    match list.map(Vec::as_slice) {
        None | Some([]) => "nothing".to_owned(),
        Some([first, end @ ..]) if first == "..." => {
            format!("a list that ends in {}", few(&Json::from(end)))
        }
        Some(all) => few(&Json::from(all)),
    }
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::{found, names};

    #[test]
    fn a_read_forgets_what_the_transaction_saw() {
        let text = r#"
            ok [["append","x",1]]
            ok [["r","x",[1]],["append","x",2],["r","x",[1]]]
            ok [["append","y",5],["r","y",[5,6]]]
        "#;
        assert_eq!(found(text)["internal"], 2);
    }

    #[test]
    fn transactions_that_agree_with_themselves() {
        let text = r#"
            ok [["r","x",null],["append","x",1],["r","x",[1]],["r","x",[1]]]
            ok [["append","x",2],["r","x",[1,2]],["append","x",3],["r","x",[1,2,3]]]
            info [["r","x",[9]],["append","x",9]]
        "#;
        assert!(
            !names(text).contains(&"internal".to_owned()),
            "{:?}",
            names(text)
        );
        assert!(!names(text).contains(&"future-read".to_owned()));
    }
}
