//! The run at a glance: its phases, its faults in lanes by kind, and the times of anomalies.

use super::bands::Bar;
use crate::data::faults::OnAxis;
use checker_analysis::timeline::fault_name;
use checker_base::text::{moment, plural};
use checker_draw::{Anchor, Fill, Frame, Ink, Mark, Shape, TextStyle, font};

use super::{Chart, Head, Key, Picture, Sample, TimeAxis, bands};
pub use crate::witness::Sighting;
use checker_analysis::timeline::Fault;

const ROW: f64 = 20.0;
/// The faults of one kind. Those that overlap are in different rows.
struct Lane<'a> {
    kind: &'a str,
    rows: Vec<Vec<Bar<'a>>>,
}

/// Draws phases, lanes and sightings.
pub fn lanes(time: TimeAxis<'_>, sightings: &[Sighting]) -> Picture {
    titled(("faults", "The run"), time, sightings)
}

/// Like [`lanes`], with the given identifier and title.
pub(crate) fn titled(
    (id, title): (&'static str, &str),
    time: TimeAxis<'_>,
    sightings: &[Sighting],
) -> Picture {
    let lanes = sort(&time);
    let rows: usize = lanes.iter().map(|lane| lane.rows.len()).sum();
    let extra = 1 + usize::from(!sightings.is_empty());
    let effective = time
        .faults
        .iter()
        .filter(|fault| fault.took_effect())
        .count();
    let head = Head {
        title,
        hint: "phases, faults and anomalies",
        legend: legend(&time),
        height: (rows + extra) as f64 * ROW,
        scale: None,
    };
    // The lanes already show the faults, so draw no bands behind them.
    let bare = TimeAxis {
        faults: &[],
        ..time
    };
    let mut chart = Chart::begin(bare, head);
    let mut top = chart.plot().y;
    phases(&mut chart, top);
    top += ROW;
    for lane in &lanes {
        for (at, row) in lane.rows.iter().enumerate() {
            if at == 0 {
                name(&mut chart, &fault_name(lane.kind), top);
            }
            for bar in row {
                bar.draw(&mut chart.scene, &time, top + 2.0, ROW - 4.0);
            }
            top += ROW;
        }
    }
    if !sightings.is_empty() {
        name(&mut chart, "anomalies", top);
        for (time, note) in gathered(&chart, sightings) {
            let mark = Shape::mark(
                (chart.x(time), top + ROW / 2.0),
                Mark::Diamond,
                Ink::Alarm,
                4.5,
            );
            chart.scene.noted(mark, note, None);
        }
    }
    let skipped = time.faults.iter().filter(|fault| fault.skipped).count();
    let requested = plural((time.faults.len() - skipped) as u64, "fault", "faults");
    let mut summary = format!(
        "The run of {}: {requested}, of which {effective} took effect.",
        moment(time.end)
    );
    if skipped > 0 {
        summary += &format!(" Not drawn: {skipped} that did not count.");
    }
    chart.finish(id, title, summary)
}

fn sort<'a>(time: &TimeAxis<'a>) -> Vec<Lane<'a>> {
    let mut by_kind: Vec<(&str, Vec<Bar>)> = Vec::new();
    let applied = time.faults.iter().filter(|fault| !fault.skipped);
    for bar in applied.filter_map(|fault| Bar::new(time, fault, labels(fault))) {
        match by_kind.iter_mut().find(|(kind, _)| *kind == bar.fault.kind) {
            Some((_, bars)) => bars.push(bar),
            None => by_kind.push((&bar.fault.kind, vec![bar])),
        }
    }
    let lane = |(kind, bars)| Lane {
        kind,
        rows: bands::lanes(bars),
    };
    by_kind.into_iter().map(lane).collect()
}

/// The longest first.
fn labels(fault: &Fault) -> Vec<String> {
    let targets = Some(fault.targets_in_words()).filter(|targets| !targets.is_empty());
    let both = fault
        .role()
        .zip(targets.as_ref())
        .map(|(role, targets)| format!("{role} → {targets}"));
    let all = [both, fault.role(), targets].into_iter().flatten();
    all.map(|whom| format!("#{} {whom}", fault.id)).collect()
}

fn legend(time: &TimeAxis<'_>) -> Vec<Key> {
    let Some(first) = time.faults.iter().find(|fault| !fault.skipped) else {
        return Vec::new();
    };
    let ink = Ink::Fault(first.ink());
    let hatched = Fill {
        ink,
        alpha: 0.30,
        hatch: Some(first.ink()),
    };
    let mut legend = vec![
        Key::new(Sample::Surface(Fill::plain(ink, 0.10)), "injected"),
        Key::new(Sample::Surface(hatched), "in effect"),
        Key::new(Sample::Surface(Fill::plain(ink, 0.18)), "healing"),
    ];
    if !time.suspects.is_empty() {
        legend.push(Key::new(
            Sample::Line(Ink::Alarm, checker_draw::Dash::Solid),
            "named by the incident",
        ));
    }
    legend
}

fn name(chart: &mut Chart<'_>, text: &str, top: f64) {
    let room = super::LEFT - 9.0;
    let words = TextStyle::SMALL.anchored(Anchor::End).inked(Ink::Text);
    // A long name gets two smaller lines.
    let words = if words.width(text) > room {
        words.sized(8.0)
    } else {
        words
    };
    let lines = checker_base::text::wrap(text, |line| words.width(line) <= room);
    let lines = &lines[..lines.len().min(2)];
    let mut y = top + ROW / 2.0 + 3.5 - (lines.len() - 1) as f64 * words.size / 2.0;
    for line in lines {
        let line = font::fit(line, words.size, false, room);
        chart.scene.words((super::LEFT - 7.0, y), line, words);
        y += words.size + 1.5;
    }
}

fn phases(chart: &mut Chart<'_>, top: f64) {
    name(chart, "phase", top);
    let phases = chart.time.phases;
    for (at, (from, word)) in phases.iter().enumerate() {
        let until = phases.get(at + 1).map_or(chart.time.end, |(next, _)| *next);
        let (x0, x1) = (chart.x(*from), chart.x(until));
        let frame = Frame::new(x0, top + 2.0, (x1 - x0 - 1.0).max(0.5), ROW - 4.0);
        let note = format!("phase {word}: {}", super::span(*from, until));
        let fill = Fill::plain(Ink::Axis, if at % 2 == 0 { 0.22 } else { 0.36 });
        chart.scene.noted(Shape::Rect(frame, fill), note, None);
        let words = TextStyle::SMALL.inked(Ink::Text).sized(10.0);
        if words.width(word) + 6.0 <= frame.w {
            let at = (x0 + 4.0, top + ROW / 2.0 + 3.5);
            chart.scene.timed(words.at(at, word.clone()));
        }
    }
}

/// Merges sightings within the same 6 pixels into one marker with a count.
fn gathered(chart: &Chart<'_>, sightings: &[Sighting]) -> Vec<(i64, String)> {
    let mut sorted: Vec<&Sighting> = sightings.iter().collect();
    sorted.sort_by_key(|sighting| (sighting.time, sighting.anomaly.clone()));
    let cell = |sighting: &Sighting| (chart.x(sighting.time) / 6.0) as i64;
    let near = |a: &&Sighting, b: &&Sighting| cell(a) == cell(b);
    let groups = sorted.chunk_by(near);
    groups
        .map(|group| {
            let mut words: Vec<&str> = group.iter().map(|s| s.anomaly.as_str()).collect();
            words.sort_unstable();
            words.dedup();
            let first = group[0].time;
            let count = plural(group.len() as u64, "sighting", "sightings");
            let note = format!("{} at {}: {count}", words.join(", "), moment(first));
            (first, note)
        })
        .collect()
}
