//! The incidents: the first under the headline, and the others below it.

use checker_base::text::{capitalised, clip, moment};
use checker_draw::svg;
use checker_history::Op;
use checker_verdict::Replica;
use checker_verdict::{Incident, Step};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

use super::attention::Attention;
use crate::chart::incident::STEPS_MAX;
use crate::facts::Facts;
use crate::{chart, digest};

pub(super) struct IncidentView {
    pub id: String,
    pub headline: String,
    /// The answers to a reader's first questions, as labelled sentences.
    pub brief: Vec<(&'static str, String)>,
    /// The headings of the table of replicas, after that of the brokers.
    pub replica_columns: Vec<String>,
    pub replicas: Vec<(i64, Vec<String>)>,
    /// What the followers' fetches showed.
    pub fetches: String,
    /// The time of each step, and its sentence.
    pub steps: Vec<(String, String)>,
    /// Labelled sentences.
    pub cause: Vec<(&'static str, String)>,
    /// The time of each line that is quoted from a log, and its text.
    pub log_lines: Vec<(String, String)>,
    /// SVG; empty if the history has no times.
    pub picture: String,
    pub heading_of_log_lines: String,
    /// The sequence diagram of its requests, as SVG; empty if it has none.
    pub diagram: String,
    /// The time of each of those requests, and its sentence.
    pub requests: Vec<(String, String)>,
    /// The id and the title of each card that has some of its evidence.
    pub evidence: Vec<(String, String)>,
}

pub(super) fn incidents(facts: &Facts<'_>, attention: &Attention) -> Vec<IncidentView> {
    let mut slugs = super::Slugs::default();
    let view = |(at, incident): (usize, &Incident)| {
        let fingerprint = incident.fingerprint.as_ref().map(ToString::to_string);
        let timed = |step: &Step| {
            let time = step.time.map(moment).unwrap_or_default();
            (time, clip(&step.says, 800))
        };
        let steps = incident.story.iter().take(STEPS_MAX).map(timed);
        let scene =
            chart::incident::picture(incident, facts.history, &facts.timeline, &facts.faults);
        let picture = scene.map(|scene| svg::draw(&scene, &format!("c-incident-{at}")));

        let diagram = chart::requests::picture(incident, &facts.faults);
        let diagram = diagram.map(|scene| svg::draw(&scene, &format!("c-requests-{at}")));
        let requests = incident.requests.iter().take(STEPS_MAX);
        let requests = requests.map(|request| (moment(request.time), request.sentence()));
        let cards = attention
            .cards
            .iter()
            .filter(|card| incident.has(&card.name));
        let (replica_columns, replicas) = replica_table(incident);
        // These have their own places.
        let is_shown = |text: &String| {
            let in_table = !replicas.is_empty() && *text == incident.replicas;
            in_table
                || [
                    &incident.fetches,
                    &incident.likely_cause,
                    &incident.undecided,
                ]
                .contains(&text)
        };
        let mut cause = incident.cause();
        cause.retain(|(_, text)| !is_shown(text));
        IncidentView {
            id: slugs.unique(super::BUG, &fingerprint.unwrap_or_default()),
            headline: capitalised(&clip(&incident.headline, 300)),
            brief: brief(facts, incident),
            replica_columns,
            replicas,
            fetches: clip(&incident.fetches, 2_000),
            steps: steps.collect(),
            cause: cause
                .iter()
                .map(|(label, text)| (*label, clip(text, 900)))
                .collect(),
            log_lines: incident
                .log_lines
                .iter()
                .take(STEPS_MAX * 2)
                .map(timed)
                .collect(),
            heading_of_log_lines: incident.heading_of_log_lines().replace('\'', "’"),
            diagram: diagram.unwrap_or_default(),
            requests: requests.collect(),
            picture: picture.unwrap_or_default(),
            evidence: Vec::from_iter(cards.map(|card| (card.id.clone(), card.title.clone()))),
        }
    };
    let all = facts.verdict.iter().flat_map(|verdict| &verdict.incidents);
    all.take(Incident::MAX).enumerate().map(view).collect()
}

fn brief(facts: &Facts<'_>, incident: &Incident) -> Vec<(&'static str, String)> {
    let mut place = Vec::new();
    place.extend(incident.key.as_ref().map(|key| format!("partition {key}")));
    place.extend(incident.offsets.map(|(first, last)| match first == last {
        true => format!("offset {first}"),
        false => format!("offsets {first} to {last}"),
    }));
    let times = incident.from.zip(incident.to);
    place.extend(times.map(|(from, to)| match moment(from) == moment(to) {
        true => format!("at {}", moment(to)),
        false => chart::span(from, to),
    }));
    if !incident.other_keys.is_empty() {
        place.push(format!("and {} too", incident.other_keys.join(", ")));
    }
    let outcome = incident
        .story
        .iter()
        .filter(|step| step.time.is_none() && times.is_some());
    let outcome: Vec<&str> = outcome.map(|step| step.says.as_str()).collect();
    let prime = incident.prime_fault.and_then(|at| facts.faults.get(at));
    let fault = match prime {
        Some(fault) => fault.sentence(),
        None if facts.faults.is_empty() => "None was injected.".to_owned(),
        None => {
            "No single fault stands out. The steps below have what happened meanwhile.".to_owned()
        }
    };
    let mut brief = vec![
        ("What", outcome.join(" ")),
        ("Where", place.join(", ")),
        ("Fault", fault),
        ("Likely cause", incident.likely_cause.clone()),
        ("Cause not shown", incident.undecided.clone()),
    ];
    brief.retain(|(_, text)| !text.is_empty());
    brief
        .iter()
        .map(|(label, text)| (*label, capitalised(&clip(text, 900))))
        .collect()
}

fn replica_table(incident: &Incident) -> (Vec<String>, Vec<(i64, Vec<String>)>) {
    let own = incident.offsets.map(|(first, _)| first);
    let earlier = incident
        .first_difference
        .filter(|first| Some(*first) != own);
    let note = |offset| {
        if Some(offset) == incident.first_difference {
            ", the first that differs"
        } else {
            ""
        }
    };
    let offsets = own.into_iter().chain(earlier);
    let columns = offsets.map(|offset| format!("At offset {offset}{}", note(offset)));
    let row = |replica: &Replica| {
        let at_earlier = replica
            .at_first_difference
            .iter()
            .filter(|_| earlier.is_some());
        let cells = replica
            .at_incident
            .iter()
            .chain(at_earlier)
            .chain([&replica.last_record]);
        (replica.broker, cells.map(|cell| clip(cell, 200)).collect())
    };
    let columns = columns.chain(["Last record".to_owned()]).collect();
    (columns, incident.replica_logs.iter().map(row).collect())
}

/// The processes that each sender of a quoted request stands for, as far as its transactional id
/// or its producer id tells. A history does not have the names of clients.
pub(super) fn senders(facts: &Facts<'_>) -> BTreeMap<String, BTreeSet<String>> {
    let history = facts.history;
    let incidents = facts.verdict.iter().flat_map(|verdict| &verdict.incidents);
    let mut senders = BTreeMap::<_, BTreeSet<_>>::new();
    for request in incidents.flat_map(|incident| &incident.requests) {
        let is_own = |op: &&Op| {
            history.detail(op).is_some_and(|detail| {
                let has_same_id = detail.transactional_id.is_some()
                    && detail.transactional_id == request.transactional_id;
                let producer = detail.producer.map(|(id, _)| id);
                has_same_id || producer.is_some() && producer == request.request.producer_id
            })
        };
        let own = history.ops().iter().filter(is_own);
        senders
            .entry(request.sender())
            .or_default()
            .extend(own.map(|op| history.client_name(op)));
    }
    senders
}

/// What to do next, and the command for it.
pub(super) fn next_steps(facts: &Facts<'_>) -> Vec<(&'static str, String)> {
    let run = facts.folder.run.as_ref().unwrap_or(&Json::Null);
    let replay = digest::command(run);
    // The command that replays the run has the program and the folder as the user typed them.
    let Some((harness, folder)) = replay.split_once(" replay ") else {
        return Vec::new();
    };
    let folder = folder.split(" --").next().unwrap_or(folder);
    let commands = [
        ("Understand it", "explain"),
        ("Reduce its faults", "shrink"),
        ("Pack a bug report", "bundle"),
    ];
    Vec::from(commands.map(|(purpose, name)| (purpose, format!("{harness} {name} {folder}"))))
}
