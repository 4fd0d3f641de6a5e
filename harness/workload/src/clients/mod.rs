//! The workload's clients: wrappers of librdkafka that preserve every outcome.
//!
//! * [`BatchProducer`] keeps librdkafka's message status, so that a message counts as failed only
//!   if it definitely was not persisted.
//! * [`LogReader`] consumes partitions from given offsets. It has no group, never resets an offset,
//!   and reports the partition of every error.
//! * [`GroupReader`] is a member of a group, and reports assignments and revocations.
//!
//! They run only in a [`subprocess`], where a crash or a deadlock of librdkafka harms nothing else.
//! The workload uses [`Producer`], [`TransactionalProducer`], [`Reader`] and [`Member`], which are
//! either a client in such a process, or one of our [`own`].

mod features;
mod group;
mod health;
mod library;
pub(crate) mod library_client;
mod messages;
mod native;
mod options;
mod outcome;
pub mod own;
mod producer;
mod proof;
mod reader;
mod reports;
mod request_log;
mod responders;
mod settings;
mod streaks;
pub mod subprocess;
mod tasks;
mod throttle;
mod transaction_log;
mod transaction_outcome;
mod transactional;

pub use features::{Feature, Features};
pub use group::{GroupReader, NotCommitted};
pub use library::{Member, Producer, Reader, expect_ready, run_concurrently};
pub use messages::{AssignmentChange, Outgoing, ReadProblem, Received};
pub use options::{ClientOptions, OffsetReset, ProtocolViolation, ProtocolViolations};
pub use outcome::{BatchOutcome, DeliveryOutcome, ErrorSummary, code_name, code_text, conclude};
pub use producer::BatchProducer;
pub use proof::WriteKind;
pub use reader::{LogReader, ReadError};
pub use responders::Responders;
pub(crate) use settings::TRANSACTION_SLACK;
pub use settings::{Acks, ClientIdentity, ClientSettings, Library};
pub use subprocess::{ClientSlot, ClientSlots};
pub(crate) use tasks::ClientTask;
pub use tasks::TaskSlots;
pub use transaction_outcome::{Ended, TransactionError};
pub use transactional::TransactionalProducer;
