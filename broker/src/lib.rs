//! A reference Kafka-compatible broker that never loses an acknowledged write.
//!
//! Each layer is a crate in a folder beside `src` (ARCHITECTURE.md has the map). This crate
//! assembles them into a [`node`] and a [`process`], and re-exports them under one name.

pub mod admin;
pub mod build;
pub mod chaos;
pub mod config;
pub mod invariants;
mod logging;
pub mod node;
pub mod process;

pub use broker_api::{self as api, metrics};
pub use broker_base::types;
#[cfg(feature = "simulation")]
pub use broker_runtime::sim;
pub use broker_runtime::{clock, exec, locks, moments};
pub use broker_storage as storage;

/// Consumer groups and their committed offsets.
pub mod group {
    pub use broker_coordinator::*;
    pub use broker_group::*;
}

/// Record batches, the WAL, and the partitions' logs in it.
pub mod log {
    pub use broker_log::*;
    pub use broker_records::*;
}

/// Cluster metadata: the controller, and the Raft group that runs it.
pub mod meta {
    pub use broker_controller::*;
    pub use broker_meta::*;

    // Released names.
    #[doc(hidden)]
    pub use broker_meta::voter_recovery as youth;
    #[doc(hidden)]
    pub mod told {
        pub use broker_meta::latest::{Latest as Told, Publisher as Teller, channel};
    }
}

/// Listeners and connections.
pub mod net {
    pub use broker_net::*;
    pub use broker_runtime::contain;
}

/// Idempotent producers (KIP-98).
pub mod producer {
    pub use broker_api::producer_ids as ids;
    pub use broker_replication::producers as state;
}

/// ISR replication: its rules, and the actors that run them.
pub mod replica {
    pub use broker_replica::*;
    pub use broker_replication::*;
}

/// Request framing, parsing and dispatch.
pub mod wire {
    pub use broker_api::dispatch;
    pub use broker_net::frame;
    pub use broker_wire::*;
}
