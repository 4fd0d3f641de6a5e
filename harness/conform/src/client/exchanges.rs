//! Recorded requests and responses.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use kafka_protocol::messages::ApiKey;
use serde_json::Value as Json;
use tokio::time::Instant;

use super::To;

/// One request, and its response if there was one.
#[derive(Clone, Debug)]
pub struct Recorded {
    pub api: ApiKey,
    pub version: i16,
    pub request: Json,
    /// Its bytes in hexadecimal if it is malformed.
    pub response: Json,
    /// `None` if the case has used a connection of its own.
    pub route: Option<To>,
    /// Another request was in flight at the same time.
    pub overlaps: bool,
    pub(super) address: String,
    pub(super) sent: Instant,
    pub(super) received: Option<Instant>,
}

impl Recorded {
    pub fn new(
        (api, version): (ApiKey, i16),
        request: Json,
        route: Option<To>,
        address: &str,
    ) -> Self {
        Self {
            api,
            version,
            request,
            response: Json::Null,
            route,
            overlaps: false,
            address: address.to_owned(),
            sent: Instant::now(),
            received: None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Exchanges {
    pub(super) all: RefCell<Vec<Recorded>>,
    pub(super) depend_on_time: Cell<bool>,
}

/// The exchanges of a case, up to the one that shows a problem.
#[derive(Clone, Debug)]
pub struct Evidence {
    pub(super) exchanges: Rc<Exchanges>,
    pub(super) last: usize,
}
