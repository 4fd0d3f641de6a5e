//! `harness client`: librdkafka behind the client protocol. It executes commands line by line until
//! its input is closed, and may be killed and paused without warning.

use std::io::{self, BufRead as _, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use harness_base::exit::Exit;
use harness_base::history::Kind;
use harness_base::record::{Described, Record};
use harness_base::threads::lock;
use serde::Serialize;

use super::config::{self, GROUP_ID, InternalCreation, TRANSACTIONAL_ID};
use super::librdkafka::GIVE_UP;
use super::outcomes::{encode, failure_of};
use super::protocol::{
    Announcement, Batch, Command, Creation, Failure, InternalBatch, InternalResponse, JsonRecord,
    Position, Response, VERSION,
};
use crate::clients::{BatchProducer, Features, GroupReader, LogReader, Outgoing, TransactionError};

/// Executes commands from standard input, and responds on standard output.
pub fn serve() -> Exit {
    // Input and output fail only if the harness is gone.
    respond_to_commands().unwrap_or(Exit::Internal)
}

fn respond_to_commands() -> io::Result<Exit> {
    let mut hosted = Hosted::default();
    signal_hook::flag::register(GIVE_UP as i32, hosted.gives_up.clone())?;
    write_line(&Announcement {
        protocol: VERSION,
        library: format!("librdkafka {}", rdkafka::util::get_rdkafka_version().1),
        features: Features::all()
            .iter()
            .map(|feature| feature.to_string())
            .collect(),
    })?;
    for line in io::stdin().lock().lines() {
        let command = match serde_json::from_str(&line?) {
            Ok(command) => command,
            Err(error) => {
                notice!(
                    "error: `harness client` expects commands from the harness \
                     (docs/client-libraries.md): {error}"
                );
                return Ok(Exit::Usage);
            }
        };
        let response = hosted.execute(command);
        write_line(&response.unwrap_or_else(|error| Response::failed(failure(error))))?;
    }
    Ok(Exit::Valid)
}

fn write_line(value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    let mut output = io::stdout().lock();
    output.write_all(&line)?;
    output.flush()
}

fn failure(error: impl ToString) -> Failure {
    let error = TransactionError::of_librdkafka(error);
    Failure::new(error.code(), &error)
}

/// The records of the current command, as they are. A message's value is its position here.
#[derive(Debug, Default)]
struct Verbatim {
    to_send: Mutex<Vec<Record>>,
    polled: Mutex<Vec<JsonRecord>>,
}

impl Described for Verbatim {
    fn record(&self, value: i64) -> Record {
        lock(&self.to_send)[value as usize].clone()
    }

    fn identify(&self, record: &Record<&[u8]>, partition: i32) -> Option<i64> {
        let mut polled = lock(&self.polled);
        polled.push(JsonRecord::new(partition, record));
        Some(polled.len() as i64 - 1)
    }
}

/// The clients of this process.
#[derive(Default)]
struct Hosted {
    producer: Option<BatchProducer>,
    reader: Option<LogReader>,
    member: Option<GroupReader>,
    /// `None` if this process makes and verifies the records.
    verbatim: Option<Arc<Verbatim>>,
    /// Whether the clients were created with the `internal` fields, and so respond with them.
    is_internal: bool,
    gives_up: Arc<AtomicBool>,
}

impl Hosted {
    fn execute(&mut self, command: Command) -> anyhow::Result<Response> {
        let mut response = Response::default();
        match command {
            Command::CreateProducer(creation) => {
                let id = creation.config.get(TRANSACTIONAL_ID).cloned();
                let settings = self.settle(creation)?.settings;
                self.producer = Some(match id {
                    Some(id) => BatchProducer::transactional(&settings, &id)?,
                    None => BatchProducer::new(&settings)?,
                });
            }
            Command::Send(batch) => return self.send(batch),
            Command::CloseProducer => self.producer = None,
            Command::Assign {
                topic,
                offsets,
                creation,
            } => {
                let InternalCreation { settings, run } = self.settle(creation)?;
                let from = Position::pairs(&offsets);
                self.reader = Some(LogReader::start(&settings, &topic, run, &from)?);
            }
            Command::Subscribe { topic, creation } => {
                let group = creation.config.get(GROUP_ID).cloned();
                let group = group.context("group.id is missing")?;
                let InternalCreation { settings, run } = self.settle(creation)?;
                let member = GroupReader::new(&settings, &group, &topic, run)?;
                member.subscribe()?;
                self.member = Some(member);
            }
            Command::Poll { timeout_ms } => return self.poll(Duration::from_millis(timeout_ms)),
            Command::CommitOffsets { offsets } => {
                let error = self.member()?.commit(&Position::pairs(&offsets)).err();
                response.error = error.map(|error| failure_of(error.code(), error.refused));
            }
            Command::CloseConsumer => {
                self.reader = None;
                self.member = None;
            }
            Command::BeginTransaction => self.producer()?.begin()?,
            Command::SendOffsets { offsets } => {
                let member = self.member()?;
                let metadata = member.metadata().context("the member has no group")?;
                let list = member.list(&Position::pairs(&offsets))?;
                self.producer()?.send_offsets(&list, &metadata)?;
            }
            Command::CommitTransaction => {
                let (kind, aborted, why) = self.producer()?.commit();
                response.error = why.map(|why| Failure {
                    definite: kind == Kind::Fail,
                    aborted,
                    ..failure(why)
                });
            }
            Command::AbortTransaction => self.producer()?.abort()?,
            Command::ProducerId => response.producer = self.producer()?.identity(),
            Command::UnansweredRequests { closing } => {
                response.unanswered = Some(match &self.producer {
                    Some(producer) => producer.take_unanswered(closing),
                    None => self.member()?.unanswered(),
                });
            }
        }
        Ok(response)
    }

    fn producer(&mut self) -> anyhow::Result<&mut BatchProducer> {
        self.producer.as_mut().context("there is no producer")
    }

    fn member(&self) -> anyhow::Result<&GroupReader> {
        self.member.as_ref().context("no consumer has subscribed")
    }

    fn settle(&mut self, creation: Creation) -> serde_json::Result<InternalCreation> {
        self.is_internal = creation.internal.is_some();
        let mut settled = match creation.internal {
            Some(internal) => serde_json::from_value(internal)?,
            None => InternalCreation {
                settings: config::for_librdkafka(&creation.config),
                run: 0,
            },
        };
        let options = &mut settled.settings.options;
        if options.forwards_records {
            let verbatim: Arc<Verbatim> = self.verbatim.get_or_insert_default().clone();
            options.records = Some(verbatim);
        }
        Ok(settled)
    }

    fn number(&self, records: Vec<JsonRecord>) -> InternalBatch {
        let message = |(value, record): (i64, &JsonRecord)| Outgoing {
            partition: record.partition,
            value,
            bytes: 0,
        };
        let messages = (0..).zip(&records).map(message).collect();
        if let Some(verbatim) = &self.verbatim {
            *lock(&verbatim.to_send) = records.into_iter().map(JsonRecord::into_record).collect();
        }
        InternalBatch { run: 0, messages }
    }

    fn send(&mut self, batch: Batch) -> anyhow::Result<Response> {
        let InternalBatch { run, messages } =
            batch.internal.unwrap_or_else(|| self.number(batch.records));
        let gives_up = self.gives_up.clone();
        gives_up.store(false, Ordering::Relaxed);
        let producer = self.producer()?;
        let (outcome, aborted) = match batch.abort_after_us.map(Duration::from_micros) {
            Some(after) => producer.send_and_abort((&batch.topic, run), &messages, after),
            None => {
                let give_up = || gives_up.load(Ordering::Relaxed);
                let outcome = producer.send_batch(&batch.topic, run, &messages, &give_up);
                (outcome, Ok(()))
            }
        };
        let throttle_time = producer.take_throttle_time();
        let mut response = encode(&outcome);
        response.error = aborted.err().map(failure);
        response.internal = self.is_internal.then(|| InternalResponse {
            acknowledged_by: outcome.acknowledged_by,
            retried: outcome.retried,
            throttle_time,
            ..InternalResponse::default()
        });
        Ok(response)
    }

    fn poll(&mut self, within: Duration) -> anyhow::Result<Response> {
        let (mut received, rebalances) = match &mut self.reader {
            Some(reader) => (reader.poll(within), Vec::new()),
            None => self.member()?.poll(within),
        };
        let mut response = Response {
            rebalances: Some(rebalances),
            ..Response::default()
        };
        if let Some(verbatim) = &self.verbatim {
            let mut records = std::mem::take(&mut *lock(&verbatim.polled));
            for (record, polled) in records.iter_mut().zip(received.records.drain(..)) {
                record.offset = Some(polled.offset);
            }
            // The harness counts them when it verifies the records.
            received.bytes = 0;
            response.records = Some(records);
        }
        if self.is_internal {
            response.internal = Some(InternalResponse {
                received,
                throttle_time: self.reader.as_ref().and_then(LogReader::take_throttle_time),
                ..InternalResponse::default()
            });
        } else {
            response.error = received.problem().map(|problem| Failure {
                fatal: problem.ends,
                partition: problem.partition,
                ..Failure::new(&problem.code, &problem.message)
            });
        }
        Ok(response)
    }
}
