//! The story of an incident in which no record was lost or replaced.

use checker_analysis::timeline::Change;
use checker_analysis::{End, Role};
use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::definition::Tag;
use checker_base::text::{clip, moment};
use checker_history::{History, Moment, OpId, Outcome};

use super::draft::{Draft, What, partition, plural};
use super::groups::{Group, Member};
use super::records::Sightings;
use super::scope::Scope;
use super::{Sources, actors, effects};
use crate::phrase::{grouped, phrase};

/// The most types of finding that get a step of their own.
const TYPES_MAX: usize = 3;

pub(super) fn tell(sources: &Sources, group: &Group, sightings: &Sightings) -> Draft {
    let (lead, leaders) = (group.lead(), sources.leaders(group.key));
    let (history, writer) = (sources.facts.history, writer(sources, group, sightings));
    // A transaction hangs from its end on, however late that shows.
    let hanging = writer
        .map(|it| history.op(it))
        .filter(|it| lead.kind == Kind::HangingTransaction && it.outcome != Outcome::Open);
    let second_copy = second_copy(lead);
    let late_copy = second_copy.and_then(|offset| commit_after_send(history, group, offset));
    let own = late_copy.or(gave_up(lead).map(|it| (it, it)));
    let own = own.unwrap_or((lead.from, lead.to));
    let (from, to) = hanging.map_or(own, |it| (it.invoked, it.completed));
    // A group's state is with its coordinator, whoever leads the partition.
    let is_of_log = lead.finding.group.is_none() && lead.kind != Kind::HangingTransaction;
    let leader = leaders.at(to.seq).filter(|_| is_of_log);
    let change = leader
        .filter(|_| leaders.is_replicated(history))
        .and_then(|new| {
            // An isolated leader may go on responding after its successor has been elected.
            let old = leaders.before(&new)?;
            (from.seq < new.first.seq.max(old.last.seq)).then_some(Change { old, new })
        });
    let mut steps = Vec::from_iter(change.map(|it| (it.new.first, it.sentence() + ".")));
    steps.extend(writer.and_then(|it| actors::transaction(history, history.op(it))));
    steps.extend(actors::commits(history, group));
    let (count, is_exact) = count(sources, group, lead.kind);
    let at_least = if is_exact { "" } else { "at least " };
    let last = group.of_kind(lead.kind).last().map_or(lead.to, |it| it.to);
    let mut first = match (lead.kind, hanging) {
        (Kind::ZombieCommit, _) => format!(
            "Group {} accepted that commit of a replaced member.",
            clip(lead.finding.group.as_deref().unwrap_or_default(), 80)
        ),
        (_, Some(op)) => format!(
            "{} Transaction {} wrote that offset.",
            says(sources, group, lead),
            op.index
        ),
        _ => says(sources, group, lead),
    };
    if count > 1 && last.time > lead.to.time {
        let more = plural(count - 1, "more finding", "more findings");
        first += &format!(
            " There followed {at_least}{more} of this type, until {}.",
            moment(last.time)
        );
    }
    steps.push((late_copy.map_or(shown(sources, lead), |(_, to)| to), first));
    let mut told = BTreeSet::from([lead.kind]);
    for member in group
        .members
        .iter()
        .filter(|it| !effects::explains(lead.kind, it, true) && it.number.is_some())
    {
        if told.len() < TYPES_MAX && told.insert(member.kind) {
            steps.push((shown(sources, member), says(sources, group, member)));
        }
    }
    let named = lead
        .finding
        .broker
        .or(lead.finding.asked)
        .or(lead.finding.served_by);
    let involved = change.iter().flat_map(|it| [it.old.broker, it.new.broker]);
    let leader = leader.map(|it| it.broker);
    let mut brokers = Vec::from_iter(involved.chain(named.or(leader)));
    brokers.dedup();
    let restarted = |by: Moment| {
        by.seq < history.events
            && sources
                .timeline
                .final_restart
                .is_some_and(|it| it.seq < by.seq)
    };
    let lingers = group.key.is_none() || lead.kind.is(Tag::Liveness);
    Draft {
        what: What::Findings { is_exact },
        count,
        steps,
        scope: Scope {
            from,
            to,
            change,
            brokers,
            lingers: lingers && hanging.is_none(),
            spans_restart: restarted(lead.to),
            follows_restart: restarted(to),
        },
        offsets: second_copy.map(|it| (it, it)).or(lead.offsets),
        writer,
        rewrite: None,
    }
}

/// The offset of a duplicate. Nothing was wrong with the first copy.
fn second_copy(lead: &Member) -> Option<i64> {
    let offset = lead.finding.offsets.as_ref()?.get(1).copied();
    offset.filter(|_| lead.kind == Kind::Duplicate)
}

/// The samples between which the high watermark passed an offset, if that was after the send of the
/// leading finding had ended.
fn commit_after_send(history: &History, group: &Group, offset: i64) -> Option<(Moment, Moment)> {
    let samples = history
        .samples
        .iter()
        .filter(|it| Some(it.key) == group.key);
    let mut before = None;
    for sample in samples {
        let at = history.op(sample.op).completed;
        match sample.high_watermark {
            Some(watermark) if watermark > offset => {
                let before = before.filter(|it: &Moment| it.seq > group.lead().to.seq);
                return before.map(|before| (before, at));
            }
            Some(_) => before = Some(at),
            None => {}
        }
    }
    None
}

/// The send or transaction that the leading finding is about.
fn writer(sources: &Sources, group: &Group, sightings: &Sightings) -> Option<OpId> {
    let (lead, history) = (group.lead(), sources.facts.history);
    let named = || lead.ops.iter().copied();
    let of_message = || sources.facts.key(group.key?).messages[lead.message? as usize].writer();
    match lead.kind {
        Kind::HangingTransaction => sightings.sender(group),
        kind if matches!(kind, Kind::WronglyFenced | Kind::FatalError)
            || lead.finding.group.is_some() =>
        {
            let transactions = named().filter(|it| history.op(*it).transactional);
            transactions.min_by_key(|it| history.op(*it).outcome == Outcome::Ok)
        }
        _ => lead.finding.named(Role::Writer).pop().or_else(of_message),
    }
}

/// When a finding showed. A record may be read before its transaction ends.
fn shown(sources: &Sources, member: &Member) -> Moment {
    let reader = member
        .finding
        .named(Role::Reader)
        .pop()
        .filter(|_| member.kind == Kind::G1a);
    let reader = reader.map(|op| sources.facts.history.op(op));
    reader.map_or(gave_up(member).unwrap_or(member.to), |it| it.completed)
}

/// When an incomplete read ended. Nothing was wrong yet when its message was first polled.
fn gave_up(member: &Member) -> Option<Moment> {
    member.shown.filter(|_| member.kind == Kind::IncompleteRead)
}

/// How many findings of this type the incident has, and whether that is all: the verdict does not
/// say on which partitions those are that it does not list.
fn count(sources: &Sources, group: &Group, kind: Kind) -> (u64, bool) {
    let own = group.of_kind(kind).count() as u64;
    match sources.findings.get(kind) {
        Some(all) if group.key.is_none() && all.listed.len() as u64 == own => (all.total, true),
        Some(all) => (own, all.total == all.listed.len() as u64),
        None => (own, true),
    }
}

/// The headline's wordings, the best first.
pub(super) fn what(
    lead: &Member,
    (is_exact, count): (bool, u64),
    name: Option<&str>,
) -> Vec<String> {
    let at_least = if is_exact { "" } else { "at least " };
    let were = if count == 1 { "was" } else { "were" };
    let messages = format!("{at_least}{}", plural(count, "message", "messages"));
    let (general, broker) = (phrase(lead.kind, count), lead.finding.broker);
    let times = [" time ", " times "].map(|it| format!("{}{it}", grouped(count)));
    let event = times.iter().find_map(|it| general.strip_prefix(it));
    let general = event.map_or(format!("{at_least}{general}"), str::to_owned);
    let specific = match (lead.kind, name, broker) {
        (Kind::WatermarkRegression, Some(name), _) => {
            Some(format!("the {} of {name} decreased", watermark_name(lead)))
        }
        (Kind::StaleWatermark, Some(name), _) => Some(format!(
            "the {} of {name} excluded acknowledged messages",
            watermark_name(lead)
        )),
        (Kind::VisibleAboveWatermark, Some(name), _) => Some(format!(
            "a consumer read above the high watermark of {name}"
        )),
        (Kind::HangingTransaction, Some(name), _) => Some(format!(
            "a hanging transaction blocked read_committed consumers of {name}"
        )),
        (Kind::ResurrectedKey, Some(name), _) => Some(format!(
            "{at_least}{} of {name} came back despite deletion",
            plural(count, "key", "keys")
        )),
        (Kind::G1a, ..) if lead.finding.aborted == Some(true) => Some(match count {
            1 => format!("{messages} of an aborted transaction was polled"),
            _ => format!("{messages} of aborted transactions were polled"),
        }),
        (Kind::UnwrittenRead, Some(name), _) if lead.finding.corrupt.is_some() => {
            Some(format!("{messages} of {name} {were} served changed"))
        }
        (Kind::NotRecovered, Some(name), _) => Some(format!("{name} did not recover in time")),
        (Kind::IncompleteRead, Some(name), _) => Some(format!("{name} could not be read again")),
        (Kind::FatalError, ..) => Some(format!(
            "a client got {} without a reason",
            clip(lead.finding.error.as_deref().unwrap_or_default(), 60)
        )),
        (Kind::WritesBlocked, ..) => Some("no write was acknowledged for too long".to_owned()),
        (Kind::NotWhole, ..) => Some("the cluster did not fully recover".to_owned()),
        (Kind::BrokerExit, _, Some(it)) => Some(format!("broker {it} exited by itself")),
        (Kind::BrokerUnavailable, _, Some(it)) => Some(format!("broker {it} did not come back")),
        (_, Some(name), _) => Some(format!("on {name}, {general}")),
        _ => None,
    };
    let title = lead.kind.definition().title.to_lowercase();
    specific.into_iter().chain([general, title]).collect()
}

fn says(sources: &Sources, group: &Group, member: &Member) -> String {
    let history = sources.facts.history;
    let text = watermark_says(member).unwrap_or_else(|| member.sentence());
    let short = group.key.and_then(|key| {
        let (full, short) = (history.keys().name(key), partition(history, key));
        // A key such as `x` or `1` also occurs inside other words.
        full.contains('-').then(|| text.replace(full, &short))
    });
    let text = short
        .unwrap_or(text)
        .replace("partition partition ", "partition ");
    clip(text.trim_end_matches('.'), 300) + "."
}

fn watermark_name(member: &Member) -> &'static str {
    match member.finding.field == Some(End::Lso) {
        true => "last stable offset",
        false => "high watermark",
    }
}

fn watermark_says(member: &Member) -> Option<String> {
    let finding = &member.finding;
    let [earlier, later] = finding.asked_in_turn.unwrap_or_default();
    // A regression names the brokers of both responses.
    let broker = finding.asked.or(later);
    let who = broker.map_or("A broker".to_owned(), |it| format!("Broker {it}"));
    let reported = format!("{who} reported the {}", watermark_name(member));
    Some(match member.kind {
        Kind::WatermarkRegression => {
            let (to, from) = (finding.to?, finding.from?);
            match earlier.filter(|it| Some(*it) != broker) {
                Some(other) => {
                    format!("{reported} {to}, after broker {other} had reported {from}.")
                }
                None => format!("{reported} {to}, down from {from}."),
            }
        }
        Kind::StaleWatermark => format!(
            "{reported} {}, although offset {} had been acknowledged.",
            finding.lso.or(finding.high_watermark)?,
            finding.offset?
        ),
        Kind::VisibleAboveWatermark => format!(
            "{reported} {}, although a consumer had polled offset {}.",
            finding.high_watermark?, finding.offset?
        ),
        _ => return None,
    })
}

fn first_watermark(group: &Group) -> Option<&Member> {
    group.members.iter().find(|it| watermark_says(it).is_some())
}

/// The first response whose high watermark was too low.
pub(super) fn watermark_step(group: &Group) -> Option<(Moment, String)> {
    let first = first_watermark(group)?;
    Some((first.to, watermark_says(first)?))
}
