//! A partition's elections, each with the events between which it can have mattered.
//!
//! ListOffsets responses only sample the leaders. A new one may have served clients before it was
//! first seen, and a deposed one may go on until it learns of its successor. So an election lasts
//! from the last event by which the new leader had certainly not begun, until the first by which
//! the old one had certainly ended.

use std::collections::BTreeMap;

use checker_history::{History, KeyId};

use super::faults::{Fault, Faults};
use super::probes::Probes;
use super::watermarks::{KeyResponses, ListOffsetsResponse, Watermarks};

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

/// A change of the leader epoch, or a time in which one would not have been seen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Election {
    /// `None` before the first response.
    pub old: Option<Leader>,
    /// `None` after the last response.
    pub new: Option<Leader>,
    /// The new leader served nothing before this event.
    pub earliest: u32,
    /// The old leader served nothing after this event.
    pub latest: u32,
    /// One broker led before, throughout and afterwards.
    pub keeps_broker: bool,
    /// Other brokers may have led in between, without being seen.
    pub may_hide_leaders: bool,
}

impl Election {
    /// Whether it may have happened between two events.
    pub fn overlaps(&self, from: u32, to: u32) -> bool {
        self.earliest <= to && from <= self.latest
    }

    /// The offset below which the new leader has every record, if it was in the ISR.
    pub fn committed(&self) -> i64 {
        self.old.map_or(0, |it| it.committed)
    }
}

/// The elections of every partition.
#[derive(Clone, Debug)]
pub(crate) struct Elections(Vec<Vec<Election>>);

impl Elections {
    /// `recovery_limit` is the time in ns after which a healthy cluster has no deposed leaders.
    pub fn of(
        history: &History,
        watermarks: &Watermarks,
        faults: &Faults,
        recovery_limit: i64,
    ) -> Self {
        let probes = Probes::of(history, faults);
        let is_cut_off = history.cut_off();
        let of_key = |key| {
            let builder = Builder {
                history,
                key,
                responses: watermarks.of(key),
                faults,
                probes: &probes,
                recovery_limit,
                is_cut_off,
            };
            builder.elections()
        };
        Self(history.keys().iter().map(of_key).collect())
    }

    /// In order. The last one is the time after the last response.
    pub fn of_key(&self, key: KeyId) -> &[Election] {
        self.0.get(key.at()).map_or(&[], Vec::as_slice)
    }

    /// Whether a fault hit a broker that may have led the partition between two events.
    pub fn hits_leader(&self, fault: &Fault, key: KeyId, from: u32, to: u32) -> bool {
        let brokers = fault.brokers();
        (brokers.into_iter()).any(|broker| self.may_have_led(broker, key, from, to))
    }

    fn may_have_led(&self, broker: Option<i64>, key: KeyId, from: u32, to: u32) -> bool {
        let mut began = 0;
        self.of_key(key).iter().any(|election| {
            let is_it = |leader: Leader| leader.broker.zip(broker).is_none_or(|(a, b)| a == b);
            let ended = election.new.map_or(u32::MAX, |_| election.latest);
            let led = election.old.is_some_and(is_it) && began <= to && from <= ended;
            began = election.earliest;
            led || election.may_hide_leaders && election.overlaps(from, to)
        })
    }
}

struct Builder<'a> {
    history: &'a History,
    key: KeyId,
    responses: &'a KeyResponses,
    faults: &'a Faults,
    probes: &'a Probes<'a>,
    recovery_limit: i64,
    is_cut_off: bool,
}

impl Builder<'_> {
    fn leaders(&self) -> Vec<Leader> {
        let mut by_term: BTreeMap<i64, Leader> = BTreeMap::new();
        for response in &self.responses.answers {
            let Some(term) = response.term else { continue };
            let leader = by_term.entry(term).or_insert(Leader {
                term,
                broker: None,
                first: *response,
                last: *response,
                committed: 0,
            });
            let sample = response.sample;
            let broker = sample.leader.or(sample.asked).filter(|it| *it >= 0);
            // Without leaders, any broker may have served a request.
            let broker = broker.filter(|_| !self.history.is_leaderless());
            leader.broker = leader.broker.or(broker);
            leader.committed = leader.committed.max(sample.high_watermark.unwrap_or(0));
            if !response.is_of_follower() {
                leader.last = *response;
            }
        }
        let mut committed = 0;
        let leaders = by_term.into_values().map(|leader| {
            committed = leader.committed.max(committed);
            Leader {
                committed,
                ..leader
            }
        });
        leaders.collect()
    }

    fn elections(&self) -> Vec<Election> {
        let leaders = self.leaders();
        let sides = || leaders.iter().copied().map(Some);
        let olds = std::iter::once(None).chain(sides());
        let news = sides().chain([None]);
        let mut elections: Vec<Election> = Vec::new();
        for (old, new) in olds.zip(news) {
            let is_first_epoch = new.is_some_and(|it| it.first.sample.epoch == Some(0));
            // A new log starts at epoch 0.
            if old.is_none() && is_first_epoch {
                continue;
            }
            let mut election = self.election(old, new);
            let previous = elections.last().map_or(0, |it| it.earliest);
            election.earliest = self.earliest(&election).unwrap_or(0).max(previous);
            election.latest = match new {
                None => u32::MAX,
                // A history with one leader shows no election, and no deposed leader.
                Some(new) if election.keeps_broker || leaders.len() == 1 => new.first.completed,
                Some(new) => self.end_of_deposed_leaders(&election, new),
            };
            elections.push(election);
        }
        elections
    }

    fn election(&self, old: Option<Leader>, new: Option<Leader>) -> Election {
        let from = old.map_or(0, |it| it.first.invoked);
        let to = new.map_or(u32::MAX, |it| it.first.completed);
        let mut moves = self.faults.moves(self.history, self.key);
        let has_one_broker = self.history.config.get("brokers").is_some_and(|it| it == 1);
        let has_one_replica = self.history.replication_factor() == Some(1) || has_one_broker;
        let is_alone = has_one_replica && !moves.any(|it| it.overlaps(from, to));
        let epoch = |leader: Option<Leader>| leader?.first.sample.epoch;
        let epochs = epoch(old).zip(epoch(new));
        let is_next = epochs.is_some_and(|(old, new)| old.checked_add(1) == Some(new));
        let broker = |leader: Option<Leader>| leader?.broker;
        let keeps_broker = match broker(old).zip(broker(new)) {
            Some((old, new)) => old == new && (is_next || is_alone),
            None => is_alone && broker(old).or(broker(new)).is_some(),
        };
        Election {
            old,
            new,
            earliest: 0,
            latest: u32::MAX,
            keeps_broker,
            may_hide_leaders: !is_next && !keeps_broker,
        }
    }

    fn earliest(&self, election: &Election) -> Option<u32> {
        let old = election.old?;
        // In a complete history, a successor would have been seen.
        if election.new.is_none() && !self.is_cut_off {
            return Some(old.last.completed.saturating_add(1));
        }
        if election.keeps_broker {
            // After a restart, the broker may report an epoch that it had already left.
            let mut restarts = self
                .faults
                .restarts(old.broker, old.first.invoked, u32::MAX);
            let restarted = restarts.next().map_or(u32::MAX, |it| it.began.seq);
            let mut responses = self.responses.answers.iter();
            let last = responses.rfind(|it| it.term == Some(old.term) && it.completed < restarted);
            return Some(last?.invoked);
        }
        let new = election.new.filter(|_| !election.may_hide_leaders)?;
        let seen = new.first.completed;
        let denial = self.probes.last_denial(new.broker?, self.key, seen)?;
        let mut restarts = self.faults.restarts(new.broker, denial.invoked.seq, seen);
        restarts.next().is_none().then_some(denial.invoked.seq)
    }

    fn end_of_deposed_leaders(&self, election: &Election, new: Leader) -> u32 {
        let last_seen = election.old.map_or(new.first, |it| it.last);
        let from = std::cmp::max_by_key(new.first, last_seen, |it| it.completed);
        let caught_up = match election.old.and_then(|it| it.broker) {
            Some(broker) if !election.may_hide_leaders => {
                self.probes.caught_up(broker, from.completed)
            }
            _ => self.probes.all_caught_up(from.completed),
        };
        let time = self.history.op(from.sample.op).completed.time;
        let recovered = match self.faults.are_recorded {
            true => (self.faults).recovered_by(self.history, time, self.recovery_limit),
            false => u32::MAX,
        };
        caught_up.unwrap_or(u32::MAX).min(recovered)
    }
}
