//! Decides which findings form one incident.
//!
//! Findings on one partition belong together if they concern overlapping or adjacent offsets. Of
//! the resulting groups, those that began under one leader are joined if they are of one family or
//! overlap in time. Findings without a partition are grouped by broker, or else by type, and wrong
//! errors by their code, API and transactional id. Those of a user's application are grouped by
//! type and fault.

use checker_analysis::Role;
use checker_analysis::anomalies::sentence;
use checker_analysis::timeline::Fault;
use checker_analysis::timeline::Leaders;
use std::collections::BTreeMap;
use std::rc::Rc;

use checker_analysis::definition::Tag;
use checker_analysis::facts::{Facts, NONE};
use checker_analysis::{Finding, Kind};
use checker_history::{Function, History, KeyId, Moment, Op, OpId};

use super::Sources;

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
    pub finding: Rc<Finding>,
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
    /// The finding in its anomaly's own words.
    pub fn sentence(&self) -> String {
        sentence(self.kind.name(), &self.finding.details().into())
    }

    pub(crate) fn is_wrong_error(&self) -> bool {
        matches!(self.kind, Kind::FatalError | Kind::WronglyFenced)
    }

    /// The API that returned the finding's error, if only one can have.
    pub(crate) fn failed_api(&self) -> Option<&str> {
        match self.finding.apis.as_deref()? {
            [only] => Some(only),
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
    let mut groups = by_fault(of_application, &sources.timeline.faults);
    for (key, members) in by_key {
        groups.extend(match key {
            Some(_) => joined(by_offsets(key, members), sources.leaders(key)),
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
        let broker = member.finding.broker;
        let broker = broker.filter(|_| member.kind.is(Tag::Liveness));
        let code = member.finding.error.clone();
        let code = code.filter(|_| member.kind == Kind::FatalError);
        let api = member.failed_api().map(str::to_owned);
        let id = member.finding.transactional_id.clone();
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
        numbered.map(move |(number, finding)| (kind, number, finding))
    });
    let mut members = Vec::new();
    for (kind, number, finding) in listed {
        let key = finding
            .key
            .or_else(|| key_of_observation(facts.history, kind, finding));
        let message = key.and_then(|key| message_of(facts, key, finding));
        let ids = finding.operations();
        let named = ids.iter().map(|it| facts.history.op(*it));
        let shown = named.map(|it| it.completed).max_by_key(|it| it.seq);
        // These come long after the event that they reveal.
        let is_timely = |op: &&Op| {
            Family::of(kind) != Family::Rewrite
                && !matches!(op.function, Function::Drain | Function::Audit)
        };
        // A key's return has its cause when the key is deleted, however late it shows.
        let showing = finding.named(Role::Ops);
        let causes = match kind {
            Kind::ResurrectedKey => &showing[..showing.len().min(1)],
            // An application may get to an input long after it was sent.
            _ if kind.is_of_application() && key.is_some() => &showing[..showing.len().min(2)],
            _ => &ids,
        };
        let causes = ids
            .iter()
            .filter(|op| causes.contains(op))
            .map(|op| facts.history.op(*op));
        let named = causes.filter(is_timely).collect();
        let mut member = member(
            facts,
            (kind, Rc::new(finding.clone())),
            key.zip(message),
            named,
        );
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
    let blank = Rc::new(Finding::default());
    lost.map(|it| {
        (
            Some(it.0),
            member(facts, (kind, blank.clone()), Some(it), Vec::new()),
        )
    })
    .collect()
}

fn member<'h>(
    facts: &Facts<'h>,
    (kind, finding): (Kind, Rc<Finding>),
    message: Option<(KeyId, u32)>,
    mut ops: Vec<&'h Op>,
) -> Member {
    let mut offset = None;
    if let Some((key, number)) = message {
        let key = facts.key(key);
        let message = &key.messages[number as usize];
        offset = key.first_offset(message);
        let origin = message.writer().or(message.first_reader());
        ops.extend(
            origin
                .filter(|_| ops.is_empty())
                .map(|op| facts.history.op(op)),
        );
    }
    let own_time = finding.healed.or(finding.time);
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
        offsets: offsets(kind, &finding, offset),
        from: moments.clone().min_by_key(|it| it.seq).unwrap_or(end),
        to: moments.max_by_key(|it| it.seq).unwrap_or(end),
        finding,
    }
}

fn offsets(kind: Kind, finding: &Finding, of_message: Option<i64>) -> Option<(i64, i64)> {
    match kind {
        Kind::StaleWatermark | Kind::VisibleAboveWatermark => {
            let end = finding.lso.or(finding.high_watermark);
            end.zip(finding.offset)
        }
        Kind::ReadPastLso | Kind::SearchPastLso => finding.lso.zip(finding.offset),
        Kind::LogStartRegression => None,
        Kind::HangingTransaction => finding.lso.map(|it| (it, it)),
        Kind::WatermarkRegression => finding.to.zip(finding.from.map(|it| it.saturating_sub(1))),
        // A group's offsets say nothing about the records that are there.
        Kind::CommittedOffsetOverrun | Kind::ZombieCommit => None,
        _ => finding.offset.or(of_message).map(|it| (it, it)),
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
        let index = key.log.index_of(finding.offset?)?;
        key.log.order.get(index as usize).copied()
    };
    let value = finding.value.or(finding.skipped.first().copied());
    let number = value.and_then(|value| key.find(value));
    number.or_else(at_offset).filter(|number| *number != NONE)
}

/// These observations give their key or the number of their partition, or begin with the key.
fn key_of_observation(history: &History, kind: Kind, finding: &Finding) -> Option<KeyId> {
    if !matches!(kind, Kind::SequenceRefused | Kind::LateDelivery) {
        return None;
    }
    let keys = history.keys();
    if let Some(name) = &finding.partition_name {
        return keys.find(name);
    }
    if let Some(partition) = finding.partition {
        let suffix = format!("-{partition}");
        return keys.iter().find(|key| keys.name(*key).ends_with(&suffix));
    }
    let (name, _) = finding.message.as_ref()?.split_once(": ")?;
    keys.find(name)
}

/// The first event of the fault that interrupted an application between two of its outputs: the
/// first fault of the application itself, or else the first of any kind.
pub(super) fn interrupting(faults: &[Fault], (from, to): (Moment, Moment)) -> Option<u32> {
    let effective = faults.iter().filter(|fault| fault.took_effect());
    let between = effective.filter(|fault| fault.began.seq <= to.seq && fault.end() >= from.seq);
    let first = between.min_by_key(|fault| (!fault.is_of_application(), fault.began.seq))?;
    Some(first.began.seq)
}
