//! Draws the transactions of one transactional id, up to the one that was fenced.

use checker_analysis::Kind;
use checker_base::text::{clip, moment};
use checker_draw::{Ink, Scene};
use checker_history::{History, Op};
use serde_json::Value as Json;

use crate::explain::cells::outcome_ink;
use crate::explain::table::{Cell, Column, Row, Table};

/// Transactions shown.
const SHOWN: usize = 8;

/// Draws a finding that names a transactional id and an operation.
pub fn picture(history: &History, kind: Kind, detail: &Json) -> Option<Scene> {
    let id = detail["transactional-id"].as_str()?;
    let fenced = detail["op"].as_i64()?;
    let has_id = |op: &&Op| {
        let of = history.detail(op);
        op.index <= fenced && of.and_then(|it| it.transactional_id.as_deref()) == Some(id)
    };
    let ops = Vec::from_iter(history.ops().iter().filter(has_id));
    let row = |op: &&Op| {
        let (named, of) = (op.index == fenced, history.detail(op));
        let ink = if named { Ink::Alarm } else { Ink::Series(0) };
        let producer = of.and_then(|it| it.producer);
        let error = of.and_then(|it| it.error.as_ref()?.get("code")?.as_str());
        let texts = [
            moment(op.invoked.time),
            producer.map_or("unknown".to_owned(), |it| it.0.to_string()),
            producer.map_or("unknown".to_owned(), |it| it.1.to_string()),
            clip(error.unwrap_or("none"), 40),
        ];
        Row {
            head: format!("operation {}", op.index),
            named,
            outcome: Some(outcome_ink(op.outcome)),
            span: None,
            cells: (0..).zip(texts.map(|text| Cell { text, ink })).collect(),
        }
    };

    let title = format!("{}: {}", kind.definition().title, clip(id, 80));
    let table = Table {
        summary: title.clone(),
        title,
        hint: "the transactions of this transactional id; time runs down".to_owned(),
        columns: ["time", "producer", "epoch", "error"]
            .map(Column::plain)
            .into(),
        rows: ops[ops.len().saturating_sub(SHOWN)..]
            .iter()
            .map(row)
            .collect(),
        legend: vec![(Ink::Series(0), "before"), (Ink::Alarm, "fenced")],
    };
    Some(table.draw())
}
