//! Fetch requests in any version, with or without a fetch session (KIP-227), which Java's consumer
//! uses and librdkafka does not.

use std::time::Duration;

use harness_kafka::kafka::{Arguments, Conn, RequestError};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use uuid::Uuid;

/// The first versions of Fetch with these features. Produce has topic ids from the same one on.
const WITH_SESSIONS: i16 = 7;
pub const WITH_LEADER_EPOCH: i16 = 9;
pub const WITH_DIVERGING_EPOCH: i16 = 12;
pub const WITH_TOPIC_IDS: i16 = 13;
/// Java's default of `fetch.max.wait.ms`.
const BRIEF_WAIT_MS: i32 = 500;

pub fn topic(name: &str, id: Option<Uuid>, partitions: Vec<FetchPartition>) -> FetchTopic {
    FetchTopic::default()
        .with_topic(TopicName(name.to_owned().into()))
        .with_topic_id(id.unwrap_or_default())
        .with_partitions(partitions)
}

/// A read_committed request without a session.
pub fn request(topics: Vec<FetchTopic>, wait: Duration) -> FetchRequest {
    FetchRequest::default()
        .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(1)
        .with_max_bytes(8 << 20)
        .with_isolation_level(1)
        .with_topics(topics)
}

/// Draws the fields that do not change which records a consumer gets.
pub fn varied(request: FetchRequest, arguments: &Arguments) -> FetchRequest {
    // A broker holds records back until there are enough, or the wait is over.
    let waits_briefly = request.max_wait_ms <= BRIEF_WAIT_MS;
    let percent = if waits_briefly { 15 } else { 0 };
    request
        .with_min_bytes(arguments.choose(1, percent, &[0, 500, 100_000]))
        .with_rack_id(arguments.label("harness-rack").unwrap_or_default())
}

/// The connection's version for this request, if possible from `oldest` on.
pub fn version(conn: &Conn, request: &FetchRequest, oldest: i16) -> Result<i16, RequestError> {
    let has_ids = request.topics.iter().all(|it| !it.topic_id.is_nil());
    let newest = if has_ids {
        i16::MAX
    } else {
        WITH_TOPIC_IDS - 1
    };
    conn.version_within::<FetchRequest>(oldest..=newest, WITH_DIVERGING_EPOCH)
}

/// What a broker remembers of a consumer's fetches of one topic.
#[derive(Default)]
pub struct Session {
    id: i32,
    /// That of the next request; 0 asks for a new session in place of this one.
    epoch: i32,
    version: i16,
    partitions: Vec<FetchPartition>,
}

impl Session {
    /// Removes from a full request what the broker knows already.
    fn make_incremental(&mut self, request: &mut FetchRequest, version: i16) {
        if std::mem::replace(&mut self.version, version) != version {
            self.epoch = 0;
        }
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        let topic = &mut request.topics[0];
        let known = std::mem::replace(&mut self.partitions, topic.partitions.clone());
        if self.epoch == 0 {
            return;
        }
        let mut gone = Vec::from_iter(known.iter().map(|it| it.partition));
        gone.retain(|it| topic.partitions.iter().all(|one| one.partition != *it));
        if !gone.is_empty() {
            let forgotten = ForgottenTopic::default()
                .with_topic(topic.topic.clone())
                .with_topic_id(topic.topic_id);
            request
                .forgotten_topics_data
                .push(forgotten.with_partitions(gone));
        }
        topic.partitions.retain(|it| !known.contains(it));
        request.topics.retain(|it| !it.partitions.is_empty());
    }
}

/// Sends a consumer's request.
pub async fn fetch(
    conn: &mut Conn,
    mut request: FetchRequest,
    (oldest, session): (i16, Option<&mut Session>),
    within: Duration,
) -> Result<FetchResponse, RequestError> {
    let version = version(conn, &request, oldest)?;
    if version < WITH_DIVERGING_EPOCH {
        let partitions = request.topics.iter_mut().flat_map(|it| &mut it.partitions);
        partitions.for_each(|it| it.last_fetched_epoch = -1);
    }
    let Some(session) = session.filter(|_| version >= WITH_SESSIONS) else {
        return conn.request(&request, version, within).await;
    };
    session.make_incremental(&mut request, version);
    let response = conn.request(&request, version, within).await;
    match &response {
        Ok(it) if it.error_code == 0 && it.session_id != 0 => {
            (session.id, session.epoch) = (it.session_id, session.epoch + 1);
        }
        _ => session.epoch = 0,
    }
    response
}
