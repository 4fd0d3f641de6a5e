//! Derives the defaults that depend on other flags, once, for the [`Config`] of a run.

use harness_base::flag::{AnyFlag, Section};
use harness_run::Config;

use super::RunOptions;
use super::flags::{self, *};

impl RunOptions {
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
        let mut workload = self.protocols();
        let settings = &mut workload.flags;
        settings.derive(&RUNTIME, self.runtime());
        settings.derive(&DURABILITY, Some(self.durability()));
        settings.derive(&PARTITIONS, Some(self.partitions()));
        settings.derive(&REPLICATION_FACTOR, Some(self.replication_factor()));
        settings.derive(&MIN_INSYNC_REPLICAS, Some(self.min_insync_replicas()));
        settings.derive(&MESSAGES, Some(self.messages()));
        settings.derive(&RATE, Some(self.rate()));
        settings.derive(&NO_IDEMPOTENCE, !self.idempotence());

        let mut config = Config::default();
        config.workload = workload;
        config.seed = seed;
        config.nemesis = self.nemesis();
        config.asked = self.asked();
        config.access = self.access.clone();
        config.chains = super::chains_of(self, seed);
        if self.runtime() == super::RuntimeName::Sim || !self.own_client_only().is_empty() {
            config.simulation = self.simulation_flags();
        }
        config.accepted_cases.clone_from(&self.accepted_cases);
        config.baseline.clone_from(&self.baseline);
        config.broker_config_spellings = self.broker_config_spellings();
        config.driver_faults.clone_from(&self.driven);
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
        self.resolve_compaction(&mut config);
        self.resolve_programs(&mut config);
        self.leave_to_existing_topic(&mut config);
        config
    }
}
