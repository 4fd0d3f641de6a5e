//! Draws an incident on its own stretch of the time axis: the numbered steps of its story, its
//! faults, the partition's leaders, and the high watermark beside the offsets that it concerns.

use crate::data::faults::OnAxis;
use checker_analysis::timeline::{Timeline, fault_name};
use checker_base::text::{clip, moment};
use checker_draw::{Anchor, Fill, Frame, Ink, Mark, Scene, Shape, TextStyle, font};
use checker_history::History;
use checker_history::KeyId;
use checker_verdict::Incident;
use std::ops::RangeInclusive;

use checker_analysis::timeline::Fault;

/// Narrow enough to stay legible on a phone.
const WIDTH: f64 = 560.0;
const LEFT: f64 = 72.0;
const RIGHT: f64 = WIDTH - 12.0;
const ROW: f64 = 24.0;
const PLOT: f64 = 150.0;
const TEXT: TextStyle = TextStyle {
    size: 12.0,
    ..TextStyle::SMALL
};
/// No story is longer, but `verdict.json` is untrusted.
pub(crate) const STEPS_MAX: usize = 30;
const MARGIN_NS: i64 = 400_000_000;

/// The ListOffsets responses of one leader's term: time and high watermark.
struct Term {
    broker: i64,
    epoch: Option<i64>,
    responses: Vec<(i64, i64)>,
}

struct Drawing {
    scene: Scene,
    from: i64,
    until: i64,
    /// The top of the next row.
    y: f64,
}

/// Draws the picture; `None` if the history has no times.
pub(crate) fn picture(
    incident: &Incident,
    history: &History,
    timeline: &Timeline,
    faults: &[Fault],
) -> Option<Scene> {
    let times = incident.story.iter().filter_map(|step| step.time);
    let times = times
        .chain(incident.from)
        .chain(incident.to)
        .filter(|it| *it >= 0);
    let (first, last) = times.clone().min().zip(times.max())?;
    let margin = (last.saturating_sub(first) / 8).max(MARGIN_NS);
    let mut drawing = Drawing {
        scene: Scene::default(),
        from: first.saturating_sub(margin).max(0),
        until: last.saturating_add(margin),
        y: 30.0,
    };
    let named = faults.iter().filter(|it| incident.faults.contains(&it.id));
    named.take(STEPS_MAX).for_each(|fault| drawing.fault(fault));
    let key = incident
        .key
        .as_ref()
        .and_then(|name| history.keys().find(name));
    let terms = key.map_or_else(Vec::new, |key| {
        terms(history, timeline, key, drawing.from..=drawing.until)
    });
    if !terms.is_empty() {
        drawing.leaders(&terms);
        drawing.watermarks(&terms, incident.offsets);
    }
    drawing.y += 4.0;
    drawing.steps(incident);
    drawing.axis();
    let mut scene = drawing.scene;
    scene.size = (WIDTH, drawing.y + 24.0);
    (scene.plot.w, scene.plot.h) = scene.size;
    scene.summary = format!("The incident over time: {}", clip(&incident.headline, 300));
    Some(scene)
}

fn terms(
    history: &History,
    timeline: &Timeline,
    key: KeyId,
    times: RangeInclusive<i64>,
) -> Vec<Term> {
    let mut terms = Vec::new();
    for term in &timeline.leaders(key).terms {
        let all = timeline.watermarks.of(key).answers.iter();
        let own =
            all.filter(|response| response.term == Some(term.number) && !response.is_of_follower());
        let dated = own.filter_map(|response| {
            let time = history.op(response.sample.op).completed.time;
            Some((time, response.sample.high_watermark?))
        });
        let responses: Vec<_> = dated.filter(|(time, _)| times.contains(time)).collect();
        if !responses.is_empty() {
            terms.push(Term {
                broker: term.broker,
                epoch: term.epoch,
                responses,
            });
        }
    }
    terms
}

fn ink(broker: i64) -> Ink {
    Ink::Series(broker.saturating_sub(1).rem_euclid(8) as usize)
}

impl Drawing {
    fn x(&self, ns: i64) -> f64 {
        let share = (ns.clamp(self.from, self.until) - self.from) as f64;
        LEFT + share / (self.until - self.from).max(1) as f64 * (RIGHT - LEFT)
    }

    fn name_row(&mut self, name: &str, baseline: f64) {
        let name = font::fit(name, TEXT.size, false, LEFT - 8.0);
        let style = TEXT.anchored(Anchor::End);
        self.scene.words((LEFT - 6.0, baseline), name, style);
    }

    /// A bar in the current row. Its label is the first that fits into it, or else may overflow.
    fn bar(&mut self, (from, until): (i64, i64), ink: Ink, labels: &[String], overflows: bool) {
        let (x, end) = (self.x(from), self.x(until));
        let frame = Frame::new(x, self.y + 2.0, (end - x).max(2.0), ROW - 4.0);
        self.scene.fixed(Shape::Rect(frame, Fill::plain(ink, 0.35)));
        let style = TEXT.inked(Ink::Text);
        let fitting = labels.iter().find(|it| style.width(it) + 8.0 <= frame.w);
        if let Some(label) = fitting.or(labels.first().filter(|_| overflows)) {
            let x = (x + 4.0).min(RIGHT - style.width(label)).max(LEFT);
            self.scene.words((x, self.y + 16.5), label, style);
        }
    }

    fn fault(&mut self, fault: &Fault) {
        let Some(from) = fault.injected() else {
            return;
        };
        let label = format!("{}: {}", fault_name(&fault.kind), fault.targets_in_words());
        let label = font::fit(label.trim_end_matches(": "), TEXT.size, false, RIGHT - LEFT);
        self.name_row(&format!("fault {}", fault.id), self.y + 16.5);
        let span = (from, fault.until(self.until));
        // Grey, because colours stand for brokers here.
        self.bar(span, Ink::Muted, &[label], true);
        self.y += ROW;
    }

    /// A deposed leader that still responds gets a row of its own beside its successor.
    fn leaders(&mut self, terms: &[Term]) {
        let (top, mut row_ends) = (self.y, Vec::<i64>::new());
        self.name_row("leader", top + 16.5);
        for term in terms {
            let Some((first, last)) = term.responses.first().zip(term.responses.last()) else {
                continue;
            };
            let row = row_ends.iter().position(|end| *end < first.0);
            let row = row.unwrap_or(row_ends.len());
            row_ends.resize(row_ends.len().max(row + 1), 0);
            (row_ends[row], self.y) = (last.0, top + row as f64 * ROW);
            let (broker, epoch) = (term.broker, term.epoch);
            let with_epoch = epoch.map(|epoch| format!("broker {broker}, epoch {epoch}"));
            let shorter = [format!("broker {broker}"), broker.to_string()];
            let labels = Vec::from_iter(with_epoch.into_iter().chain(shorter));
            self.bar((first.0, last.0), ink(broker), &labels, false);
        }
        self.y = top + row_ends.len() as f64 * ROW;
    }

    fn watermarks(&mut self, terms: &[Term], offsets: Option<(i64, i64)>) {
        let band = offsets.map(|(low, high)| (low, high.saturating_add(1)));
        let reported = terms.iter().flat_map(|it| &it.responses).map(|it| it.1);
        let all = reported.chain(band.into_iter().flat_map(|(low, end)| [low, end]));
        let Some((least, most)) = all.clone().min().zip(all.max()) else {
            return;
        };
        let (top, bottom) = (self.y + 20.0, self.y + PLOT - 6.0);
        let span = (most as f64 - least as f64).max(1.0);
        let y = |offset: i64| bottom - (offset as f64 - least as f64) / span * (bottom - top);
        let title = "each leader's high watermark";
        self.scene
            .words((LEFT, self.y + 13.0), title, TEXT.haloed());
        for offset in std::collections::BTreeSet::from([least, most]) {
            self.name_row(&offset.to_string(), y(offset) + 4.0);
            let grid = [(LEFT, y(offset)), (RIGHT, y(offset))];
            self.scene.fixed(Shape::line(&grid, Ink::Grid, 1.0));
        }
        if let Some((low, end)) = band {
            let frame = Frame::new(LEFT, y(end), RIGHT - LEFT, (y(low) - y(end)).max(2.0));
            let fill = Fill::plain(Ink::Alarm, 0.2);
            self.scene.fixed(Shape::Rect(frame, fill));
            let label = match end - 1 {
                high if high <= low => format!("offset {low}"),
                high => format!("offsets {low} to {high}"),
            };
            let style = TEXT.inked(Ink::Alarm).bold().anchored(Anchor::End);
            self.scene
                .words((RIGHT, self.y + 13.0), label, style.haloed());
        }
        for term in terms {
            let points = term.responses.iter().map(|it| (self.x(it.0), y(it.1)));
            let points = Vec::from_iter(points);
            self.scene
                .fixed(Shape::line(&points, ink(term.broker), 2.0));
            self.scene.fixed(Shape::Marks {
                points: Vec::from_iter(points.first().copied()),
                mark: Mark::Dot,
                ink: ink(term.broker),
                radius: 3.0,
            });
        }
        self.y += PLOT;
    }

    /// Numbers the steps as the story does. Numbers move aside where they would overlap.
    fn steps(&mut self, incident: &Incident) {
        const APART: f64 = 20.0;
        /// More would not fit side by side.
        const NUMBERED_MAX: usize = 24;
        self.name_row("step", 17.0);
        let numbered = (1..=NUMBERED_MAX).zip(&incident.story);
        let timed = Vec::from_iter(numbered.filter_map(|(number, it)| Some((number, it.time?))));
        let mut previous = f64::MIN;
        for (at, (number, time)) in timed.iter().enumerate() {
            let (x, later) = (self.x(*time), (timed.len() - 1 - at) as f64);
            previous = x.max(previous + APART).min(RIGHT - later * APART);
            let path = [(previous, 20.0), (x, 30.0), (x, self.y)];
            self.scene.fixed(Shape::line(&path, Ink::Axis, 1.0));
            // Behind all labels.
            self.scene.items.rotate_right(1);
            self.scene
                .fixed(Shape::mark((previous, 12.5), Mark::Dot, Ink::Text, 9.0));
            let style = TEXT.inked(Ink::Ground).bold().anchored(Anchor::Middle);
            self.scene
                .words((previous, 17.0), number.to_string(), style);
        }
    }

    fn axis(&mut self) {
        let y = self.y;
        let axis = [(LEFT, y), (RIGHT, y)];
        self.scene.fixed(Shape::line(&axis, Ink::Axis, 1.0));
        let ticks = super::scale::time_ticks(self.until - self.from);
        let step = ticks
            .get(1)
            .map_or(i64::MAX, |it| it.saturating_mul(2))
            .max(1);
        let first = (self.from / step + 1).saturating_mul(step);
        let ticks = std::iter::successors(Some(first), |it| it.checked_add(step));
        let until = self.until;
        for tick in ticks.take_while(|it| *it < until).take(12) {
            let x = self.x(tick);
            self.scene
                .fixed(Shape::line(&[(x, y), (x, y + 4.0)], Ink::Axis, 1.0));
            let at = (x.min(RIGHT - 16.0), y + 17.0);
            self.scene
                .words(at, moment(tick), TEXT.anchored(Anchor::Middle));
        }
    }
}
