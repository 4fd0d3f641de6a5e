//! The leaders of one partition over time, as ListOffsets responses show them.

use std::collections::BTreeMap;

use checker_history::{KeyId, Moment};

use super::Sources;

/// A leader that is first sampled later than this after an event had no part in it.
const SAMPLED_WITHIN_NS: i64 = 3_000_000_000;

/// One leader's term. Responses are samples, so it began before `first` and may outlast `last`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Term {
    /// Its leader epoch, or the checker's own number if brokers report none.
    pub number: i64,
    pub broker: i64,
    pub epoch: Option<i64>,
    pub first: Moment,
    pub last: Moment,
}

impl Term {
    /// ` (leader epoch 3)`, if that is known.
    pub fn epoch_note(&self) -> String {
        let note = |epoch| format!(" (leader epoch {epoch})");
        self.epoch.map(note).unwrap_or_default()
    }
}

/// The terms of one partition, in ascending order.
pub(super) struct Leaders(Vec<Term>);

impl Leaders {
    pub fn of(sources: &Sources, key: Option<KeyId>) -> Self {
        let mut terms: BTreeMap<i64, Term> = BTreeMap::new();
        let responses = key.map(|key| &sources.evidence.watermarks.of(key).answers);
        for response in responses.into_iter().flatten() {
            let (sample, is_of_follower) = (response.sample, response.is_of_follower());
            let broker = sample.asked.or(sample.leader).filter(|_| !is_of_follower);
            // Some brokers report no leader epoch as long as the log is empty.
            let is_first = terms.keys().all(|number| *number < 0);
            let number = response.term.or(is_first.then_some(-1));
            let (Some(number), Some(broker)) = (number, broker) else {
                continue;
            };
            let seen = sources.facts.history.op(sample.op).completed;
            let term = terms.entry(number).or_insert(Term {
                number,
                broker,
                epoch: sample.epoch,
                first: seen,
                last: seen,
            });
            term.last = seen;
        }
        Self(terms.into_values().collect())
    }

    /// The highest term that was known at this event, or else the first.
    pub fn at(&self, seq: u32) -> Option<Term> {
        let known = self.0.iter().rfind(|term| term.first.seq <= seq);
        known.or(self.0.first()).copied()
    }

    /// The term in which something happened that was seen at this event. Clients may find a new
    /// leader before a sample does, so a term that was never sampled again has ended.
    pub fn responsible_for(&self, seen: Moment) -> Option<Term> {
        let known = self.at(seen.seq)?;
        let next = self.0.iter().find(|term| term.number > known.number);
        let is_soon = |it: &&Term| it.first.time.saturating_sub(seen.time) <= SAMPLED_WITHIN_NS;
        let successor = next.filter(|_| known.last.seq < seen.seq).filter(is_soon);
        successor.copied().or(Some(known))
    }

    /// The last term before this one.
    pub fn before(&self, later: &Term) -> Option<Term> {
        let earlier = self.0.iter().rfind(|term| term.number < later.number);
        // Without an epoch, only another broker shows that there was an election.
        earlier
            .copied()
            .filter(|it| it.number >= 0 || it.broker != later.broker)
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
