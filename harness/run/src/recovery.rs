//! Whether the cluster has recovered: every partition has a leader and all replicas in sync in
//! the eyes of every broker, and a write to each partition is acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::observation::RECOVERED;
use serde_json::json;
use tokio::time::Instant;

use harness_base::history::{Event, Kind, Process, Value};
use harness_kafka::kafka::{ClusterView, newest};
use harness_workload::clients::beside;
use harness_workload::workload::plan::Plan;
use harness_workload::workload::throttling::Api;
use harness_workload::workload::{Clients, committed, probe};

use crate::shutdown::{Shutdown, ShutdownSignal};
use crate::testbed::{NotReady, Testbed};

const WITHIN: Duration = Duration::from_secs(1);
/// So long after a restart a group is asked for its offsets from the first moment on.
const EAGER: Duration = Duration::from_secs(5);
/// Waiting for a probe, in steps between which an interruption is noticed.
const PROBES: u32 = 3;
const NOT_ACKNOWLEDGED: &str = "a write to each partition was not acknowledged";

/// What was found.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovered {
    /// Everything is as it should be.
    pub whole: bool,
    /// How long that took.
    pub after: Duration,
    /// What is missing, where something is.
    pub missing: String,
    /// Partitions that every broker said for the whole limit do not exist.
    pub unknown: BTreeSet<i32>,
}

/// How long recovery is waited for.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    pub time: Duration,
    /// It is the run's recovery limit, and was not shortened by an interrupt.
    pub is_full: bool,
}

/// Waits for brokers that were just started. A group, if there is one, is asked for its offsets
/// meanwhile: a coordinator must not answer before it has read them.
pub async fn started(
    testbed: &Testbed,
    clients: &Clients,
    group: bool,
    limit: Duration,
) -> Result<(), NotReady> {
    let began = Instant::now();
    if group && let Err(why) = committed::read_back(clients, &|| began.elapsed() >= EAGER).await {
        // Only an answer can be wrong so early; it is asked again after the next pass.
        tracing::debug!("{why}");
    }
    testbed.ready(limit).await
}

/// Waits until the topic of `clients` is whole again, at most `limit`; `enough` ends the waiting
/// early. The outcome is recorded as a `recovered` operation of the sampler.
pub async fn wait(
    clients: &Clients,
    testbed: &Testbed,
    plan: &mut Plan,
    limit: Limit,
    shutdown: &ShutdownSignal,
) -> Recovered {
    let began = Instant::now();
    let mut missing = String::new();
    let mut whole = false;
    // Since when each partition has been unknown to every broker.
    let mut unknown_since: BTreeMap<i32, Instant> = BTreeMap::new();
    loop {
        // Brokers that took a while to respond still get the whole limit to find a partition.
        let first = unknown_since.values().min().filter(|_| limit.is_full);
        let over = first.unwrap_or(&began).elapsed() >= limit.time;
        if over || began.elapsed() >= limit.time * 2 || shutdown.get() == Shutdown::Abort {
            break;
        }
        let brokers = &testbed.brokers;
        let (views, unknown) = brokers
            .topic_views(&clients.topic, clients.partitions, WITHIN)
            .await;
        let since = |one| {
            (
                one,
                unknown_since
                    .get(&one)
                    .copied()
                    .unwrap_or_else(Instant::now),
            )
        };
        unknown_since = unknown.into_iter().map(since).collect();
        missing = match what_is_missing(clients, testbed, &views) {
            Some(missing) => missing,
            None if probe(clients, plan).await => {
                whole = true;
                break;
            }
            None => NOT_ACKNOWLEDGED.to_owned(),
        };
        tokio::time::sleep(testbed.pause() * 2).await;
    }
    unknown_since.retain(|_, since| limit.is_full && since.elapsed() >= limit.time);
    let unknown: BTreeSet<i32> = unknown_since.into_keys().collect();
    let recovered = Recovered {
        whole,
        after: began.elapsed(),
        missing: match (whole, unknown.is_empty()) {
            (true, _) => String::new(),
            (false, true) => missing,
            (false, false) => no_longer_exist(clients, &unknown),
        },
        unknown,
    };
    record(clients, &recovered, began);
    recovered
}

/// Whether every broker says just now that a partition of the topic does not exist.
pub async fn lacks_partitions(clients: &Clients, testbed: &Testbed) -> bool {
    let brokers = &testbed.brokers;
    let (_, unknown) = brokers
        .topic_views(&clients.topic, clients.partitions, WITHIN)
        .await;
    !unknown.is_empty()
}

fn no_longer_exist(clients: &Clients, unknown: &BTreeSet<i32>) -> String {
    let topic = &clients.topic;
    match Vec::from_iter(unknown).as_slice() {
        all if i32::try_from(all.len()) == Ok(clients.partitions) => {
            format!("topic {topic} no longer exists")
        }
        [one] => format!("partition {one} of topic {topic} no longer exists"),
        some => format!("partitions {some:?} of topic {topic} no longer exist"),
    }
}

fn what_is_missing(
    clients: &Clients,
    testbed: &Testbed,
    views: &BTreeMap<i32, ClusterView>,
) -> Option<String> {
    let silent: Vec<i32> = testbed
        .brokers
        .ids()
        .into_iter()
        .filter(|id| !views.contains_key(id))
        .collect();
    if !silent.is_empty() {
        return Some(format!("brokers {silent:?} do not respond"));
    }
    let newest = newest(views);
    if newest.len() != usize::try_from(clients.partitions).unwrap_or(0) {
        let (listed, all) = (newest.len(), clients.partitions);
        return Some(format!("Metadata lists {listed} of {all} partitions"));
    }
    for (partition, view) in &newest {
        if view.leader.is_none() {
            return Some(format!("partition {partition} has no leader"));
        }
        if view.isr.len() != view.replicas.len() {
            let (isr, replicas) = (&view.isr, &view.replicas);
            return Some(format!(
                "partition {partition}: of {replicas:?} only {isr:?} in sync"
            ));
        }
    }
    None
}

/// Some probes in a row with a short patience each: a long one could not be interrupted.
async fn probe(clients: &Clients, plan: &mut Plan) -> bool {
    let mut quick = clients.clone();
    quick.settings.delivery_timeout = quick.settings.delivery_timeout.min(WITHIN * 8);
    for _ in 0..PROBES {
        let (probing, mut mine) = (quick.clone(), plan.clone());
        let library = probing.settings.library;
        let (done, used) = beside(library, "probe", async move {
            let done = probe::write_everywhere(&probing, &mut mine).await;
            (done, mine)
        })
        .await;
        *plan = used;
        if done || clients.abandoned() {
            return done;
        }
    }
    false
}

fn record(clients: &Clients, recovered: &Recovered, began: Instant) {
    let kind = if recovered.whole {
        Kind::Ok
    } else {
        Kind::Fail
    };
    let mut value = json!({
        "topic": &*clients.topic,
        "seconds": recovered.after.as_secs_f64(),
        "missing": recovered.missing,
    });
    if !recovered.unknown.is_empty() {
        let keys = recovered.unknown.iter().map(|one| clients.key(*one));
        value["unknown-partitions"] = keys.collect();
    }
    if recovered.missing == NOT_ACKNOWLEDGED
        && clients.throttling.until(Api::Produce, began).is_some()
    {
        value["throttled"] = json!(true);
    }
    let event = Event::new(Process::Sampler, kind, RECOVERED, Value::Json(value));
    clients.recorder.record(event);
}
