//! The losses that weak settings allow: of what only a leader had, or only one broker.

use checker_history::{History, KeyId};

use super::{Claim, Event, Excuse, Excuses, Lack, Lost, Ruling};
use crate::evidence::settings::{elects_coordinators_uncleanly, syncs_all_topics, syncs_records};
use crate::evidence::survivors::{Acknowledgement, Survivors};
use crate::evidence::unclean_elections::UncleanElections;
use crate::timeline::Timeline;
use crate::timeline::disturbances::{Disturbance, Disturbances, Effect};
use crate::timeline::elections::{Election, Elections};
use crate::timeline::watermarks::Epochs;

/// What a run's disturbances and elections can have cost, under its settings.
#[derive(Clone, Debug)]
pub struct Risks {
    pub(crate) disturbances: Disturbances,
    pub(crate) elections: Elections,
    pub(crate) unclean_elections: UncleanElections,
    /// By key, the moves of its replicas.
    moves: Vec<Vec<Disturbance>>,
    has_one_replica: bool,
    is_leaderless: bool,
    has_shared_storage: bool,
    elects_coordinators_uncleanly: bool,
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

/// Whether an election falls between the leader epochs in which a lost message and its survivor
/// were acknowledged. A survivor of an earlier epoch may return in any later election (KIP-279).
fn is_between_acknowledgements(claim: &Claim, election: &Election) -> bool {
    let epochs = |known: Option<Acknowledgement>| known.map_or(Epochs::ANY, |known| known.epochs);
    let lost = epochs(claim.acknowledgement);
    let survivor = epochs(
        claim
            .loss
            .survivor
            .and_then(|survivor| survivor.acknowledgement),
    );
    let may_be_older = survivor.lowest < lost.highest;
    election.new.is_none_or(|new| new.term > lost.lowest)
        && (may_be_older || election.old.is_none_or(|old| old.term < survivor.highest))
}

impl Excuses<'_> {
    /// Adds to the claim about a lost message what the rest of its log shows.
    pub fn beside_survivors(&self, claim: Claim, number: u32, survivors: &Survivors) -> Claim {
        if claim.dismissal().is_some() {
            return claim;
        }
        let loss = survivors.of(number);
        let message = &self.facts.key(claim.key).messages[number as usize];
        let is_hole = loss.survivor.is_some() && self.leaves_hole(claim.key, message);
        let lost = match claim.lost {
            Lost::PolledHole if is_hole => Lost::Middle,
            lost => lost,
        };
        Claim {
            loss,
            lost,
            ..claim
        }
    }
}

impl Risks {
    pub fn of(history: &History, timeline: &Timeline, recovery_limit: i64) -> Self {
        let faults = &timeline.disturbances;
        let moves = |key| Vec::from_iter(faults.moves(history, key).cloned());
        Self {
            elections: Elections::of(history, timeline, recovery_limit),
            unclean_elections: UncleanElections::of(history, faults, recovery_limit),
            moves: history.keys().iter().map(moves).collect(),
            has_one_replica: history.replication_factor() == Some(1),
            is_leaderless: history.is_leaderless(),
            has_shared_storage: history.has_shared_storage(),
            elects_coordinators_uncleanly: elects_coordinators_uncleanly(history),
            syncs_records: syncs_records(history),
            syncs_all_topics: syncs_all_topics(history),
            disturbances: faults.clone(),
        }
    }

    /// Rules on the loss of a message with acks=1 that no consumer polled.
    pub(crate) fn loss_with_acks_1(&self, claim: &Claim) -> Ruling {
        if self.is_leaderless {
            let committed = claim.loss.first_covered.filter(|_| self.has_shared_storage);
            let missed = claim.missed.min(committed.unwrap_or(u32::MAX));
            return self.crash_of_leader(Excuse::Unsynced, &claim.missed(missed), Effect::Kill);
        }
        self.in_election(claim, |election, claim| {
            let is_committed = claim.offset.is_some_and(|it| it < election.committed());
            if is_committed && self.has_shared_storage {
                return Ruling::Forbidden;
            }
            // A killed broker keeps what it had committed.
            let least = if is_committed {
                Effect::PowerLoss
            } else {
                Effect::Kill
            };
            // A broker that stays the leader truncates nothing.
            let has_rival = !self.has_one_replica && !election.keeps_broker;
            if is_committed && has_rival && self.may_be_unclean(election, claim) {
                return Ruling::Excused(Excuse::UncleanElection.because(election.events()));
            }
            if !is_committed && has_rival {
                return Ruling::Excused(Excuse::Unreplicated.because(election.events()));
            }
            // A move that began after this election was seen has not caused it.
            let missed = claim.missed.min(election.first_seen());
            let moved = self.move_of(claim.key, claim.sent, missed);
            if let Some(moved) = moved.filter(|_| !is_committed && !election.keeps_broker) {
                let [_, new] = election.events();
                return Ruling::Excused(Excuse::MoveOfOnlyReplica.because([Some(moved), new]));
            }
            self.crash_before(election, Excuse::Unsynced, claim, least)
        })
    }

    /// Rules on the loss of committed records that only one broker may have had.
    pub(crate) fn loss_of_only_copy(&self, claim: &Claim) -> Ruling {
        if claim.lost == Lost::Middle || self.has_shared_storage {
            return Ruling::Forbidden;
        }
        if self.is_leaderless {
            return self.crash_of_leader(Excuse::OnlyCopy, claim, Effect::Kill);
        }
        self.in_election(claim, |election, claim| {
            if !election.keeps_broker && self.may_be_unclean(election, claim) {
                return Ruling::Excused(Excuse::UncleanElection.because(election.events()));
            }
            self.crash_before(election, Excuse::OnlyCopy, claim, Effect::Kill)
        })
    }

    /// The same for what a coordinator stores. Any broker may be that coordinator.
    pub(crate) fn loss_by_coordinator(&self, claim: &Claim) -> Ruling {
        if self.has_shared_storage {
            return Ruling::Forbidden;
        }
        if self.elects_coordinators_uncleanly && self.may_lose_isr(None, 0, claim.missed) {
            return Ruling::Excused(Excuse::UncleanElection.because([]));
        }
        let least = if self.syncs_all_topics {
            Effect::Damage
        } else {
            Effect::Kill
        };
        self.crash(Excuse::OnlyCopy, claim, least, |_| true)
    }

    /// Whether an election may have chosen a replica outside the ISR.
    fn may_be_unclean(&self, election: &Election, claim: &Claim) -> bool {
        let old_term_began = election.old.map_or(0, |old| old.first.invoked);
        // The new leader may learn of its election long after the controller has held it.
        let from = old_term_began.min(election.earliest).min(claim.sent);
        let to = election.first_seen();
        (self.unclean_elections).are_enabled(claim.key, election.earliest, to)
            && self.may_lose_isr(Some(claim.key), from, to)
    }

    /// Whether all members of an ISR may have been unavailable at some time between two events.
    /// Only then does the controller elect another replica. `None` stands for any partition.
    fn may_lose_isr(&self, key: Option<KeyId>, from: u32, to: u32) -> bool {
        let may_hit_isr = |fault: &&Disturbance| match fault.effect {
            Effect::Clock | Effect::Election => false,
            Effect::Move => key.is_none(),
            _ => !fault.is_planned,
        };
        let mut faults = self.disturbances.iter().filter(may_hit_isr);
        !self.disturbances.are_recorded
            || faults.any(|fault| fault.overlaps(from, to))
            || key.is_some_and(|key| self.move_of(key, from, to).is_some())
    }

    /// The best ruling for any election between a write and the time when it was missed. One that
    /// was not seen proves nothing.
    fn in_election(&self, claim: &Claim, rule: impl Fn(&Election, &Claim) -> Ruling) -> Ruling {
        let claim = &claim.missed(self.lost_by(claim));
        let mut best = Ruling::Forbidden;
        let mut was_stored = claim.value.is_none();
        for election in self.elections.of_key(claim.key) {
            // A message that a consumer polled may have been stored after its send had timed out.
            let stored = if claim.was_read {
                u32::MAX
            } else {
                claim.stored
            };
            let broker = claim.acknowledgement.map(|known| known.broker);
            let send = (claim.sent, stored);
            was_stored |= (self.elections).old_leader_may_serve(election, broker, send);
            let is_seen = election
                .new
                .is_some_and(|it| it.first.sample.epoch.is_some())
                || election.old.is_some() && election.new.is_some();
            // Where nothing shows a loss, it is enough that the leader was seen after the write.
            let until = match (election.old, election.new, claim.missed) {
                (Some(_), None, u32::MAX) if claim.stored == u32::MAX => continue,
                (Some(_), None, u32::MAX) => claim.stored,
                _ => claim.missed,
            };
            let has_epochs = election
                .old
                .is_none_or(|it| it.first.sample.epoch.is_some());
            let last_present = claim.sent.max(claim.loss.last_returned);
            let fits = was_stored
                && claim.loss.admits(election)
                && election.overlaps(last_present, until)
                && is_between_acknowledgements(claim, election);
            if !fits && has_epochs {
                continue;
            }
            match rule(election, claim) {
                Ruling::Excused(_) if !is_seen || !fits => {
                    best = Ruling::NotJudged(Lack::LeaderEpochs);
                }
                Ruling::Excused(reason) => return Ruling::Excused(reason),
                Ruling::Forbidden => {}
                undecided => best = undecided,
            }
        }
        best
    }

    /// The event by which the log had been truncated: a survivor was stored after that. But one
    /// that an earlier leader had stored may have come back with that broker's next term (KIP-279).
    fn lost_by(&self, claim: &Claim) -> u32 {
        let Some(survivor) = claim.loss.survivor else {
            return claim.missed;
        };
        let elections = self.elections.of_key(claim.key).iter();
        let mut earlier = elections.take_while(|election| election.earliest <= claim.stored);
        let may_be_older = earlier.any(|election| {
            let send = (survivor.sent, survivor.stored);
            let broker = survivor.acknowledgement.map(|known| known.broker);
            (self.elections).old_leader_may_serve(election, broker, send)
        });
        if may_be_older {
            return claim.missed;
        }
        claim.missed.min(survivor.stored)
    }

    /// A crash costs records only when the next leader begins without them.
    fn crash_before(
        &self,
        election: &Election,
        excuse: Excuse,
        claim: &Claim,
        least: Effect,
    ) -> Ruling {
        let missed = claim.missed.min(election.first_seen());
        self.crash_of_leader(excuse, &claim.missed(missed), least)
    }

    fn crash_of_leader(&self, excuse: Excuse, claim: &Claim, least: Effect) -> Ruling {
        let least = if self.syncs_records {
            Effect::Damage
        } else {
            least
        };
        // A crash takes only what the broker had by then. But a transaction also depends on what
        // its producer had written before.
        let is_one_message = claim.value.is_some() && !claim.transactional;
        let last_present = claim.sent.max(claim.loss.last_returned);
        self.crash(excuse, claim, least, |fault| {
            let is_too_early = fault.last_step < last_present
                || is_one_message && fault.has_struck_before(last_present);
            !is_too_early
                && (self.elections).hits_leader(fault, claim.key, claim.sent, claim.missed)
        })
    }

    /// Looks for a crash that is at least that bad. The final restart is none, because it follows
    /// the cluster's recovery.
    fn crash(
        &self,
        excuse: Excuse,
        claim: &Claim,
        least: Effect,
        hits: impl Fn(&Disturbance) -> bool,
    ) -> Ruling {
        let restarts = self.disturbances.restarts(None, claim.sent, claim.missed);
        let crashes = restarts.filter(|it| it.effect >= least && !it.is_planned && hits(it));
        match crashes.min_by_key(|it| it.effect == Effect::Unknown) {
            Some(it) if it.effect == Effect::Unknown => Ruling::NotJudged(Lack::FaultEffect),
            Some(crash) => Ruling::Excused(excuse.because([Some(crash.event)])),
            None if !self.disturbances.are_recorded && least == Effect::Kill => {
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
