//! Clusters behind TLS and passwords, and manners on somebody else's (docs/secured-clusters.md).
//! TLS and SASL themselves are in the crate `harness-security`.
//!
//! * [`Access`]: what the clients' settings come to; [`admission`]: whether brokers let them in
//! * [`Keys`]: what a cluster of our own is secured with; [`private`]: where those files lie
//! * [`concealed`]: secrets among flags, in the list of processes, in brokers' logs
//! * [`claim`]: what is made on somebody else's cluster, until it is removed

mod access;
pub mod admission;
pub mod claim;
pub mod concealed;
mod keys;
pub mod private;
mod tuning;

pub use access::{Access, Source};
pub use keys::Keys;
