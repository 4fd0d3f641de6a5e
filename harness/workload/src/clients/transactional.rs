//! One interface over the transactional producers of both libraries.

use std::time::Duration;

use super::own::OwnTransactions;
use super::subprocess::{SubprocessClient, killed};
use super::tasks::{self, KILLED, unless_killed};
use super::transaction_log::APIS;
use super::transaction_outcome::{Ended, TransactionError};
use super::{BatchOutcome, BatchProducer, ClientSettings, Library, Member, Outgoing};
use harness_base::history::Kind;
use harness_kafka::kafka::TransactionVersion;

enum Inner {
    /// librdkafka's, in this process.
    InProcess(Box<BatchProducer>),
    /// librdkafka's, in a subprocess.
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
    TransactionError::new("_CLIENT_CRASHED", KILLED.to_owned())
}

impl TransactionalProducer {
    /// Initialises the transactional id, which fences its previous producer and aborts that one's
    /// open transaction. librdkafka uses version 1, whatever is asked for.
    pub async fn start(
        settings: &ClientSettings,
        (id, version): (&str, TransactionVersion),
        (topic, run): (&str, u64),
    ) -> Result<Self, TransactionError> {
        let inner = match (settings.library, &settings.identity.slot) {
            (Library::Own, _) => {
                let start = OwnTransactions::start(settings, (id, version), topic);
                let started = unless_killed(start).await;
                let producer = started.unwrap_or_else(|| Err(was_killed()))?;
                Inner::Own(Box::new(producer))
            }
            (Library::Librdkafka, Some(slot)) => {
                let producer = SubprocessClient::producer(slot, settings, Some(id));
                Inner::Subprocess(Box::new(producer.map_err(TransactionError::of_librdkafka)?))
            }
            (Library::Librdkafka, None) => {
                let producer = BatchProducer::transactional(settings, id);
                Inner::InProcess(Box::new(producer.map_err(TransactionError::of_librdkafka)?))
            }
        };
        let topic = topic.to_owned();
        Ok(Self { inner, topic, run })
    }

    pub fn begin(&mut self) -> Result<(), TransactionError> {
        match &mut self.inner {
            Inner::InProcess(it) => it.begin().map_err(TransactionError::of_librdkafka),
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
            Inner::InProcess(it) => it.send_batch(&self.topic, self.run, batch, give_up),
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
        let (outcome, aborted) = match &mut self.inner {
            Inner::Own(producer) => {
                let send = producer.send_and_abort(to, batch, after);
                let ended = unless_killed(send).await;
                return ended.unwrap_or_else(|| (killed(batch), Err(was_killed())));
            }
            Inner::InProcess(it) => {
                let (outcome, aborted) = it.send_and_abort(to, batch, after);
                (outcome, aborted.map_err(|error| error.to_string()))
            }
            Inner::Subprocess(it) => return it.send_and_abort(to, batch, after),
        };
        (outcome, aborted.map_err(TransactionError::of_librdkafka))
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
            (Inner::InProcess(producer), Member::Here(member)) => {
                let metadata = member.metadata().ok_or("the member has no group");
                let metadata = metadata.map_err(TransactionError::of_librdkafka)?;
                let sent = (member.list(next)).and_then(|it| producer.send_offsets(&it, &metadata));
                sent.map_err(TransactionError::of_librdkafka)
            }
            (Inner::Subprocess(producer), Member::Apart(_)) => producer.send_offsets(next),
            _ => unreachable!("a processor's clients share their library and process"),
        }
    }

    pub async fn commit(&mut self) -> Ended {
        let (kind, is_usable, why) = match &mut self.inner {
            Inner::Own(producer) => {
                let ended = unless_killed(producer.commit()).await;
                return ended.unwrap_or_else(|| Ended::new(Kind::Info, false, Some(was_killed())));
            }
            Inner::InProcess(producer) => producer.commit(),
            Inner::Subprocess(producer) => return producer.commit_transaction(),
        };
        Ended::new(kind, is_usable, why.map(TransactionError::of_librdkafka))
    }

    /// After an error the producer is unusable, and its transaction may stay open.
    pub(crate) async fn abort(&mut self) -> Result<(), TransactionError> {
        match &mut self.inner {
            Inner::Own(producer) => {
                let aborted = unless_killed(producer.abort()).await;
                aborted.unwrap_or_else(|| Err(was_killed()))
            }
            Inner::InProcess(it) => it.abort().map_err(TransactionError::of_librdkafka),
            Inner::Subprocess(it) => it.abort_transaction(),
        }
    }

    /// The producer id and epoch, if they are known.
    pub(crate) fn identity(&mut self) -> Option<(i64, i16)> {
        match &mut self.inner {
            Inner::Own(producer) => Some(producer.identity()),
            Inner::InProcess(producer) => producer.identity(),
            Inner::Subprocess(producer) => producer.identity(),
        }
    }

    /// The API of each request to a coordinator that went unanswered since the last call. Of a
    /// producer that was killed, any may have.
    pub(crate) fn take_unanswered(&mut self, is_discarded: bool) -> Vec<String> {
        let known = match &mut self.inner {
            Inner::Own(producer) => Some(producer.take_unanswered()),
            Inner::InProcess(it) => Some(it.take_unanswered(is_discarded)),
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
    pub(crate) fn take_throttle_time(&self) -> Option<Duration> {
        match &self.inner {
            Inner::InProcess(producer) => producer.take_throttle_time(),
            Inner::Subprocess(_) | Inner::Own(_) => None,
        }
    }
}
