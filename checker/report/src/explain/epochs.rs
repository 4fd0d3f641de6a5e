//! Draws sampled leaders by epoch: which broker reported which leader, and in what order. An epoch
//! has one leader, and a broker's epochs only increase. So the anomalies are two leaders in one
//! column, or a response to the left of the same broker's earlier one.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_base::text::{clip, in_words};
use checker_draw::{Ink, Scene};
use checker_history::{History, Sample};
use serde_json::Value as Json;

use crate::explain::cells::outcome_ink;
use crate::explain::steps::numbers;
use crate::explain::table::{Cell, Column, Row, Table};

/// The maximum number of responses shown: those named, and their neighbours.
const ROWS: usize = 20;
const COLUMNS: usize = 12;

/// Draws the responses around those that a finding names.
pub fn picture(history: &History, kind: Kind, detail: &Json) -> Option<Scene> {
    let key = history.keys().find(&detail.get("key").map(in_words)?)?;
    let named = numbers(detail.get("ops"));
    let is_named = |sample: &Sample| named.contains(&history.op(sample.op).index);
    let asked = detail.get("asked").and_then(Json::as_i64);
    let epoch = detail.get("epoch").and_then(Json::as_i64);
    let of_key = history.samples.iter();
    let of_key = of_key.filter(|sample| sample.key == key && sample.epoch.is_some());
    // The relevant samples: of that broker, or of that epoch.
    let concerned = of_key.filter(|sample| {
        is_named(sample)
            || asked.is_some() && sample.asked == asked
            || epoch.is_some() && sample.epoch == epoch
    });
    let all: Vec<&Sample> = concerned.collect();
    let first = all.iter().position(|sample| is_named(sample))?;
    let last = all.iter().rposition(|sample| is_named(sample))?;
    let from = first.saturating_sub(3);
    let near = |at: usize| at <= first + 3 || at + 3 >= last;
    let shown = all.iter().enumerate().skip(from);
    let shown = shown.filter(|&(at, sample)| is_named(sample) || near(at));
    let shown: Vec<&Sample> = shown.map(|(_, sample)| *sample).take(ROWS).collect();
    let epochs: BTreeSet<i64> = shown.iter().filter_map(|sample| sample.epoch).collect();
    let epochs: Vec<i64> = epochs.into_iter().take(COLUMNS).collect();
    let wrong = |sample: &Sample| {
        is_named(sample) && (kind == Kind::DualLeader || sample.epoch == to_of(detail))
    };
    let name = clip(history.keys().name(key), 60);
    let columns = epochs.iter().map(|&of| Column {
        label: format!("epoch {of}"),
        highlighted: Some(of) == epoch || Some(of) == to_of(detail),
    });
    let rows = shown.iter().map(|sample| Row {
        named: is_named(sample),
        ..row(history, sample, &epochs, wrong(sample))
    });
    let rule = match epoch.is_some() {
        true => "a leader epoch has one leader",
        false => "the leader epoch that a broker reports never decreases",
    };
    let table = Table {
        title: format!(
            "{}: leaders of {name}, as the brokers reported them",
            kind.name()
        ),
        hint: format!("{rule}; time runs down, leader epochs run across"),
        summary: format!(
            "{}: leaders of {name} by response and leader epoch",
            kind.name()
        ),
        columns: columns.collect(),
        rows: rows.collect(),
        legend: vec![
            (Ink::Series(0), "response"),
            (Ink::Alarm, "conflicting response"),
        ],
    };
    Some(table.draw())
}

/// The row of one response.
fn row(history: &History, sample: &Sample, epochs: &[i64], wrong: bool) -> Row {
    let op = history.op(sample.op);
    let at = epochs.iter().position(|of| Some(*of) == sample.epoch);
    let cell = Cell {
        text: match sample.leader {
            Some(..0) => "no leader".to_owned(),
            Some(leader) => format!("broker {leader} leads"),
            None => "responded".to_owned(),
        },
        ink: match wrong {
            true => Ink::Alarm,
            false => Ink::Series(0),
        },
    };
    let broker = sample.asked.map(|broker| format!("broker {broker}"));
    Row {
        head: format!(
            "{} ListOffsets to {}",
            op.index,
            broker.as_deref().unwrap_or("a broker")
        ),
        named: false,
        outcome: Some(outcome_ink(op.outcome)),
        span: None,
        cells: at.map(|at| (at, cell)).into_iter().collect(),
    }
}

/// The epoch that a broker regressed to.
fn to_of(detail: &Json) -> Option<i64> {
    detail.get("to").and_then(Json::as_i64)
}
