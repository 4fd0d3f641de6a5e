//! What clients saw at the offsets that incidents concern, and what became of those records.

use std::collections::{BTreeMap, BTreeSet};

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, NONE, acknowledged};
use checker_history::{KeyId, Moment, Op, OpId, Outcome, RunKind};

use super::Sources;
use super::groups::Group;

/// How clients came to know of one message at one offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub message: u32,
    /// The invocation and the completion of the first operation that showed it.
    pub invoked: Moment,
    pub first: Moment,
    pub last: u32,
    pub last_polled: Option<u32>,
    pub acknowledged: bool,
}

/// The polls that returned a message, and those that read past its offset without it.
#[derive(Default)]
pub(super) struct Polls {
    pub returned: Vec<OpId>,
    pub passed: Vec<OpId>,
}

#[derive(Default)]
struct AtOffset {
    messages: BTreeMap<u32, Sighting>,
    /// The last operation that was given this offset, even if it failed afterwards.
    sender: Option<OpId>,
}

#[derive(Default)]
pub(super) struct Sightings {
    keys: BTreeMap<KeyId, BTreeMap<i64, AtOffset>>,
    /// Of the message of each group's leading finding.
    polls: BTreeMap<(KeyId, u32), Polls>,
    no_polls: Polls,
}

impl Sightings {
    /// Collects them in two scans of the history.
    pub fn collect(facts: &Facts, groups: &[Group]) -> Self {
        let (mut all, mut leading) = (Self::default(), BTreeSet::new());
        for (key, group) in groups.iter().filter_map(|it| Some((it.key?, it))) {
            let offsets = offsets_of(group)
                .into_iter()
                .chain(group.lead().offsets.map(|it| it.0));
            all.keys
                .entry(key)
                .or_default()
                .extend(offsets.map(|it| (it, AtOffset::default())));
            leading.extend(group.lead().message.map(|it| (key, it)));
        }
        let leading = Vec::from_iter(leading);
        let polls = crate::story::polls_of(facts, &leading).into_iter();
        let polls = polls.map(|(returned, passed)| Polls { returned, passed });
        all.polls = leading.into_iter().zip(polls).collect();
        if !all.keys.is_empty() {
            facts
                .data_ops()
                .for_each(|(id, op)| all.note(facts, id, op));
        }
        all
    }

    fn note(&mut self, facts: &Facts, id: OpId, op: &Op) {
        for run in facts.history.runs(op) {
            let (is_send, is_poll) = (run.kind == RunKind::Send, run.kind == RunKind::Poll);
            let Some(offsets) = self.keys.get_mut(&run.key).filter(|_| is_send || is_poll) else {
                continue;
            };
            for (record, message) in facts.messages_of(run).filter(|it| it.1 != NONE) {
                let Some(known) = offsets.get_mut(&record.offset) else {
                    continue;
                };
                known.sender = is_send.then_some(id).or(known.sender);
                if is_send && !acknowledged(op, record) || op.outcome == Outcome::Open {
                    continue;
                }
                let sighting = known.messages.entry(message).or_insert(Sighting {
                    message,
                    invoked: if op.invoked.seq == 0 {
                        op.completed
                    } else {
                        op.invoked
                    },
                    first: op.completed,
                    last: 0,
                    last_polled: None,
                    acknowledged: false,
                });
                sighting.last = op.completed.seq;
                sighting.last_polled = is_poll.then_some(sighting.last).or(sighting.last_polled);
                sighting.acknowledged |= is_send;
            }
        }
    }

    fn at(&self, key: KeyId, offset: i64) -> impl Iterator<Item = &Sighting> + Clone {
        let known = self.keys.get(&key).and_then(|it| it.get(&offset));
        known.into_iter().flat_map(|it| it.messages.values())
    }

    /// The operation that wrote at the first offset of a group's leading finding.
    pub fn sender(&self, group: &Group) -> Option<OpId> {
        self.keys
            .get(&group.key?)?
            .get(&group.lead().offsets?.0)?
            .sender
    }

    /// The polls of the message of a group's leading finding.
    pub fn polls(&self, group: &Group) -> &Polls {
        let message = group.key.zip(group.lead().message);
        message
            .and_then(|it| self.polls.get(&it))
            .unwrap_or(&self.no_polls)
    }
}

pub(super) fn offsets_of(group: &Group) -> BTreeSet<i64> {
    let is_rewrite = |kind: Kind| kind.is(Tag::Loss) || kind == Kind::InconsistentOffsets;
    let members = group.members.iter().filter(|it| is_rewrite(it.kind));
    members.filter_map(|it| Some(it.offsets?.0)).collect()
}

/// What became of a record that is missing from its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    /// Its offset held another record before it was sent, and still does.
    NeverStored,
    /// Consumers poll it, but never at the offset of its acknowledgement.
    WrongOffset,
    /// The leader's log holds it, or a later final read returned it.
    NotServed,
    /// No consumer ever saw it, so it is not known whether it was stored.
    NeverPolled,
    /// It was polled, and is not any more.
    Gone,
}

/// The records that did not stay at their offsets, and those that took their place.
pub(super) struct Rewrite {
    pub lost: BTreeSet<u32>,
    pub displaced: Vec<(i64, Sighting)>,
    pub replacing: Vec<(i64, Sighting)>,
    /// The displaced records by their fate.
    pub fates: BTreeMap<Fate, u64>,
    /// Whether the leader's log was read.
    pub is_audited: bool,
}

/// Whether the inspection found a transactional batch of that writer's producer at an offset.
fn has_batch_of(sources: &Sources, writer: OpId, key: KeyId, offset: i64) -> bool {
    let history = sources.facts.history;
    let detail = history.detail(history.op(writer));
    let producer = detail.and_then(|detail| detail.producer);
    let name = history.keys().name(key);
    let stored = sources.inspection.transactional_producer_at(name, offset);
    producer.is_some() && producer == stored
}

impl Rewrite {
    pub fn of(sources: &Sources, group: &Group, key: KeyId, sightings: &Sightings) -> Self {
        let facts = sources.facts;
        let losses = group.members.iter().filter(|it| it.kind.is(Tag::Loss));
        let returned = losses
            .clone()
            .filter(|it| it.finding.returned_later == Some(true));
        let returned = BTreeSet::from_iter(returned.filter_map(|it| it.message));
        let lost = BTreeSet::from_iter(losses.filter_map(|it| it.message));
        // A follower may hold what the leader has lost, or lack what it has.
        let leader = facts
            .history
            .samples
            .iter()
            .rfind(|it| it.key == key)
            .and_then(|it| it.leader);
        let audits = facts
            .history
            .audits
            .iter()
            .filter(|it| it.key == key && !it.is_incomplete());
        let audits = Vec::from_iter(audits.filter(|it| leader.is_none_or(|id| id == it.broker)));
        let (mut displaced, mut replacing, mut fates) = (Vec::new(), Vec::new(), BTreeMap::new());
        let has_end_gone_back = group.of_kind(Kind::WatermarkRegression).next().is_some();
        // Consumers that are ahead of a log's end never poll the records that replace the old ones.
        let last_proof = |sighting: &Sighting| {
            let message = &facts.key(key).messages[sighting.message as usize];
            match has_end_gone_back && !message.read() {
                true => Some(sighting.invoked.seq),
                false => sighting.last_polled,
            }
        };
        for offset in offsets_of(group) {
            let all = sightings.at(key, offset);
            let kept = all.clone().filter(|it| !lost.contains(&it.message));
            let survivor = kept.max_by_key(|sighting| (last_proof(sighting), sighting.last));
            replacing.extend(survivor.map(|it| (offset, *it)));
            for it in all.filter(|it| survivor.is_none_or(|kept| kept.message != it.message)) {
                let message = &facts.key(key).messages[it.message as usize];
                let is_held = match audits.is_empty() {
                    true => message
                        .writer()
                        .is_some_and(|writer| has_batch_of(sources, writer, key, offset)),
                    false => audits.iter().all(|audit| {
                        let at = audit.records.binary_search_by_key(&offset, |it| it.offset);
                        at.is_ok_and(|at| {
                            facts.may_be_stored_as(key, it.message, &audit.records[at])
                        })
                    }),
                };
                let was_taken = survivor.is_some_and(|kept| {
                    kept.first.seq < it.invoked.seq && kept.last_polled > Some(it.first.seq)
                });
                let is_lost = lost.contains(&it.message);
                let fate = match it.last_polled {
                    _ if survivor.is_none() && is_held || returned.contains(&it.message) => {
                        Fate::NotServed
                    }
                    Some(_) => Fate::Gone,
                    None if message.read() && !is_lost => Fate::WrongOffset,
                    None if was_taken && is_lost => Fate::NeverStored,
                    None => Fate::NeverPolled,
                };
                *fates.entry(fate).or_default() += 1;
                displaced.push((offset, *it));
            }
        }
        Self {
            lost,
            displaced,
            replacing,
            fates,
            is_audited: !audits.is_empty(),
        }
    }

    /// The fate that describes them all. Where nothing is proven lost, a message that was not
    /// polled may be at another offset, too.
    pub fn fate(&self) -> Option<Fate> {
        let fates = self.fates.keys().copied();
        let fates = fates.filter(|it| *it != Fate::NeverPolled || !self.lost.is_empty());
        match Vec::from_iter(fates)[..] {
            [only] => Some(only),
            [.., Fate::Gone] => Some(Fate::Gone),
            _ => self
                .fates
                .contains_key(&Fate::NeverPolled)
                .then_some(Fate::NeverPolled),
        }
    }
}
