//! Faults of the Kafka requests and responses that a broker receives and sends, as data.
//!
//! A Kafka proxy injects them; see [`crate::Cluster::wire`]. Percentages refer to the matching
//! requests that pass while the fault is active.

mod errors;
mod request;

use serde::{Deserialize, Serialize};

pub use self::request::{Request, UnknownRequest};
use crate::client::Client;

/// An error code that the proxy returns in place of the broker's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InjectedError {
    /// The broker is not the leader, coordinator or controller. The request is not forwarded.
    NotLeader,
    /// A timeout error, although the broker handled the request.
    TimedOut,
    /// A not-enough-replicas error, although the broker handled the request.
    TooFewReplicas,
}

impl InjectedError {
    /// Whether the request still reaches the broker.
    pub fn forwards_request(self) -> bool {
        self != Self::NotLeader
    }

    /// Its name in schedules and histories.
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
    /// A request reaches the broker twice on one connection. The client gets one response.
    DuplicateRequest {
        /// The type of request.
        #[serde(default = "produce", skip_serializing_if = "is_produce")]
        request: Request,
        /// The percentage affected.
        percent: u32,
        /// The maximum number of other requests of this type between the two copies.
        behind: u32,
    },
    /// The client's connection is reset immediately, but its request still reaches the broker
    /// later.
    DelayRequest {
        /// The type of request.
        #[serde(default = "produce", skip_serializing_if = "is_produce")]
        request: Request,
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
        #[serde(rename = "lie")]
        error: InjectedError,
    },
    /// Metadata requests get an outdated response.
    StaleMetadata,
    /// Blocks all traffic between one client and the broker.
    OneClient {
        /// The client, among those that have connected to the broker.
        client: Client,
    },
}

fn produce() -> Request {
    Request::Produce
}

fn is_produce(request: &Request) -> bool {
    *request == Request::Produce
}

impl WireFault {
    /// The type of request that it affects, and the percentage; `None` if it affects all types.
    pub fn share(mut self) -> Option<(Request, u32)> {
        if self == Self::StaleMetadata {
            return Some((Request::Metadata, 100));
        }
        let (request, percent) = self.share_mut()?;
        Some((*request, *percent))
    }

    /// The fields behind [`Self::share`], if the fault has them.
    pub(crate) fn share_mut(&mut self) -> Option<(&mut Request, &mut u32)> {
        match self {
            Self::DropResponse {
                request, percent, ..
            }
            | Self::DelayResponse {
                request, percent, ..
            }
            | Self::ErrorCode {
                request, percent, ..
            }
            | Self::DuplicateRequest {
                request, percent, ..
            }
            | Self::DelayRequest {
                request, percent, ..
            } => Some((request, percent)),
            Self::StaleMetadata | Self::OneClient { .. } => None,
        }
    }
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
    /// The number affected, counted when one is withheld or changed rather than selected.
    pub hit: u64,
    /// The client that is cut off, for a `one-client` fault.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<Client>,
}

#[cfg(test)]
#[path = "wire/wire_test.rs"]
mod tests;
