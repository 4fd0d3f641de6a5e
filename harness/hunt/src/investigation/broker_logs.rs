//! Collects what simulated brokers log, with the time of the main phase. A simulation usually
//! discards it, because formatting would cost more than the run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};

use harness_run::{Config, Event, Outcome};
use nemesis_core::Schedule;
use serde::Serialize;
use tokio::time::Instant;
use tracing::field::Field;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, filter};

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
    pub fn as_change(&self) -> Option<Self> {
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

#[derive(Default)]
struct State {
    /// When the main phase began.
    start: Option<Instant>,
    lines: Vec<Line>,
    /// Brokers log topic ids. The run's topic is the first to be created.
    topic: Option<String>,
}

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<State>>);

impl Collector {
    fn state(&self) -> MutexGuard<'_, State> {
        harness_base::threads::lock(&self.0)
    }
}

impl<S: tracing::Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let machine = broker::sim::process::machine();
        let mut state = self.state();
        if machine == broker::sim::world::OUTSIDE {
            return;
        }
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        if state.topic.is_none() {
            let partition = fields.get("partition").and_then(|it| it.rsplit_once('-'));
            state.topic = partition.map(|(topic, _)| topic.to_owned());
        }
        let (Some(start), Some(topic)) = (state.start, state.topic.clone()) else {
            return;
        };
        let message = fields.remove("message").unwrap_or_default();
        let mut text = format!("{} {message}", event.metadata().level());
        for (name, value) in &fields {
            // Writing to a string cannot fail.
            let _ = write!(text, " {name}={value}");
        }
        state.lines.push(Line {
            ms: start.elapsed().as_millis() as u64,
            broker: machine.octets()[3],
            text,
            fields,
            topic,
        });
    }
}

/// Runs a simulation on this thread, and returns its brokers' logs from the main phase on.
pub fn run(config: &Config, schedule: &Schedule) -> anyhow::Result<(Outcome, Vec<Line>)> {
    let collector = Collector::default();
    let of_brokers = filter::Targets::new().with_target("broker", tracing::Level::INFO);
    let subscriber = tracing_subscriber::registry()
        .with(collector.clone())
        .with(of_brokers);
    let shared = collector.clone();
    let observer = Arc::new(move |event: Event<'_>| {
        if matches!(event, Event::Phase("main")) {
            shared.state().start = Some(Instant::now());
        }
    });
    let run = || harness_run::run(config, schedule, observer);
    let outcome = tracing::subscriber::with_default(subscriber, run)?;
    let mut lines = std::mem::take(&mut collector.state().lines);
    if let Some(name) = outcome.summary.topics.first() {
        for line in &mut lines {
            line.text = line.text.replace(&line.topic, name);
        }
    }
    Ok((outcome, lines))
}
