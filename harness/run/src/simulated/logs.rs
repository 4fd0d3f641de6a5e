//! Collects what simulated brokers log. A simulation usually discards it, because formatting would
//! cost more than the run.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::folder::Folder;
use harness_base::threads::lock;
use harness_kafka::kafka::requests::RequestLog;
use nemesis_core::Schedule;
use tokio::time::Instant;
use tracing::field::Field;
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, filter};

use crate::{Config, Event, Outcome};

/// The logs of all brokers of a simulation, in the order of time.
#[derive(Default)]
pub struct Logs {
    pub lines: Vec<LogLine>,
    /// When the main phase began, if it did.
    pub main_phase: Option<Duration>,
    /// The time of the first line. The brokers start when the history does.
    began: Option<Instant>,
}

pub struct LogLine {
    /// On the history's clock.
    pub time: Duration,
    pub broker: u8,
    /// The level, the message and the fields.
    pub text: String,
    pub fields: BTreeMap<&'static str, String>,
}

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Logs>>);

impl Logs {
    fn now(&mut self) -> Duration {
        self.began.get_or_insert_with(Instant::now).elapsed()
    }

    /// Writes a file for each broker, as if the history had begun at `started`.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn write(&self, folder: &Folder, started: jiff::Timestamp) -> io::Result<()> {
        let mut by_broker: BTreeMap<u8, String> = BTreeMap::new();
        for line in &self.lines {
            let log = by_broker.entry(line.broker).or_default();
            // Writing to a string cannot fail.
            let _ = writeln!(log, "{} {}", started + line.time, line.text);
        }
        let brokers = folder.file("brokers");
        std::fs::create_dir_all(&brokers)?;
        for (broker, log) in by_broker {
            std::fs::write(brokers.join(format!("{broker}.log")), log)?;
        }
        Ok(())
    }
}

impl<S: tracing::Subscriber> Layer<S> for Collector {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let machine = broker_runtime::sim::process::machine();
        // Destructors may still log when the simulated clock is gone.
        let has_clock = tokio::runtime::Handle::try_current().is_ok();
        if machine == broker_runtime::sim::world::OUTSIDE || !has_clock {
            return;
        }
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn std::fmt::Debug| {
            fields.insert(field.name(), format!("{value:?}"));
        });
        let message = fields.remove("message").unwrap_or_default();
        let mut text = format!("{} {message}", event.metadata().level());
        for (name, value) in &fields {
            let _ = write!(text, " {name}={value}");
        }
        let mut logs = lock(&self.0);
        let line = LogLine {
            time: logs.now(),
            broker: machine.octets()[3],
            text,
            fields,
        };
        logs.lines.push(line);
    }
}

/// Runs a simulation on this thread, and returns its brokers' logs too. Its summary has the
/// clients' requests.
///
/// # Errors
/// As [`crate::run`].
pub fn simulate_with_logs(config: &Config, schedule: &Schedule) -> anyhow::Result<(Outcome, Logs)> {
    let collector = Collector::default();
    let of_brokers = filter::Targets::new().with_target("broker", tracing::Level::INFO);
    let subscriber = tracing_subscriber::registry()
        .with(collector.clone())
        .with(of_brokers);
    let shared = collector.clone();
    let observer = Arc::new(move |event: Event<'_>| {
        if matches!(event, Event::Phase("main")) {
            let mut logs = lock(&shared.0);
            logs.main_phase = Some(logs.now());
        }
    });
    let _requests = RequestLog::of_simulation();
    let run = || crate::run(config, schedule, observer);
    let outcome = tracing::subscriber::with_default(subscriber, run)?;
    let logs = std::mem::take(&mut *lock(&collector.0));
    Ok((outcome, logs))
}
