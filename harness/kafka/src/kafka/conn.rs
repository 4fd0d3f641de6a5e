//! A connection to one broker: requests and responses, each under a timeout.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::security::{Connector, Failure, Session, Stream};
use broker_rules::controller::image::Endpoint;
use bytes::{Buf, Bytes, BytesMut};
use harness_base::limits::{Limits, RequestTimer};
use harness_base::secrets;
use harness_base::seed::mix;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Request, StrBytes, VersionRange,
};
use nemesis_core::Client;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::CLIENT_ID;
use super::request_error::RequestError;
use super::versions::{ADVERTISED, RandomVersions, USED, VersionLimits, api_name};
use crate::kafka::requests::{Parties, Pending, RequestLog};
use crate::schema::Message;

/// Longer responses are rejected; no legitimate one comes close.
const FRAME_BYTES_MAX: usize = 64 << 20;
const CONNECT: &str = "an attempt to connect";
const API_VERSIONS: i16 = 18;

/// `HOST:PORT`, with or without the brackets of an IPv6 address.
fn endpoint(address: &str) -> Option<Endpoint> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some(Endpoint {
        host: host.to_owned(),
        port: port.parse().ok()?,
    })
}

pub(super) fn api_of<R: Request>() -> &'static str {
    Message::of(R::KEY).map_or("a request", |[request, _]| request.api())
}

fn fill_in_length(frame: &mut [u8]) {
    let length = u32::try_from(frame.len() - 4).expect("our requests are small");
    frame[..4].copy_from_slice(&length.to_be_bytes());
}

/// The error names the field.
pub(super) fn decode_body<R: Request>(
    bytes: &mut Bytes,
    version: i16,
) -> Result<R::Response, String> {
    let Some([_, schema]) = Message::of(R::KEY) else {
        return R::Response::decode(bytes, version).map_err(|it| it.to_string());
    };
    let body = bytes.clone();
    schema
        .check_lengths(version, &body)
        .map_err(|it| it.to_string())?;
    R::Response::decode(bytes, version).map_err(|error| {
        schema
            .decode(version, &body)
            .map_or_else(|it| it.to_string(), |_| error.to_string())
    })
}

/// What the connections of one client have in common.
#[derive(Clone, Default)]
pub struct Dialer {
    /// See [`Conn::in_run`].
    pub limits: Limits,
    /// Names the sender in the log of requests. Unlike a `client.id`, no broker or fault sees that.
    pub client: Option<Client>,
    /// See [`Conn::with_versions`].
    pub versions: Option<RandomVersions>,
}

impl Dialer {
    pub async fn open(&self, address: &str, within: Duration) -> Result<Conn, RequestError> {
        let mut conn = Conn::in_run(address, None, within, &self.limits).await?;
        conn.client = self.client;
        conn.with_versions(self.versions.as_ref(), within).await
    }
}

pub struct Conn {
    stream: Box<dyn Stream>,
    session: Option<Session>,
    address: String,
    correlation: i32,
    client_id: StrBytes,
    offered: BTreeMap<i16, VersionRange>,
    /// With the number from which this connection's versions follow.
    random_versions: Option<(RandomVersions, u64)>,
    /// Set after a failure in mid-request: the next response may belong to an earlier request.
    broken: bool,
    /// The throttle time of the last response to CreateTopics or DeleteTopics.
    pub(super) throttle_time: Duration,
    timer: RequestTimer,
    /// The workload's client that uses it, for the log of requests.
    client: Option<Client>,
}

impl Conn {
    /// Connects, and requests the broker's API versions.
    pub async fn open(address: &str, within: Duration) -> Result<Conn, RequestError> {
        Self::secured(address, None, within).await
    }

    /// Like [`Conn::open`], with TLS and SASL if there is a connector.
    pub async fn secured(
        address: &str,
        connector: Option<&Connector>,
        within: Duration,
    ) -> Result<Conn, RequestError> {
        Self::in_run(address, connector, within, &Limits::default()).await
    }

    /// Like [`Conn::secured`], for a run. Its `limits` lengthen the timeout of each request, and
    /// learn of a request that the harness cannot encode.
    pub async fn in_run(
        address: &str,
        connector: Option<&Connector>,
        within: Duration,
        limits: &Limits,
    ) -> Result<Conn, RequestError> {
        let mut timer = limits.request_timer();
        let unreachable = |why: String| RequestError::Unreachable {
            address: address.to_owned(),
            why,
        };
        let endpoint = endpoint(address)
            .ok_or_else(|| unreachable("the address is not HOST:PORT".to_owned()))?;
        // The lookup of a name and TCP's handshake can be slow while all responses are quick.
        let connecting = broker_runtime::net::connect(&endpoint, Duration::MAX);
        let short = limits.probe_timeout(within);
        let connected = timer.await_response(CONNECT, address, short, connecting);
        let connected = connected.await.map_err(|waited| {
            let (host, port) = (&endpoint.host, endpoint.port);
            unreachable(format!("{host}:{port}: no connection within {waited:?}"))
        })?;
        let stream = Box::new(connected.map_err(|e| unreachable(e.to_string()))?);
        let (stream, session, offered): (Box<dyn Stream>, _, _) = match connector {
            Some(connector) => {
                let within = limits.current_timeout(within);
                let secured = connector
                    .secure(stream, (&endpoint.host, endpoint.port), within)
                    .await;
                let secured = secured.map_err(|why| RequestError::of(why, address, within))?;
                (secured.stream, secured.session, Some(secured.offered))
            }
            None => (stream, None, None),
        };
        let mut conn = Conn {
            stream,
            session,
            address: address.to_owned(),
            correlation: 0,
            client_id: StrBytes::from_static_str(CLIENT_ID),
            offered: BTreeMap::new(),
            random_versions: None,
            broken: false,
            throttle_time: Duration::ZERO,
            timer,
            client: None,
        };
        // Apache Kafka disconnects on a second ApiVersions request before authentication.
        let mut response = match offered {
            Some(response) => response,
            None => conn.first_api_versions(within).await?,
        };
        VersionLimits::apply(&mut response);
        for api in response.api_keys {
            let range = VersionRange {
                min: api.min_version,
                max: api.max_version,
            };
            ADVERTISED.add(api.api_key, range.min..=range.max);
            // Some brokers list an API that they lack with the versions -1 to -1.
            if range.max >= range.min.max(0) {
                conn.offered.insert(api.api_key, range);
            }
        }
        Ok(conn)
    }

    /// Every release of Kafka knows version 0. But today's clients begin with 3, so a young broker
    /// may never have been sent another.
    async fn first_api_versions(
        &mut self,
        within: Duration,
    ) -> Result<ApiVersionsResponse, RequestError> {
        match self.api_versions(0, within).await {
            Err(error @ RequestError::Malformed { .. }) => {
                self.broken = false;
                self.api_versions(3, within).await.or(Err(error))
            }
            response => response,
        }
    }

    /// After a malformed response, gives up the versions of `R` from this one on. Returns whether
    /// an older one is left.
    pub(super) fn falls_back<R: Request>(&mut self, version: i16) -> bool {
        let older = self
            .offered
            .get_mut(&R::KEY)
            .filter(|it| it.min.max(R::VERSIONS.min) < version);
        self.broken = older.map(|it| it.max = version - 1).is_none();
        !self.broken
    }

    /// The versions of an API that the broker advertises.
    pub fn advertised(&self, key: i16) -> Option<RangeInclusive<i16>> {
        self.offered.get(&key).map(|it| it.min..=it.max)
    }

    /// Makes [`Conn::version_within`] draw, and repeats ApiVersions in a drawn version.
    pub async fn with_versions(
        mut self,
        versions: Option<&RandomVersions>,
        within: Duration,
    ) -> Result<Conn, RequestError> {
        self.random_versions = versions.map(|it| (it.clone(), it.draw()));
        if versions.is_some()
            && let Ok(version @ 1..) = self.version_up_to::<ApiVersionsRequest>(4)
        {
            self.api_versions(version, within).await?;
        }
        Ok(self)
    }

    pub(super) async fn api_versions(
        &mut self,
        version: i16,
        within: Duration,
    ) -> Result<ApiVersionsResponse, RequestError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(CLIENT_ID.into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        self.request(&request, version, within).await
    }

    /// The broker's address as it was given.
    pub fn address(&self) -> &str {
        &self.address
    }

    pub fn usable(&self) -> bool {
        !self.broken && !self.session.as_ref().is_some_and(Session::is_due)
    }

    /// The newest version of `R` that both sides support, at most `up_to`.
    pub fn version_of<R: Request>(&self, up_to: i16) -> Result<i16, RequestError> {
        let ours = VersionRange {
            min: R::VERSIONS.min,
            max: R::VERSIONS.max.min(up_to),
        };
        self.offered
            .get(&R::KEY)
            .map(|theirs| ours.intersect(theirs))
            .filter(|both| !both.is_empty())
            .map(|both| both.max)
            .ok_or_else(|| self.unsupported::<R>(up_to))
    }

    pub(super) fn unsupported<R: Request>(&self, wanted: i16) -> RequestError {
        RequestError::Unsupported {
            address: self.address.clone(),
            key: R::KEY,
            wanted,
        }
    }

    /// Like [`Conn::version_of`] the `usual` one, but with random versions, any of `possible` that
    /// the broker advertises. It stays the same for this connection. A broker that has only
    /// older versions gets its newest, so the caller must check which fields that one has.
    pub fn version_within<R: Request>(
        &self,
        possible: RangeInclusive<i16>,
        usual: i16,
    ) -> Result<i16, RequestError> {
        let Some((_, seed)) = self.random_versions else {
            return self.version_of::<R>(usual);
        };
        let newest = self.version_of::<R>(*possible.end())?;
        let oldest = self.offered[&R::KEY]
            .min
            .max(R::VERSIONS.min)
            .max(*possible.start());
        let count = u64::from(newest.abs_diff(oldest.min(newest))) + 1;
        Ok(newest - (mix(seed ^ u64::from(R::KEY.unsigned_abs())) % count) as i16)
    }

    /// The same for a request that means the same in every version up to the usual one.
    pub(crate) fn version_up_to<R: Request>(&self, usual: i16) -> Result<i16, RequestError> {
        self.version_within::<R>(0..=usual, usual)
    }

    /// Sends a request and waits for the response. After an error the connection is no longer
    /// [`Conn::usable`].
    pub async fn request<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, RequestError> {
        self.request_as(api_of::<R>(), request, version, within)
            .await
    }

    /// Like [`Conn::request`], but errors and the measured response times call the request `what`.
    pub async fn request_as<R: Request>(
        &mut self,
        what: &'static str,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<R::Response, RequestError> {
        if self.broken {
            return Err(self.broke("an earlier request on it failed".to_owned()));
        }
        self.broken = true;
        self.correlation = self.correlation.wrapping_add(1);
        let (frame, logged) = self.frame(request, version)?;
        let response = self.round_trip(what, &frame, within).await?;
        let response = self.decode::<R>(response, version, self.correlation, logged)?;
        self.broken = false;
        Ok(response)
    }

    pub fn set_client_id(&mut self, id: String) {
        self.client_id = StrBytes::from_string(id);
    }

    /// Sends a request that gets no response (Produce with `acks=0`).
    pub async fn send_oneway<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        within: Duration,
    ) -> Result<(), RequestError> {
        self.broken = true;
        self.correlation = self.correlation.wrapping_add(1);
        let (frame, _logged) = self.frame(request, version)?;
        let sent = timeout(within, self.send(&frame)).await;
        sent.map_err(|_| self.timed_out(api_of::<R>(), within))??;
        self.broken = false;
        Ok(())
    }

    /// Pipelines requests and waits for their responses, which must arrive in order. The result
    /// ends at the first error.
    pub async fn request_all<R: Request>(
        &mut self,
        what: &'static str,
        requests: &[R],
        version: i16,
        within: Duration,
    ) -> Vec<Result<R::Response, RequestError>> {
        let mut responses = Vec::with_capacity(requests.len());
        if self.broken {
            responses.push(Err(self.broke("an earlier request on it failed".to_owned())));
            return responses;
        }
        self.broken = true;
        let first = self.correlation.wrapping_add(1);
        let mut timer = self.timer.clone();
        let address = self.address.clone();
        let pipeline = async {
            let mut pending = VecDeque::new();
            for request in requests {
                self.correlation = self.correlation.wrapping_add(1);
                let (frame, logged) = self.frame(request, version)?;
                pending.push_back(logged);
                self.send(&frame).await?;
            }
            for (_, correlation) in requests.iter().zip(first..) {
                let response = self.receive().await?;
                let logged = pending.pop_front().flatten();
                let decoded = self.decode::<R>(response, version, correlation, logged)?;
                responses.push(Ok(decoded));
            }
            Ok(())
        };
        let outcome = timer.await_response(what, &address, within, pipeline).await;
        self.timer = timer;
        match outcome {
            Ok(Ok(())) => self.broken = false,
            Ok(Err(error)) => responses.push(Err(error)),
            Err(waited) => responses.push(Err(self.timed_out(what, waited))),
        }
        responses
    }

    /// Sends an encoded body, and returns that of the response. The request is not logged, and its
    /// version does not count as tested.
    pub(super) async fn exchange_bodies(
        &mut self,
        api: ApiKey,
        version: i16,
        body: &[u8],
        within: Duration,
    ) -> Result<Bytes, RequestError> {
        self.broken = true;
        self.correlation = self.correlation.wrapping_add(1);
        let mut frame =
            self.begin_frame(api as i16, version, api.request_header_version(version))?;
        frame.extend_from_slice(body);
        fill_in_length(&mut frame);
        let mut response = self.round_trip("an inspection", &frame, within).await?;
        let header_version = api.response_header_version(version);
        self.strip_header(&mut response, header_version, self.correlation)?;
        self.broken = false;
        Ok(response)
    }

    /// A frame with room for its length, and with the header of the current request.
    fn begin_frame(
        &self,
        key: i16,
        version: i16,
        header_version: i16,
    ) -> Result<BytesMut, RequestError> {
        let mut frame = BytesMut::from(&[0_u8; 4][..]);
        let header = RequestHeader::default()
            .with_request_api_key(key)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(self.client_id.clone()));
        let encoded = header.encode(&mut frame, header_version);
        encoded.map_err(|error| self.unencodable(key, version, &error))?;
        Ok(frame)
    }

    /// Also returns the request's entry in the log of requests, if it gets one.
    fn frame<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<(BytesMut, Option<Pending>), RequestError> {
        USED.add(R::KEY, version..=version);
        let mut frame = self.begin_frame(R::KEY, version, R::header_version(version))?;
        let body_at = frame.len();
        let encoded = request.encode(&mut frame, version);
        encoded.map_err(|error| self.unencodable(R::KEY, version, &error))?;
        if let Some([schema, _]) = Message::of(R::KEY) {
            schema.note_values(version, &frame[body_at..]);
        }
        fill_in_length(&mut frame);
        let logged = self.log(R::KEY, version, &frame[body_at..]);
        Ok((frame, logged))
    }

    fn log(&self, key: i16, version: i16, body: &[u8]) -> Option<Pending> {
        let log = RequestLog::current()?;
        let name = self.client.map(|client| client.to_string());
        let parties = Parties {
            client: name.as_deref().unwrap_or(CLIENT_ID),
            address: &self.address,
        };
        log.request(parties, key, version, body)
    }

    async fn round_trip(
        &mut self,
        what: &'static str,
        frame: &[u8],
        within: Duration,
    ) -> Result<Bytes, RequestError> {
        let mut timer = self.timer.clone();
        let address = self.address.clone();
        let response = async {
            self.send(frame).await?;
            self.receive().await
        };
        let outcome = timer.await_response(what, &address, within, response).await;
        self.timer = timer;
        outcome.map_err(|waited| self.timed_out(what, waited))?
    }

    /// Writes bytes as they are, without a timeout.
    pub async fn send(&mut self, frame: &[u8]) -> Result<(), RequestError> {
        let sent = self.stream.write_all(frame).await;
        sent.map_err(|e| self.broke(e.to_string()))?;
        let flushed = self.stream.flush().await;
        flushed.map_err(|e| self.broke(e.to_string()))
    }

    /// Reads one response without its length, and without a timeout.
    pub async fn receive(&mut self) -> Result<Bytes, RequestError> {
        let broke = |e: std::io::Error| RequestError::Broken {
            address: self.address.clone(),
            why: e.to_string(),
        };
        let length = self.stream.read_u32().await.map_err(broke)?;
        if let Some(failure) = Failure::of_length(length) {
            return Err(RequestError::of(failure, &self.address, Duration::ZERO));
        }
        let length = length as usize;
        if length > FRAME_BYTES_MAX {
            let start = (length as u32).to_be_bytes();
            return Err(self.protocol(
                match start.iter().all(|it| it.is_ascii_graphic() || *it == b' ') {
                    true => format!(
                        "its response begins with `{}`; is this a Kafka port?",
                        start.escape_ascii()
                    ),
                    false => format!("it announced a response of {length} bytes"),
                },
            ));
        }
        let mut response = vec![0; length];
        self.stream.read_exact(&mut response).await.map_err(broke)?;
        Ok(Bytes::from(response))
    }

    fn decode<R: Request>(
        &self,
        mut bytes: Bytes,
        version: i16,
        correlation: i32,
        logged: Option<Pending>,
    ) -> Result<R::Response, RequestError> {
        // ApiVersions responses always have header version 0, so that any client can read them.
        let header_version = if R::KEY == API_VERSIONS {
            0
        } else {
            R::Response::header_version(version)
        };
        self.strip_header(&mut bytes, header_version, correlation)?;
        if let Some(logged) = logged {
            logged.response(&bytes);
        }
        let response = decode_body::<R>(&mut bytes, version).map_err(|why| {
            let error = self.malformed(format!("{} v{version}: {why}", api_name(R::KEY)));
            if let Some((versions, _)) = &self.random_versions {
                (versions.on_malformed)(error.to_string());
            }
            error
        })?;
        if bytes.has_remaining() {
            // Some brokers send a trailing byte, which must not keep them from being tested.
            let (left, address) = (bytes.remaining(), &self.address);
            tracing::debug!(
                "broker {address}: {left} trailing bytes in a response to API {}",
                R::KEY
            );
        }
        Ok(response)
    }

    fn strip_header(
        &self,
        response: &mut Bytes,
        header_version: i16,
        correlation: i32,
    ) -> Result<(), RequestError> {
        let header = ResponseHeader::decode(response, header_version)
            .map_err(|e| self.malformed(format!("header: {e}")))?;
        if header.correlation_id != correlation {
            let (got, want) = (header.correlation_id, correlation);
            return Err(self.protocol(format!(
                "correlation id {got} in the response to request {want}"
            )));
        }
        Ok(())
    }

    fn timed_out(&self, what: &'static str, within: Duration) -> RequestError {
        RequestError::of(Failure::Silent(what), &self.address, within)
    }

    /// The error for a response to `what` that carries the error `code`.
    pub(super) fn refused(
        &self,
        what: &'static str,
        code: i16,
        message: Option<StrBytes>,
    ) -> RequestError {
        RequestError::Refused {
            address: self.address.clone(),
            what,
            code: super::name_of(code),
            // A broker may quote one of its settings.
            message: secrets::hidden(&message.unwrap_or_default()),
        }
    }

    fn unencodable(&self, key: i16, version: i16, why: &anyhow::Error) -> RequestError {
        let error = RequestError::Unencodable {
            api: api_name(key),
            version,
            why: why.to_string(),
        };
        self.timer.limits().note_own_failure(error.to_string());
        error
    }

    fn protocol(&self, why: String) -> RequestError {
        RequestError::Protocol {
            address: self.address.clone(),
            why,
        }
    }

    pub(super) fn malformed(&self, why: String) -> RequestError {
        RequestError::Malformed {
            address: self.address.clone(),
            why,
        }
    }

    fn broke(&self, why: String) -> RequestError {
        RequestError::of(Failure::Broken(why), &self.address, Duration::ZERO)
    }
}
