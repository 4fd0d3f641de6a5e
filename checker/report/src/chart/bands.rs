//! Draws faults as bands behind a plot, with a labelled strip above it.
//!
//! Three shades show a fault's stage: requested (faint), effective (tinted and hatched), healing
//! (faint, dotted edge). The strip shows the kind and number if there is room. Overlapping faults
//! get separate strips.

use checker_base::text::clip;
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Scene, Shape, TextStyle};
use checker_verdict::fault_name;

use super::{Timeline, span};
use crate::data::faults::Fault;

const STRIP: f64 = 15.0;
/// The maximum number of strips. Further overlapping faults share the last one.
const MOST_STRIPS: usize = 3;
/// With more faults than this, bands have no labels.
const MOST_LABELLED: usize = 80;

/// Assigns each fault a strip, using as few as possible.
pub fn rows(time: &Timeline<'_>) -> Vec<usize> {
    let mut busy_until = [i64::MIN; MOST_STRIPS];
    let mut rows = Vec::with_capacity(time.faults.len());
    for fault in time.faults {
        let Some(from) = fault.asked.or(fault.effective) else {
            rows.push(0);
            continue;
        };
        let free = busy_until.iter().position(|until| *until <= from);
        let row = free.unwrap_or(MOST_STRIPS - 1);
        busy_until[row] = busy_until[row].max(fault.over(time.end));
        rows.push(row);
    }
    rows
}

/// Height of all strips.
pub fn height(rows: &[usize]) -> f64 {
    match rows.iter().max() {
        None => 4.0,
        Some(highest) => (highest + 1) as f64 * STRIP + 1.0,
    }
}

/// A fault's one-line tooltip.
pub fn note(fault: &Fault, end: i64) -> String {
    let mut note = clip(&fault.label(), 80);
    if let Some(role) = &fault.role {
        note.push_str(&format!(", aimed at the {}", clip(role, 80)));
    }
    if !fault.targets.is_empty() {
        note.push_str(&format!(" ({})", clip(&fault.targets, 120)));
    }
    match fault.from() {
        Some(from) => note.push_str(&format!(": {}", span(from, fault.until(end)))),
        None => note.push_str(": not applied"),
    }
    if let Some(trouble) = &fault.trouble {
        note.push_str(&format!(" [{}]", clip(trouble, 200)));
    }
    note
}

/// Draws all bands behind the plot, and their strips starting at `top`.
pub fn draw(scene: &mut Scene, time: &Timeline<'_>, plot: &Frame, rows: &[usize], top: f64) {
    if time.faults.len() > MOST_LABELLED {
        plain(scene, time, plot, rows, top);
        return;
    }
    let drawn = time
        .faults
        .iter()
        .zip(rows)
        .filter(|(fault, _)| !fault.skipped);
    for (fault, row) in drawn {
        let ink = Ink::Fault(fault.ink());
        for (from, until, alpha, hatched) in stages(fault, time.end) {
            let (x0, x1) = (time.x(from), time.x(until));
            let frame = Frame {
                x: x0,
                y: plot.y,
                w: (x1 - x0).max(0.5),
                h: plot.h,
            };
            let fill = Fill {
                ink,
                alpha: alpha * 0.42,
                hatch: None,
            };
            scene.banded(Shape::Rect(frame, fill), fault.number);
            let strip = Frame {
                y: top + *row as f64 * STRIP,
                h: STRIP - 1.0,
                ..frame
            };
            let fill = Fill {
                ink,
                alpha,
                hatch: hatched.then(|| fault.ink().hatch()),
            };
            scene.noted(
                Shape::Rect(strip, fill),
                note(fault, time.end),
                Some(fault.number),
            );
        }
        edge(scene, time, fault, plot, top + *row as f64 * STRIP);
        label(scene, time, fault, top + *row as f64 * STRIP);
    }
}

/// Draws many faults as unlabelled tints. The lanes chart has the details.
fn plain(scene: &mut Scene, time: &Timeline<'_>, plot: &Frame, rows: &[usize], top: f64) {
    for (fault, row) in time.faults.iter().zip(rows) {
        let Some(from) = fault.from() else {
            continue;
        };
        let (x0, x1) = (time.x(from), time.x(fault.until(time.end)));
        let ink = Ink::Fault(fault.ink());
        let width = (x1 - x0).max(0.5);
        let band = Frame {
            x: x0,
            w: width,
            ..*plot
        };
        scene.timed(Shape::Rect(band, Fill::plain(ink, 0.13)));
        let strip = Frame {
            x: x0,
            y: top + *row as f64 * STRIP,
            w: width,
            h: STRIP - 1.0,
        };
        scene.timed(Shape::Rect(strip, Fill::plain(ink, 0.45)));
    }
}

/// The stages of a fault, as (from, until, opacity, hatched).
pub fn stages(fault: &Fault, end: i64) -> Vec<(i64, i64, f64, bool)> {
    let mut stages = Vec::new();
    if fault.skipped {
        return stages;
    }
    let healed = fault.until(end);
    match (fault.asked, fault.effective) {
        (Some(asked), Some(effective)) => {
            stages.push((asked, effective, 0.10, false));
            stages.push((effective, healed, 0.30, true));
        }
        (Some(asked), None) => stages.push((asked, healed, 0.10, false)),
        (None, Some(effective)) => stages.push((effective, healed, 0.30, true)),
        (None, None) => {}
    }
    if let (Some(healed), Some(verified)) = (fault.healed, fault.verified) {
        stages.push((healed, verified, 0.15, false));
    }
    stages.retain(|(from, until, ..)| until >= from);
    stages
}

/// Draws vertical lines where a fault takes effect and where it is healed.
fn edge(scene: &mut Scene, time: &Timeline<'_>, fault: &Fault, plot: &Frame, top: f64) {
    let ink = Ink::Fault(fault.ink());
    let edges = [(fault.from(), Dash::Solid), (fault.healed, Dash::Short)];
    for (at, dash) in edges {
        if let Some(at) = at {
            let x = time.x(at);
            scene.timed(Shape::Path {
                parts: vec![vec![(x, top), (x, plot.bottom())]],
                ink,
                width: 0.8,
                dash,
            });
        }
    }
}

fn label(scene: &mut Scene, time: &Timeline<'_>, fault: &Fault, top: f64) {
    let Some(from) = fault.from() else {
        return;
    };
    let (x0, x1) = (time.x(from), time.x(fault.until(time.end)));
    let room = x1 - x0 - 4.0;
    let number = format!("#{}", fault.number);
    let words = TextStyle::SMALL.sized(10.0).inked(Ink::Text).bold();
    let full = fault.label();
    let name = fault_name(&fault.kind);
    let candidates = [full, format!("{number} {name}"), number];
    let mut fitting = candidates.into_iter();
    let Some(text) = fitting.find(|text| words.width(text) <= room) else {
        return;
    };
    let middle = f64::midpoint(x0, x1);
    let at = (middle, top + STRIP - 4.5);
    scene.timed(words.anchored(Anchor::Middle).haloed().at(at, text));
}
