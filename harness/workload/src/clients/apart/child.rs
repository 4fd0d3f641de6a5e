//! The child process of one client. It executes commands line by line until its input is closed,
//! and exists to be killed and paused without warning.

use std::io::{self, BufRead as _, Write as _};

use rdkafka::error::KafkaResult;

use super::talk::{Answer, Order, encode};
use crate::clients::{BatchProducer, GroupReader, LogReader};
use harness_base::exit::Exit;

/// The client that this process hosts.
enum Being {
    /// Before the first command.
    Nobody,
    Producer(Box<BatchProducer>),
    Reader(Box<LogReader>),
    Member(Box<GroupReader>),
}

/// Executes commands from standard input, and responds on standard output.
#[must_use]
pub fn serve() -> Exit {
    let mut being = Being::Nobody;
    for line in io::stdin().lock().lines() {
        let Ok(line) = line else {
            return Exit::Internal;
        };
        let order: Order = match serde_json::from_str(&line) {
            Ok(order) => order,
            Err(error) => {
                notice!("error: `harness client` is started by the harness, to be told: {error}");
                return Exit::Usage;
            }
        };
        let answer = being.obey(order);
        let mut line = serde_json::to_vec(&answer).expect("an answer is plain data");
        line.push(b'\n');
        let mut out = io::stdout().lock();
        if out.write_all(&line).and_then(|()| out.flush()).is_err() {
            // The harness is gone.
            return Exit::Internal;
        }
    }
    Exit::Valid
}

fn done<E: std::fmt::Display>(result: Result<(), E>) -> Answer {
    match result {
        Ok(()) => Answer::Done,
        Err(error) => Answer::Refused(error.to_string()),
    }
}

impl Being {
    /// Installs a new client, if creating it succeeded.
    fn become_it<E: std::fmt::Display>(&mut self, made: Result<Self, E>) -> Answer {
        done(made.map(|being| *self = being))
    }

    fn obey(&mut self, order: Order) -> Answer {
        match (order, &mut *self) {
            (Order::Produce { settings, id }, _) => {
                let made = match id {
                    Some(id) => BatchProducer::transactional(&settings, &id),
                    None => BatchProducer::new(&settings),
                };
                self.become_it(made.map(|producer| Self::Producer(Box::new(producer))))
            }
            (
                Order::Read {
                    settings,
                    topic,
                    run,
                    from,
                },
                _,
            ) => {
                let made = LogReader::start(&settings, &topic, run, &from);
                self.become_it(made.map(|reader| Self::Reader(Box::new(reader))))
            }
            (
                Order::Join {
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
                self.become_it(joined)
            }
            (order, Self::Producer(producer)) => produce(producer, order),
            (Order::Poll { within }, Self::Reader(reader)) => {
                Answer::Received(reader.poll(within), Vec::new())
            }
            (Order::Poll { within }, Self::Member(member)) => {
                let (received, moved) = member.poll(within);
                Answer::Received(received, moved)
            }
            (Order::CommitOffsets { next }, Self::Member(member)) => {
                Answer::Offsets(member.commit(&next).err())
            }
            (order, _) => misled(&order),
        }
    }
}

fn produce(producer: &mut BatchProducer, order: Order) -> Answer {
    match order {
        Order::Begin => done(producer.begin()),
        Order::Send { topic, run, batch } => {
            // The parent gives up by killing this process.
            let outcome = producer.send_batch(&topic, run, &batch, &|| false);
            Answer::Sent(encode(&outcome), outcome.epoch_bumped)
        }
        Order::Commit => {
            let (kind, clean, why) = producer.commit();
            Answer::Committed(kind, clean, why)
        }
        Order::Abort => done(producer.abort()),
        other => misled(&other),
    }
}

fn misled(order: &Order) -> Answer {
    Answer::Refused(format!("not a thing that this client does: {order:?}"))
}
