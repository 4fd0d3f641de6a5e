//! The leadership chart: one row per partition, one block per leader epoch.

use checker_base::text::{clip, plural};
use checker_draw::{Fill, Frame, Ink, Shape, TextStyle};
use checker_history::KeyId;

use super::{Chart, Head, Key, Picture, Sample, TimeAxis, span};
use crate::data::names::Names;
use checker_analysis::timeline::{Term, Timeline};

/// Rows drawn; with more partitions, those with the most changes.
const MOST_ROWS: usize = 16;
const ROW: f64 = 19.0;
/// Narrowest block worth drawing beside another, in CSS pixels.
const SLIVER: f64 = 2.0;

/// Draws the strips.
pub fn leaders(time: TimeAxis<'_>, names: &Names<'_>, timeline: &Timeline) -> Picture {
    let (rows, hidden) = rows(names, timeline);
    let brokers = brokers(names, timeline);
    let legend = brokers.iter().take(8);
    let hint = match hidden {
        0 => "one block per leader epoch: broker · epoch".to_owned(),
        n => format!("broker · epoch; {n} partitions with fewer changes are not drawn"),
    };
    let head = Head {
        title: "Leaders",
        hint: &hint,
        legend: legend
            .map(|broker| {
                let fill = Fill::plain(ink(&brokers, *broker), 0.38);
                Key::new(Sample::Surface(fill), format!("broker {broker}"))
            })
            .collect(),
        height: rows.len().max(2) as f64 * ROW,
        scale: None,
    };
    let mut chart = Chart::begin(time, head);
    if rows.is_empty() {
        chart.empty("leaders were not sampled");
    }
    for (at, key) in rows.iter().enumerate() {
        let top = chart.plot().y + at as f64 * ROW;
        chart.name_row(names.short(*key), top + ROW / 2.0);
        let mut drawn_to = f64::MIN;
        let terms = &timeline.leaders(*key).terms;
        let ends = terms
            .iter()
            .skip(1)
            .map(|next| next.first.time)
            .chain([time.end]);
        for (term, until) in terms.iter().zip(ends) {
            // Of several adjacent very narrow blocks, draw only the first.
            let (x0, x1) = (chart.x(term.first.time), chart.x(until));
            if x1 - x0 >= SLIVER || x0 - drawn_to >= SLIVER {
                block(
                    &mut chart,
                    names.full(*key),
                    (term, until),
                    top,
                    ink(&brokers, term.broker),
                );
                drawn_to = x0;
            }
        }
    }
    let changes = names
        .keys
        .iter()
        .flat_map(|key| timeline.leader_changes(key));
    let changes = plural(changes.count() as u64, "leader change", "leader changes");
    let until = match timeline.final_restart {
        Some(_) => ", not counting the final restart of all brokers",
        None => "",
    };
    let summary = format!("Leaders over time, one row per partition: {changes}{until}.");
    chart.finish("leaders", "Leaders", summary)
}

fn rows(names: &Names<'_>, timeline: &Timeline) -> (Vec<KeyId>, usize) {
    let mut rows: Vec<KeyId> = names
        .keys
        .iter()
        .filter(|key| !timeline.leaders(*key).terms.is_empty())
        .collect();
    rows = names.sorted(rows);
    rows.sort_by_key(|key| std::cmp::Reverse(timeline.leaders(*key).terms.len()));
    let hidden = rows.len().saturating_sub(MOST_ROWS);
    rows.truncate(MOST_ROWS);
    (names.sorted(rows), hidden)
}

fn brokers(names: &Names<'_>, timeline: &Timeline) -> Vec<i64> {
    let terms = names
        .keys
        .iter()
        .flat_map(|key| &timeline.leaders(key).terms);
    let mut brokers: Vec<i64> = terms.map(|term| term.broker).collect();
    brokers.sort_unstable();
    brokers.dedup();
    brokers
}

fn ink(brokers: &[i64], leader: i64) -> Ink {
    Ink::Series(brokers.partition_point(|broker| *broker < leader))
}

fn block(chart: &mut Chart<'_>, key: &str, (term, until): (&Term, i64), top: f64, ink: Ink) {
    let (x0, x1) = (chart.x(term.first.time), chart.x(until));
    let frame = Frame::new(x0, top + 1.5, (x1 - x0).max(1.0), ROW - 3.0);

    let epoch = term
        .epoch
        .map_or_else(|| "?".to_owned(), |epoch| epoch.to_string());
    let leader = format!("broker {}", term.broker);
    let note = format!(
        "{}: {leader}, epoch {epoch}, {}",
        clip(key, 100),
        span(term.first.time.max(0), until)
    );

    let ground = Shape::Rect(frame, Fill::plain(Ink::Ground, 1.0));
    chart.scene.timed(ground);
    chart
        .scene
        .noted(Shape::Rect(frame, Fill::plain(ink, 0.38)), note, None);
    chart.scene.timed(Shape::line(
        &[(x0, top + 1.5), (x0, top + ROW - 1.5)],
        ink,
        2.0,
    ));
    let words = TextStyle::SMALL.inked(Ink::Text).sized(10.0);
    let short = format!("{} · e{epoch}", term.broker);
    let long = format!("{leader} · epoch {epoch}");
    let room = x1 - x0 - 8.0;
    let fitting = [long, short]
        .into_iter()
        .find(|text| words.width(text) <= room);
    if let Some(text) = fitting {
        let at = (x0 + 5.0, top + ROW / 2.0 + 3.5);
        chart.scene.timed(words.at(at, text));
    }
}
