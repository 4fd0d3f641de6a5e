//! The incidents: the first under the headline, and the others below it.

use checker_base::text::{capitalised, clip, moment};
use checker_draw::svg;
use checker_verdict::{Incident, Step};
use serde_json::Value as Json;

use super::attention::Attention;
use crate::chart::incident::STEPS_MAX;
use crate::facts::Facts;
use crate::{chart, digest};

pub(super) struct IncidentView {
    pub headline: String,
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
    let view = |(at, incident): (usize, &Incident)| {
        let timed = |step: &Step| {
            let time = step.time.map(moment).unwrap_or_default();
            (time, clip(&step.says, 800))
        };
        let steps = incident.story.iter().take(STEPS_MAX).map(timed);
        let scene = chart::incident::picture(incident, facts.history, &facts.faults);
        let picture = scene.map(|scene| svg::draw(&scene, &format!("c-incident-{at}")));
        let faults = facts.verdict.map_or(&[][..], |verdict| &verdict.faults);
        let diagram = chart::requests::picture(incident, faults);
        let diagram = diagram.map(|scene| svg::draw(&scene, &format!("c-requests-{at}")));
        let requests = incident.requests.iter().take(STEPS_MAX);
        let requests = requests.map(|request| (moment(request.time), request.sentence()));
        let cards = attention
            .cards
            .iter()
            .filter(|card| incident.has(&card.name));
        IncidentView {
            headline: capitalised(&clip(&incident.headline, 300)),
            steps: steps.collect(),
            cause: Vec::from_iter(
                incident
                    .cause()
                    .iter()
                    .map(|(label, text)| (*label, clip(text, 900))),
            ),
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
