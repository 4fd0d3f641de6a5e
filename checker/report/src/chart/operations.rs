//! The frame into which the page's script draws single operations, a lane for each client.

use checker_draw::{Fill, Ink, Mark};

use super::{Chart, Head, Key, Picture, Sample, TimeAxis};

/// Draws title, legend, faults and the time axis.
pub fn frame(time: TimeAxis<'_>) -> Picture {
    let head = Head {
        title: "Operations by client",
        hint: "from invocation to completion",
        legend: vec![
            Key::new(Sample::Surface(Fill::plain(Ink::Ok, 0.7)), "ok"),
            Key::new(Sample::Mark(Ink::Info, Mark::Triangle), "indeterminate"),
            Key::new(Sample::Mark(Ink::Fail, Mark::Cross), "failed"),
            Key::new(
                Sample::Mark(Ink::Alarm, Mark::Diamond),
                "part of a violation",
            ),
        ],
        height: HEIGHT,
        scale: None,
    };
    let summary = "Operations by client over time; the table below lists the same operations.";
    Chart::begin(time, head).finish("operations", "Operations", summary.to_owned())
}

/// The total height of all lanes, in CSS pixels.
pub(crate) const HEIGHT: f64 = 320.0;
