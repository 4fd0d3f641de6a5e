//! Reads a topic that the application writes. No recorded client has sent those records, so they
//! are observations instead of polls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use checker_base::text::plural;
use checker_history::application::{OUTPUT, TOTALS};
use harness_base::history::Recorder;
use harness_base::limits::{Unmet, Wait};
use harness_base::payload::NUMBERED;
use harness_base::record::Record;
use harness_base::threads::lock;
use serde_json::{Value as Json, json};

use super::codec::Codec;
use super::progress::Progress;
use crate::clients::expect_ready;
use crate::clients::subprocess::SubprocessClient;
use crate::traffic::Clients;
use crate::traffic::consumers::POLL;
use crate::workloads::ApplicationFile;
use crate::workloads::application_file::ids;
use crate::workloads::application_file::inputs::key_text;

pub(super) const BACKOFF: Duration = Duration::from_millis(250);

/// What was read of one output, by partition, in the form that a history has.
#[derive(Clone, Default)]
pub(super) struct Reading {
    pub outputs: BTreeMap<String, Vec<Json>>,
    pub totals: BTreeMap<String, Vec<Json>>,
}

impl Reading {
    pub fn record(&self, recorder: &Recorder, output: usize) {
        for (kind, records) in [(OUTPUT, &self.outputs), (TOTALS, &self.totals)] {
            if let count @ 1.. = records.values().map(Vec::len).sum::<usize>() {
                let outputs = plural(count as u64, "output", "outputs");
                let what = format!("the application wrote {outputs}");
                recorder.observe_with(kind, what, json!({"output": output, "records": records}));
            }
        }
    }
}

/// Where a record is, and the key by which it was partitioned.
struct Place {
    partition: i32,
    offset: i64,
    key: Option<String>,
}

/// It blocks its thread.
pub(super) struct Follower {
    clients: Clients,
    file: Arc<ApplicationFile>,
    /// The position of the topic's output in the file.
    output: usize,
    decoder: Option<Codec>,
    progress: Arc<Mutex<Progress>>,
    positions: BTreeMap<i32, i64>,
    /// The partition, the offset and the input of what has been recorded.
    read: BTreeSet<(i32, i64, Option<i64>)>,
}

impl Follower {
    pub fn new(
        clients: Clients,
        file: Arc<ApplicationFile>,
        output: usize,
        decoder: Option<Codec>,
        progress: Arc<Mutex<Progress>>,
    ) -> Self {
        Self {
            positions: starts_of(&clients),
            read: BTreeSet::new(),
            clients,
            file,
            output,
            decoder,
            progress,
        }
    }

    /// Reads until the stop, until there are too many outputs, or until the decoder fails.
    pub fn follow(&mut self) -> Result<(), String> {
        let clients = self.clients.clone();
        while !clients.stopping() && !self.is_flooded() {
            self.read(|_| clients.stopping())?;
            expect_ready(clients.wait(BACKOFF));
        }
        Ok(())
    }

    /// Reads what is left with a new consumer, since the old one may have seen the end of a
    /// partition before the application's last write. Returns whether it came to the end.
    pub fn read_to_the_end(&mut self, wait: &Wait<'_>) -> Result<bool, String> {
        let all = self.positions.len();
        while !wait.is_over() && !self.is_flooded() {
            if self.read(|ended| ended == all || wait.is_over())? == all {
                return Ok(true);
            }
            expect_ready(self.clients.group().wait(BACKOFF));
        }
        let what = format!("topic {} was not read to its end", self.clients.topic);
        if let Err(Unmet::Expired(expired)) = wait.check(what) {
            self.clients.recorder.limit_expired(&expired);
        }
        Ok(false)
    }

    pub(crate) fn is_flooded(&self) -> bool {
        lock(&self.progress).is_flooded()
    }

    /// Reads with one consumer until it fails, or `is_done`. That gets, like the caller, the number
    /// of partitions whose end was reached.
    fn read(&mut self, is_done: impl Fn(usize) -> bool) -> Result<usize, String> {
        let from = Vec::from_iter(self.positions.clone());
        let topic = self.clients.topic.clone();
        let mut settings = self.clients.settings.clone();
        settings.options.forwards_records = true;
        let Ok(mut reader) = SubprocessClient::reader(&settings, &topic, NUMBERED, &from) else {
            return Ok(0);
        };
        let mut ended = BTreeSet::new();
        while !is_done(ended.len()) && !self.is_flooded() {
            let mut places = Vec::new();
            let mut records = Vec::new();
            let (received, polled, _) = reader.poll_records(POLL);
            for ((partition, offset), record) in polled {
                let key = record
                    .key
                    .as_deref()
                    .filter(|key| !key.is_empty())
                    .map(key_text);
                places.push(Place {
                    partition,
                    offset,
                    key,
                });
                records.push(record);
            }
            if let Some(decoder) = &mut self.decoder {
                decoder.convert(&topic, &mut records)?;
            }
            let mut reading = Reading::default();
            for (place, record) in places.iter().zip(&records) {
                self.positions.insert(place.partition, place.offset + 1);
                match self.file.outputs[self.output].aggregation {
                    Some(_) => self.take_total(place, &record.borrowed(), &mut reading),
                    None => self.take_output(place, &record.borrowed(), &mut reading),
                }
            }
            reading.record(&self.clients.recorder, self.output);
            if received.problems.iter().any(|problem| problem.ends) {
                self.positions = starts_of(&self.clients);
                return Ok(0);
            }
            ended.extend(received.ends.iter().map(|(partition, _)| *partition));
        }
        Ok(ended.len())
    }

    fn take_total(&self, place: &Place, record: &Record<&[u8]>, reading: &mut Reading) {
        let aggregation = self.file.outputs[self.output].aggregation.as_ref();
        let total = aggregation.and_then(|aggregation| aggregation.total_in(record));
        lock(&self.progress).total(self.output, total.as_ref(), &|| ids::quote(record));
        let (records, entry) = match total {
            Some(total) => (
                &mut reading.totals,
                json!([place.offset, total.key, total.value]),
            ),
            None => (&mut reading.outputs, json!([place.offset, null])),
        };
        records
            .entry(self.clients.key(place.partition))
            .or_default()
            .push(entry);
    }

    /// Adds the inputs that a record names, unless it has been read before.
    fn take_output(&mut self, place: &Place, record: &Record<&[u8]>, reading: &mut Reading) {
        let output = &self.file.outputs[self.output];
        let mut named = Vec::from_iter(output.id.find(record).into_iter().map(Some));
        if named.is_empty() {
            named.push(None);
        }
        let mut progress = lock(&self.progress);
        for id in named {
            let number = id.as_ref().and_then(|id| progress.number_of(id));
            progress.example.get_or_insert_with(|| ids::quote(record));
            if progress.is_foreign(number)
                || !self.read.insert((place.partition, place.offset, number))
            {
                continue;
            }
            progress.output(self.output, id.as_deref(), number, &|| ids::quote(record));
            let mut entry = vec![json!(place.offset), json!(number)];
            if output.destination.partitioned_by_key {
                // An application that drops the key scatters the records of its input's key. But
                // a list of topics may include a dead-letter topic, whose records need no key.
                let has_one_topic = output.destination.topics.len() <= 1;
                let of_input = || progress.inputs.as_ref()?.key_of(number?);
                let key = match &place.key {
                    None if has_one_topic => of_input(),
                    own_key => own_key.clone(),
                };
                entry.push(json!(key));
            }
            let partition = self.clients.key(place.partition);
            reading
                .outputs
                .entry(partition)
                .or_default()
                .push(entry.into());
        }
    }
}

fn starts_of(clients: &Clients) -> BTreeMap<i32, i64> {
    (0..clients.partitions)
        .map(|partition| (partition, clients.start_of(partition)))
        .collect()
}
