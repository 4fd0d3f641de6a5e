//! What simulated brokers have logged about a run's topic, with the time of the main phase.

use std::collections::BTreeMap;

use harness_run::{Config, LogLine, Outcome};
use nemesis_core::Schedule;
use serde::Serialize;

/// One line of a broker's log.
#[derive(Clone, Debug, Serialize)]
pub struct Line {
    pub ms: u64,
    pub broker: u8,
    pub text: String,
    #[serde(skip)]
    fields: BTreeMap<&'static str, String>,
    /// The id of the run's topic.
    #[serde(skip)]
    topic: String,
}

impl Line {
    /// The line in plain words, if it is about a leader, an ISR or a truncation of the run's topic.
    pub(crate) fn as_change(&self) -> Option<Self> {
        let field = |name| self.fields.get(name).map(String::as_str);
        let numbers = |name| {
            let parts = field(name)?.split(|c: char| !c.is_ascii_digit());
            Some(Vec::from_iter(parts.filter(|it| !it.is_empty())))
        };
        let partition = field("partition")?.strip_prefix(&self.topic)?;
        let partition = format!("partition {}", partition.trim_start_matches('-'));
        let text = if let Some(leader) = numbers("leader") {
            (leader == [self.broker.to_string()]).then_some(())?;
            format!(
                "becomes the leader of {partition} in epoch {}",
                field("epoch")?
            )
        } else if let Some(isr) = numbers("isr") {
            // Each member is listed with its broker epoch.
            let members = Vec::from_iter(isr.into_iter().step_by(2)).join(", ");
            format!("proposes the ISR {members} for {partition}")
        } else {
            format!(
                "truncates {partition} from offset {} to {}",
                field("end")?,
                field("to")?
            )
        };
        Some(Self {
            text,
            ..self.clone()
        })
    }
}

/// Runs a simulation on this thread, and returns its brokers' logs from the main phase on.
pub fn run(config: &Config, schedule: &Schedule) -> anyhow::Result<(Outcome, Vec<Line>)> {
    let (outcome, logs) = harness_run::simulate_with_logs(config, schedule)?;
    let name = outcome.summary.topics.first().cloned().unwrap_or_default();
    // Brokers log topic ids, and the name only when they open a replica.
    let id_of_topic = |line: &LogLine| {
        let (id, _) = line.fields.get("partition")?.rsplit_once('-')?;
        (line.fields.get("name")?.trim_matches('"') == name).then(|| id.to_owned())
    };
    let topic = logs.lines.iter().find_map(id_of_topic);
    let of_main_phase = |line: LogLine| {
        let topic = topic.clone()?;
        Some(Line {
            ms: line.time.checked_sub(logs.main_phase?)?.as_millis() as u64,
            broker: line.broker,
            text: line.text.replace(&topic, &name),
            fields: line.fields,
            topic,
        })
    };
    let lines = logs.lines.into_iter().filter_map(of_main_phase).collect();
    Ok((outcome, lines))
}
