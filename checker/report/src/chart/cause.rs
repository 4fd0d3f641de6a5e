//! Plots the failure rates of `cause.json`: by condition, and over the time of the shrunk run.

use checker_base::text::{clip, visible};
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Mark, Point, Scene, Shape, TextStyle, font};
use checker_history::Moment;

use super::scale::Scale;
use super::{Chart, Head, Key, RIGHT, Sample, TimeAxis, WIDTH};
use crate::cause::{Effect, Experiments, Fork, Forks};
use crate::data::faults::DRAWN;
use checker_analysis::timeline::Fault;

/// Room for the conditions' names.
const NAMES: f64 = 380.0;
const TOP: f64 = 30.0;
const ROW: f64 = 22.0;

/// Both plots, one above the other.
pub(crate) fn stacked(experiments: &Experiments) -> Scene {
    let mut scene = conditions(experiments);
    if let Some(forks) = &experiments.timeline {
        scene.stack(&timeline(forks));
    }
    scene
}

/// One row for each condition, with its rate and interval. The unchanged plan is first.
pub(crate) fn conditions(experiments: &Experiments) -> Scene {
    let unchanged = experiments.unchanged;
    let mut rows = vec![("unchanged plan", unchanged, Ink::Text, Mark::Square)];
    for condition in &experiments.conditions {
        let (ink, mark) = match condition.effect {
            Effect::LessOften | Effect::MoreOften => (Ink::Series(1), Mark::Diamond),
            Effect::Undecided => (Ink::Muted, Mark::Dot),
        };
        rows.push((condition.change.as_str(), condition.rate, ink, mark));
    }
    let plot = Frame::new(NAMES, TOP, WIDTH - NAMES - RIGHT, rows.len() as f64 * ROW);
    let mut scene = Scene {
        size: (WIDTH, plot.bottom() + 24.0),
        plot,
        items: Vec::new(),
        summary: "The failure rate under each condition, with its 95 % interval. The dashed line \
                  is the rate of the unchanged plan."
            .to_owned(),
    };
    scene.words(
        (4.0, 17.0),
        "Runs that failed, by condition",
        TextStyle::TITLE,
    );
    let legend = [
        Key::new(Sample::Line(Ink::Text, Dash::Short), "unchanged plan"),
        Key::new(Sample::Mark(Ink::Series(1), Mark::Diamond), "matters"),
        Key::new(Sample::Mark(Ink::Muted, Mark::Dot), "undecided"),
    ];
    super::draw_legend(&mut scene, &legend, (NAMES, 17.0));
    let x = |percent: f64| plot.x + percent / 100.0 * plot.w;
    let upright = |percent: f64| vec![(x(percent), plot.y), (x(percent), plot.bottom())];
    for tick in [0.0, 25.0, 50.0, 75.0, 100.0] {
        scene.fixed(Shape::line(&upright(tick), Ink::Grid, 1.0));
        let style = TextStyle::SMALL.anchored(Anchor::Middle);
        scene.words((x(tick), plot.bottom() + 15.0), format!("{tick} %"), style);
    }
    if let Some([_, share, _]) = unchanged.percent() {
        scene.fixed(Shape::path(upright(share), Ink::Text, 1.5, Dash::Short));
    }
    let style = TextStyle::SMALL.inked(Ink::Text).anchored(Anchor::End);
    for (row, (name, rate, ink, mark)) in rows.into_iter().enumerate() {
        let y = plot.y + (row as f64 + 0.5) * ROW;
        let name = font::fit(&visible(&clip(name, 200)), style.size, false, NAMES - 16.0);
        scene.words((NAMES - 10.0, y + 3.5), name, style);
        match rate.percent() {
            Some([low, share, high]) => {
                scene.fixed(Shape::line(&[(x(low), y), (x(high), y)], ink, 2.0));
                scene.fixed(Shape::mark((x(share), y), mark, ink, 3.6));
            }
            None => scene.words(
                (NAMES + 6.0, y + 3.5),
                rate.text(),
                TextStyle::SMALL.haloed(),
            ),
        }
    }
    scene
}

/// The two curves over time, with the faults as bands and the deciding moment marked.
pub(crate) fn timeline(forks: &Forks) -> Scene {
    let bands = forks.faults.iter().take(DRAWN);
    let faults: Vec<Fault> = bands
        .map(|band| {
            let at = |ms| Moment {
                time: ns(ms),
                ..Moment::NEVER
            };
            let mut fault = Fault::named(&band.id.to_string(), &visible(&clip(&band.kind, 40)));
            (fault.effective, fault.healed) = (Some(at(band.from_ms)), band.to_ms.map(at));
            fault
        })
        .collect();
    let curves = forks.curves();
    let points = curves.iter().flat_map(|(_, curve)| curve.iter());
    let times = points
        .map(|fork| ns(fork.ms))
        .chain(
            faults
                .iter()
                .filter_map(|fault| fault.healed.or(fault.effective)?.ns()),
        )
        .chain(forks.moment.map(|moment| ns(moment.to_ms)));
    let time = TimeAxis {
        end: times.max().unwrap_or(0).max(ns(1.0)),
        faults: &faults,
        phases: &[],
        suspects: &[],
    };
    let styles = [(Ink::Series(0), Dash::Solid), (Ink::Series(2), Dash::Long)];
    let decisive = Fill::plain(Ink::Alarm, 0.45);
    let mut legend = Vec::new();
    for ((name, _), (ink, dash)) in curves.into_iter().zip(styles) {
        legend.push(Key::new(Sample::Line(ink, dash), name));
    }
    if forks.moment.is_some() {
        legend.push(Key::new(Sample::Surface(decisive), "deciding moment"));
    }
    let head = Head {
        title: "Runs that failed, %",
        hint: "replayed up to this time, then finished with other timing",
        legend,
        height: 180.0,
        scale: Some(Scale::linear(0.0, 100.0)),
    };
    let mut chart = Chart::begin(time, head);
    if let Some(moment) = forks.moment {
        let (from, to) = (chart.x(ns(moment.from_ms)), chart.x(ns(moment.to_ms)));
        let frame = Frame {
            x: from,
            // A moment of a few milliseconds would otherwise be invisible.
            w: (to - from).max(3.0),
            ..chart.plot()
        };
        chart.scene.fixed(Shape::Rect(frame, decisive));
    }
    for ((_, points), (ink, dash)) in curves.into_iter().zip(styles) {
        curve(&mut chart, points, ink, dash);
    }
    let summary = "The failure rate, with its 95 % interval, of runs that were replayed up to a \
                   time and then finished with other network and disk timing. Times count from \
                   the start of the shrunk run's main phase.";
    let mut scene = chart.finish("cause", "Cause", summary.to_owned()).scene;
    // The page highlights faults by number, and these are another run's numbers.
    for item in &mut scene.items {
        item.fault = None;
    }
    scene
}

fn curve(chart: &mut Chart<'_>, forks: &[Fork], ink: Ink, dash: Dash) {
    let mut measured: Vec<(i64, [f64; 3])> = forks
        .iter()
        .filter_map(|fork| Some((ns(fork.ms), fork.rate.percent()?)))
        .take(DRAWN)
        .collect();
    if measured.is_empty() {
        return;
    }
    // A search need not measure its points in the order of time.
    measured.sort_by_key(|(at, _)| *at);
    let [low, share, high] = [0_usize, 1, 2].map(|which| {
        let points = measured.iter();
        let points = points.map(|(at, rate)| (chart.x(*at), chart.y(rate[which])));
        points.collect::<Vec<Point>>()
    });
    chart.scene.fixed(Shape::Area {
        parts: vec![low.into_iter().chain(high.into_iter().rev()).collect()],
        fill: Fill::plain(ink, 0.18),
    });
    chart
        .scene
        .fixed(Shape::path(share.clone(), ink, 1.5, dash));
    chart.scene.fixed(Shape::Marks {
        points: share,
        mark: Mark::Dot,
        ink,
        radius: 3.6,
    });
}

/// Converts an untrusted time, bounded so that the axis's arithmetic cannot overflow.
fn ns(ms: f64) -> i64 {
    (ms.clamp(0.0, 1e9) * 1e6) as i64
}
