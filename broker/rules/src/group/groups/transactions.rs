//! Offsets in transactions (KIP-447): TxnOffsetCommit, and the markers that end its transactions.

use broker_base::seeded_bug::SeededBug;
use broker_base::types::{ProducerId, TransactionNumber};
use kafka_protocol::ResponseError;

use super::{Groups, Outcome, check_position, valid};
use crate::group::member::{GROUP_MAX, Identity};
use crate::group::offsets::{Named, Position};
use crate::group::pending;
use crate::group::turn::Turn;

impl Groups {
    /// TxnOffsetCommit, for a transaction that its coordinator has verified: an outcome for each
    /// partition.
    pub fn commit_in_transaction(
        &mut self,
        id: &str,
        who: Identity,
        transaction: (ProducerId, TransactionNumber),
        positions: Vec<(Named, Position)>,
        turn: &mut Turn,
    ) -> Vec<Outcome> {
        let size = |(named, position): &(Named, Position)| pending::size(id, named, position);
        let size: usize = positions.iter().map(size).sum();
        let admitted = self
            .admit_in_transaction(id, who, &positions, turn)
            .and_then(|()| {
                // The marker cannot be refused, so the offsets must also fit once committed.
                let own = self.groups.get(id).map_or(0, |group| group.size());
                if size > (2 * GROUP_MAX).min(self.max_size / 4) || own > self.max_size / 4 {
                    return Err(ResponseError::InvalidCommitOffsetSize);
                }
                let is_full = self.pending.size() + size > self.max_size / 4
                    || self.size + size > self.max_size;
                // The client retries: other transactions end, and a late verification is repeated.
                match is_full || self.pending.has_ended(transaction.0, transaction.1) {
                    true => Err(ResponseError::CoordinatorLoadInProgress),
                    false => Ok(()),
                }
            });
        let one = |(named, position): (Named, Position)| {
            let topic = check_position(id, &named, &position, turn)?;
            admitted?;
            if turn.bugs.has(SeededBug::TxnOffsetsEarly) {
                self.with(id, turn, |group, _, turn| {
                    group.offsets.commit(id, named, topic, position, turn);
                });
                return Ok(());
            }
            let at = (id.to_owned(), named);
            self.pending.add(at, transaction, topic, position, turn);
            Ok(())
        };
        positions.into_iter().map(one).collect()
    }

    /// Fences a zombie by its generation or member epoch. A producer that names no member relies on
    /// the fencing of its transactional id alone.
    fn admit_in_transaction(
        &mut self,
        id: &str,
        who: Identity,
        positions: &[(Named, Position)],
        turn: &Turn,
    ) -> Outcome {
        if who.generation < 0 && who.member.is_empty() && who.instance.is_none() {
            return Ok(());
        }
        let group = self.groups.get_mut(id);
        let group = group.ok_or(ResponseError::IllegalGeneration)?;
        // These are Kafka's rules: producers know neither error.
        match group
            .membership
            .admit_commit(who, valid(id, positions, turn), turn)
        {
            Err(ResponseError::RebalanceInProgress) => Ok(()),
            Err(ResponseError::StaleMemberEpoch) => Err(ResponseError::IllegalGeneration),
            outcome => outcome,
        }
    }

    /// Applies a marker: commits or drops the transaction's offsets. If only a prefix of its
    /// records is committed, a retry completes the work.
    pub fn end_transaction(
        &mut self,
        producer: ProducerId,
        number: TransactionNumber,
        committed: bool,
        turn: &mut Turn,
    ) {
        for (at, pending) in self.pending.ended_by(producer, number) {
            let (id, named) = &at;
            let is_orphan =
                turn.bugs.has(SeededBug::PendingOffsetsNeedGroup) && !self.groups.contains_key(id);
            if committed && pending.number == number && !is_orphan {
                self.with(id, turn, |group, _, turn| {
                    let offsets = &mut group.offsets;
                    offsets.commit(id, named.clone(), pending.topic, pending.position, turn);
                });
                self.pending.supersede(id, named, pending.order - 1, turn);
            }
            self.pending.delete(&at, producer, turn);
        }
        self.pending.record_marker(producer, number, turn);
    }

    /// Whether a transaction that has not ended may still change the group's offset.
    pub fn is_unstable(&self, id: &str, named: &Named) -> bool {
        self.pending.contains(id, named)
    }
}
