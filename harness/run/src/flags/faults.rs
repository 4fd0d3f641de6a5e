//! The flags that choose a run's faults.

use std::path::PathBuf;
use std::time::Duration;

use checker_base::duration::Limits;
use checker_base::suggest::nearest;
use clap::ValueEnum;
use harness_base::flag::{Flag, InHunts, Optional, Shrink, Theme};
use harness_cluster::runtime::sim::Ambush;
use nemesis_core::wire::Request;

use super::values::{NEMESES, NemesisList};

const RECOVERY_LIMITS: Limits = Limits::seconds(1, 86_400).plausible_up_to_seconds(3_600);

harness_base::flags! {
    Faults;

    /// The faults to inject: one or more names from `harness list nemeses` (partition,kill); all
    /// (the runtime's faults in turn, which needs a long --time); random (a random subset in each
    /// period); or none [default: partition, or kill for a single broker; none for large-batch and
    /// for an external cluster].
    NEMESIS: Optional<NemesisList> = Flag::text("nemesis", "LIST", NEMESES.parse)
        .recorded_apart()
        .customized(|arg| NEMESES.listed(arg))
        .brief("Faults to inject (`harness list nemeses`), all, random or none")
        .in_hunts(InHunts::AnywhereIfExternal);

    /// Inject the other faults of --nemesis during its long-lasting faults (such as partition,
    /// delay-watermark, one-way and slow-disk).
    OVERLAP: Flag<bool> = Flag::switch("overlap")
        .recorded_apart()
        .brief("Inject faults during other faults");

    /// Take the faults from this file instead of --nemesis: the output of --dry-run=toml, or a
    /// run's schedule.toml. Its settings apply unless a flag overrides them.
    SCHEDULE: Optional<PathBuf> = Flag::path("schedule", "FILE")
        .recorded_apart()
        .customized(|arg| arg.conflicts_with_all([NEMESIS.name, OVERLAP.name]))
        .brief("Take the faults from a schedule file");

    /// Print the schedule of faults, and say what would be done to the cluster, but run nothing.
    /// The TOML form can be edited and passed to --schedule.
    DRY_RUN: Optional<Form> = Flag::choice("dry-run", "FORM")
        .customized(|arg| arg.num_args(0..=1).require_equals(true).default_missing_value("text"))
        .brief("Print the schedule of faults, and run nothing")
        .of_invocation()
        .in_hunts(InHunts::Anywhere);

    /// Network partitions also cut off clients, not only other brokers.
    CUT_CLIENTS: Flag<bool> = Flag::switch("cut-clients").recorded_apart();

    /// The Kafka requests that drop-response, delay-response, delay-request, duplicate-request and
    /// error-code affect, such as end-txn,offset-commit; `all` is what this run's clients send, and
    /// `brokers` what brokers send each other [default: produce and fetch].
    REQUESTS: Optional<Vec<Requests>> = Flag::text("requests", "LIST", |list| {
        list.split(',').map(str::trim).map(parse_requests).collect()
    });

    /// After --nemesis upgrade has reached every broker, take each broker back to the first
    /// release.
    DOWNGRADE: Flag<bool> = Flag::switch("downgrade").recorded_apart();

    /// The time that the cluster has to recover after the last fault.
    RECOVERY_LIMIT: Flag<Duration> = Flag::duration("recovery-limit", RECOVERY_LIMITS)
        .recorded_apart()
        .default("30s")
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep)
        .drawn("ten failovers and at least 60s; 30s in a simulation", |draw, _| {
            // Chains leave more to repair than single faults do, and only a failure waits for ten
            // failovers.
            if !draw.is_simulated {
                let seconds = (draw.speed.slowest_ms() * 10 / 1_000).max(60);
                draw.set(&RECOVERY_LIMIT, Duration::from_secs(seconds));
            }
        });
}

harness_base::flags! {
    Simulation;

    /// Add a scripted scenario that a timed schedule cannot express.
    AMBUSH: Optional<Ambush> = Flag::choice("ambush", "NAME")
        .recorded_apart()
        .drawn("full-disk, in some simulations", |draw, rng| {
            let percent = match draw.theme {
                Theme::Calm => 25,
                Theme::Replication | Theme::Mixed => 8,
                _ => 0,
            };
            if draw.is_simulated && rng.percent(percent) {
                draw.set(&AMBUSH, Ambush::FullDisk);
            }
        })
        .in_stream(20);
}

/// How a dry run prints its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// A table.
    Text,
    /// For editing, and for --schedule.
    Toml,
    /// As in schedule.json.
    Json,
}

impl Form {
    /// The form in force, since `--json` overrides it.
    pub fn or_json(self, as_json: bool) -> Self {
        if as_json { Self::Json } else { self }
    }
}

/// One name in `--requests`.
#[derive(Clone, Copy, Debug)]
pub enum Requests {
    OfClients,
    OfBrokers,
    One(Request),
}

fn parse_requests(name: &str) -> Result<Requests, String> {
    match name {
        "all" => Ok(Requests::OfClients),
        "brokers" => Ok(Requests::OfBrokers),
        _ => name.parse().map(Requests::One).map_err(|error| {
            let names = Request::ALL.iter().map(|request| request.name());
            match nearest(name, names.chain(["all", "brokers"])) {
                Some(near) => format!("{error}; did you mean `{near}`?"),
                None => format!("{error}; use all, brokers, or names of APIs such as end-txn"),
            }
        }),
    }
}
