//! Realtime lag: a lower bound on the age of records that a poll did not return.

use checker_base::text::duration;
use checker_history::History;

use super::lines::{About, lines, worst_first};
use super::{Picture, Timeline};
use crate::data::Bins;
use crate::data::names::Names;
use crate::data::realtime_lag::RealtimeLag;

/// By partition.
#[must_use]
pub fn by_partition(
    time: Timeline<'_>,
    bins: &Bins,
    names: &Names<'_>,
    lag: &RealtimeLag,
) -> Picture {
    let keys = names.keys.iter().map(|key| (key, &lag.keys[key.at()]));
    let read = keys.filter(|(_, values)| values.iter().any(Option::is_some));
    let series = read.map(|(key, values)| (names.short(key).to_owned(), milliseconds(values)));
    let summary = match lag.worst {
        None => "Realtime lag: nobody read but in complete passes.".to_owned(),
        Some(worst) => format!(
            "How stale reads were at least, over time, by partition: at worst {} on {}.",
            duration(worst.lag),
            names.short(worst.key)
        ),
    };
    let about = About {
        id: "realtime-lag",
        name: "Realtime lag",
        title: "How stale reads were, by partition",
        hint: "milliseconds for which the next record had existed, at least, when a poll began",
        unit: "ms",
        summary,
        empty: lag
            .worst
            .is_none()
            .then_some("nobody read but in complete passes"),
    };
    lines(time, bins, about, worst_first(series.collect()))
}

/// By consumer.
#[must_use]
pub fn by_consumer(
    time: Timeline<'_>,
    bins: &Bins,
    history: &History,
    lag: &RealtimeLag,
) -> Picture {
    let processes = lag.processes.iter();
    let series =
        processes.map(|(id, values)| (history.process(*id).to_string(), milliseconds(values)));
    let summary = match lag.worst {
        None => "Realtime lag: nobody read but in complete passes.".to_owned(),
        Some(worst) => format!(
            "How stale reads were at least, over time, by consumer: at worst {}, {}.",
            duration(worst.lag),
            history.process(worst.process)
        ),
    };
    let about = About {
        id: "realtime-lag-consumers",
        name: "Realtime lag by consumer",
        title: "How stale reads were, by consumer",
        hint: "the same, by who read; complete passes are left out",
        unit: "ms",
        summary,
        empty: lag
            .worst
            .is_none()
            .then_some("nobody read but in complete passes"),
    };
    lines(time, bins, about, worst_first(series.collect()))
}

/// Converts ns to ms, with two decimals.
fn milliseconds(values: &[Option<i64>]) -> Vec<Option<f64>> {
    let milliseconds = |ns: i64| (ns as f64 / 1e4).round() / 100.0;
    values.iter().map(|value| value.map(milliseconds)).collect()
}
