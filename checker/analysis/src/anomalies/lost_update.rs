//! `lost-update`: two committed transactions read the same state of a list, and both appended to
//! it.
//!
//! The second did not see the first one's update (Bailis et al., 2013; a special case of write
//! skew). The read that counts is the transaction's first read of the key before it appends. As in
//! Elle, if a transaction appends first and reads afterwards, that read counts.

use checker_history::{KeyId, Op, OpId, Outcome, Run, RunKind};
use serde_json::Value as Json;

use crate::definition::{Anomaly, InLists, ListContext, ListSearch};
use crate::findings::{Details, Finding, Findings};
use crate::kind::Kind;
use crate::list_append::detail::element;
use crate::list_append::index::Lists;
use crate::lookup::lists::{appends, reads};
use crate::lookup::{Claim, Lookup, claim, text};
use crate::wording::{field, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "lost-update",
    title: "Lost updates",
    meaning: "Two transactions read the same state and both changed it, so one missed the other's \
              update.",
    cause: "Reads are not validated at commit.",
    sketch: "T1, T2 read [1]  ·  both append",
    rank: 450,
    describe: Some(describe),
    lists: Some(InLists {
        under_every_model: None,
        search: ListSearch::Alone(find),
        recheck,
    }),
    ..Anomaly::BASE
};

/// A list's state, identified by its last element. `None` is null, which differs from an empty
/// list.
type State = Option<Option<u32>>;

/// Finds lost updates.
fn find(context: &ListContext, findings: &mut Findings) {
    let lists = context.lists;
    let mut builds: Vec<(KeyId, State, u32, OpId, Run)> = Vec::new();
    let mut read: Vec<Run> = Vec::new();
    let mut done: Vec<KeyId> = Vec::new();
    for (id, op) in lists.txns().filter(|(_, op)| op.outcome == Outcome::Ok) {
        read.clear();
        done.clear();
        let runs = lists.history.runs(op);
        for run in runs {
            let known = read.iter().find(|known| known.key == run.key);
            match (run.kind, known) {
                (RunKind::Append, Some(known)) if !done.contains(&run.key) => {
                    done.push(run.key);
                    let state = state(lists, known);
                    builds.push((run.key, state, known.len, id, *known));
                }
                (RunKind::Read | RunKind::ReadUnknown, None) => read.push(*run),
                _ => {}
            }
        }
    }
    builds.sort_unstable_by_key(|&(key, state, len, id, _)| (key, state, len, id));
    let cases = builds.chunk_by(|a, b| (a.0, a.1, a.2) == (b.0, b.1, b.2));
    let mut cases: Vec<_> = cases.filter(|case| case.len() > 1).collect();
    cases.sort_by_key(|case| case[0].3);
    for case in cases {
        let key = case[0].0;
        let txns: Vec<_> = case.iter().map(|&(.., id, run)| (id, run)).collect();
        // If reads are incompatible, states with the same length and last element may still differ.
        for group in groups(lists, &txns)
            .into_iter()
            .filter(|group| group.len() > 1)
        {
            findings.add(Kind::LostUpdate, key, || {
                let value: Vec<_> = lists
                    .numbers(&group[0].1)
                    .iter()
                    .map(|&n| element(lists, key, n))
                    .collect();
                let txns: Vec<_> = group.iter().map(|&(id, _)| id).collect();
                Details::new(lists.history)
                    .key(key)
                    .json("value", value)
                    .ops("txns", &txns)
                    .finish()
            });
        }
    }
}

fn state(lists: &Lists, read: &Run) -> State {
    (read.kind == RunKind::Read).then(|| lists.numbers(read).last().copied())
}

fn groups(lists: &Lists, txns: &[(OpId, Run)]) -> Vec<Vec<(OpId, Run)>> {
    let mut groups: Vec<Vec<(OpId, Run)>> = Vec::new();
    for &(id, run) in txns {
        let same =
            |group: &&mut Vec<(OpId, Run)>| lists.numbers(&group[0].1) == lists.numbers(&run);
        match groups.iter_mut().find(same) {
            Some(group) => group.push((id, run)),
            None => groups.push(vec![(id, run)]),
        }
    }
    groups
}

/// Confirms that several committed transactions read one state, and that each appended to it.
fn recheck(raw: &Lookup, finding: &Finding) -> Claim {
    let (ops, key) = (raw.ops(finding, "txns"), text(finding, "key"));
    claim(ops.len() > 1, "several transactions collided")?;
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
    claim(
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
    use crate::list_append::testing::{found, names};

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
}
