//! What each broker's ListOffsets responses show about the partitions that it does *not* lead.

use std::collections::{BTreeMap, BTreeSet};

use checker_history::{Function, History, KeyId, Moment, Op, OpId, Outcome, Sample};
use serde_json::Value as Json;

use super::disturbances::{Disturbance, Disturbances, Effect};

/// A broker is taken to have caught up with the metadata when it has responded for this long, with
/// no fault in effect and without claiming an earlier epoch.
pub(super) const CAUGHT_UP_NS: i64 = 1_000_000_000;

/// The ListOffsets requests to each broker, whether it leads anything or not.
pub(super) struct Probes<'h> {
    history: &'h History,
    faults: &'h Disturbances,
    by_broker: BTreeMap<i64, Vec<OpId>>,
    /// All requests were for one topic, so a response without offsets concerns that topic.
    has_one_topic: bool,
}

/// The topic in a key such as `orders-0`.
fn topic(history: &History, key: KeyId) -> &str {
    let parts = history.keys().name(key).rsplit_once('-');
    parts.map_or("", |(topic, _)| topic)
}

/// Whether a fault may keep a broker from learning of an election.
pub(super) fn delays_metadata(fault: &Disturbance) -> bool {
    !fault.is_planned && !matches!(fault.effect, Effect::Move | Effect::Election)
}

impl<'h> Probes<'h> {
    pub fn of(history: &'h History, faults: &'h Disturbances) -> Self {
        let mut by_broker: BTreeMap<i64, Vec<OpId>> = BTreeMap::new();
        for (id, op) in history.iter() {
            if op.function == Function::ListOffsets
                && let Some(broker) = field(history, op, "asked").and_then(Json::as_i64)
            {
                by_broker.entry(broker).or_default().push(id);
            }
        }
        let sampled = BTreeSet::from_iter(history.samples.iter().map(|sample| sample.key));
        let topics = BTreeSet::from_iter(sampled.into_iter().map(|key| topic(history, key)));
        Self {
            history,
            faults,
            by_broker,
            has_one_topic: topics.len() == 1 && !history.partial,
        }
    }

    /// Every broker, if the run says how many there are and each was asked.
    pub fn all_brokers(&self) -> Option<Vec<i64>> {
        let count = self.history.config.get("brokers")?.as_u64()?;
        let brokers = Vec::from_iter(self.by_broker.keys().copied());
        (brokers.len() as u64 >= count).then_some(brokers)
    }

    /// The requests to a broker that completed between two events.
    fn between(
        &self,
        broker: i64,
        from: u32,
        to: u32,
    ) -> impl DoubleEndedIterator<Item = (OpId, &'h Op)> {
        let history = self.history;
        let all = self.by_broker.get(&broker).map_or(&[][..], Vec::as_slice);
        let earlier = &all[..all.partition_point(|&id| history.op(id).completed.seq < to)];
        let first = earlier.partition_point(|&id| history.op(id).completed.seq <= from);
        earlier[first..].iter().map(move |&id| (id, history.op(id)))
    }

    /// The arrival of a broker's first response to a request after the event `from`.
    pub fn first_response(&self, broker: i64, from: u32) -> Option<Moment> {
        let mut requests = self.between(broker, from, u32::MAX).map(|(_, op)| op);
        let response = requests.find(|op| op.outcome == Outcome::Ok && op.invoked.seq > from)?;
        Some(response.completed)
    }

    /// The first event by which a broker has caught up with the metadata since the event `from`.
    pub fn caught_up(&self, broker: i64, from: u32) -> Option<u32> {
        let mut healthy_since = None;
        for (_, op) in self.between(broker, from, u32::MAX) {
            let since = *healthy_since.get_or_insert(op.completed);
            let mut faults = self.faults.iter().filter(|fault| delays_metadata(fault));
            if op.outcome != Outcome::Ok
                || faults.any(|it| it.overlaps(since.seq, op.completed.seq))
            {
                healthy_since = None;
            } else if op.completed.time.saturating_sub(since.time) >= CAUGHT_UP_NS {
                return Some(op.completed.seq);
            }
        }
        None
    }

    /// The same for every broker, if the run says how many there are.
    pub fn all_caught_up(&self, from: u32) -> Option<u32> {
        let count = self.history.config.get("brokers")?.as_u64()?;
        let brokers = self.by_broker.keys();
        let mut events = Vec::from_iter(brokers.filter_map(|&it| self.caught_up(it, from)));
        events.sort_unstable();
        events
            .get(usize::try_from(count).ok()?.checked_sub(1)?)
            .copied()
    }

    /// The last request between two events to which a broker said that it does not lead a
    /// partition.
    pub fn last_denial(&self, broker: i64, key: KeyId, from: u32, to: u32) -> Option<&'h Op> {
        let mut denials = self.denials(broker, key, from, to);
        denials.next_back()
    }

    /// The first such request that was sent between two events.
    pub fn first_denial(&self, broker: i64, key: KeyId, from: u32, to: u32) -> Option<&'h Op> {
        let mut denials = self.denials(broker, key, from, to);
        denials.find(|op| op.invoked.seq > from)
    }

    /// A broker that is starting may not yet know what it leads, and a fault may inject the error.
    /// Those responses do not count.
    fn denials(
        &self,
        broker: i64,
        key: KeyId,
        from: u32,
        to: u32,
    ) -> impl DoubleEndedIterator<Item = &'h Op> {
        let is_unreliable = move |op: &Op| {
            let mut restarts =
                (self.faults).restarts(Some(broker), op.invoked.seq, op.completed.seq);
            let mut injections = self.faults.of_requests_during(op);
            restarts.next().is_some() || injections.any(|fault| fault.may_hit(Some(broker)))
        };
        let requests = self.between(broker, from, to);
        let denials = requests.filter(move |&(id, op)| self.denies(id, key) && !is_unreliable(op));
        denials.map(|(_, op)| op)
    }

    /// The first event between two others by which a broker has denied leading a partition for so
    /// long that it knows the metadata of the event `from`. Other brokers may be down meanwhile.
    pub fn lasting_denial(&self, broker: i64, key: KeyId, from: u32, to: u32) -> Option<u32> {
        let is_of_others =
            |fault: &Disturbance| fault.outage.is_some() && !fault.may_hit(Some(broker));
        let mut denied_since = None;
        for (id, op) in self.between(broker, from, to) {
            let since = *denied_since.get_or_insert(op.completed);
            let faults = self.faults.iter().filter(|fault| delays_metadata(fault));
            let mut faults = faults.filter(|fault| !is_of_others(fault));
            if !self.denies(id, key)
                || faults.any(|fault| fault.overlaps(since.seq, op.completed.seq))
            {
                denied_since = None;
            } else if op.completed.time.saturating_sub(since.time) >= CAUGHT_UP_NS {
                return Some(op.completed.seq);
            }
        }
        None
    }

    fn denies(&self, id: OpId, key: KeyId) -> bool {
        let history = self.history;
        let op = self.history.op(id);
        let samples = self.samples_of(id);
        if let Some(sample) = samples.iter().find(|it| it.key == key) {
            let both = sample.leader.zip(sample.asked);
            return both.is_some_and(|(leader, asked)| leader != asked);
        }
        let is_of_topic = |sample: &Sample| topic(history, sample.key) == topic(history, key);
        // A new leader serves records while it still refuses ListOffsets (KIP-207).
        let is_denial = match field(history, op, "refused").and_then(Json::as_object) {
            Some(errors) => errors.keys().all(|code| code.starts_with("NOT_LEADER")),
            None => samples.is_empty(),
        };
        op.outcome == Outcome::Ok
            && is_denial
            && (self.has_one_topic || samples.iter().any(is_of_topic))
    }

    fn samples_of(&self, op: OpId) -> &'h [Sample] {
        let all = &self.history.samples;
        &all[all.partition_point(|it| it.op < op)..all.partition_point(|it| it.op <= op)]
    }
}

fn field<'h>(history: &'h History, op: &Op, name: &str) -> Option<&'h Json> {
    history.detail(op)?.other.get(name)
}
