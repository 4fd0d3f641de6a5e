//! Ghost state: global facts about the cluster that no broker can observe.

use std::collections::BTreeMap;

use broker_base::types::{BrokerId, LeaderEpoch, Offset};

use crate::replica::{ListLog, Record, index};

/// Ghost variables: they are updated with every step and never read by the brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Ghost {
    /// The committed log: every record that was ever below a leader's high watermark.
    pub committed: Vec<Record>,
    /// The highest high watermark of each leader epoch.
    pub hw_of_epoch: BTreeMap<LeaderEpoch, Offset>,
    /// Acknowledged records, by offset.
    pub acknowledged: BTreeMap<usize, Record>,
    /// A follower truncated its log.
    pub truncated: bool,
    /// A broker has joined the ISR.
    pub joined: bool,
    /// A broker restarted without the tail of its log.
    pub lost_a_tail: bool,
    /// The broker that lost a tail, until it is back in the ISR.
    pub incomplete: Option<BrokerId>,
    /// An unclean recovery elected another replica than the last leader.
    pub recovered: bool,
    /// A member of the ELR, outside of the ISR, was elected.
    pub elected_from_elr: bool,
    /// The first violation, if any.
    pub broken: Option<&'static str>,
}

impl Ghost {
    /// Whether [`Self::observe`] would change nothing.
    pub fn knows(&self, epoch: LeaderEpoch, hw: Offset, log: &ListLog) -> bool {
        let readable = log.below(hw);
        self.hw_of_epoch.get(&epoch) == Some(&hw)
            && readable.len() == index(hw)
            && self.committed.starts_with(readable)
    }

    /// Records a leader's high watermark: a consumer could now read everything below it.
    pub fn observe(&mut self, epoch: LeaderEpoch, hw: Offset, log: &ListLog) {
        let highest = self.hw_of_epoch.entry(epoch).or_insert(hw);
        if hw < *highest {
            self.broken = Some("I1: a leader's high watermark went back");
        }
        *highest = hw.max(*highest);
        let readable = log.below(hw);
        if readable.len() < index(hw) {
            self.broken = Some("I4: a high watermark above the log end");
        }
        let common = readable.len().min(self.committed.len());
        if readable[..common] != self.committed[..common] {
            self.broken = Some("I5, I8: two values were readable at one offset");
        }
        if readable.len() > self.committed.len() {
            self.committed = readable.to_vec();
        }
    }

    /// Records the acknowledgement of `record` at `offset`.
    pub fn acknowledge(&mut self, offset: usize, record: Record) {
        if self
            .acknowledged
            .insert(offset, record)
            .is_some_and(|other| other != record)
        {
            self.broken = Some("two acknowledgements with one offset");
        }
        if self.committed.get(offset) != Some(&record) {
            self.broken = Some("I17: acknowledged before it was committed");
        }
    }
}
