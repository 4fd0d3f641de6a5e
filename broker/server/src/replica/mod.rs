//! Runs the rules of `broker_rules::replication` against real logs and the network.
//!
//! Each [`partition`] is a handle to an actor task, which is the only writer of its log and
//! publishes an immutable [`view`] for readers. The [`manager`] starts actors and fetchers
//! according to the metadata.

mod actor;
pub mod changes;
mod cleaned;
mod cleaner;
mod fetcher;
mod incarnation;
mod isr_proposals;
pub mod manager;
pub mod partition;
pub mod publication;
mod publish;
pub mod repeated_fetches;
pub mod routing;
mod scrub;
mod sequences;
mod shared;
mod sync;
mod transactions;
pub mod view;
pub mod waiters;
