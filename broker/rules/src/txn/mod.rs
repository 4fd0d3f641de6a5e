//! The rules of transactions (KIP-98, KIP-360, KIP-890). Pure.
//!
//! * [`coordinator`]: the states of transactional ids, and the decision to commit or abort.
//! * [`partition`]: which batches and markers a leader appends, and its last stable offset.
//! * [`aborted`]: the aborted transactions that a `read_committed` fetch lists.
//!
//! Offsets in transactions are in `crate::group`. `broker_server::coordinator` and
//! `broker_server::replica` are the shells that run these rules.

pub mod aborted;
pub mod coordinator;
pub mod partition;
mod stored;
pub mod transaction;

/// The result of a request.
pub type Outcome<T = ()> = Result<T, kafka_protocol::ResponseError>;
