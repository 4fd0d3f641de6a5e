//! The proxies, at their released paths.

pub use harness_kafka::wire::{
    Addresses, Front, Fronts, KafkaProxies, KafkaProxy, SPARED_CLIENT, Wire,
};

pub mod gross {
    pub use harness_kafka::wire::gross::{Defect, Gross, Script};
}

pub mod odd {
    pub use harness_kafka::wire::odd::{
        Asked, Delivery, Odd, Oddity, RequestInfo, Telling, is_filler,
    };
}

/// The proxy between brokers.
pub mod peers {
    pub use harness_kafka::in_agent::start as start_in_agent;
    pub use harness_kafka::wire::peers::{PeerProxy, check_protocol};
}
