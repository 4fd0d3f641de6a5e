//! The group and transaction coordinators, which run the state machines of `broker_rules::group`
//! and `broker_rules::txn`. The [`router`] finds a group's partition of `__consumer_offsets`, and
//! [`transactions`] a transactional id's partition of `__transaction_state`. That partition's
//! [`coordinator`] appends the records and responds only once they are committed, so the next
//! coordinator finds every acknowledged change in the log.

mod groups;
mod journal;
mod log;
mod mailboxes;
pub mod router;
pub mod shell;
pub mod transactions;
