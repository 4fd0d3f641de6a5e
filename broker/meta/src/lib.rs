//! Cluster metadata: one Raft group, one state machine, one immutable image.
//!
//! Three rules:
//! * a command is validated when it is *applied*, in log order, never before it is proposed;
//! * brokers act only on applied images, in order (`MetadataImage::index` increases);
//! * heartbeat timing is local to the active controller and is not replicated.
//!
//! The state machine is `broker_rules::controller`; `sessions` and [`voter_recovery`] are pure too.
//! The other modules are:
//! * `node` (start, watch, stop) and `actor` (owns the tasks);
//! * `raft*`, the openraft integration: `raft_store` and `store_writer` on redb, `raft_machine` and
//!   `raft_net`;
//! * `rpc` and `rpc_server`, the protocol of the controller port;
//! * one task each: `election`, `bootstrap` in `actor`, `proposals`, `fencing` and `balance`
//!   (controller side), and `lifecycle` (broker side).

mod actor;
mod balance;
mod election;
mod error;
mod fencing;
pub mod handle;
pub mod latest;
mod lifecycle;
mod metrics;
pub mod node;
mod options;
mod proposals;
mod raft;
mod raft_machine;
mod raft_net;
mod raft_store;
mod raft_types;
mod rpc;
mod rpc_server;
mod sessions;
mod store_writer;
pub mod voter_recovery;

pub use node::{MetaError, MetaMetrics, MetaNode, MetaOptions, start, start_here};
