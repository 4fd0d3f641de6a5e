//! The rules of transactions (KIP-98, KIP-360, KIP-890). Pure.
//!
//! * [`coordinator`]: the states of transactional ids, and the decision to commit or abort.
//! * [`partition`]: which batches and markers a leader appends, and its last stable offset.
//! * [`aborted`]: the aborted transactions that a `read_committed` fetch lists.
//!
//! Offsets in transactions are in `crate::group`. `broker_server::coordinator` and
//! `broker_server::replica` are the shells that run these rules.
//!
//! The promises rest on these rules:
//!
//! * The coordinator stores a transaction's partitions before they get records, and its decision
//!   before it responds or writes markers. A new coordinator writes the markers again.
//! * The last stable offset passes a transaction only when its marker is committed. It comes from
//!   the same view as the aborted transactions.
//! * Each transaction's first batch is verified by the coordinator, which aborts the transaction
//!   after its timeout. So none hangs.
//! * A successor or a timeout bumps the producer epoch. The previous id and epoch are stored, so a
//!   retry succeeds on any coordinator.
//! * Offsets are pending until the marker. Meanwhile OffsetFetch with `require_stable` gets
//!   UNSTABLE_OFFSET_COMMIT (KIP-447).
//!
//! Brokers batch their verifications and markers, so a stalled partition can delay other
//! transactions by up to a second.

pub mod aborted;
pub mod coordinator;
pub mod partition;
mod stored;
pub mod transaction;

/// The result of a request.
pub type Outcome<T = ()> = Result<T, kafka_protocol::ResponseError>;
