//! Frozen faults, schedules and layouts, and their conversions.

use serde::{Deserialize, Serialize};

use super::{ConversionError, by_value, transcode};
use crate::{Client, Listener, NodeId, Ports, Replica, Skew, WireFault};

macro_rules! kinds {
    ($($kind:ident)+) => {
        /// The frozen form of [`crate::FaultKind`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum FaultKind {
            $($kind,)+
        }

        impl From<&FaultKind> for crate::FaultKind {
            fn from(frozen: &FaultKind) -> Self {
                match frozen {
                    $(FaultKind::$kind => Self::$kind,)+
                }
            }
        }

        impl TryFrom<&crate::FaultKind> for FaultKind {
            type Error = ConversionError;

            fn try_from(current: &crate::FaultKind) -> Result<Self, Self::Error> {
                let mut all = [$(Self::$kind),+].into_iter();
                let found = all.find(|kind| crate::FaultKind::from(kind) == *current);
                found.ok_or_else(|| ConversionError::of(current))
            }
        }
    };
}

kinds! {
    Partition Kill Pause DelayWatermark OneWay LoseUnsynced TornWrites Blackout DiskFull SyncError
    SlowDisk PortPartition ClientPartition Latency Reorder Loss Bandwidth Trickle Reset HalfOpen
    Stop RollingRestart Chase Cpu Memory ReadError BitFlip Truncation DropResponse DelayResponse
    DuplicateRequest DelayRequest ErrorCode StaleMetadata ClientCrash ZombieClient OneClient Clock
    KillFollowers NewDisk ApplicationKill ApplicationPause ApplicationStop
}

/// The frozen form of [`crate::Action`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "kind",
    rename_all = "kebab-case",
    rename_all_fields = "kebab-case"
)]
pub enum Action {
    Partition {
        #[serde(flatten)]
        shape: Shape,
        #[serde(default)]
        spares: Vec<Listener>,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        only: Vec<Listener>,
        #[serde(default)]
        clients: bool,
    },
    Kill {
        target: Target,
    },
    Pause {
        target: Target,
    },
    DelayWatermark {
        target: Target,
        inbound_ms: u32,
        outbound_ms: u32,
    },
    PowerLoss {
        target: Target,
        torn: bool,
    },
    Blackout {
        nodes: Vec<NodeId>,
        torn: bool,
    },
    DiskFull {
        target: Target,
    },
    SyncError {
        target: Target,
    },
    SlowDisk {
        target: Target,
        sync_ms: u32,
    },
    Impair {
        target: Target,
        #[serde(flatten)]
        impairment: Impairment,
    },
    Reset {
        target: Target,
        #[serde(default)]
        listeners: Vec<Listener>,
    },
    HalfOpen {
        target: Target,
        #[serde(default)]
        listeners: Vec<Listener>,
    },
    Stop {
        target: Target,
    },
    RollingRestart {
        order: Vec<NodeId>,
        down_ms: u32,
    },
    Chase {
        target: Target,
        times: u32,
    },
    Pressure {
        target: Target,
        threads_per_cpu: u32,
        mib: u32,
    },
    ReadError {
        target: Target,
    },
    BitFlip {
        target: Target,
    },
    Truncation {
        target: Target,
    },
    Wire {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        target: Option<Target>,
        #[serde(flatten)]
        wire: WireFault,
    },
    ClientCrash {
        client: Client,
        after_ms: u32,
    },
    ZombieClient {
        client: Client,
        after_ms: u32,
    },
    Clock {
        target: Target,
        #[serde(flatten)]
        skew: Skew,
    },
    KillFollowers {
        partition: u32,
    },
    NewDisk {
        target: Target,
    },
    ApplicationKill {},
    ApplicationPause {},
    ApplicationStop {},
}

/// The frozen form of [`crate::Target`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "role", rename_all = "kebab-case")]
pub enum Target {
    Leader {
        partition: u32,
    },
    Follower {
        partition: u32,
    },
    InSync {
        partition: u32,
    },
    Controller,
    GroupCoordinator,
    TransactionCoordinator,
    Node {
        node: NodeId,
    },
    Service {
        name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        instance: Option<u32>,
    },
    Replica {
        which: Replica,
    },
}

/// The frozen form of [`crate::Shape`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "shape", rename_all = "kebab-case")]
pub enum Shape {
    Isolate { target: Target },
    Halves { side: Vec<NodeId> },
    Bridge { order: Vec<NodeId> },
    OneWay { target: Target, deaf: bool },
    Ring { order: Vec<NodeId> },
    Clients { target: Target },
    AllClients,
}

/// The frozen form of [`crate::Impairment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "link", rename_all = "kebab-case")]
pub enum Impairment {
    Latency {
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
        #[serde(rename = "jitter-ms")]
        jitter_ms: u32,
    },
    Reorder {
        percent: u32,
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
    },
    Loss {
        percent: u32,
    },
    Rate {
        #[serde(rename = "kib-per-second")]
        kib_per_second: u32,
    },
}

/// The frozen form of [`crate::Requirement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Requirement {
    LeaderEpochChange { partition: u32 },
}

/// The frozen form of [`crate::Fault`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub id: u32,
    #[serde(rename = "at-ms")]
    pub at_ms: u64,
    #[serde(rename = "for-ms")]
    pub for_ms: u64,
    #[serde(flatten)]
    pub action: Action,
}

/// The frozen form of [`crate::ScheduleSpec`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ScheduleSpec {
    pub kinds: Vec<FaultKind>,
    pub nodes: u32,
    pub partitions: u32,
    pub main_ms: u64,
    #[serde(default)]
    pub clients: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overlap: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub random: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coordinators: Vec<Target>,
}

/// The frozen form of [`crate::Schedule`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub seed: u64,
    pub spec: ScheduleSpec,
    pub faults: Vec<Fault>,
}

/// Converts through the stored format, which both forms share.
macro_rules! same_format {
    ($($name:ident),+) => {$(
        impl From<&$name> for crate::$name {
            fn from(frozen: &$name) -> Self {
                transcode(frozen).expect("stored schedules stay readable")
            }
        }

        impl TryFrom<&crate::$name> for $name {
            type Error = ConversionError;

            fn try_from(current: &crate::$name) -> Result<Self, Self::Error> {
                // Deserializing ignores a new field, so only the way back shows its loss.
                let is_complete = |frozen: &Self| crate::$name::from(frozen) == *current;
                let frozen = transcode(current).ok().filter(is_complete);
                frozen.ok_or_else(|| ConversionError::of(current))
            }
        }

        by_value!($name = crate::$name);
    )+};
}

same_format! { Action, Target, Shape, Impairment, Requirement, Fault, ScheduleSpec, Schedule }

/// The frozen form of [`crate::schedule::SpecError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", crate::schedule::SpecError::from(self))]
pub enum SpecError {
    Nobody { nodes: u32, partitions: u32 },
    TooFewNodes { kind: FaultKind },
    NothingToOverlap { kinds: String },
    TooShort { main_ms: u64, least_ms: u64 },
}

impl From<&SpecError> for crate::schedule::SpecError {
    fn from(frozen: &SpecError) -> Self {
        match frozen.clone() {
            SpecError::Nobody { nodes, partitions } => Self::Nobody { nodes, partitions },
            SpecError::TooFewNodes { kind } => Self::TooFewNodes { kind: kind.into() },
            SpecError::NothingToOverlap { kinds } => Self::NothingToOverlap { kinds },
            SpecError::TooShort { main_ms, least_ms } => Self::TooShort { main_ms, least_ms },
        }
    }
}

impl TryFrom<&crate::schedule::SpecError> for SpecError {
    type Error = ConversionError;

    fn try_from(current: &crate::schedule::SpecError) -> Result<Self, Self::Error> {
        use crate::schedule::SpecError as Current;
        Ok(match current.clone() {
            Current::Nobody { nodes, partitions } => Self::Nobody { nodes, partitions },
            Current::TooFewNodes { kind } => Self::TooFewNodes {
                kind: kind.try_into()?,
            },
            Current::NothingToOverlap { kinds } => Self::NothingToOverlap { kinds },
            Current::TooShort { main_ms, least_ms } => Self::TooShort { main_ms, least_ms },
            #[allow(unreachable_patterns, reason = "the current type may grow")]
            _ => return Err(ConversionError::of(current)),
        })
    }
}

/// The frozen form of [`crate::Layout`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    pub brokers: u32,
    pub services: Vec<String>,
    pub without_disk: Vec<String>,
    pub ports: Option<Ports>,
    pub replication_factor: Option<u32>,
}

impl From<&Layout> for crate::Layout {
    fn from(frozen: &Layout) -> Self {
        let mut current = Self::new(frozen.brokers);
        current.services.clone_from(&frozen.services);
        current.without_disk.clone_from(&frozen.without_disk);
        current.ports = frozen.ports;
        current.replication_factor = frozen.replication_factor;
        current
    }
}

impl TryFrom<&crate::Layout> for Layout {
    type Error = ConversionError;

    fn try_from(current: &crate::Layout) -> Result<Self, Self::Error> {
        let frozen = Self {
            brokers: current.brokers,
            services: current.services.clone(),
            without_disk: current.without_disk.clone(),
            ports: current.ports,
            replication_factor: current.replication_factor,
        };
        let is_complete = crate::Layout::from(&frozen) == *current;
        is_complete
            .then_some(frozen)
            .ok_or_else(|| ConversionError::of(current))
    }
}

by_value! {
    FaultKind = crate::FaultKind,
    SpecError = crate::schedule::SpecError,
    Layout = crate::Layout,
}
