//! `duplicate-elements`: a read shows an element twice.
//!
//! Each element is appended once. Reads of ok and indeterminate transactions count.

use checker_history::RunKind;
use rustc_hash::FxHashSet;

use crate::definition::{Anomaly, Describe, InLists, ListContext, ListSearch};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::list_append::detail::{detail, element};
use crate::list_facts::KeyLists;
use crate::lookup::lists::named_read;
use crate::lookup::{Confirmed, Listed, Lookup, require};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "duplicate-elements",
    title: "Duplicate elements",
    meaning: "One read of a list contains an element twice.",
    cause: "A write was applied twice.",
    sketch: "[1 2 1]",
    rank: 470,
    describe: Describe::As(
        "operation {op} read {duplicates|an element} more than once: {micro-op}.",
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
    // The version order is the longest read without its repetitions.
    let longest_repeats = |key: &KeyLists| {
        key.longest
            .is_some_and(|(_, longest)| longest.len as usize != key.order.len())
    };
    if !context.contradicted.contains(&true) && !lists.keys.iter().any(longest_repeats) {
        return;
    }
    for (id, op) in lists.possible() {
        for run in lists.history.runs_of(op, RunKind::Read) {
            let seen = lists.numbers(run);
            // A prefix of a list without repetitions has none.
            if (!lists.is_prefix(run) || longest_repeats(lists.key(run.key))) && repeats(seen) {
                findings.add(Kind::DuplicateElements, run.key, || {
                    let repeated = repeated(seen).into_iter();
                    let repeated: Vec<_> = repeated
                        .map(|number| element(lists, run.key, number))
                        .collect();
                    detail(lists, id, run).json("duplicates", repeated)
                });
            }
        }
    }
}

fn repeats(seen: &[u32]) -> bool {
    !repeated(seen).is_empty()
}

fn repeated(seen: &[u32]) -> Vec<u32> {
    let mut known = FxHashSet::default();
    seen.iter()
        .copied()
        .filter(|&number| !known.insert(number))
        .collect()
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let read = named_read(raw, finding)?;
    let list = read.list.as_array().ok_or("it is a list")?;
    let twice = list
        .iter()
        .any(|one| list.iter().filter(|other| *other == one).count() > 1);
    require(twice, "it contains an element twice")
}
