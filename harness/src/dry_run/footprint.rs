//! The steps of a run that act on its cluster. The most drastic ones are in capitals.

use checker_base::text::plural;
use harness_base::containers::Source;
use harness_base::flag::{Definition, Flag};
use harness_base::secrets;
use harness_base::threads::block_on;
use harness_hunt::Service;
use harness_kafka::secure::claim::{self, Names};
use harness_kafka::secure::concealed;
use harness_run::{ComparisonMethod, Config, OpenDriver};
use nemesis_core::FaultKind;

use super::Description;
use harness_options::{RunOptions, RuntimeName, flags};

/// What the optional parts of a workload change, besides writing and reading.
static ACTIVITIES: [(&Flag<bool>, &str); 5] = [
    (
        &flags::COMPACTION,
        "compact its topic within seconds, by cleanup.policy, min.cleanable.dirty.ratio and short \
         timers",
    ),
    (
        &flags::IDLE_CLIENTS,
        "commit offsets for further groups of its own",
    ),
    (&flags::DELETE_RECORDS, "delete records of its own topic"),
    (
        &flags::CHANGE_TOPICS,
        "create further topics, change their retention.ms, and delete them",
    ),
    (
        &flags::ADMINISTER,
        "change compression.type, max.message.bytes and segment.ms of its topic, and elect its \
         preferred leaders; create two further topics and a group, add partitions to one topic, \
         delete and re-create the other, and delete the group or one of its offsets",
    ),
];

/// What one run does to its cluster, or what any run of a hunt may do.
pub(crate) struct Footprint<'a> {
    args: &'a RunOptions,
    config: Config,
    driver: Option<&'a OpenDriver>,
    kinds: Vec<FaultKind>,
    /// The names of the flags that differ from run to run.
    drawn: &'a [&'static str],
}

impl<'a> Footprint<'a> {
    /// The footprint of runs with these options, which may have these kinds of faults.
    pub fn new(
        args: &'a RunOptions,
        driver: Option<&'a OpenDriver>,
        kinds: impl IntoIterator<Item = FaultKind>,
    ) -> Self {
        let mut kinds = Vec::from_iter(kinds);
        kinds.sort_unstable();
        kinds.dedup();
        Self {
            args,
            config: args.resolve(0),
            driver,
            kinds,
            drawn: &[],
        }
    }

    /// Widens it to every value that a hunt may draw for these flags.
    pub fn with_drawn(self, drawn: &'a [&'static str]) -> Self {
        Self { drawn, ..self }
    }

    /// Describes whole runs. `subject` says who takes the steps, such as "a run will".
    pub fn of_runs(&self, subject: &str) -> Description {
        let mut steps = self.beginning();
        match self.args.get(&flags::CONFORM) {
            Some(cases) => steps.extend(self.conformance(&cases)),
            None => steps.extend(self.test()),
        }
        steps.extend(self.clean_up());
        self.description(subject, steps)
    }

    /// Puts a heading that names the cluster above these steps.
    pub fn description(&self, subject: &str, steps: Vec<String>) -> Description {
        let cluster = match (self.driver, self.args.get(&flags::BOOTSTRAP)) {
            (Some(open), _) => format!("the cluster of {}", open.driver.name()),
            (None, Some(bootstrap)) => format!("the cluster at {bootstrap}"),
            (None, None) if self.config.is_simulated() => "a simulated cluster".to_owned(),
            (None, None) => "a cluster that the harness starts,".to_owned(),
        };
        let mut description = Description::new(format!("On {cluster} {subject}"), steps);
        if let Some(open) = self.driver {
            description.details = open.driver.describe(&self.kinds);
        }
        description
    }

    /// What happens to the brokers before any topic exists.
    pub fn beginning(&self) -> Vec<String> {
        let mut steps = Vec::new();
        if self.driver.is_some() || !self.is_external() && !self.config.is_simulated() {
            steps.push(format!(
                "undo what killed runs in {} left behind (`harness heal --dry-run` lists it)",
                self.config.get(&flags::OUT).display()
            ));
        }
        if let Some(open) = self.driver {
            steps.push(format!("control {}", brokers_of(open)));
            steps.push(
                "start brokers that are down, and stop these brokers again at the end".to_owned(),
            );
        }
        if self.is_external() {
            steps.push("change no broker setting".to_owned());
            return steps;
        }
        let brokers = match self.is_drawn(&flags::BROKERS) && self.config.is_simulated() {
            true => "a drawn number of brokers".to_owned(),
            false => plural(self.config.get(&flags::BROKERS).into(), "broker", "brokers"),
        };
        let target = match self.args.target_file() {
            Some(file) => file.name().to_owned(),
            None => "the reference broker".to_owned(),
        };
        let runtime = self.args.runtime().name();
        steps.push(format!("start {brokers} ({target}, --runtime {runtime})"));
        // The values may come from a user's file, and be secret.
        let settings = self.config.get(&flags::BROKER_CONFIG).into_iter();
        let settings = settings.filter(|(name, value)| !secrets::may_be_stray_secret(name, value));
        let names = Vec::from_iter(settings.map(|(name, _)| name));
        if !names.is_empty() {
            steps.push(format!("give them the settings {}", names.join(", ")));
        }
        steps
    }

    /// What these conformance cases do.
    pub fn conformance(&self, cases: &str) -> Vec<String> {
        vec![
            format!(
                "run the conformance cases ({cases}), which inject no fault; some of their \
                 requests are wrong on purpose, and may bring a broker down"
            ),
            format!(
                "for those cases, create up to a few hundred small topics, groups and \
                 transactional ids named {}conform-*; write to them, change their settings, add \
                 partitions, and delete records, topics and groups among them",
                self.stem()
            ),
        ]
    }

    /// The workload, the faults and the final reads.
    pub fn test(&self) -> Vec<String> {
        let topics = match self.drawn {
            [] => self.given_topics(),
            _ => self.drawn_topics(),
        };
        [topics, self.activities(), self.faults(), self.final_reads()].concat()
    }

    /// What is removed at the end.
    pub fn clean_up(&self) -> Vec<String> {
        if !self.is_external() {
            let step = match self.config.get(&flags::KEEP) {
                true => "leave the cluster running (--keep)",
                false => "remove the cluster with its data, and touch no other cluster",
            };
            return vec![step.to_owned()];
        }
        let own = match self.config.workload.existing_topic() {
            Some(_) => "groups",
            None => "topics and groups",
        };
        vec![
            match self.config.get(&flags::KEEP) {
                true => format!("leave its {own} there (--keep)"),
                false => format!("remove its {own}"),
            },
            format!(
                "remove what killed runs in {} left there, and touch nothing else",
                self.config.get(&flags::OUT).display()
            ),
        ]
    }

    fn is_external(&self) -> bool {
        self.args.runtime() == RuntimeName::External
    }

    fn is_drawn(&self, flag: &Definition) -> bool {
        self.drawn.contains(&flag.name)
    }

    /// The step of a flag, if it is in force or may be drawn.
    fn step_of(&self, flag: &Definition, is_in_force: bool, step: &str) -> Option<String> {
        if self.is_drawn(flag) {
            return Some(format!("in some runs, {step}"));
        }
        is_in_force.then(|| step.to_owned())
    }

    fn setting_changes(&self) -> Option<String> {
        let is_drawn = self.is_drawn(&flags::CHANGE_SETTINGS);
        let kinds = flags::SettingKind::ALL.iter();
        let kinds = kinds.filter(|kind| is_drawn || self.config.workload.changes_settings(**kind));
        let names = Vec::from_iter(kinds.flat_map(|kind| kind.settings()));
        let step = format!(
            "change these settings of its own topic, where it uses them: {}",
            names.join(", ")
        );
        self.step_of(&flags::CHANGE_SETTINGS, !names.is_empty(), &step)
    }

    /// How the names of its topics, groups and transactional ids begin.
    fn stem(&self) -> String {
        match self.is_external() {
            true => claim::pattern(&self.config.get(&flags::PREFIX)),
            false => String::new(),
        }
    }

    fn names(&self) -> (String, Names) {
        harness_run::footprint::planned_names(&self.config, &self.stem())
    }

    /// The step that says where the messages go. `creation` is that of a run without `--topic`.
    fn main_topic(&self, creation: impl FnOnce() -> String) -> Vec<String> {
        if let Some(name) = self.config.workload.existing_topic() {
            return vec![format!(
                "append to the existing topic {name}, where its records stay"
            )];
        }
        let mut settings = Vec::from_iter(
            (self.config.get(&flags::TOPIC_CONFIG).iter())
                .map(|(name, value)| format!("{name}={}", concealed::value(name, value))),
        );
        let min_isr = match self.is_drawn(&flags::MIN_INSYNC_REPLICAS) {
            true => harness_run::MIN_ISR.to_owned(),
            false => {
                let minimum = self.config.resolved(&flags::MIN_INSYNC_REPLICAS);
                format!("{}={minimum}", harness_run::MIN_ISR)
            }
        };
        if !settings.contains(&min_isr) {
            settings.push(min_isr);
        }
        let mut steps = vec![
            creation(),
            format!("give its topics the settings {}", settings.join(", ")),
        ];
        let drawn = format!("draw their {}", flags::DRAWN_TOPIC_SETTINGS.join(", "));
        steps.extend(self.step_of(&flags::TOPIC_CONFIG, false, &drawn));
        steps.extend(self.setting_changes());
        steps
    }

    fn given_topics(&self) -> Vec<String> {
        let (first, Names { topics, groups }) = self.names();
        let mut steps = self.main_topic(|| {
            let more = match topics.len().saturating_sub(1) {
                0 => String::new(),
                more => format!(", and up to {more} more, to {}", topics[more]),
            };
            format!(
                "create topic {first} ({} partitions, up to {} replicas){more}",
                self.config.resolved(&flags::PARTITIONS),
                self.config.resolved(&flags::REPLICATION_FACTOR)
            )
        });
        let workload = &self.config.workload;
        steps.push(format!(
            "write and read at least {} messages of {} to {} bytes",
            workload.resolved(&flags::MESSAGES),
            workload.get(&flags::SIZE).start(),
            workload.get(&flags::SIZE).end()
        ));
        for group in groups {
            steps.push(format!("join group {group}, and commit its offsets"));
        }
        steps
    }

    fn drawn_topics(&self) -> Vec<String> {
        let stem = self.stem();
        let mut steps = self.main_topic(|| format!("create new topics for each run: {stem}batch*"));
        let size = self.args.get(&flags::SIZE);
        let size = match self.is_drawn(&flags::SIZE) {
            true => "of drawn sizes (--size limits them)".to_owned(),
            false => format!("of {} to {} bytes", size.start(), size.end()),
        };
        let rate = match self.args.get(&flags::RATE) {
            None => "at a drawn rate (--rate limits it)".to_owned(),
            Some(rate) if rate > 0.0 => format!("{rate} per second in each workload"),
            Some(_) => "as fast as possible".to_owned(),
        };
        steps.push(format!("write and read messages {size}, {rate}"));
        let has_processors = self.config.workload.processors() > 0;
        let may_join = self.is_drawn(&flags::MEMBERS) || self.is_drawn(&flags::PROCESSORS);
        if self.args.has_group() || has_processors || may_join {
            steps.push(format!(
                "join groups named {stem}batch*, and commit their offsets"
            ));
        }
        steps
    }

    fn activities(&self) -> Vec<String> {
        let workload = &self.config.workload;
        let (first, _) = self.names();
        let mut steps = Vec::new();
        for (flag, step) in ACTIVITIES {
            let step = format!("{step} (--{})", flag.name);
            steps.extend(self.step_of(flag, workload.flags.get(flag), &step));
        }
        let transactions =
            format!("use the transactional ids {first}-txn-N, which cannot be removed, and expire");
        steps.extend(self.step_of(
            &flags::TRANSACTIONS,
            workload.get(&flags::TRANSACTIONS),
            &transactions,
        ));
        let mut named = workload.application_topics(&first).all();
        named.retain(|topic| !topic.starts_with(&first));
        if !named.is_empty() {
            let existing = match workload.application.allows_existing {
                true => "append to the topics that exist",
                false => "stop if any of them exists",
            };
            steps.push(format!(
                "create the topics {}, and remove the created topics at the end; {existing}",
                named.join(", ")
            ));
        }
        if let Some(container) = &workload.application.container {
            steps.push(match &container.source {
                Source::Image(image) => format!("run containers of {image}, and remove them"),
                Source::Service(service) => format!(
                    "run service {} in a copy of {}, on fresh volumes, and \
                     remove that copy",
                    service.name,
                    service.files[0].display()
                ),
            });
            steps.push(match self.args.get(&flags::ALLOW_OUTSIDE_ACCESS) {
                true => "let those containers USE OUTSIDE BUCKETS AND DATABASES".to_owned(),
                false => "cut those containers off from outside systems".to_owned(),
            });
        } else if let Some(command) = workload.command() {
            steps.push(format!("run `{command}`, and leave whatever that creates"));
        }
        for flag in [
            &flags::CLIENT_COMMAND,
            &flags::VERIFIABLE_PRODUCER,
            &flags::VERIFIABLE_CONSUMER,
        ] {
            if let Some(command) = workload.flags.text(flag) {
                steps.push(format!("run `{command}` as a client (--{})", flag.name));
            }
        }
        if workload.stays_up() {
            steps.push("keep the cluster up until Ctrl-C".to_owned());
        }
        steps
    }

    fn faults(&self) -> Vec<String> {
        let workload = &self.config.workload;
        let describe = |kind: &FaultKind| {
            let victims = self.victims(*kind);
            format!("inject `{kind}` on {victims}: {}", kind.about())
        };
        let mut steps = Vec::from_iter(self.kinds.iter().map(describe));
        if steps.is_empty() {
            steps.push("inject no fault of its own".to_owned());
        }
        if workload.stays_up() || workload.command().is_some() && self.kinds.is_empty() {
            steps.push("inject the faults that `harness fault` orders, on any broker".to_owned());
        }
        steps
    }

    /// What a fault of this kind may act on. Roles are resolved only when it begins.
    fn victims(&self, kind: FaultKind) -> String {
        let layout = self.args.layout();
        let mut services = layout.services;
        // Only a schedule file aims a fault at a service that need not survive it.
        if !self.drawn.is_empty() || self.args.faults.is_none() && kind.ends_processes() {
            services.retain(|name| {
                let has_disk = !layout.without_disk.contains(name);
                let service = Service::new(name.clone(), has_disk, self.args.is_durable(name));
                service.survives.contains(&kind)
            });
        }
        services.sort();
        services.dedup();
        let services = services.join(", ");
        match kind {
            FaultKind::Reassign => "the replicas of its own topic, and of no other".to_owned(),
            FaultKind::ElectLeaders => "the leaders of its own topics".to_owned(),
            FaultKind::Upgrade => "EVERY BROKER, WHICH MAY NOT BE UNDONE".to_owned(),
            FaultKind::RolloutRestart => "EVERY POD, through an annotation".to_owned(),
            FaultKind::AddBroker => "THE SET OF BROKERS".to_owned(),
            _ if kind.is_of_application() => "your application".to_owned(),
            _ if kind.is_of_clients() => "its own clients".to_owned(),
            _ if kind.is_of_http() => format!("requests to the services {services}"),
            _ if kind.is_of_the_wire() => "requests to any broker".to_owned(),
            _ if services.is_empty() => "any broker".to_owned(),
            _ => format!("any broker, or the services {services}"),
        }
    }

    fn final_reads(&self) -> Vec<String> {
        let can_restart = match self.driver {
            Some(open) => open.can_restart(),
            None if self.is_external() => false,
            None => self.args.target_file().is_none_or(|file| file.keeps_data()),
        };
        let inspection = "ask the brokers for their coordinators, producers, transactions, groups \
                          and quorum, as evidence for incidents";
        let mut steps = vec![inspection.to_owned()];
        if can_restart {
            let restart = "KILL ALL BROKERS at once, and start them again (--no-restart skips it)";
            let restarts = !self.args.get(&flags::NO_RESTART);
            steps.extend(self.step_of(&flags::NO_RESTART, restarts, restart));
        }
        let how = match ComparisonMethod::of(&self.config) {
            _ if self.config.workload.existing_topic().is_some() => return steps,
            ComparisonMethod::Off => return steps,
            ComparisonMethod::Auto if self.args.is_our_broker() => "read the brokers' disks",
            ComparisonMethod::Auto | ComparisonMethod::Elect => {
                "reorder its topics' replicas and elect each as leader"
            }
            ComparisonMethod::Restart => "STOP ALL BROKERS BUT ONE, for each broker in turn",
        };
        let comparison = format!("{how}, to compare replicas (--compare-replicas off skips it)");
        steps.extend(self.step_of(&flags::COMPARE_REPLICAS, true, &comparison));
        steps
    }
}

/// Names each broker of a driver with its address.
fn brokers_of(open: &OpenDriver) -> String {
    // The driver has listed them a moment ago, so it rarely fails now.
    let Ok(Ok(nodes)) = block_on(open.driver.nodes()) else {
        return plural(open.brokers.into(), "broker", "brokers");
    };
    let brokers = nodes
        .iter()
        .map(|node| format!("broker {} at {}", node.id, node.address));
    Vec::from_iter(brokers).join(", ")
}
