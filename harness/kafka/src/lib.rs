//! The Kafka protocol for the harness.
//!
//! * [`kafka`]: a small client for requests to one specific broker; [`metrics`]: its `/metrics`
//! * [`schema`]: Kafka's definitions of its messages, and a strict codec
//! * [`wire`]: a proxy that injects faults into single requests and responses
//! * [`kafka::requests`]: a log of the requests that the client and that proxy have seen
//! * [`http`]: the same for HTTP; [`in_agent`]: both proxies inside a node
//! * [`security`]: TLS, SASL, and the settings of clients
//! * [`secure`]: access to secured clusters, secrets, and cleaning up on external clusters

#[macro_use]
extern crate harness_base;

pub mod http;
pub mod in_agent;
pub mod kafka;
pub mod metrics;
pub mod schema;
pub mod secure;
pub mod security;
pub mod sockets;
pub mod wire;
