//! The losses that weak settings allow: of what only a leader had, or only one broker.

use checker_history::{History, KeyId};

use super::{About, Event, Excuse, Lack, Ruling};
use crate::evidence::elections::{Election, Elections};
use crate::evidence::faults::{Effect, Fault, Faults};
use crate::evidence::settings::{elects_uncleanly, syncs_all_topics, syncs_records};
use crate::evidence::watermarks::Watermarks;

/// A run's faults and elections, and the settings that say what they can cost.
#[derive(Clone, Debug)]
pub(crate) struct Timeline {
    pub faults: Faults,
    pub elections: Elections,
    /// By key, the moves of its replicas.
    moves: Vec<Vec<Fault>>,
    has_one_replica: bool,
    is_leaderless: bool,
    has_shared_storage: bool,
    elects_uncleanly: bool,
    syncs_records: bool,
    syncs_all_topics: bool,
}

impl Election {
    /// The old leader's last response, and the new leader's first.
    pub(super) fn events(&self) -> [Option<Event>; 2] {
        let old = self.old.map(|it| it.last.sample.op.into());
        [old, self.new.map(|it| it.first.sample.op.into())]
    }
}

impl Timeline {
    pub fn of(history: &History, watermarks: &Watermarks, recovery_limit: i64) -> Self {
        let faults = Faults::of(history);
        let moves = |key| Vec::from_iter(faults.moves(history, key).cloned());
        Self {
            elections: Elections::of(history, watermarks, &faults, recovery_limit),
            moves: history.keys().iter().map(moves).collect(),
            has_one_replica: history.replication_factor() == Some(1),
            is_leaderless: history.is_leaderless(),
            has_shared_storage: history.has_shared_storage(),
            elects_uncleanly: elects_uncleanly(history),
            syncs_records: syncs_records(history),
            syncs_all_topics: syncs_all_topics(history),
            faults,
        }
    }

    /// Rules on the loss of a message with acks=1 that no consumer polled.
    pub fn loss_with_acks_1(&self, about: &About) -> Ruling {
        if self.is_leaderless {
            return self.crash_of_leader(Excuse::Unsynced, about, Effect::Kill);
        }
        self.in_election(about, |election| {
            let is_committed = about.offset.is_some_and(|it| it < election.committed());
            // A killed broker keeps what it had committed.
            let least = if is_committed {
                Effect::PowerLoss
            } else {
                Effect::Kill
            };
            // A broker that stays the leader truncates nothing.
            let has_rival = !self.has_one_replica && !election.keeps_broker;
            if self.elects_uncleanly && is_committed && has_rival {
                return Ruling::Excused(Excuse::UncleanElection.because(election.events()));
            }
            if !is_committed && has_rival {
                return Ruling::Excused(Excuse::Unreplicated.because(election.events()));
            }
            let moved = self.move_of(about.key, about.sent, about.missed);
            if let Some(moved) = moved.filter(|_| !is_committed && !election.keeps_broker) {
                let [_, new] = election.events();
                return Ruling::Excused(Excuse::MoveOfOnlyReplica.because([Some(moved), new]));
            }
            self.crash_of_leader(Excuse::Unsynced, about, least)
        })
    }

    /// Rules on the loss of committed records that only one broker may have had.
    pub fn loss_of_only_copy(&self, about: &About) -> Ruling {
        if about.is_beyond_truncation || self.has_shared_storage {
            return Ruling::Forbidden;
        }
        if self.is_leaderless {
            return self.crash_of_leader(Excuse::OnlyCopy, about, Effect::Kill);
        }
        self.in_election(about, |election| {
            if self.elects_uncleanly && !election.keeps_broker {
                return Ruling::Excused(Excuse::UncleanElection.because(election.events()));
            }
            self.crash_of_leader(Excuse::OnlyCopy, about, Effect::Kill)
        })
    }

    /// The same for what a coordinator stores. Any broker may be that coordinator.
    pub fn loss_by_coordinator(&self, about: &About) -> Ruling {
        if self.has_shared_storage {
            return Ruling::Forbidden;
        }
        if self.elects_uncleanly {
            return Ruling::Excused(Excuse::UncleanElection.because([]));
        }
        let least = if self.syncs_all_topics {
            Effect::Damage
        } else {
            Effect::Kill
        };
        self.crash(Excuse::OnlyCopy, about, least, |_| true)
    }

    /// The best ruling for any election between a write and the time when it was missed. One that
    /// was not seen proves nothing.
    fn in_election(&self, about: &About, rule: impl Fn(&Election) -> Ruling) -> Ruling {
        let mut best = Ruling::Forbidden;
        for election in self.elections.of_key(about.key) {
            let is_seen = election
                .new
                .is_some_and(|it| it.first.sample.epoch.is_some())
                || election.old.is_some() && election.new.is_some();
            // Where nothing shows a loss, it is enough that the leader was seen after the write.
            let until = match (election.old, election.new, about.missed) {
                (Some(_), None, u32::MAX) if about.stored == u32::MAX => continue,
                (Some(_), None, u32::MAX) => about.stored,
                _ => about.missed,
            };
            let has_epochs = election
                .old
                .is_none_or(|it| it.first.sample.epoch.is_some());
            if !election.overlaps(about.sent, until) && has_epochs {
                continue;
            }
            match rule(election) {
                Ruling::Excused(_) if !is_seen || !election.overlaps(about.sent, until) => {
                    best = Ruling::NotJudged(Lack::LeaderEpochs);
                }
                Ruling::Excused(reason) => return Ruling::Excused(reason),
                Ruling::Forbidden => {}
                undecided => best = undecided,
            }
        }
        best
    }

    fn crash_of_leader(&self, excuse: Excuse, about: &About, least: Effect) -> Ruling {
        let least = if self.syncs_records {
            Effect::Damage
        } else {
            least
        };
        self.crash(excuse, about, least, |fault| {
            (self.elections).hits_leader(fault, about.key, about.sent, about.missed)
        })
    }

    /// Looks for a crash that is at least that bad. The final restart is none, because it follows
    /// the cluster's recovery.
    fn crash(
        &self,
        excuse: Excuse,
        about: &About,
        least: Effect,
        hits: impl Fn(&Fault) -> bool,
    ) -> Ruling {
        let restarts = self.faults.restarts(None, about.sent, about.missed);
        let crashes = restarts.filter(|it| it.effect >= least && !it.is_planned && hits(it));
        match crashes.min_by_key(|it| it.effect == Effect::Unknown) {
            Some(it) if it.effect == Effect::Unknown => Ruling::NotJudged(Lack::FaultEffect),
            Some(crash) => Ruling::Excused(excuse.because([Some(crash.event)])),
            None if !self.faults.are_recorded && least == Effect::Kill => {
                Ruling::NotJudged(Lack::Faults)
            }
            None => Ruling::Forbidden,
        }
    }

    /// A move of a partition that was under way between two events.
    pub(super) fn move_of(&self, key: KeyId, from: u32, to: u32) -> Option<Event> {
        let mut moves = self.moves.get(key.at())?.iter();
        Some(moves.find(|it| it.overlaps(from, to))?.event)
    }
}
