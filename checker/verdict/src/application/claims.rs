//! Says what was compared about an application without a finding, and what could not be.

use checker_analysis::ProvenLosses;
use checker_analysis::comparisons::Comparisons;
use checker_analysis::facts::Facts;
use checker_base::text::{capitalised, plural, visible};
use checker_history::application::Aggregate;

use crate::phrase::{grouped, joined};

/// A sentence for each destination. The first has no capital letter, and the last no full stop.
/// `acknowledged` is the number of all acknowledged inputs.
pub(super) fn of(facts: &Facts, losses: &ProvenLosses, acknowledged: u64) -> String {
    let history = facts.history;
    let is_source = history.sent_by_source().is_some();
    let all = Comparisons::all(facts, losses);
    let mut sentences = Vec::new();
    for compared in &all {
        let claim = match compared.destination.aggregate {
            _ if compared.due == 0 => {
                "nothing was compared, because no input needed an output".to_owned()
            }
            Some(Aggregate::Latest) => of_latest_values(compared),
            Some(aggregate) => of_totals(compared, aggregate),
            None => of_outputs(compared, is_source, acknowledged),
        };
        let name = visible(&compared.destination.name(compared.position));
        sentences.push(match all.len() {
            1 => claim,
            _ => format!("for {name}, {claim}"),
        });
    }
    for sentence in sentences.iter_mut().skip(1) {
        *sentence = capitalised(sentence);
    }
    sentences.join(". ")
}

fn of_latest_values(compared: &Comparisons) -> String {
    let claim = format!(
        "each key's final value is that of its latest input ({}, {})",
        plural(compared.keys, "key", "keys"),
        plural(compared.due, "input", "inputs"),
    );
    match compared.faults_overwritten {
        0 => claim,
        // The run is vacuous, and its criterion says why.
        faults if faults == compared.faults_with_inputs => claim,
        faults => format!(
            "{claim}; that covers only {} of {} faults, because later inputs overwrote every key \
             that was written during the others",
            compared.faults_with_inputs - faults,
            compared.faults_with_inputs
        ),
    }
}

fn of_totals(compared: &Comparisons, aggregate: Aggregate) -> String {
    let relation = match compared.destination.is_exactly_once() {
        true => "equals",
        false => "includes",
    };
    let mut claim = format!(
        "each key's final value {relation} the {} of its inputs ({}, {}",
        aggregate.name(),
        plural(compared.keys, "key", "keys"),
        plural(compared.due, "input", "inputs"),
    );
    if compared.in_doubt > 0 {
        claim += &format!(
            ", and {} more that may not have been stored exactly once",
            grouped(compared.in_doubt)
        );
    }
    claim + ")"
}

fn of_outputs(compared: &Comparisons, is_source: bool, acknowledged: u64) -> String {
    let destination = &compared.destination;
    let due = grouped(compared.due);
    let mut claim = match is_source {
        true => format!("each of the {due} records that the application lists as sent arrived"),
        false => format!("the application processed each of its {due} inputs"),
    };
    claim += match destination.is_exactly_once() {
        true => " exactly once",
        false => " at least once",
    };
    let asks_for_order = destination.in_order == Some(true);
    let pairs: u64 = compared.ordered.values().sum();
    if asks_for_order && pairs > 0 {
        claim += &format!(", in order ({} compared)", plural(pairs, "pair", "pairs"));
    }
    if destination.partitioned_by_key && compared.keys > 0 {
        let keys = plural(compared.keys, "key", "keys");
        claim += &format!(", with each key in one partition ({keys} compared)");
    }
    if let others @ 1.. = acknowledged.saturating_sub(compared.due) {
        claim += &format!(", and {} more needed no output", grouped(others));
    }

    let mut clauses = vec![claim];
    clauses.extend(outputs_by_topic(compared));
    clauses.extend(unchecked_order(compared).filter(|_| asks_for_order));
    clauses.extend(unchecked_keys(compared).filter(|_| destination.partitioned_by_key));
    clauses.join("; ")
}

fn unchecked_keys(compared: &Comparisons) -> Option<String> {
    const WHAT: &str = "the partitions of keys were not checked";
    const WHY: &str = "no key had two outputs";
    if compared.keys == 0 {
        return Some(format!("{WHAT}, because {WHY}"));
    }
    let listed = other_topics(compared, |topic| compared.keyed_topics.contains(topic))?;
    Some(format!("{WHAT} in {listed}, where {WHY}"))
}

/// Lists the topics that have outputs and were not checked, if there are any.
fn other_topics(compared: &Comparisons, was_checked: impl Fn(&str) -> bool) -> Option<String> {
    let unchecked = compared.outputs.keys().filter(|topic| !was_checked(topic));
    let unchecked = Vec::from_iter(unchecked.map(|topic| visible(topic)));
    (!unchecked.is_empty()).then(|| joined(&unchecked))
}

/// Counts each topic of a list, since any of them may have stayed empty.
fn outputs_by_topic(compared: &Comparisons) -> Option<String> {
    let mut counts = compared.outputs.clone();
    for topic in &compared.destination.topics {
        counts.entry(topic.clone()).or_default();
    }
    let parts = Vec::from_iter(counts.iter().map(|(topic, count)| match count {
        0 => format!("none in {}", visible(topic)),
        _ => format!("{} in {}", grouped(*count), visible(topic)),
    }));
    let listed = joined(&parts);
    (parts.len() > 1)
        .then(|| format!("an output in any one topic was enough, and there were {listed}"))
}

fn unchecked_order(compared: &Comparisons) -> Option<String> {
    const WHY: &str = "no two inputs of a partition had their only outputs in one partition";
    if compared.ordered.is_empty() {
        return Some(format!("order was not checked, because {WHY}"));
    }
    let listed = other_topics(compared, |topic| compared.ordered.contains_key(topic))?;
    Some(format!("order was not checked in {listed}, where {WHY}"))
}
