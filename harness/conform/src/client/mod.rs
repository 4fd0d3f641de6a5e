//! The client of one case. It chooses versions, finds leaders and coordinators, and retries what
//! any client would retry.

mod connection;
mod declared;
mod document;
mod exchanges;
mod groups;
mod log;
pub mod message_set;
mod patience;
mod problem;
mod producer;
mod response;
mod room;
mod script;
mod settings;
mod suite;
mod topics;
mod trace;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::time::Duration;

use checker_history::conformance::{Harm, Status};
use futures_util::future::LocalBoxFuture;
use harness_base::history::Proof;
use harness_kafka::schema::Message;
use harness_kafka::secure::claim::Names;
use kafka_protocol::messages::ApiKey;
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};

use connection::Connection;
pub use groups::{Member, assignment, subscription};
pub use log::*;
use patience::Patience;
pub use problem::{Outcome, Problem};
pub use producer::Producer;
pub use response::Response;
#[cfg(test)]
pub use script::NO_RULE;
pub use suite::{Cluster, Suite};
use trace::Trace;

/// A Fetch request is repeated for this long while a quota empties its responses.
const THROTTLED_FOR: Duration = Duration::from_secs(30);
const THROTTLED: &str = "a quota of this user or client has throttled its requests";
const WRITTEN_TWICE: &str = "one partition refused a write for a moment, so the harness sent it \
                             again, also to the partition that had accepted it";
const CLEANED_WITHIN: Duration = Duration::from_secs(3);
/// The errors of a coordinator or a leader that is not ready yet. No case expects them.
const NOT_READY: [&str; 8] = [
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "NOT_COORDINATOR",
    "CONCURRENT_TRANSACTIONS",
    "NOT_CONTROLLER",
    "OFFSET_NOT_AVAILABLE",
    "NOT_ENOUGH_REPLICAS",
    OVER_QUOTA,
];
const OVER_QUOTA: &str = "THROTTLING_QUOTA_EXCEEDED";
/// The further errors that pass by themselves, if the request is right.
const RETRIABLE: [&str; 7] = [
    "UNKNOWN_TOPIC_OR_PARTITION",
    "UNKNOWN_TOPIC_ID",
    "LEADER_NOT_AVAILABLE",
    "NOT_LEADER_OR_FOLLOWER",
    "UNSTABLE_OFFSET_COMMIT",
    "REQUEST_TIMED_OUT",
    "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
];

/// The request and the response of an API.
pub fn definition(api: ApiKey) -> &'static [Message; 2] {
    Message::of(api as i16).expect("messages.txt has the API of every case")
}

/// A topic, and the partition of it that requests name.
#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub name: String,
    /// Empty if the broker reports none.
    pub id: String,
    pub partition: i32,
    /// A broker without CreateTopics may have given it more than a case has asked for.
    pub partitions: usize,
}

/// Where a request goes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum To {
    Any,
    Address(String),
    Controller,
    Leader(String, i32),
    /// With FindCoordinator's key type and key.
    Coordinator(i8, String),
}

impl To {
    pub fn group(id: &str) -> Self {
        Self::Coordinator(0, id.to_owned())
    }

    pub fn transaction(id: &str) -> Self {
        Self::Coordinator(1, id.to_owned())
    }
}

type Versions = (Bound<i16>, Bound<i16>);

pub struct Client {
    suite: Rc<Suite>,
    /// The API whose versions the case goes through, and the version of this turn.
    pinned: Option<(ApiKey, i16)>,
    limits: RefCell<BTreeMap<i16, Versions>>,
    trace: Rc<RefCell<Trace>>,
    addresses: RefCell<BTreeMap<To, String>>,
    idle: RefCell<Vec<Connection>>,
    /// The requests that leave its groups empty, and end its transactions.
    deferred: RefCell<Vec<(To, ApiKey, Json)>>,
    /// The names under which it may have created topics.
    topics: RefCell<Vec<String>>,
    /// A leader has moved, so a write may have been repeated, or an epoch be out of date.
    was_disturbed: Cell<bool>,
    /// It has repeated a Produce request that some partitions had accepted.
    has_written_twice: Cell<bool>,
    /// A JoinGroup has succeeded, so the initial rebalance delay is not too long for the case.
    has_joined_a_group: Cell<bool>,
}

impl Client {
    pub fn new(suite: &Rc<Suite>, pinned: Option<(ApiKey, i16)>) -> Self {
        let client = Self {
            suite: suite.clone(),
            pinned,
            limits: RefCell::default(),
            trace: Rc::default(),
            addresses: RefCell::default(),
            idle: RefCell::default(),
            deferred: RefCell::default(),
            topics: RefCell::default(),
            was_disturbed: Cell::default(),
            has_written_twice: Cell::default(),
            has_joined_a_group: Cell::default(),
        };
        // Older versions have other message formats, or keep offsets in ZooKeeper.
        for (api, first) in [
            (ApiKey::Produce, 3),
            (ApiKey::Fetch, 4),
            (ApiKey::ListOffsets, 1),
            (ApiKey::OffsetCommit, 1),
            (ApiKey::OffsetFetch, 1),
        ] {
            client.limit(api, first..);
        }
        client
    }

    pub fn patience(&self) -> &Patience {
        &self.suite.cluster.patience
    }

    /// Makes all further requests of an API use one of these versions, unless it is the case's own.
    pub fn limit(&self, api: ApiKey, versions: impl RangeBounds<i16>) {
        self.limits.borrow_mut().insert(
            api as i16,
            (
                versions.start_bound().cloned(),
                versions.end_bound().cloned(),
            ),
        );
    }

    /// The newest version that the case can use, and if possible one that has not failed.
    pub fn version(&self, api: ApiKey) -> Outcome<i16> {
        let version = self.choose_version(api)?;
        self.suite.used.borrow_mut().insert((api as i16, version));
        Ok(version)
    }

    fn choose_version(&self, api: ApiKey) -> Outcome<i16> {
        let (key, last) = (api as i16, definition(api)[0].last_version);
        if let Some(case) = self.suite.broken.borrow().get(&key) {
            let why = format!("it depends on {case}, which fails");
            return Err(Problem::new(Status::Skipped, why));
        }
        match self.pinned.filter(|it| it.0 == api) {
            Some((_, version)) if version <= last => return Ok(version),
            Some(_) => {
                let why = "the harness does not know this version";
                return Err(Problem::new(Status::Skipped, why));
            }
            None => {}
        }
        let lacking = |what| Problem {
            api: Some(api),
            ..Problem::unsupported(format!("the broker does not advertise {api:?}{what}"))
        };
        let advertised = self.suite.advertised(api).ok_or_else(|| lacking(""))?;
        let (limits, avoided) = (self.limits.borrow(), self.suite.avoided.borrow());
        let possible = (0..=last).filter(|it| {
            advertised.contains(it) && limits.get(&key).is_none_or(|limit| limit.contains(it))
        });
        possible
            .max_by_key(|it| !avoided.contains(&(key, *it)))
            .ok_or_else(|| lacking(" in a version that has this"))
    }

    /// Goes through the advertised versions in a range that no earlier case has failed in. Each
    /// applies to the requests of the API until the next is taken.
    pub(crate) fn use_each_version(
        &self,
        api: ApiKey,
        versions: impl RangeBounds<i16>,
    ) -> Outcome<impl Iterator<Item = i16>> {
        self.limit(api, (versions.start_bound(), versions.end_bound()));
        let (newest, avoided) = (self.version(api)?, self.suite.avoided.borrow());
        let advertised = self.suite.advertised(api).into_iter().flatten();
        let older = advertised.take_while(|it| *it < newest);
        let usable =
            older.filter(|it| versions.contains(it) && !avoided.contains(&(api as i16, *it)));
        let all = Vec::from_iter(usable.chain([newest]));
        Ok(all
            .into_iter()
            .inspect(move |it| self.limit(api, *it..=*it)))
    }

    /// The newest version that the broker advertises, known to the harness or not.
    pub(crate) fn newest_advertised(&self, api: ApiKey) -> Option<i16> {
        self.suite.advertised(api).map(|it| *it.end())
    }

    /// Says that the case depends on how much time passes, which a script does not repeat.
    pub(crate) fn depends_on_time(&self) {
        self.trace.borrow().note_timing();
    }

    #[cfg(test)]
    pub fn alter(&self, alteration: crate::tests::alterations::Alteration) {
        self.trace.borrow_mut().alteration = Some(alteration);
    }

    /// Sends a request that must succeed.
    pub async fn call(&self, to: To, api: ApiKey, body: Json) -> Outcome<Response> {
        let response = self.request(to, api, body, &RETRIABLE).await?;
        response.succeeded().map(|()| response)
    }

    /// Sends a request whose error code the caller judges.
    pub async fn send(&self, to: To, api: ApiKey, body: Json) -> Outcome<Response> {
        self.request(to, api, body, &[]).await
    }

    /// Sends a request once, in a version that the broker need not advertise.
    pub(crate) async fn send_in_version(
        &self,
        api: ApiKey,
        version: i16,
        body: &Json,
    ) -> Outcome<Response> {
        let mut connection = self.connect(&To::Any).await?;
        connection.route = Some(To::Any);
        connection.exchange(api, version, body).await
    }

    fn request(
        &self,
        to: To,
        api: ApiKey,
        body: Json,
        retriable: &'static [&str],
    ) -> LocalBoxFuture<'_, Outcome<Response>> {
        Box::pin(async move {
            let version = self.version(api)?;
            let wait = self.patience().wait_for_change();
            loop {
                let mut connection = self.connect(&to).await?;
                connection.route = Some(to.clone());
                let exchanged = connection.exchange(api, version, &body).await;
                // The broker reads nothing from that connection meanwhile.
                let throttle = self.trace.borrow_mut().take_throttle();
                if !throttle.is_zero() {
                    sleep(throttle).await;
                }
                // A throttled request of a fetch session has used up its epoch.
                let can_repeat = wait.elapsed() < THROTTLED_FOR
                    && body["session_epoch"]
                        .as_i64()
                        .is_none_or(|epoch| epoch <= 0);
                let response = match exchanged {
                    Err(problem) if problem.is_throttled && can_repeat => continue,
                    exchanged => exchanged?,
                };
                connection.route = None;
                self.idle.borrow_mut().push(connection);
                let code = response.error().unwrap_or_default();
                let has_moved = matches!(to, To::Leader(..)) && RETRIABLE[2..].contains(&code);
                self.was_disturbed.update(|it| it || has_moved);
                if !NOT_READY.contains(&code) && !retriable.contains(&code) {
                    return Ok(response);
                }
                if self.patience().pause(&wait).await.is_err() {
                    let what = format!("the error {code} persists");
                    let problem = response.failure(what, "that error only for a moment");
                    let problem = problem.checked_by(json!({"rule": "error", "code": "NONE"}));
                    let problem = problem.of_failed_request();
                    return Err(match code {
                        OVER_QUOTA => problem.merely(Status::Skipped),
                        _ => Problem {
                            expired: Some(wait.limit().named()),
                            may_be_transient: true,
                            ..problem
                        },
                    });
                }
                if api == ApiKey::Produce && response.has_accepted_a_partition() {
                    self.has_written_twice.set(true);
                }
                self.addresses.borrow_mut().remove(&to);
            }
        })
    }

    /// A connection that no other request uses meanwhile.
    pub async fn connect(&self, to: &To) -> Outcome<Connection> {
        let known = self.addresses.borrow().get(to).cloned();
        let address = match known {
            Some(address) => address,
            None => self.find(to).await?,
        };
        self.addresses
            .borrow_mut()
            .insert(to.clone(), address.clone());
        if let Some(idle) = self
            .idle
            .borrow_mut()
            .extract_if(.., |it| it.is_to(&address))
            .next()
        {
            return Ok(idle);
        }
        match self.suite.cluster.open(&address).await {
            Ok(conn) => Ok(Connection::new(
                conn,
                self.patience().clone(),
                self.trace.clone(),
            )),
            Err(proof) => Err(Problem {
                may_be_transient: true,
                expired: match &proof {
                    Proof::Expired(expired) => Some(expired.limit().named()),
                    _ => None,
                },
                ..Problem::new(Status::Fails, proof.symptom())
            }),
        }
    }

    async fn find(&self, to: &To) -> Outcome<String> {
        let (metadata, id) = match to {
            To::Any => return Ok(self.suite.cluster.bootstrap.clone()),
            To::Address(address) => return Ok(address.clone()),
            To::Coordinator(kind, key) => {
                return Ok(self.address_of(&self.coordinator(To::Any, *kind, key).await?));
            }
            To::Controller => {
                let metadata = self.brokers().await?;
                let id = metadata.number("controller_id");
                (metadata, id)
            }
            To::Leader(topic, partition) => {
                let metadata = self
                    .call(To::Any, ApiKey::Metadata, topics::describe(topic))
                    .await?;
                let id = metadata
                    .at(&format!("topics/0/partitions/{partition}"))?
                    .number("leader_id");
                (metadata, id)
            }
        };
        match metadata
            .each("brokers")
            .iter()
            .find(|it| it.number("node_id") == id)
        {
            Some(broker) => Ok(self.address_of(broker)),
            None if *to == To::Controller => Ok(self.suite.cluster.bootstrap.clone()),
            None => Err(metadata.failure(
                format!("the leader {id} is not among the brokers"),
                "its address",
            )),
        }
    }

    /// Where a broker of a response is reached, if possible without a proxy of the harness.
    pub fn address_of(&self, broker: &Response) -> String {
        self.suite
            .cluster
            .brokers
            .route_to(&format!(
                "{}:{}",
                broker.text("host"),
                broker.number("port")
            ))
            .to_owned()
    }

    /// Metadata about no topic, which in version 0 means all.
    pub async fn brokers(&self) -> Outcome<Response> {
        self.send(To::Any, ApiKey::Metadata, json!({"topics": []}))
            .await
    }

    pub async fn coordinator(&self, asked: To, kind: i8, key: &str) -> Outcome<Response> {
        let body = json!({"key_type": kind, "key": key, "coordinator_keys": [key]});
        let response = self.call(asked, ApiKey::FindCoordinator, body).await?;
        if response.version < 4 {
            Ok(response)
        } else {
            response.at("coordinators/0")
        }
    }

    /// A name that nothing has yet.
    pub fn name(&self) -> String {
        self.suite.names.update(|it| it + 1);
        format!("{}{:04}", self.suite.cluster.stem, self.suite.names.get())
    }

    fn claim(&self, names: &Names) -> Outcome {
        (self.suite.cluster.claim)(names)
            .map_err(|error| Problem::new(Status::Skipped, format!("{error:#}")))
    }

    /// Sends a request when the case has ended, however it ends.
    pub(crate) fn defer(&self, to: To, api: ApiKey, body: Json) {
        self.deferred.borrow_mut().push((to, api, body));
    }

    /// Cleans up, and returns why the case did not pass.
    pub async fn finish(self, ended: Outcome) -> Option<Problem> {
        let mut problem = ended.err().or(self.trace.borrow_mut().difference.take());
        problem
            .iter_mut()
            .for_each(|it| it.may_be_transient |= self.was_disturbed.get());
        // Under a quota, a broker may delay any response.
        let is_late = |problem: &mut Problem| {
            problem.status == Status::Fails
                && problem.may_be_transient
                && !problem.is_disconnect
                && problem.harm == Harm::FailedRequest
        };
        if self.trace.borrow().was_held_up() && problem.take_if(is_late).is_some() {
            problem = Some(Problem::skipped_for_now(THROTTLED));
        }
        // Kafka accepts or refuses each partition of a request by itself (Protocol guide: Produce).
        let is_of_records = |problem: &mut Problem| problem.harm == Harm::WrongRecords;
        if self.has_written_twice.get() && problem.take_if(is_of_records).is_some() {
            problem = Some(Problem::skipped_for_now(WRITTEN_TWICE));
        }
        let within = CLEANED_WITHIN + self.patience().latency_allowance();
        for (to, api, body) in self.deferred.take() {
            // Otherwise sessions and transactions expire.
            let _ = timeout(within, self.send(to, api, body)).await;
        }
        let topics = self.topics.take();
        self.suite.finished_topics.lock().await.extend(topics);
        problem
    }
}

/// Repeats a check until it passes, since Kafka spreads many changes in the background.
pub async fn eventually<T>(
    client: &Client,
    mut check: impl AsyncFnMut() -> Outcome<T>,
) -> Outcome<T> {
    let wait = client.patience().wait_for_change();
    loop {
        match check().await {
            Err(problem) if problem.is_final() => return Err(problem),
            Err(mut problem) if problem.status == Status::Fails => {
                let paused = client.patience().pause(&wait).await;
                if let Err(expired) = paused {
                    problem.expired = Some(expired.limit().named());
                    return Err(problem);
                }
            }
            ended => return ended,
        }
    }
}

/// `body` with the fields of `changes`.
pub fn with(mut body: Json, changes: Json) -> Json {
    for (name, value) in changes.as_object().into_iter().flatten() {
        body[name] = value.clone();
    }
    body
}
