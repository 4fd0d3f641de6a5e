//! Flags of `harness replay`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use harness_base::flag::{Definition, Scope, Settings};
use harness_options::{Form, RuntimeName, flags};
use harness_run::results::ci::FailOn;

use super::edits::flag_of;

/// Whom the faults of a replay hit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ReplayTargets {
    /// The broker that has the role now.
    #[default]
    Role,
    /// The broker that had the role in the stored run.
    Recorded,
}

/// When the faults of a replay are due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ReplayTimes {
    /// As scheduled.
    #[default]
    Scheduled,
    /// When they were injected and healed in the stored run, which is later on a slow machine.
    Executed,
}

/// Which run, and what is to be different.
#[derive(Clone, Debug, Default, Args)]
pub struct ReplayArgs {
    /// A run's folder (`results/latest`). The faults and settings in its schedule.toml may have
    /// been edited.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Where the cluster runs [default: where it ran].
    #[arg(long, value_enum)]
    pub runtime: Option<RuntimeName>,
    /// Which brokers the faults target.
    #[arg(long, value_enum, default_value_t = ReplayTargets::Role)]
    pub targets: ReplayTargets,
    /// When the faults begin and end.
    #[arg(long, value_enum, default_value_t = ReplayTimes::Scheduled)]
    pub times: ReplayTimes,
    /// Another seed for everything except the faults [default: the run's seed].
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The clients' settings [default: the file that the run had].
    #[arg(long, value_name = "FILE")]
    pub client_config_file: Option<PathBuf>,
    /// Print the schedule of faults, and say what would be done to the cluster, but run nothing.
    #[arg(long, value_enum, value_name = "FORM", num_args = 0..=1, require_equals = true,
        default_missing_value = "text")]
    pub dry_run: Option<Form>,
    /// Which results exit with their code, as for `run`. Other results exit with 0.
    #[arg(long, value_name = "LIST")]
    pub fail_on: Option<FailOn>,
    /// A TOML file of findings that are known, and do not fail the job.
    #[arg(long, value_name = "FILE")]
    pub accepted: Option<PathBuf>,
    /// Print JSON on standard output.
    #[arg(long)]
    pub json: bool,
    /// The folder for the new run's results.
    #[arg(long, default_value = "results", value_name = "DIR")]
    pub out: PathBuf,
    #[command(flatten)]
    pub cluster: OtherCluster,
}

/// The flags that replace those of the stored run's cluster.
#[derive(Clone, Debug, Default)]
pub struct OtherCluster(pub Settings);

flags::clap_args!(
    OtherCluster,
    flags::ALL
        .iter()
        .copied()
        .filter(|flag| is_replaceable(flag)),
    |flag, arg| {
        let common = [flags::TARGET.name, flags::IMAGE.name, flags::KEEP.name];
        let arg = arg.help_heading("Another cluster or build than the stored run had");
        let arg = arg.hide_short_help(!common.contains(&flag.name));
        match flag.name == flags::KEEP.name {
            true => arg.conflicts_with("for"),
            false => arg.hide_default_value(!flag.is_switch()),
        }
    },
    |settings| Ok(Self(settings))
);

fn is_replaceable(flag: &Definition) -> bool {
    let declared_apart = [
        flags::RUNTIME.name,
        flags::CLIENT_CONFIG_FILE.name,
        flags::BROKER_CONFIG_FILE.name,
    ];
    let is_of_cluster = flags::describes_cluster(flag) || flag.name == flags::KEEP.name;
    is_of_cluster && !declared_apart.contains(&flag.name) && !flags::is_allowance(flag.name)
}

impl OtherCluster {
    /// Whether it names a whole cluster, to which nothing of the stored one belongs.
    pub(crate) fn is_whole(&self) -> bool {
        let names: [&Definition; 5] = [
            &flags::TARGET,
            &flags::BOOTSTRAP,
            &flags::COMPOSE,
            &flags::DRIVER,
            &flags::SELECTOR,
        ];
        names.iter().any(|flag| self.0.is_given(flag))
    }

    pub(crate) fn has(&self, flag: &str) -> bool {
        self.0.iter().any(|setting| setting.flag.name == flag)
    }

    /// Whether a word of the stored run's command line no longer applies.
    pub(crate) fn replaces(&self, word: &str) -> bool {
        let name = flag_of(word);
        if name == flags::BROKER_CONFIG.name {
            let mut keys = self.0.get(&flags::BROKER_CONFIG).into_iter();
            return keys.any(|(key, _)| word.starts_with(&format!("--{name}={key}=")));
        }
        let is_of_cluster = flags::named(name).is_some_and(|flag| flag.scope == Scope::Cluster);
        // The label names the build of the stored run.
        self.has(name) || name == flags::LABEL.name || is_of_cluster && self.is_whole()
    }
}
