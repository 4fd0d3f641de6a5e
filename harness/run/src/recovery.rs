//! Waits for the cluster to recover: every broker reports a leader and a full ISR for every
//! partition, and a write to each partition is acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker_history::observation::{ADDED_AND_REMOVED, RECOVERED};
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use harness_base::history::{Event, Kind, Process, Proof, Stall, Value};
use harness_base::limits::Wait;
use harness_kafka::kafka::{ClusterView, OngoingReassignment, PartitionView, newest};
use harness_workload::clients::run_concurrently;
use harness_workload::traffic::plan::Plan;
use harness_workload::traffic::throttling::Api;
use harness_workload::traffic::{Clients, committed, probe};

use crate::shutdown::{Shutdown, ShutdownSignal};
use crate::testbed::{NotReady, Testbed};

const WITHIN: Duration = Duration::from_secs(1);
/// For how long a group's offsets are fetched, starting immediately after a restart.
const EAGER: Duration = Duration::from_secs(5);
/// How long the first probe takes at most, and the whole wait of an interrupted run.
const BRIEFLY: Duration = Duration::from_secs(8);
/// The limit is at least ten response times, so no usual look takes this fraction of it.
const SLOW_SHARE: u32 = 3;
const TOO_LATE: &str = "the brokers did not respond in time";
const NOT_ACKNOWLEDGED: &str = "a write to each partition was not acknowledged";

#[derive(Clone, Debug, PartialEq)]
pub struct Recovered {
    /// The cluster recovered fully.
    pub whole: bool,
    pub after: Duration,
    /// The reason if it did not recover.
    pub missing: String,
    /// Partitions that every broker reported as unknown for the whole time limit.
    pub unknown: BTreeSet<i32>,
}

/// The moment from which a recovery is due, and the wait for its limit.
#[derive(Clone)]
pub struct Due<'a> {
    pub since: Instant,
    /// It begins earlier if the cluster had acknowledged nothing for a while, without any fault.
    pub wait: Wait<'a>,
}

/// What keeps a cluster from being whole.
#[derive(Default)]
struct Shortfall {
    what: String,
    /// The number of the partition that it is about.
    number: Option<i32>,
    partition: Option<Unsettled>,
    /// The brokers that do not respond.
    silent: Vec<i32>,
}

/// The partition that a [`Shortfall`] is about.
enum Unsettled {
    UnderReplicated(PartitionView),
    Reassigning(PartitionView, OngoingReassignment),
}

impl Shortfall {
    fn is_contradictory_reassignment(&self) -> bool {
        match &self.partition {
            Some(Unsettled::Reassigning(_, listed)) => !listed.added_and_removed.is_empty(),
            _ => false,
        }
    }
}

impl From<String> for Shortfall {
    fn from(what: String) -> Self {
        Self {
            what,
            ..Self::default()
        }
    }
}

/// Waits for brokers that were just started. Meanwhile it fetches the group's offsets, if there is
/// a group: a coordinator must not return them before it has loaded them.
pub async fn started(
    testbed: &Testbed,
    clients: &Clients,
    group: bool,
    wait: Wait<'_>,
) -> Result<(), NotReady> {
    let began = Instant::now();
    if group && let Err(why) = committed::read_back(clients, &|| began.elapsed() >= EAGER).await {
        // This early, only a wrong response is a violation. The next full read fetches them again.
        tracing::debug!("{why}");
    }
    testbed.ready(wait).await
}

/// Waits until the topic of `clients` has recovered, or the recovery limit expires. The outcome is
/// recorded as a `recovered` operation of the sampler.
///
/// With `covers_reassignments`, a reassignment that the faults have left must finish too.
pub async fn wait(
    clients: &Clients,
    testbed: &Testbed,
    plan: &mut Plan,
    covers_reassignments: bool,
    due: Due<'_>,
    shutdown: &ShutdownSignal,
) -> Recovered {
    let began = Instant::now();
    let is_cut_short = || match shutdown.get() {
        Shutdown::Running => false,
        Shutdown::Graceful => began.elapsed() >= BRIEFLY,
        Shutdown::Abort => true,
    };
    let limit = due.wait.limit();
    let wait = due.wait.interrupted_by(&is_cut_short);
    let mut shortfall = Shortfall::default();
    let mut only_writes_fail = false;
    let mut whole = false;
    // The wait for each partition that is unknown to every broker.
    let mut searches: BTreeMap<i32, Wait<'_>> = BTreeMap::new();
    let mut is_last_look = false;
    let proof = loop {
        // Brokers that took a while to respond still get the whole limit to find a partition.
        let is_searching = !searches.is_empty()
            && !searches.values().any(Wait::is_over)
            && wait.elapsed() < limit.time() * 2;
        if !is_searching && let Err(unmet) = wait.check(&shortfall.what) {
            if is_last_look || only_writes_fail || is_cut_short() {
                break unmet.expired().map(Proof::from);
            }
            // While one broker was slow to respond, what the others had said became stale.
            is_last_look = true;
        }
        let looked_at = wait.elapsed();
        let brokers = &testbed.brokers;
        let (views, unknown) = brokers
            .topic_views(&clients.topic, clients.partitions, WITHIN)
            .await;
        searches.retain(|partition, _| unknown.contains(partition));
        for partition in unknown {
            searches
                .entry(partition)
                .or_insert_with(|| limit.wait(&is_cut_short));
        }
        let mut unfinished = None;
        if covers_reassignments && testbed.silent(&views).is_empty() {
            unfinished = reassignment(clients, testbed, &views).await;
        }
        // A user may have accepted such a reassignment, so it must hide no other shortfall.
        let contradiction = unfinished.take_if(|one| one.is_contradictory_reassignment());
        let lacking = unfinished.or(what_is_missing(clients, testbed, &views));
        only_writes_fail =
            lacking.is_none() && !Box::pin(probe(clients, plan, &wait, shutdown)).await;
        let unacknowledged = only_writes_fail.then(|| NOT_ACKNOWLEDGED.to_owned().into());
        let Some(first) = lacking.or(unacknowledged).or(contradiction) else {
            // A look is never cut off, so it may have waited for the brokers beyond the limit.
            let was_slow = wait.elapsed().saturating_sub(looked_at) > limit.time() / SLOW_SHARE
                && clients.throttling.until(Api::Produce, began).is_none();
            let was_silent = !shortfall.silent.is_empty();
            let expired = Proof::of(wait.check(TOO_LATE)).filter(|_| was_slow || was_silent);
            if !was_silent {
                shortfall = TOO_LATE.to_owned().into();
            }
            whole = expired.is_none();
            break expired;
        };
        shortfall = first;
        if began.elapsed() >= EAGER
            && let Some((_, what)) = testbed.exited().await
        {
            shortfall = what.clone().into();
            only_writes_fail = false;
            break Some(Proof::Permanent(what));
        }
        tokio::time::sleep(testbed.pause() * 2).await;
    };
    searches.retain(|_, search| search.elapsed() >= limit.time());
    let unknown: BTreeSet<i32> = searches.into_keys().collect();
    if whole {
        shortfall = Shortfall::default();
    } else if !unknown.is_empty() {
        shortfall = no_longer_exist(clients, &unknown).into();
    }
    let is_throttled = only_writes_fail
        && !whole
        && unknown.is_empty()
        && clients.throttling.until(Api::Produce, began).is_some();
    let after = match whole {
        true => due.since.elapsed(),
        false => due.since.elapsed().max(wait.elapsed()),
    };
    let recovered = Recovered {
        whole,
        after,
        missing: shortfall.what.clone(),
        unknown,
    };
    let details = details(clients, &recovered, shortfall, is_throttled);
    let recorder = &clients.recorder;
    match proof {
        Some(proof) => {
            let proof = proof.described(recovered.missing.clone());
            recorder.stall(Stall::Recovery, proof, details);
        }
        None if whole => {
            let value = Value::Json(details);
            recorder.record(Event::new(Process::Sampler, Kind::Ok, RECOVERED, value));
        }
        None => recorder.not_recovered(&recovered.missing),
    }
    recovered
}

/// Whether every broker currently reports some partition of the topic as unknown.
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
) -> Option<Shortfall> {
    let silent = testbed.silent(views);
    if !silent.is_empty() {
        return Some(Shortfall {
            what: format!("brokers {silent:?} do not respond"),
            silent,
            ..Shortfall::default()
        });
    }
    let newest = newest(views);
    if newest.len() != usize::try_from(clients.partitions).unwrap_or(0) {
        let (listed, all) = (newest.len(), clients.partitions);
        return Some(format!("Metadata lists {listed} of {all} partitions").into());
    }
    for (partition, view) in &newest {
        if view.leader.is_none() {
            return Some(Shortfall {
                what: format!("partition {partition} has no leader"),
                number: Some(*partition),
                ..Shortfall::default()
            });
        }
        if view.isr.len() != view.replicas.len() {
            return Some(Shortfall {
                what: format!(
                    "partition {partition} is under-replicated: replicas {:?}, ISR {:?}",
                    view.replicas, view.isr
                ),
                number: Some(*partition),
                partition: Some(Unsettled::UnderReplicated(view.clone())),
                ..Shortfall::default()
            });
        }
    }
    None
}

/// Describes a reassignment that the controller still lists.
async fn reassignment(
    clients: &Clients,
    testbed: &Testbed,
    views: &BTreeMap<i32, ClusterView>,
) -> Option<Shortfall> {
    let brokers = &testbed.direct;
    let all = brokers.ids();
    let listed =
        brokers.reassignments_through(&clients.topic, clients.partitions, &all, WITHIN * 2);
    // A reassignment that contradicts itself must not hide one that is stuck for another reason.
    let listed = listed.await.ok()?.into_iter();
    let (partition, reassignment) = listed.min_by_key(|(_, one)| one.added_and_removed.len())?;
    let view = newest(views).remove(&partition)?;
    let what = format!(
        "the reassignment of partition {partition} has not finished: replicas {:?}, ISR {:?}",
        view.replicas, view.isr
    );
    Some(Shortfall {
        what,
        number: Some(partition),
        partition: Some(Unsettled::Reassigning(view, reassignment)),
        ..Shortfall::default()
    })
}

/// Whether a write to each partition is acknowledged. The first producer gives up soon, because it
/// may have stale metadata. The second one waits for a slow cluster.
async fn probe(
    clients: &Clients,
    plan: &mut Plan,
    wait: &Wait<'_>,
    shutdown: &ShutdownSignal,
) -> bool {
    let limits = &clients.settings.options.limits;
    let mut producer = clients.group();
    producer
        .settings
        .wait_for_responses(limits.response().time());
    producer.settings.delivery_timeout = clients.settings.delivery_timeout.min(BRIEFLY);
    if write_everywhere(&producer, plan).await {
        return true;
    }
    let time_left = wait.limit().time().saturating_sub(wait.elapsed());
    producer.settings.delivery_timeout = time_left.max(limits.response().time());
    let abandon = async {
        shutdown.reached(Shutdown::Graceful).await;
        producer.abandon();
        std::future::pending().await
    };
    tokio::select! {
        biased;
        is_acknowledged = write_everywhere(&producer, plan) => is_acknowledged,
        never = abandon => never,
    }
}

async fn write_everywhere(producer: &Clients, plan: &mut Plan) -> bool {
    let producer = producer.clone();
    let mut own_plan = plan.clone();
    let library = producer.settings.library;
    let work = Box::pin(async move {
        let is_acknowledged = probe::write_everywhere(&producer, &mut own_plan).await;
        (is_acknowledged, own_plan)
    });
    let (is_acknowledged, used_plan) = run_concurrently(library, "probe", work).await;
    *plan = used_plan;
    is_acknowledged
}

/// The value of the `recovered` operation.
fn details(
    clients: &Clients,
    recovered: &Recovered,
    shortfall: Shortfall,
    is_throttled: bool,
) -> Json {
    let mut value = json!({
        "topic": &*clients.topic,
        "seconds": recovered.after.as_secs_f64(),
        "missing": recovered.missing,
    });
    if !recovered.unknown.is_empty() {
        let keys = recovered.unknown.iter().map(|one| clients.key(*one));
        value["unknown-partitions"] = keys.collect();
    }
    if let Some(number) = shortfall.number {
        value["key"] = json!(clients.key(number));
    }
    if !shortfall.silent.is_empty() {
        value["silent"] = json!(shortfall.silent);
    }
    match shortfall.partition {
        Some(Unsettled::UnderReplicated(view)) => {
            value["replicas"] = json!(view.replicas);
            value["isr"] = json!(view.isr);
        }
        Some(Unsettled::Reassigning(view, reassignment)) => {
            value["replicas"] = json!(view.replicas);
            if !reassignment.added_and_removed.is_empty() {
                value[ADDED_AND_REMOVED] = json!(reassignment.added_and_removed);
            }
        }
        None => {}
    }
    if is_throttled {
        value["throttled"] = json!(true);
    }
    value
}
