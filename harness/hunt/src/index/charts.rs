//! The charts of the index: bars of verdicts by night, and sparklines for table rows.

use checker_draw::ink::FaultInk;
use checker_draw::{Anchor, Fill, Frame, Ink, Mark, Scene, Shape, TextStyle};
use checker_report::chart::WIDTH;
use checker_report::chart::scale::Scale;
use checker_verdict::Conclusion;

use super::overview::in_words;
use super::trends::Verdicts;

fn blank(w: f64, h: f64, summary: String) -> Scene {
    Scene {
        size: (w, h),
        plot: Frame {
            x: 0.0,
            y: 0.0,
            w,
            h,
        },
        items: Vec::new(),
        summary,
    }
}

/// The layers of a bar, from the bottom up.
fn layers() -> [(&'static str, Fill); 3] {
    let hatched = Fill {
        hatch: Some(FaultInk::Kill),
        ..Fill::plain(Ink::Axis, 0.4)
    };
    [
        ("valid", Fill::plain(Ink::Read, 0.45)),
        ("inconclusive", hatched),
        ("invalid or stalled", Fill::plain(Ink::Alarm, 1.0)),
    ]
}

/// The numbers of valid, inconclusive and failed runs.
pub fn layered(verdicts: &Verdicts) -> [u64; 3] {
    let mut sums = [0; 3];
    for (verdict, runs) in verdicts {
        sums[match verdict {
            Conclusion::Valid => 0,
            Conclusion::Infrastructure | Conclusion::Vacuous | Conclusion::Unknown => 1,
            Conclusion::Invalid | Conclusion::Stalled => 2,
        }] += runs;
    }
    sums
}

/// A bar for each night, with the number of its failures above it.
pub fn bars(nights: &[(&str, Verdicts)]) -> Scene {
    let failing = nights
        .iter()
        .filter(|(_, verdicts)| layered(verdicts)[2] > 0)
        .count();
    let summary = format!(
        "Runs by night: {failing} of {} nights had a failure.",
        nights.len()
    );
    let mut scene = blank(WIDTH, 216.0, summary);
    let plot = Frame {
        x: 48.0,
        y: 50.0,
        w: WIDTH - 66.0,
        h: 142.0,
    };
    scene.words((4.0, 17.0), "Runs by night", TextStyle::TITLE);
    let mut x = WIDTH - 340.0;
    for (word, fill) in layers() {
        scene.fixed(Shape::Rect(
            Frame {
                x,
                y: 8.0,
                w: 20.0,
                h: 10.0,
            },
            fill,
        ));
        scene.words((x + 25.0, 17.0), word, TextStyle::SMALL.inked(Ink::Text));
        x += TextStyle::SMALL.width(word) + 40.0;
    }
    let most = nights
        .iter()
        .map(|(_, verdicts)| verdicts.values().sum::<u64>())
        .max();
    let scale = Scale::linear(0.0, most.unwrap_or(0) as f64);
    for tick in scale.ticks() {
        let y = plot.bottom() - scale.share(tick) * plot.h;
        scene.fixed(Shape::line(
            &[(plot.x, y), (plot.right(), y)],
            Ink::Grid,
            1.0,
        ));
        scene.words(
            (plot.x - 7.0, y + 3.5),
            scale.label(tick),
            TextStyle::SMALL.anchored(Anchor::End),
        );
    }
    let step = plot.w / nights.len().max(7) as f64;
    let centred = TextStyle::SMALL.anchored(Anchor::Middle);
    for (at, (night, verdicts)) in nights.iter().enumerate() {
        let (middle, mut y) = (plot.x + (at as f64 + 0.5) * step, plot.bottom());
        let sums = layered(verdicts);
        for ((_, fill), runs) in layers().into_iter().zip(sums).filter(|(_, runs)| *runs > 0) {
            // One failure among thousands of runs must stay visible.
            let h = (scale.share(runs as f64) * plot.h).max(4.0);
            y -= h;
            let bar = Frame {
                x: middle - step * 0.35,
                y,
                w: step * 0.7,
                h,
            };
            scene.noted(
                Shape::Rect(bar, fill),
                format!("{night}: {}", in_words(verdicts)),
                None,
            );
        }
        if sums[2] > 0 {
            scene.words(
                (middle, y - 4.0),
                sums[2].to_string(),
                centred.inked(Ink::Alarm).bold(),
            );
        }
        if (nights.len() - 1 - at).is_multiple_of((72.0 / step).ceil() as usize) {
            scene.words(
                (middle.min(WIDTH - 34.0), plot.bottom() + 16.0),
                *night,
                centred,
            );
        }
    }
    scene
}

/// A sparkline of one metric by night, with its range. The axis starts at 0, so that noise is not
/// exaggerated.
pub fn spark(values: &[(&str, Option<u64>)], shown: fn(u64) -> String) -> Option<Scene> {
    let known = values.iter().filter_map(|(_, value)| *value);
    let (least, most) = (known.clone().min()?, known.max()?);
    let range = match least == most {
        true => shown(most),
        false => format!("{} to {}", shown(least), shown(most)),
    };
    let mut scene = blank(290.0, 36.0, format!("Over the nights: {range}"));
    scene.fixed(Shape::line(&[(0.0, 32.0), (180.0, 32.0)], Ink::Grid, 1.0));
    scene.words((188.0, 22.0), range, TextStyle::SMALL);
    let step = 172.0 / (values.len() - 1).max(1) as f64;
    let mut points = Vec::new();
    for (ago, (night, value)) in values.iter().rev().enumerate() {
        let Some(value) = *value else {
            continue;
        };
        let point = (
            176.0 - ago as f64 * step,
            32.0 - 28.0 * value as f64 / most.max(1) as f64,
        );
        let radius = if ago == 0 { 3.2 } else { 1.8 };
        let dot = Shape::Marks {
            points: vec![point],
            mark: Mark::Dot,
            ink: Ink::Ok,
            radius,
        };
        scene.noted(dot, format!("{night}: {}", shown(value)), None);
        points.push(point);
    }
    scene.fixed(Shape::line(&points, Ink::Ok, 1.3));
    points.extend([(points.last()?.0, 32.0), (points[0].0, 32.0)]);
    scene.fixed(Shape::Area {
        parts: vec![points],
        fill: Fill::plain(Ink::Ok, 0.14),
    });
    // Draw the dots last, so that the pointer can hover over them.
    scene.items.reverse();
    Some(scene)
}
