//! The report's charts. All share one time axis with the faults as labelled bands, so that
//! simultaneous events line up vertically.

pub mod availability;
pub mod bands;
pub(crate) mod cause;
pub(crate) mod incident;
pub mod lanes;
pub mod latency;
pub mod leaders;
pub mod lines;
pub mod operations;
pub mod rate;
pub mod realtime_lag;
pub(crate) mod requests;
pub mod scale;
pub mod story;
pub mod unseen;
pub mod watermark;

use crate::data::Bins;
use checker_base::text::moment;
use checker_draw::{Anchor, Dash, Fill, Frame, Ink, Mark, Point, Scene, Shape, TextStyle, font};

use checker_analysis::timeline::Fault;
use scale::Scale;

/// Width of every picture, in CSS pixels.
pub const WIDTH: f64 = 1080.0;
/// Room left of the plot, for the labels of the y axis and of rows.
pub(crate) const LEFT: f64 = 104.0;
/// Room right of the plot.
pub(crate) const RIGHT: f64 = 18.0;

/// A chart with its title and data.
#[derive(Clone, Debug, PartialEq)]
pub struct Picture {
    /// Identifier within the page, and the PNG's file name without its extension.
    pub id: &'static str,
    /// Heading.
    pub title: String,
    /// The drawing.
    pub scene: Scene,
    /// The values shown at the cursor and in the table beside the chart.
    pub readout: Option<Readout>,
}

/// Values by bin, as a script and the table beside a picture show them.
#[derive(Clone, Debug, PartialEq)]
pub struct Readout {
    /// Width of a bin in ns.
    pub bin: i64,
    /// Unit of the values.
    pub unit: &'static str,
    /// Name and values of each series.
    pub series: Vec<(String, Vec<Option<f64>>)>,
}

/// The time axis that all charts share.
#[derive(Clone, Copy, Debug)]
pub struct TimeAxis<'a> {
    /// End of the run in ns.
    pub end: i64,
    /// Faults, in order.
    pub faults: &'a [Fault],
    /// Beginnings of phases, in order.
    pub phases: &'a [(i64, String)],
    /// The ids of the faults that stand out, because the first incident names them.
    pub suspects: &'a [String],
}

impl TimeAxis<'_> {
    /// The x coordinate of a time.
    pub fn x(&self, ns: i64) -> f64 {
        let share = ns.clamp(0, self.end) as f64 / self.end.max(1) as f64;
        LEFT + share * (WIDTH - LEFT - RIGHT)
    }
}

/// How a legend shows a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sample {
    /// A line.
    Line(Ink, Dash),
    /// A mark.
    Mark(Ink, Mark),
    /// A filled area.
    Surface(Fill),
}

/// One entry of a legend.
#[derive(Clone, Debug, PartialEq)]
pub struct Key {
    /// The swatch.
    pub sample: Sample,
    /// The label.
    pub word: String,
}

impl Key {
    /// An entry.
    pub fn new(sample: Sample, word: impl Into<String>) -> Key {
        Key {
            sample,
            word: word.into(),
        }
    }
}

/// A chart's title, legend, height and y axis.
pub struct Head<'a> {
    /// Title, with the unit.
    pub title: &'a str,
    /// What to look for, in a few words.
    pub hint: &'a str,
    /// Legend.
    pub legend: Vec<Key>,
    /// Height of the plot.
    pub height: f64,
    /// The y axis; `None` if the plot has rows.
    pub scale: Option<Scale>,
}

/// A picture being drawn.
pub struct Chart<'a> {
    /// The drawing so far.
    pub scene: Scene,
    /// The time axis.
    pub time: TimeAxis<'a>,
    scale: Option<Scale>,
}

impl<'a> Chart<'a> {
    /// Draws title, legend, bands, grid and axes.
    pub fn begin(time: TimeAxis<'a>, head: Head<'_>) -> Chart<'a> {
        let mut scene = Scene::default();
        scene.words((4.0, 17.0), head.title, TextStyle::TITLE);
        let title = TextStyle::TITLE.width(head.title);
        let mut below = 26.0;
        let legend = legend_width(&head.legend);
        let hint_from = 4.0 + title + 12.0;
        let mut hint_room = WIDTH - RIGHT - hint_from;
        if !head.legend.is_empty() {
            let beside = WIDTH - RIGHT - legend;
            if beside > hint_from + TextStyle::SMALL.width(head.hint) + 16.0 {
                draw_legend(&mut scene, &head.legend, (beside, 17.0));
                hint_room = beside - hint_from - 16.0;
            } else {
                below = draw_legend(&mut scene, &head.legend, (LEFT, 35.0)) + 9.0;
            }
        }
        let hint = font::fit(head.hint, TextStyle::SMALL.size, false, hint_room);
        scene.words((hint_from, 17.0), hint, TextStyle::SMALL);
        let bands = bands::Bands::of(time);
        let plot = Frame::new(
            LEFT,
            below + bands.height(),
            WIDTH - LEFT - RIGHT,
            head.height,
        );
        scene.plot = Frame {
            y: below,
            h: plot.bottom() - below,
            ..plot
        };
        bands.draw(&mut scene, &plot);
        let mut chart = Chart {
            scene,
            time,
            scale: head.scale,
        };
        chart.scene.size = (WIDTH, plot.bottom() + 20.0);
        chart.axes(&plot);
        chart.scene.plot = plot;
        chart
    }

    /// The part of the picture below the labels of the bands.
    pub fn plot(&self) -> Frame {
        self.scene.plot
    }

    /// The x coordinate of a time.
    pub fn x(&self, ns: i64) -> f64 {
        self.time.x(ns)
    }

    /// The y coordinate of a value.
    pub fn y(&self, value: f64) -> f64 {
        let share = self.scale.map_or(0.0, |scale| scale.share(value));
        let plot = self.plot();
        plot.bottom() - share * plot.h
    }

    /// Finishes the picture. The clip area includes the bands' labels, which move on zoom.
    pub fn finish(mut self, id: &'static str, title: &str, summary: String) -> Picture {
        let plot = self.scene.plot;
        let top = plot.y - bands::Bands::of(self.time).height();
        self.scene.plot = Frame {
            y: top,
            h: plot.bottom() - top,
            ..plot
        };
        self.scene.summary = summary;
        Picture {
            id,
            title: title.to_owned(),
            scene: self.scene,
            readout: None,
        }
    }

    /// Writes the name of a row to the left of the plot.
    fn name_row(&mut self, name: &str, middle: f64) {
        let name = ending(name, LEFT - 9.0);
        let words = TextStyle::SMALL.anchored(Anchor::End);
        self.scene.words((LEFT - 7.0, middle + 3.5), name, words);
    }

    /// The unbroken parts of a line through one value for each bin. Values that are at most
    /// `bridge` bins apart are joined.
    fn unbroken_parts(
        &self,
        bins: &Bins,
        values: impl Iterator<Item = Option<f64>>,
        bridge: usize,
    ) -> Vec<Vec<Point>> {
        let mut parts: Vec<Vec<Point>> = Vec::new();
        let mut last: Option<usize> = None;
        for (bin, value) in values.enumerate() {
            let Some(value) = value else {
                continue;
            };
            let middle = i64::midpoint(bins.start(bin), bins.stop(bin));
            let point = (self.x(middle), self.y(value));
            match parts.last_mut() {
                Some(part) if last.is_some_and(|last| bin - last <= bridge) => part.push(point),
                _ => parts.push(vec![point]),
            }
            last = Some(bin);
        }
        parts
    }

    /// Draws the parts of a line. A part with only one point becomes a dot of that radius.
    fn draw_parts(
        &mut self,
        parts: Vec<Vec<Point>>,
        (ink, dash): (Ink, Dash),
        width: f64,
        radius: f64,
    ) {
        let (parts, single): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| part.len() > 1);
        self.scene.timed(Shape::Path {
            parts,
            ink,
            width,
            dash,
        });
        if !single.is_empty() {
            self.scene.timed(Shape::Marks {
                points: single.into_iter().flatten().collect(),
                mark: Mark::Dot,
                ink,
                radius,
            });
        }
    }

    /// Writes a message in the middle of an empty plot.
    pub fn empty(&mut self, why: &str) {
        let plot = self.plot();
        let at = (plot.x + plot.w / 2.0, plot.y + plot.h / 2.0 + 4.0);
        let words = TextStyle::SMALL.sized(12.0).anchored(Anchor::Middle);
        self.scene.words(at, why, words.haloed());
    }

    fn axes(&mut self, plot: &Frame) {
        if let Some(scale) = self.scale {
            for tick in scale.ticks() {
                let y = plot.bottom() - scale.share(tick) * plot.h;
                self.scene.fixed(Shape::line(
                    &[(plot.x, y), (plot.right(), y)],
                    Ink::Grid,
                    1.0,
                ));
                let words = TextStyle::SMALL.anchored(Anchor::End);
                self.scene
                    .words((plot.x - 7.0, y + 3.5), scale.label(tick), words);
            }
        }
        let foot = plot.bottom();
        self.scene.fixed(Shape::line(
            &[(plot.x, foot), (plot.right(), foot)],
            Ink::Axis,
            1.0,
        ));
        for (from, _) in self.time.phases.iter().filter(|(from, _)| *from > 0) {
            let x = self.time.x(*from);
            self.scene.timed(Shape::path(
                vec![(x, plot.y), (x, foot)],
                Ink::Axis,
                1.0,
                Dash::Dots,
            ));
        }
        for tick in scale::time_ticks(self.time.end) {
            let x = self.time.x(tick);
            self.scene
                .tick(Shape::line(&[(x, foot), (x, foot + 4.0)], Ink::Axis, 1.0));
            let anchor = match x > WIDTH - RIGHT - 14.0 {
                true => Anchor::End,
                false => Anchor::Middle,
            };
            let words = TextStyle::SMALL.anchored(anchor);
            let label = words.at((x, foot + 15.0), scale::time_label(tick));
            self.scene.tick(label);
        }
    }
}

/// Shortens a partition's name at its beginning, because its end tells it from the others.
fn ending(name: &str, room: f64) -> String {
    let backwards: String = name.chars().rev().collect();
    let fitted = font::fit(&backwards, TextStyle::SMALL.size, false, room);
    fitted.chars().rev().collect()
}

const SAMPLE: f64 = 20.0;
const BETWEEN: f64 = 16.0;

fn legend_width(legend: &[Key]) -> f64 {
    let keys = legend.iter();
    keys.map(|key| SAMPLE + 5.0 + TextStyle::SMALL.width(&key.word) + BETWEEN)
        .sum::<f64>()
        - BETWEEN
}

/// Draws a legend, wrapping as needed. Returns the baseline of the last line.
fn draw_legend(scene: &mut Scene, legend: &[Key], from: (f64, f64)) -> f64 {
    let (mut x, mut y) = from;
    for key in legend {
        let width = SAMPLE + 5.0 + TextStyle::SMALL.width(&key.word);
        if x + width > WIDTH - RIGHT + 1.0 && x > from.0 {
            x = from.0;
            y += 16.0;
        }
        let middle = y - 3.5;
        match key.sample {
            Sample::Line(ink, dash) => scene.fixed(Shape::path(
                vec![(x, middle), (x + SAMPLE, middle)],
                ink,
                2.0,
                dash,
            )),
            Sample::Mark(ink, mark) => {
                scene.fixed(Shape::mark((x + SAMPLE / 2.0, middle), mark, ink, 3.6))
            }
            Sample::Surface(fill) => {
                let frame = Frame::new(x, middle - 5.0, SAMPLE, 10.0);
                scene.fixed(Shape::Rect(frame, fill));
            }
        }
        let words = TextStyle::SMALL.inked(Ink::Text);
        scene.words((x + SAMPLE + 5.0, y), key.word.clone(), words);
        x += width + BETWEEN;
    }
    y
}

/// `from 12.30 s to 14.10 s`
pub fn span(from: i64, until: i64) -> String {
    format!("from {} to {}", moment(from), moment(until))
}
