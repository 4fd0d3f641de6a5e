//! The implementation of the `nemesis` library: draws a schedule of faults from a seed, applies
//! them to a cluster, and heals them. It is internal; others use `nemesis::api`.
//!
//! # Layout
//! * `faults/`: the definition of each fault kind. [`kind`] and [`fault`] are their public API.
//! * [`schedule`]: faults in time, as a pure function of a seed.
//! * [`Chain`]: faults that wait for what a client can see.
//! * [`cluster`], [`roles`], [`admin`] and [`clients`]: the traits that the harness implements.
//! * [`Capability`] and [`Layout`]: which faults make sense in a cluster.
//! * [`executor`]: runs a schedule, and verifies each effect and each healing.
//! * [`journal`]: active faults on disk, so that none outlives a harness that was killed.
//! * [`wire`], [`hold`], [`http`] and [`clock`]: the parameters of request faults and clock skew.
//! * [`agent`]: the program that acts inside each node's network namespace.
//!
//! # Invariants
//! * A schedule depends only on its seed and spec, never on the broker under test.
//! * A fault counts as applied, or as healed, only after a measurement has shown it. In a chain
//!   that measurement may come afterwards.
//! * A fault is written to the journal before it is applied.
//!
//! This crate knows nothing about Kafka's protocol, the checker or Docker.

pub mod admin;
mod aim;
mod capability;
mod chain;
mod client;
pub mod clients;
pub mod clock;
pub mod cluster;
mod draw;
mod effect;
pub mod executor;
pub mod fault;
mod fault_effect;
mod faults;
mod halt;
pub mod hold;
pub mod http;
pub mod journal;
pub mod kind;
mod layout;
pub mod node;
mod reassignment;
mod replica;
pub mod roles;
pub mod schedule;
mod service;
pub mod shape;
mod time_limits;
pub mod wire;

pub use admin::{Admin, AdminError, ClusterChange, TopicState};
pub use capability::Capability;
pub use chain::{Chain, Timing, Trigger};
pub use clients::{ApplicationControl, Client, ClientControl, ClientFault, FaultedClient};
pub use clock::{ClockReading, Skew};
pub use cluster::{Cluster, ClusterError, DiskOrder, DiskReport, Firewall, NodeState};
pub use executor::{Execution, Executor, NemesisError, Observer, Step, StepKind};
pub use fault::{Action, Fault, FaultKind, Impairment, Platform, Requirement, Shape, Target};
pub use fault_effect::FaultEffect;
pub use journal::Journal;
pub use kind::HuntedCluster;
pub use layout::Layout;
#[doc(inline)]
pub use nemesis_agent as agent;
pub use node::{Listener, NodeId, Ports};
pub use reassignment::Reassignment;
pub use replica::{PartitionState, Replica};
pub use roles::{Leadership, ReplicaSet, Roles};
pub use schedule::{Schedule, ScheduleSpec};
pub use service::Service;
pub use time_limits::{TimeLimit, TimeLimits};
pub use wire::{WireCommand, WireFault, WireStatus};
