//! Consumers of the main phase as members of one group (`--members`, `--sub-via subscribe`). A
//! member commits its position after each poll that returned records.
//!
//! Offset 0 is committed before any member joins, so that no member ever has to reset its offset:
//! an offset out of range crashes it, like a consumer without a group. If records there have been
//! deleted, the member first commits the offset behind them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use nemesis_core::Client;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

pub use super::committed::group_of;
use super::consumers::{POLL, polled, record_start};
use super::{Clients, committed, threads};
use crate::clients::own::SESSION;
use crate::clients::{AssignmentChange, Member, ReadProblem, code_name, code_text, expect_ready};
use checker_history::client_library::UNKNOWN;
use checker_history::transactions::{UNANSWERED, UNANSWERED_COUNTS};
use harness_base::history::{Event, Kind, Process, Value};
use harness_kafka::kafka::Membership;

/// Before a member that ended is replaced.
const BACKOFF: Duration = Duration::from_millis(500);
/// Milliseconds between two disruptions of a member.
const STEADY_MS: std::ops::Range<u64> = 2_000..14_000;

/// Schedules when a member leaves, crashes or pauses on its own. A simulation has no processes for
/// the nemesis to kill or pause, and a group that never rebalances proves little.
pub struct MemberChurn {
    rng: ChaCha8Rng,
    next: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum Disruption {
    Leave,
    Crash,
    Pause,
}

impl MemberChurn {
    /// The whole schedule is drawn from `rng`.
    pub fn new(mut rng: ChaCha8Rng) -> Self {
        let next = Instant::now() + Duration::from_millis(rng.random_range(STEADY_MS));
        Self { rng, next }
    }

    pub(super) fn due(&mut self, clients: &Clients) -> Option<Disruption> {
        if Instant::now() < self.next || !clients.may_disturb() {
            return None;
        }
        self.next =
            Instant::now() + SESSION * 2 + Duration::from_millis(self.rng.random_range(STEADY_MS));
        // Only a paused member comes back as a zombie.
        let churn = [
            Disruption::Leave,
            Disruption::Crash,
            Disruption::Pause,
            Disruption::Pause,
        ];
        Some(churn[self.rng.random_range(0..churn.len())])
    }
}

/// Spawns a thread for a member, which polls until the clients are stopped.
pub(crate) fn spawn(
    clients: &Clients,
    number: u32,
    pause: Duration,
    rng: Option<ChaCha8Rng>,
) -> std::io::Result<JoinHandle<()>> {
    threads::spawn(clients, Client::Consumer { number }, move |clients| {
        expect_ready(run(clients, pause, rng.clone().map(MemberChurn::new)));
    })
}

/// Runs a member, replacing it whenever it ends, until the clients are stopped.
pub async fn run(clients: &Clients, pause: Duration, mut churn: Option<MemberChurn>) {
    while !clients.stopping() {
        if !is_stopped(clients) {
            run_one(clients, pause, &mut churn).await;
        }
        if clients.wait(BACKOFF).await {
            return;
        }
    }
}

fn is_stopped(clients: &Clients) -> bool {
    clients.stopping() || clients.is_group_stopped.load(Ordering::Relaxed)
}

/// One process, until it cannot go on or is stopped.
async fn run_one(clients: &Clients, pause: Duration, churn: &mut Option<MemberChurn>) {
    let process = clients.new_process();
    let Some(mut reader) = subscribe(clients, process) else {
        return;
    };
    while !is_stopped(clients) {
        resume(clients, process, &mut reader).await;
        let (next, ends) = poll(clients, process, &mut reader).await;
        // Between the poll and its commit, where a disruption matters most.
        match churn
            .as_mut()
            .filter(|_| !next.is_empty())
            .and_then(|churn| churn.due(clients))
        {
            Some(Disruption::Leave) => break,
            Some(Disruption::Crash) => return clients.record_crash(process),
            Some(Disruption::Pause) => outlast_session(clients).await,
            None => {}
        }
        // An indeterminate commit ends a process of the history.
        let committed =
            next.is_empty() || commit(clients, process, &mut reader, &next).await != Kind::Info;
        if ends && committed {
            clients.record_crash(process);
        }
        if ends || !committed || !pause.is_zero() && clients.wait(pause).await {
            break;
        }
    }
    end(clients, reader).await;
}

/// Leaves the group for good if no replacement is to follow soon.
pub(super) async fn end(clients: &Clients, member: Member) {
    match is_stopped(clients) && !clients.retired() {
        true => member.leave().await,
        false => member.make_way().await,
    }
}

/// Does nothing until the coordinator has surely removed the member.
pub(super) async fn outlast_session(clients: &Clients) {
    clients.wait(longest_pause(clients)).await;
}

pub(crate) fn longest_pause(clients: &Clients) -> Duration {
    clients.settings.session_timeout() * 2
}

/// Fetches the offsets of new partitions, as one recorded operation, if the member is our own.
pub(super) async fn resume(clients: &Clients, process: Process, reader: &mut Member) {
    if let Member::Own(member) = reader
        && member.needs_offsets()
    {
        committed::fetch(clients, process, member.resume()).await;
    }
}

/// Joins the group, as one recorded operation.
pub(super) fn subscribe(clients: &Clients, process: Process) -> Option<Member> {
    let keys: Vec<String> = (0..clients.partitions).map(|p| clients.key(p)).collect();
    let event = |kind| {
        let mut event = Event::new(process, kind, "subscribe", Value::Json(json!(keys)));
        // A library under test may reset its position whatever it was told.
        if kind == Kind::Ok && clients.library_client.is_none() {
            super::consumers::declare_resets(clients, false, &mut event);
        }
        in_group(clients, None, event)
    };
    let (topic, group) = (&clients.topic, clients.group_name());
    let (partitions, run) = (clients.partitions, clients.run);
    let join = || Member::join(&clients.settings, &group, topic, partitions, run);
    record_start(clients, event, join)
}

/// Adds the group to an event, and the member id and generation if they are known.
pub(crate) fn in_group(
    clients: &Clients,
    membership: Option<&Membership>,
    mut event: Event,
) -> Event {
    let mut add = |name: &str, value| event.beside.insert(name.to_owned(), value);
    add("group", json!(clients.group_name()));
    if let Some(membership) = membership {
        add("member", json!(membership.member.as_str()));
        add("generation", json!(membership.generation));
        if let Some(instance) = clients.settings.instance() {
            add("instance", json!(instance));
        }
    }
    event
}

/// One poll as one recorded operation. Returns the offsets to commit, and whether there was a fatal
/// error.
async fn poll(clients: &Clients, process: Process, reader: &mut Member) -> (Vec<(i32, i64)>, bool) {
    clients.record(process, Kind::Invoke, "poll", Value::Polling);
    let (received, moved) = reader.poll(POLL).await;
    let received = clients.without_foreign(received);
    let mut next = BTreeMap::new();
    for record in &received.records {
        clients.note_polled_by_member(record.partition, record.offset);
        next.insert(record.partition, record.offset + 1);
    }
    let event = polled(clients, process, &received);
    let ends = received.problems.iter().any(|problem| problem.ends);
    if ends || !next.is_empty() {
        clients.stats.served.fetch_add(1, Ordering::Relaxed);
    }
    let out_of_range = |it: &&ReadProblem| it.code == "_AUTO_OFFSET_RESET";
    let overtaken = received.problems.iter().filter(out_of_range);
    for partition in overtaken.filter_map(|problem| problem.partition) {
        let kept = clients.first_kept(partition);
        if kept > next.get(&partition).copied().unwrap_or(0) {
            next.insert(partition, kept);
        }
    }
    let event = in_group(clients, reader.membership(), event);
    (clients.recorder).record(with_rebalances(clients, &moved, event));
    (next.into_iter().collect(), ends)
}

/// Adds the changes of assignment to the event that completes a poll.
pub(crate) fn with_rebalances(
    clients: &Clients,
    moved: &[AssignmentChange],
    mut event: Event,
) -> Event {
    if !moved.is_empty() {
        let log = moved.iter().map(|moved| rebalance_json(clients, moved));
        let log: Vec<Json> = log.collect();
        event.beside.insert("rebalance-log".to_owned(), json!(log));
    }
    event
}

fn rebalance_json(clients: &Clients, moved: &AssignmentChange) -> Json {
    let keys: Vec<String> = moved.partitions.iter().map(|p| clients.key(*p)).collect();
    json!({"keys": keys, "assigned": moved.assigned})
}

/// Commits as one recorded operation, and returns the outcome.
async fn commit(
    clients: &Clients,
    process: Process,
    reader: &mut Member,
    next: &[(i32, i64)],
) -> Kind {
    let value = committed::value(clients, next);
    let membership = reader.membership().cloned();
    let event = |kind| {
        let event = Event::new(process, kind, "commit-offsets", value.clone());
        in_group(clients, membership.as_ref(), event)
    };
    clients.recorder.record(event(Kind::Invoke));
    let (kind, error) = match reader.commit(next).await {
        Ok(()) => {
            clients.stats.commits.fetch_add(1, Ordering::Relaxed);
            (Kind::Ok, None)
        }
        Err(why) => {
            let kind = if why.refused { Kind::Fail } else { Kind::Info };
            let code = why.code();
            let error = json!({"code": code_name(code), "message": code_text(code)});
            (kind, Some(error))
        }
    };
    let mut completion = event(kind).with_error(error);
    let unanswered = match kind {
        Kind::Ok => reader.unanswered_commits(),
        _ => Some(0),
    };
    if kind == Kind::Ok && !clients.knows_unanswered_requests() {
        (completion.beside).insert(UNANSWERED.to_owned(), json!(UNKNOWN));
    } else if unanswered != Some(0) {
        let beside = &mut completion.beside;
        beside.insert(UNANSWERED.to_owned(), json!(["OffsetCommit"]));
        if let Some(count) = unanswered {
            beside.insert(UNANSWERED_COUNTS.to_owned(), json!({"OffsetCommit": count}));
        }
    }
    clients.recorder.record(completion);
    kind
}
