//! The story of an incident in which no record was lost or replaced.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::anomalies::sentence;
use checker_analysis::definition::Tag;
use checker_base::text::{clip, in_words, moment};
use checker_history::Moment;

use super::Sources;
use super::draft::{Draft, partition, plural};
use super::faults::{Scope, restart};
use super::groups::{Family, Group, Member};
use super::leaders::{Change, Leaders};
use crate::phrase::{grouped, phrase};

/// The most types of finding that get a step of their own.
const TYPES_MAX: usize = 3;

const LATE_END_TXN: &str = "A late EndTxn request ended the producer's next transaction, which the \
                            broker cannot tell apart before KIP-890 (KAFKA-17754).";

pub(super) fn tell(sources: &Sources, group: &Group) -> Draft {
    let (lead, leaders) = (group.lead(), Leaders::of(sources, group.key));
    let is_watermark = group.family() == Family::Watermark;
    let lead = if is_watermark {
        first_watermark(group).unwrap_or(lead)
    } else {
        lead
    };
    let name = group.key.map(|key| partition(sources.facts.history, key));
    let change = leaders.at(lead.to.seq).and_then(|new| {
        let old = leaders
            .before(&new)
            .filter(|_| lead.from.seq < new.first.seq)?;
        Some(Change { old, new })
    });
    let mut steps = Vec::from_iter(change.map(|it| (it.new.first, it.sentence() + ".")));
    let (count, is_exact) = count(sources, group, lead.kind);
    let at_least = if is_exact { "" } else { "at least " };
    let last = group.of_kind(lead.kind).last().map_or(lead.to, |it| it.to);
    let mut first = says(sources, group, lead);
    if count > 1 && last.time > lead.to.time {
        let times = plural(count - 1, "more time", "more times");
        first += &format!(
            " This was seen {at_least}{times}, until {}.",
            moment(last.time)
        );
    }
    steps.push((lead.to, first));
    let mut told = BTreeSet::from([lead.kind]);
    for member in &group.members {
        if told.len() < TYPES_MAX && told.insert(member.kind) {
            steps.push((member.to, says(sources, group, member)));
        }
    }
    let named = ["broker", "asked", "served-by"]
        .into_iter()
        .find_map(|it| lead.field(it));
    let involved = change.iter().flat_map(|it| [it.old.broker, it.new.broker]);
    let leader = leaders.at(lead.to.seq).map(|it| it.broker);
    let mut brokers = Vec::from_iter(involved.chain(named.or(leader)));
    brokers.dedup();
    let cause = match is_watermark {
        true => watermark_cause(group, change),
        false => lead.kind.definition().cause.to_owned(),
    };
    let is_dated = lead.to.seq < sources.facts.history.events;
    let follows_restart = is_dated && restart(sources).is_some_and(|it| it.seq < lead.to.seq);
    // A profile that excuses late requests forbids only what they do not explain.
    let version = sources.facts.history.config.get("transaction-version");
    let can_be_late_end_txn = matches!(lead.kind, Kind::G1a | Kind::TornTransaction)
        && !sources.facts.excuses_aborts
        && version.and_then(serde_json::Value::as_u64) < Some(2);
    Draft {
        what: what(lead, (at_least, count), name.as_deref()),
        steps,
        scope: Scope {
            from: lead.from,
            to: lead.to,
            change,
            brokers,
            lingers: group.key.is_none() || lead.kind.is(Tag::Liveness),
            follows_restart,
        },
        offsets: lead.offsets,
        cause: Box::new(move |suspects| {
            let hit_end_txn = suspects
                .iter()
                .any(|it| it.api().as_deref() == Some("EndTxn"));
            match can_be_late_end_txn && hit_end_txn {
                true => LATE_END_TXN.to_owned(),
                false => cause,
            }
        }),
    }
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

fn what(lead: &Member, (at_least, count): (&str, u64), name: Option<&str>) -> Vec<String> {
    let (general, broker) = (phrase(lead.kind, count), lead.field("broker"));
    let times = [" time ", " times "].map(|it| format!("{}{it}", grouped(count)));
    let event = times.iter().find_map(|it| general.strip_prefix(it));
    let general = event.map_or(format!("{at_least}{general}"), str::to_owned);
    let specific = match (lead.kind, name, broker) {
        (Kind::WatermarkRegression, Some(name), _) => {
            Some(format!("the {} of {name} decreased", watermark_name(lead)))
        }
        (Kind::StaleWatermark, Some(name), _) => Some(format!(
            "the high watermark of {name} excluded acknowledged messages"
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
    let cycle = member.details["cycle"].as_array().map(|cycle| {
        let operations = Vec::from_iter(cycle.iter().skip(1).map(in_words)).join(", ");
        format!("Operations {operations} depend on each other in a cycle")
    });
    let text = watermark_says(member).or(cycle);
    let text = text.unwrap_or_else(|| sentence(member.kind.name(), &member.details));
    let history = sources.facts.history;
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
    match member.details["field"] == "lso" {
        true => "last stable offset",
        false => "high watermark",
    }
}

fn watermark_says(member: &Member) -> Option<String> {
    let field = |name| member.field(name);
    // A regression names the brokers of both responses.
    let broker = field("asked").or(member.details["asked"][1].as_i64());
    let who = broker.map_or("A broker".to_owned(), |it| format!("Broker {it}"));
    let reported = format!("{who} reported the {}", watermark_name(member));
    Some(match member.kind {
        Kind::WatermarkRegression => {
            let (to, from) = (field("to")?, field("from")?);
            match member.details["asked"][0]
                .as_i64()
                .filter(|it| Some(*it) != broker)
            {
                Some(other) => {
                    format!("{reported} {to}, after broker {other} had reported {from}.")
                }
                None => format!("{reported} {to}, down from {from}."),
            }
        }
        Kind::StaleWatermark => format!(
            "{reported} {}, although offset {} had been acknowledged.",
            field("high-watermark")?,
            field("offset")?
        ),
        Kind::VisibleAboveWatermark => format!(
            "{reported} {}, although a consumer had polled offset {}.",
            field("high-watermark")?,
            field("offset")?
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

fn watermark_cause(group: &Group, change: Option<Change>) -> String {
    let is_acknowledged = group.of_kind(Kind::StaleWatermark).next().is_some();
    let Some(Change { old, new }) = change else {
        return "The broker acknowledges or serves records before its high watermark covers them, \
                or ListOffsets returns a copy of the high watermark that is updated too late."
            .to_owned();
    };
    let (old, new) = (old.broker, new.broker);
    let early = format!("Broker {new} responded before its high watermark had caught up (KIP-207)");
    match is_acknowledged {
        true => early + ".",
        false => format!("{early}, or broker {old} had exposed records before the ISR had them."),
    }
}
