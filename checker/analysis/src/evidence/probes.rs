//! What each broker's ListOffsets responses show about the partitions that it does *not* lead.

use std::collections::{BTreeMap, BTreeSet};

use checker_history::{Function, History, KeyId, Op, OpId, Outcome, Sample};
use serde_json::Value as Json;

use super::faults::{Effect, Faults};

/// A broker is taken to have caught up with the metadata when it has responded for this long, with
/// no fault in effect and without claiming an earlier epoch.
const CAUGHT_UP_NS: i64 = 1_000_000_000;

/// The ListOffsets requests to each broker, whether it leads anything or not.
pub(super) struct Probes<'h> {
    history: &'h History,
    faults: &'h Faults,
    by_broker: BTreeMap<i64, Vec<OpId>>,
    has_one_topic: bool,
}

/// The topic in a key such as `orders-0`.
fn topic(history: &History, key: KeyId) -> &str {
    let parts = history.keys().name(key).rsplit_once('-');
    parts.map_or("", |(topic, _)| topic)
}

impl<'h> Probes<'h> {
    pub fn of(history: &'h History, faults: &'h Faults) -> Self {
        let mut by_broker: BTreeMap<i64, Vec<OpId>> = BTreeMap::new();
        for (id, op) in history.iter() {
            if op.function == Function::ListOffsets
                && let Some(broker) = field(history, op, "asked").and_then(Json::as_i64)
            {
                by_broker.entry(broker).or_default().push(id);
            }
        }
        let topics = BTreeSet::from_iter(history.keys().iter().map(|it| topic(history, it)));
        Self {
            history,
            faults,
            by_broker,
            has_one_topic: topics.len() == 1 && !history.partial,
        }
    }

    /// The first event by which a broker has caught up with the metadata since the event `from`.
    pub fn caught_up(&self, broker: i64, from: u32) -> Option<u32> {
        let all = self.by_broker.get(&broker)?;
        let first = all.partition_point(|&it| self.history.op(it).completed.seq <= from);
        let mut healthy_since = None;
        for op in all[first..].iter().map(|&it| self.history.op(it)) {
            let since = *healthy_since.get_or_insert(op.completed);
            let mut faults = self.faults.iter().filter(|fault| {
                !fault.is_planned && !matches!(fault.effect, Effect::Move | Effect::Election)
            });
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

    /// The last request before the event `until` to which a broker said that it does not lead a
    /// partition.
    pub fn last_denial(&self, broker: i64, key: KeyId, until: u32) -> Option<&'h Op> {
        let all = self.by_broker.get(&broker)?;
        let earlier = &all[..all.partition_point(|&it| self.history.op(it).completed.seq < until)];
        let denial = earlier.iter().rfind(|&&it| self.denies(it, key))?;
        Some(self.history.op(*denial))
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
