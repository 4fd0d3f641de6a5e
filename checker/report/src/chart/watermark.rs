//! High watermark lag over time: acknowledged messages not covered by a broker's reported high
//! watermark, and follower lag from the brokers' own metrics.

use checker_base::text::{count, plural};

use super::lines::{About, Series, lines, worst_first};
use super::{Picture, TimeAxis};
use crate::data::Bins;
use crate::data::names::Names;
use crate::data::watermark::WatermarkLag;

/// The lag of `list-offsets` responses behind acknowledgements.
pub fn by_partition(
    time: TimeAxis<'_>,
    bins: &Bins,
    names: &Names<'_>,
    lag: &WatermarkLag,
) -> Picture {
    let sampled = names
        .keys
        .iter()
        .filter(|key| lag.keys[key.at()].iter().any(Option::is_some));
    let series = sampled.map(|key| {
        let values = lag.keys[key.at()].iter();
        let values = values
            .map(|value| value.map(|value| value as f64))
            .collect();
        (names.short(key).to_owned(), values)
    });
    let series = worst_first(series.collect());
    let summary = match lag.answers {
        0 => "High watermark lag: no ListOffsets response was recorded.".to_owned(),
        answers => format!(
            "High watermark lag over time, by partition: of {} ListOffsets responses, {} excluded \
             an acknowledged message; the worst excluded {}.",
            count(answers),
            count(lag.behind),
            plural(lag.worst, "message", "messages")
        ),
    };
    let empty = match (lag.answers, lag.behind) {
        (0, _) => Some("no ListOffsets response was recorded"),
        (_, 0) => Some("every high watermark included all messages acknowledged before it"),
        _ => None,
    };
    let hint = match lag.deposed {
        0 => "must be zero with acks=all, even during faults".to_owned(),
        n => format!("must be zero with acks=all ({n} responses from deposed leaders omitted)"),
    };
    let about = About {
        id: "watermark-lag",
        name: "High watermark lag",
        title: "Acknowledged messages above the high watermark",
        hint: &hint,
        unit: "messages",
        summary,
        empty,
    };
    lines(time, bins, about, series)
}

/// Watermark lag of followers, by the brokers' metrics.
pub fn by_follower(time: TimeAxis<'_>, bins: &Bins, series: Vec<Series>) -> Picture {
    let series = worst_first(series);
    let worst = series
        .iter()
        .flat_map(|(_, values)| values.iter().flatten())
        .copied()
        .fold(0.0, f64::max);
    let about = About {
        id: "watermark-lag-followers",
        name: "High watermark lag",
        title: "High watermark lag by follower",
        hint: "messages, from the brokers' metrics; grows while a follower is cut off",
        unit: "messages",
        summary: format!(
            "High watermark lag by follower over time, from the brokers' metrics: at worst {} \
             messages.",
            count(worst as u64)
        ),
        empty: None,
    };
    lines(time, bins, about, series)
}
