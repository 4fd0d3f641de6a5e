//! The check of a pipeline, from the trial before the first fault to the end of its output.
//!
//! Its inputs are records that the harness sends, or the ids that a source lists. Its outputs are
//! the records of topics, or the ids that a sink lists.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_STALLED, APPLICATION_UNCHECKED, END_OF_OUTPUT, LISTING,
    NOT_DUE, SAME_INPUT_MAX, SENT,
};
use checker_history::observation::NOTE;
use harness_base::payload::NUMBERED;
use harness_base::threads::{lock, on_thread};
use harness_kafka::wire::SPARED_CLIENT;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::commands::{Command, Failure, RETRY};
use super::process::Application;
use super::progress::{OUTPUTS_PER_INPUT, Progress};
use super::traffic::{self, BACKOFF, Follower};
use super::{IN_ORDER, INPUT_RATE, POLL, Topics};
use crate::clients::{Library, run_concurrently};
use crate::traffic::drain::{Waits, drain_sampled};
use crate::traffic::{Clients, consumers};
use crate::workloads::ApplicationFile;
use crate::workloads::Context;
use crate::workloads::application_file::ids::{number_in, quoted};
use crate::workloads::application_file::inputs::Inputs;

/// A killed consumer keeps its partitions for 45 s by default, and a transaction stays open for 60.
const CLIENT_TIMEOUTS: Duration = Duration::from_secs(60);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
const READ_WITHIN: Duration = Duration::from_secs(15);
const NOTICE_EVERY: Duration = Duration::from_secs(5);
/// In an existing topic, ids begin this many times above its end, and so above all earlier runs'
/// unless nine of ten sends failed.
const ID_SPACING: i64 = 10;
/// Where others have written too, ids begin above those that people use, and still fit 32 bits.
const FIRST_SHARED_ID: i64 = 1_000_000_000;
/// A sink's list that shrinks to fewer ids than this is an error message, and not a loss.
const FEW_IDS: usize = 10;

/// Why the application's records cannot be checked.
pub(super) enum Unchecked {
    /// It does not fit its description, which makes the run a failure of the test bed.
    WrongSetUp(String),
    /// It wrote nothing, which a hanging client explains as well as a wrong description. That is
    /// a failure of the test bed too.
    Silent(String),
    /// Its list cannot be had, which makes the verdict `unknown`.
    NoList(String),
}

use Unchecked::{NoList, Silent, WrongSetUp};

pub(super) struct Pipeline {
    file: Arc<ApplicationFile>,
    /// The clients of the input topic, and what they send. A source has neither.
    input: Option<(Clients, Arc<Inputs>)>,
    /// Those of each output topic. They and the input's consumer are stopped by `readers`.
    outputs: Vec<Clients>,
    readers: Clients,
    /// The command of a sink or a source.
    list: Option<Command>,
    /// What that listed before the application began, if the user allows that.
    listed_before: BTreeSet<String>,
    /// The number on each line of a sink's latest list.
    stored: Vec<(usize, i64)>,
    progress: Arc<Mutex<Progress>>,
    feeder: Option<JoinHandle<()>>,
    consumer: Option<JoinHandle<()>>,
    followers: Vec<JoinHandle<Follower>>,
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(run_concurrently(Library::Librdkafka, "pipeline", work))
}

impl Pipeline {
    /// Starts nothing yet, and makes sure that a sink has stored nothing so far.
    pub async fn new(
        context: &Context,
        topics: &Topics,
        list: Option<Command>,
    ) -> Result<Self, Unchecked> {
        let (file, readers) = (context.spec.application.clone(), context.clients.group());
        let mut before = String::new();
        if let Some(list) = list.as_ref().filter(|_| file.output.list.is_some()) {
            before = match list.run(context).await {
                Err(Failure::Hopeless(why)) => return Err(NoList(why)),
                // Its store may not exist yet.
                listed => listed.unwrap_or_default(),
            };
        }
        let before = BTreeSet::from_iter(lines(&before).map(str::to_owned));
        let ids = Vec::from_iter(before.iter().flat_map(|it| file.output.id.find_in_line(it)));
        if let Some(id) = ids
            .iter()
            .find(|it| number_in(it).is_some() && !file.allows_existing)
        {
            return Err(WrongSetUp(format!(
                "the `list` command has the id {} before the application has started; empty its \
                 store with `setup`, or keep that in `{{{{ dir }}}}`",
                quoted(id)
            )));
        }
        let clients_of = |topic: &String| {
            let mut clients = context.on_application_topic(topic);
            (clients.run, clients.failed_sends) = (NUMBERED, Arc::default());
            clients.settings.library = Library::Librdkafka;
            clients
        };
        let outputs = Vec::from_iter(
            topics
                .outputs
                .iter()
                .map(|it| clients_of(it).stopping_with(&readers)),
        );
        let input = topics.input.as_ref().map(|topic| {
            let mut clients = clients_of(topic);
            let end: i64 = (0..clients.partitions).map(|it| clients.start_of(it)).sum();
            let stored = ids
                .iter()
                .filter_map(|it| number_in(it))
                .filter(|it| *it < 1 << 39)
                .max();
            let base = if file.allows_existing {
                FIRST_SHARED_ID
            } else {
                0
            };
            let first = (base + end * ID_SPACING).max(stored.unwrap_or(0)) + 1;
            let inputs = Arc::new(Inputs::new(file.clone(), first, clients.partitions));
            clients.settings.manners.records = Some(inputs.clone());
            (clients, inputs)
        });
        let progress = Progress::new(input.as_ref().map(|it| it.1.clone()), file.allows_existing);
        Ok(Self {
            listed_before: if file.allows_existing {
                before
            } else {
                BTreeSet::new()
            },
            progress: Arc::new(Mutex::new(progress)),
            stored: Vec::new(),
            feeder: None,
            consumer: None,
            followers: Vec::new(),
            file,
            input,
            outputs,
            readers,
            list,
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.progress)
    }

    pub fn start(&mut self, context: &Context, application: &Arc<Application>) {
        if let Some((input, inputs)) = self.input.clone() {
            let consumer = input.clone().stopping_with(&self.readers);
            self.consumer = Some(spawn(async move {
                let all = Vec::from_iter(0..consumer.partitions);
                consumers::run(&consumer, &all, Duration::ZERO).await;
            }));
            let (rate, progress, mut input) = (
                context.spec.flags.get(&INPUT_RATE),
                self.progress.clone(),
                input,
            );
            // The application must have work while its own requests fail.
            input
                .settings
                .tuning
                .insert(0, ("client.id".to_owned(), SPARED_CLIENT.to_owned()));
            let application = application.clone();
            self.feeder = Some(spawn(async move {
                if let Err(error) = traffic::feed(&input, &inputs, rate, &progress).await {
                    let why = format!("{}:{}: {}", error.file, error.line, error.what);
                    lock(&progress).misfit = Some(why.clone());
                    application.give_up(
                        APPLICATION_UNCHECKED,
                        &why,
                        "correct the application file",
                    );
                }
            }));
        }
        for output in &self.outputs {
            let mut follower = Follower::new(
                output.clone(),
                self.file.output.id.clone(),
                self.progress.clone(),
            );
            let (progress, application) = (self.progress.clone(), application.clone());
            self.followers
                .push(tokio::spawn(on_thread("pipeline", move || {
                    follower.follow();
                    if lock(&progress).is_flooded() {
                        let what = format!(
                            "the application wrote over {OUTPUTS_PER_INPUT} outputs per input"
                        );
                        application.give_up(
                            APPLICATION_FAILED,
                            &what,
                            "does it read its own output?",
                        );
                    }
                    follower
                })));
        }
    }

    /// Waits until the application has shown that it fits its description. A fault proves nothing
    /// while it is still starting, and neither does a finding under a wrong description.
    pub async fn try_out(
        &mut self,
        context: &Context,
        application: &Application,
    ) -> Result<(), Unchecked> {
        let (limit, began) = (context.spec.recovery_limit, Instant::now());
        let (patience, mut has_settled) = (limit / 4, false);
        while !context.is_interrupted() {
            if self.is_sink() || self.list.is_some() && self.progress().has_output() {
                let listed = self.update_list(context, || application.has_failed()).await;
                listed.or_else(|why| {
                    if application.has_failed() {
                        Ok(())
                    } else {
                        Err(NoList(why))
                    }
                })?;
            }
            if let Some(why) = self.progress().misfit.clone() {
                return Err(WrongSetUp(why));
            }
            if let Some(how) = application.early_exit() {
                return Err(WrongSetUp(format!("{how}{}", self.first_input())));
            }
            if self.progress().has_enough(patience) {
                if self.file.input.starts_at_latest && !std::mem::replace(&mut has_settled, true) {
                    let what = "these inputs were sent before the application's consumer began";
                    let early = json!({"early": self.progress().forget_early()});
                    self.readers.recorder.observe_with(NOT_DUE, what, early);
                }
                if self
                    .progress()
                    .is_complete_so_far(patience)
                    .map_err(WrongSetUp)?
                {
                    break;
                }
            } else if began.elapsed() >= limit && !self.progress().has_begun() {
                return Err(self.never_began(limit));
            }
            sleep(if self.list.is_some() { RETRY } else { POLL }).await;
        }
        match self
            .first_out_of_order()
            .filter(|_| context.spec.flags.get(&IN_ORDER))
        {
            Some(number) => Err(WrongSetUp(format!(
                "without any fault, the `list` command prints input {number} after a later one of \
                 its partition; for `in-order`, it must print them in the order of their arrival"
            ))),
            None => Ok(()),
        }
    }

    /// In a sink's list, the first input that follows a later one of its partition.
    fn first_out_of_order(&self) -> Option<i64> {
        let inputs = &self.input.as_ref()?.1;
        let (mut seen, mut last) = (BTreeSet::new(), BTreeMap::new());
        let mut numbers = self
            .stored
            .iter()
            .map(|it| it.1)
            .filter(|it| seen.insert(*it));
        numbers.find(|it| last.insert(inputs.partition_of(*it), *it) > Some(*it))
    }

    fn first_input(&self) -> String {
        let shown = |(clients, inputs): &(Clients, Arc<Inputs>)| {
            format!(
                "; its first input, in topic {}, was {}",
                clients.topic,
                inputs.quote(None)
            )
        };
        self.input.as_ref().map(shown).unwrap_or_default()
    }

    fn never_began(&self, limit: Duration) -> Unchecked {
        let (progress, input) = (self.progress(), self.first_input());
        let topics = Vec::from_iter(self.outputs.iter().map(|it| &*it.topic)).join(" or ");
        let (place, advice) = match self.file.is_given() {
            true => (format!("topic {topics}"), "see application.log"),
            false => (
                "$OUTPUT_TOPIC".to_owned(),
                "describe its own topics and records with --application FILE",
            ),
        };
        let within = format!("within {limit:?} (--recovery-limit)");
        match &progress.example {
            _ if self.is_sink() => NoList(format!(
                "the `list` command printed no input's id {within}{input}; see application.log"
            )),
            Some(example) if self.input.is_none() => NoList(format!(
                "the `list` command printed no id of an output such as {example} {within}"
            )),
            Some(example) => WrongSetUp(format!(
                "no output named an input {within}; one is {example}{input}"
            )),
            None => Silent(format!(
                "it wrote nothing to {place} {within}{input}; {advice}"
            )),
        }
    }

    fn is_sink(&self) -> bool {
        self.outputs.is_empty()
    }

    /// Runs the `list` command, and takes its ids as a sink's outputs or as a source's inputs.
    async fn update_list(
        &mut self,
        context: &Context,
        is_pointless: impl Fn() -> bool,
    ) -> Result<(), String> {
        let Some(list) = &self.list else {
            return Ok(());
        };
        let text = list.run_patiently(context, is_pointless).await?;
        let place = self.file.input.id.as_ref().filter(|_| !self.is_sink());
        let (place, mut progress) = (place.unwrap_or(&self.file.output.id), lock(&self.progress));
        let nonsense = |text: &str, what: &str| {
            format!("the `list` command printed {}, which {what}", quoted(text))
        };
        let (mut sent, mut stored) = (Vec::new(), Vec::new());
        // The application may be in the middle of writing a file's last line.
        let count = lines(&text).count();
        let has_cut = (count > 1 || self.is_sink()) && !text.ends_with('\n');
        for (at, line) in lines(&text)
            .enumerate()
            .filter(|it| !self.listed_before.contains(it.1))
        {
            let ids = place.find_in_line(line);
            let is_input = |id: &String| {
                let number = self.input.as_ref().and_then(|it| it.1.number_of(id));
                progress.is_input(number)
            };
            if has_cut && at + 1 == count && !ids.iter().any(is_input) {
                continue;
            }
            if ids.is_empty() && !self.file.allows_existing {
                return Err(nonsense(line, "has no id"));
            }
            if self.input.is_none() {
                sent.extend(ids);
                continue;
            }
            for id in ids {
                match progress.number_of(&id) {
                    number if progress.is_foreign(number) => {}
                    Some(number) if progress.is_input(Some(number)) => {
                        stored.push((at + 1, number))
                    }
                    _ => return Err(nonsense(line, "names no input that was sent")),
                }
            }
        }
        if self.input.is_none() {
            progress.list_as_sent(sent);
            let unlike = progress.unlike_its_outputs();
            return unlike.map_or(Ok(()), |it| {
                Err(nonsense(it, "is no number, as the ids of all outputs are"))
            });
        }
        if stored.len() >= SAME_INPUT_MAX && stored.iter().all(|it| it.1 == stored[0].1) {
            let line = lines(&text).next().unwrap_or_default();
            return Err(nonsense(
                line,
                "names the same input as every other line; say where the id is, in [output]",
            ));
        }
        if stored.len() < FEW_IDS.min(self.stored.len()) {
            let what = format!("is far less than the {} ids of before", self.stored.len());
            return Err(nonsense(text.trim(), &what));
        }
        stored.iter().for_each(|it| _ = progress.reach(it.1));
        self.stored = stored;
        Ok(())
    }

    /// Waits until every input has an output, or none has come for too long.
    pub async fn catch_up(
        &mut self,
        context: &Context,
        application: &Application,
    ) -> Result<(), String> {
        self.stop_input().await;
        self.update_list(context, || application.has_failed())
            .await?;
        if self.input.is_none() {
            let progress = self.progress();
            if !progress.has_begun() {
                return Err(
                    "the `list` command printed no id of any output after the faults".to_owned(),
                );
            }
            let what = format!("the application lists {} ids as sent", progress.sent);
            self.readers
                .recorder
                .observe_with(SENT, what, json!({"ids": progress.listed()}));
        }
        let (began, mut noticed) = (Instant::now(), (Instant::now(), String::new()));
        while !self.progress().has_caught_up()
            && !application.has_ended()
            && !context.is_interrupted()
        {
            // Once the last inputs are through, it waits for no rebalance or transaction.
            let extra = CLIENT_TIMEOUTS * u32::from(!self.progress().has_reached_the_end());
            if self.progress().silence().min(began.elapsed()) >= context.spec.recovery_limit + extra
            {
                break;
            }
            let state = self.progress().describe();
            if noticed.0.elapsed() >= NOTICE_EVERY && noticed.1 != state {
                notice!("waiting for the application: {state}");
                noticed = (Instant::now(), state);
            }
            sleep(if self.is_sink() { RETRY } else { POLL }).await;
            if self.is_sink() {
                self.update_list(context, || application.has_failed())
                    .await?;
            }
        }
        Ok(())
    }

    async fn stop_input(&mut self) {
        self.input.iter().for_each(|it| it.0.stop());
        if let Some(feeder) = self.feeder.take() {
            let _ = feeder.await;
        }
    }

    /// An open transaction hides the committed outputs behind it. So if any seem to be missing,
    /// this waits until there is none, and returns whether that came about.
    async fn await_transactions(&self, output: &Clients, context: &Context) -> bool {
        let limit = context.spec.recovery_limit + CLIENT_TIMEOUTS;
        let (deadline, brokers) = (Instant::now() + limit, &context.brokers);
        let mut open = BTreeSet::from_iter(0..output.partitions);
        while !self.progress().has_caught_up() {
            for id in brokers.ids() {
                let offsets =
                    brokers.offsets(id, &output.topic, output.partitions, RESPONSE_WITHIN);
                for (partition, it) in offsets.await.unwrap_or_default() {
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
                let key = output.key(first);
                let what = format!(
                    "a transaction on {key} was still open {limit:?} after the application's end"
                );
                output.recorder.observe(APPLICATION_STALLED, what);
                return false;
            }
            sleep(BACKOFF).await;
        }
        true
    }

    /// Stops all clients, after the application. If that `had_its_time`, its output is first read
    /// to the end.
    pub async fn finish(&mut self, context: &Context, had_its_time: bool) {
        let mut is_complete = had_its_time;
        for output in &self.outputs {
            is_complete = is_complete && self.await_transactions(output, context).await;
        }
        self.input.iter().for_each(|it| it.0.abandon());
        self.stop_input().await;
        self.readers.stop();
        let limit = context.spec.recovery_limit;
        for follower in std::mem::take(&mut self.followers) {
            // After a panic the history lacks the end of the output, so the run is not valid.
            is_complete = match follower.await {
                Ok(mut it) if is_complete => {
                    on_thread("pipeline", move || it.read_to_the_end(limit)).await
                }
                _ => false,
            };
        }
        if let Some(consumer) = self.consumer.take() {
            let _ = consumer.await;
        }
        if is_complete && self.is_sink() {
            // A sink may store its last outputs when it shuts down, or may list only while it runs.
            if !self.progress().has_caught_up() {
                let before = self.stored.clone();
                if self.update_list(context, || true).await.is_err()
                    || self.stored.len() < before.len()
                {
                    self.stored = before;
                }
            }
            let stored = self.stored.iter().map(|it| json!(it)).collect();
            traffic::record_outputs(
                &self.readers.recorder,
                &BTreeMap::from([(LISTING.to_owned(), stored)]),
            );
        }
        if let Some((number, record)) = self.progress().first_missing().filter(|_| is_complete) {
            // The history has only numbers, for which nobody can search a service's logs.
            let note = format!("Input {number}, the first without an output, was {record}.");
            notice!("{note}");
            self.readers.recorder.observe(NOTE, note);
        }
        if is_complete {
            self.readers
                .recorder
                .observe(END_OF_OUTPUT, "the output was read to its end");
        }
    }

    /// A final read of the input topic.
    pub async fn read_input_back(&self, context: &Context) {
        let Some(input) = self.input.as_ref().map(|it| it.0.group()) else {
            return;
        };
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
        self.input.iter().for_each(|it| it.0.abandon());
        self.readers.abandon();
    }
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|it| !it.is_empty())
}
