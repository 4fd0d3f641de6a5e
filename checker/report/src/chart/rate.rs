//! Throughput charts for writes (acknowledged above the axis, failed and indeterminate below) and
//! for reads.
//!
//! The axis is logarithmic, with a row for zero. One large batch is hundreds of times the steady
//! traffic, so on a linear axis the steady traffic and an outage would both lie on the baseline.

use checker_base::text::{axis_number, count};
use checker_draw::{Anchor, Fill, Frame, Ink, Point, Shape, TextStyle};

use super::{Chart, Head, Key, Picture, Readout, Sample, TimeAxis};
use crate::data::Bins;
use crate::data::rate::Rates;

/// A logarithmic y axis that passes through zero, and is mirrored below it.
struct Axis {
    plot: Frame,
    /// The powers of ten below and above zero.
    decades: (i32, i32),
}

impl Axis {
    /// An axis from `-below` to `above`.
    fn new(plot: Frame, below: f64, above: f64) -> Axis {
        let decades = |rate: f64| rate.max(10.0).log10().ceil() as i32;
        let below = if below > 0.0 { decades(below) } else { 0 };
        Axis {
            plot,
            decades: (below, decades(above)),
        }
    }

    /// The height of one power of ten.
    fn decade(&self) -> f64 {
        self.plot.h / f64::from(self.decades.0 + self.decades.1)
    }

    fn y(&self, rate: f64) -> f64 {
        // Linear up to 10, where a logarithm would have no place for zero.
        let decades = match rate.abs() {
            small if small < 10.0 => small / 10.0,
            large => large.log10(),
        };
        self.plot.y + (f64::from(self.decades.1) - decades.copysign(rate)) * self.decade()
    }

    fn draw(&self, chart: &mut Chart<'_>) {
        let words = TextStyle::SMALL.anchored(Anchor::End);
        let every = (words.size * 1.3 / self.decade()).ceil() as i32;
        let powers = -self.decades.0..=self.decades.1;
        for power in powers.filter(|power| power % every == 0) {
            let rate = f64::from(power.signum()) * 10f64.powi(power.abs());
            let (y, ink) = (self.y(rate), if power == 0 { Ink::Axis } else { Ink::Grid });
            let ends = [(self.plot.x, y), (self.plot.right(), y)];
            chart.scene.fixed(Shape::line(&ends, ink, 1.0));
            let at = (self.plot.x - 7.0, y + 3.5);
            chart.scene.words(at, axis_number(rate.abs()), words);
        }
    }
}

/// Messages acknowledged per second, and below the axis those that were not.
pub fn written(time: TimeAxis<'_>, bins: &Bins, rates: &Rates) -> Picture {
    let per_second = |values: &[u64]| per_second(bins, values);
    let (ok, info, fail) = (
        per_second(&rates.ok),
        per_second(&rates.info),
        per_second(&rates.fail),
    );
    let high = ok.iter().copied().fold(0.0, f64::max);
    let below = info.iter().zip(&fail).map(|(a, b)| a + b);
    let low = below.fold(0.0, f64::max);
    let solid = Fill::plain(Ink::Ok, 0.6);
    let mut legend = vec![Key::new(Sample::Surface(solid), "acknowledged")];
    if low > 0.0 {
        let info = Fill::plain(Ink::Info, 0.85);
        let fail = Fill::plain(Ink::Fail, 0.85);
        legend.push(Key::new(Sample::Surface(info), "indeterminate (below)"));
        legend.push(Key::new(Sample::Surface(fail), "failed (below, narrow)"));
    }
    let head = Head {
        title: "Messages written per second",
        hint: "log scale; a gap means that no write was acknowledged",
        legend,
        height: if low > 0.0 { 170.0 } else { 130.0 },
        scale: None,
    };
    let mut chart = Chart::begin(time, head);
    let axis = Axis::new(chart.plot(), low, high);
    axis.draw(&mut chart);
    if rates.totals()[..3] == [0, 0, 0] {
        chart.empty("no message was sent");
    }
    steps(&mut chart, &axis, bins, &ok, Ink::Ok);
    for bin in 0..bins.count {
        let (from, until) = (bins.start(bin), bins.stop(bin));
        bar(
            &mut chart,
            &axis,
            (from, until),
            (0.0, -info[bin]),
            Ink::Info,
        );
        let third = (until - from) / 3;
        let foot = -info[bin];
        let narrow = (from + third, until - third);
        bar(
            &mut chart,
            &axis,
            narrow,
            (foot, foot - fail[bin]),
            Ink::Fail,
        );
    }
    let [acknowledged, indeterminate, failed, _] = rates.totals();
    let summary = format!(
        "Messages written per second: {} acknowledged, {} indeterminate, {} failed in the run; at \
         most {} a second.",
        count(acknowledged),
        count(indeterminate),
        count(failed),
        count(high as u64)
    );
    let mut picture = chart.finish("rate", "Throughput", summary);
    picture.readout = Some(Readout {
        bin: bins.width,
        unit: "msg/s",
        series: vec![
            ("acknowledged".to_owned(), some(&ok)),
            ("indeterminate".to_owned(), some(&info)),
            ("failed".to_owned(), some(&fail)),
        ],
    });
    picture
}

/// Messages returned by polls per second.
pub fn read(time: TimeAxis<'_>, bins: &Bins, rates: &Rates) -> Picture {
    let values = per_second(bins, &rates.read);
    let high = values.iter().copied().fold(0.0, f64::max);
    let head = Head {
        title: "Messages polled per second",
        hint: "log scale; all consumers, including the final reads",
        legend: Vec::new(),
        height: 100.0,
        scale: None,
    };
    let mut chart = Chart::begin(time, head);
    let axis = Axis::new(chart.plot(), 0.0, high);
    axis.draw(&mut chart);
    if high == 0.0 {
        chart.empty("nothing was polled");
    }
    steps(&mut chart, &axis, bins, &values, Ink::Read);
    let [.., total] = rates.totals();
    let summary = format!(
        "Messages polled per second: {} in the run, at most {} a second.",
        count(total),
        count(high as u64)
    );
    let mut picture = chart.finish("read", "Polls", summary);
    picture.readout = Some(Readout {
        bin: bins.width,
        unit: "msg/s",
        series: vec![("polled".to_owned(), some(&values))],
    });
    picture
}

fn per_second(bins: &Bins, values: &[u64]) -> Vec<f64> {
    let rate = |(bin, n): (usize, &u64)| {
        let width = (bins.stop(bin) - bins.start(bin)).max(1);
        // The last bin may be so short that a single message would look like a peak.
        let width = width.max(bins.width / 2);
        *n as f64 * 1e9 / width as f64
    };
    values.iter().enumerate().map(rate).collect()
}

fn some(values: &[f64]) -> Vec<Option<f64>> {
    values.iter().map(|value| Some(value.round())).collect()
}

/// Draws a filled step chart, outlined where it is above zero.
fn steps(chart: &mut Chart<'_>, axis: &Axis, bins: &Bins, values: &[f64], ink: Ink) {
    let mut surfaces: Vec<Vec<Point>> = Vec::new();
    let mut lines: Vec<Vec<Point>> = Vec::new();
    let zero = axis.y(0.0);
    for run in runs(values) {
        let mut top: Vec<Point> = Vec::new();
        for bin in run.clone() {
            let y = axis.y(values[bin]);
            top.push((chart.x(bins.start(bin)), y));
            top.push((chart.x(bins.stop(bin)), y));
        }
        let mut surface = vec![(top[0].0, zero)];
        surface.extend_from_slice(&top);
        surface.push((top[top.len() - 1].0, zero));
        surfaces.push(surface);
        lines.push(top);
    }
    chart.scene.timed(Shape::Area {
        parts: surfaces,
        fill: Fill::plain(ink, 0.45),
    });
    chart.scene.timed(Shape::Path {
        parts: lines,
        ink,
        width: 1.2,
        dash: checker_draw::Dash::Solid,
    });
}

/// Maximal ranges of bins with a value.
fn runs(values: &[f64]) -> Vec<std::ops::Range<usize>> {
    let mut runs: Vec<std::ops::Range<usize>> = Vec::new();
    for (bin, value) in values.iter().enumerate() {
        match runs.last_mut() {
            _ if *value <= 0.0 => {}
            Some(run) if run.end == bin => run.end = bin + 1,
            _ => runs.push(bin..bin + 1),
        }
    }
    runs
}

fn bar(
    chart: &mut Chart<'_>,
    axis: &Axis,
    (from, until): (i64, i64),
    (a, b): (f64, f64),
    ink: Ink,
) {
    if a == b {
        return;
    }
    let (x0, x1) = (chart.x(from), chart.x(until));
    let (top, foot) = (axis.y(a.max(b)), axis.y(a.min(b)));
    let frame = Frame::new(x0, top, (x1 - x0).max(1.0), (foot - top).max(2.5));
    chart
        .scene
        .timed(Shape::Rect(frame, Fill::plain(ink, 0.85)));
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLOT: Frame = Frame {
        x: 0.0,
        y: 0.0,
        w: 100.0,
        h: 130.0,
    };

    #[test]
    fn steady_traffic_stands_clear_of_an_outage_beside_large_batches() {
        let axis = Axis::new(PLOT, 0.0, 100_000.0);
        assert_eq!((axis.y(0.0), axis.y(100_000.0)), (130.0, 0.0));
        assert!(axis.y(0.0) - axis.y(200.0) > PLOT.h / 3.0);
    }

    #[test]
    fn unacknowledged_messages_are_mirrored_below_zero() {
        let axis = Axis::new(PLOT, 100.0, 1_000.0);
        assert_eq!(
            [1_000.0, 0.0, -100.0].map(|rate| axis.y(rate)),
            [0.0, 78.0, 130.0]
        );
    }
}
