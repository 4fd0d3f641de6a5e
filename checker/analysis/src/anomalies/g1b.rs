//! `G1b`, intermediate read (Adya, 1999).
//!
//! An ok transaction read a list whose last element came from another transaction, which then
//! appended more to the same list. That state existed only in the middle of the other transaction.

use checker_history::RunKind;

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::list_append::detail::{detail, element};
use crate::lookup::lists::{appends, named_read};
use crate::lookup::{Confirmed, Listed, Lookup, require};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "G1b",
    title: "Intermediate reads",
    meaning: "A transaction read an intermediate state of another.",
    cause: "Open transactions are visible.",
    sketch: "T1 writes 1 2  ·  T2 reads 1",
    rank: 370,
    describe: Describe::As(
        "operation {op} read {element} as the last element, but its writer, operation {writer}, \
         went on to append more: {micro-op}.",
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
    for (id, op) in lists.committed() {
        for run in lists.history.runs_of(op, RunKind::Read) {
            let key = lists.key(run.key);
            let Some(&last) = lists.numbers(run).last() else {
                continue;
            };
            let last_element = &key.elements[last as usize];
            if last_element.intermediate && last_element.writer != id.0 {
                findings.add(Kind::G1b, run.key, || {
                    detail(lists, id, run)
                        .writer(last_element.writer())
                        .json("element", element(lists, run.key, last))
                });
            }
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = named_read(raw, finding)?;
    let writer = raw.op(finding, "writer").ok_or("somebody appended it")?;
    let of_key = raw
        .history
        .runs(writer)
        .iter()
        .filter(|run| appends(raw, run, read.key));
    require(
        read.element_is_of(raw, writer) && of_key.count() > 1,
        "its writer appended more than that",
    )?;
    require(read.shows_element(), "it was read")
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::{found, names};

    #[test]
    fn aborted_and_intermediate_reads() {
        let found = found(
            r#"
            fail [["append","x",1]]
            ok [["r","x",[1]]]
            ok [["append","y",1],["append","y",2]]
            ok [["r","y",[1]]]
        "#,
        );
        assert_eq!((found["G1a"], found["G1b"]), (1, 1));
    }

    #[test]
    fn reading_final_and_own_states_is_fine() {
        let names = names(
            r#"
            ok [["append","y",1],["r","y",[1]],["append","y",2]]
            ok [["r","y",[1,2]]]
            info [["append","x",1]]
            ok [["r","x",[1]]]
        "#,
        );
        assert!(
            names.iter().all(|name| !name.starts_with("G1")),
            "{names:?}"
        );
    }
}
