//! The Kafka protocol for the harness.
//!
//! * [`kafka`]: a small client for requests to one specific broker; [`metrics`]: its `/metrics`
//! * [`schema`]: Kafka's definitions of its messages, and a strict codec
//! * [`wire`]: a proxy that injects faults into single requests and responses
//! * [`secure`]: TLS, SASL, secrets, and cleaning up on external clusters

#[macro_use]
extern crate harness_base;

pub mod kafka;
pub mod metrics;
pub mod schema;
pub mod secure;
#[doc(hidden)]
pub mod sockets;
pub mod wire;
