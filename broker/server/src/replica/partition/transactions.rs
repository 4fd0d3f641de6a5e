//! The part of a partition's handle that serves transactions.

use std::pin::Pin;

use broker_base::records::batch::ProducedBatch;
use broker_base::records::marker::Marker;
use broker_base::types::{ProducerId, TransactionNumber};
use broker_rules::txn::Outcome;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use tokio::sync::oneshot;

use super::{Message, Partition, ProduceOutcome, Share};

type Verification = Pin<Box<dyn Future<Output = Outcome<TransactionNumber>> + Send>>;

/// A message about transactions to a partition's actor.
pub struct TransactionRequest(pub(crate) Request);

pub(crate) enum Request {
    Append(Box<TransactionalAppend>),
    /// The coordinator's response to a producer's verification.
    Verified(ProducerId, Outcome<TransactionNumber>),
    Marker(Marker, oneshot::Sender<ProduceOutcome>),
    DescribeProducers(oneshot::Sender<Outcome<Vec<ProducerState>>>),
}

pub(crate) struct TransactionalAppend {
    pub batch: ProducedBatch,
    /// `None` once it has been started.
    pub verification: Option<Verification>,
    pub reply: oneshot::Sender<ProduceOutcome>,
    pub share: Share,
}

impl Partition {
    /// Like [`Partition::append`], for a transactional batch. `verification` asks the transaction
    /// coordinator. It is polled only for a transaction's first batch, and must have a timeout.
    pub fn append_transactional(
        &self,
        batch: ProducedBatch,
        verification: impl Future<Output = Outcome<TransactionNumber>> + Send + 'static,
    ) -> oneshot::Receiver<ProduceOutcome> {
        let share = self.inbox.share(batch.size());
        self.request(|reply| {
            Request::Append(Box::new(TransactionalAppend {
                batch,
                verification: Some(Box::pin(verification)),
                reply,
                share,
            }))
        })
    }

    /// Enqueues a marker. It is acknowledged when it is committed.
    pub fn append_marker(&self, marker: Marker) -> oneshot::Receiver<ProduceOutcome> {
        self.request(|reply| Request::Marker(marker, reply))
    }

    /// Enqueues a DescribeProducers request.
    pub fn describe_producers(&self) -> oneshot::Receiver<Outcome<Vec<ProducerState>>> {
        self.request(Request::DescribeProducers)
    }

    fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> oneshot::Receiver<T> {
        self.ask(|reply| Message::Transaction(TransactionRequest(request(reply))))
    }
}
