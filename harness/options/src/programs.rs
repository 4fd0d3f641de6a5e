//! The flags that run a user's programs, an application or verifiable clients: the defaults that
//! they bring, and what they exclude.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use checker_history::application::EXACTLY_ONCE;
use harness_base::containers::Description;
use harness_base::flag::Settings;
use harness_base::program;
use harness_base::source::SourceError;
use harness_cluster::runtime::docker::application;
use harness_run::Config;
use harness_workload::workloads::{
    APPLICATION, ApplicationFile, ApplicationTopics, CLIENT_COMMAND, DELETE_RECORDS, EXEC,
    GUARANTEE, IN_CONTAINER, IN_ORDER, INPUT_RATE, VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER,
};
use nemesis_core::{Fault, FaultKind};

use super::settings::{Layer, Setting, defaults_layer};
use super::{RunOptions, RuntimeName, Workload, flags};
use crate::compaction::add_defaults;

/// The harness's own clients only watch the brokers, and leave the CPU to the application.
const LIGHT: [(&str, &str); 6] = [
    ("messages", "1000"),
    ("batch", "50"),
    ("size", "100..1000"),
    ("producers", "2"),
    ("trickles", "3"),
    ("partitions", "3"),
];

/// Each client of an adapter is a process, and each of its records crosses a pipe as JSON.
const OF_ADAPTERS: [(&str, &str); 5] = [
    ("messages", "1000"),
    ("batch", "20"),
    ("producers", "2"),
    ("trickles", "1"),
    ("consumers", "1"),
];

/// The value of `--exec` that a command line without a command gets from this application file.
/// A file with a mistake has none, and is refused later.
pub fn command_of_file(file: &Path) -> Option<&'static str> {
    ApplicationFile::read(file)
        .ok()?
        .container
        .map(|_| IN_CONTAINER)
}

/// The defaults that these settings bring.
pub fn defaults_of_programs(settings: &BTreeMap<String, Setting>) -> Layer {
    let value = |flag: &str| Some(settings.get(flag)?.values.first()?.clone());
    defaults_layer(&defaults(value), EXEC.name)
}

/// Adds the same to the flags of a hunt, and what makes its runs short.
pub fn add_defaults_of_programs(settings: &mut Settings) -> Result<(), String> {
    let value = |flag: &str| {
        Some(
            settings
                .iter()
                .find(|it| it.flag.name == flag)?
                .text
                .clone(),
        )
    };
    let brief = [
        ("messages", "100"),
        ("rate", "40"),
        ("no-restart", "true"),
        ("compare-replicas", "off"),
    ];
    for (name, text) in Vec::from_iter(brief.into_iter().chain(defaults(value))) {
        if let Some(flag) = flags::named(name).filter(|it| !settings.is_given(it)) {
            settings.insert(flag.setting(text)?);
        }
    }
    Ok(())
}

fn defaults(value: impl Fn(&str) -> Option<String>) -> Vec<(&'static str, &'static str)> {
    let is_set = |flag: &str| value(flag).is_some();
    let mut defaults = Vec::new();
    if is_set(EXEC.name) {
        defaults.extend(LIGHT);
        if !is_set("partitions") {
            // A cluster that creates its own topics need not have that many.
            defaults.push(("optional", "partitions"));
        }
    }
    if value(EXEC.name).as_deref() == Some("") {
        defaults.extend([("no-restart", "true"), ("compare-replicas", "off")]);
        if !is_set("nemesis") && !is_set("schedule") {
            defaults.extend([("nemesis", "none"), ("time", "1"), ("messages", "100")]);
        }
    }
    let has_command = value(EXEC.name).is_some_and(|it| !it.is_empty());
    // A file with a mistake has no defaults, and is refused later.
    let file = value(APPLICATION.name).and_then(|it| ApplicationFile::read(it.as_ref()).ok());
    let file = file.filter(|_| has_command).unwrap_or_default();
    defaults.extend(file.guarantee.map(|it| (GUARANTEE.name, it)));
    defaults.extend(file.in_order.then_some((IN_ORDER.name, "true")));
    // To tell who is to blame, they must use the features on which the application relies.
    let given = value(GUARANTEE.name);
    let guarantee = given.as_deref().or(file.guarantee).filter(|_| has_command);
    if guarantee.is_some() && !is_set("sub-via") {
        defaults.push(("members", "2"));
    }
    if guarantee == Some(EXACTLY_ONCE) || file.has_exactly_once_output() {
        defaults.extend([("transactions", "true"), ("processors", "1")]);
    }
    if is_set(VERIFIABLE_PRODUCER.name) {
        defaults.extend([("producers", "2"), ("trickles", "1")]);
    }
    if is_set(CLIENT_COMMAND.name) {
        defaults.extend(OF_ADAPTERS);
        // Otherwise the rate follows from the number of messages.
        defaults.extend((!is_set("messages")).then_some(("rate", "400")));
    }
    if is_set(VERIFIABLE_CONSUMER.name) && !is_set("members") {
        defaults.push(("sub-via", "subscribe"));
    }
    defaults
}

impl RunOptions {
    /// Reads the file of `--application`. Without that flag it is empty.
    pub fn read_application(&self) -> Result<ApplicationFile, SourceError> {
        let path = self.get(&APPLICATION);
        path.map_or(Ok(ApplicationFile::default()), |it| {
            ApplicationFile::read(&it)
        })
    }

    /// The application's topics, as a schedule names them.
    pub fn application_topics(&self) -> ApplicationTopics {
        let mut spec = self.protocols();
        spec.application = Arc::new(self.read_application().unwrap_or_default());
        spec.application_topics_in_schedules()
    }

    /// The image or the Compose service of the application, if its file names one.
    pub(crate) fn application_container(&self) -> Option<Description> {
        self.get(&APPLICATION)?;
        self.read_application().ok()?.container
    }

    /// The services on which the application depends. The error says why it cannot be started.
    pub fn application_services(&self) -> Result<Vec<String>, String> {
        let container = self.application_container();
        let names =
            container.map_or(Ok(Vec::new()), |container| application::examine(&container))?;
        let of_cluster = self.services_of_cluster();
        match names.iter().find(|name| of_cluster.contains(name)) {
            Some(name) => Err(format!(
                "both the cluster and the application have a service `{name}`, so a fault cannot \
                 name either; rename one of them"
            )),
            None => Ok(names),
        }
    }

    /// Prints what the copy of the application's Compose project starts, replaces and empties.
    pub fn announce_application(&self) {
        let container = self.application_container();
        if let Some(text) = container.as_ref().and_then(application::announcement) {
            notice!("{text}");
        }
    }

    /// Aims the drawn faults that name a partition at the topics of the application file in turn.
    pub(super) fn aim_at_application(&self, faults: &mut [Fault]) {
        let topics = self
            .get(&APPLICATION)
            .map(|_| self.application_topics().all());
        let aimed = faults.iter_mut().filter(|it| it.action.names_a_partition());
        // Only the run's own topic is ever moved.
        let aimed = aimed.filter(|it| it.action.kind() != FaultKind::Reassign);
        for (fault, topic) in aimed.zip(topics.iter().flatten().cycle()) {
            fault.topic = Some(topic.clone());
        }
    }

    pub(super) fn resolve_programs(&self, config: &mut Config) {
        config.workload.application = Arc::new(self.read_application().unwrap_or_default());
        // Without a producer of its own, the harness could not tell who is to blame.
        if config.workload.has_client_library() {
            config.derive(&flags::TRICKLES, self.get(&flags::TRICKLES).max(1));
        }
        // Applications expect topics on demand, as with Kafka's defaults.
        if self.is_our_broker() && config.text(&EXEC).is_some() {
            add_defaults(
                config,
                &flags::BROKER_CONFIG,
                &[("auto-create-topics", "true")],
            );
        }
    }

    pub(super) fn validate_programs(&self) -> Result<(), String> {
        let spec = self.protocols();
        let file = self.read_application().map_err(|error| error.to_string())?;
        let is_in_container = spec.command() == Some(IN_CONTAINER);
        match (is_in_container, file.container.is_some()) {
            (true, false) => return Err("the application file has no [container]".to_owned()),
            (false, true) => {
                let why = "the application file names a container, so leave out the command; \
                           `command` in [container] replaces the container's own";
                return Err(why.to_owned());
            }
            _ => {}
        }
        let mut kinds = self.nemesis().0.into_iter();
        if let (Some(kind), None) = (kinds.find(|it| it.is_of_application()), spec.command()) {
            return Err(format!(
                "--nemesis {kind} needs an application: harness exec -- COMMAND"
            ));
        }
        for flag in [
            &EXEC,
            &CLIENT_COMMAND,
            &VERIFIABLE_PRODUCER,
            &VERIFIABLE_CONSUMER,
        ] {
            let Some(line) = spec.flags.text(flag) else {
                continue;
            };
            let is_client = flag.name != EXEC.name;
            let name = if is_client {
                format!("--{}", flag.name)
            } else {
                "exec".to_owned()
            };
            if is_client || !line.is_empty() && !is_in_container {
                program::check_exists(line).map_err(|why| format!("{name}: {why}"))?;
            }
            let is_verifiable = is_client && flag.name != CLIENT_COMMAND.name;
            let has_numbers = is_verifiable || spec.flags.text(&GUARANTEE).is_some();
            let other = match () {
                () if self.runtime() == RuntimeName::Sim => "--runtime sim, which has no sockets",
                () if self.get(&flags::WORKLOAD) == Workload::LargeBatch => {
                    "--workload large-batch"
                }
                () if has_numbers && self.has_existing_topic() => "--topic",
                () if has_numbers && self.compacts() => "--compaction",
                () if has_numbers && !self.odd().is_empty() => "--odd",
                () if is_verifiable && self.get(&flags::TRANSACTIONS) => "transactions",
                () if is_verifiable && spec.flags.get(&DELETE_RECORDS) => "--delete-records",
                () if is_client && spec.asks_for_own_client() => "--client-library own",
                () if flag.name == VERIFIABLE_PRODUCER.name && self.rate() == 0.0 => "--rate 0",
                () => continue,
            };
            return Err(format!("{name} excludes {other}; leave out one of them"));
        }
        let why = match () {
            () if spec.stays_up() && self.runtime() == RuntimeName::External => {
                "an external cluster is up already; name a command: harness exec ... -- COMMAND"
            }
            () if spec.stays_up() && self.get(&flags::SEEDS) > 1 => {
                "--seeds needs a command after --"
            }
            () if spec.flags.get(&INPUT_RATE) == 0 => "--input-rate must be at least 1",
            () if spec.flags.text(&VERIFIABLE_CONSUMER).is_some() && !self.has_group() => {
                "--verifiable-consumer needs a consumer group (--sub-via subscribe or --members)"
            }
            () => return Ok(()),
        };
        Err(why.to_owned())
    }
}
