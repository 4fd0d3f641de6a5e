//! The broker under test, and its durability mode.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The broker implementation in a cluster that the harness starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// The reference broker of this repository.
    #[default]
    Broker,
    /// Apache Kafka in containers, in KRaft mode with combined brokers and controllers.
    // Also the broker of any other target file, whose path is kept beside this value.
    Kafka,
}

impl Target {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Kafka => "kafka",
        }
    }

    /// Broker settings as the target's program takes them on its command line.
    pub fn arguments(self, settings: &[Setting]) -> Vec<String> {
        let dashes = if self == Self::Broker { "--" } else { "" };
        let argument = |(name, value): &Setting| format!("{dashes}{name}={value}");
        settings.iter().map(argument).collect()
    }
}

/// One setting, `KEY=VALUE`.
pub type Setting = (String, String);

/// When the broker counts a write as held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DurabilityName {
    /// After fdatasync.
    Fsync,
    /// After the write, without fsync. As in Kafka, durability comes from replication.
    Replicated,
    /// When a shared store has it. No broker's disk holds anything that must survive.
    Shared,
}

impl DurabilityName {
    /// The name on the command line and in histories.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::Replicated => "replicated",
            Self::Shared => "shared",
        }
    }
}
