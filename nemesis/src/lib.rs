//! Fault injection: draws a schedule of faults from a seed, applies them to a cluster, and heals
//! them.
//!
//! **Start with [`api`]**, which lists the items that can grow and has an example.
//!
//! * A schedule depends only on its seed and spec, never on the broker under test.
//! * A fault counts as applied, or as healed, only after a measurement has shown it. In a chain
//!   that measurement may come afterwards.
//! * A fault is written to the [`journal`] before it is applied.
//!
//! # The other paths
//! They keep working, and their enums and structs never gain a variant or a field. So
//! [`FaultKind`], [`Action`], [`Target`], [`ScheduleSpec`] and the types that contain them are
//! frozen copies, without the later additions of their namesakes in [`api`]. A frozen value
//! converts to that with `From`, and back with `TryFrom`, which may fail with a
//! [`ConversionError`]. The traits of a cluster and all other types are the same for both.

pub mod api;

#[doc(inline)]
pub use nemesis_core::compat::{
    Action, ConversionError, Execution, Executor, Fault, FaultKind, Impairment, Layout, Observer,
    Requirement, Schedule, ScheduleSpec, Shape, Step, Target,
};
#[doc(inline)]
pub use nemesis_core::{
    ApplicationControl, Chain, Client, ClientControl, ClientFault, ClockReading, Cluster,
    ClusterError, DiskOrder, DiskReport, FaultedClient, Firewall, Journal, Leadership, Listener,
    NemesisError, NodeId, NodeState, PartitionState, Platform, Ports, Replica, ReplicaSet, Roles,
    Service, Skew, StepKind, Timing, Trigger, WireCommand, WireFault, WireStatus, clients, clock,
    cluster, journal, node, roles, wire,
};
// Former names.
#[doc(hidden)]
pub use {clients::Blow, clients::Clientele, clients::Struck, wire::WireOrder};

/// The program that injects faults inside a node's network namespace, and its commands.
pub mod agent {
    pub use nemesis_core::agent::*;

    /// The agent's command line.
    pub mod cli {
        pub use nemesis_core::agent::cli::*;
        pub use nemesis_core::compat::agent::{
            Cli, CutArgs, DelayArgs, DiskArgs, FloodArgs, ImpairArgs, Order, PortsArgs, PressArgs,
            ProbeArgs, SilenceArgs, TagArg,
        };
    }

    #[doc(hidden)]
    pub mod press {
        pub use nemesis_core::compat::agent::{Pressed, stretch};
    }
}

/// The frozen executor.
pub mod executor {
    pub use nemesis_core::compat::{ExecutedFault, Execution, Executor, Observer, Step};
    pub use nemesis_core::{NemesisError, StepKind};
}

/// Frozen faults.
pub mod fault {
    pub use nemesis_core::compat::{
        Action, Fault, FaultKind, Impairment, Requirement, Shape, Target,
    };
    pub use nemesis_core::fault::{Platform, TRICKLE_KIB, UnknownFault};
}

/// The frozen list of fault kinds.
pub mod kind {
    pub use nemesis_core::compat::FaultKind;
    pub use nemesis_core::kind::{Platform, UnknownFault};
}

/// Frozen schedules.
pub mod schedule {
    pub use nemesis_core::compat::{Schedule, ScheduleSpec, SpecError};
}

/// Frozen targets, and shapes of network partitions.
pub mod shape {
    pub use nemesis_core::compat::{Shape, Target};
}
