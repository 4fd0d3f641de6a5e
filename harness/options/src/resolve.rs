//! Resolves the flags into the [`Config`] of a run. Nothing below the command line sees a flag.

use harness_base::flag::{AnyFlag, Definition, Flags, Registry, Scope, Section};
use harness_run::Config;
use harness_workload::clients::ClientOptions;

use super::RunOptions;
use super::flags::{self, *};

/// The flags that a history records in fields of their own, or not at all. It has every other flag
/// under its name.
#[rustfmt::skip]
static NOT_BY_NAME: Registry = &[
    &NEMESIS, &OVERLAP, &SCHEDULE, &CUT_CLIENTS, &DOWNGRADE, &RECOVERY_LIMIT, &AMBUSH, &WORKLOAD,
    &TIME, &TARGET, &RUNTIME, &IMAGE, &DURABILITY, &BROKERS, &BROKER_CONFIG, &REPLICATION_FACTOR,
    &MIN_INSYNC_REPLICAS, &TOPIC_CONFIG, &SEEDED_BUG, &BROKER_BINARY, &ODD, &SECURE, &FAIL_FAST,
    &BOOTSTRAP, &COMPOSE, &COMPOSE_PROJECT, &BROKER_CONFIG_FILE,
    &ALLOW_DATA_LOSS, &ALLOW_OUTSIDE_ACCESS,
    &KUBERNETES, &SELECTOR, &HARNESS_IMAGE, &POD_PATCH, &SCHEDULING_TIMEOUT,
    &DRIVER, &CLIENT_CONFIG_FILE, &CLIENT_CONFIG, &PREFIX, &PARTITIONS, &MESSAGES, &CONSUMERS,
    &PRODUCERS, &BATCH, &RATE, &SIZE, &TRICKLES, &HOT, &REPEAT, &TRANSACTIONS, &ACKS,
    &NO_IDEMPOTENCE, &PIPELINE, &DELIVERY_TIMEOUT, &ZOMBIES, &REQUEST_TIMEOUT, &SUB_VIA, &MEMBERS,
    &SEEK_BY_TIME, &OFFSET_RESET, &FETCH_WAIT, &OPTIONAL,
];

pub(super) fn is_recorded_by_name(flag: &Definition) -> bool {
    flag.scope != Scope::Invocation && NOT_BY_NAME.iter().all(|it| it.name != flag.name)
}

impl RunOptions {
    /// All settings, with the defaults that depend on other flags.
    fn resolved_flags(&self) -> Flags {
        let mut settings = self.settings.clone();
        settings.derive(&RUNTIME, self.runtime());
        settings.derive(&DURABILITY, Some(self.durability()));
        settings.derive(&PARTITIONS, Some(self.partitions()));
        settings.derive(&REPLICATION_FACTOR, Some(self.replication_factor()));
        settings.derive(&MIN_INSYNC_REPLICAS, Some(self.min_insync_replicas()));
        settings.derive(&MESSAGES, Some(self.messages()));
        settings.derive(&RATE, Some(self.rate()));
        settings.derive(&MEMBERS, Some(self.members()));
        settings.derive(&NO_IDEMPOTENCE, !self.idempotence());
        let definitions = flags::ALL.iter().map(|flag| -> &Definition { flag });
        Flags::new(
            settings,
            definitions.filter(|flag| is_recorded_by_name(flag)),
        )
    }

    /// The options of the harness's own client.
    pub(crate) fn client_options(&self) -> ClientOptions {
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

    /// Those of `flags` that are set, as on a command line.
    fn spelled_out(&self, flags: impl Iterator<Item = &'static dyn AnyFlag>) -> String {
        let settings = flags.flat_map(|flag| self.in_force(flag));
        let mut words = Vec::new();
        for setting in settings.filter(|setting| setting.text != "false") {
            words.push(format!("--{}", setting.flag.name));
            if !setting.flag.is_switch() {
                words.push(setting.canonical_text());
            }
        }
        words.join(" ")
    }

    /// The flags that only a simulation takes.
    pub(super) fn simulation_only(&self) -> String {
        let all = flags::ALL.iter().copied();
        self.spelled_out(all.filter(|flag| flag.section == Section::Simulation))
    }

    /// The flags that only the harness's own client takes.
    pub(super) fn own_client_only(&self) -> String {
        let flags: [&dyn AnyFlag; _] = [
            &ZOMBIES,
            &crate::flags::STATIC_MEMBERS,
            &REQUEST_TIMEOUT,
            &SEEK_BY_TIME,
            &OFFSET_RESET,
            &FETCH_WAIT,
        ];
        self.spelled_out(flags.into_iter())
    }

    /// The field `simulation` of a history's settings.
    pub(crate) fn simulation_flags(&self) -> String {
        let flags: [&dyn AnyFlag; _] = [
            &AMBUSH,
            &REQUEST_TIMEOUT,
            &PIPELINE,
            &OFFSET_RESET,
            &FETCH_WAIT,
            &SEEK_BY_TIME,
            &ZOMBIES,
        ];
        self.spelled_out(flags.into_iter())
    }

    pub fn resolve(&self, seed: u64) -> Config {
        let mut config = Config::default();
        config.seed = seed;
        config.nemesis = self.nemesis().to_string();
        config.asked = self.asked();
        config.clients = self.clients().resolve();
        config.clients.options = self.client_options();
        config.chains = super::chains_of(self, seed);
        config.ambush = self.get(&AMBUSH);
        if self.runtime() == super::RuntimeName::Sim || !self.own_client_only().is_empty() {
            config.simulation = self.simulation_flags();
        }
        config.accepted_cases.clone_from(&self.accepted_cases);
        config.baseline.clone_from(&self.baseline);
        config.fail_fast = self.get(&FAIL_FAST);
        config.keep = self.get(&KEEP);
        config.out = self.get(&OUT);
        let explicit = [
            ("brokers", self.is_given(&BROKERS)),
            ("partitions", self.get(&PARTITIONS).is_some()),
            ("durability", self.declared_durability().is_some()),
            (
                "replication-factor",
                self.get(&REPLICATION_FACTOR).is_some(),
            ),
            (
                "min-insync-replicas",
                self.get(&MIN_INSYNC_REPLICAS).is_some(),
            ),
        ];
        let explicit = explicit.into_iter().filter(|(_, is_set)| *is_set);
        config.explicit = explicit.map(|(name, _)| name.to_owned()).collect();

        let cluster = &mut config.cluster;
        cluster.runtime = self.runtime();
        cluster.brokers = self.get(&BROKERS);
        cluster.target = self.target();
        cluster.target_file = self.target_path();
        cluster.image = self.get(&IMAGE);
        cluster.broker_binary = self.get(&BROKER_BINARY);
        cluster.broker_config = self.get(&BROKER_CONFIG);
        cluster.broker_config_spellings = self.broker_config_spellings();
        cluster.durability = self.durability();
        cluster.seeded_bug = self.get(&SEEDED_BUG);
        cluster.odd = self.odd();
        cluster.bootstrap = self.get(&BOOTSTRAP);
        cluster.driver = self.get(&DRIVER);
        cluster.compose = self.get(&COMPOSE);
        cluster.compose_project = self.get(&COMPOSE_PROJECT);
        cluster.kubernetes = self.selected_pods();
        cluster.driver_faults = self.driven.clone();

        let topic = &mut config.topic;
        topic.partitions = self.partitions();
        topic.replication_factor = self.replication_factor();
        topic.min_insync_replicas = self.min_insync_replicas();
        topic.settings = self.get(&TOPIC_CONFIG);

        let spec = &mut config.workload;
        spec.workload = self.get(&WORKLOAD);
        spec.messages = self.messages();
        spec.batch = self.get(&BATCH);
        spec.time = self.get(&TIME);
        spec.rate = self.rate();
        spec.size = self.get(&SIZE);
        spec.hot = self.get(&HOT);
        spec.acks = self.get(&ACKS);
        spec.idempotence = self.idempotence();
        spec.transactions = self.get(&TRANSACTIONS);
        spec.producers = self.get(&PRODUCERS);
        spec.trickles = self.get(&TRICKLES);
        spec.zombies = self.get(&ZOMBIES);
        spec.consumers = self.get(&CONSUMERS);
        spec.members = self.members();
        spec.sub_via = self.get(&SUB_VIA);
        spec.repeat = self.get(&REPEAT);
        spec.delivery_timeout = self.get(&DELIVERY_TIMEOUT);
        spec.recovery_limit = self.get(&RECOVERY_LIMIT);
        spec.flags = self.resolved_flags();
        self.resolve_compaction(&mut config);
        self.resolve_programs(&mut config);
        self.leave_to_existing_topic(&mut config);
        config
    }
}
