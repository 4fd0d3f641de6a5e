//! What the clients send and read, and when. Every workload is made of these parts.
//!
//! * [`plan`] and [`pace`]: which messages, and when they are due; pure functions of the seed.
//! * [`producers`], [`consumers`]: the clients of the main phase, each a thread or a task.
//! * [`members`]: consumers in a group; [`committed`]: its offsets, initialized and read back.
//! * [`transactions`]: transactional producers; `processors`: consume-transform-produce.
//! * [`topics`]: side topics that are created, altered and deleted.
//! * [`shared`]: an existing topic, in which clients ignore foreign records.
//! * [`drain`]: full reads by fresh consumers; [`reread`]: reads of one partition.
//! * [`probe`]: one message to each partition, to see that the cluster accepts writes again.
//!
//! Every operation of every client is recorded, including probes and drains: an unrecorded message
//! would look like one that was never sent.

pub mod committed;
pub mod consumers;
pub mod drain;
pub mod large_batch;
mod library;
pub mod members;
pub(crate) mod multi_topic;
pub mod pace;
pub mod plan;
pub mod probe;
pub(crate) mod processors;
pub mod producers;
pub(crate) mod random_reads;
pub mod reread;
pub mod shared;
mod shared_topic;
mod state;
pub(crate) mod stuck_ids;
pub(crate) mod tasks;
pub mod threads;
pub mod throttling;
pub mod topics;
mod transaction;
pub mod transactions;
pub(crate) mod variant;

pub use state::{Clients, Stats};
