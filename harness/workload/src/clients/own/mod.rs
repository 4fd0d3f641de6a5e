//! Our own Kafka clients. Simulations need them, because librdkafka cannot use their network and
//! clock, and so does transaction version 2, which librdkafka lacks.
//!
//! They are deliberately small: an idempotent and a transactional producer, a consumer of given
//! partitions and a group member, without threads, on the broker's network seam. [`classify`]
//! decides what an error means for a message, and a test compares that with librdkafka's decisions.

pub(crate) mod aborted;
pub mod classify;
pub(crate) mod error_log;
pub(crate) mod fetching;
mod member;
pub(crate) mod metadata;
mod producer;
mod reader;
mod sending;
mod transactions;
#[cfg(test)]
mod versions_test;

pub use super::settings::SESSION;
pub use member::OwnMember;
pub use producer::OwnProducer;
pub(crate) use producer::encode;
pub use reader::OwnReader;
pub(super) use transactions::OwnTransactions;
