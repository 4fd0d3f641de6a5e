//! Which request between brokers, or which response, a fault holds.

use std::fmt;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::shape::Target;
use crate::wire::Request;

/// The request that is held, or whose response is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeldRequest {
    /// Its type.
    pub request: Request,
    /// Its sender; `None` is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Target>,
    /// The number of a partition that it concerns, in any topic; `None` is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// How many of them pass first.
    #[serde(default)]
    pub skip: u32,
}

impl HeldRequest {
    /// The next request of this type.
    pub fn new(request: Request) -> Self {
        Self {
            request,
            from: None,
            partition: None,
            skip: 0,
        }
    }
}

/// What the response to a follower's Fetch request says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum ResponseClass {
    /// Anything. The responses of other APIs have only this class.
    #[default]
    Any,
    /// It has records.
    Records,
    /// It has no records, no error and no diverging epoch.
    Empty,
    /// It has an error code.
    Error,
    /// It tells the follower to truncate.
    DivergingEpoch,
}

/// The words that follow "response".
impl fmt::Display for ResponseClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Any => "",
            Self::Records => " with records",
            Self::Empty => " without records",
            Self::Error => " with an error",
            Self::DivergingEpoch => " with a diverging epoch",
        })
    }
}

/// A hold as the proxy in the receiver's agent gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Hold {
    /// The type of the request. Its name in JSON tells a hold from the proxy's other faults.
    #[serde(rename = "hold")]
    pub request: Request,
    /// The address of its sender; `None` is any.
    pub sender: Option<Ipv4Addr>,
    /// See [`HeldRequest::partition`].
    pub partition: Option<u32>,
    /// See [`HeldRequest::skip`].
    pub skip: u32,
    /// The response that is held. With `None`, the request is.
    pub response: Option<ResponseClass>,
}

impl Hold {
    /// Describes a hold.
    pub fn new(
        held: &HeldRequest,
        sender: Option<Ipv4Addr>,
        response: Option<ResponseClass>,
    ) -> Self {
        Self {
            request: held.request,
            sender,
            partition: held.partition,
            skip: held.skip,
            response,
        }
    }
}
