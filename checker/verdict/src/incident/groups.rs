//! Decides which findings form one incident.
//!
//! Findings on one partition belong together if they concern overlapping or adjacent offsets. Of
//! the resulting groups, those that began under one leader are joined if they are of one family or
//! overlap in time. Findings without a partition are grouped by broker, or else by type, and wrong
//! errors by their code, API and transactional id. Those of a user's application are grouped by
//! type and fault.

use std::collections::BTreeMap;

use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, NONE};
use checker_analysis::wording::points_at;
use checker_analysis::{Finding, Kind};
use checker_history::{Function, History, KeyId, Moment, Op, OpId};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use super::Sources;
use super::leaders::Leaders;
use crate::faults::{Fault, interrupting};

/// Losses under one leader that are further apart than this are separate incidents.
const APART_NS: i64 = 10_000_000_000;

/// Types of finding that tell the same story.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    /// Records were lost, or others took their offsets.
    Rewrite,
    /// A reported high watermark was too low.
    Watermark,
    Only(Kind),
}

impl Family {
    fn of(kind: Kind) -> Self {
        match kind {
            Kind::InconsistentOffsets => Self::Rewrite,
            _ if kind.is(Tag::Loss) => Self::Rewrite,
            Kind::StaleWatermark | Kind::WatermarkRegression | Kind::VisibleAboveWatermark => {
                Self::Watermark
            }
            _ => Self::Only(kind),
        }
    }
}

/// One finding, placed in its log and in time.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub kind: Kind,
    /// Its number among the findings of its type; `None` if the verdict does not list it.
    pub number: Option<usize>,
    pub details: Json,
    /// The number of the message that it concerns.
    pub message: Option<u32>,
    pub offsets: Option<(i64, i64)>,
    pub from: Moment,
    pub to: Moment,
    /// The operations that it names.
    pub ops: Vec<OpId>,
    /// When the last of them completed.
    pub shown: Option<Moment>,
    /// Whether a finding of another type explains it.
    pub is_effect: bool,
}

impl Member {
    pub fn field(&self, name: &str) -> Option<i64> {
        self.details.get(name)?.as_i64()
    }

    pub(crate) fn is_wrong_error(&self) -> bool {
        matches!(self.kind, Kind::FatalError | Kind::WronglyFenced)
    }

    /// The API that returned the finding's error, if only one can have.
    pub(crate) fn failed_api(&self) -> Option<&str> {
        match self.details["apis"].as_array()?.as_slice() {
            [only] => only.as_str(),
            _ => None,
        }
    }
}

/// The findings of one incident, in chronological order. There is at least one.
#[derive(Debug)]
pub(super) struct Group {
    pub key: Option<KeyId>,
    pub members: Vec<Member>,
}

impl Group {
    /// The first finding of the most severe type that no other explains.
    pub fn lead(&self) -> &Member {
        let rank = |member: &&Member| {
            let is_rewrite = Family::of(member.kind) == Family::Rewrite;
            // Of wrong high watermarks, the first says most.
            let is_watermark = Family::of(member.kind) == Family::Watermark;
            (
                member.is_effect,
                !is_rewrite,
                if is_watermark {
                    Kind::StaleWatermark
                } else {
                    member.kind
                },
            )
        };
        let lead = self.members.iter().min_by_key(rank);
        lead.unwrap_or(&self.members[0])
    }

    pub fn family(&self) -> Family {
        Family::of(self.lead().kind)
    }

    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(move |it| it.kind == kind)
    }

    pub fn span(&self) -> (Moment, Moment) {
        let first = self
            .members
            .iter()
            .map(|it| it.from)
            .min_by_key(|it| it.seq);
        let last = self.members.iter().map(|it| it.to).max_by_key(|it| it.seq);
        first.zip(last).unwrap_or((Moment::NEVER, Moment::NEVER))
    }
}

/// Groups the forbidden findings, the most severe group first.
pub(super) fn of(sources: &Sources, all: Vec<(Option<KeyId>, Member)>) -> Vec<Group> {
    let mut by_key: BTreeMap<Option<KeyId>, Vec<Member>> = BTreeMap::new();
    let mut of_application = Vec::new();
    for (key, member) in all {
        if member.kind.is_of_application() {
            of_application.push(member)
        } else {
            by_key.entry(key).or_default().push(member)
        }
    }
    let mut groups = by_fault(of_application, sources.faults);
    for (key, members) in by_key {
        groups.extend(match key {
            Some(_) => joined(by_offsets(key, members), &Leaders::of(sources, key)),
            None => by_subject(members),
        });
    }
    for group in &mut groups {
        group.members.sort_by_key(|it| it.to.seq);
    }
    groups.sort_by_cached_key(|group| {
        let lead = group.lead();
        let rank = match group.family() {
            Family::Rewrite if lead.kind.is(Tag::Loss) => 0,
            Family::Watermark => Kind::StaleWatermark.definition().rank,
            _ => lead.kind.definition().rank,
        };
        // An application's loss may show only after later ones.
        let at = if lead.kind.is_of_application() {
            lead.from
        } else {
            lead.to
        };
        (lead.is_effect, rank, at.seq)
    });
    groups
}

fn by_fault(members: Vec<Member>, faults: &[Fault]) -> Vec<Group> {
    let mut groups: BTreeMap<(Kind, Option<u32>), Vec<Member>> = BTreeMap::new();
    for member in members {
        let fault = interrupting(faults, (member.from, member.to));
        let fault = fault.filter(|_| !member.kind.is(Tag::Liveness));
        groups.entry((member.kind, fault)).or_default().push(member);
    }
    let group = |members| Group { key: None, members };
    groups.into_values().map(group).collect()
}

fn by_offsets(key: Option<KeyId>, mut members: Vec<Member>) -> Vec<Group> {
    members.sort_by_key(|it| it.offsets);
    let (mut groups, mut end) = (Vec::<Group>::new(), None::<i64>);
    for member in members {
        let both = member.offsets.zip(end);
        let touches = both.is_some_and(|((low, _), end)| low <= end.saturating_add(1));
        end = end.max(member.offsets.map(|(_, high)| high));
        match groups.last_mut() {
            Some(group) if touches => group.members.push(member),
            _ => groups.push(Group {
                key,
                members: vec![member],
            }),
        }
    }
    groups
}

fn joined(mut groups: Vec<Group>, leaders: &Leaders) -> Vec<Group> {
    struct Joined {
        group: Group,
        family: Family,
        term: Option<i64>,
        end: Moment,
    }
    groups.sort_by_cached_key(|it| it.span().0.seq);
    let mut all: Vec<Joined> = Vec::new();
    for group in groups {
        let (family, (from, to)) = (group.family(), group.span());
        let term = leaders.at(from.seq).map(|it| it.number);
        // A leader that has lost a producer's records rejects its next sequence number.
        let follows_loss = family == Family::Only(Kind::SequenceRefused);
        let home = all.iter_mut().rfind(|it| {
            // Other anomalies recur, but two losses that are far apart have two causes.
            let is_far =
                family == Family::Rewrite && from.time.saturating_sub(it.end.time) > APART_NS;
            it.term == term && (it.family == family && !is_far || from.seq <= it.end.seq)
                || follows_loss && it.family == Family::Rewrite
        });
        match home {
            Some(home) => {
                home.group.members.extend(group.members);
                home.family = home.family.min(family);
                home.end = std::cmp::max_by_key(home.end, to, |it| it.seq);
            }
            None => all.push(Joined {
                group,
                family,
                term,
                end: to,
            }),
        }
    }
    all.into_iter().map(|it| it.group).collect()
}

fn by_subject(members: Vec<Member>) -> Vec<Group> {
    let mut subjects: BTreeMap<_, Vec<Member>> = BTreeMap::new();
    for member in members {
        let broker = member.field("broker");
        let broker = broker.filter(|_| member.kind.is(Tag::Liveness));
        let code = member.details["error"].as_str().map(str::to_owned);
        let code = code.filter(|_| member.kind == Kind::FatalError);
        let api = member.failed_api().map(str::to_owned);
        let id = member.details["transactional-id"]
            .as_str()
            .map(str::to_owned);
        let id = id.filter(|_| member.is_wrong_error());
        let subject = broker.ok_or((member.kind, code, api, id));
        subjects.entry(subject).or_default().push(member);
    }
    let group = |members| Group { key: None, members };
    subjects.into_values().map(group).collect()
}

pub(super) fn members(sources: &Sources) -> Vec<(Option<KeyId>, Member)> {
    let (facts, findings) = (sources.facts, sources.findings);
    let listed = findings.forbidden().flat_map(|(kind, found)| {
        let numbered = (1..).zip(&found.listed);
        numbered.map(move |(number, it)| (kind, number, it, Json::Object(it.details.clone())))
    });
    let listed = Vec::from_iter(listed);
    let named = listed.iter().flat_map(|(.., details)| points_at(details));
    let mut ops: FxHashMap<i64, Option<OpId>> = named.map(|index| (index, None)).collect();
    for (id, op) in facts.history.iter() {
        ops.entry(op.index).and_modify(|slot| *slot = Some(id));
    }
    let mut members = Vec::new();
    for (kind, number, finding, details) in listed {
        let key = finding
            .key
            .or_else(|| key_of_observation(facts.history, kind, &details));
        let message = key.and_then(|key| message_of(facts, key, finding));
        let ids = Vec::from_iter(points_at(&details).into_iter().filter_map(|it| ops[&it]));
        let named = ids.iter().map(|it| facts.history.op(*it));
        let shown = named.clone().map(|it| it.completed).max_by_key(|it| it.seq);
        // These come long after the event that they reveal.
        let is_timely = |op: &&Op| {
            Family::of(kind) != Family::Rewrite
                && !matches!(op.function, Function::Drain | Function::Audit)
        };
        // A key's return has its cause when the key is deleted, however late it shows.
        let is_cause = |op: &&Op| match kind {
            Kind::ResurrectedKey => details["ops"][0] == op.index,
            // An application may get to an input long after it was sent.
            _ if kind.is_of_application() && key.is_some() => {
                details["ops"][0] == op.index || details["ops"][1] == op.index
            }
            _ => true,
        };
        let named = Vec::from_iter(named.filter(is_timely).filter(is_cause));
        let mut member = member(facts, (kind, details), key.zip(message), named);
        if kind == Kind::WatermarkRegression {
            member.message = key.and_then(|key| last_excluded(facts, key, &member));
        }
        (member.number, member.ops, member.shown) = (Some(number), ids, shown);
        members.push((key, member));
    }
    members.extend(unlisted_losses(sources));
    members
}

/// The verdict lists a bounded number of findings, but a story must count every lost message.
fn unlisted_losses(sources: &Sources) -> Vec<(Option<KeyId>, Member)> {
    let (facts, findings) = (sources.facts, sources.findings);
    let is_cut = findings
        .forbidden()
        .find(|(kind, found)| kind.is(Tag::Loss) && found.total > found.listed.len() as u64);
    let any_allowed = findings.allowed().any(|(kind, _)| kind.is(Tag::Loss));
    let Some((kind, _)) = is_cut.filter(|_| !any_allowed) else {
        return Vec::new();
    };
    let messages = facts.keys.iter().flat_map(|key| {
        let numbers = 0..key.messages.len() as u32;
        numbers.map(move |number| (key.key, number))
    });
    let lost = messages.filter(|(key, number)| sources.evidence.claims.holds(*key, *number));
    lost.map(|it| {
        (
            Some(it.0),
            member(facts, (kind, Json::Null), Some(it), Vec::new()),
        )
    })
    .collect()
}

fn member<'h>(
    facts: &Facts<'h>,
    (kind, details): (Kind, Json),
    message: Option<(KeyId, u32)>,
    mut ops: Vec<&'h Op>,
) -> Member {
    let mut offset = None;
    if let Some((key, number)) = message {
        let key = facts.key(key);
        let message = &key.messages[number as usize];
        let first = key.first(message);
        offset = (first != NONE).then(|| key.log.offsets.at(first));
        let origin = message.writer().or(message.first_reader());
        ops.extend(
            origin
                .filter(|_| ops.is_empty())
                .map(|op| facts.history.op(op)),
        );
    }
    let own_time = ["healed", "time"]
        .iter()
        .find_map(|it| details[it].as_i64());
    let end = Moment {
        seq: facts.history.events,
        time: own_time.unwrap_or(-1),
    };
    // An operation without an invocation, or without a completion, has only one known moment.
    let moments = ops.iter().flat_map(|op| [op.invoked, op.completed]);
    let moments = moments.filter(|it| (1..u32::MAX).contains(&it.seq));
    Member {
        kind,
        number: None,
        ops: Vec::new(),
        shown: None,
        is_effect: false,
        message: message.map(|(_, number)| number),
        offsets: offsets(kind, &details, offset),
        from: moments.clone().min_by_key(|it| it.seq).unwrap_or(end),
        to: moments.max_by_key(|it| it.seq).unwrap_or(end),
        details,
    }
}

fn offsets(kind: Kind, details: &Json, of_message: Option<i64>) -> Option<(i64, i64)> {
    let field = |name: &str| details[name].as_i64();
    match kind {
        Kind::StaleWatermark | Kind::VisibleAboveWatermark => {
            let end = field("lso").or(field("high-watermark"));
            end.zip(field("offset"))
        }
        Kind::ReadPastLso | Kind::SearchPastLso => field("lso").zip(field("offset")),
        Kind::LogStartRegression => None,
        Kind::HangingTransaction => field("lso").map(|it| (it, it)),
        Kind::WatermarkRegression => field("to").zip(field("from").map(|it| it.saturating_sub(1))),
        // A group's offsets say nothing about the records that are there.
        Kind::CommittedOffsetOverrun | Kind::ZombieCommit => None,
        _ => field("offset").or(of_message).map(|it| (it, it)),
    }
}

/// The last message that a high watermark covered before it decreased. One that was sent later has
/// only taken that offset.
fn last_excluded(facts: &Facts, key: KeyId, regression: &Member) -> Option<u32> {
    let (key, (low, high)) = (facts.key(key), regression.offsets?);
    let offset = key.log.offsets.before(high.saturating_add(1));
    let index = key.log.index_of(offset.filter(|it| *it >= low)?)?;
    let sent = facts.history.op(key.at_index(index).writer()?).invoked;
    let covered = facts.history.op(*regression.ops.first()?).completed;
    (sent.seq < covered.seq).then(|| key.log.order[index as usize])
}

fn message_of(facts: &Facts, key: KeyId, finding: &Finding) -> Option<u32> {
    let key = facts.key(key);
    let at_offset = || {
        let index = key.log.index_of(finding.details.get("offset")?.as_i64()?)?;
        key.log.order.get(index as usize).copied()
    };
    let skipped = || {
        facts
            .history
            .values()
            .find(finding.details.get("skipped")?.get(0)?)
    };
    let number = finding
        .value
        .or_else(skipped)
        .and_then(|value| key.find(value));
    number.or_else(at_offset).filter(|number| *number != NONE)
}

/// These observations give their key or the number of their partition, or begin with the key.
fn key_of_observation(history: &History, kind: Kind, details: &Json) -> Option<KeyId> {
    if !matches!(kind, Kind::SequenceRefused | Kind::LateDelivery) {
        return None;
    }
    let keys = history.keys();
    if let Some(name) = details["key"].as_str() {
        return keys.find(name);
    }
    if let Some(partition) = details["partition"].as_i64() {
        let suffix = format!("-{partition}");
        return keys.iter().find(|key| keys.name(*key).ends_with(&suffix));
    }
    let (name, _) = details["message"].as_str()?.split_once(": ")?;
    keys.find(name)
}
