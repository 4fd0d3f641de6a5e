//! What the transaction coordinator's log held of a producer at the moment when that was fenced.

use checker_base::text::moment;
use checker_history::OpId;

use super::observations::{CoordinatorRecord, Producer, TransactionChange, TransactionPhase};
use crate::incident::Sources;

const NS_PER_MS: i64 = 1_000_000;

pub struct FencedProducer<'a> {
    own: Producer,
    /// The last record of its transactional id before the error.
    last: &'a CoordinatorRecord<TransactionChange>,
}

impl<'a> FencedProducer<'a> {
    /// `None` if the log cannot tell. `fenced` is the transaction that got the error.
    pub fn of(sources: &Sources<'a>, fenced: OpId) -> Option<Self> {
        let history = sources.facts.history;
        let op = history.op(fenced);
        let detail = history.detail(op)?;
        let (id, epoch) = detail.producer?;
        let name = detail.transactional_id.as_ref()?;
        if sources.timeline.has_wrong_clock() {
            return None;
        }
        let logs = sources.inspection.transaction_logs.iter();
        let records = logs.filter(|log| log.complete).flat_map(|log| &log.records);
        let mut own_records = records.filter(|record| record.name == *name);
        let last = own_records.rfind(|record| record.ms < op.completed.time / NS_PER_MS)?;
        let own = Producer { id, epoch };
        (last.value.producer.id == id).then_some(Self { own, last })
    }

    /// By how much the stored epoch was ahead of the producer's.
    pub fn epochs_behind(&self) -> i64 {
        let stored = self.last.value.producer.epoch;
        stored.saturating_sub(self.own.epoch)
    }

    pub fn tell(&self) -> String {
        let state = match self.last.value.state {
            TransactionPhase::Other => String::new(),
            state => format!(" and the state {state:?}"),
        };
        format!(
            "The producer had epoch {}. The last record in the coordinator's log before the error \
             has epoch {}{state}, and is of {}.",
            self.own.epoch,
            self.last.value.producer.epoch,
            moment(self.last.ms.saturating_mul(NS_PER_MS))
        )
    }
}
