//! A partition with the shipped transaction rules, and a consumer that reads it as Kafka's do.

use std::collections::BTreeSet;

use broker_base::records::marker::Marker;
use broker_base::seeded_bug::BugSet;
use broker_base::types::{Offset, ProducerId, ProducerIdAndEpoch, TransactionNumber};
use broker_rules::txn::Outcome;
use broker_rules::txn::aborted::AbortedIndex;
use broker_rules::txn::partition::PartitionTransactions;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    /// Each record's producer and transaction; a marker has no transaction.
    log: Vec<(ProducerId, Option<i64>)>,
    pub state: PartitionTransactions,
    aborted: AbortedIndex,
}

impl Partition {
    pub fn new(bugs: BugSet) -> Self {
        Self {
            log: Vec::new(),
            state: PartitionTransactions::default().with_bugs(bugs),
            aborted: AbortedIndex::default(),
        }
    }

    fn end(&self) -> Offset {
        Offset(self.log.len() as i64)
    }

    /// Stands for the sequence numbers, by which a leader recognizes a duplicate.
    pub fn contains(&self, transaction: i64) -> bool {
        self.log.iter().any(|(_, it)| *it == Some(transaction))
    }

    pub fn append(
        &mut self,
        producer: ProducerIdAndEpoch,
        transaction: i64,
        verified: Option<TransactionNumber>,
    ) -> Outcome {
        if !self.contains(transaction) {
            self.state.admit(producer, true, verified)?;
            self.state.fold_batch(producer, self.end());
            self.log.push((producer.id, Some(transaction)));
        }
        Ok(())
    }

    pub fn append_marker(&mut self, marker: &Marker) -> Outcome {
        if self.state.admit_marker(marker)?.is_none() {
            if let Some(aborted) = self.state.fold_marker(marker, self.end()) {
                self.aborted.push(aborted);
            }
            self.log.push((marker.producer.id, None));
        }
        Ok(())
    }

    /// The transactions that a `read_committed` consumer sees, fetching one record at a time.
    pub fn visible(&self) -> BTreeSet<i64> {
        let lso = self.state.first_unstable_offset().unwrap_or(self.end());
        let stable = self.log.iter().zip((0..lso.get()).map(Offset));
        let committed = stable.filter(|((producer, _), at)| {
            let aborted = self.aborted.overlapping(*at, at.plus(1));
            !aborted.iter().any(|it| it.producer_id == *producer)
        });
        committed.filter_map(|((_, it), _)| *it).collect()
    }
}
