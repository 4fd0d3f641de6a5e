//! The Kafka protocol for the harness: a small client, a fault-injecting proxy, and access to
//! secured clusters.

#[macro_use]
extern crate harness_base;

pub mod kafka;
pub mod metrics;
pub mod secure;
#[doc(hidden)]
pub mod sockets;
pub mod wire;
