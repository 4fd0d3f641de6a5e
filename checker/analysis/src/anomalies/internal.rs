//! `internal`: a transaction contradicts itself (Cerone, Bernardi and Gotsman, 2015, axiom INT).
//!
//! A read disagrees with the transaction's own earlier reads of and appends to that key. After an
//! append to a list that was not read before, only the list's suffix is known. Checked for ok
//! transactions. The first contradiction of each is reported.

use checker_history::{Op, Run, RunKind};
use serde_json::{Value as Json, json};

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::list_append::detail::{detail, elements};
use crate::list_facts::Lists;
use crate::lookup::lists::named_read;
use crate::lookup::{Confirmed, Listed, Lookup};
use crate::wording::{few, fill};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "internal",
    title: "Internal contradictions",
    meaning: "A transaction did not see its own earlier reads or writes.",
    cause: "Reads do not come from the transaction's own state.",
    sketch: "T1 appends 1  ·  T1 reads [ ]",
    rank: 420,
    describe: Describe::By(describe),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find),
        recheck,
    }),
    ..Anomaly::BASE
};

/// Working space that is reused from one transaction to the next.
#[derive(Default)]
struct Buffers {
    /// The steps of the transaction, each with its position.
    steps: Vec<(usize, Run)>,
    /// The elements that it appended to one key since it last read that key.
    appended: Vec<u32>,
}

fn find(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    let mut buffers = Buffers::default();
    for &id in context.revisiting {
        let op = lists.history.op(id);
        if let Some((run, expected)) = contradiction(lists, op, &mut buffers) {
            findings.add(Kind::Internal, run.key, || {
                detail(lists, id, &run).json("expected", expected)
            });
        }
    }
}

/// The transaction's first read that contradicts its earlier steps, and what it should have been.
fn contradiction(lists: &Lists, op: &Op, buffers: &mut Buffers) -> Option<(Run, Json)> {
    let Buffers { steps, appended } = buffers;
    steps.clear();
    steps.extend(lists.history.runs(op).iter().copied().enumerate());
    steps.sort_unstable_by_key(|&(position, run)| (run.key, position));
    let by_key = steps.chunk_by(|(_, a), (_, b)| a.key == b.key);
    let contradictions = by_key.filter_map(|on_key| contradiction_on_key(lists, on_key, appended));
    let (_, read, expected) = contradictions.min_by_key(|&(position, _, _)| position)?;
    Some((read, expected))
}

/// Like [`contradiction`] for the steps on one key, and with the position of the read.
fn contradiction_on_key(
    lists: &Lists,
    on_key: &[(usize, Run)],
    appended: &mut Vec<u32>,
) -> Option<(usize, Run, Json)> {
    let mut previous = None;
    appended.clear();
    for (position, run) in on_key {
        if run.kind == RunKind::Append {
            appended.push(lists.appended(run));
        } else if is_read(run) {
            if let Some(expected) = correction(lists, previous, appended, run) {
                return Some((*position, *run, expected));
            }
            previous = Some(run);
            appended.clear();
        }
    }
    None
}

fn is_read(run: &Run) -> bool {
    matches!(run.kind, RunKind::Read | RunKind::ReadUnknown)
}

/// What a read should have returned, given the `previous` read of its key and the elements
/// `appended` since then, or `None` if it did return that.
fn correction(lists: &Lists, previous: Option<&Run>, appended: &[u32], read: &Run) -> Option<Json> {
    let key = read.key;
    let before_appends = lists.numbers(read).strip_suffix(appended);
    let is_null = |run: &Run| run.kind == RunKind::ReadUnknown;

    let mut expected = match previous {
        None if before_appends.is_some() => return None,
        None => vec![json!("...")],
        Some(previous) if is_null(previous) && appended.is_empty() => {
            return (!is_null(read)).then_some(Json::Null);
        }
        Some(previous) if !is_null(read) && before_appends == Some(lists.numbers(previous)) => {
            return None;
        }
        Some(previous) => elements(lists, key, lists.numbers(previous)),
    };
    expected.extend(elements(lists, key, appended));
    Some(Json::Array(expected))
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    named_read(raw, finding).map(drop)
}

fn describe(witness: &Json) -> String {
    let start = "operation {op} contradicts its own earlier reads or writes: {micro-op}, but \
                 should have read";
    format!("{} {}.", fill(witness, start), expected(witness))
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
    use serde_json::json;

    use crate::kind::Kind;
    use crate::list_append::testing::{fields, found, names};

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

    #[test]
    fn of_contradictions_on_several_keys_the_earliest_is_shown() {
        let text = r#"ok [["append","x",1],["append","y",2],["r","y",[]],["r","x",[]]]"#;
        assert_eq!(
            fields(text, Kind::Internal, "expected"),
            [json!(["...", 2])]
        );
    }
}
