//! The search for failures, without a cluster: the caller runs the plans.
//!
//! * [`Plan`]: the settings and faults of one run. **Start here**
//! * [`draw`]: a plan as a function of a seed and of what the cluster offers
//! * [`shrink`]: a smaller plan with the same failure
//! * [`cause`]: which parts of a plan matter, and when its failure became certain
//! * [`situations`]: the states of a partition that a run's faults reached
//!
//! Nothing here knows a seeded bug or a release of a broker.

pub mod cause;
pub mod draw;
mod experiment;
mod plan;
mod promise;
mod service;
pub mod shrink;
pub mod situations;
pub mod statistics;

pub use experiment::{Experiments, Trial};
pub use plan::{Plan, Step};
pub use promise::Facts;
pub use service::Service;
