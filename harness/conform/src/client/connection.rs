//! One connection, on which a case decides what is written when. It decodes responses strictly.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt::Display;
use std::rc::Rc;

use bytes::{BufMut as _, Bytes};
use checker_history::conformance::{Defect, Harm, Status};
use harness_kafka::kafka::{Conn, RequestError, name_of};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ResponseHeader};
use kafka_protocol::protocol::Decodable as _;
use serde_json::{Value as Json, json};

use super::exchanges::Recorded;
use super::patience::Patience;
use super::problem::{Outcome, Problem};
use super::response::Response;
use super::trace::Trace;
use super::{THROTTLED, To, definition};

/// So many bytes of a malformed response are recorded.
const BYTES_KEPT: usize = 600;
/// The errors that say nothing about the broker's conformance.
const LACKING_RIGHT: &str = "_AUTHORIZATION_FAILED";

pub struct Connection {
    conn: Conn,
    patience: Patience,
    trace: Rc<RefCell<Trace>>,
    /// How the client has chosen the broker. It is `None` while a case writes its own requests.
    pub(super) route: Option<To>,
    /// That of the next request.
    pub correlation_id: i32,
    pub client_id: Option<&'static str>,
    pub adds_unknown_tags: bool,
}

/// A request whose response has not been read.
pub struct Pending {
    response: Response,
    correlation_id: i32,
    pub frame: Vec<u8>,
}

impl Connection {
    pub(super) fn new(conn: Conn, patience: Patience, trace: Rc<RefCell<Trace>>) -> Self {
        Self {
            conn,
            patience,
            trace,
            route: None,
            correlation_id: 100,
            client_id: Some("harness"),
            adds_unknown_tags: false,
        }
    }

    pub(super) fn is_to(&self, address: &str) -> bool {
        self.conn.address() == address && self.conn.usable()
    }

    /// Encodes a request, and does not write it.
    pub fn prepare(&mut self, api: ApiKey, version: i16, body: &Json) -> Pending {
        let ([request, _], correlation_id) = (definition(api), self.correlation_id);
        self.correlation_id = correlation_id.wrapping_add(1);
        let mut frame = vec![0; 4];
        frame.put_i16(api as i16);
        frame.put_i16(version);
        frame.put_i32(correlation_id);
        frame.put_i16(self.client_id.map_or(-1, |it| it.len() as i16));
        frame.extend(self.client_id.unwrap_or_default().bytes());
        frame.extend(request.is_flexible(version).then_some(0));
        let mut body = Cow::Borrowed(body);
        let least_ms = i64::from(self.patience.request_timeout_ms());
        if body["timeout_ms"].as_i64().is_some_and(|ms| ms < least_ms) {
            body.to_mut()["timeout_ms"] = json!(least_ms);
        }
        let encoded = request.encode_with(version, &body, self.adds_unknown_tags);
        frame.extend(&encoded);
        let length = frame.len() as u32 - 4;
        frame[..4].copy_from_slice(&length.to_be_bytes());

        // Decoded again, it has exactly the fields that were sent.
        let (sent, _) = request.decode(version, &encoded).unwrap_or_default();
        let route = self.route.clone();
        let address = self.conn.address();
        let recorded = Recorded::new((api, version), sent, route, address);
        let response = Response {
            api,
            version,
            trace: self.trace.clone(),
            number: self.trace.borrow().add(recorded),
            path: Vec::new(),
            harm: Harm::WrongResult,
            expired: None,
            value: Json::Null,
        };
        Pending {
            response,
            correlation_id,
            frame,
        }
    }

    /// Writes some bytes of a request.
    pub async fn write(&mut self, request: &Pending, bytes: &[u8]) -> Outcome {
        request
            .within_limit(&self.patience, self.conn.send(bytes))
            .await
    }

    pub async fn send(&mut self, api: ApiKey, version: i16, body: &Json) -> Outcome<Pending> {
        let request = self.prepare(api, version, body);
        self.write(&request, &request.frame).await.map(|()| request)
    }

    /// Reads the next response, which must be that to `request`.
    pub async fn receive(&mut self, request: Pending) -> Outcome<Response> {
        let received = request
            .within_limit(&self.patience, self.conn.receive())
            .await;
        self.trace.borrow().end_wait(request.response.number);
        let frame = received?;
        #[cfg(test)]
        let frame = request.altered(frame);
        request.decode(frame)?.unless_throttled()
    }

    pub async fn exchange(&mut self, api: ApiKey, version: i16, body: &Json) -> Outcome<Response> {
        let request = self.send(api, version, body).await?;
        self.receive(request).await
    }
}

impl Pending {
    async fn within_limit<T>(
        &self,
        patience: &Patience,
        step: impl Future<Output = Result<T, RequestError>>,
    ) -> Outcome<T> {
        let limit = patience.for_response(self.response.api);
        let ended = patience.within(limit, step).await;
        let is_timeout = ended.is_err();
        let (what, is_disconnect) = match ended {
            Ok(Ok(done)) => return Ok(done),
            Ok(Err(RequestError::Protocol { why, .. })) => (why, false),
            Ok(Err(_)) => ("the broker closed the connection".to_owned(), true),
            Err(_) => (format!("no response within {limit}"), false),
        };
        Err(Problem {
            may_be_transient: true,
            is_disconnect,
            is_timeout,
            ..self.response.unreadable(what, "a response")
        })
    }

    #[cfg(test)]
    fn altered(&self, frame: Bytes) -> Bytes {
        let Response { api, version, .. } = self.response;
        let request = self.response.trace.borrow().request(self.response.number);
        match &mut self.response.trace.borrow_mut().alteration {
            Some(alteration) => alteration.apply(api, version, &request, frame),
            None => frame,
        }
    }

    fn decode(self, mut frame: Bytes) -> Outcome<Response> {
        let Self {
            mut response,
            correlation_id,
            ..
        } = self;
        let (trace, number) = (response.trace.clone(), response.number);
        let record = |value: &Json| trace.borrow().complete(number, value.clone());
        record(&hex::encode(&frame[..frame.len().min(BYTES_KEPT)]).into());
        let [_, schema] = definition(response.api);
        let is_api_versions = response.api == ApiKey::ApiVersions;
        let malformed = |why: String| {
            let what = format!("malformed response: {why}");
            let problem = response.unreadable(what, "a response that clients can decode");
            problem.showing(Defect::MalformedResponse)
        };
        if let Some(got) = frame.first_chunk() {
            let got = i32::from_be_bytes(*got);
            if got != correlation_id {
                let what = format!("the next response has the correlation id {got}");
                return Err(response.unreadable(what, correlation_id));
            }
        }
        // A client must be able to read these before it knows the broker's versions (KIP-511).
        let has_tags = schema.is_flexible(response.version) && !is_api_versions;
        ResponseHeader::decode(&mut frame, has_tags.into())
            .map_err(|_| malformed("its header is cut off".to_owned()))?;
        let is_refusal = is_api_versions
            && frame.starts_with(&ResponseError::UnsupportedVersion.code().to_be_bytes());
        let decoded = schema.decode(if is_refusal { 0 } else { response.version }, &frame);
        let (value, trailing) = decoded.map_err(|error| {
            if error.is_over_limit {
                return response.failure(error, "").merely(Status::Skipped);
            }
            // The bytes differ from case to case, although the flaw is the same.
            let flaw = malformed(format!("{} {}", error.field, error.why));
            Problem {
                signature: flaw.signature,
                symptom: flaw.symptom,
                ..malformed(error.to_string())
            }
        })?;
        response.value = value;
        normalise(&mut response.value);
        record(&response.value);
        response.tolerate(response.equal(
            "the number of bytes after the last field is",
            trailing,
            0,
        ));
        // These follow an InitProducerId, which needs the same right.
        let has_its_id = matches!(
            response.api,
            ApiKey::Produce | ApiKey::AddPartitionsToTxn | ApiKey::EndTxn
        );
        match response.error() {
            Some("TRANSACTIONAL_ID_AUTHORIZATION_FAILED") if has_its_id => Ok(response),
            Some(code) if code.ends_with(LACKING_RIGHT) => Err(Problem {
                is_denial: true,
                ..Problem::new(Status::Skipped, format!("this user lacks a right ({code})"))
            }),
            _ => Ok(response),
        }
    }
}

impl Response {
    /// The failure of a request whose response does not come, or cannot be read.
    #[track_caller]
    fn unreadable(&self, what: impl Display, expected: impl Display) -> Problem {
        let problem = self.failure(what, expected).of_failed_request();
        problem.checked_by(json!({"rule": "present"}))
    }

    /// A quota makes Kafka return a Fetch response without any partition (KIP-219).
    fn unless_throttled(self) -> Outcome<Self> {
        let throttle_ms = self.value["throttle_time_ms"].as_u64().unwrap_or(0);
        if throttle_ms == 0 {
            return Ok(self);
        }
        self.trace.borrow_mut().throttle(throttle_ms);
        if self.api != ApiKey::Fetch || !self.each("responses").is_empty() {
            return Ok(self);
        }
        Err(Problem {
            is_throttled: true,
            may_be_transient: true,
            ..Problem::new(Status::Skipped, THROTTLED)
        })
    }
}

/// Names the error codes, and sorts partitions, whose order means nothing.
fn normalise(value: &mut Json) {
    match value {
        Json::Array(elements) => {
            elements.sort_by_key(|it| it["partition_index"].as_i64().or(it["index"].as_i64()));
            elements.iter_mut().for_each(normalise);
        }
        Json::Object(fields) => {
            for (name, field) in fields {
                match field.as_i64().filter(|_| name.ends_with("error_code")) {
                    Some(code) => *field = name_of(code as i16).into(),
                    None => normalise(field),
                }
            }
        }
        _ => {}
    }
}
