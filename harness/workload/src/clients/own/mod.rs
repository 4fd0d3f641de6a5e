//! A client of our own, for where librdkafka cannot go: inside a simulation, whose network and
//! clock are not the operating system's.
//!
//! Small on purpose: an idempotent producer, a reader of given partitions and a member of a group,
//! without a thread, on the broker's network seam. What an error means for a message is decided in
//! [`classify`], and a test holds that against librdkafka's own decisions.

pub mod classify;
mod member;
mod metadata;
mod producer;
mod reader;

pub use member::{OwnMember, SESSION};
pub use producer::OwnProducer;
pub use reader::OwnReader;
