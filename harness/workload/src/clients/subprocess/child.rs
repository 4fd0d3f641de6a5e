//! The child process of one client. It executes commands line by line until its input is closed,
//! and exists to be killed and paused without warning.

use std::io::{self, BufRead as _, Write as _};

use rdkafka::error::KafkaResult;

use super::protocol::{Command, Response, encode};
use crate::clients::{BatchProducer, GroupReader, LogReader};
use harness_base::exit::Exit;

/// The client that this process hosts.
enum Hosted {
    /// Before the first command.
    Empty,
    Producer(Box<BatchProducer>),
    Reader(Box<LogReader>),
    Member(Box<GroupReader>),
}

/// Executes commands from standard input, and responds on standard output.
#[must_use]
pub fn serve() -> Exit {
    let mut hosted = Hosted::Empty;
    for line in io::stdin().lock().lines() {
        let Ok(line) = line else {
            return Exit::Internal;
        };
        let command: Command = match serde_json::from_str(&line) {
            Ok(command) => command,
            Err(error) => {
                notice!(
                    "error: `harness client` is internal, and expects commands from the harness: \
                     {error}"
                );
                return Exit::Usage;
            }
        };
        let response = hosted.execute(command);
        let mut line = serde_json::to_vec(&response).expect("an answer is plain data");
        line.push(b'\n');
        let mut out = io::stdout().lock();
        if out.write_all(&line).and_then(|()| out.flush()).is_err() {
            // The harness is gone.
            return Exit::Internal;
        }
    }
    Exit::Valid
}

fn done<E: std::fmt::Display>(result: Result<(), E>) -> Response {
    match result {
        Ok(()) => Response::Done,
        Err(error) => Response::Refused(error.to_string()),
    }
}

impl Hosted {
    /// Installs a new client, if creating it succeeded.
    fn install<E: std::fmt::Display>(&mut self, made: Result<Self, E>) -> Response {
        done(made.map(|hosted| *self = hosted))
    }

    fn execute(&mut self, command: Command) -> Response {
        match (command, &mut *self) {
            (Command::Produce { settings, id }, _) => {
                let made = match id {
                    Some(id) => BatchProducer::transactional(&settings, &id),
                    None => BatchProducer::new(&settings),
                };
                self.install(made.map(|producer| Self::Producer(Box::new(producer))))
            }
            (
                Command::Read {
                    settings,
                    topic,
                    run,
                    from,
                },
                _,
            ) => {
                let made = LogReader::start(&settings, &topic, run, &from);
                self.install(made.map(|reader| Self::Reader(Box::new(reader))))
            }
            (
                Command::Join {
                    settings,
                    group,
                    topic,
                    run,
                },
                _,
            ) => {
                let joined: KafkaResult<_> = GroupReader::new(&settings, &group, &topic, run)
                    .and_then(|member| {
                        member.subscribe()?;
                        Ok(Self::Member(Box::new(member)))
                    });
                self.install(joined)
            }
            (command, Self::Producer(producer)) => produce(producer, command),
            (Command::Poll { within }, Self::Reader(reader)) => {
                Response::Received(reader.poll(within), Vec::new())
            }
            (Command::Poll { within }, Self::Member(member)) => {
                let (received, moved) = member.poll(within);
                Response::Received(received, moved)
            }
            (Command::CommitOffsets { next }, Self::Member(member)) => {
                Response::Offsets(member.commit(&next).err())
            }
            (Command::Unanswered { .. }, Self::Member(member)) => {
                Response::Unanswered(member.unanswered())
            }
            (command, _) => unsupported(&command),
        }
    }
}

fn produce(producer: &mut BatchProducer, command: Command) -> Response {
    match command {
        Command::Begin => done(producer.begin()),
        Command::Send { topic, run, batch } => {
            // The parent gives up by killing this process.
            let outcome = producer.send_batch(&topic, run, &batch, &|| false);
            Response::Sent(encode(&outcome), outcome.epoch_bumped)
        }
        Command::SendAndAbort {
            topic,
            run,
            batch,
            after,
        } => {
            let (outcome, aborted) = producer.send_and_abort((&topic, run), &batch, after);
            Response::Aborted(encode(&outcome), aborted.err().map(|it| it.to_string()))
        }
        Command::Identity => Response::Identity(producer.identity()),
        Command::Unanswered { is_discarded } => {
            Response::Unanswered(producer.take_unanswered(is_discarded))
        }
        Command::Commit => {
            let (kind, clean, why) = producer.commit();
            Response::Committed(kind, clean, why)
        }
        Command::Abort => done(producer.abort()),
        other => unsupported(&other),
    }
}

fn unsupported(command: &Command) -> Response {
    Response::Refused(format!(
        "this client does not support the command {command:?}"
    ))
}
