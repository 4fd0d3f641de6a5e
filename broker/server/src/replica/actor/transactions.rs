//! Transactions in the partition actor: verification of first batches, and markers.
//!
//! Verification is asynchronous. Meanwhile the producer's later batches are parked behind the
//! first, so they keep their order, and other producers are not delayed.

use broker_base::records::batch::BatchHeader;
use broker_base::records::marker::Marker;
use broker_base::types::{Acks, LeaderEpoch, Offset, ProducerId, TransactionNumber};
use broker_rules::txn::Outcome;
use broker_runtime::{clock, exec};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use tokio::sync::oneshot;

use super::{Actor, Waiting, append_error, refusal_error};
use crate::replica::partition::transactions::{Request, TransactionRequest, TransactionalAppend};
use crate::replica::partition::{Message, ProduceOutcome};
use crate::replica::sequences::unreadable;

/// Producers whose failed verification is remembered.
const UNVERIFIED_MAX: usize = 1024;

/// A verification in flight.
pub(super) struct Verifying {
    /// The high watermark when it began. Only the markers from there on show whether its response
    /// is late, so they must not expire.
    pub since: Offset,
    pub parked: Vec<TransactionalAppend>,
}

impl Actor {
    pub(super) fn handle_transaction(&mut self, TransactionRequest(request): TransactionRequest) {
        match request {
            Request::Append(append) => self.append_transactional(*append),
            Request::Verified(producer, verified) => self.resume(producer, verified),
            Request::Marker(marker, reply) => self.append_marker(&marker, reply),
            Request::DescribeProducers(reply) => drop(reply.send(self.describe_producers())),
        }
    }

    fn append_transactional(&mut self, mut append: TransactionalAppend) {
        let header = *append.batch.header();
        let is_behind = self.verifying.contains_key(&header.producer_id);
        let is_first = !is_behind
            && self.core.admit(Acks::All).is_ok()
            && self
                .producers()
                .is_some_and(|known| known.needs_verification(&header));
        if is_first && self.overtakes(&header)
            || (is_first || is_behind) && !append.share.try_park()
        {
            return self.append_verified(append, Some(Err(ResponseError::NotEnoughReplicas)));
        }
        if let Some(verifying) = self.verifying.get_mut(&header.producer_id) {
            return verifying.parked.push(append);
        }
        if is_first
            && let Some(mailbox) = self.own_mailbox.upgrade()
            && let Some(verification) = append.verification.take()
        {
            let (since, parked) = (self.core.hw(), vec![append]);
            (self.verifying).insert(header.producer_id, Verifying { since, parked });
            exec::spawn("verify-transaction", async move {
                let verified = Request::Verified(header.producer_id, verification.await);
                // The actor may have exited.
                let _ = mailbox.send(Message::Transaction(TransactionRequest(verified)));
            });
            return;
        }
        self.append_verified(append, None);
    }

    /// Whether an earlier batch of this producer was refused, and its sequence numbers would not
    /// show the gap (KAFKA-14920).
    fn overtakes(&self, header: &BatchHeader) -> bool {
        let is_earlier = |(epoch, sequence): &(_, i32)| {
            *epoch == header.producer_epoch && *sequence < header.base_sequence
        };
        self.unverified
            .get(&header.producer_id)
            .is_some_and(is_earlier)
            && !self
                .producers
                .as_ref()
                .is_some_and(|it| it.knows(header.producer_id))
    }

    /// Appends or refuses the parked batches. The verification holds for the epoch of the first.
    fn resume(&mut self, producer: ProducerId, verified: Outcome<TransactionNumber>) {
        let parked = self.verifying.remove(&producer);
        let parked = parked.map_or(Vec::new(), |verifying| verifying.parked);
        let epoch_of = |append: &TransactionalAppend| append.batch.header().producer_epoch;
        let epoch = parked.first().map(epoch_of);
        for append in parked {
            match Some(epoch_of(&append)) == epoch {
                true => self.append_verified(append, Some(verified)),
                false => self.append_transactional(append),
            }
        }
    }

    /// Always waits for the ISR: a record that only the leader has could be lost, and its
    /// transaction still be committed.
    fn append_verified(
        &mut self,
        append: TransactionalAppend,
        verified: Option<Outcome<TransactionNumber>>,
    ) {
        let header = append.batch.header();
        match verified {
            Some(Err(_)) if !self.overtakes(header) => {
                if self.unverified.len() >= UNVERIFIED_MAX {
                    self.unverified.pop_first();
                }
                let refused = (header.producer_epoch, header.base_sequence);
                self.unverified.insert(header.producer_id, refused);
            }
            Some(Ok(_)) => drop(self.unverified.remove(&header.producer_id)),
            Some(Err(_)) | None => {}
        }
        drop(append.share);
        let batch = append.batch.stamped(clock::unix_millis);
        self.append(
            batch.header(),
            Ok(&batch),
            Acks::All,
            verified,
            append.reply,
        );
    }

    fn append_marker(&mut self, marker: &Marker, reply: oneshot::Sender<ProduceOutcome>) {
        match self.try_append_marker(marker) {
            Ok((epoch, base_offset)) => {
                let waiting = Waiting {
                    epoch,
                    base_offset,
                    max_timestamp: -1,
                    reply,
                };
                self.produces.park(Acks::All, base_offset, waiting);
            }
            Err((error, message)) => self.refuse(reply, error, &message),
        }
    }

    /// Appends the marker, or finds the one that has already ended its transaction.
    fn try_append_marker(
        &mut self,
        marker: &Marker,
    ) -> Result<(LeaderEpoch, Offset), (ResponseError, String)> {
        let epoch = self.core.admit(Acks::All).map_err(refusal_error)?;
        let producers = self.producers().ok_or_else(unreadable)?;
        let earlier = producers.transactions().newest().admit_marker(marker);
        let why = "the producer has no open transaction with that epoch";
        if let Some(offset) = earlier.map_err(|error| (error, why.to_owned()))? {
            return Ok((epoch, offset));
        }
        let appended = self.log.append(epoch, &marker.batch(clock::unix_millis()));
        let offset = appended.map_err(append_error)?.base_offset;
        if let Some(producers) = &mut self.producers {
            producers.fold_marker(marker, offset);
        }
        self.grew = true;
        Ok((epoch, offset))
    }

    fn describe_producers(&mut self) -> Outcome<Vec<ProducerState>> {
        if self.core.as_leader().is_none() {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        let producers = self.producers().ok_or(ResponseError::KafkaStorageError)?;
        Ok(producers.describe())
    }
}
