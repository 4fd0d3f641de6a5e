//! The log of the requests that the harness's own client sends, and that the proxies forward.
//!
//! Connections and proxies outlive the runs of a hunt, and several runs may share them. So they do
//! not own a log, but write to the current one: that of the process, or of a simulation's thread.

mod excerpt;
mod names;
mod summary;

use std::cell::RefCell;
use std::sync::{Arc, Mutex, Weak};

use checker_history::requests::{Fields, Interference, Omitted, Request, Requests};
use harness_base::threads::lock;
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

use crate::kafka::CLIENT_ID;
use crate::schema::Message;
use excerpt::Excerpt;
use names::Names;
use summary::{Partition, Summary};

/// The most lines of each kind. They have separate limits, so that a flood of fetches or errors
/// displaces nothing else.
const FETCHES_MAX: usize = 20_000;
const FAILURES_MAX: usize = 20_000;
const OTHERS_MAX: usize = 40_000;

/// The timestamps with which ListOffsets asks for the ends of a log.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

static OF_PROCESS: Mutex<Weak<RequestLog>> = Mutex::new(Weak::new());

thread_local! {
    static OF_SIMULATION: RefCell<Weak<RequestLog>> = const { RefCell::new(Weak::new()) };
}

/// It is the current log until it is dropped.
#[derive(Default)]
pub struct RequestLog(Mutex<State>);

struct State {
    fetches: Excerpt<Line>,
    failures: Excerpt<Line>,
    others: Excerpt<Line>,
    omitted: Omitted,
    names: Names,
}

/// A request whose times and broker are not yet in the terms of a run.
struct Line {
    sent: Instant,
    responded: Option<Instant>,
    address: Arc<str>,
    request: Request,
}

#[derive(Clone, Copy)]
pub(crate) struct Parties<'a> {
    pub client: &'a str,
    /// The broker's `HOST:PORT`.
    pub address: &'a str,
}

/// A request that has been sent. It is logged when it is dropped, with a response or without.
pub(crate) struct Pending {
    log: Weak<RequestLog>,
    sent: Instant,
    client: String,
    address: Arc<str>,
    api: ApiKey,
    version: i16,
    /// The definition of the response.
    schema: &'static Message,
    request: Summary,
    response: Option<(Instant, Summary)>,
    pub interference: Option<Interference>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            fetches: Excerpt::of_at_most(FETCHES_MAX),
            failures: Excerpt::of_at_most(FAILURES_MAX),
            others: Excerpt::of_at_most(OTHERS_MAX),
            omitted: Omitted::default(),
            names: Names::default(),
        }
    }
}

impl RequestLog {
    /// The log of all real connections of this process. It is begun unless another run has one.
    pub fn of_process() -> Arc<Self> {
        let mut current = lock(&OF_PROCESS);
        let log = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&log);
        log
    }

    /// Begins a log for the next simulation on this thread.
    pub fn of_simulation() -> Arc<Self> {
        let log = Arc::default();
        OF_SIMULATION.set(Arc::downgrade(&log));
        log
    }

    pub fn current() -> Option<Arc<Self>> {
        match broker_runtime::sim::world::current() {
            Some(_) => OF_SIMULATION.with_borrow(Weak::upgrade),
            None => lock(&OF_PROCESS).upgrade(),
        }
    }

    /// Begins the entry of a request. There is none if the request is only counted.
    pub(crate) fn request(
        self: &Arc<Self>,
        parties: Parties<'_>,
        key: i16,
        version: i16,
        body: &[u8],
    ) -> Option<Pending> {
        let api = ApiKey::try_from(key).ok();
        if api.is_some_and(is_handshake) {
            lock(&self.0).omitted.routine += 1;
            return None;
        }
        let decoded = api.zip(Message::of(key)).and_then(|(api, schemas)| {
            let [request, response] = schemas;
            Some((api, response, Summary::of(request, version, body)?))
        });
        let Some((api, schema, request)) = decoded else {
            lock(&self.0).omitted.undecodable += 1;
            return None;
        };
        if api == ApiKey::ListOffsets && parties.client == CLIENT_ID && asks_for_ends(&request) {
            // The history has these samples.
            lock(&self.0).omitted.routine += 1;
            return None;
        }
        Some(Pending {
            log: Arc::downgrade(self),
            sent: Instant::now(),
            client: summary::name(parties.client.as_bytes()),
            address: parties.address.into(),
            api,
            version,
            schema,
            request,
            response: None,
            interference: None,
        })
    }

    /// The requests that were sent since `origin`, from which their times count. `node_at` names
    /// the broker at an address, and `node_with_id` the broker that has an id in Kafka's responses.
    pub fn since(
        &self,
        origin: Instant,
        node_at: impl Fn(&str) -> Option<i32>,
        node_with_id: impl Fn(i32) -> Option<i32>,
    ) -> Requests {
        let state = lock(&self.0);
        let kinds = [&state.others, &state.failures, &state.fetches];
        let nanoseconds = |time: Instant| (time - origin).as_nanos() as i64;
        let exported = |line: &Line| {
            let advertised = || node_with_id(state.names.broker_at(&line.address)?);
            let mut request = line.request.clone();
            request.time = nanoseconds(line.sent);
            request.responded = line.responded.map(nanoseconds);
            request.broker = node_at(&line.address).or_else(advertised).map(i64::from);
            request
        };
        let lines = kinds.into_iter().flat_map(Excerpt::iter);
        let mut all = Requests::default();
        all.lines = Vec::from_iter(lines.filter(|line| line.sent >= origin).map(exported));
        all.lines.sort_by_cached_key(|line| line.time);
        all.omitted = state.omitted.clone();
        all.omitted.dropped = kinds.into_iter().map(Excerpt::dropped).sum();
        all
    }
}

/// SASL's messages hold credentials, and are never looked at.
fn is_handshake(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
    )
}

fn asks_for_ends(request: &Summary) -> bool {
    let is_end = |one: &Partition| matches!(one.fields.timestamp, Some(LATEST | EARLIEST));
    request.partitions.iter().all(is_end)
}

impl Pending {
    /// Completes the entry with the body of the response.
    pub fn response(mut self, body: &[u8]) {
        let Some(log) = self.log.upgrade() else {
            return;
        };
        let summary = match self.api {
            ApiKey::Metadata => {
                let learnt = lock(&log.0).names.learn(self.schema, self.version, body);
                learnt.map(|()| Summary::default())
            }
            _ => Summary::of(self.schema, self.version, body),
        };
        if summary.is_none() {
            lock(&log.0).omitted.undecodable += 1;
        }
        self.response = Some((Instant::now(), summary.unwrap_or_default()));
    }

    /// Whether a line with this response would say nothing new.
    fn is_routine(&self, response: Option<&Fields>) -> bool {
        let error = response.and_then(|fields| fields.error.as_deref());
        let has_succeeded = response.is_some() && error.is_none();
        match self.api {
            ApiKey::Metadata | ApiKey::DescribeQuorum | ApiKey::DescribeCluster => true,
            _ if self.interference.is_some() => false,
            ApiKey::Heartbeat | ApiKey::ConsumerGroupHeartbeat => has_succeeded,
            ApiKey::Fetch => has_succeeded && response.is_some_and(|it| it.offset.is_none()),
            // The sampler asks every broker, and not only the leader.
            ApiKey::ListOffsets => {
                self.client == CLIENT_ID && error == Some("NOT_LEADER_OR_FOLLOWER")
            }
            _ => false,
        }
    }

    /// Each partition that the request or the response names, with the fields of both. In a fetch
    /// session, either may name a partition that the other omits.
    fn parts(&self) -> Vec<(Option<&Partition>, &Fields, Option<&Fields>)> {
        let request = &self.request;
        let response = self.response.as_ref().map(|(_, summary)| summary);
        let mut parts = Vec::new();
        for asked in &request.partitions {
            let answer = response.map(|summary| summary.fields_of(asked));
            parts.push((Some(asked), &asked.fields, answer));
        }
        for told in response.iter().flat_map(|summary| &summary.partitions) {
            if request.partition(told).is_none() {
                parts.push((Some(told), &request.whole, Some(&told.fields)));
            }
        }
        if parts.is_empty() {
            let answer = response.map(|summary| &summary.whole);
            parts.push((None, &request.whole, answer));
        }
        parts
    }

    fn line(&self, key: Option<String>, asked: &Fields, answer: Option<&Fields>) -> Line {
        let mut request = Request::default();
        request.client.clone_from(&self.client);
        request.api = self.schema.api().to_owned();
        request.version = self.version;
        request.key = key;
        request.group.clone_from(&self.request.group);
        (request.transactional_id).clone_from(&self.request.transactional_id);
        request.interference = self.interference;
        request.request = asked.clone();
        request.response = answer.cloned().unwrap_or_default();
        Line {
            sent: self.sent,
            responded: self.response.as_ref().map(|(time, _)| *time),
            address: self.address.clone(),
            request,
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(log) = self.log.upgrade() else {
            return;
        };
        let mut parts = self.parts();
        parts.retain(|(_, _, answer)| !self.is_routine(*answer));
        let mut state = lock(&log.0);
        state.omitted.routine += u64::from(parts.is_empty());
        for (partition, asked, answer) in parts {
            let key = partition.map(|partition| state.names.key_of(partition));
            let line = self.line(key, asked, answer);
            let has_failed = answer.is_none_or(|fields| fields.error.is_some());
            match self.api {
                _ if has_failed => state.failures.push(line),
                ApiKey::Fetch => state.fetches.push(line),
                _ => state.others.push(line),
            }
        }
    }
}

#[cfg(test)]
mod tests;
