//! The group coordinator of one partition of the offsets topic, active while this broker leads it.
//!
//! It works in turns: process all queued requests, append their records, wait for the commit, then
//! respond. On any failure it drops its groups and pending responses and reloads the log, so that
//! clients never observe uncommitted state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{Acks, TopicPartition};
use broker_config::BrokerConfig;
use broker_controller::image::MetadataImage;
use broker_group::groups::Groups;
use broker_group::record::{Key, Record, Subject};
use broker_group::turn::{Answer, Effects, Ticket, Turn};
use broker_log::ReadError;
use broker_meta::handle::MetadataHandle;
use broker_replica::manager::ReplicaManager;
use broker_replica::partition::Partition;
use broker_replica::routing::Found;
use broker_replica::view::{Isolation, PartitionView};
use broker_runtime::clock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{error, info, warn};

use crate::journal::Journal;

/// Resolution of session and rebalance timeouts.
const TICK: Duration = Duration::from_millis(100);
/// Timeout for committing records; Kafka's `offsets.commit.timeout.ms`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long requests wait for a new leader's followers to catch up, before clients must retry.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Polling interval during that wait.
const TAKEOVER_POLL: Duration = Duration::from_millis(10);
/// Backoff after a failure to read or write the log.
const BACKOFF: Duration = Duration::from_secs(1);
const JOBS_PER_TURN: usize = 1024;
/// A larger record is committed before the next request is processed.
const LARGE_RECORD: usize = 16 << 10;
/// Bytes per read while loading. Other tasks run between reads.
const READ_BYTES: usize = 1 << 20;
/// The seeded bug serve-while-loading loads for this long, as if the log were large.
const SLOW_LOAD: Duration = Duration::from_secs(3);

/// Sends a response.
pub(super) type Reply = Box<dyn FnOnce() + Send>;
type Decide<T> = Box<dyn FnOnce(&mut Groups, Ticket, &mut Turn) -> T + Send>;

/// A request to the coordinator. One that cannot be served is dropped, which its sender notices.
pub(super) enum Job {
    /// Gets its response at the end of its turn.
    Direct(Decide<Reply>),
    /// Gets its response when its ticket completes, possibly in a later turn.
    Waiting(Decide<()>, oneshot::Sender<Answer>),
}

/// A snapshot of this broker's leadership of the partition.
struct Leadership {
    partition: Arc<Partition>,
    view: Arc<PartitionView>,
    /// The metadata of this same leader epoch. Every topic with a committed offset is therefore
    /// known to all later coordinators, which may treat an unknown topic as deleted.
    image: Arc<MetadataImage>,
}

struct Loaded {
    groups: Groups,
    journal: Journal,
    waiting: BTreeMap<Ticket, oneshot::Sender<Answer>>,
    tickets: u64,
    /// Only with the seeded bug serve-while-loading.
    loading_until: Option<Instant>,
}

pub(super) struct Coordinator {
    pub tp: TopicPartition,
    /// Memory limit for its groups, in bytes.
    pub max_size: usize,
    pub config: Arc<BrokerConfig>,
    pub meta: MetadataHandle,
    pub replicas: Arc<ReplicaManager>,
    pub started: Instant,
}

impl Coordinator {
    /// Runs until the mailbox closes.
    pub async fn run(self, mut mailbox: mpsc::Receiver<Job>) {
        let partition = self.tp.partition;
        let mut loaded = None;
        let (mut next_tick, mut backoff_until) = (Instant::now(), Instant::now());
        loop {
            let mut jobs = Vec::new();
            if timeout_at(next_tick, mailbox.recv_many(&mut jobs, JOBS_PER_TURN)).await == Ok(0) {
                return;
            }
            // Process heartbeats queued behind a slow commit before expiring sessions.
            let tick = Instant::now() >= next_tick
                && (mailbox.is_empty() || next_tick.elapsed() > COMMIT_TIMEOUT);
            if tick {
                next_tick = Instant::now() + TICK;
            }
            if Instant::now() < backoff_until {
                continue;
            }
            let Some(leadership) = self
                .await_leadership(loaded.as_ref(), !jobs.is_empty())
                .await
            else {
                if loaded.take().is_some() {
                    info!(partition, "no longer the coordinator");
                }
                continue;
            };
            match self.load(loaded.take(), &leadership).await {
                Ok(mut state) => match self.serve(&mut state, &leadership, jobs, tick).await {
                    Ok(()) => loaded = Some(state),
                    Err(why) => warn!(partition, why, "records of groups were not committed"),
                },
                Err(why) => error!(
                    partition,
                    why, "groups are not served: __consumer_offsets cannot be read"
                ),
            }
            if loaded.is_none() {
                backoff_until = Instant::now() + BACKOFF;
            }
        }
    }

    /// Returns the leadership once its whole log is committed, or already in `loaded`.
    async fn await_leadership(
        &self,
        loaded: Option<&Loaded>,
        has_jobs: bool,
    ) -> Option<Leadership> {
        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        loop {
            let image = self.meta.image();
            let known = image
                .partition(self.tp)
                .filter(|known| known.leader == Some(self.config.id))?;
            if let Found::Here(partition) = self
                .replicas
                .routing()
                .by_id(self.tp.topic, self.tp.partition)
            {
                let view = partition.view();
                let settled = view.hw == view.end()
                    || loaded.is_some_and(|loaded| loaded.journal.end() == view.end());
                let can_commit = view
                    .leadership
                    .as_ref()
                    .is_some_and(|led| led.isr.len() >= led.min_isr);
                if can_commit && settled && view.epoch == known.leader_epoch {
                    return Some(Leadership {
                        partition: partition.clone(),
                        view,
                        image,
                    });
                }
            }
            if Instant::now() >= deadline || !has_jobs && loaded.is_none() {
                return None;
            }
            sleep(TAKEOVER_POLL).await;
        }
    }

    /// Loads the groups from the log. The state in memory stays valid, across leader epochs, as
    /// long as the log end offset matches it.
    async fn load(
        &self,
        before: Option<Loaded>,
        leadership: &Leadership,
    ) -> Result<Loaded, String> {
        let view = &leadership.view;
        let skip_load = self.config.bugs.has(SeededBug::ServeWhileLoading)
            && before.is_none()
            && view.log_start() < view.end();
        if let Some(before) = before
            && before.journal.end() == view.end()
            && before
                .loading_until
                .is_none_or(|until| Instant::now() < until)
        {
            return Ok(before);
        }
        let from = if skip_load {
            view.end()
        } else {
            view.log_start()
        };
        let mut journal = Journal::new(from);
        while journal.end() < view.end() {
            let at = journal.end();
            let read = view.bound(Isolation::Replica).read(at, READ_BYTES, true);
            if let Err(ReadError::Corrupt { .. } | ReadError::Io { .. }) = read {
                leadership.partition.damaged_at(at);
            }
            journal.replay(read.map_err(|error| error.to_string())?.into_bytes())?;
            if journal.end() <= at {
                return Err(format!("nothing is at offset {at}"));
            }
            tokio::task::yield_now().await;
        }
        uphold(
            Invariant::CoordinatorLoaded,
            self.config.bugs,
            (from, journal.end()) == (view.log_start(), view.hw),
        );
        let groups = Groups::restore(journal.live(), self.max_size, &mut self.turn(leadership));
        let groups =
            groups.map_err(|key| format!("the value of {key:?} is of an unknown format"))?;
        info!(
            partition = self.tp.partition,
            records = journal.live().len(),
            "coordinating groups"
        );
        Ok(Loaded {
            groups,
            journal,
            waiting: BTreeMap::new(),
            tickets: 0,
            loading_until: skip_load.then(|| Instant::now() + SLOW_LOAD),
        })
    }

    fn turn<'a>(&'a self, leadership: &'a Leadership) -> Turn<'a> {
        Turn {
            now: self.started.elapsed(),
            unix_millis: clock::unix_millis(),
            image: &leadership.image,
            config: &self.config.groups,
            bugs: self.config.bugs,
            effects: Effects::default(),
        }
    }

    async fn serve(
        &self,
        state: &mut Loaded,
        leadership: &Leadership,
        jobs: Vec<Job>,
        tick: bool,
    ) -> Result<(), String> {
        let mut turn = self.turn(leadership);
        turn.effects.records = state.journal.copies();
        let mut replies = Vec::new();
        for job in jobs {
            state.tickets += 1;
            let ticket = Ticket(state.tickets);
            match job {
                Job::Direct(decide) => replies.push(decide(&mut state.groups, ticket, &mut turn)),
                Job::Waiting(decide, reply) => {
                    state.waiting.insert(ticket, reply);
                    decide(&mut state.groups, ticket, &mut turn);
                }
            }
            // Each change rewrites a large group in full, so do not let such records pile up.
            let last = turn
                .effects
                .records
                .last()
                .and_then(|(_, value)| value.as_ref());
            if last.is_some_and(|value| value.len() > LARGE_RECORD)
                || turn.effects.records.len() > 16 * JOBS_PER_TURN
            {
                self.commit(
                    &mut state.journal,
                    leadership,
                    std::mem::take(&mut turn.effects.records),
                )
                .await?;
            }
        }
        if tick {
            state.groups.tick(&mut turn);
        }
        let Effects {
            mut records,
            answers,
            told_offsets,
        } = turn.effects;
        let alone = leadership
            .view
            .leadership
            .as_ref()
            .is_some_and(|led| led.followers.is_empty());
        if told_offsets && records.is_empty() && !alone {
            // A deposed leader may not know that it is one, but it cannot commit. Committing a
            // no-op record thus proves that no newer offset was committed elsewhere.
            let subject = Subject::Offset(String::new(), -1);
            records.push((
                Key {
                    group: String::new(),
                    subject,
                },
                None,
            ));
        }
        self.commit(&mut state.journal, leadership, records).await?;
        replies.into_iter().for_each(|reply| reply());
        for (ticket, response) in answers {
            if let Some(reply) = state.waiting.remove(&ticket) {
                // The client may have disconnected.
                let _ = reply.send(response);
            }
        }
        if let Some(start) = state.journal.compacted() {
            // If this fails, the next compaction deletes these records, too.
            drop(leadership.partition.delete_records(Some(start)));
        }
        Ok(())
    }

    async fn commit(
        &self,
        journal: &mut Journal,
        leadership: &Leadership,
        records: Vec<Record>,
    ) -> Result<(), String> {
        let acks = match self.config.bugs.has(SeededBug::OffsetCommitUnreplicated) {
            true => Acks::One,
            false => Acks::All,
        };
        for (at, batch) in journal.write(records, clock::unix_millis()) {
            let outcome = timeout(
                COMMIT_TIMEOUT,
                leadership.partition.append_at(at, batch, acks),
            )
            .await;
            let produced = outcome
                .map_err(|_| format!("followers have not fetched them within {COMMIT_TIMEOUT:?}"))?
                .map_err(|_| "this broker gave the partition up".to_owned())?
                .map_err(|failure| failure.message)?;
            uphold(
                Invariant::OffsetsCommitted,
                self.config.bugs,
                produced.base_offset == at,
            );
        }
        Ok(())
    }
}
