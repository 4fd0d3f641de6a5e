//! `dirty-update`: a committed transaction builds on what an aborted one appended.
//!
//! In a key's version order, an element of a failed transaction precedes one of an ok transaction.
//! Indeterminate elements between them make no difference. As in Elle, and only for this anomaly, a
//! failed transaction's read also determines the order if it is longer than all other reads.

use crate::findings::Role;
use checker_history::{OpId, Outcome};
use rustc_hash::FxHashSet;

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::facts::NONE;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::list_append::detail::elements;
use crate::list_facts::{KeyLists, Lists};
use crate::lookup::{Confirmed, Listed, Lookup, require};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "dirty-update",
    title: "Dirty updates",
    meaning: "A committed transaction built on a write of an aborted transaction.",
    cause: "An abort does not undo all writes.",
    sketch: "T1 aborts 1  ·  T2 commits 1 2",
    rank: 440,
    describe: Describe::As(
        "in list {key}, a committed transaction built on an append of an aborted one: {values} \
         ({operations}).",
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
    for key in &lists.keys {
        if let Some(read) = &key.longest_failed {
            let mut seen = FxHashSet::default();
            let mut order = lists.numbers(read).to_vec();
            order.retain(|&number| seen.insert(number));
            find_in_order(lists, key, &order, findings);
        } else if context.first_failed[key.key.at()] != NONE {
            find_in_order(lists, key, &key.order, findings);
        }
    }
}

/// An append whose transaction is known to have committed or aborted.
struct Decided {
    /// The position of its element in the order.
    index: usize,
    writer: OpId,
    committed: bool,
}

/// Reports each committed append that ends a stretch of aborted ones, with the first of those.
fn find_in_order(lists: &Lists, key: &KeyLists, order: &[u32], findings: &mut Findings) {
    let decided = order.iter().enumerate().filter_map(|(index, &number)| {
        let writer = key.elements[number as usize].writer()?;
        let committed = match lists.history.op(writer).outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info | Outcome::Open => return None,
        };
        Some(Decided {
            index,
            writer,
            committed,
        })
    });
    let decided: Vec<Decided> = decided.collect();
    for stretch in decided.split_inclusive(|append| append.committed) {
        let [aborted, .., last] = stretch else {
            continue;
        };
        if last.committed {
            findings.add(Kind::DirtyUpdate, key.key, || {
                Details::new(lists.history)
                    .key(key.key)
                    .json(
                        "values",
                        elements(lists, key.key, &order[aborted.index..=last.index]),
                    )
                    .named(Role::Txns, [aborted.writer, last.writer].iter().copied())
            });
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    match raw.ops(finding, "txns")[..] {
        [first, second] => require(
            first.outcome == Outcome::Fail && second.outcome == Outcome::Ok,
            "a committed transaction follows an aborted one",
        ),
        _ => Err("it names two transactions"),
    }
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::{found, names};

    #[test]
    fn an_append_of_unknown_outcome_does_not_hide_the_aborted_one() {
        let text = r#"
            ok [["append","orders",40],["append","invoices",700]]
            fail [["append","orders",55],["append","invoices",720]]
            info [["append","orders",62]]
            ok [["r","invoices",[700]],["append","orders",78]]
            ok [["append","orders",93]]
            ok [["r","orders",[40,55,62,78,93]]]
        "#;
        assert_eq!(found(text)["dirty-update"], 1);
    }

    #[test]
    fn a_failed_transactions_read_also_determines_the_order() {
        let text = r#"
            fail [["append",1,1],["r",1,[1,2]]]
            ok [["append",1,2],["append",2,1]]
            ok [["r",2,[1]]]
        "#;
        assert_eq!(names(text), ["dirty-update"]);
    }

    #[test]
    fn aborted_upon_committed() {
        let text = r#"
            ok [["append","x",1]]
            fail [["append","x",2]]
            ok [["r","x",[1,2]]]
        "#;
        assert!(!names(text).contains(&"dirty-update".to_owned()));
    }

    #[test]
    fn of_equally_long_reads_the_ok_one_determines_the_order() {
        let is_dirty = |reads: [&str; 2]| {
            let appends = [r#"fail [["append","x",1]]"#, r#"ok [["append","x",2]]"#];
            let text = [appends, reads].concat().join("\n");
            found(&text).contains_key("dirty-update")
        };
        let ok_dirty = r#"ok [["r","x",[1,2]]]"#;
        let failed_clean = r#"fail [["r","x",[2,1]]]"#;
        assert!(is_dirty([ok_dirty, failed_clean]));
        assert!(is_dirty([failed_clean, ok_dirty]));

        let ok_clean = r#"ok [["r","x",[2,1]]]"#;
        let failed_dirty = r#"fail [["r","x",[1,2]]]"#;
        assert!(!is_dirty([ok_clean, failed_dirty]));
        assert!(!is_dirty([failed_dirty, ok_clean]));
    }
}
