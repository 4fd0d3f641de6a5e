//! The availability chart: per partition, the gaps in which a producer waited for an
//! acknowledgement and got none.

use checker_base::text::{clip, duration, plural};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Shape, TextStyle};
use checker_history::KeyId;

use super::{Chart, Head, Key, Picture, Sample, TimeAxis, span};
use crate::data::availability::{Availability, Gap};
use crate::data::names::Names;

/// Rows drawn; with more partitions, those with the longest gaps.
const MOST_ROWS: usize = 16;
const ROW: f64 = 19.0;
/// Narrowest bar worth drawing beside another, in CSS pixels.
const SLIVER: f64 = 1.5;

/// Draws the gaps.
pub fn availability(time: TimeAxis<'_>, names: &Names<'_>, available: &Availability) -> Picture {
    let (rows, hidden) = rows(names, available);
    let floor = duration(available.floor);
    let hint = match hidden {
        0 => format!("gaps of {floor} or more, by partition"),
        n => format!("gaps of {floor} or more; {n} partitions with shorter gaps are not drawn"),
    };
    let head = Head {
        title: "Waiting for an acknowledgement",
        hint: &hint,
        legend: vec![
            Key::new(Sample::Line(Ink::Read, Dash::Solid), "writes acknowledged"),
            Key::new(
                Sample::Surface(Fill::plain(Ink::Alarm, 0.75)),
                "writes waiting",
            ),
        ],
        height: rows.len().max(2) as f64 * ROW,
        scale: None,
    };
    let mut chart = Chart::begin(time, head);
    if rows.is_empty() {
        chart.empty("no write attempted");
    }
    for (at, key) in rows.iter().enumerate() {
        let top = chart.plot().y + at as f64 * ROW;
        let middle = top + ROW / 2.0;
        chart.name_row(names.short(*key), middle);
        if let Some((first, last)) = available.span(*key) {
            chart.scene.timed(Shape::line(
                &[(chart.x(first), middle), (chart.x(last), middle)],
                Ink::Read,
                2.0,
            ));
        }
        let mut drawn_to = f64::MIN;
        for gap in &available.keys[key.at()] {
            let (x0, x1) = (chart.x(gap.from), chart.x(gap.until));
            if x1 - x0 < SLIVER && x0 - drawn_to < SLIVER {
                continue;
            }
            drawn_to = x1;
            bar(&mut chart, names.full(*key), gap, top);
        }
    }
    let summary = summary(names, available);
    chart.finish("availability", "Availability", summary)
}

fn summary(names: &Names<'_>, available: &Availability) -> String {
    let floor = duration(available.floor);
    match available.worst() {
        None => format!("Write availability: no partition had a gap of {floor} or more."),
        Some((key, gap)) => format!(
            "Write availability: {} of {floor} or more; the longest lasted {} on {}.",
            plural(
                available.keys.iter().map(Vec::len).sum::<usize>() as u64,
                "gap",
                "gaps"
            ),
            duration(gap.length()),
            names.full(key)
        ),
    }
}

fn rows(names: &Names<'_>, available: &Availability) -> (Vec<KeyId>, usize) {
    let written = names.keys.iter().filter(|key| available.wanted(*key));
    let mut rows = names.sorted(written.collect());
    rows.sort_by_key(|key| {
        let longest = available.keys[key.at()].iter().map(Gap::length).max();
        std::cmp::Reverse(longest)
    });
    let hidden = rows.len().saturating_sub(MOST_ROWS);
    rows.truncate(MOST_ROWS);
    (names.sorted(rows), hidden)
}

fn bar(chart: &mut Chart<'_>, key: &str, gap: &Gap, top: f64) {
    let (x0, x1) = (chart.x(gap.from), chart.x(gap.until));
    let frame = Frame::new(x0, top + 3.0, (x1 - x0).max(1.5), ROW - 6.0);
    let length = duration(gap.length());
    let end = match gap.ended {
        true => "",
        false => ", not ended by an acknowledgement",
    };
    let note = format!(
        "{}: no acknowledgement for {length}, {}{end}",
        clip(key, 100),
        span(gap.from, gap.until)
    );
    chart.scene.noted(
        Shape::Rect(frame, Fill::plain(Ink::Alarm, 0.75)),
        note,
        None,
    );
    let words = TextStyle::SMALL.inked(Ink::Ground).sized(10.0).bold();
    if words.width(&length) + 6.0 <= x1 - x0 {
        let at = (f64::midpoint(x0, x1), top + ROW / 2.0 + 3.5);
        chart
            .scene
            .timed(words.anchored(Anchor::Middle).at(at, length));
    }
}
