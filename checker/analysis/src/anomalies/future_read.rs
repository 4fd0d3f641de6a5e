//! `future-read`: a read shows an element that its own transaction appends only later.
//!
//! Checked for ok transactions. The first such read of each is reported.

use checker_history::{Op, Run, RunKind};

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::list_append::detail::{detail, element};
use crate::list_facts::Lists;
use crate::lookup::lists::named_read;
use crate::lookup::{Confirmed, Listed, Lookup, require};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "future-read",
    title: "Future reads",
    meaning: "A transaction read a value that it wrote only later.",
    cause: "Operations of a transaction are reordered.",
    sketch: "T1 reads [1]  ·  T1 appends 1",
    rank: 430,
    describe: Describe::As(
        "operation {op} read {element}, which it appended only later: {micro-op}.",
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
    for &id in context.revisiting {
        let op = lists.history.op(id);
        if let Some((run, number)) = future(lists, op) {
            findings.add(Kind::FutureRead, run.key, || {
                detail(lists, id, &run).json("element", element(lists, run.key, number))
            });
        }
    }
}

fn future(lists: &Lists, op: &Op) -> Option<(Run, u32)> {
    let runs = lists.history.runs(op);
    runs.iter()
        .enumerate()
        .filter(|(_, run)| run.kind == RunKind::Append)
        .find_map(|(at, append)| {
            let number = lists.appended(append);
            let earlier = runs[..at].iter();
            let read = earlier
                .filter(|run| run.kind == RunKind::Read && run.key == append.key)
                .find(|run| lists.numbers(run).contains(&number))?;
            Some((*read, number))
        })
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = named_read(raw, finding)?;
    require(
        read.shows_element() && read.element_is_of(raw, read.op),
        "it read what it appends",
    )
}

#[cfg(test)]
mod tests {
    use crate::list_append::testing::found;

    #[test]
    fn a_read_sees_what_the_transaction_appends_later() {
        assert_eq!(
            found(r#"ok [["r","x",[1]],["append","x",1]]"#)["future-read"],
            1
        );
    }
}
