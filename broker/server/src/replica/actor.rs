//! The partition actor: the single writer of a partition's log, core and producer state.
//!
//! In each turn it drains its mailbox, handles the messages, publishes one view, and only then
//! sends responses. A response is thus never ahead of the published view. The pure core makes the
//! decisions, and this module executes them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::records::batch::{BatchHeader, ProducedBatch};
use broker_base::seeded_bug::{BugSet, SeededBug};
use broker_base::types::{
    Acks, BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition,
    TransactionNumber,
};
use broker_log::{AppendError, Arrivals, PartitionLog};
use broker_rules::replication::alarm::{AlarmWatch, Change, Facts};
use broker_rules::replication::core::{Effect, ReplicaCore};
use broker_rules::replication::leader::{AppendRefusal, Completion, FetchOutcome, FollowerFetch};
use broker_rules::replication::producers::{AppendedBatch, SequencedBatch};
use broker_rules::replication::unclean_recovery::UncleanRecovery;
use broker_rules::txn::Outcome;
use broker_runtime::moments;
use broker_runtime::moments::Moment;
use kafka_protocol::ResponseError;
use tokio::sync::{mpsc, oneshot};
use tracing::{info, warn};

use crate::replica::changes::Counter;
use crate::replica::cleaned::Reports;
use crate::replica::partition::{FollowOutcome, Message, ProduceFailure, ProduceOutcome, Produced};
use crate::replica::publication::Publication;
use crate::replica::publish::{facts_of, trace_view, view_of};
use crate::replica::repeated_fetches::RepeatedFetches;
use crate::replica::sequences::{Producers, sequenced, unreadable};
use crate::replica::shared::Shared;
use crate::replica::view::{Published, SWEEP_FROM, VisibleHw};
use crate::replica::waiters::ProduceWaiters;

mod compaction;
mod deletion;
mod following;
mod idleness;
mod proposals;
mod remembering;
mod repair;
mod transactions;
mod unclean_recovery;

/// Maximum messages handled between two views.
const MESSAGES_PER_TURN: usize = 256;

/// The epoch in which a batch may be acknowledged, and its first and last offset.
type AckRange = (LeaderEpoch, Offset, Offset);

/// A produce request that waits for its records to be held.
struct Waiting {
    epoch: LeaderEpoch,
    base_offset: Offset,
    max_timestamp: i64,
    reply: oneshot::Sender<ProduceOutcome>,
}

/// The writer of one partition.
pub(super) struct Actor {
    shared: Arc<Shared>,
    tp: TopicPartition,
    log: PartitionLog,
    core: ReplicaCore,
    /// `None` if the log could not be read.
    producers: Option<Producers>,
    /// When to retry reading the producer state, on the core's clock.
    retry_rebuild_at: Duration,
    /// The first offset that cannot be read, and since when.
    unreadable: Option<(Offset, Duration)>,
    /// A request to hand the leadership over is in flight.
    handing_over: Arc<AtomicBool>,
    /// The broker restarted uncleanly, and this replica has not been in sync since.
    may_be_incomplete: bool,
    recovery: Option<UncleanRecovery>,
    /// Batches appended but not yet folded; only with the seeded bug check-then-act-sequences.
    unfolded: Vec<(SequencedBatch, Offset)>,
    /// Each producer's batches that wait for its transaction to be verified.
    verifying: BTreeMap<ProducerId, transactions::Verifying>,
    /// The epoch and sequence number of each producer's batch whose verification failed.
    unverified: BTreeMap<ProducerId, (ProducerEpoch, i32)>,
    mailbox: mpsc::UnboundedReceiver<Message>,
    own_mailbox: mpsc::WeakUnboundedSender<Message>,
    /// A [`Message::Held`] is already queued.
    held_pending: Arc<AtomicBool>,
    published: Published,
    /// Counts the published views.
    pub(super) counter: Counter,
    visible_hw: VisibleHw,
    produces: ProduceWaiters<Waiting>,
    /// Fetchers that wait for the next fetch position.
    settling: Vec<oneshot::Sender<FollowOutcome>>,
    /// The fetcher knows of the fetch position, or waits for the next one.
    has_position: bool,
    /// Each follower's log start offset, as last reported in this epoch.
    starts: BTreeMap<BrokerId, Offset>,
    cleaned: Arc<Reports>,
    /// This turn's responses, sent after the view is published.
    responses: Vec<Response>,
    /// The log or its held end changed in this turn.
    grew: bool,
    /// The alarms have not been checked since the last change.
    changed_since_tick: bool,
    /// The next tick has been requested.
    awaits_tick: bool,
    repeated: Option<Arc<RepeatedFetches>>,
    alarms: AlarmWatch,
    arrivals: Arrivals,
    producer_arrivals: Arrivals,
}

enum Response {
    Produce(oneshot::Sender<ProduceOutcome>, ProduceOutcome),
    Fetch(oneshot::Sender<FetchOutcome>, FetchOutcome),
    Delete(
        oneshot::Sender<Result<Offset, ResponseError>>,
        Result<Offset, ResponseError>,
    ),
}

impl Actor {
    /// Creates a replica that has no leader until the first image arrives.
    pub(super) fn new(
        shared: Arc<Shared>,
        log: PartitionLog,
        mailbox: mpsc::UnboundedReceiver<Message>,
        own_mailbox: mpsc::WeakUnboundedSender<Message>,
        held_pending: Arc<AtomicBool>,
    ) -> Self {
        let hw = log.checkpointed_high_watermark();
        let core = ReplicaCore::new(shared.settings.clone(), hw, &log);
        let mut visible_hw = VisibleHw::new(core.hw(), shared.started.elapsed());
        let alarms = AlarmWatch::default();
        let starts = BTreeMap::new();
        let view = view_of(&shared, &core, &log, &starts, &alarms, &mut visible_hw);
        let mut actor = Self {
            tp: log.topic_partition(),
            producers: None,
            retry_rebuild_at: Duration::ZERO,
            unreadable: None,
            handing_over: Arc::default(),
            may_be_incomplete: shared.meta.started_uncleanly(),
            recovery: None,
            unfolded: Vec::new(),
            verifying: BTreeMap::new(),
            unverified: BTreeMap::new(),
            published: Arc::new(Publication::new(Arc::new(view), SWEEP_FROM)),
            counter: shared.counters.allocate(),
            shared,
            log,
            core,
            mailbox,
            own_mailbox,
            held_pending,
            visible_hw,
            produces: ProduceWaiters::default(),
            settling: Vec::new(),
            has_position: false,
            starts,
            cleaned: Arc::default(),
            responses: Vec::new(),
            grew: false,
            changed_since_tick: true,
            awaits_tick: false,
            repeated: None,
            arrivals: Arrivals::default(),
            producer_arrivals: Arrivals::default(),
            alarms,
        };
        actor.rebuild_producers();
        actor
    }

    /// The publication of this actor's views.
    pub(super) fn published(&self) -> Published {
        Arc::clone(&self.published)
    }

    /// Runs until it is stopped or all senders are dropped.
    pub(super) async fn run(mut self) {
        let mut turn = Vec::with_capacity(MESSAGES_PER_TURN);
        loop {
            if self.mailbox.recv_many(&mut turn, MESSAGES_PER_TURN).await == 0 {
                return;
            }
            let mut stop = None;
            for message in turn.drain(..) {
                match message {
                    Message::Stop { done } => stop = Some(done),
                    message => self.handle(message),
                }
            }
            self.end_turn();
            if let Some(done) = stop {
                self.snapshot_producers(true);
                self.fail_waiting("this replica is stopping");
                self.send_responses();
                drop(self);
                let _ = done.send(());
                return;
            }
        }
    }

    fn handle(&mut self, message: Message) {
        let now = self.now();
        self.record_repeated_fetches();
        // Retention changes the log rarely, and then sets `grew`.
        self.changed_since_tick |= !matches!(
            message,
            Message::Retain { .. } | Message::ExpireProducers(_)
        );
        match message {
            Message::Append {
                batch,
                acks,
                reply,
                share,
            } => {
                drop(share);
                let batch = batch.stamped(broker_runtime::clock::unix_millis);
                self.append(batch.header(), Ok(&batch), acks, None, reply);
            }
            Message::AppendAt { at, reply, .. } if at != self.log.written_end() => {
                let why = "another leader has written meanwhile";
                self.refuse(reply, ResponseError::NotLeaderOrFollower, why);
            }
            Message::AppendAt {
                batch, acks, reply, ..
            } => self.append(batch.header(), Ok(&batch), acks, None, reply),
            Message::Inadmissible {
                header,
                failure,
                acks,
                reply,
            } => self.append(&header, Err(failure), acks, None, reply),
            Message::Transaction(request) => self.handle_transaction(request),
            Message::Compaction(request) => self.handle_compaction(request),
            Message::Fetch {
                fetch,
                log_start,
                reply,
            } => {
                let outcome = self.serve(&fetch, log_start);
                self.responses.push(Response::Fetch(reply, outcome));
            }
            Message::Fetched {
                answer,
                records,
                log_start,
                taken,
            } => {
                if self.follow(&answer, &records, log_start) {
                    self.settling.push(taken);
                } else {
                    let _ = taken.send(FollowOutcome::Refused);
                }
            }
            Message::Image(meta) => self.adopt(&meta),
            Message::Held => {
                self.held_pending.store(false, Ordering::Release);
                self.log.adopt_relocations();
                self.grew = true;
            }
            Message::Altered(proposal, reply) => {
                let effects = self.core.alter_reply(&proposal, &reply, &self.log, now);
                self.apply_effects(effects);
            }
            Message::Tick => {
                self.recover();
                self.retry_damaged();
                let effects = self.core.tick(&self.log, now);
                self.apply_effects(effects);
                self.produces.retain(|waiting| !waiting.reply.is_closed());
                self.check_alarms(now);
                (self.changed_since_tick, self.awaits_tick) = (false, false);
            }
            Message::Retain { retention, now } => self.retain(&retention, now),
            Message::ExpireProducers(after) => self.expire_producers(after),
            Message::Damaged(offset) => {
                self.note_damage(offset);
                // A consumer of committed transactions may be waiting for the producer state.
                self.producers();
            }
            Message::Delete { before, reply } => {
                let deleted = self.delete_records(before);
                self.responses.push(Response::Delete(reply, deleted));
            }
            Message::Stop { .. } => {}
        }
    }

    /// Handles a fetch from a follower whose log starts at `follower_start`.
    fn serve(&mut self, fetch: &FollowerFetch, follower_start: Offset) -> FetchOutcome {
        if let Some(recovery) = &mut self.recovery {
            recovery.record(fetch);
            self.recover();
        }
        self.starts.insert(fetch.replica, follower_start);
        let (outcome, effects) = self.core.fetch(fetch, &self.log, self.now());
        self.apply_effects(effects);
        if outcome == FetchOutcome::Recorded {
            // An earlier leader deleted those records, so they must not be served again.
            self.advance_log_start(follower_start);
        }
        outcome
    }

    /// Updates the high watermark, publishes one view and sends the responses for the whole turn.
    fn end_turn(&mut self) {
        if std::mem::take(&mut self.grew) {
            self.changed_since_tick = true;
            let effects = self.core.log_grew(&self.log, self.now());
            self.apply_effects(effects);
        }
        for (batch, base_offset) in std::mem::take(&mut self.unfolded) {
            if let Some(producers) = &mut self.producers {
                producers.appended(&batch, base_offset);
            }
        }
        self.snapshot_producers(false);
        self.complete_produces();
        self.publish();
        self.send_responses();
        self.settle();
        self.request_tick();
    }

    /// Notifies fetchers that the next fetch position is available, or that there will be none.
    fn settle(&mut self) {
        // The log may have become held since the view was made, but fetchers read only the view.
        let has_position = self.published.load().position.is_some();
        let newly = has_position && !self.has_position;
        if has_position || self.settling.is_empty() {
            self.has_position = has_position;
        }
        let follows = self.core.as_leader().is_none() && self.core.leader_id().is_some();
        if newly {
            // The fetcher for this epoch's leader does not know of this partition yet.
            self.shared.following.send_modify(|version| *version += 1);
        }
        if has_position || !follows {
            for taken in self.settling.drain(..) {
                // The fetcher may have exited.
                let _ = taken.send(FollowOutcome::Held);
            }
        }
    }

    fn append(
        &mut self,
        header: &BatchHeader,
        batch: Result<&ProducedBatch, ProduceFailure>,
        acks: Acks,
        verified: Option<Outcome<TransactionNumber>>,
        reply: oneshot::Sender<ProduceOutcome>,
    ) {
        let inadmissible = batch.as_ref().err().map(|failure| failure.error);
        match self.try_append(header, batch, acks, verified) {
            Ok(((epoch, base_offset, last), max_timestamp)) => {
                let waiting = Waiting {
                    epoch,
                    base_offset,
                    max_timestamp,
                    reply,
                };
                self.produces.park(acks, last, waiting);
            }
            // The message already names the partition, as the client does.
            Err((error, message)) if inadmissible == Some(error) => {
                let failure = ProduceFailure { error, message };
                self.responses.push(Response::Produce(reply, Err(failure)));
            }
            Err((error, message)) => self.refuse(reply, error, &message),
        }
    }

    /// Appends the batch, or finds the original of a duplicate. Also returns its largest timestamp.
    fn try_append(
        &mut self,
        header: &BatchHeader,
        batch: Result<&ProducedBatch, ProduceFailure>,
        acks: Acks,
        verified: Option<Outcome<TransactionNumber>>,
    ) -> Result<(AckRange, i64), (ResponseError, String)> {
        let epoch = self.core.admit(acks).map_err(refusal_error)?;
        let sequenced = sequenced(header);
        if sequenced.is_some() {
            match self
                .producers()
                .ok_or_else(unreadable)?
                .validate(header, verified)
            {
                Ok(None) => {}
                Ok(Some(first)) => {
                    return Ok((self.duplicate_range(epoch, &first), first.max_timestamp_ms));
                }
                Err(_) if batch.is_err() => {}
                Err(refusal) => return Err(refusal),
            }
        }
        let batch = batch.map_err(|failure| (failure.error, failure.message))?;
        let appended = self.log.append(epoch, batch).map_err(append_error)?;
        if let Some(producers) = &mut self.producers {
            producers.fold_batch(header, appended.base_offset);
            if let Some(Ok(number)) = verified {
                producers.note_verified(header.producer_id, number);
            }
        }
        let late = self.bugs().has(SeededBug::CheckThenActSequences);
        match (sequenced, &mut self.producers) {
            (Some(batch), Some(_)) if late => self.unfolded.push((batch, appended.base_offset)),
            (Some(batch), Some(producers)) => producers.appended(&batch, appended.base_offset),
            (None, Some(producers)) => producers.count_non_idempotent(),
            (_, None) => {}
        }
        self.grew = true;
        let range = (epoch, appended.base_offset, appended.end.plus(-1));
        Ok((range, header.max_timestamp))
    }

    /// A duplicate of `first` is acknowledged with the original's offsets, once those are held.
    fn duplicate_range(&self, epoch: LeaderEpoch, first: &AppendedBatch) -> AckRange {
        let end = self.log.written_end();
        if self.bugs().has(SeededBug::DuplicateNewOffset) {
            return (epoch, end, end.plus(-1));
        }
        let early = self.bugs().has(SeededBug::DuplicateAckedEarly);
        // Offset -1 is below every end offset, so it counts as held immediately.
        let last = if early { Offset(-1) } else { first.last_offset };
        (epoch, first.base_offset, last)
    }

    fn bugs(&self) -> BugSet {
        self.shared.settings.bugs
    }

    /// Logs and counts the alarms that fire or clear.
    fn check_alarms(&mut self, now: Duration) {
        let Some(facts) = facts_of(&self.core, &self.log) else {
            return;
        };
        let Facts { hw, end, .. } = facts;
        for change in self.alarms.check(self.shared.alarm_limits, &facts, now) {
            self.shared.alarms.count(change);
            match change {
                Change::Stalled(waited) => warn!(
                    partition = %self.tp, %hw, %end, ?waited,
                    "ALARM: the high watermark does not move"
                ),
                Change::Moves => info!(partition = %self.tp, %hw, "the high watermark moves again"),
                Change::Behind(follower, records) => warn!(
                    partition = %self.tp, %follower, records, %end,
                    "ALARM: a follower is far behind"
                ),
                Change::CaughtUp(follower) => {
                    info!(partition = %self.tp, %follower, "the follower has caught up");
                }
            }
        }
    }

    fn apply_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::HighWatermark(hw) => self.log.note_high_watermark(hw),
                Effect::Propose(proposal) => self.propose(proposal),
                Effect::LeadershipEnded(epoch) => {
                    info!(partition = %self.tp, %epoch, "leadership ended");
                    self.alarms = AlarmWatch::default();
                    self.fail_waiting("leadership ended before the records were committed");
                }
                Effect::EpochBegan(epoch) => {
                    let leader = self.core.leader_id();
                    info!(partition = %self.tp, %epoch, ?leader, "a leader epoch began");
                    self.repair_as_leader();
                    self.verify_producers();
                    // A fetch from the previous epoch is obsolete.
                    self.has_position = false;
                    self.cleaned = Arc::default();
                    self.settling.clear();
                    self.starts.clear();
                    self.reset_repeated_fetches();
                    if self.core.as_leader().is_some() {
                        let partition = self.tp;
                        moments::reached(Moment::LeaderBegan { partition, epoch });
                    }
                }
                Effect::Truncate(to) => {
                    if let Err(error) = self.truncate(to) {
                        warn!(partition = %self.tp, %error, "cannot truncate");
                    }
                    let effects = self.core.followed(None, &self.log);
                    self.apply_effects(effects);
                }
            }
        }
    }

    fn complete_produces(&mut self) {
        if self.produces.is_empty() {
            return;
        }
        let (mut held, mut committed) = (self.log.held_end(), self.core.hw());
        if !self.bugs().is_empty() {
            // A seeded bug may acknowledge more than is held or committed, so check all waiters.
            (held, committed) = (self.log.written_end(), self.log.written_end());
        }
        for (acks, end) in [(Acks::One, held), (Acks::All, committed)] {
            for (last, waiting) in self.produces.take_below(acks, end) {
                self.complete(acks, last, waiting);
            }
        }
    }

    fn complete(&mut self, acks: Acks, last: Offset, waiting: Waiting) {
        let outcome = match self.core.completion(waiting.epoch, acks, last, &self.log) {
            Some(Completion::Wait) => {
                self.produces.park(acks, last, waiting);
                return;
            }
            Some(Completion::Done) => Ok(Produced {
                base_offset: waiting.base_offset,
                max_timestamp: waiting.max_timestamp,
                log_start: self.log.log_start(),
            }),
            Some(Completion::NotEnoughReplicas) => Err(ProduceFailure {
                error: ResponseError::NotEnoughReplicasAfterAppend,
                message: format!("{}: the ISR shrank after the append", self.tp),
            }),
            None => Err(self.failure(
                ResponseError::NotLeaderOrFollower,
                "leadership ended before the records were committed",
            )),
        };
        self.responses
            .push(Response::Produce(waiting.reply, outcome));
    }

    fn failure(&self, error: ResponseError, message: &str) -> ProduceFailure {
        let message = format!("{}: {message}", self.tp);
        ProduceFailure { error, message }
    }

    fn refuse(
        &mut self,
        reply: oneshot::Sender<ProduceOutcome>,
        error: ResponseError,
        message: &str,
    ) {
        let failure = self.failure(error, message);
        self.responses.push(Response::Produce(reply, Err(failure)));
    }

    fn fail_waiting(&mut self, why: &str) {
        for waiting in self.produces.take_all() {
            self.refuse(waiting.reply, ResponseError::NotLeaderOrFollower, why);
        }
    }

    fn publish(&mut self) {
        let Self {
            shared,
            core,
            log,
            starts,
            alarms,
            visible_hw,
            ..
        } = self;
        let before = self.published.load();
        let transactions = self.producers.as_ref().map(Producers::transactions);
        let view = view_of(shared, core, log, starts, alarms, visible_hw);
        let mut view = view.with_transactions(transactions, &before);
        view.repeated = self.repeated.clone();
        view.is_damaged = log.is_damaged();
        view.cleaning = Some(self.cleaning_view());
        let bugs = self.shared.settings.bugs;
        let same_leadership = before.is_leader() && view.is_leader() && before.epoch == view.epoch;
        let monotone = !same_leadership || before.hw <= view.hw;
        uphold(Invariant::HwMonotone, bugs, monotone);
        trace_view(&self.shared, &view);
        self.published
            .publish_with(Arc::new(view), || self.counter.increment());
    }

    fn send_responses(&mut self) {
        for response in self.responses.drain(..) {
            // The requester may have given up.
            match response {
                Response::Produce(reply, outcome) => drop(reply.send(outcome)),
                Response::Fetch(reply, outcome) => drop(reply.send(outcome)),
                Response::Delete(reply, outcome) => drop(reply.send(outcome)),
            }
        }
    }

    fn now(&self) -> Duration {
        self.shared.started.elapsed()
    }
}

fn refusal_error(refusal: AppendRefusal) -> (ResponseError, String) {
    match refusal {
        AppendRefusal::NotLeader => (
            ResponseError::NotLeaderOrFollower,
            "this broker does not lead the partition".to_owned(),
        ),
        AppendRefusal::NotEnoughReplicas => (
            ResponseError::NotEnoughReplicas,
            "fewer replicas are in sync than min.insync.replicas asks for".to_owned(),
        ),
    }
}

fn append_error(error: AppendError) -> (ResponseError, String) {
    let code = ResponseError::try_from_code(error.code());
    (
        code.unwrap_or(ResponseError::UnknownServerError),
        error.to_string(),
    )
}

#[cfg(test)]
#[path = "actor_test.rs"]
mod tests;
