//! `empty-transaction-graph`: no operation depends on another one.
//!
//! The cycle search reports this when its graph has no edges: see [`crate::cycles`].

use checker_history::{KeyId, OpId, Outcome, RunKind, Value};
use rustc_hash::FxHashMap;

use crate::definition::{Anomaly, Counted, Describe, InLists, InLogs, ListSearch, Search, Tag};
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::promise::{Allowed, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "empty-transaction-graph",
    title: "No dependencies",
    meaning: "No transaction read another's write, so no cycle could have been found.",
    cause: "Nothing was read, or nothing was written.",
    sketch: "T1  ·  T2",
    rank: 490,
    describe: Describe::As("no operation depends on another, so their order cannot be checked."),
    lists: Some(InLists {
        under_every_model: Some("no consistency model can be checked without dependencies"),
        search: ListSearch::Cycles,
        recheck: recheck_in_lists,
    }),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Always,
        "the counts show whether there was enough data",
        "this checker",
    ),
    exceptions: &[rule(
        Allowed::Never,
        "a run without data flow is not valid",
        source::JEPSEN_KAFKA,
    )
    .under(ProfileId::Jepsen)],
    tags: &[Tag::Jepsen],
    counted: Counted::Once("no message went from a producer to a consumer"),
    ..InLogs::found_by(Search::Cycles, recheck)
};

fn recheck(raw: &Lookup, _: &Listed) -> Confirmed {
    no_flow(raw, RunKind::Send, RunKind::Poll)
}

fn recheck_in_lists(raw: &Lookup, _: &Listed) -> Confirmed {
    no_flow(raw, RunKind::Append, RunKind::Read)
}

/// Confirms that no ok operation read a value whose only ok writer is another operation.
fn no_flow(raw: &Lookup, write: RunKind, read: RunKind) -> Confirmed {
    let history = raw.history;
    let ok = || history.iter().filter(|(_, op)| op.outcome == Outcome::Ok);
    let mut writers: FxHashMap<(KeyId, Value), Option<OpId>> = FxHashMap::default();
    for (id, op) in ok() {
        for run in history.runs(op).iter().filter(|run| run.kind == write) {
            for record in history
                .records(run)
                .iter()
                .filter(|one| !one.value.is_null())
            {
                let known = writers.entry((run.key, record.value)).or_insert(Some(id));
                *known = known.filter(|&known| known == id);
            }
        }
    }
    let flows = ok().any(|(id, op)| {
        let mut runs = history.runs(op).iter().filter(|run| run.kind == read);
        runs.any(|run| {
            let last = history.records(run).last();
            let writer = last.and_then(|record| writers.get(&(run.key, record.value)));
            writer.is_some_and(|writer| writer.is_some_and(|writer| writer != id))
        })
    });
    require(!flows, "no client read another client's write")
}
