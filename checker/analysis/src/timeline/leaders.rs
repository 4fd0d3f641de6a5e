//! A partition's leaders over time, as ListOffsets responses show them.

use std::collections::BTreeMap;

use checker_history::{History, Moment};

use super::watermarks::{KeyResponses, ListOffsetsResponse};

/// A leader that is first sampled later than this after an event had no part in it.
const SAMPLED_WITHIN_NS: i64 = 3_000_000_000;

/// The responses of one leader in one leader epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leader {
    /// Its [`ListOffsetsResponse::term`].
    pub term: i64,
    pub broker: Option<i64>,
    pub first: ListOffsetsResponse,
    pub last: ListOffsetsResponse,
    /// The highest high watermark that it, or an earlier leader, reported.
    pub committed: i64,
}

/// One leader's term. Responses are samples, so it began before `first` and may outlast `last`.
#[derive(Clone, Copy, Debug)]
pub struct Term {
    /// Its leader epoch, or the checker's own number if brokers report none.
    pub number: i64,
    pub broker: i64,
    /// Its leader epoch, as reported.
    pub epoch: Option<i64>,
    /// The first response that showed it.
    pub first: Moment,
    /// The leader's last response, which may follow its successor's first.
    pub last: Moment,
}

/// The change from one term to the next.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub old: Term,
    pub new: Term,
}

/// The leaders of one partition.
#[derive(Debug, Default)]
pub struct Leaders {
    /// The terms whose brokers are known, in ascending order.
    pub terms: Vec<Term>,
    /// Every leader that responded, also one that was first seen after its successor.
    pub(super) sampled: Vec<Leader>,
    /// When each epoch after the first was first seen.
    pub(super) epochs_begun: Vec<Moment>,
}

impl Leaders {
    pub(super) fn of(history: &History, responses: &KeyResponses) -> Self {
        let seen = |response: &ListOffsetsResponse| history.op(response.sample.op).completed;
        let sampled = by_term(history, responses);
        let in_turn = sampled
            .iter()
            .filter(|leader| !responses.is_outdated(&leader.first));
        let epochs_begun = in_turn
            .clone()
            .skip(1)
            .map(|leader| seen(&leader.first))
            .collect();
        let term_of = |leader: &Leader| {
            Some(Term {
                number: leader.term,
                broker: leader.broker?,
                epoch: leader.first.sample.epoch,
                first: seen(&leader.first),
                last: seen(&leader.last),
            })
        };
        let mut terms: Vec<Term> = in_turn.filter_map(term_of).collect();
        if let Some(early) = before_first_epoch(responses).as_ref().and_then(term_of) {
            match terms.first_mut() {
                // Without an epoch, only another broker shows that there was an election.
                Some(first) if first.broker == early.broker => first.first = early.first,
                _ => terms.insert(0, early),
            }
        }
        Self {
            terms,
            sampled,
            epochs_begun,
        }
    }

    /// Without replicas there are no elections, even if several brokers respond in turn.
    pub fn is_replicated(&self, history: &History) -> bool {
        if history.replication_factor().is_some() {
            return !has_one_replica(history);
        }
        let is_election = |Change { old, new }| old.broker != new.broker && new.epoch.is_some();
        self.changes().any(is_election)
    }

    pub fn changes(&self) -> impl Iterator<Item = Change> {
        let pairs = self.terms.windows(2);
        pairs.map(|pair| Change {
            old: pair[0],
            new: pair[1],
        })
    }

    /// The elections that can have happened between two events.
    pub fn changes_between(&self, from: u32, to: u32) -> impl Iterator<Item = Change> {
        self.changes().filter(move |Change { old, new }| {
            // An isolated leader may go on responding after its successor has been elected.
            from < new.first.seq.max(old.last.seq) && old.last.seq.min(new.first.seq) < to
        })
    }

    /// The highest term that was known at this event, or else the first.
    pub fn at(&self, seq: u32) -> Option<Term> {
        let known = self.terms.iter().rfind(|term| term.first.seq <= seq);
        known.or(self.terms.first()).copied()
    }

    /// The term in which something happened that was seen at this event. Clients may find a new
    /// leader before a sample does, so a term that was never sampled again has ended.
    pub fn responsible_for(&self, seen: Moment) -> Option<Term> {
        let known = self.at(seen.seq)?;
        let next = self.terms.iter().find(|term| term.number > known.number);
        let is_soon = |term: &&Term| term.first.time.saturating_sub(seen.time) <= SAMPLED_WITHIN_NS;
        let successor = next.filter(|_| known.last.seq < seen.seq).filter(is_soon);
        successor.copied().or(Some(known))
    }

    /// The last term before this one.
    pub fn before(&self, later: &Term) -> Option<Term> {
        self.terms
            .iter()
            .rfind(|term| term.number < later.number)
            .copied()
    }
}

impl Term {
    /// ` (leader epoch 3)`, if that is known.
    pub fn epoch_note(&self) -> String {
        let note = |epoch| format!(" (leader epoch {epoch})");
        self.epoch.map(note).unwrap_or_default()
    }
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

pub fn has_one_replica(history: &History) -> bool {
    match history.replication_factor() {
        Some(replicas) => replicas == 1 && history.first_move(None).is_none(),
        None => history
            .config
            .get("brokers")
            .is_some_and(|brokers| *brokers == 1),
    }
}

impl Leader {
    fn first_seen_in(response: &ListOffsetsResponse, term: i64) -> Self {
        Self {
            term,
            broker: None,
            first: *response,
            last: *response,
            committed: 0,
        }
    }

    fn add(&mut self, response: &ListOffsetsResponse) {
        self.broker = self.broker.or(named_leader(response));
        self.committed = self
            .committed
            .max(response.sample.high_watermark.unwrap_or(0));
        if !response.is_of_follower() {
            self.last = *response;
        }
    }
}

fn named_leader(response: &ListOffsetsResponse) -> Option<i64> {
    let broker = response.sample.leader.or(response.sample.asked);
    broker.filter(|id| *id >= 0)
}

fn by_term(history: &History, responses: &KeyResponses) -> Vec<Leader> {
    let mut leaders = BTreeMap::new();
    for response in &responses.answers {
        if let Some(term) = response.term {
            let new = || Leader::first_seen_in(response, term);
            leaders.entry(term).or_insert_with(new).add(response);
        }
    }
    let mut leaders: Vec<Leader> = leaders.into_values().collect();
    let mut committed = 0;
    for leader in &mut leaders {
        committed = leader.committed.max(committed);
        leader.committed = committed;
        // Without leaders, any broker may have served a request.
        leader.broker = leader.broker.filter(|_| !history.is_leaderless());
    }
    leaders
}

/// Some brokers report no leader epoch as long as the log is empty.
fn before_first_epoch(responses: &KeyResponses) -> Option<Leader> {
    let early = responses
        .answers
        .iter()
        .take_while(|response| response.term.is_none());
    let mut early = early
        .filter(|response| named_leader(response).is_some())
        .peekable();
    let mut leader = Leader::first_seen_in(early.peek()?, -1);
    early.for_each(|response| leader.add(response));
    Some(leader)
}
