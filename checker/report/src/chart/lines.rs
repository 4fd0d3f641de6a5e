//! Lines over time, one for each partition, follower or consumer.

use checker_draw::{Dash, Ink, font};

use super::scale::Scale;
use super::{Chart, Head, Key, Picture, Readout, Sample, TimeAxis};
use crate::data::Bins;

/// A named series: values by bin.
pub type Series = (String, Vec<Option<f64>>);

/// The maximum number of lines. The series with the highest values are drawn.
const MOST_LINES: usize = 8;
const DASHES: [Dash; 4] = [Dash::Solid, Dash::Long, Dash::Short, Dash::Dots];

/// Sorts series by their maximum, highest first.
pub(crate) fn worst_first(mut series: Vec<Series>) -> Vec<Series> {
    let worst = |series: &Series| {
        let values = series.1.iter().flatten().copied();
        values.fold(0.0, f64::max) as u64
    };
    series.sort_by(|a, b| worst(b).cmp(&worst(a)).then_with(|| a.0.cmp(&b.0)));
    series
}

/// The labels of a line chart.
pub struct About<'a> {
    /// Identifier within the page.
    pub id: &'static str,
    /// Its name in the page's navigation.
    pub name: &'a str,
    /// Title.
    pub title: &'a str,
    /// What to look for.
    pub hint: &'a str,
    /// The unit of the values.
    pub unit: &'static str,
    /// What it shows, in a sentence.
    pub summary: String,
    /// The reason, if there is nothing to draw.
    pub empty: Option<&'a str>,
}

/// Draws the first [`MOST_LINES`] series as lines.
pub fn lines(
    time: TimeAxis<'_>,
    bins: &Bins,
    about: About<'_>,
    mut series: Vec<Series>,
) -> Picture {
    let hidden = series.len().saturating_sub(MOST_LINES);
    series.truncate(MOST_LINES);
    series.sort_by(|a, b| (a.0.len(), &a.0).cmp(&(b.0.len(), &b.0)));
    let values = || {
        series
            .iter()
            .flat_map(|(_, values)| values.iter().flatten())
    };
    let high = values().copied().fold(0.0, f64::max);
    let style = |at: usize| (Ink::Series(at), DASHES[at % DASHES.len()]);
    let mut legend: Vec<Key> = Vec::new();
    for (at, (name, _)) in series.iter().enumerate() {
        let (ink, dash) = style(at);
        let name = font::fit(name, 10.5, false, 170.0);
        legend.push(Key::new(Sample::Line(ink, dash), name));
    }
    let hint = match hidden {
        0 => about.hint.to_owned(),
        hidden => format!("{}; {hidden} lower lines are not drawn", about.hint),
    };
    let head = Head {
        title: about.title,
        hint: &hint,
        legend: if about.empty.is_some() {
            Vec::new()
        } else {
            legend
        },
        height: if about.empty.is_some() { 60.0 } else { 110.0 },
        scale: Some(Scale::linear(0.0, high)),
    };
    let mut chart = Chart::begin(time, head);
    for (at, (_, values)) in series.iter().enumerate() {
        let (ink, dash) = style(at);
        draw(&mut chart, bins, values, ink, dash);
    }
    if let Some(why) = about.empty {
        chart.empty(why);
    }
    let mut picture = chart.finish(about.id, about.name, about.summary);
    picture.readout = Some(Readout {
        bin: bins.width,
        unit: about.unit,
        series,
    });
    picture
}

/// The longest gap without samples that a line bridges, in ns.
const BRIDGE: i64 = 2_500_000_000;

fn draw(chart: &mut Chart<'_>, bins: &Bins, values: &[Option<f64>], ink: Ink, dash: Dash) {
    let bridge = (BRIDGE / bins.width).max(1) as usize;
    let parts = chart.unbroken_parts(bins, values.iter().copied(), bridge);
    chart.draw_parts(parts, (ink, dash), 1.5, 1.8);
}
