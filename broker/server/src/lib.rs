//! The tasks that run the state machines of `broker-rules`, and that respond to clients.
//!
//! * [`replica`]: the actors and fetchers of partitions, and the log cleaner
//! * [`coordinator`]: the coordinators of groups and transactions
//! * [`api`]: one handler for each Kafka API; [`security`]: TLS and SASL

pub mod api;
pub mod coordinator;
pub mod replica;
pub mod security;
