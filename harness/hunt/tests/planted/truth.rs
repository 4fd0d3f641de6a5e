//! What the simulated brokers really held at each moment: each leader's offsets, and each group's
//! commits. The brokers log both at the level TRACE. The records of the true log are those that
//! these correct brokers returned.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};

use harness_base::threads::lock;
use harness_run::{Config, Event, Outcome};
use nemesis_core::Schedule;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, filter};

const TARGETS: [&str; 2] = [
    "broker_server::replica::publish",
    "broker_server::coordinator::groups",
];

/// Nanoseconds on the history's clock.
pub type Time = i64;

/// A leader's state of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    pub broker: i64,
    pub epoch: i64,
    pub log_start: i64,
    pub lso: i64,
    pub high_watermark: i64,
}

/// Values with the times from which they held, in the order of time.
#[derive(Serialize, Deserialize)]
pub struct Timeline<T>(Vec<(Time, T)>);

impl<T> Default for Timeline<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T: PartialEq> Timeline<T> {
    fn push(&mut self, time: Time, value: T) {
        if self.0.last().is_none_or(|(_, last)| *last != value) {
            self.0.push((time, value));
        }
    }

    fn delay(&mut self, by: Time) {
        for (from, _) in &mut self.0 {
            *from += by;
        }
    }

    /// The values from before `time`, the newest first.
    pub fn before(&self, time: Time) -> impl Iterator<Item = &T> {
        let end = self.0.partition_point(|(from, _)| *from < time);
        self.0[..end].iter().rev().map(|(_, value)| value)
    }

    /// The values that began during this span.
    pub fn within(&self, span: &RangeInclusive<Time>) -> impl Iterator<Item = &T> {
        let start = self.0.partition_point(|(from, _)| from < span.start());
        let end = self.0.partition_point(|(from, _)| from <= span.end());
        self.0[start..end.max(start)].iter().map(|(_, value)| value)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Truth {
    /// By key. A deposed leader that does not know of its successor goes on to add states.
    pub leaders: BTreeMap<String, Timeline<Leader>>,
    /// By group and key. `None` is a deleted offset.
    pub commits: BTreeMap<String, BTreeMap<String, Timeline<Option<i64>>>>,
}

impl Truth {
    /// Converts its times, which count from the main phase, to those of a history in which that
    /// phase begins at `main`.
    pub fn on_clock_of_history(mut self, main: Time) -> Self {
        for timeline in self.leaders.values_mut() {
            timeline.delay(main);
        }
        for timeline in self.commits.values_mut().flat_map(BTreeMap::values_mut) {
            timeline.delay(main);
        }
        self
    }

    /// Every state that one broker, or else any leader, had during this span.
    pub fn states(
        &self,
        key: &str,
        broker: Option<i64>,
        span: &RangeInclusive<Time>,
    ) -> Vec<Leader> {
        let Some(timeline) = self.leaders.get(key) else {
            return Vec::new();
        };
        let is_wanted = |state: &&Leader| broker.is_none_or(|broker| state.broker == broker);
        let first = timeline.before(*span.start()).find(is_wanted);
        let later = timeline.within(span).filter(is_wanted);
        first.into_iter().chain(later).copied().collect()
    }

    /// Whether more than one leader epoch was in use during this span.
    pub fn has_election(&self, key: &str, span: &RangeInclusive<Time>) -> bool {
        let states = self.states(key, None, span);
        states.iter().any(|state| state.epoch != states[0].epoch)
    }

    /// The highest last stable offset that any leader had reached by `time`.
    pub fn stable_by(&self, key: &str, time: Time) -> i64 {
        let states = self.states(key, None, &(0..=time));
        states.iter().map(|state| state.lso).max().unwrap_or(0)
    }
}

/// The fields of one event of a broker.
#[derive(Default)]
struct Fields {
    numbers: BTreeMap<&'static str, i64>,
    topic: String,
    group: Option<String>,
    is_leader: bool,
}

impl Visit for Fields {
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.numbers.insert(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.is_leader |= field.name() == "is_leader" && value;
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "topic" => value.clone_into(&mut self.topic),
            "group" => self.group = Some(value.to_owned()),
            _ => {}
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}

#[derive(Default)]
struct Collected {
    /// When the main phase began.
    began: Option<Instant>,
    truth: Truth,
}

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Collected>>);

impl<S: tracing::Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let mut collected = lock(&self.0);
        let (Some(began), Some(partition)) = (collected.began, fields.numbers.get("partition"))
        else {
            return;
        };
        let time = Time::try_from(began.elapsed().as_nanos()).expect("a short run");
        let key = format!("{}-{partition}", fields.topic);
        if let Some(group) = fields.group {
            let of_group = collected.truth.commits.entry(group).or_default();
            let offset = fields.numbers.get("offset").copied();
            of_group.entry(key).or_default().push(time, offset);
        } else if fields.is_leader && !fields.topic.starts_with("__") {
            let state = Leader {
                broker: broker_runtime::sim::process::machine().octets()[3].into(),
                epoch: fields.numbers["epoch"],
                log_start: fields.numbers["log_start"],
                lso: fields.numbers["lso"],
                high_watermark: fields.numbers["high_watermark"],
            };
            let timeline = collected.truth.leaders.entry(key).or_default();
            timeline.push(time, state);
        }
    }
}

/// Runs a simulation on this thread, and returns its truth too.
pub fn simulate(config: &Config, schedule: &Schedule) -> anyhow::Result<(Outcome, Truth)> {
    let collector = Collector::default();
    let targets = TARGETS.map(|target| (target, tracing::Level::TRACE));
    let subscriber = tracing_subscriber::registry()
        .with(collector.clone())
        .with(filter::Targets::new().with_targets(targets));
    let shared = collector.clone();
    let observer = Arc::new(move |event: Event<'_>| {
        if matches!(event, Event::Phase("main")) {
            lock(&shared.0).began.get_or_insert_with(Instant::now);
        }
    });
    let run = || harness_run::run(config, schedule, observer);
    let outcome = tracing::subscriber::with_default(subscriber, run)?;
    let truth = std::mem::take(&mut lock(&collector.0).truth);
    Ok((outcome, truth))
}
