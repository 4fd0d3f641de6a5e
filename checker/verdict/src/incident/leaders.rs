//! The leaders of one partition over time, as ListOffsets responses show them.

use checker_analysis::{Term, leader_terms};
use checker_history::{History, KeyId, Moment};

use super::Sources;

/// A leader that is first sampled later than this after an event had no part in it.
const SAMPLED_WITHIN_NS: i64 = 3_000_000_000;

pub(super) fn has_one_replica(history: &History) -> bool {
    let brokers = history.config.get("brokers");
    let has_one = |replicas| replicas == 1 && history.first_move(None).is_none();
    (history.replication_factor()).map_or(brokers.is_some_and(|it| *it == 1), has_one)
}

/// The terms of one partition, in ascending order.
pub(super) struct Leaders(Vec<Term>);

impl Leaders {
    /// Without replicas there are no elections, even if several brokers respond in turn.
    pub fn is_replicated(&self, history: &History) -> bool {
        let elected = |it: &[Term]| it[0].broker != it[1].broker && it[1].epoch.is_some();
        history.replication_factor().map_or_else(
            || self.0.windows(2).any(elected),
            |_| !has_one_replica(history),
        )
    }

    pub fn of(sources: &Sources, key: Option<KeyId>) -> Self {
        let responses = key.map(|key| sources.evidence.watermarks.of(key));
        let terms = responses.map(|it| leader_terms(sources.facts.history, it));
        let terms = terms.into_iter().flatten();
        Self(terms.filter(|it| it.broker >= 0).collect())
    }

    /// The highest term that was known at this event, or else the first.
    pub fn at(&self, seq: u32) -> Option<Term> {
        let known = self.0.iter().rfind(|term| term.first.seq <= seq);
        known.or(self.0.first()).copied()
    }

    /// The term in which something happened that was seen at this event. Clients may find a new
    /// leader before a sample does, so a term that was never sampled again has ended.
    pub(crate) fn responsible_for(&self, seen: Moment) -> Option<Term> {
        let known = self.at(seen.seq)?;
        let next = self.0.iter().find(|term| term.number > known.number);
        let is_soon = |it: &&Term| it.first.time.saturating_sub(seen.time) <= SAMPLED_WITHIN_NS;
        let successor = next.filter(|_| known.last.seq < seen.seq).filter(is_soon);
        successor.copied().or(Some(known))
    }

    /// The last term before this one.
    pub fn before(&self, later: &Term) -> Option<Term> {
        self.0.iter().rfind(|it| it.number < later.number).copied()
    }
}

/// A leader change that is part of an incident.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    pub old: Term,
    pub new: Term,
}

impl Change {
    /// `Broker 1 replaced broker 2 as the leader (leader epoch 3)`
    pub fn sentence(&self) -> String {
        let (old, new, epoch) = (self.old.broker, self.new.broker, self.new.epoch_note());
        match old == new {
            true => format!("Broker {new} became the leader again{epoch}"),
            false => format!("Broker {new} replaced broker {old} as the leader{epoch}"),
        }
    }
}
