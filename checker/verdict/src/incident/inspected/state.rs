//! What the brokers reported about a stall, and whether the final restart ended it.

use checker_base::text::{capitalised, clip, moment, plural};
use checker_history::{History, Moment};

use super::observations::{
    GroupState, Inspection, LogEnd, PartitionState, ProducerState, State, TransactionState,
};
use super::{brokers, place};
use crate::phrase::joined;

/// The states of a group that is not in the middle of a rebalance.
const SETTLED: [&str; 3] = ["Stable", "Empty", "Dead"];
const LISTED_MAX: usize = 4;

/// The first report after a stall had shown, and the parts of it that concern the stall.
pub struct Reported<'a> {
    pub at: Moment,
    pub state: &'a State,
    pub partition: Option<&'a PartitionState>,
    /// The producer whose open transaction holds back the partition's last stable offset.
    pub blocker: Option<&'a ProducerState>,
    pub transaction: Option<&'a TransactionState>,
    after_restart: Option<&'a State>,
}

fn partition_in<'a>(state: &'a State, key: &str) -> Option<&'a PartitionState> {
    let mut all = state.partitions.iter();
    all.find(|partition| partition.key == key)
}

fn oldest_open(partition: &PartitionState) -> Option<&ProducerState> {
    let producers = partition.producers.iter().flatten();
    let open = producers.filter(|producer| producer.transaction_start.is_some());
    open.min_by_key(|producer| producer.transaction_start)
}

fn is_under_replicated(partition: &PartitionState) -> bool {
    partition.isr.len() < partition.replicas.len()
}

impl<'a> Reported<'a> {
    pub fn after(
        inspection: &'a Inspection,
        shown: Moment,
        key: Option<&str>,
        transactional_id: Option<&str>,
    ) -> Option<Self> {
        let states = &inspection.states;
        // A finding without operations is dated at the end of the history.
        let later = states.iter().position(|(at, _)| at.seq >= shown.seq);
        let position = later.or(states.len().checked_sub(1))?;
        let (at, state) = &states[position];
        let partition = key.and_then(|key| partition_in(state, key));
        let blocker = partition.and_then(oldest_open);
        let transaction = state.transactions.iter().find(|transaction| {
            let is_blocker = blocker.is_some_and(|it| it.id == transaction.producer.id);
            transactional_id.map_or(is_blocker, |id| id == transaction.id)
        });
        let next = states.get(position + 1).map(|(_, state)| state);
        Some(Self {
            at: *at,
            state,
            partition,
            blocker,
            transaction,
            after_restart: next.filter(|state| state.after_restart),
        })
    }

    /// Whether a partition has a marker with the epoch that the coordinator reports, and then
    /// records with that epoch.
    pub(crate) fn has_records_after_marker(&self, inspection: &Inspection) -> bool {
        let Some(transaction) = self.transaction else {
            return false;
        };
        let keys = transaction.keys.iter();
        let mut logs = keys.filter_map(|key| inspection.logs.get(key));
        logs.any(|log| {
            let batches = log.all_batches.iter();
            let of_epoch = batches.filter(|batch| batch.producer == transaction.producer);
            let mut from_marker = of_epoch.skip_while(|batch| !batch.is_marker());
            from_marker.any(|batch| !batch.is_marker())
        })
    }

    /// The log end offsets of the leader, and of the first replica outside the ISR that told one.
    pub(crate) fn leader_and_outsider(&self) -> Option<(LogEnd, LogEnd)> {
        let partition = self.partition?;
        let ends = || partition.log_ends.iter().copied();
        let leader = ends().find(|end| Some(end.broker) == partition.leader);
        leader.zip(ends().find(|end| !partition.isr.contains(&end.broker)))
    }

    pub fn tell(&self, history: &History) -> String {
        let mut clauses = Vec::new();
        if !self.state.silent.is_empty() {
            clauses.push(format!("{} did not respond", brokers(&self.state.silent)));
        }
        clauses.extend(self.replication(history));
        clauses.extend(self.open_transaction());
        clauses.extend(self.transaction.map(|it| describe_transaction(history, it)));
        if self.partition.is_none() && self.transaction.is_none() {
            let groups = self.state.groups.iter();
            clauses.extend(groups.filter_map(describe_unsettled).take(LISTED_MAX));
        }
        clauses.extend(self.quorum());
        if clauses.is_empty() {
            return String::new();
        }
        let first = format!("At {}, {}.", moment(self.at.time), clauses.join("; "));
        match self.effect_of_restart() {
            Some(effect) => format!("{first} {}", capitalised(&effect)),
            None => first,
        }
    }

    fn replication(&self, history: &History) -> Option<String> {
        let partition = self.partition?;
        let name = place(history, &partition.key);
        if partition.leader.is_none() {
            return Some(format!("{name} had no leader"));
        }
        if !is_under_replicated(partition) {
            return Some(format!("the ISR of {name} was complete"));
        }
        let end = |end: &LogEnd| format!("{} on broker {}", end.offset, end.broker);
        let ends = match &Vec::from_iter(partition.log_ends.iter().take(LISTED_MAX).map(end))[..] {
            [] | [_] => String::new(),
            ends => format!(", and its log ended at {}", joined(ends)),
        };
        let isr = brokers(&partition.isr);
        Some(format!("the ISR of {name} had only {isr}{ends}"))
    }

    fn open_transaction(&self) -> Option<String> {
        let ProducerState {
            id,
            epoch,
            transaction_start,
        } = self.blocker?;
        let offset = transaction_start.as_ref()?;
        Some(format!(
            "producer id {id} (epoch {epoch}) had a transaction open from offset {offset} on"
        ))
    }

    /// It matters only if a broker or a leader is missing.
    fn quorum(&self) -> Option<String> {
        let lacks_leader = self.partition.is_some_and(|it| it.leader.is_none());
        let quorum = self.state.quorum.as_ref();
        let quorum = quorum.filter(|_| lacks_leader || !self.state.silent.is_empty())?;
        let (leader, epoch) = (quorum.leader, quorum.epoch);
        Some(format!("node {leader} led the quorum in epoch {epoch}"))
    }

    fn effect_of_restart(&self) -> Option<String> {
        let before = self.partition?;
        let after = partition_in(self.after_restart?, &before.key)?;
        let start = |producer: Option<&ProducerState>| producer?.transaction_start;
        let what = if self.blocker.is_some() && after.producers.is_some() {
            match start(oldest_open(after)) == start(self.blocker) {
                true => "that transaction was still open",
                false => "that transaction had ended",
            }
        } else if is_under_replicated(before) {
            match is_under_replicated(after) {
                true => "the ISR was still incomplete",
                false => "the ISR was complete",
            }
        } else {
            return None;
        };
        Some(format!("after the restart of all brokers, {what}."))
    }
}

fn describe_transaction(history: &History, transaction: &TransactionState) -> String {
    let keys = transaction.keys.iter().take(LISTED_MAX);
    let partitions = match &Vec::from_iter(keys.map(|key| place(history, key)))[..] {
        [] => "no partition".to_owned(),
        names if names.len() < transaction.keys.len() => format!("{} and others", names.join(", ")),
        names => joined(names),
    };
    format!(
        "broker {} had transactional id {} in the state {} (epoch {}), with {partitions}",
        transaction.coordinator,
        clip(&transaction.id, 80),
        clip(&transaction.state, 40),
        transaction.producer.epoch
    )
}

fn describe_unsettled(group: &GroupState) -> Option<String> {
    let state = group.state.as_deref().filter(|it| !SETTLED.contains(it))?;
    let members = group
        .members
        .map(|count| plural(count, "member", "members"));
    Some(format!(
        "broker {} had group {} in the state {}{}",
        group.coordinator,
        clip(&group.id, 80),
        clip(state, 40),
        members.map_or(String::new(), |members| format!(", with {members}"))
    ))
}
