//! A producer of either transaction version. Each transaction writes to every target, and commits.

use broker_base::types::ProducerIdAndEpoch;
use broker_rules::txn::Outcome;
use broker_rules::txn::transaction::TransactionVersion::{self, V1};
use kafka_protocol::ResponseError::InvalidTxnState;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Step {
    /// InitProducerId with the current identity (KIP-360).
    BumpEpoch,
    Add(usize),
    /// Produce, or TxnOffsetCommit for target 0.
    Write(usize),
    End(bool),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request {
    pub transaction: i64,
    pub producer: ProducerIdAndEpoch,
    pub step: Step,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Producer {
    pub version: TransactionVersion,
    pub targets: usize,
    pub transactions: i64,
    /// The request whose response it waits for; `None` once it has stopped.
    pub waiting: Option<Request>,
    pub commit_sent: Vec<i64>,
    pub committed: Vec<i64>,
    /// It was told that it is fenced.
    pub fenced: bool,
}

impl Producer {
    fn begin(&self, target: usize) -> Step {
        match self.version == V1 {
            true => Step::Add(target),
            false => Step::Write(target),
        }
    }

    pub fn start(&mut self, transaction: i64, producer: ProducerIdAndEpoch) {
        self.waiting = (transaction < self.transactions).then_some(Request {
            transaction,
            producer,
            step: self.begin(0),
        });
    }

    /// Gives up a request in flight. Version 1 must bump its epoch then, or the request could join
    /// its next transaction.
    pub fn abort(&mut self, request: Request) {
        let has_next = request.transaction + 1 < self.transactions;
        let step = match self.version == V1 && has_next {
            true => Step::BumpEpoch,
            false => Step::End(false),
        };
        self.waiting = Some(Request { step, ..request });
    }

    pub fn receive(&mut self, request: Request, response: Outcome<ProducerIdAndEpoch>) {
        let step = match (request.step, response) {
            (Step::Add(target), Ok(_)) => Step::Write(target),
            (Step::Write(target), Ok(_)) if target + 1 < self.targets => self.begin(target + 1),
            (Step::Write(_), Ok(_)) => {
                self.commit_sent.push(request.transaction);
                Step::End(true)
            }
            (Step::End(_) | Step::BumpEpoch, Ok(next)) => {
                if request.step == Step::End(true) {
                    self.committed.push(request.transaction);
                }
                return self.start(request.transaction + 1, next);
            }
            (Step::Write(_), Err(_)) | (Step::End(true), Err(InvalidTxnState)) => {
                return self.abort(request);
            }
            // There was nothing to abort.
            (Step::End(false), Err(InvalidTxnState)) => {
                return self.start(request.transaction + 1, request.producer);
            }
            (_, Err(_)) => {
                (self.fenced, self.waiting) = (true, None);
                return;
            }
        };
        self.waiting = Some(Request { step, ..request });
    }
}
