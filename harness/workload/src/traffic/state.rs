//! The state that all clients of a run share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nemesis_core::Client;
use serde_json::Value as Json;
use tokio::sync::Notify;

use super::throttling::{Api, Throttling};
use super::variant::Variant;
use crate::clients::library_client::LibraryClient;
use crate::clients::subprocess::SlotOccupant;
use crate::clients::{
    Acks, ClientSettings, ClientSlots, ClientTask, DeliveryOutcome, Library, Outgoing, Responders,
    TaskSlots,
};
use harness_base::flag::Definition;
use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_base::limits::Limits;
use harness_base::note::{self, Note};
use harness_base::threads::lock;
use harness_kafka::kafka::Brokers;

/// Counters for progress and for the end of the main phase; no finding rests on them.
#[derive(Debug, Default)]
pub struct Stats {
    /// Messages whose send was invoked.
    pub invoked: AtomicU64,
    pub acknowledged: AtomicU64,
    /// Producers that have had a whole batch acknowledged.
    pub begun: AtomicU32,
    /// Messages that definitely were not persisted.
    pub failed: AtomicU64,
    /// Messages with an indeterminate outcome.
    pub unknown: AtomicU64,
    /// Records polled at an offset not seen before, by the consumers of the main phase.
    pub polled: AtomicU64,
    /// Polls in which a group member received records, or found that it cannot continue.
    pub served: AtomicU64,
    /// Commits of members that were acknowledged.
    pub commits: AtomicU64,
    /// Records read by the current drain.
    pub drained: AtomicU64,
    /// Records whose checksum or identity was wrong.
    pub corrupt: AtomicU64,
    /// The variants of transactions that have been begun.
    pub(crate) variants: Mutex<BTreeSet<Variant>>,
    pub(crate) has_replaced_producer: AtomicBool,
    unanswered: Mutex<BTreeMap<i32, u64>>,
}

impl Stats {
    /// The partitions with a send since their last acknowledgement, each with the number of
    /// messages that were invoked before the first such send.
    pub fn unanswered(&self) -> BTreeMap<i32, u64> {
        lock(&self.unanswered).clone()
    }

    pub(crate) fn note_invoked(&self, batch: &[Outgoing]) {
        let earlier = self
            .invoked
            .fetch_add(batch.len() as u64, Ordering::Relaxed);
        let mut unanswered = lock(&self.unanswered);
        for message in batch {
            unanswered.entry(message.partition).or_insert(earlier);
        }
    }

    pub(crate) fn note_outcomes(&self, batch: &[Outgoing], outcomes: &[DeliveryOutcome]) {
        let mut unanswered = lock(&self.unanswered);
        for (message, outcome) in batch.iter().zip(outcomes) {
            if matches!(outcome, DeliveryOutcome::Acknowledged(_)) {
                unanswered.remove(&message.partition);
            }
        }
    }

    /// Acknowledged messages that no consumer of the main phase has read yet.
    pub fn unseen(&self) -> u64 {
        let acknowledged = self.acknowledged.load(Ordering::Relaxed);
        acknowledged.saturating_sub(self.polled.load(Ordering::Relaxed))
    }
}

/// Shared by the clients of one topic; cheap to clone.
#[derive(Clone)]
pub struct Clients {
    pub recorder: Recorder,
    pub settings: ClientSettings,
    /// The topic, fresh in this run unless it is shared.
    pub topic: Arc<str>,
    pub partitions: i32,
    /// Distinguishes this run's messages from another's.
    pub run: u64,
    pub stats: Arc<Stats>,
    /// Set if faults may kill and pause the processes of these clients.
    pub slots: Option<Arc<ClientSlots>>,
    /// The same for the harness's own clients, which are tasks.
    task_slots: Option<Arc<TaskSlots>>,
    /// Set if this is one client of the library under test.
    pub(crate) library_client: Option<Arc<LibraryClient>>,
    /// Until when brokers throttle them.
    pub throttling: Arc<Throttling>,
    /// Operations of the main phase's producers that failed or are indeterminate.
    pub failed_sends: Arc<AtomicU32>,
    /// The transactional ids whose last InitProducerId has failed, over all topics of the run.
    pub(super) uninitialised_ids: Arc<Mutex<BTreeSet<String>>>,
    /// A producer of the main phase is replaced after this many batches; 0 for no limit.
    producer_lifetime: u32,
    /// This client has been replaced in its slot.
    retired: Arc<AtomicBool>,
    /// Process numbers are unique in a run, over all its topics.
    next_process: Arc<AtomicU64>,
    /// By partition, the first offset that no consumer of the main phase has read.
    seen_to: Arc<Vec<AtomicI64>>,
    /// The same for the members of the group alone.
    group_seen_to: Arc<Vec<AtomicI64>>,
    /// By partition, the highest acknowledged offset plus one.
    acknowledged_to: Arc<Vec<AtomicI64>>,
    /// By partition, the offset below which records may have been deleted.
    deleted_to: Arc<Vec<AtomicI64>>,
    /// The members are to leave their group, and stay out of it.
    pub(crate) is_group_stopped: Arc<AtomicBool>,
    /// No client of the run may crash, pause, leave or abort on purpose any more.
    have_disturbances_ended: Arc<AtomicBool>,
    /// A broker responded with UNSUPPORTED_COMPRESSION_TYPE.
    pub was_codec_refused: Arc<AtomicBool>,
    /// Whether the offsets of acknowledgements are recorded.
    pub trusts_acked_offsets: bool,
    /// The run's producers are not idempotent, so that it matters who acknowledged a send and what
    /// was retried. Elsewhere those fields would only make the history larger.
    pub(super) records_attempts: bool,
    /// Translates the ids of brokers. Without it, the history does not say which one responded.
    pub brokers: Option<Arc<Brokers>>,
    control: Arc<Control>,
    /// The name of their group, unless it is the run's main one.
    other_group: Option<String>,
    pub(super) shared: Option<Arc<super::shared_topic::SharedTopic>>,
}

/// The signals to and from a set of clients.
#[derive(Debug, Default)]
struct Control {
    /// No further operations begin.
    stop: AtomicBool,
    /// Operations in flight are abandoned.
    abandon: AtomicBool,
    waiting: Mutex<()>,
    stopped: Condvar,
    /// Like `stopped`, for asynchronous waiters.
    notified: Notify,
}

impl Control {
    fn lock(&self) -> MutexGuard<'_, ()> {
        lock(&self.waiting)
    }
}

/// Raises the end offset of `partition` past `offset`, and returns its previous value.
fn advance(ends: &[AtomicI64], partition: i32, offset: i64) -> Option<i64> {
    let end = ends.get(usize::try_from(partition).ok()?)?;
    Some(end.fetch_max(offset.saturating_add(1), Ordering::Relaxed))
}

/// The name of a run's group, given [`Clients::stem`]. It is new in each run.
pub fn group_of(topic: &str) -> String {
    format!("{topic}-group")
}

fn from_zero(partitions: i32) -> Arc<Vec<AtomicI64>> {
    Arc::new((0..partitions).map(|_| AtomicI64::new(0)).collect())
}

impl Clients {
    /// Clients of `topic`, with process numbers from 0.
    pub fn new(
        recorder: Recorder,
        settings: ClientSettings,
        topic: Arc<str>,
        partitions: i32,
        run: u64,
    ) -> Self {
        Self {
            records_attempts: !settings.idempotence && settings.acks != Acks::Zero,
            recorder,
            settings,
            topic,
            partitions,
            run,
            stats: Arc::new(Stats::default()),
            slots: None,
            task_slots: None,
            library_client: None,
            trusts_acked_offsets: true,
            brokers: None,
            throttling: Arc::default(),
            failed_sends: Arc::default(),
            uninitialised_ids: Arc::default(),
            producer_lifetime: 0,
            retired: Arc::default(),
            next_process: Arc::new(AtomicU64::new(0)),
            seen_to: from_zero(partitions),
            group_seen_to: from_zero(partitions),
            acknowledged_to: from_zero(partitions),
            deleted_to: from_zero(partitions),
            control: Arc::new(Control::default()),
            other_group: None,
            is_group_stopped: Arc::default(),
            have_disturbances_ended: Arc::default(),
            was_codec_refused: Arc::default(),
            shared: None,
        }
    }

    /// A copy for another topic of the same run; process numbers continue.
    pub fn on_topic(&self, topic: Arc<str>) -> Self {
        Self {
            topic,
            stats: Arc::new(Stats::default()),
            seen_to: from_zero(self.partitions),
            group_seen_to: from_zero(self.partitions),
            acknowledged_to: from_zero(self.partitions),
            deleted_to: from_zero(self.partitions),
            control: Arc::new(Control::default()),
            ..self.clone()
        }
    }

    /// The same for a topic with another number of partitions.
    pub(crate) fn on_partitions(&self, topic: &str, partitions: i32) -> Self {
        Self {
            partitions,
            ..self.clone()
        }
        .on_topic(topic.into())
    }

    /// A copy that uses the harness's own client, and so can run as a task.
    pub(crate) fn own(&self) -> Self {
        let mut own = self.clone();
        own.settings.library = Library::Own;
        own
    }

    /// A copy with its own stop signal.
    pub fn group(&self) -> Self {
        Self {
            control: Arc::new(Control::default()),
            ..self.clone()
        }
    }

    /// A copy that shares the stop signal of `other`.
    pub(crate) fn stopping_with(self, other: &Self) -> Self {
        let control = other.control.clone();
        Self { control, ..self }
    }

    /// A copy for another group, which may commit its offsets in transactions.
    pub(crate) fn in_group(&self, name: String) -> Self {
        Self {
            other_group: Some(name),
            ..self.clone()
        }
    }

    pub(crate) fn group_name(&self) -> String {
        let main = || group_of(self.stem());
        self.other_group.clone().unwrap_or_else(main)
    }

    pub(super) fn commits_in_transactions(&self) -> bool {
        self.other_group.is_some()
    }

    /// Lets faults kill and freeze each client of the main phase.
    pub fn exposed_to_faults(self) -> Self {
        match self.settings.library {
            Library::Own => Self {
                task_slots: Some(Arc::default()),
                ..self
            },
            Library::Librdkafka => Self {
                slots: Some(Arc::default()),
                ..self
            },
        }
    }

    /// The slots of the harness's own clients, if they are exposed to faults.
    pub fn task_slots(&self) -> Option<Arc<TaskSlots>> {
        self.task_slots.clone()
    }

    /// A copy whose producers are replaced after `batches` batches, unless that is 0.
    pub(crate) fn with_producer_lifetime(&self, batches: u32) -> Self {
        Self {
            producer_lifetime: batches,
            ..self.clone()
        }
    }

    /// Whether a producer that has sent `batches` batches is to be replaced.
    pub(super) fn is_due_for_replacement(&self, batches: u32) -> bool {
        let is_due = (1..=batches).contains(&self.producer_lifetime);
        self.stats
            .has_replaced_producer
            .fetch_or(is_due, Ordering::Relaxed);
        is_due
    }

    /// A copy for one named client.
    pub fn named(&self, client: Client) -> Self {
        let mut one = self.clone();
        one.settings.identity.client = Some(client);
        one
    }

    /// A copy for the current occupant of a slot.
    pub fn of(&self, occupant: &SlotOccupant) -> Self {
        let mut one = self.clone();
        one.settings.identity.slot = Some(occupant.slot());
        one.retired = occupant.retired();
        one
    }

    /// The same for an occupant that is a task.
    pub(crate) fn of_task(&self, task: &ClientTask) -> Self {
        let mut one = self.clone();
        one.retired = task.retired.clone();
        one
    }

    /// A copy that is the same client as `other`, and is replaced with it.
    pub(crate) fn as_part_of(&self, other: &Self) -> Self {
        let mut one = self.clone();
        one.settings.identity = other.settings.identity.clone();
        one.retired = other.retired.clone();
        one.library_client = other.library_client.clone();
        one
    }

    /// Whether this client has been replaced: it finishes its operation, and starts no other.
    pub fn retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// A process number that was never used.
    pub fn new_process(&self) -> Process {
        let number = self.next_process.fetch_add(1, Ordering::Relaxed);
        if let Some(client) = &self.library_client {
            client.record_process(number);
        }
        Process::Client(number)
    }

    /// Ends what the clients of the run do on purpose to disturb their groups. A member that
    /// crashes holds up its group for a whole session, which would look like a stall.
    pub fn end_disturbances(&self) {
        self.have_disturbances_ended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn may_disturb(&self) -> bool {
        !self.have_disturbances_ended.load(Ordering::Relaxed)
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.settings.options.limits
    }

    /// The key of a partition in the history.
    pub fn key(&self, partition: i32) -> String {
        format!("{}-{partition}", self.topic)
    }

    pub fn record(&self, process: Process, kind: Kind, f: &'static str, value: Value) {
        self.recorder.record(Event::new(process, kind, f, value));
    }

    pub(crate) fn note(&self, kind: note::Kind, text: impl ToString) {
        self.recorder.note(Note::new(kind, text));
    }

    /// Notes that the run has left out what `flag` asks for.
    pub(crate) fn note_left_out(&self, flag: &Definition, text: impl ToString) {
        let note = Note::new(note::Kind::WorkloadLeftOut, text);
        self.recorder.note(note.of_flag(flag));
    }

    /// Records that a broker throttled a client for so long, if it did.
    pub(super) fn note_throttled(&self, api: Api, time: Option<Duration>) {
        self.throttling.note(&self.recorder, api, time);
    }

    /// Records that a client crashed between two operations; its process number is retired.
    pub(crate) fn record_crash(&self, process: Process) {
        for kind in [Kind::Invoke, Kind::Info] {
            self.record(process, kind, "crash", Value::Json(Json::Null));
        }
    }

    /// Lets operations in flight complete, and starts no further ones.
    pub fn stop(&self) {
        let _guard = self.control.lock();
        self.control.stop.store(true, Ordering::Release);
        self.control.stopped.notify_all();
        self.control.notified.notify_waiters();
    }

    /// Like [`Clients::stop`], and abandons the operations in flight.
    pub fn abandon(&self) {
        self.control.abandon.store(true, Ordering::Release);
        self.stop();
    }

    /// Whether no further operations may begin.
    pub fn stopping(&self) -> bool {
        let stopped = self.control.stop.load(Ordering::Acquire) || self.retired();
        let is_dismissed = self
            .library_client
            .iter()
            .any(|client| client.is_dismissed());
        stopped || is_dismissed || self.recorder.failure().is_some()
    }

    /// Whether operations in flight are to be abandoned.
    pub fn abandoned(&self) -> bool {
        self.control.abandon.load(Ordering::Acquire)
    }

    /// Waits for `pause`, or less if the clients are stopped; returns whether they are.
    pub async fn wait(&self, pause: Duration) -> bool {
        if self.settings.library == Library::Librdkafka {
            return self.block(pause);
        }
        let notified = self.control.notified.notified();
        if !self.stopping() && !pause.is_zero() {
            // An error means that the pause has elapsed.
            let _ = tokio::time::timeout(pause, notified).await;
        }
        self.stopping()
    }

    fn block(&self, pause: Duration) -> bool {
        let guard = self.control.lock();
        if !self.stopping() && !pause.is_zero() {
            let waited = self
                .control
                .stopped
                .wait_timeout_while(guard, pause, |()| !self.stopping());
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        }
        self.stopping()
    }

    /// Notes that `offset` of `partition` was acknowledged.
    pub(crate) fn note_acknowledged(&self, partition: i32, offset: i64) {
        advance(&self.acknowledged_to, partition, offset);
    }

    /// By partition, the highest acknowledged offset plus one: no high watermark may be lower.
    pub fn acknowledged_to(&self) -> Vec<i64> {
        let each = self.acknowledged_to.iter();
        each.map(|to| to.load(Ordering::Relaxed)).collect()
    }

    /// By partition, the first offset that no consumer of the main phase has read.
    pub fn seen_to(&self) -> Vec<i64> {
        let each = self.seen_to.iter();
        each.map(|to| to.load(Ordering::Relaxed)).collect()
    }

    /// Like [`Clients::note_polled`], for a member of the group.
    pub(crate) fn note_polled_by_member(&self, partition: i32, offset: i64) {
        advance(&self.group_seen_to, partition, offset);
        self.note_polled(partition, offset);
    }

    /// By partition, the first offset that no member of the group has read.
    pub(crate) fn group_seen_to(&self) -> Vec<i64> {
        let each = self.group_seen_to.iter();
        each.map(|to| to.load(Ordering::Relaxed)).collect()
    }

    /// By key, the node that was the only one to respond; `None` if no such node is known.
    pub(super) fn nodes_of(&self, responders: &Responders) -> Option<Json> {
        let brokers = self.brokers.as_ref()?;
        let named = |(partition, id)| Some((self.key(partition), brokers.known_node(id)?.into()));
        let by_key = serde_json::Map::from_iter(responders.sole().filter_map(named));
        (!by_key.is_empty()).then(|| by_key.into())
    }

    /// Notes that the records of `partition` below `before` may have been deleted.
    pub(crate) fn note_deleted(&self, partition: i32, before: i64) {
        advance(&self.deleted_to, partition, before - 1);
    }

    /// The first offset of `partition` that is not known to be deleted.
    pub(crate) fn first_kept(&self, partition: i32) -> i64 {
        let at = usize::try_from(partition).ok();
        let deleted_to = at.and_then(|at| self.deleted_to.get(at));
        deleted_to.map_or(0, |to| to.load(Ordering::Relaxed))
    }

    /// Notes that `offset` of `partition` was read; counts it if it is new.
    pub(crate) fn note_polled(&self, partition: i32, offset: i64) {
        if advance(&self.seen_to, partition, offset).is_some_and(|seen_to| seen_to <= offset) {
            self.stats.polled.fetch_add(1, Ordering::Relaxed);
        }
    }
}
