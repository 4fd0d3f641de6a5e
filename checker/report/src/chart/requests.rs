//! Draws an incident's requests as a sequence diagram, with the faults of that time. Its rows are
//! in the order of time, and not to scale.

use crate::data::faults::{OnAxis, ns};
use checker_analysis::timeline::Fault;
use checker_base::text::{clip, moment, wrap};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Scene, Shape, TextStyle, font};
use checker_history::requests::Request;
use checker_verdict::Incident;

/// Narrow enough to show all parties on a phone.
const WIDTH: f64 = 560.0;
const RIGHT: f64 = WIDTH - 12.0;
/// The times end here, and the labels begin after a gap.
const MARGIN: f64 = 66.0;
const LABELS: f64 = MARGIN + 10.0;
const LINE: f64 = 15.0;
/// Between an arrow and the next label.
const GAP: f64 = 12.0;
const BAND: f64 = 22.0;
const ARROWHEAD: f64 = 7.0;
const TEXT: TextStyle = TextStyle {
    size: 12.0,
    ..TextStyle::SMALL
};
/// No incident has more, but `verdict.json` is untrusted.
const REQUESTS_MAX: usize = 12;
const FAULTS_MAX: usize = 4;

enum Event<'a> {
    Request(&'a Request),
    Response(&'a Request),
    FaultBegan(&'a Fault),
    FaultEnded(&'a Fault),
}

struct Diagram<'a> {
    scene: Scene,
    /// Each party's name, and the position of its lifeline.
    lifelines: Vec<(String, f64)>,
    rows: Vec<Row<'a>>,
}

struct Row<'a> {
    time: i64,
    event: Event<'a>,
    lines: Vec<String>,
    /// That of its arrow, below those lines.
    y: f64,
}

/// Returns `None` if the incident has no requests.
pub(crate) fn picture(incident: &Incident, faults: &[Fault]) -> Option<Scene> {
    let requests = &incident.requests[..incident.requests.len().min(REQUESTS_MAX)];
    let mut events = Vec::new();
    for request in requests {
        events.push((request.time, Event::Request(request)));
        events.extend(
            request
                .responded
                .map(|time| (time, Event::Response(request))),
        );
    }
    let times = || events.iter().map(|(time, _)| *time);
    let (first, last) = times().min().zip(times().max())?;
    let faults = faults_between(incident, faults, (first, last));
    for fault in &faults {
        events.extend(
            fault
                .injected()
                .map(|time| (time, Event::FaultBegan(fault))),
        );
        let ended = ns(fault.healed).filter(|time| *time <= last);
        events.extend(ended.map(|time| (time, Event::FaultEnded(fault))));
    }
    events.sort_by_key(|(time, _)| *time);

    let lifelines = lifelines(requests, &faults);
    let mut y = (name_rows(&lifelines) + 1) as f64 * LINE;
    let row = |(time, event): (i64, _)| {
        let (label, style) = Event::label(&event);
        let lines = wrap(&clip(&label, 600), |line| {
            style.width(line) <= RIGHT - LABELS
        });
        y += GAP + lines.len() as f64 * LINE;
        Row {
            time,
            event,
            lines,
            y,
        }
    };
    let rows = events.into_iter().map(row).collect();
    let mut diagram = Diagram {
        scene: Scene::default(),
        lifelines,
        rows,
    };
    faults.iter().for_each(|fault| diagram.band(fault));
    diagram.parties();
    let height = diagram.bottom() + 6.0;
    for row in std::mem::take(&mut diagram.rows) {
        diagram.row(&row);
    }
    let mut scene = diagram.scene;
    scene.size = (WIDTH, height);
    (scene.plot.w, scene.plot.h) = scene.size;
    scene.summary = format!(
        "The requests of the incident: {}",
        clip(&incident.headline, 300)
    );
    Some(scene)
}

/// Those of the incident's story come first, and then restarts.
fn faults_between<'a>(
    incident: &Incident,
    faults: &'a [Fault],
    (first, last): (i64, i64),
) -> Vec<&'a Fault> {
    let overlaps = |fault: &&Fault| {
        let has_begun = fault.took_effect() && fault.injected().is_some_and(|time| time <= last);
        has_begun && fault.until(last) >= first
    };
    let mut overlapping = Vec::from_iter(faults.iter().filter(overlaps));
    overlapping.sort_by_key(|fault| (!incident.faults.contains(&fault.id), !fault.is_restart()));
    overlapping.truncate(FAULTS_MAX);
    overlapping
}

fn targets(fault: &Fault) -> Vec<String> {
    let ids = fault.brokers().into_iter().take(REQUESTS_MAX);
    ids.map(|id| format!("broker {id}")).collect()
}

/// The clients stand on the left.
fn lifelines(requests: &[Request], faults: &[&Fault]) -> Vec<(String, f64)> {
    let mut clients = Vec::from_iter(requests.iter().map(Request::sender));
    let mut brokers = Vec::from_iter(requests.iter().map(Request::receiver));
    brokers.extend(faults.iter().flat_map(|fault| targets(fault)));
    for names in [&mut clients, &mut brokers] {
        names.sort();
        names.dedup();
    }
    let gap = (RIGHT - LABELS) / (clients.len() + brokers.len()) as f64;
    let positions = (0..).map(|number| LABELS + (f64::from(number) + 0.4) * gap);
    clients.into_iter().chain(brokers).zip(positions).collect()
}

/// Names that are wider than the gap between two lifelines take turns in this many rows.
fn name_rows(lifelines: &[(String, f64)]) -> usize {
    let widths = lifelines.iter().map(|(name, _)| TEXT.bold().width(name));
    let widest = widths.fold(0.0, f64::max) + 8.0;
    (widest * lifelines.len() as f64 / (RIGHT - LABELS)).ceil() as usize
}

impl Event<'_> {
    fn label(&self) -> (String, TextStyle) {
        let plain = TEXT.inked(Ink::Text);
        match self {
            Self::Request(request) if request.responded.is_some() => (request.question(), plain),
            Self::Request(request) => (
                request.question() + ", without a response",
                TEXT.inked(Ink::Alarm),
            ),
            Self::Response(request) if request.has_failed() => {
                (request.answer(), TEXT.inked(Ink::Alarm))
            }
            Self::Response(request) => (request.answer(), TEXT),
            Self::FaultBegan(fault) => (format!("{} begins", fault.label()), plain.bold()),
            Self::FaultEnded(fault) => (format!("{} ends", fault.label()), plain.bold()),
        }
    }
}

impl Diagram<'_> {
    fn bottom(&self) -> f64 {
        self.rows.last().map_or(0.0, |row| row.y + GAP)
    }

    fn x(&self, party: &str) -> f64 {
        let lifeline = self.lifelines.iter().find(|(name, _)| name == party);
        lifeline.map_or(RIGHT, |(_, x)| *x)
    }

    fn parties(&mut self) {
        let style = TEXT.inked(Ink::Text).bold();
        let (rows, bottom) = (name_rows(&self.lifelines), self.bottom());
        for (at, (name, x)) in self.lifelines.iter().enumerate() {
            let y = (at % rows + 1) as f64 * LINE;
            self.scene
                .fixed(Shape::line(&[(*x, y + 4.0), (*x, bottom)], Ink::Axis, 1.0));
            let width = style.width(name);
            let left = (x - width / 2.0).min(WIDTH - width).max(0.0);
            self.scene.words((left, y), name, style.haloed());
        }
    }

    /// Shades the lifelines of a fault's targets for as long as it lasts.
    fn band(&mut self, fault: &Fault) {
        let is_own = |row: &&Row| match row.event {
            Event::FaultBegan(other) | Event::FaultEnded(other) => std::ptr::eq(other, fault),
            Event::Request(_) | Event::Response(_) => false,
        };
        let mut own = self.rows.iter().filter(is_own).map(|row| row.y);
        let top = own.next().unwrap_or(LINE);
        let bottom = own.next().unwrap_or(self.bottom());
        for target in targets(fault) {
            let frame = Frame::new(self.x(&target) - BAND / 2.0, top, BAND, bottom - top);
            self.scene
                .fixed(Shape::Rect(frame, Fill::plain(Ink::Muted, 0.12)));
        }
    }

    fn row(&mut self, row: &Row) {
        let (_, style) = row.event.label();
        self.scene.words(
            (MARGIN, row.y),
            moment(row.time),
            TEXT.anchored(Anchor::End),
        );
        let ends = |request: &Request| (self.x(&request.sender()), self.x(&request.receiver()));
        match row.event {
            Event::Request(request) => self.arrow(ends(request), row.y, style.ink, Dash::Solid),
            Event::Response(request) => {
                let (client, broker) = ends(request);
                self.arrow((broker, client), row.y, style.ink, Dash::Short);
            }
            Event::FaultBegan(_) | Event::FaultEnded(_) => self.scene.fixed(Shape::path(
                vec![(LABELS, row.y), (RIGHT, row.y)],
                Ink::Muted,
                1.0,
                Dash::Dots,
            )),
        }
        for (above, text) in row.lines.iter().rev().enumerate() {
            let text = font::fit(text, style.size, style.bold, RIGHT - LABELS);
            let baseline = row.y - 7.0 - above as f64 * LINE;
            self.scene.words((LABELS, baseline), text, style.haloed());
        }
    }

    fn arrow(&mut self, (from, to): (f64, f64), y: f64, ink: Ink, dash: Dash) {
        self.scene
            .fixed(Shape::path(vec![(from, y), (to, y)], ink, 1.2, dash));
        let base = to - ARROWHEAD * (to - from).signum();
        self.scene.fixed(Shape::Area {
            parts: vec![vec![(to, y), (base, y - 3.5), (base, y + 3.5)]],
            fill: Fill::plain(ink, 1.0),
        });
    }
}
