//! The shell that group and transaction coordinators share. One runs for each partition of their
//! internal topic, and is active while this broker leads it.
//!
//! It works in turns: process all queued requests, append their records, wait for the commit, then
//! respond. On any failure it drops its state and pending responses and reloads the log, so that
//! clients never observe uncommitted state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::invariants::{Invariant, uphold};
use broker_base::seeded_bug::SeededBug;
use broker_base::types::{Acks, LeaderEpoch};
use broker_rules::config::BrokerConfig;
use broker_rules::controller::image::MetadataImage;
use broker_runtime::clock;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{error, info, warn};

use crate::coordinator::journal::{Journal, JournalKey, Record};
use crate::coordinator::log::{Leadership, Log, Replica};

/// Resolution of session, rebalance and transaction timeouts.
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
/// The seeded bug serve-while-loading loads for this long, as if the log were large.
const SLOW_LOAD: Duration = Duration::from_secs(3);

/// An effect that must wait for the commit of its turn, such as a response.
pub(crate) type Effect = Box<dyn FnOnce() + Send>;

/// The state that a coordinator keeps in its log.
pub(crate) trait StateMachine: Send + Sized + 'static {
    /// The internal topic.
    const TOPIC: &'static str;
    type Key: JournalKey;
    /// A request. One that cannot be served is dropped, which its sender notices.
    type Job: Send + 'static;
    /// Whatever it needs besides its records.
    type Setup: Send + Sync + 'static;

    /// Whether a topic of that name is the coordinators'.
    fn is_enabled(_: &MetadataImage) -> bool {
        true
    }

    /// Rebuilds the state from the latest record of each key, or returns the key of one that it
    /// cannot parse.
    fn restore(
        setup: &Self::Setup,
        records: &BTreeMap<Self::Key, Bytes>,
        turn: &Turn<Self::Key>,
    ) -> Result<Self, Self::Key>;

    fn handle(&mut self, job: Self::Job, turn: &mut Turn<Self::Key>);

    /// Called after the last job of a turn. With `tick`, it checks its timeouts.
    fn end_turn(&mut self, tick: bool, turn: &mut Turn<Self::Key>);
}

/// The context and the output of the requests that are handled at one instant.
pub(crate) struct Turn<'a, K> {
    /// Monotonic time.
    pub now: Duration,
    pub unix_millis: i64,
    pub image: &'a MetadataImage,
    pub epoch: LeaderEpoch,
    pub config: &'a BrokerConfig,
    pub records: Vec<Record<K>>,
    pub effects: Vec<Effect>,
    /// A response is right only if this broker is still the coordinator.
    pub needs_leadership: bool,
}

struct Loaded<M: StateMachine> {
    machine: M,
    journal: Journal<M::Key>,
    /// Only with the seeded bug serve-while-loading.
    loading_until: Option<Instant>,
}

pub(crate) struct Coordinator<M: StateMachine, L> {
    pub partition: i32,
    pub log: L,
    pub setup: M::Setup,
    pub config: Arc<BrokerConfig>,
    pub started: Instant,
}

impl<M: StateMachine, L: Log> Coordinator<M, L> {
    /// Runs until the mailbox closes.
    pub async fn run(self, mut mailbox: mpsc::Receiver<M::Job>) {
        let (topic, partition) = (M::TOPIC, self.partition);
        let mut loaded: Option<Loaded<M>> = None;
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
            let journal = loaded.as_ref().map(|loaded| &loaded.journal);
            let Some(leadership) = self.await_leadership(journal, !jobs.is_empty()).await else {
                if loaded.take().is_some() {
                    info!(topic, partition, "no longer the coordinator");
                }
                continue;
            };
            match self.load(loaded.take(), &leadership).await {
                Ok(mut state) => match self.serve(&mut state, &leadership, jobs, tick).await {
                    Ok(()) => loaded = Some(state),
                    Err(why) => warn!(topic, partition, why, "the coordinator could not commit"),
                },
                Err(why) => error!(topic, partition, why, "the coordinator cannot read its log"),
            }
            if loaded.is_none() {
                backoff_until = Instant::now() + BACKOFF;
            }
        }
    }

    /// Returns the leadership once its whole log is committed, or already in `loaded`.
    async fn await_leadership(
        &self,
        loaded: Option<&Journal<M::Key>>,
        has_jobs: bool,
    ) -> Option<Leadership<L::Replica>> {
        let deadline = Instant::now() + TAKEOVER_TIMEOUT;
        while self.log.is_leader() {
            if let Some(led) = self.log.leadership()
                && (led.hw == led.end || loaded.is_some_and(|journal| journal.end() == led.end))
            {
                return Some(led);
            }
            if Instant::now() >= deadline || !has_jobs && loaded.is_none() {
                break;
            }
            sleep(TAKEOVER_POLL).await;
        }
        None
    }

    /// Loads the state from the log. The state in memory stays valid, across leader epochs, as long
    /// as the log end offset matches it.
    async fn load(
        &self,
        before: Option<Loaded<M>>,
        led: &Leadership<L::Replica>,
    ) -> Result<Loaded<M>, String> {
        let skip_load = self.config.bugs.has(SeededBug::ServeWhileLoading)
            && before.is_none()
            && led.log_start < led.end;
        if let Some(before) = before
            && before.journal.end() == led.end
            && before
                .loading_until
                .is_none_or(|until| Instant::now() < until)
        {
            return Ok(before);
        }
        let from = if skip_load { led.end } else { led.log_start };
        let mut journal = Journal::new(from);
        while journal.end() < led.end {
            let at = journal.end();
            journal.replay(led.replica.read(at)?)?;
            if journal.end() <= at {
                return Err(format!("nothing is at offset {at}"));
            }
            tokio::task::yield_now().await;
        }
        uphold(
            Invariant::CoordinatorLoaded,
            self.config.bugs,
            (from, journal.end()) == (led.log_start, led.hw),
        );
        let machine = M::restore(&self.setup, journal.live(), &self.turn(led));
        let machine =
            machine.map_err(|key| format!("the value of {key:?} is of an unknown format"))?;
        let records = journal.live().len();
        info!(
            topic = M::TOPIC,
            partition = self.partition,
            records,
            "now the coordinator"
        );
        Ok(Loaded {
            machine,
            journal,
            loading_until: skip_load.then(|| Instant::now() + SLOW_LOAD),
        })
    }

    fn turn<'a>(&'a self, led: &'a Leadership<L::Replica>) -> Turn<'a, M::Key> {
        Turn {
            now: self.started.elapsed(),
            unix_millis: clock::unix_millis(),
            image: &led.image,
            epoch: led.epoch,
            config: &self.config,
            records: Vec::new(),
            effects: Vec::new(),
            needs_leadership: false,
        }
    }

    async fn serve(
        &self,
        state: &mut Loaded<M>,
        led: &Leadership<L::Replica>,
        jobs: Vec<M::Job>,
        tick: bool,
    ) -> Result<(), String> {
        let mut turn = self.turn(led);
        turn.records = state.journal.copies();
        for job in jobs {
            state.machine.handle(job, &mut turn);
            // Each change rewrites a large group in full, so do not let such records pile up.
            let last = turn.records.last().and_then(|(_, value)| value.as_ref());
            if last.is_some_and(|value| value.len() > LARGE_RECORD)
                || turn.records.len() > 16 * JOBS_PER_TURN
            {
                let records = std::mem::take(&mut turn.records);
                self.commit(&mut state.journal, led, records).await?;
            }
        }
        state.machine.end_turn(tick, &mut turn);
        if turn.needs_leadership && turn.records.is_empty() && led.has_followers {
            // A deposed leader may not know that it is one, but it cannot commit. Committing a
            // no-op record thus proves that nothing newer was committed elsewhere.
            turn.records.push((M::Key::unused(), None));
        }
        self.commit(&mut state.journal, led, turn.records).await?;
        turn.effects.into_iter().for_each(|effect| effect());
        if let Some(start) = state.journal.compacted() {
            // If this fails, the next compaction deletes these records, too.
            led.replica.delete_before(start);
        }
        Ok(())
    }

    async fn commit(
        &self,
        journal: &mut Journal<M::Key>,
        led: &Leadership<L::Replica>,
        records: Vec<Record<M::Key>>,
    ) -> Result<(), String> {
        let acks = match self.config.bugs.has(SeededBug::OffsetCommitUnreplicated) {
            true => Acks::One,
            false => Acks::All,
        };
        for (at, batch) in journal.write(records, clock::unix_millis()) {
            let outcome = timeout(COMMIT_TIMEOUT, led.replica.append_at(at, batch, acks)).await;
            let late = |_| format!("followers have not fetched the records in {COMMIT_TIMEOUT:?}");
            let base_offset = outcome.map_err(late)??;
            uphold(
                Invariant::OffsetsCommitted,
                self.config.bugs,
                base_offset == at,
            );
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "shell_test.rs"]
mod tests;
