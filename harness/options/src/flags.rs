//! The list of all flags of a run. See `docs/dev.md#add-a-flag`.

use std::collections::BTreeSet;

use checker_base::suggest::nearest;
use harness_base::flag::{self, AnyFlag, Flag, InHunts, Optional, Registry, Scope, Shrink};

pub use harness_run::flags::*;
pub use harness_run::safety::{
    ALLOW_DATA_LOSS, ALLOW_OUTSIDE_ACCESS, DURABLE_SERVICES, is_allowance,
};
pub use harness_run::{
    COMPARE_REPLICAS, CONFORM, FAILOVER_LIMIT, IGNORE_ACKED_OFFSETS, MAX_VERSIONS, NO_RESTART,
    RESPONSE_LIMIT, START_LIMIT, UPGRADE_IMAGE,
};

/// A hunt draws them in this order, and the help lists them in it under their headings.
#[rustfmt::skip]
pub static ALL: Registry = &[
    &NEMESIS, &OVERLAP, &SCHEDULE, &DRY_RUN, &CUT_CLIENTS, &REQUESTS, &UPGRADE_IMAGE, &DOWNGRADE,
    &WORKLOAD, &TIME,
    &TARGET, &RUNTIME, &IMAGE, &DURABILITY, &BROKERS, &BROKER_CONFIG, &BROKER_CONFIG_FILE,
    &LEADERLESS, &COORDINATORS_ON_DISK, &VISIBILITY_DELAY, &SEARCH_TOLERANCE,
    &FAST_AGING, &COMPACTION,
    &REPLICATION_FACTOR, &MIN_INSYNC_REPLICAS, &SEEDED_BUG, &BROKER_BINARY, &ODD, &SECURE, &KEEP,
    &LABEL,
    &SEED, &SEEDS, &JOBS, &FAIL_FAST, &JSON, &OUT, &KEEP_GOING, &TUI, &FAIL_ON, &ACCEPTED,
    &OPTIONAL, &SHARD,
    &BOOTSTRAP, &COMPOSE, &COMPOSE_PROJECT, &DURABLE_SERVICES,
    &ALLOW_DATA_LOSS, &ALLOW_OUTSIDE_ACCESS,
    &KUBERNETES, &SELECTOR, &HARNESS_IMAGE, &POD_PATCH, &SCHEDULING_TIMEOUT,
    &DRIVER, &CLIENT_CONFIG_FILE, &CLIENT_CONFIG, &PREFIX, &TOPIC,
    &AMBUSH,
    &PARTITIONS, &IDLE_PARTITIONS, &MESSAGES, &CONSUMERS, &PRODUCERS, &BATCH, &RATE, &SIZE,
    &TRICKLES, &HOT, &REPEAT,
    &RANDOM_RECORDS, &COMPRESSION, &RANDOM_VERSIONS, &RANDOM_ARGUMENTS, &RANDOM_READS,
    &TRANSACTIONS, &TRANSACTION_VERSION, &CLIENT_LIBRARY, &TRANSACTION_KINDS, &TRANSACTION_TIMEOUT,
    &PROCESSORS,
    &ACKS, &NO_IDEMPOTENCE, &PIPELINE, &NEW_PRODUCER_EVERY, &DELIVERY_TIMEOUT, &ZOMBIES,
    &REQUEST_TIMEOUT,
    &SUB_VIA, &MEMBERS, &GROUP_PROTOCOL, &STATIC_MEMBERS, &GROUP_CHURN, &SLOW_CONSUMERS,
    &SEEK_BY_TIME, &OFFSET_RESET, &FETCH_WAIT,
    &IDLE_CLIENTS, &ADMINISTER,
    &CHANGE_TOPICS, &DELETE_RECORDS, &NO_RESTART, &COMPARE_REPLICAS, &TOPIC_CONFIG,
    &CHANGE_SETTINGS,
    &FAILOVER_LIMIT, &RECOVERY_LIMIT, &RESPONSE_LIMIT, &START_LIMIT,
    &EXEC, &APPLICATION, &GUARANTEE, &IN_ORDER, &INPUT_RATE, &EXIT_WITHIN, &PROXY,
    &CLIENT_COMMAND, &CLIENT_FEATURES, &VERIFIABLE_PRODUCER, &VERIFIABLE_CONSUMER,
    &CONFORM, &MAX_VERSIONS, &IGNORE_ACKED_OFFSETS,
];

harness_base::flags! {
    Results;

    /// Flags that the run may leave out, such as processors,failover-limit; `nemesis` stands for
    /// the kinds of faults. If anything else that you ask for does not happen, the run is vacuous.
    OPTIONAL: Optional<BTreeSet<&'static str>> = Flag::text("optional", "FLAG,..", parse_flags)
        .recorded_apart()
        .shown(|names: &BTreeSet<&str>| Vec::from_iter(names.iter().copied()).join(","))
        .in_hunts(InHunts::Anywhere)
        .shrunk(Shrink::Keep);

}

fn parse_flags(list: &str) -> Result<BTreeSet<&'static str>, String> {
    let parse = |name: &str| {
        let name = name.trim().trim_start_matches("--");
        named(name).map(|flag| flag.name).ok_or_else(|| {
            let near = nearest(name, ALL.iter().map(|flag| flag.name));
            let hint = near.map_or(String::new(), |near| format!("; did you mean {near}?"));
            format!("`{name}` is no flag of a run{hint}")
        })
    };
    list.split(',').map(parse).collect()
}

/// Whether `harness conform` has this flag.
pub fn is_of_conform(flag: &flag::Definition) -> bool {
    let further = [
        BROKERS.name,
        BROKER_CONFIG.name,
        DURABILITY.name,
        REPLICATION_FACTOR.name,
        TOPIC_CONFIG.name,
        MAX_VERSIONS.name,
        JSON.name,
        OUT.name,
        FAIL_ON.name,
        KEEP.name,
        FAST_AGING.name,
        SEED.name,
        DRY_RUN.name,
        RECOVERY_LIMIT.name,
        RESPONSE_LIMIT.name,
        START_LIMIT.name,
    ];
    flag.scope == Scope::Cluster
        && ![TOPIC.name, ODD.name, DURABLE_SERVICES.name].contains(&flag.name)
        || further.contains(&flag.name)
}

/// Whether a flag says which cluster is tested, or how its brokers are set up.
pub fn describes_cluster(flag: &flag::Definition) -> bool {
    let of_brokers = [BROKERS.name, BROKER_CONFIG.name, DURABILITY.name];
    flag.scope == Scope::Cluster || of_brokers.contains(&flag.name)
}

/// Whether one setting replaces another. One of brokers or topics replaces only that with its key.
pub fn overrides(one: &flag::Setting, other: &flag::Setting) -> bool {
    let key = |setting: &flag::Setting| Some(setting.text.split_once('=')?.0.to_owned());
    let has_keys = one.is(&BROKER_CONFIG) || one.is(&TOPIC_CONFIG);
    one.is(other.flag) && (!has_keys || key(one) == key(other))
}

/// Whether a flag names one of the user's programs, or its file.
pub fn names_program(flag: &flag::Definition) -> bool {
    flag.is_command() || flag.name == APPLICATION.name
}

/// Whether a flag can leave out a step at the end of a run that disturbs the cluster. Every command
/// that takes those steps has these flags, and reads them from files and the environment too.
pub fn is_sparing(flag: &flag::Definition) -> bool {
    [NO_RESTART.name, COMPARE_REPLICAS.name].contains(&flag.name)
}

pub fn named(name: &str) -> Option<&'static dyn AnyFlag> {
    ALL.iter().copied().find(|flag| flag.name == name)
}

/// Passes given settings to another process of this build, with their secrets.
pub mod by_name {
    use harness_base::flag::Settings;
    use serde::de::Error;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(settings: &Settings, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(
            settings
                .iter()
                .map(|setting| (setting.flag.name, &setting.text)),
        )
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Settings, D::Error> {
        let parse = |(name, text): (String, String)| {
            let flag = super::named(&name).ok_or_else(|| format!("`{name}` is no flag"))?;
            flag.setting(&text)
        };
        let settings = Vec::deserialize(from)?.into_iter().map(parse);
        settings.collect::<Result<_, _>>().map_err(Error::custom)
    }
}

/// Makes a type a part of a clap command, with some of the flags of a run. `$arrange` adapts each
/// flag to the command, and `$new` builds the type from the settings that were given.
#[macro_export]
macro_rules! clap_args {
    ($type:ty, $flags:expr, $arrange:expr, $new:expr) => {
        impl clap::Args for $type {
            fn augment_args(command: clap::Command) -> clap::Command {
                let arrange: fn(&harness_base::flag::Definition, clap::Arg) -> clap::Arg = $arrange;
                command.args($flags.map(|flag| arrange(flag, flag.arg())))
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                Self::augment_args(command)
            }
        }

        impl clap::FromArgMatches for $type {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                let settings = harness_base::flag::Settings::of_matches($flags, matches);
                let invalid = |why| clap::Error::raw(clap::error::ErrorKind::InvalidValue, why);
                settings.and_then($new).map_err(invalid)
            }

            fn update_from_arg_matches(
                &mut self,
                it: &clap::ArgMatches,
            ) -> Result<(), clap::Error> {
                Self::from_arg_matches(it).map(|new| *self = new)
            }
        }
    };
}
pub use clap_args;
