//! The command line of `checker`. It is internal: the harness shares some of its commands.

mod check;
mod explain;
pub mod files;
pub mod print;

use std::path::PathBuf;
use std::time::Duration;

use checker_base::{Model, Options, SubVia, suggest};
use checker_simulate::{Injection, Plan};
use clap::{Args, Parser, Subcommand, ValueEnum};

pub(crate) const EXIT_CODES: &str = "Exit codes: 0 valid, 1 invalid (an anomaly that the profile \
    forbids), 2 unknown (too little data, or a limit was hit), 3 vacuous (the run did not exercise \
    what it was meant to), 4 stalled (progress stopped, but no loss is proven), 5 infrastructure \
    (the test bed failed), 64 usage, 65 bad input, 70 internal error.";

/// Checks histories of Kafka-like logs for lost, duplicated and reordered messages, and for other
/// anomalies.
#[derive(Debug, Parser)]
#[command(name = "checker", version, after_help = EXIT_CODES, infer_subcommands = true)]
#[non_exhaustive]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Checks a history and prints the verdict.
    Check(Check),
    /// Explains one finding: step by step, with the operations behind it and a picture.
    Explain(Explain),
    /// Shows everything that the history records about one message.
    Trace(Trace),
    /// Counts how often each consumer of a group polled each message. Gives no verdict.
    ConsumeCounts {
        /// A history file, a run's folder, or - for standard input.
        path: PathBuf,
        /// Prints one JSON object and nothing else.
        #[arg(long)]
        json: bool,
    },
    /// Converts a history losslessly between history.jsonl and Jepsen's history.edn, and between
    /// compression formats.
    Convert {
        /// A history file, a run's folder, or - for standard input.
        path: PathBuf,
        /// Where to write, or - for standard output. `.jsonl` or `.edn` selects the format, and a
        /// further `.gz` or `.zst` the compression.
        output: PathBuf,
    },
    /// Renders the report (HTML, PNG, junit.xml, summary.md) of a run or of a history.
    Report(Report),
    /// Writes the history of a simulated correct cluster, to try the checker on.
    Generate(Generate),
    /// Prints the profiles: which anomalies each configuration allows, and why.
    Profiles {
        /// Prints only this profile.
        name: Option<String>,
        /// Prints JSON.
        #[arg(long)]
        json: bool,
    },
}

/// Output options for one finding or message.
#[derive(Clone, Debug, Args)]
pub struct Shown {
    /// Prints one JSON object and nothing else.
    #[arg(long)]
    pub json: bool,
    /// Also draws the picture as SVG.
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
    /// Also draws the picture as PNG.
    #[arg(long, value_name = "FILE")]
    pub png: Option<PathBuf>,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Explain {
    /// A history file, a run's folder, or - for standard input.
    pub path: PathBuf,
    /// The type and number of a finding, such as `lost-write/3`, or `missing` for the reasons why
    /// messages were not read back. Without a finding, the command tells the incidents and explains
    /// the first.
    #[arg(default_value = "", hide_default_value = true)]
    pub finding: String,
    /// Also writes a minimal history that shows the finding, without unrelated messages (`.jsonl`
    /// or `.edn`, optionally followed by `.gz` or `.zst`).
    #[arg(long, value_name = "FILE")]
    pub witness: Option<PathBuf>,
    /// Prints every incident, step and operation, instead of at most 60 lines.
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub shown: Shown,
    #[command(flatten)]
    pub by: By,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Trace {
    /// A history file, a run's folder, or - for standard input.
    pub path: PathBuf,
    /// The message's key: its partition.
    #[arg(long, value_name = "K")]
    pub key: String,
    /// The message's value.
    #[arg(long, value_name = "V", allow_negative_numbers = true)]
    pub value: String,
    #[command(flatten)]
    pub shown: Shown,
    #[command(flatten)]
    pub by: By,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Check {
    /// A history file, a run's folder, or - for standard input.
    pub path: PathBuf,
    /// Prints one JSON object and nothing else.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub by: By,
}

#[derive(Debug, Args)]
pub struct Report {
    /// A run's folder, or a history file. The report of `x.jsonl` goes into `x-report`.
    pub dir: PathBuf,
    /// The maximum size of the page in megabytes. Operations that do not fit are in
    /// operations.bin, which the page can open [default: 9.5].
    #[arg(long, value_name = "MB", value_parser = megabytes)]
    pub max_size: Option<usize>,
    /// Prints one JSON object and nothing else.
    #[arg(long)]
    pub json: bool,
}

/// Options that decide how a history is checked.
#[derive(Debug, Args)]
#[non_exhaustive]
pub struct By {
    /// The data model of the history.
    #[arg(long, value_enum, default_value_t = ModelName::Kafka)]
    pub model: ModelName,
    /// Which anomalies are allowed: see `checker profiles`. By default the profile that fits the
    /// run's own settings, which is `safe` unless they say otherwise.
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// How consumers got their partitions (by default read from the history).
    #[arg(long, value_enum, value_delimiter = ',')]
    pub sub_via: Vec<Via>,
    /// Infers write-write dependencies from offsets.
    #[arg(long)]
    pub ww_deps: bool,
    /// Forbids these types regardless of the profile. For list-append without --consistency-model,
    /// forbids only these.
    #[arg(long, value_name = "A,B,...", value_delimiter = ',')]
    pub anomalies: Vec<String>,
    /// Forbids rw cycles on polls.
    #[arg(long)]
    pub strict_reads: bool,
    /// How long the cluster may take to recover after the last fault, such as 90s or 2m. A bare
    /// number counts seconds [default: the run's own limit, or 30s].
    #[arg(long, value_name = "DURATION", allow_negative_numbers = true, value_parser = seconds)]
    pub recovery_limit: Option<f64>,
    /// list-append: a consistency model that must hold (repeatable).
    #[arg(long = "consistency-model", value_name = "M")]
    pub consistency_models: Vec<String>,
    /// The approximate memory limit. A file that needs more is checked in parts, a few keys at a
    /// time; anomalies that span parts are not checked, and the verdict says so. By default, most
    /// of the available memory.
    #[arg(long, value_name = "GIB", value_parser = gib)]
    pub memory: Option<u64>,
    /// Lists at most this many findings of each type; the totals always count all.
    #[arg(long, value_name = "N", default_value_t = Options::default().limit)]
    pub limit: usize,
}

#[derive(Debug, Args)]
#[non_exhaustive]
pub struct Generate {
    /// The random seed.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
    /// The data model. For list-append, --partitions is the number of keys in use at a time.
    #[arg(long, value_enum, default_value_t = ModelName::Kafka)]
    pub model: ModelName,
    /// The approximate number of client operations.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    pub operations: u64,
    /// The number of concurrent producers and consumers.
    #[arg(long, value_name = "N", default_value_t = Plan::default().clients)]
    pub clients: u32,
    /// The number of partitions.
    #[arg(long, value_name = "N", default_value_t = Plan::default().partitions)]
    pub partitions: u32,
    /// The maximum number of messages in a batch.
    #[arg(long, value_name = "N", default_value_t = Plan::default().batch)]
    pub batch: u32,
    /// The maximum number of messages that a poll returns.
    #[arg(long, value_name = "N", default_value_t = Plan::default().poll)]
    pub poll: u32,
    /// The fraction of operations that are transactions, 0 to 1.
    #[arg(long, value_name = "SHARE", default_value_t = 0.0, value_parser = share)]
    pub transactions: f64,
    /// The fraction of operations that are indeterminate, 0 to 1. The same fraction fails.
    #[arg(long, value_name = "SHARE", default_value_t = Plan::default().trouble,
        value_parser = share)]
    pub trouble: f64,
    /// The probability of a ListOffsets request at each operation.
    #[arg(long, value_name = "SHARE", default_value_t = 0.01, value_parser = share)]
    pub sampling: f64,
    /// Omits the final reads and the audits of replicas.
    #[arg(long)]
    pub no_drains: bool,
    /// Injects this anomaly (repeatable), or `all`.
    #[arg(long, value_name = "ANOMALY", value_parser = injections)]
    pub inject: Vec<Injections>,
    /// The probability of each injection at each operation.
    #[arg(long, value_name = "RATE", default_value_t = 1e-6, value_parser = share)]
    pub inject_rate: f64,
    /// Where to write, compressed if its name ends in .gz or .zst; standard output without it, or
    /// for -.
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
}

impl Generate {
    /// The plan for the history generator.
    pub fn plan(&self) -> Plan {
        let mut plan = self.wanted();
        // If only one anomaly is requested, adjust the plan so that it can be detected.
        if let [named] = &self.inject[..]
            && let [one] = named.0[..]
        {
            one.demand(&mut plan, &mut Options::default());
        }
        plan
    }

    /// Explains why an anomaly was not injected.
    pub fn why_not(&self, injection: Injection) -> String {
        let name = injection.name();
        if injection.shown_by(self.model.model()) {
            format!(
                "no {name} was injected, by chance; try a higher --inject-rate (now {}), more \
                 --operations or another --seed",
                self.inject_rate
            )
        } else {
            format!(
                "no {name} was injected: histories of this --model cannot show it; try the other \
                 model"
            )
        }
    }

    fn wanted(&self) -> Plan {
        Plan {
            seed: self.seed,
            model: self.model.model(),
            operations: self.operations,
            clients: self.clients,
            partitions: self.partitions,
            batch: self.batch,
            poll: self.poll,
            transactions: self.transactions,
            trouble: self.trouble,
            sampling: self.sampling,
            drains: !self.no_drains,
            inject: {
                let named = self.inject.iter().flat_map(|named| &named.0);
                named.map(|&one| (one, self.inject_rate)).collect()
            },
            ..Plan::default()
        }
    }
}

/// The value of one `--inject`: one injection, or all of them.
#[derive(Clone, Debug)]
pub struct Injections(pub Vec<Injection>);

impl Injections {
    /// Whether one was named, not all.
    pub fn is_one(&self) -> bool {
        self.0.len() == 1
    }
}

fn injections(text: &str) -> Result<Injections, String> {
    let all = || Injection::ALL.iter().copied();
    let named: Vec<_> = all()
        .filter(|one| text == "all" || one.name() == text)
        .collect();
    if named.is_empty() {
        let names: Vec<_> = all().map(Injection::name).chain(["all"]).collect();
        return Err(suggest::unknown("injection", text, &names));
    }
    Ok(Injections(named))
}

fn share(text: &str) -> Result<f64, String> {
    match text.parse() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err("give a fraction between 0 and 1".to_owned()),
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum ModelName {
    /// Logs with offsets.
    Kafka,
    /// Elle's list-append.
    ListAppend,
}

impl ModelName {
    fn model(self) -> Model {
        match self {
            ModelName::Kafka => Model::Kafka,
            ModelName::ListAppend => Model::ListAppend,
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Via {
    /// Manual assignment.
    Assign,
    /// Consumer group subscription.
    Subscribe,
}

pub(crate) fn megabytes(text: &str) -> Result<usize, String> {
    match text.parse::<f64>() {
        // Browsers cannot hold a string longer than about 500 MB.
        Ok(size) if (0.0..=400.0).contains(&size) => Ok((size * 1e6) as usize),
        _ => Err("give a number of megabytes from 0 to 400".to_owned()),
    }
}

fn gib(text: &str) -> Result<u64, String> {
    match text.parse::<f64>() {
        Ok(gib) if gib >= 0.0 => Ok((gib * (1u64 << 30) as f64) as u64),
        _ => Err("give a number of GiB that is not negative".to_owned()),
    }
}

fn seconds(text: &str) -> Result<f64, String> {
    let duration = checker_base::duration::Unit::Seconds.parse(text)?;
    Ok(duration.as_secs_f64())
}

impl By {
    /// A warning about options that do not apply to the selected model, if any were given.
    pub fn of_the_other_model(&self) -> Option<String> {
        let (model, given) = match self.model {
            ModelName::Kafka => (
                "kafka",
                vec![(!self.consistency_models.is_empty(), "--consistency-model")],
            ),
            ModelName::ListAppend => (
                "list-append",
                vec![
                    (!self.sub_via.is_empty(), "--sub-via"),
                    (self.ww_deps, "--ww-deps"),
                    (self.strict_reads, "--strict-reads"),
                ],
            ),
        };
        let idle = given.into_iter().filter(|(given, _)| *given);
        let idle: Vec<_> = idle.map(|(_, name)| name).collect();
        let names = idle.join(", ");
        (!idle.is_empty()).then(|| format!("{names}: not used with --model {model}"))
    }

    /// The options for the library.
    pub fn options(&self) -> Options {
        Options::default()
            .with_model(self.model.model())
            .with_profile(self.profile.clone().unwrap_or_default())
            .with_sub_via(
                self.sub_via
                    .iter()
                    .map(|via| match via {
                        Via::Assign => SubVia::Assign,
                        Via::Subscribe => SubVia::Subscribe,
                    })
                    .collect(),
            )
            .with_ww_deps(self.ww_deps)
            .with_anomalies(self.anomalies.clone())
            .with_strict_reads(self.strict_reads)
            .with_recovery_limit(self.recovery_limit.map(|limit| {
                Duration::try_from_secs_f64(limit).expect("the argument's parser has tried it")
            }))
            .with_consistency_models(self.consistency_models.clone())
            .with_limit(self.limit)
            .with_memory(self.memory)
    }
}
