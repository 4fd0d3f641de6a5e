//! One interface over the transactional producers of both libraries.

use std::time::Duration;

use super::own::OwnTransactions;
use super::subprocess::{SubprocessClient, killed};
use super::tasks::{self, KILLED, unless_killed};
use super::transaction_log::APIS;
use super::transaction_outcome::{Ended, TransactionError};
use super::{BatchOutcome, ClientSettings, Library, Member, Outgoing};
use crate::clients::outcome::CLIENT_CRASHED;
use harness_base::history::Kind;
use harness_kafka::kafka::TransactionVersion;

enum Inner {
    Subprocess(Box<SubprocessClient>),
    Own(Box<OwnTransactions>),
}

/// A transactional producer that writes to one topic.
pub struct TransactionalProducer {
    inner: Inner,
    topic: String,
    /// Distinguishes this run's messages from another's.
    run: u64,
}

fn was_killed() -> TransactionError {
    TransactionError::new(CLIENT_CRASHED, KILLED.to_owned())
}

impl TransactionalProducer {
    /// Initialises the transactional id, which fences its previous producer and aborts that one's
    /// open transaction. librdkafka uses version 1, whatever is asked for.
    pub async fn start(
        settings: &ClientSettings,
        (id, version): (&str, TransactionVersion),
        (topic, run): (&str, u64),
    ) -> Result<Self, TransactionError> {
        let inner = match settings.library {
            Library::Own => {
                let start = OwnTransactions::start(settings, (id, version), topic);
                let started = unless_killed(start).await;
                let producer = started.unwrap_or_else(|| Err(was_killed()))?;
                Inner::Own(Box::new(producer))
            }
            Library::Librdkafka => {
                let producer = SubprocessClient::producer(settings, Some(id));
                Inner::Subprocess(Box::new(producer.map_err(TransactionError::of_librdkafka)?))
            }
        };
        let topic = topic.to_owned();
        Ok(Self { inner, topic, run })
    }

    pub fn begin(&mut self) -> Result<(), TransactionError> {
        match &mut self.inner {
            Inner::Subprocess(it) => it.begin(),
            Inner::Own(_) => Ok(()),
        }
    }

    /// Sends the messages in order, and returns when each has an outcome.
    pub async fn send_batch(
        &mut self,
        batch: &[Outgoing],
        give_up: &(dyn Fn() -> bool + Send + Sync),
    ) -> BatchOutcome {
        match &mut self.inner {
            Inner::Subprocess(it) => it.send_batch(&self.topic, self.run, batch, give_up),
            Inner::Own(producer) => {
                let send = producer.send_batch((&self.topic, self.run), batch, give_up);
                let sent = unless_killed(send).await;
                sent.unwrap_or_else(|| killed(batch))
            }
        }
    }

    /// Aborts the transaction `after` it began to send the messages, without waiting for them.
    pub(crate) async fn send_and_abort(
        &mut self,
        batch: &[Outgoing],
        after: Duration,
    ) -> (BatchOutcome, Result<(), TransactionError>) {
        let to = (self.topic.as_str(), self.run);
        match &mut self.inner {
            Inner::Own(producer) => {
                let send = producer.send_and_abort(to, batch, after);
                let ended = unless_killed(send).await;
                ended.unwrap_or_else(|| (killed(batch), Err(was_killed())))
            }
            Inner::Subprocess(it) => it.send_and_abort(to, batch, after),
        }
    }

    /// Adds the next offsets of a member, which is of the same library and in the same process.
    pub(crate) async fn send_offsets(
        &mut self,
        member: &mut Member,
        next: &[(i32, i64)],
    ) -> Result<(), TransactionError> {
        match (&mut self.inner, member) {
            (Inner::Own(producer), Member::Own(member)) => {
                let sent = unless_killed(producer.send_offsets(member, next));
                sent.await.unwrap_or_else(|| Err(was_killed()))
            }
            (Inner::Subprocess(producer), Member::Subprocess(_)) => producer.send_offsets(next),
            _ => unreachable!("a processor's clients share their library and process"),
        }
    }

    pub async fn commit(&mut self) -> Ended {
        match &mut self.inner {
            Inner::Own(producer) => {
                let ended = unless_killed(producer.commit()).await;
                ended.unwrap_or_else(|| Ended::new(Kind::Info, false, Some(was_killed())))
            }
            Inner::Subprocess(producer) => producer.commit_transaction(),
        }
    }

    /// After an error the producer is unusable, and its transaction may stay open.
    pub(crate) async fn abort(&mut self) -> Result<(), TransactionError> {
        match &mut self.inner {
            Inner::Own(producer) => {
                let aborted = unless_killed(producer.abort()).await;
                aborted.unwrap_or_else(|| Err(was_killed()))
            }
            Inner::Subprocess(it) => it.abort_transaction(),
        }
    }

    /// The producer id and epoch, if they are known.
    pub(crate) fn identity(&mut self) -> Option<(i64, i16)> {
        match &mut self.inner {
            Inner::Own(producer) => Some(producer.identity()),
            Inner::Subprocess(producer) => producer.identity(),
        }
    }

    /// The API of each request to a coordinator that went unanswered since the last call. Of a
    /// producer that was killed, any may have.
    pub(crate) fn take_unanswered(&mut self, is_discarded: bool) -> Vec<String> {
        let known = match &mut self.inner {
            Inner::Own(producer) => Some(producer.take_unanswered()),
            Inner::Subprocess(it) => it.take_unanswered(is_discarded),
        };
        known.unwrap_or_else(|| APIS.map(str::to_owned).into())
    }

    /// Whether it was killed during an operation.
    pub(crate) fn is_gone(&self) -> bool {
        matches!(&self.inner, Inner::Subprocess(producer) if producer.is_gone())
            || tasks::is_killed()
    }

    /// The longest time for which a broker throttled it since the last call, where that is known.
    pub(crate) fn take_throttle_time(&mut self) -> Option<Duration> {
        match &mut self.inner {
            Inner::Subprocess(producer) => producer.take_throttle_time(),
            Inner::Own(_) => None,
        }
    }
}
