//! Draws faults in lanes above a plot. Overlapping faults get different lanes, and only the first
//! lane tints the plot, so that tints never add up.
//!
//! Three shades show a fault's stage: requested (faint), effective (tinted and hatched), and
//! healing (faint).

use checker_analysis::timeline::{Fault, fault_name};
use checker_base::text::clip;
use checker_draw::{Dash, Fill, Frame, Ink, Scene, Shape, TextStyle};

use super::{RIGHT, TimeAxis, WIDTH, span};
use crate::data::faults::{OnAxis, ns};

const LABELLED_LANE: f64 = 15.0;
const THIN_LANE: f64 = 4.0;
/// If the faults that no incident names need more lanes, those are thin.
const LABELLED_LANES_MAX: usize = 2;
const LABEL: TextStyle = TextStyle {
    size: 10.0,
    ink: Ink::Text,
    bold: true,
    halo: true,
    ..TextStyle::SMALL
};

/// A fault with its place on the x axis.
pub struct Bar<'a> {
    pub fault: &'a Fault,
    is_suspect: bool,
    /// Its extent, with that of its label.
    left: f64,
    right: f64,
    label: Option<(f64, String)>,
}

impl<'a> Bar<'a> {
    /// It gets the first label that fits. A suspect gets its number even if that does not.
    pub fn new(time: &TimeAxis<'_>, fault: &'a Fault, labels: Vec<String>) -> Option<Self> {
        let (from, until) = (time.x(fault.start()?), time.x(fault.until(time.end)));
        let is_suspect = time.suspects.contains(&fault.id);
        let number = format!("#{}", clip(&fault.id, 12));
        let mut labels = labels.into_iter().chain([number.clone()]);
        let mut bar = Self {
            fault,
            is_suspect,
            left: time.x(fault.injected()?),
            right: time.x(fault.ceased(time.end)),
            label: None,
        };
        if let Some(label) = labels.find(|label| LABEL.width(label) + 6.0 <= until - from) {
            bar.label = Some(((from + until - LABEL.width(&label)) / 2.0, label));
        } else if is_suspect {
            let width = LABEL.width(&number) + 4.0;
            let has_room = until + width <= WIDTH - RIGHT;
            let x = if has_room { until + 3.0 } else { from - width };
            (bar.left, bar.right) = (bar.left.min(x), bar.right.max(x + width));
            bar.label = Some((x, number));
        }
        Some(bar)
    }

    /// Draws it between the top and the bottom of a lane.
    pub fn draw(&self, scene: &mut Scene, time: &TimeAxis<'_>, top: f64, height: f64) {
        let fault = self.fault;
        let ink = Ink::Fault(fault.ink());
        for stage in stages(fault, time.end) {
            let is_thin = height <= THIN_LANE;
            let fill = Fill {
                ink,
                alpha: if is_thin {
                    stage.alpha * 2.0
                } else {
                    stage.alpha
                },
                hatch: (stage.is_effective && !is_thin).then(|| fault.ink()),
            };
            let shape = Shape::Rect(stage.frame(time, top, height), fill);
            scene.noted(shape, note(fault, time.end), Some(fault.position as usize));
        }
        if self.is_suspect
            && let Some(from) = fault.start()
        {
            let (left, right) = (time.x(from), time.x(fault.until(time.end)));
            let frame = Frame::new(left, top, right - left, height);
            scene.timed(Shape::outline(&frame, Ink::Alarm, 1.6));
        }
        if let Some((x, label)) = self.label.as_ref().filter(|_| height > THIN_LANE) {
            let style = if self.is_suspect {
                LABEL.inked(Ink::Alarm)
            } else {
                LABEL
            };
            scene.timed(style.at((*x, top + height / 2.0 + 3.5), label));
        }
    }
}

/// Puts bars into as few lanes as possible.
pub fn lanes<'a>(mut bars: Vec<Bar<'a>>) -> Vec<Vec<Bar<'a>>> {
    bars.sort_by(|a, b| a.left.total_cmp(&b.left));
    let mut lanes: Vec<Vec<Bar>> = Vec::new();
    for bar in bars {
        let is_free = |lane: &&mut Vec<Bar>| lane.last().is_none_or(|last| last.right <= bar.left);
        match lanes.iter_mut().find(is_free) {
            Some(lane) => lane.push(bar),
            None => lanes.push(vec![bar]),
        }
    }
    lanes
}

/// The lanes above one plot, each with its height. The suspects' lanes are next to the plot.
pub struct Bands<'a> {
    time: TimeAxis<'a>,
    lanes: Vec<(f64, Vec<Bar<'a>>)>,
}

impl<'a> Bands<'a> {
    pub fn of(time: TimeAxis<'a>) -> Self {
        let bar = |fault: &'a Fault| {
            let short = format!("#{} {}", fault.id, fault_name(&fault.kind));
            Bar::new(&time, fault, vec![fault.label(), short])
        };
        let bars = time
            .faults
            .iter()
            .filter(|fault| !fault.skipped)
            .filter_map(bar);
        let (suspects, others) = bars.partition(|bar| bar.is_suspect);
        let (suspects, others) = (lanes(suspects), lanes(others));
        let height = if others.len() <= LABELLED_LANES_MAX {
            LABELLED_LANE
        } else {
            THIN_LANE
        };
        let suspects = suspects.into_iter().map(|lane| (LABELLED_LANE, lane));
        let others = others.into_iter().map(|lane| (height, lane));
        Self {
            time,
            lanes: suspects.chain(others).collect(),
        }
    }

    pub fn height(&self) -> f64 {
        self.lanes.iter().map(|(height, _)| height).sum::<f64>() + 2.0
    }

    pub fn draw(&self, scene: &mut Scene, plot: &Frame) {
        let tinting = self.lanes.first().filter(|(height, _)| *height > THIN_LANE);
        for bar in tinting.iter().flat_map(|(_, lane)| lane) {
            self.tint(scene, bar.fault, plot);
        }
        let mut top = plot.y;
        for (height, lane) in &self.lanes {
            top -= height;
            lane.iter()
                .for_each(|bar| bar.draw(scene, &self.time, top, height - 1.0));
        }
    }

    /// Tints the plot, with lines where the fault takes effect and where it is healed.
    fn tint(&self, scene: &mut Scene, fault: &Fault, plot: &Frame) {
        let ink = Ink::Fault(fault.ink());
        for stage in stages(fault, self.time.end) {
            let frame = stage.frame(&self.time, plot.y, plot.h);
            scene.banded(
                Shape::Rect(frame, Fill::plain(ink, stage.alpha * 0.4)),
                fault.position as usize,
            );
        }
        for (at, dash) in [
            (fault.start(), Dash::Solid),
            (ns(fault.healed), Dash::Short),
        ] {
            if let Some(x) = at.map(|at| self.time.x(at)) {
                let ends = vec![(x, plot.y), (x, plot.bottom())];
                scene.timed(Shape::path(ends, ink, 0.8, dash));
            }
        }
    }
}

/// A fault's one-line tooltip.
fn note(fault: &Fault, end: i64) -> String {
    let mut note = clip(&fault.label(), 80);
    note.extend(
        fault
            .role()
            .map(|role| format!(", aimed at the {}", clip(&role, 80))),
    );
    let targets = fault.targets_in_words();
    if !targets.is_empty() {
        note += &format!(" ({})", clip(&targets, 120));
    }
    note.extend(
        fault
            .start()
            .map(|from| format!(": {}", span(from, fault.until(end)))),
    );
    note.extend(
        fault
            .trouble()
            .map(|trouble| format!(" [{}]", clip(&trouble, 200))),
    );
    note
}

struct Stage {
    from: i64,
    until: i64,
    alpha: f64,
    is_effective: bool,
}

impl Stage {
    fn frame(&self, time: &TimeAxis<'_>, y: f64, h: f64) -> Frame {
        let x = time.x(self.from);
        Frame::new(x, y, (time.x(self.until) - x).max(1.0), h)
    }
}

fn stages(fault: &Fault, end: i64) -> impl Iterator<Item = Stage> {
    let healed = fault.until(end);
    let stage = |from: Option<i64>, until, alpha, is_effective| {
        let from = from.filter(|from| *from < until || is_effective && *from == until)?;
        Some(Stage {
            from,
            until,
            alpha,
            is_effective,
        })
    };
    let stages = [
        stage(
            ns(fault.asked),
            ns(fault.effective).unwrap_or(healed),
            0.10,
            false,
        ),
        stage(ns(fault.effective), healed, 0.30, true),
        stage(Some(healed), fault.ceased(end), 0.15, false),
    ];
    stages.into_iter().flatten()
}
