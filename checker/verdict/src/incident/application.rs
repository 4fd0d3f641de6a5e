//! The story of an incident of the user's application. One crash affects every input partition, so
//! such an incident spans partitions.

use checker_analysis::Kind;
use checker_history::History;

use super::Sources;
use super::draft::{Draft, What, plural};
use super::groups::{Group, Member};
use super::scope::Scope;
use crate::blame::{Blame, Grounds};
use crate::phrase::phrase;

/// The most findings that get a step of their own.
const STEPS_MAX: usize = 6;

pub(super) fn tell(sources: &Sources, group: &Group) -> Draft {
    let (lead, (_, to)) = (group.lead(), group.span());
    let count: usize = group
        .members
        .iter()
        .filter_map(|member| {
            let is_of_one_key = member.finding.record_key.is_some();
            member.finding.count.or(is_of_one_key.then_some(1))
        })
        .sum();
    let records = plural(count as u64, "record", "records");
    let observed = lead.finding.message.as_deref();
    let blame = Grounds::of(lead.kind, lead.to.time, sources.facts, sources.findings).blame();
    let is_of_keys = lead.finding.record_key.is_some();
    let what = match lead.kind {
        _ if is_of_keys || blame != Blame::Application => phrase(lead.kind, count as u64),
        Kind::MissingOutput => format!("the application lost {records}"),
        Kind::DuplicateOutput => format!("the application duplicated {records}"),
        Kind::ReorderedOutput => format!("the application reordered {records}"),
        Kind::UnexpectedOutput => format!("the application wrote {records} for no input"),
        _ => observed.map_or(
            format!("the application left {records} unprocessed"),
            str::to_owned,
        ),
    };
    let told = group.members.iter().take(STEPS_MAX);
    let mut steps = Vec::from_iter(told.map(|it| (it.to, says(sources.facts.history, it))));
    if let more @ 1.. = group.members.len().saturating_sub(STEPS_MAX) {
        let others = match is_of_keys {
            true => plural(more as u64, "more key", "more keys"),
            false => plural(more as u64, "more range of inputs", "more ranges of inputs"),
        };
        steps.push((to, format!("The same happened to {others}.")));
    }
    Draft {
        what: What::Worded(vec![what, lead.kind.definition().title.to_lowercase()]),
        count: count as u64,
        steps,
        scope: Scope {
            // A fault after the first finding cannot be what they have in common.
            from: lead.from,
            to: lead.to,
            change: None,
            brokers: Vec::new(),
            lingers: matches!(
                lead.kind,
                Kind::ApplicationFailed | Kind::ApplicationStalled
            ),
            spans_restart: false,
            follows_restart: false,
        },
        offsets: None,
        writer: None,
        rewrite: None,
    }
}

/// A finding in words, with `partition 2` for the generated name of an input partition.
fn says(history: &History, member: &Member) -> String {
    let text = member.sentence();
    let key = member.finding.key.map(|key| history.keys().name(key));
    match key.and_then(|it| Some((it, it.rsplit_once('-')?.1))) {
        Some((key, number)) => text.replace(key, &format!("partition {number}")),
        None => text,
    }
}
