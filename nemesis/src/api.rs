//! The items to build on. New fault kinds, roles and options appear here, without breaking a
//! program that compiles today.
//!
//! | to | use |
//! |---|---|
//! | draw faults from a seed | [`ScheduleSpec`], [`FaultKind`], [`Schedule::generate`] |
//! | write faults yourself | [`Action`], [`Target`], [`Fault::new`], [`Schedule::new`] |
//! | ask what a kind needs | [`FaultKind::capabilities`], [`Layout`] |
//! | connect your cluster | implement [`Cluster`] and [`Roles`]; new methods have defaults |
//! | run a schedule | [`Executor`], [`Observer`], [`Execution`] |
//! | inject and heal faults one by one | [`ManualFaults`] |
//!
//! Types that grow are `#[non_exhaustive]`: make them with `new`, then set their fields, and give
//! each `match` a wildcard arm. The traits also name types that never change, such as
//! [`NodeState`](crate::NodeState) and [`AgentCommand`](crate::agent::AgentCommand).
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

#[doc(inline)]
pub use nemesis_core::{
    Action, Admin, AdminError, Capability, Chain, Cluster, ClusterChange, ClusterError, Execution,
    Executor, Fault, FaultEffect, FaultKind, Impairment, Journal, Layout, NodeId, Observer,
    Reassignment, Requirement, Roles, Schedule, ScheduleSpec, Shape, Step, Target, TimeLimit,
    TimeLimits, TopicState, agent::AgentRequest, executor::ExecutedFault, executor::ManualFaults,
    hold::HeldRequest, hold::ResponseClass, http::HttpRequests, schedule::SpecError,
};
