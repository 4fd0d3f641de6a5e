//! The workload's clients: wrappers of librdkafka that preserve every outcome.
//!
//! * [`BatchProducer`] keeps librdkafka's message status, so that a message counts as failed only
//!   if it definitely was not persisted.
//! * [`LogReader`] consumes partitions from given offsets. It has no group, never resets an offset,
//!   and reports the partition of every error.
//! * [`GroupReader`] is a member of a group, and reports assignments and revocations.
//!
//! Each is used by one thread at a time, and blocks it. [`Producer`], [`Reader`] and [`Member`] are
//! either these, or the same in a [`subprocess`] that can be killed and paused, or our [`own`]
//! clients, which a simulation needs.

pub mod apart;
mod group;
mod library;
mod manners;
mod native;
mod outcome;
pub mod own;
mod producer;
mod proof;
mod reader;
mod reports;
mod sent;
mod settings;
mod throttle;

pub use apart::{Place, Places};
pub use group::{GroupReader, Moved, NotCommitted};
pub use library::{Member, Producer, Reader, beside, finished};
pub use manners::{Breach, Breaches, Manners, OffsetReset};
pub use outcome::{BatchOutcome, ErrorSummary, Fate, code_name, code_text, conclude};
pub use producer::{BatchProducer, Outgoing};
pub use proof::Asked;
pub use reader::{LogReader, ReadError, ReadProblem, Received};
pub use settings::{Acks, ClientSettings, Library, Who};
