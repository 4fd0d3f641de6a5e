//! The workloads of `--workload`, and the list that registers them.
//!
//! Every workload has the producers and consumers of a [`WorkloadSpec`]. A [`Definition`] changes
//! their defaults, and may add an [`Activity`]. See `docs/dev.md#add-a-workload`.

mod activity;
mod administration;
mod application;
mod application_file;
mod builtin;
mod client_library;
mod compaction;
mod consuming;
mod context;
mod deletions;
mod existing_topic;
mod formats;
mod group;
mod idle;
mod load;
mod processing;
mod producing;
mod random_reads;
mod retention;
mod setting_changes;
mod spec;
mod transactional;
mod verifiable;
mod zombies;

use clap::ValueEnum;
use clap::builder::PossibleValue;
use serde::{Deserialize, Serialize};

pub use activity::{Activity, Stage};
pub use administration::ADMINISTER;
pub use application::{
    APPLICATION, EXEC, EXIT_WITHIN, GUARANTEE, IN_CONTAINER, IN_ORDER, INPUT_RATE, NEMESIS_SOCKET,
    NEMESIS_VARIABLE, PROXY, Topics as ApplicationTopics,
};
pub use application_file::ApplicationFile;
pub use builtin::{CHANGE_TOPICS, activities};
pub use compaction::COMPACTION;
pub use context::{Context, Workers};
pub use deletions::DELETE_RECORDS;
pub use existing_topic::TOPIC;
pub use idle::{FAST_AGING, IDLE_CLIENTS};
pub use random_reads::RANDOM_READS;
pub use retention::has_retention;
pub use setting_changes::{CHANGE_SETTINGS, SettingKind};
pub use spec::{
    CLIENT_COMMAND, CLIENT_FEATURES, SubVia, VERIFIABLE_CONSUMER, VERIFIABLE_PRODUCER,
    WorkloadSpec, library_features,
};
pub use {consuming::*, formats::*, load::*, producing::*, transactional::*};

/// Everything that the harness knows about a workload.
pub struct Definition {
    name: &'static str,
    /// The text in `--help`.
    help: &'static str,
    /// The text in `harness list workloads`.
    about: &'static str,
    /// Flags and values that apply unless the user sets them.
    defaults: &'static [(&'static str, &'static str)],
    activity: Option<fn() -> Box<dyn Activity>>,
}

macro_rules! workloads {
    ($(mod $module:ident { $($variant:ident = $definition:ident),+ $(,)? })+) => {
        $(pub mod $module;)+

        /// A workload, by name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Workload { $($($variant,)+)+ }

        impl Workload {
            const ALL: &[Self] = &[$($(Self::$variant,)+)+];

            fn definition(self) -> &'static Definition {
                match self { $($(Self::$variant => &$module::$definition,)+)+ }
            }
        }
    };
}

workloads! {
    mod presets {
        Batch = BATCH,
        LargeBatch = LARGE_BATCH,
        HotPartition = HOT_PARTITION,
        SlowConsumers = SLOW_CONSUMERS,
        LargeMessages = LARGE_MESSAGES,
        ManyPartitions = MANY_PARTITIONS,
        Group = GROUP,
        Transactions = TRANSACTIONS,
        ClosedLoop = CLOSED_LOOP,
    }
}

impl Workload {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// A one-line description.
    pub fn about(self) -> &'static str {
        self.definition().about
    }

    /// Flags and values that apply unless the user sets them.
    pub fn defaults(self) -> &'static [(&'static str, &'static str)] {
        self.definition().defaults
    }

    /// All workloads, in the order of the list.
    pub fn every() -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied()
    }
}

impl ValueEnum for Workload {
    fn value_variants<'a>() -> &'a [Self] {
        Self::ALL
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.name()).help(self.definition().help))
    }
}
