//! Simulation-only flags: the behaviour of simulated clients, and ambushes.

use std::time::Duration;

use clap::Args;

use super::Ambush;
use harness_workload::clients::{ClientOptions, OffsetReset, ProtocolViolations};

/// Flags of `run --runtime sim`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct SimArgs {
    /// A scripted sequence of faults that waits for events inside a broker, to hit moments that a
    /// timed schedule misses.
    #[arg(long, value_enum, value_name = "NAME")]
    pub ambush: Option<Ambush>,
    /// Milliseconds without a response after which a producer retries a batch [default: 4000].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(50..=60_000))]
    pub request_timeout: Option<u64>,
    /// Produce requests in flight per producer and partition, up to 5. In real runs each then
    /// carries one message [default: 1].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=5))]
    pub pipeline: Option<u16>,
    /// What a consumer does when its offset is out of range (auto.offset.reset) [default: error].
    #[arg(long, value_enum, value_name = "HOW")]
    pub offset_reset: Option<OffsetReset>,
    /// Milliseconds that a consumer's fetch may wait for records [default: 200].
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..=60_000))]
    pub fetch_wait: Option<u64>,
    /// Consumers sometimes forget their offset, and look it up by timestamp with ListOffsets.
    #[arg(long)]
    pub seek_by_time: bool,
    /// Add a producer that is repeatedly replaced by a new instance, while the old instances keep
    /// sending.
    #[arg(long)]
    pub zombies: bool,
}

impl SimArgs {
    /// These flags without `--pipeline`, which real runs have too.
    pub(super) fn simulation_only(&self) -> Self {
        Self {
            pipeline: None,
            ..self.clone()
        }
    }

    /// Returns the options of the simulated clients.
    #[must_use]
    pub fn manners(&self) -> ClientOptions {
        let usual = ClientOptions::default();
        let millis = |asked: Option<u64>, usual| asked.map_or(usual, Duration::from_millis);
        ClientOptions {
            answer_within: millis(self.request_timeout, usual.answer_within),
            pipeline: self.pipeline.map_or(usual.pipeline, usize::from),
            reset: self.offset_reset.unwrap_or(usual.reset),
            seeks_by_time: self.seek_by_time,
            fetch_wait: millis(self.fetch_wait, usual.fetch_wait),
            breaches: ProtocolViolations::default(),
        }
    }

    /// Formats these flags for a command that reproduces the run.
    #[must_use]
    pub fn flags(&self) -> String {
        use clap::ValueEnum as _;
        let mut flags = String::new();
        let mut add = |name: &str, value: Option<String>| {
            if let Some(value) = value {
                flags.push_str(&format!(" --{name} {value}"));
            }
        };
        let ambush = self.ambush.and_then(|ambush| ambush.to_possible_value());
        add("ambush", ambush.map(|value| value.get_name().to_owned()));
        add(
            "request-timeout",
            self.request_timeout.map(|ms| ms.to_string()),
        );
        add("pipeline", self.pipeline.map(|depth| depth.to_string()));
        let reset = self
            .offset_reset
            .and_then(|reset| reset.to_possible_value());
        add(
            "offset-reset",
            reset.map(|value| value.get_name().to_owned()),
        );
        add("fetch-wait", self.fetch_wait.map(|ms| ms.to_string()));
        for (flag, set) in [
            (" --seek-by-time", self.seek_by_time),
            (" --zombies", self.zombies),
        ] {
            if set {
                flags.push_str(flag);
            }
        }
        flags
    }
}
