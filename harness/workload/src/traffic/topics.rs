//! Side topics that change during the faults (`--change-topics`): each is created and given another
//! retention, and every second one is deleted. Afterwards every broker is queried for them.
//!
//! No name is reused and no request is retried. After an indeterminate change a topic is left
//! alone, since that change may take effect at any time.

use std::collections::BTreeMap;
use std::time::Duration;

use checker_history::TopicState;
use harness_base::limits::{InterruptCheck, Unmet};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::Clients;
use harness_base::history::{Event, Kind, Value};
use harness_base::record::Record;
use harness_kafka::kafka::{
    self, Batch, Brokers, Codec, Conn, CreateTopic, RequestError, Sequence,
};

const SETTING: &str = "retention.ms";
/// A day; each topic has a value of its own above it.
const RETENTION_MS: usize = 86_400_000;
/// The maximum number of topics, however long the run is.
const TOPICS: u32 = 40;
const PAUSE: Duration = Duration::from_millis(500);
const WITHIN: Duration = Duration::from_secs(3);
/// A broker that disagrees is polled for longer than the checker's grace period.
const LEAST_INSPECTION: Duration = Duration::from_secs(15);

/// By topic, its last change, unless that is indeterminate.
pub type Changed = BTreeMap<String, Option<TopicState>>;

/// The names of the side topics that a run may create.
pub fn names(topic: &str) -> impl Iterator<Item = String> {
    (0..TOPICS).map(move |number| format!("{topic}.side{number}"))
}

/// Changes topics through each broker in turn until the clients are stopped, paced to fill `time`.
/// If `rolls`, each topic begins a new segment just before it is deleted.
pub(crate) async fn change(
    clients: &Clients,
    brokers: &Brokers,
    time: Duration,
    rolls: bool,
) -> Changed {
    let mut changed = Changed::new();
    let addresses: Vec<&str> = brokers.addresses().map(|(_, address)| address).collect();
    let replicas = i16::try_from(addresses.len().min(3)).unwrap_or(3);
    // Chains make a run with points far longer than its `time`.
    let least_pause = if rolls { PAUSE * 2 } else { PAUSE };
    let pause = least_pause.max(time / TOPICS / 2);
    let mut in_turn = addresses.iter().cycle();
    for (number, topic) in names(&clients.topic).enumerate() {
        let state = |exists, settings| TopicState {
            topic: topic.clone(),
            exists,
            settings,
            asked: None,
        };
        let setting = (SETTING.to_owned(), (RETENTION_MS + number).to_string());
        let steps = [
            state(Some(true), [].into()),
            state(None, [setting].into()),
            state(Some(false), [].into()),
        ];
        for step in steps.into_iter().take(3 - number % 2) {
            let mut conn = loop {
                let due = Instant::now() + pause;
                while Instant::now() < due && !clients.stopping() {
                    sleep(PAUSE).await;
                }
                let Some(address) = in_turn.next().filter(|_| !clients.stopping()) else {
                    return changed;
                };
                if let Ok(conn) = brokers.open(address, WITHIN).await {
                    break conn;
                }
            };
            if rolls && step.exists == Some(false) {
                roll(&mut conn, brokers, &topic).await;
            }
            let request = apply(&mut conn, &step, replicas);
            let done = record_change(clients, &step, request).await.is_ok();
            changed.insert(topic.clone(), done.then_some(step));
            if !done {
                break;
            }
        }
    }
    changed
}

/// Writes two records that are years apart, so that the second begins a new segment. They are not
/// recorded, because they are meant to be deleted. `None` if a request has failed.
async fn roll(conn: &mut Conn, brokers: &Brokers, topic: &str) -> Option<()> {
    let view = kafka::describe_cluster(conn, Some(topic), WITHIN)
        .await
        .ok()?;
    let leader = view.partitions.get(&0)?.leader?;
    let (_, address) = brokers.addresses().find(|(id, _)| *id == leader)?;
    let mut leader = brokers.open(address, WITHIN).await.ok()?;
    for timestamp in [0, broker_runtime::clock::unix_millis()] {
        let records = [Record::default()];
        let batch = Batch::encode(&records, (Sequence::NONE, false), Codec::None, timestamp);
        kafka::produce(&mut leader, topic, 0, batch, WITHIN)
            .await
            .ok()?;
    }
    Some(())
}

async fn apply(conn: &mut Conn, step: &TopicState, replicas: i16) -> Result<(), RequestError> {
    let name = &step.topic;
    match step.exists {
        Some(true) => {
            let topic = CreateTopic {
                name,
                partitions: 1,
                replication_factor: replicas,
                min_insync_replicas: None,
                settings: &[],
            };
            kafka::create_topic(conn, &topic, WITHIN).await
        }
        Some(false) => kafka::delete_topic(conn, name, WITHIN).await,
        None => {
            let (setting, value) = step
                .settings
                .first_key_value()
                .expect("it changes something");
            let alteration = kafka::Alteration::Set(value);
            conn.alter(name, setting, alteration, WITHIN).await
        }
    }
}

/// Awaits the request that makes a change, as one recorded operation.
pub(crate) async fn record_change(
    clients: &Clients,
    change: &TopicState,
    request: impl Future<Output = Result<(), RequestError>>,
) -> Result<(), RequestError> {
    let process = clients.new_process();
    let event = |kind| Event::new(process, kind, "change-topic", Value::Json(json!(change)));
    clients.recorder.record(event(Kind::Invoke));
    let result = request.await;
    let kind = if result.is_ok() { Kind::Ok } else { Kind::Info };
    let error = result.as_ref().err().map(error_json);
    clients.recorder.record(event(kind).with_error(error));
    result
}

/// Whether a retry of an administrative request would get the same error.
pub(crate) fn is_refusal(error: &RequestError) -> bool {
    const REFUSALS: [&str; 6] = [
        "UNSUPPORTED_VERSION",
        "POLICY_VIOLATION",
        "INVALID_CONFIG",
        "TOPIC_AUTHORIZATION_FAILED",
        "CLUSTER_AUTHORIZATION_FAILED",
        "TOPIC_DELETION_DISABLED",
    ];
    REFUSALS.contains(&error.code())
}

/// Queries every broker for every topic, retrying while it disagrees with the last change. The
/// error names a broker that never agreed.
pub(crate) async fn await_agreement(
    clients: &Clients,
    brokers: &Brokers,
    changed: &Changed,
    is_interrupted: InterruptCheck<'_>,
) -> Result<(), Unmet> {
    let limit = clients.limits().recovery();
    let limit = limit.after(LEAST_INSPECTION.saturating_sub(limit.time()));
    let wait = limit.wait(is_interrupted);
    let process = clients.new_process();
    let event = |kind, value| Event::new(process, kind, "inspect-topic", Value::Json(value));
    let mut open = Vec::new();
    for wanted in changed.values().flatten() {
        open.extend(brokers.addresses().map(|broker| (broker, wanted)));
    }
    loop {
        for (broker, wanted) in std::mem::take(&mut open) {
            clients.recorder.record(event(Kind::Invoke, Json::Null));
            let response = describe(brokers, broker, wanted).await;
            clients.recorder.record(match &response {
                Ok(state) => event(Kind::Ok, json!(state)),
                Err(error) => event(Kind::Fail, Json::Null).with_error(Some(error_json(error))),
            });
            let is_silent = response.is_err();
            let agrees = |is: TopicState| match wanted.exists {
                Some(_) => is.exists == wanted.exists,
                None => is.settings == wanted.settings,
            };
            if !response.is_ok_and(agrees) {
                open.push((broker, wanted));
                // A broker that hangs would cost the response limit for each remaining topic.
                if wait.is_over() && is_silent {
                    break;
                }
            }
        }
        let Some(((id, _), wanted)) = open.first() else {
            return Ok(());
        };
        wait.check(format!(
            "for {:?} broker {id} did not confirm the last change of topic {}",
            limit.time(),
            wanted.topic
        ))?;
        sleep(PAUSE * 2).await;
    }
}

async fn describe(
    brokers: &Brokers,
    (id, address): (i32, &str),
    wanted: &TopicState,
) -> Result<TopicState, RequestError> {
    let topic = &wanted.topic;
    let mut conn = brokers.open(address, WITHIN).await?;
    let view = kafka::describe_cluster(&mut conn, Some(topic), WITHIN).await?;
    let mut settings = BTreeMap::new();
    let usual = wanted.settings.is_empty().then_some(SETTING);
    for name in wanted.settings.keys().map(String::as_str).chain(usual) {
        let reported = conn.describe_setting(topic, name, WITHIN).await?;
        settings.extend(reported.map(|it| (name.to_owned(), it.value)));
    }
    Ok(TopicState {
        topic: topic.to_owned(),
        exists: Some(!view.partitions.is_empty()),
        settings,
        asked: Some(id.into()),
    })
}

pub(crate) fn error_json(error: &RequestError) -> Json {
    json!({"code": error.code(), "message": error.to_string()})
}
