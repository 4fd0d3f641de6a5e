//! The settings of a run, and what has been read from the files and the cluster that they name.

use std::ops::{Deref, DerefMut};

use clap::{Args as _, FromArgMatches as _};
use harness_base::flag::Settings;
use harness_base::secrets::MASK;
use harness_kafka::secure::{Access, concealed};
use nemesis_core::{Chain, Fault, FaultKind, Service};

use super::client_args::read_broker_config;
use super::flags::{self, clap_args};
use super::{Choice, ClientArgs, NemesisList, RuntimeName};
use crate::schedules::ScheduleFile;

#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    pub settings: Settings,
    /// What the client settings come to.
    pub access: Access,
    /// The program of `--broker-binary` has no groups.
    pub groupless: bool,
    /// What the driver can do.
    pub driven: Option<Vec<FaultKind>>,
    /// The supporting services that the driver has found.
    pub driver_services: Option<Vec<Service>>,
    /// The faults of a schedule file or a plan. Without them, the seed decides.
    pub faults: Option<Vec<Fault>>,
    /// Which of them wait for triggers.
    pub chains: Vec<Chain>,
    pub accepted_cases: Vec<harness_run::AcceptedCases>,
    /// The conformance cases of the run of `--baseline`.
    pub baseline: Vec<checker_history::conformance::CaseResult>,
}

clap_args!(RunOptions, flags::ALL.iter().copied(), |_, arg| arg, |it| {
    Ok(Self::new(it))
});

impl Deref for RunOptions {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl DerefMut for RunOptions {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }
}

impl RunOptions {
    pub fn new(settings: Settings) -> Self {
        Self {
            settings,
            ..Self::default()
        }
    }

    /// Parses `words` alone, without files or environment. The error is clap's message.
    pub fn parsed(words: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let clap = Self::augment_args(clap::Command::new("run")).no_binary_name(true);
        let parsed = clap.try_get_matches_from(words);
        (parsed.and_then(|it| Self::from_arg_matches(&it))).map_err(|error| error.to_string())
    }

    /// The part of the command line against which the table `[run]` of a schedule is checked.
    pub fn command() -> clap::Command {
        let with_flags = |name| Self::augment_args(clap::Command::new(name));
        with_flags("harness").subcommand(with_flags("run"))
    }

    pub fn clients(&self) -> ClientArgs {
        ClientArgs::of(self, self.access.clone())
    }

    /// Reads and validates the `--schedule` file, which then determines the fault kinds.
    pub fn read_schedule(&mut self) -> anyhow::Result<()> {
        let Some(path) = &self.get(&flags::SCHEDULE) else {
            return Ok(());
        };
        let file = ScheduleFile::read(path)?;
        self.check_schedule(&file)?;
        self.set_faults(file.faults());
        self.chains = file.chains().to_vec();
        Ok(())
    }

    /// Reads the client settings, and the secrets that are omitted from a stored run.
    pub fn read_secrets(&mut self) -> Result<(), String> {
        let is_masked = |setting: &&harness_base::flag::Setting| {
            setting.text.contains(MASK) && !setting.flag.is_command()
        };
        if let Some(setting) = self.iter().find(is_masked) {
            return Err(format!(
                "{setting}: the asterisks stand for a secret that was not stored; put it back in \
                 the run's schedule.toml"
            ));
        }
        let mut clients = self.clients();
        if self.runtime() == RuntimeName::Sim && clients.is_given() {
            return Err(
                "--runtime sim has neither TLS nor librdkafka; omit --secure, --client-config and \
                 --client-config-file"
                    .to_owned(),
            );
        }
        if self.get(&flags::KEEP) && clients.secure {
            return Err(
                "--keep and --secure exclude each other: the certificate authority and the \
                 password are deleted when the harness exits"
                    .to_owned(),
            );
        }
        let of_reference = self.is_our_broker();
        let mut of_brokers = self.get(&flags::BROKER_CONFIG);
        let mut of_topics = self.get(&flags::TOPIC_CONFIG);
        read_broker_config(&mut of_brokers, of_reference)?;
        concealed::recover(&mut of_topics)?;
        self.derive(&flags::BROKER_CONFIG, of_brokers);
        self.derive(&flags::TOPIC_CONFIG, of_topics);
        self.read_broker_config_file()?;
        clients.read(self.runtime() == RuntimeName::External)?;
        self.access = clients.access;
        if self.access.tuning.is_empty() {
            return Ok(());
        }
        let settings = self.resolve(0).client_settings("", &self.access);
        settings
            .try_out(self.get(&flags::TRANSACTIONS))
            .map_err(|why| {
                let place = clients.client_config_file;
                let place =
                    place.map_or("--client-config".to_owned(), |it| it.display().to_string());
                format!("{place}: {why}")
            })
    }

    pub fn set_nemesis(&mut self, kinds: Vec<FaultKind>, choice: Choice) {
        self.derive(&flags::NEMESIS, Some(NemesisList(kinds, choice)));
    }

    /// Uses these faults instead of drawing them from the seed.
    pub fn set_faults(&mut self, faults: Vec<Fault>) {
        let mut kinds: Vec<FaultKind> = faults.iter().map(|fault| fault.action.kind()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        self.set_nemesis(kinds, Choice::Named);
        self.faults = Some(faults);
    }
}
