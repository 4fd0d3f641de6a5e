//! Side-by-side tables of two runs.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::timeline::fault_name;
use checker_base::text::{clip, count, duration, in_words, millis, moment};
use checker_history::{History, Op};
use serde::Serialize;

use crate::data::faults::DRAWN;
use crate::digest::{Digest, main_phase};
use crate::facts::Facts;
use crate::glossary;

/// One property of both runs.
#[derive(Debug, Serialize)]
pub struct Row {
    /// Its name.
    pub name: String,
    /// In the first run.
    pub a: String,
    /// In the second.
    pub b: String,
    /// The change from the first to the second in percent, if they are different numbers.
    pub change: String,
}

fn row(name: &str, both: [Option<String>; 2]) -> Row {
    let [a, b] = both.map(|text| text.map_or_else(|| "—".to_owned(), |text| clip(&text, 300)));
    Row {
        name: clip(name, 100),
        a,
        b,
        change: String::new(),
    }
}

fn numbers(name: &str, both: [Option<u64>; 2], shown: fn(u64) -> String) -> Row {
    let mut row = row(name, both.map(|number| number.map(shown)));
    if let [Some(a @ 1..), Some(b)] = both
        && a != b
    {
        row.change = format!("{:+.1} %", (b as f64 / a as f64 - 1.0) * 100.0);
    }
    row
}

/// The conformance cases whose results differ.
pub fn cases(both: &[crate::folder::Folder; 2]) -> Vec<Row> {
    let mut all = BTreeMap::<&str, [Option<String>; 2]>::new();
    for (at, folder) in both.iter().enumerate() {
        for case in folder.verdict.iter().flat_map(|it| &it.cases) {
            all.entry(&case.name).or_default()[at] = Some(case.status.word().to_owned());
        }
    }
    all.into_iter()
        .filter(|(_, [a, b])| a != b)
        .map(|(name, both)| row(name, both))
        .collect()
}

pub fn settings(both: &[Facts<'_>; 2]) -> Vec<Row> {
    let all = both.each_ref().map(|facts| {
        let stored = |place| facts.folder.run.as_ref()?.pointer(place)?.as_object();
        let mut all = BTreeMap::new();
        for (prefix, fields) in [
            ("", stored("/sort/settings")),
            ("", Some(&facts.history.config)),
            ("build of ", stored("/sort/builds")),
            ("environment: ", stored("/environment")),
        ] {
            let fields = fields
                .into_iter()
                .flatten()
                .filter(|(_, value)| !value.is_null());
            all.extend(fields.map(|(name, value)| (format!("{prefix}{name}"), in_words(value))));
        }
        all
    });
    let names: BTreeSet<&String> = all.iter().flat_map(BTreeMap::keys).collect();
    let differ = names
        .into_iter()
        .filter(|name| all[0].get(*name) != all[1].get(*name));
    differ
        .map(|name| row(name, all.each_ref().map(|one| one.get(name).cloned())))
        .collect()
}

pub fn anomalies(both: [&Digest; 2]) -> Vec<Row> {
    let found = both.iter().flat_map(|run| &run.findings);
    let names: BTreeSet<_> = found
        .map(|one| (glossary::severity(&one.name), &one.name))
        .collect();
    let rows = names.into_iter().map(|(_, name)| {
        let total = |run: &Digest| {
            let found = run.findings.iter().find(|one| one.name == *name);
            run.checked.then(|| found.map_or(0, |one| one.total))
        };
        numbers(name, both.map(total), count)
    });
    rows.collect()
}

pub fn figures(both: &[Facts<'_>; 2], digests: [&Digest; 2]) -> Vec<Row> {
    let (both, figures) = (both.each_ref(), digests.map(|run| run.figures.as_ref()));
    let (totals, latency) = (
        both.map(|run| run.rates.totals()),
        both.map(|run| run.latency.whole),
    );
    let time = |ns: u64| duration(ns.cast_signed());
    vec![
        numbers(
            "messages acknowledged",
            totals.map(|all| Some(all[0])),
            count,
        ),
        numbers(
            "messages indeterminate",
            totals.map(|all| Some(all[1])),
            count,
        ),
        numbers("messages failed", totals.map(|all| Some(all[2])), count),
        numbers(
            "messages a second",
            figures.map(|all| Some(all?.throughput)),
            count,
        ),
        numbers(
            "latency, median",
            latency.map(|all| Some(all?.p50.unsigned_abs())),
            time,
        ),
        numbers(
            "latency, 99th percentile",
            latency.map(|all| Some(all?.p99.unsigned_abs())),
            time,
        ),
        numbers(
            "longest write outage",
            figures.map(|all| Some(all?.longest_gap_ms)),
            millis,
        ),
        numbers(
            "leader changes",
            both.map(|run| Some(run.leader_changes().sum())),
            count,
        ),
    ]
}

pub fn faults(both: [&Digest; 2]) -> Vec<Row> {
    let describe = |at: usize| {
        both.map(|run| {
            let fault = run.figures.as_ref()?.faults.get(at)?;
            let recovery = match fault.recovery_ms {
                None => "producers gave up".to_owned(),
                Some(0) => "no outage".to_owned(),
                Some(ms) => format!("recovered after {}", millis(ms)),
            };
            Some(format!(
                "{} for {}, {recovery}",
                fault_name(&fault.kind),
                millis(fault.lasted_ms)
            ))
        })
    };
    let all = (0..DRAWN)
        .map(describe)
        .take_while(|both| *both != [None, None]);
    all.zip(1..)
        .map(|(both, number)| row(&format!("{number}."), both))
        .collect()
}

/// Describes the first data operation that differs. Simulated runs with one seed are identical
/// until a change in the broker first affects a client.
pub fn parting(both: &[Facts<'_>; 2]) -> String {
    let histories = both.each_ref().map(|facts| facts.history);
    let [a, b] = histories.map(|all| all.data_ops());
    let pairs = a.clone().zip(b.clone());
    let same = pairs
        .take_while(|(a, b)| gist(histories[0], a) == gist(histories[1], b))
        .count();
    let next = [a.clone().nth(same), b.clone().nth(same)];
    let [a, b] = [0, 1].map(|at| match next[at] {
        None => "nothing more".to_owned(),
        Some(op) => format!(
            "operation {}, a {} by {} at {}",
            op.index,
            op.function.name(),
            histories[at].client_name(op),
            moment((op.invoked.time - main_phase(histories[at]).0).max(0)),
        ),
    });
    match (next, same, count(same as u64)) {
        ([None, None], _, all) => format!("All {all} sends and polls are the same in both."),
        (_, 0, _) => "The histories differ from their first send or poll on.".to_owned(),
        (_, _, same) => {
            format!("The first {same} sends and polls are the same. Then A has {a}; B has {b}.")
        }
    }
}

/// An operation in a form that can be compared across histories.
fn gist<'a>(history: &'a History, op: &Op) -> impl PartialEq + use<'a> {
    let messages = history.runs(op).iter().flat_map(|run| {
        let (key, records) = (history.keys().name(run.key), history.records(run).iter());
        records.map(move |one| (run.kind, key, one.offset, history.values().json(one.value)))
    });
    let times = (op.invoked.time, op.completed.time);
    (
        history.process(op.process),
        op.function,
        op.outcome,
        times,
        messages.collect::<Vec<_>>(),
    )
}
