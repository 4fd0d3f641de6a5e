//! Draws a topic change next to the responses that contradict it.

use checker_analysis::Kind;
use checker_analysis::wording::points_at;
use checker_base::text::clip;
use checker_draw::{Ink, Scene};
use checker_history::{Function, History, Op};
use serde_json::Value as Json;

use crate::explain::cells::outcome_ink;
use crate::explain::table::{Cell, Column, Row, Table};

/// Describes an operation that changed or inspected a topic.
pub fn did(history: &History, op: &Op) -> Option<String> {
    let state = history.topic_state(op)?;
    let topic = clip(&state.topic, 60);
    let what = match (op.function == Function::ChangeTopic, state.exists) {
        (true, Some(true)) => format!("created topic {topic}"),
        (true, Some(false)) => format!("deleted topic {topic}"),
        (true, None) => format!("changed topic {topic}"),
        (false, Some(false)) => format!("found that topic {topic} does not exist"),
        (false, Some(true) | None) => format!("found that topic {topic} exists"),
    };
    let settings = state
        .settings
        .iter()
        .map(|(name, value)| format!(", {name}={value}"));
    Some(what + &clip(&settings.collect::<String>(), 200))
}

/// Draws the operations that a finding names.
pub fn picture(history: &History, kind: Kind, detail: &Json) -> Scene {
    let named = points_at(detail);
    let setting = detail["setting"].as_str();
    let ops = history.ops().iter().filter(|op| named.contains(&op.index));
    let rows = ops.filter_map(|op| {
        let state = history.topic_state(op)?;
        let text = match setting {
            Some(name) => clip(state.settings.get(name)?, 16),
            None if state.exists? => "exists".to_owned(),
            None => "deleted".to_owned(),
        };
        let is_response = op.function == Function::InspectTopic;
        let ink = if is_response {
            Ink::Alarm
        } else {
            Ink::Series(0)
        };
        let broker = state.asked.map(|id| format!(", broker {id}"));
        Some(Row {
            head: format!(
                "{} {}{}",
                op.index,
                op.function.name(),
                broker.unwrap_or_default()
            ),
            named: true,
            outcome: Some(outcome_ink(op.outcome)),
            span: None,
            cells: [(usize::from(is_response), Cell { text, ink })].into(),
        })
    });

    let title = format!(
        "{}: {}",
        kind.name(),
        clip(detail["topic"].as_str().unwrap_or_default(), 60)
    );
    let table = Table {
        summary: title.clone(),
        title,
        hint: format!(
            "{}; time runs down",
            clip(setting.unwrap_or("whether the topic exists"), 60)
        ),
        columns: vec![Column::plain("changed"), Column::plain("reported")],
        rows: rows.collect(),
        legend: vec![
            (Ink::Series(0), "acknowledged"),
            (Ink::Alarm, "conflicting response"),
        ],
    };
    table.draw()
}
