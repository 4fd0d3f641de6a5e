//! The proxies, at their released paths.

pub use harness_kafka::wire::*;

/// The proxy between brokers.
pub mod peers {
    pub use harness_kafka::in_agent::start as start_in_agent;
    pub use harness_kafka::wire::peers::*;
}
