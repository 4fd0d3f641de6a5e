//! `lost-update`: two committed transactions read the same state of a list, and both appended to
//! it.
//!
//! The second did not see the first one's update (Bailis et al., 2013; a special case of write
//! skew). The read that counts is the transaction's first read of the key, if an append to that
//! key follows it. A null read and an empty list are different states.

use crate::findings::Role;
use checker_history::{KeyId, Op, OpId, Outcome, Run, RunKind};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::elements;
use crate::list_facts::Lists;
use crate::lookup::lists::{appends, reads};
use crate::lookup::{Confirmed, Listed, Lookup, require, text};
use crate::wording::{field, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "lost-update",
    title: "Lost updates",
    meaning: "Two transactions read the same state and both changed it, so one missed the other's \
              update.",
    cause: "Reads are not validated at commit.",
    sketch: "T1, T2 read [1]  ·  both append",
    rank: 450,
    describe: Describe::By(describe),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find),
        recheck,
    }),
    ..Anomaly::BASE
};

/// A transaction appended to a list that it had read in this state.
struct Update<'l> {
    key: KeyId,
    /// `None` for a null read.
    state: Option<&'l [u32]>,
    txn: OpId,
}

fn find(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    let mut updates = Vec::new();
    let mut steps: Vec<Run> = Vec::new();
    for &txn in context.revisiting {
        steps.clear();
        steps.extend_from_slice(lists.history.runs(lists.history.op(txn)));
        // The sort is stable, so the steps on each key stay in order.
        steps.sort_by_key(|run| run.key);
        let by_key = steps.chunk_by(|a, b| a.key == b.key);
        updates.extend(by_key.filter_map(|on_key| update_of(lists, txn, on_key)));
    }
    // Lengths nearly always tell two states apart, which saves comparing their elements.
    updates.sort_by_key(|update| (update.key, update.state.map(<[u32]>::len), update.state));
    let by_state = updates.chunk_by(|a, b| a.key == b.key && a.state == b.state);
    let mut collisions: Vec<&[Update]> = by_state.filter(|rivals| rivals.len() > 1).collect();
    collisions.sort_by_cached_key(|rivals| rivals.iter().map(|rival| (rival.txn, rival.key)).min());
    for rivals in collisions {
        let first = &rivals[0];
        findings.add(Kind::LostUpdate, first.key, || {
            let txns: Vec<OpId> = rivals.iter().map(|update| update.txn).collect();
            Details::new(lists.history)
                .key(first.key)
                .json(
                    "value",
                    elements(lists, first.key, first.state.unwrap_or_default()),
                )
                .named(Role::Txns, txns.iter().copied())
        });
    }
}

/// The update, if any, that a transaction made by its steps on one key.
fn update_of<'l>(lists: &'l Lists, txn: OpId, on_key: &[Run]) -> Option<Update<'l>> {
    let mut steps = on_key.iter();
    let read = steps.find(|run| matches!(run.kind, RunKind::Read | RunKind::ReadUnknown))?;
    let appends_later = steps.any(|run| run.kind == RunKind::Append);
    appends_later.then(|| Update {
        key: read.key,
        state: (read.kind == RunKind::Read).then(|| lists.numbers(read)),
        txn,
    })
}

/// Confirms that several committed transactions read one state, and that each appended to it.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (ops, key) = (raw.ops(finding, "txns"), text(finding, "key"));
    require(ops.len() > 1, "several transactions collided")?;
    let value = finding.details.get("value").unwrap_or(&Json::Null);
    let collides = |op: &&Op| {
        op.outcome == Outcome::Ok
            && reads(raw, op, key).any(|read| read == *value)
            && raw
                .history
                .runs(op)
                .iter()
                .any(|run| appends(raw, run, key))
    };
    require(
        ops.iter().all(collides),
        "each read that state and appended to it",
    )
}

fn describe(witness: &Json) -> String {
    let is = |name: &str| field(witness, name);
    let key = is("key");
    let value = match is("value") {
        value if has(witness, "value") && !value.is_empty() => value,
        _ => "nothing".to_owned(),
    };
    format!(
        "transactions {} all read {value} of {key} and then wrote to it, so none saw another's \
         update.",
        is("txns")
    )
}

#[cfg(test)]
mod tests {
    use crate::kind::Kind;
    use crate::list_append::testing::{fields, found, names};

    #[test]
    fn two_read_one_state_and_both_append() {
        let text = r#"
            ok [["append","x",1]]
            ok [["r","x",[1]],["append","x",2]]
            ok [["r","x",[1]],["append","x",3]]
        "#;
        assert_eq!(found(text)["lost-update"], 1);
    }

    #[test]
    fn one_after_the_other() {
        let text = r#"
            ok [["append","x",1]]
            ok [["r","x",[1]],["append","x",2]]
            ok [["r","x",[1,2]],["append","x",3]]
            fail [["r","x",[1]],["append","x",4]]
        "#;
        assert!(!names(text).contains(&"lost-update".to_owned()));
    }

    #[test]
    fn findings_are_ordered_by_earliest_transaction_and_then_by_key() {
        let text = r#"
            ok [["append","x",1],["append","y",1],["append","z",1]]
            ok [["r","z",[1]],["r","y",[1]],["append","z",2],["append","y",2]]
            ok [["r","x",[1]],["append","x",2]]
            ok [["r","x",[1]],["append","x",3]]
            ok [["r","z",[1]],["r","y",[1]],["append","z",3],["append","y",3]]
        "#;
        assert_eq!(fields(text, Kind::LostUpdate, "key"), ["y", "z", "x"]);
    }
}
