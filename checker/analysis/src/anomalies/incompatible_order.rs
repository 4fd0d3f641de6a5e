//! `incompatible-order`: reads that no single list explains.
//!
//! Lists are append-only, so of two reads of a key the shorter must be a prefix of the longer.
//! Reads of ok and indeterminate transactions count.

use checker_history::Op;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::elements;
use crate::list_facts::{KeyLists, Lists, Read};
use crate::lookup::lists::reads;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "incompatible-order",
    title: "Incompatible orders",
    meaning: "Two reads of one list cannot be explained by any single order of appends.",
    cause: "Replicas applied writes in different orders, or lost a write.",
    sketch: "[1 2]  ·  [2 1]",
    rank: 460,
    describe: Describe::As(
        "reads of {key} contradict each other: neither of {values} is a prefix of the other.",
    ),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find),
        recheck,
    }),
    ..Anomaly::BASE
};

fn find(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    for key in lists
        .keys
        .iter()
        .filter(|key| context.contradicted[key.key.at()])
    {
        if let Some(reads) = first_contradiction(lists, key) {
            findings.add(Kind::IncompatibleOrder, key.key, || {
                let values = reads.map(|read| elements(lists, key.key, lists.numbers(&read.run)));
                Details::new(lists.history)
                    .key(key.key)
                    .json("values", values.to_vec())
                    .ops(&reads.map(|read| read.txn))
            });
        }
    }
}

/// The shortest read that departs from the version order, and the shortest that follows the order
/// at least as far. Short lists are the easiest to compare.
fn first_contradiction(lists: &Lists, key: &KeyLists) -> Option<[Read; 2]> {
    let mut reads = key.reads(lists.history);
    reads.sort_by_key(|read| read.run.len);
    let departing = reads.iter().find(|read| !lists.is_prefix(&read.run))?;
    let mut long_enough = reads
        .iter()
        .filter(|read| read.run.len >= departing.run.len);
    let following = long_enough.find(|read| lists.is_prefix(&read.run))?;
    Some([*departing, *following])
}

/// Confirms that neither of the two reads is a prefix of the other.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let values = finding.details.get("values").and_then(Json::as_array);
    let lists = values.and_then(|all| Some((all.first()?.as_array()?, all.get(1)?.as_array()?)));
    let (a, b) = lists.ok_or("it has two lists")?;
    let key = text(finding, "key");
    let [first, second] = raw.pair(finding, "it names two operations")?;
    let has = |op: &Op, list: &[Json]| {
        reads(raw, op, key).any(|read| read.as_array().is_some_and(|read| read == list))
    };
    require(has(first, a) && has(second, b), "each was read")?;
    require(
        !b.starts_with(a) && !a.starts_with(b),
        "neither is a prefix of the other",
    )
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::{found, names};

    #[test]
    fn reads_that_no_order_explains() {
        let found = found(
            r#"
            ok [["append","x",1],["append","y",1]]
            ok [["append","x",2]]
            ok [["r","x",[1,2]]]
            ok [["r","x",[2,1]]]
            ok [["r","y",[1,1]]]
        "#,
        );
        assert_eq!(
            (found["incompatible-order"], found["duplicate-elements"]),
            (1, 1)
        );
    }

    #[test]
    fn prefixes_agree() {
        let names = names(
            r#"
            ok [["append","x",1]]
            ok [["append","x",2]]
            ok [["r","x",[1]]]
            ok [["r","x",[1,2]]]
            ok [["r","x",[]]]
            fail [["r","x",[2,1,1]]]
        "#,
        );
        assert!(
            !names.contains(&"incompatible-order".to_owned()),
            "{names:?}"
        );
        assert!(
            !names.contains(&"duplicate-elements".to_owned()),
            "{names:?}"
        );
    }
}
