//! The clients of the application's topics: one feeds its input, and others record its outputs.
//!
//! The input has ordinary sends, polls and final reads, so the checker knows which inputs the
//! brokers kept. No recorded client sends the outputs, so they are observations instead of polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_base::text::plural;
use checker_history::application::{NOT_DUE, OUTPUT};
use harness_base::history::{Kind, Recorder};
use harness_base::payload::NUMBERED;
use harness_base::record::Record;
use harness_base::source::SourceError;
use harness_base::threads::lock;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::progress::Progress;
use crate::clients::{LogReader, Outgoing, expect_ready};
use crate::traffic::consumers::POLL;
use crate::traffic::{Clients, producers};
use crate::workloads::application_file::ids::{self, IdPlace};
use crate::workloads::application_file::inputs::Inputs;

/// Small batches give the application work in progress whenever a fault strikes.
const BATCHES_PER_SECOND: u32 = 20;
/// The input pauses while a working application is this far behind.
const BACKLOG_SECONDS: usize = 2;
pub(super) const BACKOFF: Duration = Duration::from_millis(250);

/// Sends inputs until the clients are stopped, or a template fails.
pub(super) async fn feed(
    input: &Clients,
    inputs: &Inputs,
    rate: u32,
    progress: &Mutex<Progress>,
) -> Result<(), SourceError> {
    let period = Duration::from_secs(1) / rate.clamp(1, BATCHES_PER_SECOND);
    let (mut process, mut producer, mut began) = (input.new_process(), None, Instant::now());
    loop {
        // A backlog would only make the run longer.
        while lock(progress).is_working_off(rate as usize * BACKLOG_SECONDS) {
            let paused = Instant::now();
            if input.wait(period).await {
                return Ok(());
            }
            began += paused.elapsed();
        }
        // A batch that took long is made up for, so that a slow cluster gets the same input.
        let owed = (began.elapsed() + period).as_secs_f64() * f64::from(rate);
        let size = (owed as usize)
            .saturating_sub(lock(progress).sent)
            .clamp(1, rate as usize);
        let (due, mut batch, mut filtered) = (Instant::now() + period, Vec::new(), Vec::new());
        for (value, partition, is_filtered) in inputs.next_batch(size)? {
            lock(progress).sending(value, is_filtered);
            batch.push(Outgoing {
                partition,
                value,
                bytes: 0,
            });
            filtered.extend(is_filtered.then_some(value));
        }
        if !filtered.is_empty() {
            let what = "the application is to filter these inputs out";
            input
                .recorder
                .observe_with(NOT_DUE, what, json!({"filtered": filtered}));
        }
        let kind = producers::send(input, process, &mut producer, &batch).await;
        for message in &batch {
            match kind {
                Kind::Ok => lock(progress).acknowledged(message.value, message.partition),
                Kind::Fail => lock(progress).failed(message.value),
                Kind::Info | Kind::Invoke => {}
            }
        }
        let mut pause = due.saturating_duration_since(Instant::now());
        if kind != Kind::Ok {
            (process, producer, pause) = (input.new_process(), None, BACKOFF);
        }
        if input.wait(pause).await {
            return Ok(());
        }
    }
}

/// Records outputs, as `[offset, number]` by partition.
pub(super) fn record_outputs(recorder: &Recorder, records: &BTreeMap<String, Vec<Json>>) {
    if let count @ 1.. = records.values().map(Vec::len).sum::<usize>() {
        let what = format!(
            "the application wrote {}",
            plural(count as u64, "output", "outputs")
        );
        recorder.observe_with(OUTPUT, what, json!({"records": records}));
    }
}

/// Reads one output topic. It blocks its thread.
pub(super) struct Follower {
    output: Clients,
    id: IdPlace,
    progress: Arc<Mutex<Progress>>,
    positions: BTreeMap<i32, i64>,
    read: BTreeSet<(i32, i64, Option<i64>)>,
}

impl Follower {
    pub fn new(output: Clients, id: IdPlace, progress: Arc<Mutex<Progress>>) -> Self {
        let positions = (0..output.partitions)
            .map(|it| (it, output.start_of(it)))
            .collect();
        Self {
            output,
            id,
            progress,
            positions,
            read: BTreeSet::new(),
        }
    }

    /// Reads until the stop, or until there are too many outputs.
    pub fn follow(&mut self) {
        let output = self.output.clone();
        while !output.stopping() && !self.is_flooded() {
            self.read(|_| output.stopping());
            expect_ready(output.wait(BACKOFF));
        }
    }

    /// Reads what is left with a new consumer, since the old one may have seen the end of a
    /// partition before the application's last write. Returns whether it came to the end.
    pub fn read_to_the_end(&mut self, limit: Duration) -> bool {
        let (deadline, all) = (Instant::now() + limit, self.positions.len());
        while Instant::now() < deadline && !self.is_flooded() {
            if self.read(|ended| ended == all || Instant::now() >= deadline) == all {
                return true;
            }
            expect_ready(self.output.group().wait(BACKOFF));
        }
        false
    }

    fn is_flooded(&self) -> bool {
        lock(&self.progress).is_flooded()
    }

    /// Reads with one consumer until it fails, or `is_done`. That gets, like the caller, the number
    /// of partitions whose end was reached.
    fn read(&mut self, is_done: impl Fn(usize) -> bool) -> usize {
        let (from, mut ended) = (Vec::from_iter(self.positions.clone()), BTreeSet::new());
        let Ok(reader) =
            LogReader::start(&self.output.settings, &self.output.topic, NUMBERED, &from)
        else {
            return 0;
        };
        while !is_done(ended.len()) && !self.is_flooded() {
            let mut new = BTreeMap::<_, Vec<Json>>::new();
            let received = reader.poll_records(POLL, |partition, offset, record| {
                for number in self.take((partition, offset), record) {
                    new.entry(self.output.key(partition))
                        .or_default()
                        .push(json!([offset, number]));
                }
            });
            record_outputs(&self.output.recorder, &new);
            if received.problems.iter().any(|problem| problem.ends) {
                self.positions
                    .iter_mut()
                    .for_each(|(it, offset)| *offset = self.output.start_of(*it));
                return 0;
            }
            ended.extend(received.ends.iter().map(|(partition, _)| *partition));
        }
        ended.len()
    }

    /// Returns the inputs that a record names, unless it has been read before.
    fn take(
        &mut self,
        (partition, offset): (i32, i64),
        record: &Record<&[u8]>,
    ) -> Vec<Option<i64>> {
        self.positions.insert(partition, offset + 1);
        let (ids, mut progress) = (self.id.find(record), lock(&self.progress));
        let each = ids
            .iter()
            .map(|it| Some(it.as_str()))
            .chain(ids.is_empty().then_some(None));
        let mut numbers = Vec::new();
        for id in each {
            let number = id.and_then(|it| progress.number_of(it));
            if progress.is_foreign(number) {
                progress.example.get_or_insert_with(|| ids::quote(record));
            } else if self.read.insert((partition, offset, number)) {
                progress.output((id, number), &|| ids::quote(record));
                numbers.push(number);
            }
        }
        numbers
    }
}
