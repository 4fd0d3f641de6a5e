//! Clusters with TLS and SASL, and cleaning up on external ones (docs/secured-clusters.md). TLS and
//! SASL themselves are in [`crate::security`].
//!
//! * [`Access`]: the resolved client settings; [`admission`]: whether brokers accept them
//! * [`Keys`]: credentials for a cluster that the harness starts; [`private`]: their files
//! * [`concealed`]: secrets in flags and in the process list
//! * [`claim`]: topics and groups to delete from an external cluster

mod access;
pub mod admission;
pub mod claim;
pub mod concealed;
mod keys;
pub mod private;
mod tuning;

pub use access::{Access, Source};
pub use keys::Keys;
