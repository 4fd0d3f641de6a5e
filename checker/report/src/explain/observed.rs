//! Draws a test bed observation, or what became of an application's input, among the phases and
//! faults that preceded it.

use checker_analysis::Kind;
use checker_analysis::timeline::fault_label;
use checker_base::text::{clip, moment, visible};
use checker_draw::{Ink, Scene};
use checker_history::application::{END_OF_OUTPUT, LISTING, destination_in};
use checker_history::{FaultStage, History, Moment, Op};
use serde_json::Value as Json;

use crate::explain::table::{Cell, Column, Row, Table};

/// Events shown before the observation.
const BEFORE: usize = 8;

/// Describes the operation, if it is an observation.
pub fn did(history: &History, op: &Op) -> Option<String> {
    let mut all = history.observations();
    let observed = all.find(|one| one.op.index == op.index)?;
    // Reads at an offset, a time or an epoch have fields, and no sentence.
    if observed.message() == observed.kind {
        return Some(format!(
            "recorded {}",
            clip(&observed.value.to_string(), 300)
        ));
    }
    Some(format!("observed that {}", clip(observed.message(), 300)))
}

/// The steps of a finding's first input: its send, and its outputs or those around the gap.
pub fn of_input(history: &History, detail: &Json) -> Option<Vec<(Moment, String)>> {
    let number = detail.get("outputs").and(detail["value"].as_i64())?;
    let (writer, sent) = match detail["id"].as_str() {
        Some(id) => (
            history.op(history.sent_by_source()?.0),
            format!(
                "the application listed `{}` as sent",
                visible(&clip(id, 80))
            ),
        ),
        None => {
            let (key, offset) = (detail["key"].as_str()?, &detail["offset"]);
            (
                history
                    .ops()
                    .iter()
                    .find(|op| detail["writer"] == op.index)?,
                format!("input {number} was sent, and stored at offset {offset} of {key}"),
            )
        }
    };
    let mut steps = vec![(writer.invoked, sent)];
    let own = history.outputs().filter(|it| it.number == Some(number));
    let own = own.filter(|output| output.destination == destination_in(detail));
    steps.extend(own.take(BEFORE).map(|it| {
        let what = format!(
            "its output was read at offset {} of {}",
            it.offset, it.partition
        );
        (history.op(it.op).completed, what)
    }));
    // That of a later input follows a missing output, and precedes a reordered one.
    if steps.len() < 3 {
        let kept = |op: &&Op| detail["ops"][usize::from(steps.len() == 1)] == op.index;
        let other = history
            .ops()
            .iter()
            .filter(|op| op.index != writer.index)
            .find(kept);
        steps.extend(other.map(|op| {
            (
                op.completed,
                "the output of a later input was read".to_owned(),
            )
        }));
    }
    steps.sort_by_key(|(at, _)| at.seq);
    Some(steps)
}

/// The steps of a key with a wrong count or sum: its first input, the moment at which the mistake
/// first showed, and its last value.
pub fn of_total(history: &History, detail: &Json) -> Option<Vec<(Moment, String)>> {
    let key = detail.get("aggregate").and(detail["record-key"].as_str())?;
    let mut steps = Vec::new();
    if let Some(writer) = history.ops().iter().find(|op| detail["writer"] == op.index) {
        steps.push((writer.invoked, "the key's first input was sent".to_owned()));
    }
    let end = history.observed(END_OF_OUTPUT).next()?.op;
    // Only the last list of a sink is recorded, so it cannot tell when the mistake began.
    let knows_first_sign = detail["op"] != end.index && detail["partition"] != LISTING;
    let first_sign = history.ops().iter().find(|op| detail["op"] == op.index);
    if let Some(read) = first_sign.filter(|_| knows_first_sign) {
        let what = "the key had a value that its inputs do not explain";
        steps.push((read.completed, what.to_owned()));
    }
    let last = history
        .totals(destination_in(detail))
        .filter(|total| total.key == key)
        .find(|total| detail["partition"] == total.partition && detail["offset"] == total.offset);
    if let Some(last) = last {
        let what = format!("the key's last value, {}, was read", last.total);
        steps.push((history.op(last.op).completed, what));
    }
    let what = "the output had been read to its end";
    steps.push((end.completed, what.to_owned()));
    steps.sort_by_key(|(at, _)| at.seq);
    Some(steps)
}

/// The steps of a key that lacks its latest value: its last input, and the sink's final list.
pub fn of_latest_value(history: &History, detail: &Json) -> Option<Vec<(Moment, String)>> {
    detail.get("deleted")?;
    let mut steps = Vec::new();
    if let Some(writer) = history.ops().iter().find(|op| detail["writer"] == op.index) {
        let what = format!("the key's latest input, {}, was sent", detail["latest"]);
        steps.push((writer.invoked, what));
    }
    let what = match detail["listed"].as_i64() {
        Some(number) => format!("the sink's final list had input {number} for the key"),
        None => "the sink's final list lacked the key".to_owned(),
    };
    steps.push((history.observed(END_OF_OUTPUT).next()?.op.completed, what));
    Some(steps)
}

/// The moment at which an operation got a fatal error.
fn of_error(history: &History, kind: Kind, detail: &Json) -> Option<Vec<(Moment, String)>> {
    let code = detail["error"]
        .as_str()
        .filter(|_| kind == Kind::FatalError)?;
    let op = history.ops().iter().find(|op| detail["op"] == op.index)?;
    let client = detail["client"].as_str().unwrap_or("a client");
    Some(vec![(op.completed, format!("{client} got {code}"))])
}

/// Draws the observation, the error or the input that a finding names, if it names one.
pub fn picture(history: &History, kind: Kind, detail: &Json) -> Option<Scene> {
    let named = of_error(history, kind, detail).or_else(|| of_input(history, detail));
    let named = named.or_else(|| {
        let mut all = history.observations();
        let observed = all.find(|one| Some(one.op.index) == detail["op"].as_i64())?;
        Some(vec![(observed.op.completed, observed.message().to_owned())])
    })?;
    let end = named.last()?.0;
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
    before.retain(|(at, _)| at.seq < end.seq);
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
    let mut steps = Vec::from_iter(
        recent
            .map(|it| (it, false))
            .chain(named.iter().map(|it| (it, true))),
    );
    steps.sort_by_key(|((at, _), _)| at.seq);
    let rows = Vec::from_iter(
        steps
            .iter()
            .map(|((at, what), named)| row(*at, what, *named)),
    );
    let title = kind.definition().title.to_owned();
    let table = Table {
        summary: title.clone(),
        title,
        hint: "phases, faults and the observation; time runs down".to_owned(),
        columns: vec![Column::plain("time")],
        rows,
        legend: vec![(Ink::Series(0), "before"), (Ink::Alarm, "observed")],
    };
    Some(table.draw())
}
