//! Draws an incident's requests as a sequence diagram, with the faults of that time. Its rows are
//! in the order of time, and not to scale.

use checker_base::text::{clip, moment};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Scene, Shape, TextStyle, font};
use checker_history::requests::Request;
use checker_verdict::{FaultWindow, Incident, fault_label};

use super::line;

const WIDTH: f64 = 900.0;
const RIGHT: f64 = WIDTH - 12.0;
/// The times end here.
const MARGIN: f64 = 62.0;
const FIRST_LIFELINE: f64 = 116.0;
const TOP: f64 = 30.0;
const ROW: f64 = 27.0;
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
    FaultBegan(&'a FaultWindow),
    FaultEnded(&'a FaultWindow),
}

struct Diagram<'a> {
    scene: Scene,
    /// Each party's name, and the position of its lifeline.
    lifelines: Vec<(String, f64)>,
    /// With their times.
    events: Vec<(i64, Event<'a>)>,
}

/// Returns `None` if the incident has no requests.
pub(crate) fn picture(incident: &Incident, faults: &[FaultWindow]) -> Option<Scene> {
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
        events.extend(fault.asked.map(|time| (time, Event::FaultBegan(fault))));
        let ended = fault.healed.filter(|time| *time <= last);
        events.extend(ended.map(|time| (time, Event::FaultEnded(fault))));
    }
    events.sort_by_key(|(time, _)| *time);

    let mut diagram = Diagram {
        scene: Scene::default(),
        lifelines: lifelines(requests, &faults),
        events,
    };
    faults.iter().for_each(|fault| diagram.band(fault));
    diagram.parties();
    diagram.rows();
    let height = diagram.bottom() + 6.0;
    let mut scene = diagram.scene;
    scene.size = (WIDTH, height);
    (scene.plot.w, scene.plot.h) = scene.size;
    scene.summary = format!(
        "The requests of the incident: {}",
        clip(&incident.headline, 300)
    );
    Some(scene)
}

/// Those of the incident's story come first.
fn faults_between<'a>(
    incident: &Incident,
    faults: &'a [FaultWindow],
    (first, last): (i64, i64),
) -> Vec<&'a FaultWindow> {
    let overlaps = |fault: &&FaultWindow| {
        let has_begun = fault.effective.is_some() && fault.asked.is_some_and(|it| it <= last);
        has_begun && fault.healed.is_none_or(|time| time >= first)
    };
    let mut overlapping = Vec::from_iter(faults.iter().filter(overlaps));
    overlapping.sort_by_key(|fault| !incident.faults.contains(&fault.id));
    overlapping.truncate(FAULTS_MAX);
    overlapping
}

fn targets(fault: &FaultWindow) -> Vec<String> {
    let all = fault.targets.as_array().into_iter().flatten();
    let ids = all.filter_map(serde_json::Value::as_i64).take(REQUESTS_MAX);
    ids.map(|id| format!("broker {id}")).collect()
}

/// The clients stand close together on the left, so that the labels have the rest of the width.
fn lifelines(requests: &[Request], faults: &[&FaultWindow]) -> Vec<(String, f64)> {
    let mut clients = Vec::from_iter(requests.iter().map(Request::sender));
    let mut brokers = Vec::from_iter(requests.iter().map(Request::receiver));
    brokers.extend(faults.iter().flat_map(|fault| targets(fault)));
    for names in [&mut clients, &mut brokers] {
        names.sort();
        names.dedup();
    }
    let spread = |names: Vec<String>, left: f64, widest_gap: f64, room: f64| {
        let gap = (room / names.len().max(1) as f64).min(widest_gap);
        let positions = (0..).map(move |number| left + f64::from(number) * gap);
        names.into_iter().zip(positions)
    };
    let clients = spread(clients, FIRST_LIFELINE, 92.0, 400.0);
    let brokers = spread(brokers, 580.0, 130.0, 390.0);
    clients.chain(brokers).collect()
}

impl Diagram<'_> {
    fn y(row: usize) -> f64 {
        TOP + (row + 1) as f64 * ROW
    }

    fn bottom(&self) -> f64 {
        Self::y(self.events.len()) - ROW / 2.0
    }

    fn x(&self, party: &str) -> f64 {
        let lifeline = self.lifelines.iter().find(|(name, _)| name == party);
        lifeline.map_or(RIGHT, |(_, x)| *x)
    }

    fn parties(&mut self) {
        let style = TEXT.inked(Ink::Text).bold().anchored(Anchor::Middle);
        let bottom = self.bottom();
        for (name, x) in &self.lifelines {
            let name = font::fit(name, TEXT.size, true, 90.0);
            self.scene.words((*x, TOP - 10.0), name, style);
            let lifeline = [(*x, TOP - 4.0), (*x, bottom)];
            self.scene.fixed(line(&lifeline, Ink::Axis, 1.0));
        }
    }

    /// Shades the lifelines of a fault's targets for as long as it lasts.
    fn band(&mut self, fault: &FaultWindow) {
        let is_own = |event: &Event| match event {
            Event::FaultBegan(other) | Event::FaultEnded(other) => std::ptr::eq(*other, fault),
            Event::Request(_) | Event::Response(_) => false,
        };
        let rows = self.events.iter().enumerate();
        let mut own = rows.filter(|(_, (_, event))| is_own(event));
        let top = own.next().map_or(TOP, |(row, _)| Self::y(row));
        let bottom = own.next().map_or(self.bottom(), |(row, _)| Self::y(row));
        for target in targets(fault) {
            let frame = Frame {
                x: self.x(&target) - BAND / 2.0,
                y: top,
                w: BAND,
                h: bottom - top,
            };
            let fill = Fill::plain(Ink::Muted, 0.25);
            self.scene.fixed(Shape::Rect(frame, fill));
        }
    }

    fn rows(&mut self) {
        for (row, (time, event)) in std::mem::take(&mut self.events).into_iter().enumerate() {
            let y = Self::y(row);
            let style = TEXT.anchored(Anchor::End);
            self.scene.words((MARGIN, y), moment(time), style);
            match event {
                Event::Request(request) => self.request(request, y),
                Event::Response(request) => self.response(request, y),
                Event::FaultBegan(fault) => self.fault(fault, "begins", y),
                Event::FaultEnded(fault) => self.fault(fault, "ends", y),
            }
            self.events.push((time, event));
        }
    }

    fn request(&mut self, request: &Request, y: f64) {
        let (client, broker) = (self.x(&request.sender()), self.x(&request.receiver()));
        let (label, ink) = match request.responded {
            Some(_) => (request.question(), Ink::Text),
            None => (request.question() + ", without a response", Ink::Alarm),
        };
        self.arrow((client, broker), y, ink, Dash::Solid);
        self.label(client, y, &label, TEXT.inked(ink));
    }

    fn response(&mut self, request: &Request, y: f64) {
        let (client, broker) = (self.x(&request.sender()), self.x(&request.receiver()));
        let ink = if request.has_failed() {
            Ink::Alarm
        } else {
            Ink::Muted
        };
        self.arrow((broker, client), y, ink, Dash::Short);
        self.label(client, y, &request.answer(), TEXT.inked(ink));
    }

    fn fault(&mut self, fault: &FaultWindow, verb: &str, y: f64) {
        self.scene.fixed(Shape::Path {
            parts: vec![vec![(MARGIN + 8.0, y), (RIGHT, y)]],
            ink: Ink::Muted,
            width: 1.0,
            dash: Dash::Dots,
        });
        let label = format!("{} {verb}", fault_label(&fault.id, &fault.fault));
        self.label(FIRST_LIFELINE, y, &label, TEXT.inked(Ink::Text).bold());
    }

    fn arrow(&mut self, (from, to): (f64, f64), y: f64, ink: Ink, dash: Dash) {
        self.scene.fixed(Shape::Path {
            parts: vec![vec![(from, y), (to, y)]],
            ink,
            width: 1.2,
            dash,
        });
        let base = to - ARROWHEAD * (to - from).signum();
        self.scene.fixed(Shape::Area {
            parts: vec![vec![(to, y), (base, y - 3.5), (base, y + 3.5)]],
            fill: Fill::plain(ink, 1.0),
        });
    }

    fn label(&mut self, lifeline: f64, y: f64, text: &str, style: TextStyle) {
        let x = lifeline + 10.0;
        let text = font::fit(text, style.size, style.bold, RIGHT - x);
        self.scene.words((x, y - 6.0), text, style.haloed());
    }
}
