//! Feeds the application's input topic with numbers, and records what its output topic holds.
//!
//! The input has ordinary sends, polls and final reads, so the checker knows which inputs the
//! brokers kept. No recorded client sends the outputs, so they are observations instead of polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use checker_base::text::{clip, plural};
use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_STALLED, END_OF_OUTPUT, OUTPUT, SAME_INPUT_MAX,
};
use harness_base::history::{Kind, Polled};
use harness_base::payload::NUMBERED;
use serde_json::{Value as Json, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::process::Application;
use crate::clients::{LogReader, Outgoing, Reader, run_concurrently};
use crate::traffic::consumers::{self, POLL};
use crate::traffic::drain::{Waits, drain_sampled};
use crate::traffic::{Clients, producers};
use crate::workloads::Context;

/// Small batches give the application work in progress whenever a fault strikes.
const BATCHES_PER_SECOND: u32 = 20;
const BACKOFF: Duration = Duration::from_millis(250);
/// A killed consumer keeps its partitions for 45 s by default, and a transaction stays open for 60.
pub(super) const CLIENT_TIMEOUTS: Duration = Duration::from_secs(60);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
const READ_WITHIN: Duration = Duration::from_secs(15);
/// Replays explain this many outputs per input at most. More would fill the disks.
const OUTPUTS_PER_INPUT: usize = 20;
const OUTPUTS_AT_LEAST: usize = 50_000;

/// How far the application has come. It decides how long to wait, and never the verdict.
struct Progress {
    sent: usize,
    /// The numbers that were sent, and have no output yet.
    pending: BTreeSet<i64>,
    /// By partition, the last acknowledged number.
    last: BTreeMap<i32, i64>,
    read: BTreeSet<(i32, i64, Option<i64>)>,
    advanced_at: Instant,
    /// How long the output is still to be read after the stop; `None` for not at all.
    last_read: Option<Duration>,
}

#[derive(Clone)]
struct Shared(Arc<Mutex<Progress>>);

impl Shared {
    fn get(&self) -> MutexGuard<'_, Progress> {
        harness_base::threads::lock(&self.0)
    }

    /// If many outputs all name one input: the partition and offset of the first, and the input.
    fn sole_input(&self) -> Option<((i32, i64), i64)> {
        let read = &self.get().read;
        let &(partition, offset, number) = read.first()?;
        let is_sole = read.len() >= SAME_INPUT_MAX && read.iter().all(|it| it.2 == number);
        is_sole.then_some(((partition, offset), number?))
    }
}

pub(super) struct Pipeline {
    input: Clients,
    output: Clients,
    progress: Shared,
    feeder: Option<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
}

fn spawn(clients: &Clients, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(run_concurrently(clients.settings.library, "pipeline", work))
}

impl Pipeline {
    pub fn start(clients: &Clients, topics: [String; 2], rate: u32, of: &Arc<Application>) -> Self {
        let [input, output] = topics.map(|topic| {
            let mut clients = clients.on_topic(topic.into());
            (clients.run, clients.failed_sends) = (NUMBERED, Arc::default());
            clients
        });
        let progress = Shared(Arc::new(Mutex::new(Progress {
            sent: 0,
            pending: BTreeSet::new(),
            last: BTreeMap::new(),
            read: BTreeSet::new(),
            advanced_at: Instant::now(),
            last_read: None,
        })));
        let consumer = input.clone().stopping_with(&output);
        let consume = async move {
            let all = Vec::from_iter(0..consumer.partitions);
            consumers::run(&consumer, &all, Duration::ZERO).await;
        };
        let follow = follow(output.clone(), progress.clone(), of.clone());
        Self {
            feeder: Some(spawn(&input, feed(input.clone(), rate, progress.clone()))),
            readers: vec![spawn(&input, consume), spawn(&output, follow)],
            input,
            output,
            progress,
        }
    }

    pub fn has_output(&self) -> bool {
        !self.progress.get().read.is_empty()
    }

    pub fn has_caught_up(&self) -> bool {
        self.progress.get().pending.is_empty()
    }

    /// `12 of 7200 inputs have no output yet`.
    pub fn describe(&self) -> String {
        let progress = self.progress.get();
        format!(
            "{} of {} inputs have no output yet",
            progress.pending.len(),
            progress.sent
        )
    }

    /// Whether the last input of each partition has an output.
    pub fn has_reached_the_end(&self) -> bool {
        let progress = self.progress.get();
        progress
            .last
            .values()
            .all(|it| !progress.pending.contains(it))
    }

    /// The time since an input last got its first output.
    pub fn silence(&self) -> Duration {
        self.progress.get().advanced_at.elapsed()
    }

    pub async fn stop_input(&mut self) {
        self.input.stop();
        if let Some(feeder) = self.feeder.take() {
            let _ = feeder.await;
        }
    }

    /// An open transaction hides the committed outputs behind it. So if any seem to be missing,
    /// this waits until there is none, and returns whether that came about.
    pub async fn await_transactions(&self, context: &Context) -> bool {
        let limit = context.spec.recovery_limit + CLIENT_TIMEOUTS;
        let deadline = Instant::now() + limit;
        let (
            brokers,
            Clients {
                topic, partitions, ..
            },
        ) = (&context.brokers, &self.output);
        let mut open = BTreeSet::from_iter(0..*partitions);
        while !self.has_caught_up() {
            for id in brokers.ids() {
                let offsets = brokers
                    .offsets(id, topic, *partitions, RESPONSE_WITHIN)
                    .await;
                for (partition, it) in offsets.unwrap_or_default() {
                    if it
                        .high_watermark
                        .is_some_and(|end| it.lso.unwrap_or(end) >= end)
                    {
                        open.remove(&partition);
                    }
                }
            }
            let Some(&first) = open.first().filter(|_| !context.is_interrupted()) else {
                return open.is_empty();
            };
            if Instant::now() >= deadline {
                let key = self.output.key(first);
                let what = format!(
                    "a transaction on {key} was still open {limit:?} after the application's end"
                );
                self.output.recorder.observe(APPLICATION_STALLED, what);
                return false;
            }
            sleep(BACKOFF).await;
        }
        true
    }

    /// Stops all clients. With a `limit`, the output is first read to its end.
    pub async fn finish(&mut self, limit: Option<Duration>) {
        self.progress.get().last_read = limit;
        self.input.abandon();
        self.stop_input().await;
        self.output.stop();
        for reader in self.readers.drain(..) {
            // After a panic the history lacks the end of the output, so the run is not valid.
            let _ = reader.await;
        }
    }

    /// A final read of the input topic.
    pub async fn read_input_back(&self, context: &Context) {
        let input = self.input.group();
        let sampler = context.sampler(&input);
        let waits = Waits {
            named: READ_WITHIN,
            acknowledged: READ_WITHIN,
        };
        drain_sampled(
            &input,
            &sampler.ranges(READ_WITHIN).await,
            1,
            waits,
            Some(&sampler),
        )
        .await;
        sampler.ranges(READ_WITHIN).await;
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.input.abandon();
        self.output.abandon();
    }
}

/// Sends the numbers from 1 on, to one partition after the other.
async fn feed(input: Clients, rate: u32, progress: Shared) {
    let period = Duration::from_secs(1) / rate.clamp(1, BATCHES_PER_SECOND);
    let (mut process, mut producer, mut numbers) = (input.new_process(), None, 1..);
    let began = Instant::now();
    loop {
        // A batch that took long is made up for, so that a slow cluster gets the same input.
        let owed = (began.elapsed() + period).as_secs_f64() * f64::from(rate);
        let size = (owed as usize)
            .saturating_sub(progress.get().sent)
            .clamp(1, rate as usize);
        let (due, numbers) = (Instant::now() + period, numbers.by_ref().take(size));
        let batch = Vec::from_iter(numbers.map(|value: i64| Outgoing {
            partition: (value % i64::from(input.partitions)) as i32,
            value,
            bytes: 0,
        }));
        {
            let mut progress = progress.get();
            progress.sent += batch.len();
            progress.pending.extend(batch.iter().map(|it| it.value));
        }
        let kind = producers::send(&input, process, &mut producer, &batch).await;
        for message in &batch {
            match kind {
                Kind::Ok => _ = progress.get().last.insert(message.partition, message.value),
                Kind::Fail => _ = progress.get().pending.remove(&message.value),
                Kind::Info | Kind::Invoke => {}
            }
        }
        let mut pause = due.saturating_duration_since(Instant::now());
        if kind != Kind::Ok {
            (process, producer, pause) = (input.new_process(), None, BACKOFF);
        }
        if input.wait(pause).await {
            return;
        }
    }
}

/// Reads the output until the stop. Then a new consumer reads what is left, since the old one may
/// have seen the end of a partition before the application's last write.
async fn follow(output: Clients, progress: Shared, application: Arc<Application>) {
    let mut follower = Follower {
        positions: (0..output.partitions).map(|it| (it, 0)).collect(),
        output: output.clone(),
        progress: progress.clone(),
    };
    while !output.stopping() {
        follower
            .read(|_| output.stopping() || progress.sole_input().is_some())
            .await;
        if let Some((at, number)) = progress.sole_input() {
            let reader = LogReader::start(&output.settings, &output.topic, NUMBERED, &[at]);
            let text = reader.ok().and_then(|it| it.next_text(RESPONSE_WITHIN));
            let example = text
                .map(|it| format!(", as in {}", clip(&it, 200)))
                .unwrap_or_default();
            let what = format!("all outputs name input {number} by their first integer{example}");
            return application.give_up(APPLICATION_FAILED, &what, "put the input's number first");
        }
        if follower.is_flooded() {
            let what = format!("the application wrote over {OUTPUTS_PER_INPUT} outputs per input");
            return application.give_up(APPLICATION_FAILED, &what, "does it read its own output?");
        }
        output.wait(BACKOFF).await;
    }
    let Some(limit) = progress.get().last_read else {
        return;
    };
    let (deadline, all) = (Instant::now() + limit, follower.positions.len());
    while Instant::now() < deadline && !follower.is_flooded() {
        if follower
            .read(|ended| ended == all || Instant::now() >= deadline)
            .await
            == all
        {
            let what = "the output topic was read to its end";
            return output.recorder.observe(END_OF_OUTPUT, what);
        }
        output.group().wait(BACKOFF).await;
    }
}

struct Follower {
    output: Clients,
    progress: Shared,
    positions: BTreeMap<i32, i64>,
}

impl Follower {
    /// Reads with one consumer until it fails, or `is_done`. That gets, like the caller, the number
    /// of partitions whose end was reached.
    async fn read(&mut self, is_done: impl Fn(usize) -> bool) -> usize {
        let (from, mut ended) = (Vec::from_iter(self.positions.clone()), BTreeSet::new());
        let Clients {
            settings, topic, ..
        } = &self.output;
        let Ok(mut reader) = Reader::start(settings, topic, NUMBERED, &from) else {
            return 0;
        };
        while !is_done(ended.len()) && !self.is_flooded() {
            let received = reader.poll(POLL).await;
            self.record(&received.records);
            if received.problems.iter().any(|problem| problem.ends) {
                self.positions.values_mut().for_each(|offset| *offset = 0);
                return 0;
            }
            ended.extend(received.ends.iter().map(|(partition, _)| *partition));
        }
        ended.len()
    }

    fn is_flooded(&self) -> bool {
        let progress = self.progress.get();
        progress.read.len() > OUTPUTS_AT_LEAST.max(progress.sent * OUTPUTS_PER_INPUT)
    }

    fn record(&mut self, records: &[Polled]) {
        let (mut progress, mut new) = (self.progress.get(), BTreeMap::<_, Vec<Json>>::new());
        for Polled {
            partition,
            offset,
            value,
        } in records
        {
            self.positions.insert(*partition, offset + 1);
            let number = value.as_ref().ok().copied();
            if number.is_some_and(|it| progress.pending.remove(&it)) {
                progress.advanced_at = Instant::now();
            }
            if progress.read.insert((*partition, *offset, number)) {
                let of_partition = new.entry(self.output.key(*partition)).or_default();
                of_partition.push(json!([offset, number]));
            }
        }
        drop(progress);
        if let count @ 1.. = new.values().map(Vec::len).sum::<usize>() {
            let what = format!(
                "the application wrote {}",
                plural(count as u64, "output", "outputs")
            );
            (self.output.recorder).observe_with(OUTPUT, what, json!({"records": new}));
        }
    }
}
