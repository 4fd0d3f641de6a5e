//! The whole library.
//!
//! | to | use |
//! |---|---|
//! | draw faults from a seed | [`ScheduleSpec`], [`FaultKind`], [`Schedule::generate`] |
//! | write faults yourself | [`Action`], [`Target`], [`Fault::new`], [`Schedule::new`] |
//! | ask what a kind needs | [`FaultKind::capabilities`], [`Layout`] |
//! | connect your cluster | implement [`Cluster`] and [`Roles`], as in `examples/own_cluster.rs` |
//! | run a schedule | [`Executor`], [`Observer`], [`Execution`] |
//! | inject and heal faults one by one | [`ManualFaults`] |
//!
//! Types that grow are `#[non_exhaustive]`: make them with `new`, then set their fields, and give
//! each `match` a wildcard arm.
//!
//! ```
//! use std::sync::Arc;
//!
//! use nemesis::api::*;
//! use tokio::{sync::watch, time::Instant};
//!
//! struct Print;
//!
//! impl Observer for Print {
//!     fn step(&self, step: &Step) {
//!         println!("{:?}: {}", step.kind, step.fault.action.describe());
//!     }
//! }
//!
//! async fn run(schedule: &Schedule, cluster: Arc<dyn Cluster>, roles: Arc<dyn Roles>) -> bool {
//!     let journal = Arc::new(Journal::unwritten());
//!     let executor = Executor::new(cluster, roles, Arc::new(Print), journal);
//!     let (_stop, stopped) = watch::channel(false);
//!     executor.run_foreign(schedule, Instant::now(), stopped).await.error.is_none()
//! }
//!
//! // A minute of kills during network partitions, for 3 brokers and 2 partitions.
//! let mut spec = ScheduleSpec::new(vec![FaultKind::Partition, FaultKind::Kill], 3, 2, 60_000);
//! spec.overlap = true;
//! let schedule = Schedule::generate(42, &spec)?;
//! assert!(schedule.faults.iter().any(|fault| matches!(fault.action, Action::Kill { .. })));
//! assert_eq!(schedule, Schedule::generate(42, &spec)?);
//! # Ok::<(), SpecError>(())
//! ```

pub use async_trait::async_trait;
#[doc(inline)]
pub use nemesis_core::agent::{
    AgentCommand, AgentReply, Cut, Delay, Flood, Impair, LineStatus, Manner, PortsOf, Press, Probe,
    ProbeResult, RuleStatus, Silence, Strain,
    counters::{Listeners, ProcessCounters},
    disk::{DiskUsage, PointReport, PointRequest, UsageRequest, objects::HttpPoints},
    fetches::{Fetches, FollowerFetches},
    intercept::Intercept,
};
#[doc(inline)]
pub use nemesis_core::{
    Action, Admin, AdminError, ApplicationControl, Capability, Chain, Client, ClientControl,
    ClientFault, ClockReading, Cluster, ClusterChange, ClusterError, DiskOrder, DiskReport,
    Execution, Executor, Fault, FaultEffect, FaultKind, FaultedClient, Firewall, Impairment,
    Journal, Layout, Leadership, Listener, NemesisError, NodeId, NodeState, Observer,
    PartitionState, Platform, Ports, Reassignment, Replica, ReplicaSet, Requirement, Roles,
    Schedule, ScheduleSpec, Service, Shape, Skew, Step, StepKind, Target, TimeLimit, TimeLimits,
    Timing, TopicState, Trigger, WireCommand, WireFault, WireStatus,
    executor::{ExecutedFault, ManualFaults},
    fault::UnknownFault,
    hold::{HeldRequest, ResponseClass},
    http::HttpRequests,
    journal::Owner,
    schedule::SpecError,
    wire::{InjectedError, Request},
};
