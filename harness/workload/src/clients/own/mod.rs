//! Our own Kafka clients, for simulations, whose network and clock librdkafka cannot use.
//!
//! They are deliberately small: an idempotent producer, a consumer of given partitions and a group
//! member, without threads, on the broker's network seam. [`classify`] decides what an error means
//! for a message, and a test compares that with librdkafka's decisions.

pub mod classify;
mod member;
mod metadata;
mod producer;
mod reader;

pub use member::{OwnMember, SESSION};
pub use producer::OwnProducer;
pub use reader::OwnReader;
