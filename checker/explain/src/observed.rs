//! Draws a test bed observation, after the phases and faults that preceded it.

use checker_analysis::Kind;
use checker_base::text::{clip, moment};
use checker_draw::{Ink, Scene};
use checker_history::{FaultStage, History, Moment, Op};
use checker_verdict::fault_label;
use serde_json::Value as Json;

use crate::table::{Cell, Column, Row, Table};

/// Events shown before the observation.
const BEFORE: usize = 8;

/// Describes the operation, if it is an observation.
pub fn did(history: &History, op: &Op) -> Option<String> {
    let mut all = history.observations();
    let observed = all.find(|one| one.op.index == op.index)?;
    Some(format!("observed that {}", clip(observed.message(), 300)))
}

/// Draws the observation that a finding names, if it names one.
pub fn picture(history: &History, kind: Kind, detail: &Json) -> Option<Scene> {
    let mut all = history.observations();
    let observed = all.find(|one| Some(one.op.index) == detail["op"].as_i64())?;
    let phases = history.phases.iter();
    let phases = phases.map(|phase| (phase.at, format!("phase {}", phase.name)));
    let faults = history.nemesis.iter().filter_map(|step| {
        let what = match step.step {
            FaultStage::Effective => "took effect",
            FaultStage::Healed => "was healed",
            _ => return None,
        };
        Some((
            step.at,
            format!("{} {what}", fault_label(&step.id, &step.fault)),
        ))
    });
    let mut before: Vec<(Moment, String)> = phases.chain(faults).collect();
    before.retain(|(at, _)| at.seq < observed.op.completed.seq);
    before.sort_by_key(|(at, _)| at.seq);
    let row = |at: Moment, head: &str, named: bool| {
        let text = moment(at.time);
        let ink = if named { Ink::Alarm } else { Ink::Series(0) };
        Row {
            head: clip(head, 200),
            named,
            outcome: None,
            span: None,
            cells: [(0, Cell { text, ink })].into(),
        }
    };
    let recent = before[before.len().saturating_sub(BEFORE)..].iter();
    let mut rows: Vec<Row> = recent.map(|(at, what)| row(*at, what, false)).collect();
    rows.push(row(observed.op.completed, observed.message(), true));
    let title = kind.definition().title.to_owned();
    let table = Table {
        summary: title.clone(),
        title,
        hint: "phases, faults and the observation; time runs down".to_owned(),
        columns: vec![Column {
            label: "time".to_owned(),
            highlighted: false,
        }],
        rows,
        legend: vec![(Ink::Series(0), "before"), (Ink::Alarm, "observed")],
    };
    Some(table.draw())
}
