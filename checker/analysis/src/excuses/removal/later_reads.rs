//! Whether the replica that served a read without a record served that record afterwards.
//!
//! Replicas delete and compact independently, so another leader may still have the record. So may
//! the same broker after a crash that undid the removal, or after it has copied the log anew.
//! Otherwise a removed record stays removed.
//!
//! A crash can undo a compaction in Kafka too. `LocalLog.replaceSegments` renames the cleaner's
//! files to `.swap`, and serves them before it syncs the directory. `LogLoader` deletes those that
//! are still named `.cleaned` after a crash.

use std::collections::BTreeMap;

use checker_history::{KeyId, OpId, RunKind};

use super::reading::Reading;
use crate::evidence::settings::elects_uncleanly;
use crate::evidence::visibility_delay::VisibilityDelay;
use crate::excuses::Excuses;
use crate::facts::NONE;
use crate::timeline::disturbances::Effect;
use crate::timeline::watermarks::ListOffsetsResponse;

/// One broker's log of a partition, between two events that may have restored records.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Replica {
    /// `None` is the only broker of a history that does not name it.
    broker: Option<i64>,
    /// The number of such events before it.
    restorations: u32,
}

/// The consecutive terms of one broker as the leader.
struct Leadership {
    /// `None` if the history does not name it.
    broker: Option<i64>,
    /// No earlier leader served anything after this event.
    alone_from: u32,
    /// No earlier leader served anything at or above this offset.
    alone_from_offset: i64,
    /// No later leader served anything before this event.
    alone_until: u32,
}

/// Tells which replica served a read of one partition.
struct Replicas {
    /// In order.
    leaderships: Vec<Leadership>,
    /// By leader, in order: the first event of each restoration, and the last event of any so far.
    restorations: BTreeMap<Option<i64>, Vec<(u32, u32)>>,
}

/// The last read in which one replica served one message.
struct Served {
    replica: Replica,
    /// The read fetched nothing before this event.
    since: u32,
    /// The position of the message's previous entry, or [`NONE`].
    previous: u32,
}

/// The replicas that have served each message of one partition.
pub(super) struct LaterReads {
    replicas: Replicas,
    /// By message, the position of its last entry in `served`, or [`NONE`].
    last: Vec<u32>,
    served: Vec<Served>,
}

impl LaterReads {
    pub fn of(excuses: &Excuses, key: KeyId) -> Self {
        let facts = excuses.facts;
        let history = facts.history;
        let mut reads = Self {
            replicas: Replicas::of(excuses, key),
            last: vec![NONE; facts.key(key).messages.len()],
            served: Vec::new(),
        };
        for &(poll, run) in excuses.polls_of(key) {
            let poll = history.op(poll);
            let records = facts.messages_of(&history.runs(poll)[run as usize]);
            let records = records.map(|(record, number)| (record.offset, number));
            let reading = Reading {
                broker: history.served_by(poll, key),
                ..excuses.reading_of_poll(poll, 0)
            };
            reads.add(reading, records);
        }
        let fetches = facts.random_reads().fetches.iter();
        for fetch in fetches.filter(|fetch| fetch.key == key && fetch.is_ok) {
            let reading = Reading::of_request(history.op(fetch.op), fetch.value.asked);
            let records = fetch.value.records.iter();
            let records = records.filter_map(|(offset, value, ..)| {
                Some((*offset, facts.key(key).find(history.values().find(value)?)?))
            });
            reads.add(reading, records);
        }
        reads
    }

    /// Adds the offsets and message numbers that a read returned.
    fn add(&mut self, reading: Reading, records: impl Iterator<Item = (i64, u32)>) {
        let Some((replica, from_offset)) = self.replicas.serving(reading) else {
            return;
        };
        for (offset, number) in records {
            if offset < from_offset || number == NONE {
                continue;
            }
            let last = &mut self.last[number as usize];
            match self.served.get_mut(*last as usize) {
                Some(served) if served.replica == replica => {
                    served.since = served.since.max(reading.since);
                }
                _ => {
                    let previous = std::mem::replace(last, self.served.len() as u32);
                    self.served.push(Served {
                        replica,
                        since: reading.since,
                        previous,
                    });
                }
            }
        }
    }

    /// The event before which the last read that returned a message fetched nothing; 0 without any.
    pub fn last_began(&self, number: u32) -> u32 {
        self.entries(number)
            .map(|served| served.since)
            .max()
            .unwrap_or(0)
    }

    fn entries(&self, number: u32) -> impl Iterator<Item = &Served> {
        let entry = |position: u32| self.served.get(position as usize);
        let last = entry(self.last[number as usize]);
        std::iter::successors(last, move |served| entry(served.previous))
    }

    /// Whether the replica that served the read `missed`, which ended at the event `until`, served
    /// the message in a read that began afterwards.
    pub fn have(&self, number: u32, offset: i64, until: u32, missed: impl Fn() -> Reading) -> bool {
        self.entries(number)
            .filter(|served| served.since > until)
            .any(|served| {
                let serving = self.replicas.serving(missed());
                serving.is_some_and(|(replica, from)| replica == served.replica && from <= offset)
            })
    }
}

impl Excuses<'_> {
    /// The part of a read in which it can have passed an offset. Nothing at or above the high
    /// watermark is served, so that part begins with the leader's last response that is no higher.
    pub(super) fn passing(&self, key: KeyId, offset: i64, reading: Reading) -> Reading {
        if VisibilityDelay::of(self.facts.history).is_declared() {
            return reading;
        }
        let responses = self.watermarks.of(key);
        let is_below = |response: &ListOffsetsResponse| {
            response.completed < reading.until.seq
                && (response.sample.high_watermark).is_some_and(|watermark| watermark <= offset)
        };
        let last = responses.answers.partition_point(is_below).checked_sub(1);
        let last = last.filter(|&position| responses.is_from_leader(position, offset));
        let last = last.map(|position| &responses.answers[position]);
        let last = last.filter(|response| is_below(response));
        Reading {
            since: reading.since.max(last.map_or(0, |last| last.invoked)),
            ..reading
        }
    }
}

/// By key, the polls that returned records, each with the position of that run in its operation.
pub(super) fn polls_by_key(excuses: &Excuses) -> Vec<Vec<(OpId, u32)>> {
    let facts = excuses.facts;
    let mut polls = vec![Vec::new(); facts.keys.len()];
    for (id, op) in facts.data_ops() {
        for (position, run) in (0..).zip(facts.history.runs(op)) {
            if run.kind == RunKind::Poll && run.len > 0 {
                polls[run.key.at()].push((id, position));
            }
        }
    }
    polls
}

impl Replicas {
    fn of(excuses: &Excuses, key: KeyId) -> Self {
        let history = excuses.facts.history;
        let mut leaderships = leaderships(excuses, key);
        let mut brokers = Vec::from_iter(leaderships.iter().map(|leadership| leadership.broker));
        brokers.retain(Option::is_some);
        // A move gives the partition another replica, but that counts as a restoration.
        if brokers.is_empty() && history.replication_factor() == Some(1) && !history.is_leaderless()
        {
            leaderships = vec![Leadership {
                broker: None,
                alone_from: 0,
                alone_from_offset: i64::MIN,
                alone_until: u32::MAX,
            }];
            brokers.push(None);
        }
        let mut by_leader = BTreeMap::new();
        for broker in brokers {
            let of_broker = || restorations(excuses, key, broker);
            by_leader.entry(broker).or_insert_with(of_broker);
        }
        // Only a read that names its broker can then be attributed.
        if history.may_poll_followers() {
            leaderships.clear();
        }
        Self {
            leaderships,
            restorations: by_leader,
        }
    }

    /// The only replica that can have served a read, and the offset from which on that holds.
    fn serving(&self, reading: Reading) -> Option<(Replica, i64)> {
        let Reading { since, until, .. } = reading;
        let (broker, from_offset) = if let Some(broker) = reading.broker {
            (Some(broker), i64::MIN)
        } else {
            let is_over = |leadership: &Leadership| leadership.alone_until <= until.seq;
            let leadership = (self.leaderships).get(self.leaderships.partition_point(is_over))?;
            match leadership.alone_from <= since {
                true => (leadership.broker, i64::MIN),
                false => (leadership.broker, leadership.alone_from_offset),
            }
        };
        let all = self.restorations.get(&broker)?;
        let earlier = &all[..all.partition_point(|&(began, _)| began <= until.seq)];
        let is_settled = earlier.last().is_none_or(|&(_, ended)| ended < since);
        let replica = Replica {
            broker,
            restorations: earlier.len() as u32,
        };
        is_settled.then_some((replica, from_offset))
    }
}

fn leaderships(excuses: &Excuses, key: KeyId) -> Vec<Leadership> {
    let mut all = Vec::new();
    let mut alone_from = 0;
    let mut alone_from_offset = i64::MIN;
    let mut alone_until = 0;
    for election in excuses.risks().elections.of_key(key) {
        alone_until = match (election.keeps_broker, election.new) {
            (true, Some(_)) => continue,
            (true, None) => u32::MAX,
            (false, _) => excuses.beginning(key, election).max(alone_until),
        };
        all.push(Leadership {
            broker: election.old.and_then(|leader| leader.broker),
            alone_from,
            alone_from_offset,
            alone_until,
        });
        alone_from = alone_from.max(election.latest);
        alone_from_offset = excuses.end_of_earlier_leaders(election);
    }
    all
}

/// The spans of events in which a broker's log may have got records back that it had removed.
fn restorations(excuses: &Excuses, key: KeyId, broker: Option<i64>) -> Vec<(u32, u32)> {
    let history = excuses.facts.history;
    let risks = excuses.risks();
    let restarts = risks.disturbances.restarts(broker, 0, u32::MAX);
    let crashes = restarts.filter(|fault| fault.effect >= Effect::Kill);
    let mut spans = Vec::from_iter(crashes.map(|crash| (crash.began.seq, crash.struck_by())));
    for moved in risks.disturbances.moves(history, key) {
        let ended = moved.ended.map_or(u32::MAX, |moment| moment.seq);
        spans.push((moved.began.seq, ended));
    }
    // A fault may be recorded as lasting long after its broker has returned.
    for election in risks.elections.of_key(key) {
        let leader = election.old.filter(|leader| leader.broker == broker);
        let steady = leader.zip(excuses.steady_span(key, election));
        // A leader that crashes after its last response keeps its epoch until the election.
        let steady = steady.map(|(leader, span)| span.start..span.end.min(leader.last.invoked));
        if let Some(steady) = steady.filter(|span| !span.is_empty()) {
            let outside = |&(began, ended): &(u32, u32)| {
                [
                    (began, ended.min(steady.start)),
                    (began.max(steady.end), ended),
                ]
            };
            let parts = spans.iter().flat_map(outside);
            spans = parts.filter(|(began, ended)| began <= ended).collect();
        }
    }
    // An election may stand for a crash that is not recorded, or make a replica copy another's log.
    if !risks.disturbances.are_recorded || elects_uncleanly(history) {
        let elections = risks.elections.of_key(key).iter();
        let seen = elections.filter(|election| election.old.is_some() && election.new.is_some());
        spans.extend(seen.map(|election| (election.earliest, election.latest)));
    }
    spans.sort_unstable();
    let mut last_event = 0;
    for (_, ended) in &mut spans {
        last_event = last_event.max(*ended);
        *ended = last_event;
    }
    spans
}
