//! The released command line of `checker`. It refuses a flag that it has no field for.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, FromArgMatches, Parser, Subcommand};

use super::freeze::{each, frozen_struct};
use super::options::Options;
use super::simulate::{Injection, Plan};
use crate::command_line::{self as product, EXIT_CODES, megabytes};
pub use crate::command_line::{ModelName, Shown, Via, files};

/// Checks histories of Kafka-like logs for lost, duplicated and reordered messages, and for other
/// anomalies.
#[derive(Debug, Parser)]
#[command(name = "checker", version, after_help = EXIT_CODES, infer_subcommands = true)]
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
    Report {
        /// A run's folder, or a history file. The report of `x.jsonl` goes into `x-report`.
        dir: PathBuf,
        /// The maximum size of the page in megabytes. Operations that do not fit are in
        /// operations.bin, which the page can open [default: 9.5].
        #[arg(long, value_name = "MB", value_parser = megabytes)]
        max_size: Option<usize>,
    },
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

/// The value that these words alone give, in which every flag has its default.
fn parsed<T: Args>(words: &[&str]) -> T {
    let command = T::augment_args(clap::Command::new("checker").no_binary_name(true));
    let matches = command.try_get_matches_from(words);
    let value = matches.and_then(|matches| T::from_arg_matches(&matches));
    value.expect("a released command gains no required argument")
}

/// Declares a copy of the product's arguments, which parses as they do.
macro_rules! frozen_args {
    ($name:ident, $required:expr, $fields:tt) => {
        frozen_struct! {
            #[derive(Clone, Debug)]
            $name = product::$name, on parsed(&$required), $fields
        }

        impl $name {
            /// Converts, unless that would ignore a flag.
            fn without_loss(given: product::$name) -> Result<$name, clap::Error> {
                let before = format!("{given:?}");
                let frozen = $name::from(given);
                if format!("{:?}", product::$name::from(&frozen)) != before {
                    let message = "a flag was given that `checker::cli` has no field for\n";
                    return Err(clap::Error::raw(ErrorKind::UnknownArgument, message));
                }
                Ok(frozen)
            }
        }

        impl FromArgMatches for $name {
            fn from_arg_matches(matches: &ArgMatches) -> Result<$name, clap::Error> {
                $name::without_loss(FromArgMatches::from_arg_matches(matches)?)
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
                let mut updated = product::$name::from(&*self);
                updated.update_from_arg_matches(matches)?;
                $name::without_loss(updated).map(|frozen| *self = frozen)
            }
        }

        impl Args for $name {
            fn group_id() -> Option<clap::Id> {
                product::$name::group_id()
            }

            fn augment_args(command: clap::Command) -> clap::Command {
                product::$name::augment_args(command)
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                product::$name::augment_args_for_update(command)
            }
        }
    };
}

frozen_args! {
    By, [], {
        model: ModelName,
        profile: Option<String>,
        sub_via: Vec<Via>,
        ww_deps: bool,
        anomalies: Vec<String>,
        strict_reads: bool,
        recovery_limit: Option<f64>,
        consistency_models: Vec<String>,
        memory: Option<u64>,
        limit: usize,
    }
}

frozen_args! {
    Check, ["-"], { path: PathBuf, json: bool, by: By, }
}

frozen_args! {
    Explain, ["-"], {
        path: PathBuf,
        finding: String,
        witness: Option<PathBuf>,
        shown: Shown,
        by: By,
    }
}

frozen_args! {
    Trace, ["-", "--key=", "--value="], {
        path: PathBuf,
        key: String,
        value: String,
        shown: Shown,
        by: By,
    }
}

frozen_args! {
    Generate, [], {
        seed: u64,
        model: ModelName,
        operations: u64,
        clients: u32,
        partitions: u32,
        batch: u32,
        poll: u32,
        transactions: f64,
        trouble: f64,
        sampling: f64,
        no_drains: bool,
        inject: Vec<Injections> => each,
        inject_rate: f64,
        output: Option<PathBuf>,
    }
}

impl By {
    /// A warning about options that do not apply to the selected model, if any were given.
    pub fn of_the_other_model(&self) -> Option<String> {
        product::By::from(self).of_the_other_model()
    }

    /// The options for the library.
    pub fn options(&self) -> Options {
        product::By::from(self).options().into()
    }
}

impl Explain {
    /// Writes the files that were asked for, and returns the text to print.
    pub fn run(&self) -> anyhow::Result<String> {
        product::Explain::from(self).run()
    }
}

impl Trace {
    /// Writes the files that were asked for, and returns the text to print.
    pub fn run(&self) -> anyhow::Result<String> {
        product::Trace::from(self).run()
    }
}

impl Generate {
    /// The plan for the history generator.
    pub fn plan(&self) -> Plan {
        product::Generate::from(self).plan().into()
    }

    /// Explains why an anomaly was not injected.
    pub fn why_not(&self, injection: Injection) -> String {
        product::Generate::from(self).why_not(injection.into())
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

impl From<product::Injections> for Injections {
    fn from(named: product::Injections) -> Injections {
        Injections(named.0.into_iter().filter_map(Injection::of).collect())
    }
}

impl From<Injections> for product::Injections {
    fn from(named: Injections) -> product::Injections {
        // `all` converts back to `all`, so that it is not taken for a loss.
        if named.0 == Injection::ALL {
            return product::Injections(checker_simulate::Injection::ALL.to_vec());
        }
        product::Injections(each(named.0))
    }
}

/// Formats verdicts and profiles for the terminal.
pub mod print {
    use crate::command_line::print as product;
    pub use crate::command_line::print::{INCIDENTS_SHOWN, consume_counts};
    use crate::compat::explain::{Explanation, Trace};
    use crate::compat::profile::Profile;
    use crate::compat::verdict::Verdict;

    /// Formats the headline, the stories of the first `in_full` incidents, and the totals.
    pub fn incidents(verdict: &Verdict, in_full: usize) -> String {
        product::incidents(&verdict.into(), in_full)
    }

    /// Formats a verdict. `explain` returns the command that explains a finding, if there is one.
    pub fn verdict(verdict: &Verdict, explain: impl Fn(&str) -> Option<String>) -> String {
        let mut verdict = checker_verdict::Verdict::from(verdict);
        // A released verdict has this fact only as the beginning of a clause.
        for (anomaly, clause) in &verdict.clauses {
            if clause.starts_with(crate::compat::profile::PROTOCOL) {
                verdict.permitted_by_protocol.insert(anomaly.clone());
            }
        }
        product::verdict(&verdict, explain)
    }

    /// Formats the explanation of a finding.
    pub fn explanation(result: &Explanation) -> String {
        product::explanation(&result.into())
    }

    /// Formats a message's story.
    pub fn trace(result: &Trace) -> String {
        product::trace(&result.into())
    }

    /// Formats profiles as tables.
    pub fn profiles(profiles: &[&Profile]) -> String {
        product::profiles(&Vec::from_iter(profiles.iter().map(|it| it.product())))
    }

    /// Profiles as one JSON object.
    pub fn profiles_json(profiles: &[&Profile]) -> String {
        product::profiles_json(&Vec::from_iter(profiles.iter().map(|it| it.product())))
    }
}
