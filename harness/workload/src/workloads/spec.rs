//! The resolved settings of a workload, and the plans of its producers.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use harness_base::flag::{Draw, Flag, InHunts, Optional, Settings, Shrink};
use harness_base::program;
use serde::{Deserialize, Serialize};

use super::{
    ApplicationFile, FETCH_WAIT, NO_IDEMPOTENCE, OFFSET_RESET, PIPELINE, REQUEST_TIMEOUT,
    SEEK_BY_TIME,
};
use crate::clients::{ClientOptions, Feature, Features};
use crate::traffic::pace::Pace;
use crate::traffic::plan::{Plan, PlanSpec};
use crate::workloads::{BATCH, HOT, MEMBERS, PRODUCERS, RATE, SIZE, SUB_VIA, TRICKLES, ZOMBIES};

/// The size of a trickle producer's batches, and the time between two of them.
const TRICKLE_BATCH: usize = 20;
const TRICKLE_PERIOD: Duration = Duration::from_millis(100);

harness_base::flags! {
    Application;

    /// Test a client library: run the --producers and the consumers as this program, an adapter
    /// that speaks the JSON lines of docs/client-libraries.md.
    CLIENT_COMMAND: Optional<String> = client_program("client-command");

    /// Use only these features of the adapter, such as produce,idempotence [default: all that it
    /// announces].
    CLIENT_FEATURES: Optional<Features> = Flag::parsed("client-features", "FEATURE,..")
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep);

    /// Run each of the --producers as this program, which must have the arguments and the output of
    /// kafka-verifiable-producer.sh.
    VERIFIABLE_PRODUCER: Optional<String> = client_program("verifiable-producer");

    /// Run each member of the consumer group as this program, which must have the arguments and the
    /// output of kafka-verifiable-consumer.sh.
    VERIFIABLE_CONSUMER: Optional<String> = client_program("verifiable-consumer");
}

const fn client_program(name: &'static str) -> Optional<String> {
    Flag::text(name, harness_base::flag::COMMAND, parse_command)
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep)
}

/// The features of the client library under test, if there is one. Verifiable clients announce
/// none, so only the usual ones are assumed.
pub fn library_features(settings: &Settings) -> Option<Features> {
    if settings.text(&CLIENT_COMMAND).is_some() {
        return Some(settings.get(&CLIENT_FEATURES).unwrap_or_else(Features::all));
    }
    let mut features = Vec::new();
    if settings.text(&VERIFIABLE_PRODUCER).is_some() {
        features.extend([Feature::Produce, Feature::Idempotence]);
    }
    if settings.text(&VERIFIABLE_CONSUMER).is_some() {
        features.push(Feature::Groups);
    }
    (!features.is_empty()).then(|| Features::from_iter(features))
}

pub(super) fn has_library(draw: &Draw<'_>) -> bool {
    library_features(draw.given).is_some()
}

pub(super) fn parse_command(line: &str) -> Result<String, String> {
    program::words(line).map(|_| line.to_owned())
}

pub(super) fn one_of(text: &str, names: &[&str]) -> Result<String, String> {
    let known = names.contains(&text).then(|| text.to_owned());
    known.ok_or_else(|| format!("`{text}` is not one of {}", names.join(", ")))
}

/// How consumers get their partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SubVia {
    /// Each consumer is assigned fixed partitions.
    Assign,
    /// The consumers subscribe as a consumer group.
    Subscribe,
}

impl SubVia {
    /// The name on the command line and in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::Assign => "assign",
            Self::Subscribe => "subscribe",
        }
    }
}

/// What the clients of a run do.
#[derive(Clone, Debug, Default)]
pub struct WorkloadSpec {
    /// All settings of the run, with every default resolved. There is no other copy of them.
    pub flags: Settings,
    /// The file of `--application`, or an empty one.
    pub application: Arc<ApplicationFile>,
}

impl Deref for WorkloadSpec {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.flags
    }
}

impl WorkloadSpec {
    /// The options of the harness's own client.
    pub fn client_options(&self) -> ClientOptions {
        let usual = ClientOptions::default();
        ClientOptions {
            answer_within: self.get(&REQUEST_TIMEOUT).unwrap_or(usual.answer_within),
            pipeline: self.get(&PIPELINE).map_or(usual.pipeline, usize::from),
            reset: self.get(&OFFSET_RESET).unwrap_or(usual.reset),
            seeks_by_time: self.get(&SEEK_BY_TIME),
            fetch_wait: self.get(&FETCH_WAIT).unwrap_or(usual.fetch_wait),
            ..usual
        }
    }

    pub fn is_idempotent(&self) -> bool {
        !self.get(&NO_IDEMPOTENCE)
    }

    pub(super) fn library_features(&self) -> Option<Features> {
        library_features(self)
    }

    /// Whether an adapter or verifiable clients take the place of some of the clients.
    pub fn has_client_library(&self) -> bool {
        self.library_features().is_some()
    }

    /// The command of the adapter, if there is one and it has this feature.
    pub(super) fn adapter_with(&self, feature: Feature) -> Option<&str> {
        let command = self.text(&CLIENT_COMMAND)?;
        self.library_features()?.has(feature).then_some(command)
    }

    /// Whether any consumer is a member of a group.
    pub fn has_group(&self) -> bool {
        self.get(&SUB_VIA) == SubVia::Subscribe || self.resolved(&MEMBERS) > 0
    }

    /// What the writers of one topic have in common. The last writer sends the recovery probes, and
    /// the one before it is the zombie producer, if there is one. The idle producer precedes it.
    pub fn plan_spec(&self, seed: u64, partitions: i32) -> PlanSpec {
        let of_main_phase = self.get(&PRODUCERS) + self.get(&TRICKLES) + self.processors();
        PlanSpec {
            seed,
            writers: of_main_phase
                + u32::from(self.has_idle_clients())
                + u32::from(self.get(&ZOMBIES))
                + 1,
            partitions,
            batch: self.get(&BATCH) as usize,
            bytes: self.get(&SIZE),
            hot: self.get(&HOT),
        }
    }

    /// The messages and the pace of each producer of the main phase.
    pub fn producer_plans(&self, seed: u64, partitions: i32) -> Vec<(Plan, Pace)> {
        let large = self.plan_spec(seed, partitions);
        let small = PlanSpec {
            batch: TRICKLE_BATCH,
            hot: 0.0,
            ..large.clone()
        };
        let busy = (partitions - self.get(&super::IDLE_PARTITIONS)).max(1);
        let plan = |number: u32| match number.checked_sub(self.get(&PRODUCERS)) {
            None => {
                let rate = self.resolved(&RATE);
                let pace = Pace::new(rate, large.batch, self.get(&PRODUCERS), number);
                (Plan::new(&large, number).with_busy_partitions(busy), pace)
            }
            // It shows whether the cluster works where the library does not.
            Some(0) if self.has_client_library() => {
                (Plan::new(&small, number), Pace::every(TRICKLE_PERIOD))
            }
            // One partition each, so that an unavailable partition blocks no other.
            Some(trickle) => {
                let plan = Plan::new(&small, number).bound_to(trickle.cast_signed() % busy);
                (plan, Pace::every(TRICKLE_PERIOD))
            }
        };
        (0..self.get(&PRODUCERS) + self.get(&TRICKLES))
            .map(plan)
            .collect()
    }
}
