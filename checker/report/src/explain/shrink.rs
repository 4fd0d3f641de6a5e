//! Shrinks a history to a minimal witness: the fewest operations that still show a finding.
//!
//! The operations that a finding names may not be enough: a message is known to be skipped only
//! because another consumer saw it. So the search adds operations, nearest to the finding first,
//! until they show it. Then it removes as many as possible: halves, quarters, and single
//! operations. If few remain, it tries every smaller subset. Faults, and the messages of Kafka
//! histories, are removed in the same way. Each candidate is checked by the ordinary analyses, and
//! always keeps the settings and phases.
//!
//! Invariant: whatever the witness shows about a message is true of the whole history. So a full
//! read keeps those of its polls that returned a remaining message.

use checker_analysis::Role;
use std::collections::BTreeSet;

use checker_analysis::facts::{Dialect, Facts};
use checker_analysis::list_append::{self, Demand};
use checker_analysis::profile::AppliedProfile;
use checker_analysis::wording::points_at;
use checker_analysis::{Finding, Judge, Kind, Strict};
use checker_base::{CheckError, Model, Options};
use checker_history::{EXCERPT, Function, History, KeyId, OpId, RunKind, Value};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::explain::passes::polls_of_passes;
use crate::explain::steps::numbers;

/// A subset of a history that reproduces a finding.
#[derive(Clone, Debug)]
pub struct Witness {
    /// Its operations, ascending.
    pub operations: Vec<OpId>,
    /// No operation can be removed. False only if the search was abandoned.
    pub minimal: bool,
    part: Part,
}

/// A message of a log.
type Message = (KeyId, Value);

/// A candidate subset of a history.
#[derive(Clone, Debug, Default)]
struct Part {
    /// Operations, ascending.
    operations: Vec<OpId>,
    /// The messages kept in them; `None` keeps all.
    messages: Option<Vec<Message>>,
    /// The ids of the faults kept.
    faults: Vec<String>,
}

impl Witness {
    /// Its operations by the index of their completions.
    pub fn indices(&self, history: &History) -> Vec<i64> {
        let ops = self.operations.iter();
        ops.map(|&id| history.op(id).index).collect()
    }

    /// The witness as a history. It is marked as an excerpt for `kind`, so that a check does not
    /// report the omitted operations as other anomalies.
    pub(super) fn history(&self, history: &History, kind: Kind) -> History {
        let mut part = self.part.cut(history, &self.operations);
        let name = Json::from(kind.name());
        part.config.insert(EXCERPT.to_owned(), name);
        part
    }
}

impl Part {
    /// Extracts these operations, with only this part's messages and faults.
    fn cut(&self, history: &History, ops: &[OpId]) -> History {
        let mut cut = match &self.messages {
            None => history.subset(ops),
            Some(messages) => {
                let kept: FxHashSet<Message> = messages.iter().copied().collect();
                history.excerpt(ops, |key, value| kept.contains(&(key, value)))
            }
        };
        cut.nemesis.retain(|step| self.faults.contains(&step.id));
        cut
    }
}

/// The operations that a finding or its witness names, those of the finding first.
pub(super) fn named(history: &History, detail: &Json, witness: &Witness) -> Vec<i64> {
    let mut named = points_at(detail);
    named.extend(witness.indices(history));
    let mut seen = FxHashSet::default();
    named.retain(|&index| seen.insert(index));
    named
}

/// The search's budget, roughly in operations analysed: a second or two, and for a large history
/// some checks of the whole.
const BUDGET: usize = 1_000_000;
const WHOLE_CHECKS: usize = 20;

/// With at most this many operations, smaller subsets are tried exhaustively, up to [`CHOICES`] of
/// each size.
const FEW: usize = 24;
const CHOICES: usize = 3000;

/// Finds the smallest sub-history that shows the finding.
///
/// # Errors
/// [`CheckError::Usage`] if an option names something that does not exist.
pub fn find(
    history: &History,
    options: &Options,
    dialect: Dialect,
    (kind, finding, forbidden): (Kind, &Finding, bool),
) -> Result<Witness, CheckError> {
    let demand = match options.model {
        Model::ListAppend => Some(Demand::new(options)?),
        Model::Kafka => None,
    };
    let mut search = Search {
        history,
        options: options.clone().with_limit(10_000).with_stories(0),
        dialect,
        demand,
        kind,
        finding,
        forbidden,
        polls_of: polls_of_passes(history),
        returned: FxHashMap::default(),
        budget: BUDGET + WHOLE_CHECKS * history.ops().len(),
    };
    Ok(search.run())
}

struct Search<'h> {
    history: &'h History,
    options: Options,
    dialect: Dialect,
    demand: Option<Demand>,
    kind: Kind,
    finding: &'h Finding,
    /// The profile forbids it.
    forbidden: bool,
    polls_of: FxHashMap<OpId, Vec<OpId>>,
    /// For each message, the (full read, poll) pairs that returned it.
    returned: FxHashMap<Message, Vec<(OpId, OpId)>>,
    budget: usize,
}

impl Search<'_> {
    fn run(&mut self) -> Witness {
        let (around, mut part) = self.first();
        let mut minimal = self.shrink_list(&mut part, |part| &mut part.operations);
        if minimal && around.len() <= FEW {
            let left = self.budget;
            self.try_smaller(&around, &mut part);
            self.budget = left;
        }
        if self.demand.is_none() {
            if part.messages.is_none() {
                self.keep_messages_of(&mut part);
            }
            minimal &= self.shrink_list(&mut part, |part| part.messages.get_or_insert_default());
            // Some operations were needed only for messages that are now removed.
            minimal &= self.shrink_list(&mut part, |part| &mut part.operations);
        }
        minimal &= self.shrink_list(&mut part, |part| &mut part.faults);
        Witness {
            operations: self.with_polls(&part),
            minimal,
            part,
        }
    }

    /// Widens from the finding until a part shows it. Returns the nearby operations and that part.
    fn first(&mut self) -> (Vec<OpId>, Part) {
        let mut around = Vec::new();
        let faults: BTreeSet<&String> = self.history.nemesis.iter().map(|step| &step.id).collect();
        let faults: Vec<String> = faults.into_iter().cloned().collect();
        let of_named = self.messages_of_named();
        for level in LEVELS {
            let wider = self.near(level);
            if wider.len() <= around.len() && !wider.is_empty() {
                continue;
            }
            around = wider;
            // From this level on there are many operations, mostly about other messages.
            if level >= Level::SameKeys && self.demand.is_none() {
                for messages in &of_named {
                    self.note_returned(messages);
                    let part = Part {
                        operations: self.about(&around, messages),
                        messages: Some(messages.clone()),
                        faults: faults.clone(),
                    };
                    if self.shows(&part) {
                        return (around, part);
                    }
                }
            }
            let part = Part {
                operations: around.clone(),
                messages: None,
                faults: faults.clone(),
            };
            // The whole history shows it by definition.
            if level == Level::Everything || self.shows(&part) {
                return (around, part);
            }
        }
        (around, Part::default())
    }

    /// The messages that the finding names, and all those of the operations that it names.
    fn messages_of_named(&self) -> [Vec<Message>; 2] {
        let detail = Json::Object(self.finding.details());
        let mut named: FxHashSet<Message> = FxHashSet::default();
        let find = |json: &Json| self.history.values().find(json);
        if let Some(unseen) = detail.get("messages").and_then(Json::as_object) {
            for (key, values) in unseen {
                if let Some(key) = self.history.keys().find(key) {
                    // One message represents all of its key.
                    let mut values = values.as_array().into_iter().flatten().filter_map(find);
                    named.extend(values.next().map(|value| (key, value)));
                }
            }
        } else {
            let values = self.values(&detail);
            for key in self.keys(&detail) {
                named.extend(values.iter().map(|&value| (key, value)));
            }
        }
        let mut more = named.clone();
        more.extend(self.messages_of(&self.near(Level::Named)));
        [named, more].map(|messages| messages.into_iter().collect())
    }

    /// Every message that these operations sent, polled or audited.
    fn messages_of(&self, operations: &[OpId]) -> FxHashSet<Message> {
        let history = self.history;
        let ops = operations.iter().map(|&id| history.op(id));
        let runs = ops.flat_map(|op| history.runs(op));
        let runs = runs.filter(|run| matches!(run.kind, RunKind::Send | RunKind::Poll));
        let carried = runs.flat_map(|run| {
            let records = history.records(run).iter();
            records.map(|record| (run.key, record.value))
        });
        let audits = history.audits.iter();
        let audits = audits.filter(|audit| operations.contains(&audit.op));
        let held = audits.flat_map(|audit| {
            let records = audit.records.iter();
            records.map(|record| (audit.key, record.value))
        });
        carried.chain(held).collect()
    }

    /// The operations that carry one of these messages, or no message at all.
    fn about(&self, operations: &[OpId], messages: &[Message]) -> Vec<OpId> {
        let wanted: FxHashSet<&Message> = messages.iter().collect();
        let ops = operations.iter().copied();
        let relevant = ops.filter(|&id| {
            let mut runs = self.history.runs(self.history.op(id)).iter();
            let mut any = false;
            let wanted = runs.any(|run| {
                let records = self.history.records(run);
                any |= !records.is_empty();
                let mut records = records.iter();
                records.any(|record| wanted.contains(&(run.key, record.value)))
            });
            wanted || !any
        });
        relevant.collect()
    }

    /// Lists the remaining messages explicitly, so that they can be removed.
    fn keep_messages_of(&mut self, part: &mut Part) {
        let mut messages: Vec<Message> = {
            let all = self.messages_of(&self.with_polls(part));
            all.into_iter().collect()
        };
        messages.sort_unstable_by_key(|&(key, value)| (key, value.code()));
        self.note_returned(&messages);
        part.messages = Some(messages);
    }

    /// Records which polls of full reads returned these messages.
    fn note_returned(&mut self, messages: &[Message]) {
        let wanted: FxHashSet<&Message> = messages.iter().collect();
        self.returned.clear();
        for (&pass, polls) in &self.polls_of {
            for &poll in polls {
                for run in self.history.runs(self.history.op(poll)) {
                    for record in self.history.records(run) {
                        let message = (run.key, record.value);
                        if wanted.contains(&message) {
                            let known = self.returned.entry(message).or_default();
                            known.push((pass, poll));
                        }
                    }
                }
            }
        }
    }

    /// Whether the history of a part alone has the finding.
    fn shows(&mut self, part: &Part) -> bool {
        let operations = self.with_polls(part);
        let messages = part.messages.as_ref().map_or(0, Vec::len);
        let cost = operations.len() + messages + self.history.nemesis.len() + 100;
        self.budget = self.budget.saturating_sub(cost);
        let part = part.cut(self.history, &operations);
        let is_it = |(kind, found): (Kind, &checker_analysis::Found)| {
            kind == self.kind && found.listed.iter().any(|one| same(self.finding, one))
        };
        if let Some(demand) = &self.demand {
            let findings = list_append::run(&part, demand, &self.options);
            return findings.forbidden().chain(findings.allowed()).any(is_it);
        }
        // A forbidden finding must also be forbidden in the witness.
        let applied = if self.forbidden {
            AppliedProfile::new(&part, &self.options).ok()
        } else {
            None
        };
        let (judge, facts): (&dyn Judge, _) = match &applied {
            Some(applied) => (applied, Facts::judged_by(&part, applied)),
            None => (&Strict, Facts::derive(&part, self.dialect)),
        };
        let (findings, _) = checker_analysis::run(&facts, judge, &self.options);
        findings.forbidden().any(is_it)
    }

    /// Removes as much as possible from one of a part's lists. Returns `false` if the budget ran
    /// out.
    fn shrink_list<T>(&mut self, part: &mut Part, list: fn(&mut Part) -> &mut Vec<T>) -> bool {
        let mut size = list(part).len().div_ceil(2).max(1);
        loop {
            let mut smaller = false;
            let mut from = list(part).len();
            while from > 0 {
                if self.budget == 0 {
                    return false;
                }
                let to = from.min(list(part).len());
                from = to.saturating_sub(size);
                let mut rest = part.clone();
                list(&mut rest).drain(from..to);
                if self.shows(&rest) {
                    *part = rest;
                    smaller = true;
                }
            }
            match (size, smaller) {
                (1, false) => return true,
                (1, true) => {}
                _ => size = size.div_ceil(2),
            }
        }
    }

    /// Tries every smaller subset, smallest first.
    fn try_smaller(&mut self, around: &[OpId], part: &mut Part) {
        for size in 0..part.operations.len() {
            for (tried, choice) in choices(around.len(), size).enumerate() {
                if tried >= CHOICES || self.budget == 0 {
                    return;
                }
                let chosen = Part {
                    operations: choice.iter().map(|&at| around[at]).collect(),
                    messages: None,
                    faults: part.faults.clone(),
                };
                if self.shows(&chosen) {
                    *part = chosen;
                    return;
                }
            }
        }
    }

    /// Adds each full read's polls that returned a remaining message. Without them, the read would
    /// appear to have missed it.
    fn with_polls(&self, part: &Part) -> Vec<OpId> {
        let mut all = part.operations.clone();
        match &part.messages {
            None => {
                let passes = part.operations.iter();
                let polls = passes.filter_map(|pass| self.polls_of.get(pass));
                all.extend(polls.flatten());
            }
            Some(messages) => {
                let returned = messages.iter().filter_map(|one| self.returned.get(one));
                let of_part = |pass: &OpId| part.operations.binary_search(pass).is_ok();
                let polls = returned.flatten().filter(|(pass, _)| of_part(pass));
                all.extend(polls.map(|&(_, poll)| poll));
            }
        }
        all.sort_unstable();
        all.dedup();
        all
    }

    /// The operations near the finding, ascending.
    fn near(&self, level: Level) -> Vec<OpId> {
        let detail = Json::Object(self.finding.details());
        let named = points_at(&detail);
        let keys = self.keys(&detail);
        let values = self.values(&detail);
        let observers = if level >= Level::SameKeys {
            self.observing(&keys)
        } else {
            FxHashSet::default()
        };
        let ops = self.history.iter().filter(|&(id, op)| {
            if level == Level::Everything {
                return !self.history.is_context(id);
            }
            let mut runs = self.history.runs(op).iter();
            named.contains(&op.index)
                || level >= Level::SameMessages
                    && runs.clone().any(|run| {
                        let mut records = self.history.records(run).iter();
                        let of_key = keys.contains(&run.key);
                        of_key && records.any(|record| values.contains(&record.value))
                    })
                || level >= Level::SameKeys
                    && (runs.any(|run| keys.contains(&run.key)) || observers.contains(&id))
                || level >= Level::SameKeys && op.function == Function::Crash
        });
        ops.map(|(id, _)| id).collect()
    }

    /// Samples, full reads, audits and offset operations on these keys.
    fn observing(&self, keys: &[KeyId]) -> FxHashSet<OpId> {
        let history = self.history;
        let samples = history.samples.iter().map(|one| (one.op, one.key));
        let drains = history.drains.iter().map(|one| (one.op, one.key));
        let audits = history.audits.iter().map(|one| (one.op, one.key));
        let offsets = history.group_offsets.iter();
        let offsets =
            offsets.flat_map(|entry| entry.offsets.iter().map(|&(key, _)| (entry.op, key)));
        let all = samples.chain(drains).chain(audits).chain(offsets);
        all.filter(|(_, key)| keys.contains(key))
            .map(|(op, _)| op)
            .collect()
    }

    fn keys(&self, detail: &Json) -> Vec<KeyId> {
        let named = |json: &Json| {
            let name = checker_base::text::in_words(json);
            self.history.keys().find(&name)
        };
        let of_steps = detail.get("steps").and_then(Json::as_array);
        let of_steps = of_steps.into_iter().flatten();
        let in_steps = of_steps
            .filter_map(|step| step.get("key"))
            .filter_map(named);
        let of_mop = detail.get("mop").and_then(|mop| mop.get(1));
        let unseen = detail.get("messages").and_then(Json::as_object);
        let unseen = unseen.into_iter().flatten();
        let unseen = unseen.filter_map(|(key, _)| self.history.keys().find(key));
        let pairs = ["visible", "missing"].into_iter().flat_map(|field| {
            let pairs = detail.get(field).and_then(Json::as_array);
            pairs.into_iter().flatten().filter_map(|pair| pair.get(0))
        });
        let one = detail.get("key").or(of_mop);
        let mut keys: Vec<KeyId> = one.into_iter().chain(pairs).filter_map(named).collect();
        keys.extend(self.finding.key);
        keys.extend(in_steps.chain(unseen));
        keys
    }

    fn values(&self, detail: &Json) -> Vec<Value> {
        let fields = ["value", "values", "skipped", "element", "duplicates"];
        let named = fields.iter().filter_map(|field| detail.get(*field));
        let flat = named.flat_map(|json| match json {
            Json::Array(all) => all.clone(),
            one => vec![one.clone()],
        });
        let unseen = detail.get("messages").and_then(Json::as_object);
        let unseen = unseen.into_iter().flat_map(|messages| messages.values());
        let unseen = unseen.filter_map(Json::as_array).flatten().cloned();
        flat.chain(unseen)
            .filter(|json| !json.is_array() && !json.is_object())
            .filter_map(|json| self.history.values().find(&json))
            .collect()
    }
}

/// How far from the finding to include operations.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Named,
    SameMessages,
    SameKeys,
    Everything,
}

const LEVELS: [Level; 4] = [
    Level::Named,
    Level::SameMessages,
    Level::SameKeys,
    Level::Everything,
];

/// Whether two findings of one type are the same: by their message if they have one, a cycle by its
/// operations, an aggregate by its keys, and others by their identifying fields.
fn same(a: &Finding, b: &Finding) -> bool {
    if a.value.is_some() || b.value.is_some() {
        return (a.key, a.value) == (b.key, b.value);
    }
    let (of_a, of_b) = (a.details(), b.details());
    if let Some((a, b)) = of_a.get("messages").zip(of_b.get("messages")) {
        // One message represents each key, and must be among the original ones.
        let (Some(a), Some(b)) = (a.as_object(), b.as_object()) else {
            return false;
        };
        let all = |messages: &Json| messages.as_array().cloned().unwrap_or_default();
        return a.len() == b.len()
            && b.iter().all(|(key, some)| {
                let known = a.get(key).map(all).unwrap_or_default();
                all(some).iter().all(|one| known.contains(one))
            });
    }
    if of_a.contains_key("cycle") {
        let [a, b] =
            [&of_a, &of_b].map(|details| BTreeSet::from_iter(numbers(details.get("cycle"))));
        // With fewer operations, a shorter cycle through some of them may be found.
        return a.is_subset(&b) || b.is_subset(&a);
    }
    let equal = |field: &str| of_a.get(field) == of_b.get(field);
    let two = |finding: &Finding| finding.named(Role::Ops).len() == 2;
    let pair = !(two(a) && two(b)) || equal("ops");
    let fields = [
        "op",
        "mop",
        "element",
        "offset",
        "epoch",
        "group",
        "generation",
        "asked",
        "values",
        "from",
        "to",
        "high-watermark",
        "healed",
        "first-attempt",
    ];
    a.key == b.key && pair && fields.iter().all(|field| equal(field))
}

/// All combinations of `size` numbers below `count`, each ascending.
fn choices(count: usize, size: usize) -> impl Iterator<Item = Vec<usize>> {
    let mut next = (size <= count).then(|| (0..size).collect::<Vec<_>>());
    std::iter::from_fn(move || {
        let current = next.clone()?;
        let at = (0..size).rev().find(|&at| current[at] < count - size + at);
        next = at.map(|at| {
            let mut following = current.clone();
            following[at] += 1;
            for later in at + 1..size {
                following[later] = following[later - 1] + 1;
            }
            following
        });
        Some(current)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_choice_once() {
        let all: Vec<_> = choices(4, 2).collect();
        assert_eq!(all.len(), 6);
        assert_eq!((&all[0], &all[5]), (&vec![0, 1], &vec![2, 3]));
        assert_eq!(choices(3, 0).count(), 1);
        assert_eq!(choices(2, 3).count(), 0);
    }
}
