//! Adds the requests of one connection through a proxy to the log of requests.

use std::collections::VecDeque;
use std::sync::{Mutex, OnceLock};

use checker_history::requests::Interference;
use harness_base::threads::lock;
use kafka_protocol::messages::ApiKey;

use super::frame::RequestHead;
use crate::kafka::CLIENT_ID;
use crate::kafka::requests::{Parties, Pending, RequestLog};

/// Beyond this number, the oldest request is logged as one without a response.
const PENDING_MAX: usize = 1_024;

/// The default logs nothing.
#[derive(Default)]
pub(super) struct Tap {
    /// The broker's address.
    address: Option<String>,
    /// The harness's own client logs its requests itself, and knows its name.
    is_of_own_client: OnceLock<bool>,
    pending: Mutex<VecDeque<(RequestHead, Pending)>>,
}

impl Tap {
    pub fn to(address: Option<String>) -> Self {
        Self {
            address,
            ..Self::default()
        }
    }

    pub fn request(&self, frame: &[u8], interference: Option<Interference>, has_response: bool) {
        let Some((head, mut logged)) = self.begin(frame, interference) else {
            return;
        };
        logged.interference = interference;
        if has_response {
            let mut pending = lock(&self.pending);
            if pending.len() == PENDING_MAX {
                pending.pop_front();
            }
            pending.push_back((head, logged));
        }
    }

    fn begin(
        &self,
        frame: &[u8],
        interference: Option<Interference>,
    ) -> Option<(RequestHead, Pending)> {
        let address = self.address.as_deref()?;
        let head = RequestHead::of(frame)?;
        let client = head.client_id(frame).unwrap_or_default();
        // librdkafka may have the same client id, but begins with a newer version.
        let is_own_greeting = || {
            let is_first = head.api() == Some(ApiKey::ApiVersions) && head.correlation == 1;
            is_first && head.version == 0 && client == CLIENT_ID
        };
        if *self.is_of_own_client.get_or_init(is_own_greeting) && interference.is_none() {
            return None;
        }
        let body = head.body_at(frame).and_then(|start| frame.get(start..));
        let parties = Parties { client, address };
        let log = RequestLog::current()?;
        let logged = log.request(parties, head.key, head.version, body.unwrap_or_default())?;
        Some((head, logged))
    }

    /// Logs a response that the client gets.
    pub fn response(&self, frame: &[u8]) {
        if let Some((logged, body)) = self.take(frame) {
            logged.response(body);
        }
    }

    /// Logs a response that the client does not get.
    pub fn lost_response(&self, frame: &[u8]) {
        if let Some((mut logged, body)) = self.take(frame) {
            logged
                .interference
                .get_or_insert(Interference::DroppedResponse);
            logged.response(body);
        }
    }

    /// The request to which this is the response, and the body of the response.
    fn take<'a>(&self, frame: &'a [u8]) -> Option<(Pending, &'a [u8])> {
        let correlation = i32::from_be_bytes(*frame.first_chunk()?);
        let mut pending = lock(&self.pending);
        let mut heads = pending.iter().map(|(head, _)| head);
        let position = heads.position(|head| head.correlation == correlation)?;
        let (head, logged) = pending.remove(position)?;
        let body = head.response_header_len().and_then(|at| frame.get(at..));
        Some((logged, body.unwrap_or_default()))
    }
}
