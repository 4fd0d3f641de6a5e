//! A partition's elections, each with the events between which it can have mattered.
//!
//! ListOffsets responses only sample the leaders. A new one may have served clients before it was
//! first seen, and a deposed one may go on until it learns of its successor. So an election lasts
//! from the last event by which the new leader had certainly not begun, until the first by which
//! the old one had certainly ended.

use checker_history::{History, KeyId};

use super::Timeline;
use super::absences::Absences;
use super::disturbances::{Disturbance, Disturbances};
use super::leaders::Leader;
use super::probes::{CAUGHT_UP_NS, Probes, delays_metadata};
use super::watermarks::{KeyResponses, ListOffsetsResponse};

/// A broker that may have led a partition just before an election.
#[derive(Clone, Copy, Debug)]
struct Predecessor {
    /// `None` stands for any.
    broker: Option<i64>,
    /// As that leader, it served nothing after this event.
    ended: u32,
}

/// A change of the leader epoch, or a time in which one would not have been seen.
#[derive(Clone, Debug)]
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
    predecessors: Vec<Predecessor>,
}

impl Election {
    /// Whether it may have happened between two events.
    pub fn overlaps(&self, from: u32, to: u32) -> bool {
        self.earliest <= to && from <= self.latest
    }

    /// The event by which the new leader had certainly been elected.
    pub(crate) fn first_seen(&self) -> u32 {
        self.new.map_or(u32::MAX, |new| new.first.completed)
    }

    /// Whether this broker is the old leader, and still claimed its term after an event. It then
    /// served nothing in a later term before that event.
    pub(crate) fn follows_claim(&self, broker: i64, event: u32) -> bool {
        (self.old).is_some_and(|old| old.broker == Some(broker) && old.last.invoked > event)
    }

    /// How many leaders it may hide; `None` if there is no limit.
    fn hidden_leaders(&self) -> Option<i64> {
        if !self.may_hide_leaders {
            return Some(0);
        }
        let (old, new) = (self.old?.first.sample.epoch?, self.new?.first.sample.epoch?);
        Some(new.saturating_sub(old).saturating_sub(1))
    }

    /// The offset below which the new leader has every record, if it was in the ISR.
    pub fn committed(&self) -> i64 {
        self.old.map_or(0, |it| it.committed)
    }
}

/// The elections of every partition.
#[derive(Clone, Debug)]
pub(crate) struct Elections {
    by_key: Vec<Vec<Election>>,
    absences: Absences,
}

impl Elections {
    /// `recovery_limit` is the time in ns after which a healthy cluster has no deposed leaders.
    pub fn of(history: &History, timeline: &Timeline, recovery_limit: i64) -> Self {
        let faults = &timeline.disturbances;
        let probes = Probes::of(history, faults);
        let absences = Absences::of(history, faults, &probes);
        let is_cut_off = history.cut_off();
        let of_key = |key| {
            let builder = Builder {
                history,
                key,
                leaders: &timeline.leaders(key).sampled,
                responses: timeline.watermarks.of(key),
                faults,
                probes: &probes,
                absences: &absences,
                recovery_limit,
                is_cut_off,
            };
            builder.elections()
        };
        let by_key = history.keys().iter().map(of_key).collect();
        Self { by_key, absences }
    }

    /// In order. The last one is the time after the last response.
    pub fn of_key(&self, key: KeyId) -> &[Election] {
        self.by_key.get(key.at()).map_or(&[], Vec::as_slice)
    }

    /// Whether a leader that the election deposed can have served a request between two events.
    /// `responder` is the broker that served it, if that is known.
    pub(crate) fn old_leader_may_serve(
        &self,
        election: &Election,
        responder: Option<i64>,
        (from, to): (u32, u32),
    ) -> bool {
        election.predecessors.iter().any(|predecessor| {
            let is_absent = |broker| self.absences.cover(broker, from, to);
            may_be_same(predecessor.broker, responder)
                && from <= predecessor.ended
                && !predecessor.broker.is_some_and(is_absent)
        })
    }

    /// The elections that may have mattered between two events, up to a term that a broker still
    /// claimed afterwards.
    fn until_claim(
        &self,
        broker: i64,
        key: KeyId,
        (from, to): (u32, u32),
    ) -> impl Iterator<Item = &Election> {
        let elections = self.of_key(key).iter();
        let earlier = elections.take_while(move |election| {
            election.earliest <= to && !election.follows_claim(broker, to)
        });
        earlier.filter(move |election| election.overlaps(from, to))
    }

    /// Whether another broker may have led a partition before this one, between two events.
    pub(crate) fn may_follow_another(&self, broker: i64, key: KeyId, span: (u32, u32)) -> bool {
        let mut elections = self.until_claim(broker, key, span);
        self.of_key(key).is_empty() || elections.any(|election| !election.keeps_broker)
    }

    /// Whether a broker may have led a partition, then followed another, and then led it again
    /// between two events.
    pub(crate) fn may_lead_twice(&self, broker: i64, key: KeyId, (from, to): (u32, u32)) -> bool {
        /// Whether the broker leads in each of those three steps.
        const LEADS: [bool; 3] = [true, false, true];
        let mut steps = 0;
        for election in self.until_claim(broker, key, (from, to)) {
            if election.first_seen() < from {
                let is_deposed = election.new.is_some_and(|new| new.broker != Some(broker))
                    && !self.has_led_since(broker, key, election, from)
                    && self.old_leader_may_serve(election, Some(broker), (from, to));
                steps = steps.max(if is_deposed { 2 } else { 0 });
                continue;
            }
            let hidden = election
                .hidden_leaders()
                .map_or(3, |count| count.clamp(0, 3));
            let [old, new] = [election.old, election.new].map(|leader| Some(leader?.broker));
            let unseen = std::iter::repeat_n(None, hidden as usize);
            for leader in old.into_iter().chain(unseen).chain(new) {
                let fits = |leads: &bool| leader.is_none_or(|id| (id == broker) == *leads);
                steps += usize::from(LEADS.get(steps).is_some_and(fits));
            }
        }
        steps == LEADS.len() || self.of_key(key).is_empty()
    }

    /// Whether a broker was seen to lead after an election, and before an event.
    fn has_led_since(&self, broker: i64, key: KeyId, election: &Election, event: u32) -> bool {
        let mut leaders = self.of_key(key).iter().filter_map(|later| later.new);
        leaders.any(|leader| {
            leader.broker == Some(broker)
                && (election.first_seen()..event).contains(&leader.first.completed)
                && Some(leader.term) > election.new.map(|new| new.term)
        })
    }

    /// Whether a fault hit a broker that may have led the partition between two events.
    pub fn hits_leader(&self, fault: &Disturbance, key: KeyId, from: u32, to: u32) -> bool {
        let brokers = fault.brokers();
        (brokers.into_iter()).any(|broker| self.may_have_led(broker, key, from, to))
    }

    fn may_have_led(&self, broker: Option<i64>, key: KeyId, from: u32, to: u32) -> bool {
        let mut began = 0;
        self.of_key(key).iter().any(|election| {
            let is_it = |leader: Leader| may_be_same(leader.broker, broker);
            let ended = election.new.map_or(u32::MAX, |_| election.latest);
            let led = election.old.is_some_and(is_it) && began <= to && from <= ended;
            began = election.earliest;
            led || election.may_hide_leaders && election.overlaps(from, to)
        })
    }
}

/// Whether two brokers may be the same one. `None` is a broker that the history does not name.
pub(crate) fn may_be_same(one: Option<i64>, other: Option<i64>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

struct Builder<'a> {
    history: &'a History,
    key: KeyId,
    leaders: &'a [Leader],
    responses: &'a KeyResponses,
    faults: &'a Disturbances,
    probes: &'a Probes<'a>,
    absences: &'a Absences,
    recovery_limit: i64,
    is_cut_off: bool,
}

impl Builder<'_> {
    fn elections(&self) -> Vec<Election> {
        let leaders = self.leaders;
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
            election.earliest = self
                .earliest(&election, previous)
                .unwrap_or(0)
                .max(previous);
            // A history with one leader shows no election, and no deposed leader.
            let deposes = !election.keeps_broker && leaders.len() > 1;
            election.predecessors = match new.filter(|_| deposes) {
                Some(new) => self.deposed_leaders(&election, new),
                None => vec![Predecessor {
                    broker: None,
                    ended: election.first_seen(),
                }],
            };
            let ends = election.predecessors.iter().map(|leader| leader.ended);
            election.latest = ends.fold(election.first_seen(), u32::max);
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
            predecessors: Vec::new(),
        }
    }

    /// `previous` is that event for the previous election.
    fn earliest(&self, election: &Election, previous: u32) -> Option<u32> {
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
        let new = election.new?;
        let last_denial = |broker| {
            let denial = (self.probes).last_denial(broker, self.key, previous, new.first.completed);
            denial.map(|op| op.invoked.seq)
        };
        // A broker that lags may learn of its own epoch after later ones have begun (KIP-320).
        let has_learnt_late = self.responses.is_outdated(&new.first);
        if !election.may_hide_leaders && !has_learnt_late {
            return last_denial(new.broker?);
        }
        // Any broker may have led between two of its denials, so those alone prove nothing.
        let mut earliest = self.last_certainly_led(old, new)?;
        for broker in self.probes.all_brokers()? {
            if broker != old.broker? {
                earliest = earliest.min(last_denial(broker)?);
            }
        }
        Some(earliest)
    }

    /// The last event at which a leader had not been deposed, because it still claimed its epoch
    /// after it had had the time to learn of an election.
    fn last_certainly_led(&self, old: Leader, new: Leader) -> Option<u32> {
        let answers = &self.responses.answers;
        let ended = old.last.completed.min(new.first.completed);
        let earlier = &answers[..answers.partition_point(|response| response.completed <= ended)];
        let latest_first = earlier.iter().rev();
        latest_first
            .take_while(|response| response.completed >= old.first.completed)
            .filter(|response| response.term == Some(old.term) && !response.is_of_follower())
            .find_map(|require| {
                let asked = self.history.op(require.sample.op).invoked.time;
                let since = asked.saturating_sub(CAUGHT_UP_NS);
                let is_in_effect = |fault: &Disturbance| {
                    fault.began.seq <= require.completed
                        && fault.ended.is_none_or(|ended| ended.time >= since)
                };
                let mut faults = self.faults.iter().filter(|fault| delays_metadata(fault));
                if since < 0 || faults.any(is_in_effect) {
                    return None;
                }
                let ops = self.history.ops();
                let next = self.history.first_event_from(since);
                let completed = ops.partition_point(|op| op.completed.seq < next);
                ops[..completed].last().map(|op| op.completed.seq)
            })
    }

    /// The old leader, and the brokers that may have led in a skipped epoch.
    fn deposed_leaders(&self, election: &Election, new: Leader) -> Vec<Predecessor> {
        let last_seen = election.old.map_or(new.first, |old| old.last);
        let seen = std::cmp::max_by_key(new.first, last_seen, |response| response.completed);
        let caught_up = self.end_of_deposed_leaders(election, seen);
        let brokers = match election.old.and_then(|old| old.broker) {
            Some(broker) if !election.may_hide_leaders => Some(vec![broker]),
            _ => self.probes.all_brokers(),
        };
        let Some(brokers) = brokers.filter(|brokers| !brokers.is_empty()) else {
            return vec![Predecessor {
                broker: None,
                ended: caught_up,
            }];
        };
        let predecessor = |broker| {
            let old = election.old.filter(|old| old.broker == Some(broker));
            let last_claim = old.map_or(0, |old| old.last.invoked);
            // A new process learns of the election when it registers with the controller.
            let killed = (self.absences).end_of_process(broker, last_claim, new.first.completed);
            let (from, to) = (seen.completed, killed.unwrap_or(u32::MAX).min(caught_up));
            let stepped_down = if new.broker == Some(broker) {
                Some(from)
            } else if election.may_hide_leaders {
                // After one denial, a broker that lags may still learn of its own skipped epoch.
                self.probes.lasting_denial(broker, self.key, from, to)
            } else {
                let denial = self.probes.first_denial(broker, self.key, from, to);
                denial.map(|op| op.completed.seq)
            };
            Predecessor {
                broker: Some(broker),
                ended: stepped_down.unwrap_or(to).min(to),
            }
        };
        brokers.into_iter().map(predecessor).collect()
    }

    /// The event by which they have caught up with the metadata since the response `seen`.
    fn end_of_deposed_leaders(&self, election: &Election, seen: ListOffsetsResponse) -> u32 {
        let caught_up = match election.old.and_then(|old| old.broker) {
            Some(broker) if !election.may_hide_leaders => {
                self.probes.caught_up(broker, seen.completed)
            }
            _ => self.probes.all_caught_up(seen.completed),
        };
        let time = self.history.op(seen.sample.op).completed.time;
        let recovered = match self.faults.are_recorded {
            true => (self.faults).recovered_by(self.history, time, self.recovery_limit),
            false => u32::MAX,
        };
        caught_up.unwrap_or(u32::MAX).min(recovered)
    }
}
