//! Faults of the Kafka requests and responses between clients and a broker, as data.
//!
//! A Kafka proxy injects them; see [`crate::Cluster::wire`]. Percentages refer to the matching
//! requests that pass while the fault is active.

use rand::Rng;
use serde::{Deserialize, Serialize};

use crate::clients::Client;

/// The type of request that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Produce requests.
    Produce,
    /// Fetch requests.
    Fetch,
}

impl Request {
    /// Prefers produce requests, because they have side effects.
    pub(crate) fn draw(rng: &mut impl Rng) -> Self {
        match rng.random_ratio(3, 4) {
            true => Self::Produce,
            false => Self::Fetch,
        }
    }

    /// Its name in schedules and histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Fetch => "fetch",
        }
    }
}

/// An error code that the proxy returns in place of the broker's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InjectedError {
    /// A not-leader error. The request is not forwarded.
    NotLeader,
    /// A timeout error, although the broker handled the request.
    TimedOut,
    /// A not-enough-replicas error, although the broker handled the request.
    TooFewReplicas,
}

impl InjectedError {
    /// Whether the request still reaches the broker.
    #[must_use]
    pub fn forwards_request(self) -> bool {
        self != Self::NotLeader
    }

    /// Its name in schedules and histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NotLeader => "not-leader",
            Self::TimedOut => "timed-out",
            Self::TooFewReplicas => "too-few-replicas",
        }
    }
}

/// A fault of requests or responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "wire", rename_all = "kebab-case")]
pub enum WireFault {
    /// The broker handles the request, but its response and all later ones are dropped. Then the
    /// connection is reset.
    DropResponse {
        /// The type of request.
        request: Request,
        /// The percentage affected.
        percent: u32,
        /// The time until the reset, in milliseconds. In-flight requests still reach the broker.
        #[serde(rename = "linger-ms")]
        linger_ms: u32,
    },
    /// The broker handles the request, but its response and those behind it are delayed.
    DelayResponse {
        /// The type of request.
        request: Request,
        /// The percentage affected.
        percent: u32,
        /// The delay, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
    },
    /// A produce request reaches the broker twice on one connection. The client gets one response.
    DuplicateRequest {
        /// The percentage affected.
        percent: u32,
        /// The maximum number of other produce requests between the two copies.
        behind: u32,
    },
    /// The client's connection is reset immediately, but its produce request still reaches the
    /// broker later.
    DelayRequest {
        /// The percentage affected.
        percent: u32,
        /// The delay, in milliseconds.
        #[serde(rename = "delay-ms")]
        delay_ms: u32,
    },
    /// Some requests get an error response, for one partition or for all.
    ErrorCode {
        /// The type of request.
        request: Request,
        /// The percentage affected.
        percent: u32,
        /// The partition number, in any topic. `None` means all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        partition: Option<u32>,
        /// The error to return.
        lie: InjectedError,
    },
    /// Metadata requests get an outdated response.
    StaleMetadata,
    /// Blocks all traffic between one client and the broker.
    OneClient {
        /// The client, among those that have connected to the broker.
        client: Client,
    },
}

/// A command to the Kafka proxy in front of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WireCommand {
    /// Activates a fault.
    Begin {
        /// Identifies the fault, so that it can be ended separately.
        tag: String,
        /// The fault.
        fault: WireFault,
    },
    /// Deactivates a fault.
    End {
        /// The fault's tag.
        tag: String,
    },
    /// Only reports the active faults.
    Status,
}

/// The counters of one active wire fault at one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct WireStatus {
    /// The fault's tag.
    pub tag: String,
    /// The number of matching requests or responses.
    pub seen: u64,
    /// The number affected, counted on completion rather than on selection.
    pub hit: u64,
    /// The client that is cut off, for a `one-client` fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Client>,
}

impl InjectedError {
    #[doc(hidden)]
    #[deprecated = "renamed to `forwards_request`"]
    #[must_use]
    pub fn is_told_after(self) -> bool {
        self.forwards_request()
    }
}

#[doc(hidden)]
#[deprecated = "renamed to `InjectedError`"]
pub use InjectedError as Lie;
#[doc(hidden)]
#[deprecated = "renamed to `WireCommand`"]
pub use WireCommand as WireOrder;
