//! The check of a pipeline, from the trial before the first fault to the end of its output.
//!
//! Its inputs are records that the harness sends, or the ids that a source lists. Its outputs are
//! the records of topics, or the ids that a sink lists.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use checker_history::application::{
    APPLICATION_FAILED, APPLICATION_UNCHECKED, END_OF_OUTPUT, SENT,
};
use harness_base::history::Stall;
use harness_base::limits::{Limit, Unmet, Wait};
use harness_base::note::{self, Note};
use harness_base::payload::NUMBERED;
use harness_base::template::Template;
use harness_base::threads::{lock, on_thread};
use harness_kafka::wire::SPARED_CLIENT;
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::codec::{Codec, Direction};
use super::commands::RETRY;
use super::environment::Environment;
use super::feeder::Feeder;
use super::follower::{BACKOFF, Follower};
use super::lists::{Lists, Sink};
use super::process::Application;
use super::progress::{OUTPUTS_PER_INPUT, Progress};
use super::resumption::Resumption;
use super::trial::{Trial, Unchecked};
use super::{INPUT_RATE, POLL, Topics};
use crate::clients::{Library, run_concurrently};
use crate::traffic::drain::{Waits, drain_sampled};
use crate::traffic::{Clients, consumers};
use crate::workloads::Context;
use crate::workloads::application_file::ids::{number_in, quoted};
use crate::workloads::application_file::inputs::Inputs;

/// Kafka Streams holds the results of an aggregation back until it commits, by default this often.
const STREAMS_COMMIT: Duration = Duration::from_secs(30);
/// A killed consumer keeps its partitions for 45 s by default, and a transaction stays open for 60.
const CLIENT_TIMEOUTS: Duration = Duration::from_secs(60);
/// An aggregation has this many times the longest silence to come to rest.
const SILENCES_MAX: u32 = 3;
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
const NOTICE_EVERY: Duration = Duration::from_secs(5);
/// In an existing topic, ids begin this many times above its end, and so above all earlier runs'
/// unless nine of ten sends failed.
const ID_SPACING: i64 = 10;
/// Where others have written too, ids begin above those that people use, and still fit 32 bits.
const FIRST_SHARED_ID: i64 = 1_000_000_000;

pub(super) struct Pipeline {
    topics: Topics,
    /// The clients of the input topic. A source has none.
    input: Option<Clients>,
    /// Those of each output topic. They and the input's consumer are stopped by `readers`.
    outputs: Vec<Clients>,
    readers: Clients,
    lists: Arc<Lists>,
    /// For each codec, whether it is starting.
    codec_starts: Vec<Arc<AtomicBool>>,
    /// What [`Pipeline::start`] sets to work.
    idle: Mutex<Idle>,
    feeder: Option<JoinHandle<()>>,
    consumer: Option<JoinHandle<()>>,
    followers: Vec<JoinHandle<Result<Follower, String>>>,
}

#[derive(Default)]
struct Idle {
    feeder: Option<Feeder>,
    followers: Vec<Follower>,
}

fn spawn(work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    tokio::spawn(run_concurrently(Library::Librdkafka, "pipeline", work))
}

fn clients_of(context: &Context, topic: &str) -> Clients {
    let mut clients = context.on_application_topic(topic);
    clients.run = NUMBERED;
    clients.failed_sends = Arc::default();
    clients.settings.library = Library::Librdkafka;
    clients
}

/// Lists each sink, and makes sure that it has stored nothing so far.
async fn open_sinks(context: &Context, environment: &Environment) -> Result<Vec<Sink>, Unchecked> {
    let file = &context.spec.application;
    let mut sinks = Vec::new();
    for (position, output) in file.outputs.iter().enumerate() {
        let Some(script) = &output.list else {
            continue;
        };
        let mut command = environment.command(context, "list", sinks.len(), script)?;
        command.service = context.deployment.clone().zip(output.list_in.clone());
        let sink = Sink::new(file.clone(), position, command)
            .await
            .map_err(Unchecked::NoList)?;
        if let Some(id) = sink.earlier_ids().first().filter(|_| !file.allows_existing) {
            return Err(Unchecked::WrongSetUp(format!(
                "the `list` command has the id {} before the application has started; empty its \
                 store with `setup`, or keep that in `{{{{ dir }}}}`",
                quoted(id)
            )));
        }
        sinks.push(sink);
    }
    Ok(sinks)
}

/// The inputs for this topic, whose ids differ from all that it and the sinks may have.
fn inputs_for(context: &Context, clients: &Clients, sinks: &[Sink]) -> Inputs {
    let file = context.spec.application.clone();
    let end: i64 = (0..clients.partitions)
        .map(|partition| clients.start_of(partition))
        .sum();
    let stored = sinks
        .iter()
        .flat_map(Sink::earlier_ids)
        .filter_map(|id| number_in(&id));
    let stored = stored.filter(|number| *number < 1 << 39).max();
    let base = if file.allows_existing {
        FIRST_SHARED_ID
    } else {
        0
    };
    let first = (base + end * ID_SPACING).max(stored.unwrap_or(0)) + 1;
    Inputs::new(file, first, clients.partitions)
}

/// Starts a codec, if the file has this script. `earlier` topics have had their turn.
async fn start_codec(
    context: &Context,
    environment: &Environment,
    direction: Direction,
    earlier: usize,
    script: Option<&Template>,
) -> anyhow::Result<Option<Codec>> {
    let Some(script) = script else {
        return Ok(None);
    };
    let key = match direction {
        Direction::Encode => "encode",
        Direction::Decode => "decode",
    };
    let command = environment.command(context, key, earlier, script)?;
    Ok(Some(
        on_thread(key, move || Codec::start(command, direction)).await?,
    ))
}

/// Ends the check, because a template or a codec has failed.
fn abandon_check(lists: &Lists, application: &Application, why: &str) {
    lock(&lists.progress).misfit = Some(why.to_owned());
    application.give_up(APPLICATION_UNCHECKED, why, "see the application file");
}

impl Pipeline {
    /// Starts the codecs, and no client yet.
    pub async fn new(
        context: &Context,
        topics: &Topics,
        environment: &Environment,
    ) -> Result<Self, Unchecked> {
        let file = context.spec.application.clone();
        let sinks = open_sinks(context, environment).await?;
        let source = file.input.list.as_ref();
        let source = source
            .map(|script| environment.command(context, "list", 0, script))
            .transpose()?;
        let mut input = topics
            .input
            .as_ref()
            .map(|topic| clients_of(context, topic));
        let inputs = input
            .as_ref()
            .map(|clients| Arc::new(inputs_for(context, clients, &sinks)));
        let progress = Arc::new(Mutex::new(Progress::new(file.clone(), inputs.clone())));

        let mut idle = Idle::default();
        let mut codec_starts = Vec::new();
        if let Some((clients, inputs)) = input.as_mut().zip(inputs) {
            clients.settings.options.records = Some(inputs.clone());
            let mut clients = clients.clone();
            // The application must have work while its own requests fail.
            let spared = ("client.id".to_owned(), SPARED_CLIENT.to_owned());
            clients.settings.tuning.insert(0, spared);
            let script = file.input.encode.as_ref();
            let encoder = start_codec(context, environment, Direction::Encode, 0, script).await?;
            codec_starts.extend(encoder.as_ref().map(|it| it.is_starting.clone()));
            idle.feeder = Some(Feeder {
                clients,
                inputs,
                encoder,
                rate: context.spec.get(&INPUT_RATE),
                progress: progress.clone(),
            });
        }

        let mut readers = context.clients.group();
        readers.settings.library = Library::Librdkafka;
        let mut outputs = Vec::new();
        for (position, output) in file.outputs.iter().enumerate() {
            for topic in output.topics(context.clients.stem()) {
                let script = output.decode.as_ref();
                let decoder = start_codec(
                    context,
                    environment,
                    Direction::Decode,
                    outputs.len(),
                    script,
                )
                .await?;
                codec_starts.extend(decoder.as_ref().map(|it| it.is_starting.clone()));
                let clients = clients_of(context, &topic).stopping_with(&readers);
                outputs.push(clients.clone());
                let follower =
                    Follower::new(clients, file.clone(), position, decoder, progress.clone());
                idle.followers.push(follower);
            }
        }
        Ok(Self {
            topics: topics.clone(),
            input,
            outputs,
            readers,
            lists: Arc::new(Lists {
                file,
                source,
                sinks,
                progress,
            }),
            codec_starts,
            idle: Mutex::new(idle),
            feeder: None,
            consumer: None,
            followers: Vec::new(),
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.lists.progress)
    }

    /// How long a healthy application may hold its outputs back.
    fn output_delay(&self) -> Duration {
        STREAMS_COMMIT * u32::from(self.lists.file.aggregates())
    }

    /// How long a healthy application may write nothing.
    fn silence_limit(&self, context: &Context) -> Limit {
        context.limits().recovery().after(self.output_delay())
    }

    fn start_limit(&self, context: &Context) -> Limit {
        context.limits().start().after(self.output_delay())
    }

    /// Whether it has written nothing since a start that is still within its limit. `start` ends
    /// that excuse for an application that is started again and again.
    fn is_starting(&self, application: &Application, start: &Wait<'_>) -> bool {
        let started_at = application.last_start();
        let is_silent = self.progress().advanced_at < started_at;
        is_silent && started_at.elapsed() < start.limit().time() && !start.is_over()
    }

    pub fn start(&mut self, application: &Arc<Application>) {
        if let Some(input) = self.input.clone() {
            let consumer = input.stopping_with(&self.readers);
            self.consumer = Some(spawn(async move {
                let all = Vec::from_iter(0..consumer.partitions);
                consumers::run(&consumer, &all, Duration::ZERO).await;
            }));
        }
        let idle = std::mem::take(&mut *lock(&self.idle));
        if let Some(feeder) = idle.feeder {
            let (lists, application) = (self.lists.clone(), application.clone());
            self.feeder = Some(spawn(async move {
                if let Err(why) = feeder.feed().await {
                    abandon_check(&lists, &application, &why);
                }
            }));
        }
        for mut follower in idle.followers {
            let (lists, application) = (self.lists.clone(), application.clone());
            let follow = move || {
                follower
                    .follow()
                    .inspect_err(|why| abandon_check(&lists, &application, why))?;
                if follower.is_flooded() {
                    let what =
                        format!("the application wrote over {OUTPUTS_PER_INPUT} outputs per input");
                    application.give_up(APPLICATION_FAILED, &what, "does it read its own output?");
                }
                Ok(follower)
            };
            self.followers
                .push(tokio::spawn(on_thread("pipeline", follow)));
        }
    }

    pub fn trial<'a>(&'a self, context: &'a Context, application: &'a Application) -> Trial<'a> {
        Trial {
            context,
            application,
            topics: &self.topics,
            lists: &self.lists,
            codec_starts: &self.codec_starts,
            output_delay: self.output_delay(),
        }
    }

    pub fn resumption(&self, context: &Context) -> Resumption {
        let mut takeover = self.silence_limit(context);
        if self.input.is_some() {
            takeover = takeover.after(CLIENT_TIMEOUTS);
        }
        Resumption {
            lists: self.lists.clone(),
            takeover,
            // The old process's session expires while the new one starts.
            restart: std::cmp::max_by_key(takeover, self.start_limit(context), |it| it.time()),
        }
    }

    /// Waits until every input has an output, or none has come for too long.
    pub async fn catch_up(
        &mut self,
        context: &Context,
        application: &Application,
    ) -> Result<(), String> {
        let has_failed = || application.has_failed();
        self.stop_input().await;
        self.lists.update_source(has_failed).await?;
        self.lists.update_sinks(has_failed).await?;
        if self.input.is_none() {
            self.record_inputs_of_source()?;
        }
        let began = Instant::now();
        let mut noticed_at = began;
        let mut noticed = String::new();
        let start = context.wait(self.start_limit(context));
        let mut short_wait = context.wait(self.silence_limit(context));
        let mut long_wait = context.wait(short_wait.limit().after(CLIENT_TIMEOUTS));
        let mut advanced_at = self.progress().advanced_at;
        while !self.progress().has_caught_up()
            && !application.has_ended()
            && !context.is_interrupted()
        {
            let latest = self.progress().advanced_at;
            if latest != advanced_at {
                advanced_at = latest;
                short_wait.restart();
                long_wait.restart();
            }
            // Once the last inputs are through, it waits for no start, rebalance or transaction.
            let is_through = self.progress().has_reached_the_end();
            let wait = if is_through { &short_wait } else { &long_wait };
            let state = self.progress().describe();
            if let Err(Unmet::Expired(expired)) = wait.check(&state)
                && (is_through || !self.is_starting(application, &start))
            {
                // The checker decides whether that is a stall, which needs missing last inputs.
                if !is_through || expired.was_starved() {
                    self.readers.recorder.limit_expired(&expired);
                }
                break;
            }
            let limit = wait.limit().time();
            // Final values, unlike inputs, can go on changing for ever.
            let changed_for = began.elapsed().saturating_sub(self.progress().silence());
            if self.progress().awaits_only_final_values() && changed_for >= limit * SILENCES_MAX {
                let waited = changed_for.as_secs();
                return Err(format!(
                    "its values still changed {waited} s after the last input, far beyond {}",
                    wait.limit()
                ));
            }
            if noticed_at.elapsed() >= NOTICE_EVERY && noticed != state {
                notice!("waiting for the application, until it is silent for {limit:?}: {state}");
                noticed_at = Instant::now();
                noticed = state;
            }
            sleep(if self.lists.sinks.is_empty() {
                POLL
            } else {
                RETRY
            })
            .await;
            self.lists.update_sinks(has_failed).await?;
        }
        Ok(())
    }

    fn record_inputs_of_source(&self) -> Result<(), String> {
        let progress = self.progress();
        if !progress.has_begun() {
            let why = "the `list` command printed no id of any output after the faults";
            return Err(why.to_owned());
        }
        let what = format!("the application lists {} ids as sent", progress.sent);
        self.readers
            .recorder
            .observe_with(SENT, what, json!({"ids": progress.listed}));
        Ok(())
    }

    async fn stop_input(&mut self) {
        self.input.iter().for_each(Clients::stop);
        if let Some(feeder) = self.feeder.take() {
            let _ = feeder.await;
        }
    }

    /// An open transaction hides the committed outputs behind it. So if any seem to be missing,
    /// this waits until there is none, and returns whether that came about.
    async fn await_transactions(&self, output: &Clients, context: &Context) -> bool {
        let wait = context.wait(context.limits().recovery().after(CLIENT_TIMEOUTS));
        let brokers = &context.brokers;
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
            let what = format!(
                "a transaction on {} was still open {:?} after the application's end",
                output.key(first),
                wait.limit().time()
            );
            if let Err(Unmet::Expired(expired)) = wait.check(what) {
                output
                    .recorder
                    .stall(Stall::Application, expired, json!({}));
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
        self.input.iter().for_each(Clients::abandon);
        self.stop_input().await;
        self.readers.stop();
        for follower in std::mem::take(&mut self.followers) {
            let read = match follower.await.ok() {
                Some(Ok(follower)) if is_complete => self.read_to_the_end(follower, context).await,
                Some(Err(why)) if had_its_time => Err(why),
                // After a panic the history lacks the end of the output, so the run is not valid.
                _ => Ok(false),
            };
            is_complete = read == Ok(true);
            if let Err(why) = read {
                self.readers.recorder.observe(APPLICATION_UNCHECKED, why);
            }
        }
        if let Some(consumer) = self.consumer.take() {
            // The final read of the input does not depend on it.
            let _ = consumer.await;
        }
        let recorder = &self.readers.recorder;
        let is_interrupted = || context.is_interrupted();
        if is_complete
            && let Err(why) = self
                .lists
                .record_final_lists(recorder, is_interrupted)
                .await
        {
            return recorder.observe(APPLICATION_UNCHECKED, why);
        }
        if let Some((number, record)) = self.progress().first_missing().filter(|_| is_complete) {
            // The history has only numbers, for which nobody can search a service's logs.
            let note = format!("Input {number}, the first without an output, was {record}.");
            notice!("{note}");
            self.readers
                .recorder
                .note(Note::new(note::Kind::FailureDetail, note));
        }
        if is_complete {
            self.readers
                .recorder
                .observe(END_OF_OUTPUT, "the output was read to its end");
        }
    }

    /// [`Follower::read_to_the_end`] on a thread.
    async fn read_to_the_end(
        &self,
        mut follower: Follower,
        context: &Context,
    ) -> Result<bool, String> {
        let limit = context.limits().recovery();
        let is_interrupted = context.interrupted.clone();
        let read = move || follower.read_to_the_end(&limit.wait(&*is_interrupted));
        on_thread("pipeline", read).await
    }

    /// A final read of the input topic.
    pub(crate) async fn read_input_back(&self, context: &Context) {
        let Some(input) = self.input.as_ref().map(Clients::group) else {
            return;
        };
        let sampler = context.sampler(&input);
        let silence = context.limits().silence().time();
        let waits = Waits {
            named: silence,
            acknowledged: silence,
        };
        let ranges = sampler.ranges(silence).await;
        drain_sampled(&input, &ranges, 1, waits, Some(&sampler)).await;
        sampler.ranges(silence).await;
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.input.iter().for_each(Clients::abandon);
        self.readers.abandon();
    }
}
