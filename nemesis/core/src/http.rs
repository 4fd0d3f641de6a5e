//! Faults of single HTTP requests to a supporting service, such as an object store.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::agent::pattern::matches;

/// The methods that a fault may select.
pub const METHODS: [&str; 7] = ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH", "OPTIONS"];

/// The requests that a fault affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HttpRequests {
    /// One of [`METHODS`]; `None` is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The whole path without its query, in which `*` is any text; `None` is any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// The share of those requests.
    pub percent: u32,
}

impl HttpRequests {
    /// This share of all requests.
    pub fn new(percent: u32) -> Self {
        Self {
            method: None,
            path: None,
            percent,
        }
    }

    /// Whether a request has the method and the path.
    pub fn include(&self, method: &str, path: &str) -> bool {
        self.method.as_ref().is_none_or(|it| it == method)
            && self.path.as_ref().is_none_or(|it| matches(it, path))
    }

    pub(crate) fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        let (method, path) = (self.method.as_deref(), self.path.as_deref());
        if !(1..=100).contains(&self.percent) {
            Some(("percent", "`percent` is from 1 to 100"))
        } else if method.is_some_and(|it| !METHODS.contains(&it)) {
            Some((
                "method",
                "`method` is GET, HEAD, PUT, POST, DELETE, PATCH or OPTIONS",
            ))
        } else if path.is_some_and(|it| !it.starts_with(['/', '*']) || it.contains('?')) {
            Some((
                "path",
                "`path` begins with / or *, and has no query: \"/bucket/*.log\"",
            ))
        } else {
            None
        }
    }
}

/// `PUT /bucket/*`, or `HTTP` for any request.
impl fmt::Display for HttpRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.method.as_deref().unwrap_or("HTTP"))?;
        self.path.iter().try_for_each(|it| write!(f, " {it}"))
    }
}

/// What happens to an affected request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "effect",
    rename_all = "kebab-case",
    rename_all_fields = "kebab-case"
)]
#[non_exhaustive]
pub enum HttpEffect {
    /// It gets this status, and does not reach the service.
    Error {
        /// Such as 503.
        status: u32,
    },
    /// It takes effect, and its connection is closed instead of a response.
    DropResponse,
    /// Its connection is closed, and it reaches the service after its retry.
    DelayRequest {
        /// The time from the retry's response.
        delay_ms: u32,
    },
    /// Its body, or else that of its response, stops part-way for a time.
    SlowBody {
        /// That time.
        delay_ms: u32,
    },
    /// That body ends part-way, with its connection.
    CutBody,
}

/// A fault as the proxy in a service's agent gets it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HttpFault {
    /// Which requests.
    pub requests: HttpRequests,
    /// What happens to them.
    #[serde(flatten)]
    pub effect: HttpEffect,
}

impl HttpFault {
    /// Describes a fault.
    pub fn new(requests: HttpRequests, effect: HttpEffect) -> Self {
        Self { requests, effect }
    }
}
