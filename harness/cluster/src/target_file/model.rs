//! The contents of a target file, and the faults that follow from them.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::time::Duration;

use harness_base::source::{SourceError, Text};
use nemesis_core::agent::pattern;
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{Capability, FaultKind, Ports};

use crate::target::DurabilityName;
use harness_base::template::Template;

/// The directory of a container's configuration files.
pub const CONTAINER_CONFIG: &str = "/etc/harness";

/// A line before these does not explain an exit. They have room for a few stack traces.
const LAST_LINES: usize = 200;

/// A parsed target file.
#[derive(Clone, Debug)]
pub struct TargetFile {
    /// The file's name in error messages.
    pub(super) shown: String,
    pub(super) text: String,
    /// The absolute directory of the file.
    pub(crate) dir: PathBuf,
    pub(super) name: String,
    pub(crate) broker: Process,
    pub(crate) services: Vec<Process>,
    pub(crate) ports: Ports,
    pub(crate) first_id: u32,
    pub(super) brokers: Option<u32>,
    pub(crate) standbys: u32,
    pub(super) durability: Option<DurabilityName>,
    pub(super) keeps_data: bool,
    pub(super) differences: Differences,
    /// The time allowed for a process to respond after its start.
    pub(crate) start_timeout: Duration,
    pub(crate) restart_delay: Duration,
    pub(super) timers: Vec<(String, RangeInclusive<u64>)>,
    pub(super) aging: Vec<(String, String)>,
    pub(super) suspicious: Vec<String>,
    pub(crate) expected_exits: Vec<ExpectedExit>,
    /// It is the file of `--target kafka`.
    pub(crate) is_built_in: bool,
    /// The broker of the second release, if `[upgrade]` changes anything.
    pub(super) upgraded: Option<Process>,
    pub(super) tasks: BTreeMap<Task, Vec<Template>>,
}

/// How a cluster differs from Apache Kafka by design.
#[derive(Clone, Copy, Debug, Default)]
pub struct Differences {
    /// Any broker serves any partition.
    pub is_leaderless: bool,
    /// Shared storage holds only records, and not the state of groups and transactions.
    pub has_coordinators_on_disk: bool,
    /// An acknowledged record is visible after this time.
    pub visibility_delay: Option<Duration>,
    /// A search by time may find a record that is this much too old.
    pub search_tolerance: Option<Duration>,
}

/// A way in which a broker ends by design, as when it finds that it has been fenced.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedExit {
    pub code: Option<i32>,
    /// Covers a part of a line near the end of the process's output. `*` is any text.
    pub log: Option<String>,
}

impl ExpectedExit {
    pub fn covers(&self, code: Option<i32>, output: &str) -> bool {
        let is_logged = |text: &String| {
            // The log has asterisks where the text has a secret, and those match them.
            let pattern = format!("*{}*", harness_base::secrets::hidden(text));
            let mut last_lines = output.lines().rev().take(LAST_LINES);
            last_lines.any(|line| pattern::matches(&pattern, line))
        };
        self.code.is_none_or(|it| Some(it) == code) && self.log.as_ref().is_none_or(is_logged)
    }
}

/// A command that runs beside a process, and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Task {
    Ready,
    FinishUpgrade,
    Add,
    Decommission,
}

impl Task {
    pub fn key(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::FinishUpgrade => "finish",
            Self::Add => "add",
            Self::Decommission => "decommission",
        }
    }
}

/// How to run the broker, or one supporting service.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// `broker`, or the service's name.
    pub name: String,
    /// Where its description begins in the file.
    pub(super) at: Range<usize>,
    /// The number of a service's instances.
    pub count: u32,
    /// The port on which a service accepts connections once it has started.
    pub port: Option<u16>,
    pub(super) image: Option<Template>,
    pub(super) entrypoint: Vec<Template>,
    pub(super) command: Vec<Template>,
    pub(super) init: Vec<Template>,
    pub(super) ready: Vec<Template>,
    /// Clients connect to this service instead of the brokers.
    pub(crate) is_proxy: bool,
    /// The service keeps what it has acknowledged, even through a power loss.
    pub(super) is_durable: bool,
    pub(super) env: BTreeMap<String, Template>,
    pub(super) files: BTreeMap<String, Template>,
    /// The data directories inside a container.
    pub data: Vec<String>,
    pub user: Option<String>,
}

impl Process {
    pub(crate) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        let words = [&self.entrypoint, &self.command, &self.init, &self.ready];
        let texts = self.env.values().chain(self.files.values());
        words.into_iter().flatten().chain(texts).chain(&self.image)
    }
}

impl TargetFile {
    /// The name in histories and reports.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The broker settings that a hunt may draw, with their ranges.
    pub fn timers(&self) -> &[(String, RangeInclusive<u64>)] {
        &self.timers
    }

    /// The broker settings of `--fast-aging`.
    pub fn aging(&self) -> &[(String, String)] {
        &self.aging
    }

    /// The further patterns of log lines that raise a suspicion.
    pub fn suspicious(&self) -> &[String] {
        &self.suspicious
    }

    /// The default number of brokers, if the file has one.
    pub fn brokers(&self) -> Option<u32> {
        self.brokers
    }

    /// The broker's default durability, if the file states it.
    pub fn durability(&self) -> Option<DurabilityName> {
        self.durability
    }

    pub fn differences(&self) -> Differences {
        self.differences
    }

    /// Whether the cluster's records survive a restart of its brokers.
    pub fn keeps_data(&self) -> bool {
        self.keeps_data
    }

    /// Whether the file names an image for the broker.
    pub fn has_image(&self) -> bool {
        self.broker.image.is_some()
    }

    /// The broker's ports. A role without a port of its own has that of another.
    pub fn ports(&self) -> Ports {
        self.ports
    }

    /// The name of each instance of a supporting service, in the order in which they start.
    pub fn service_instances(&self) -> Vec<String> {
        let instances = |it: &Process| vec![it.name.clone(); it.count as usize];
        self.services.iter().flat_map(instances).collect()
    }

    /// The names of the supporting services that have no data directory.
    pub fn services_without_data(&self) -> Vec<String> {
        let those = self.services.iter().filter(|it| it.data.is_empty());
        those.map(|it| it.name.clone()).collect()
    }

    /// Whether a service loses nothing when it is killed or loses power. A proxy has nothing.
    pub fn is_durable(&self, service: &str) -> bool {
        let mut services = self.services.iter();
        services.any(|it| it.name == service && (it.is_durable || it.is_proxy))
    }

    /// Whether `[upgrade]` describes a second release.
    pub fn has_second_release(&self) -> bool {
        self.upgraded.is_some()
    }

    /// Whether any template reads this variable.
    pub fn uses(&self, variable: &str) -> bool {
        let mut templates = self.processes().flat_map(Process::templates);
        templates.any(|template| template.uses(variable))
    }

    /// Whether a template may read this variable of the harness's environment.
    pub fn reads_environment(&self, name: &str) -> bool {
        let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_';
        let mut templates = self.processes().flat_map(Process::templates);
        templates.any(|template| {
            let words = template.source().split(is_separator);
            let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
            template.uses("env") && words.windows(2).any(|pair| pair == ["env", name])
        })
    }

    /// The id of the user of the broker's container, if the file gives it as a number.
    pub fn user_id(&self) -> Option<u32> {
        self.broker.user.as_ref()?.split(':').next()?.parse().ok()
    }

    /// Why this target cannot have a kind of fault that the runtime offers, if it cannot.
    pub fn why_not(&self, kind: FaultKind) -> Option<String> {
        let restarts = kind.commands().contains(&ProcessCommand::Start);
        let needs_disk = kind.needs_data();
        let file = &self.shown;
        if !self.keeps_data && (restarts || needs_disk) {
            return Some(format!(
                "{file} says that a restart loses the broker's data (`keeps-data = false`)"
            ));
        }
        if kind.needs(Capability::MembershipCommands)
            && !self.tasks.contains_key(&Task::Decommission)
        {
            return Some(format!("{file} has no `decommission` under [membership]"));
        }
        let has_data = self.processes().any(|process| !process.data.is_empty());
        (needs_disk && !has_data).then(|| format!("{file} has no data directory (`data = []`)"))
    }

    /// Whether brokers reach each other at the address that they advertise to clients. That
    /// address must then be their own, and not that of a proxy or a published port.
    pub(crate) fn advertises_own_address(&self, brokers: u32) -> bool {
        let advertises = ["advertised", "advertised_host", "advertised_port"];
        let is_shared = brokers > 1 && self.ports.replication == self.ports.client;
        is_shared
            || self.services.iter().any(|it| it.is_proxy)
            || !advertises.iter().any(|variable| self.uses(variable))
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = &Process> {
        std::iter::once(&self.broker).chain(&self.services)
    }

    pub(super) fn source(&self) -> Text<'_> {
        Text {
            name: &self.shown,
            text: &self.text,
        }
    }

    pub(super) fn error_at(&self, at: &Range<usize>, what: impl Into<String>) -> SourceError {
        self.source().error_at(at.clone(), what)
    }
}
