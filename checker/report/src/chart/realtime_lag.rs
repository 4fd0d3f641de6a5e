//! Realtime lag: a lower bound on the age of records that a poll did not return.

use checker_base::text::duration;
use checker_history::{Function, History};

use super::lines::{About, lines, worst_first};
use super::{Picture, TimeAxis};
use crate::data::Bins;
use crate::data::names::Names;
use crate::data::realtime_lag::RealtimeLag;

/// By partition.
pub fn by_partition(
    time: TimeAxis<'_>,
    bins: &Bins,
    names: &Names<'_>,
    lag: &RealtimeLag,
) -> Picture {
    let keys = names.keys.iter().map(|key| (key, &lag.keys[key.at()]));
    let read = keys.filter(|(_, values)| values.iter().any(Option::is_some));
    let series = read.map(|(key, values)| (names.short(key).to_owned(), milliseconds(values)));
    let summary = match lag.worst {
        None => "Consumer lag: no consumer polled outside the final reads.".to_owned(),
        Some(worst) => format!(
            "Consumer lag (lower bound) over time, by partition: at worst {} on {}.",
            duration(worst.lag),
            names.short(worst.key)
        ),
    };
    let about = About {
        id: "realtime-lag",
        name: "Consumer lag",
        title: "Consumer lag by partition",
        hint: "in ms (lower bound)",
        unit: "ms",
        summary,
        empty: lag
            .worst
            .is_none()
            .then_some("no consumer polled outside the final reads"),
    };
    lines(time, bins, about, worst_first(series.collect()))
}

/// By consumer.
pub(crate) fn by_consumer(
    time: TimeAxis<'_>,
    bins: &Bins,
    history: &History,
    lag: &RealtimeLag,
) -> Picture {
    let processes = lag.processes.iter();
    let series = processes.map(|(id, values)| {
        (
            history.process(*id).name_in(Function::Poll),
            milliseconds(values),
        )
    });
    let summary = match lag.worst {
        None => "Consumer lag: no consumer polled outside the final reads.".to_owned(),
        Some(worst) => format!(
            "Consumer lag (lower bound) over time, by consumer: at worst {}, for {}.",
            duration(worst.lag),
            history.process(worst.process).name_in(Function::Poll)
        ),
    };
    let about = About {
        id: "realtime-lag-consumers",
        name: "Consumer lag by consumer",
        title: "Consumer lag by consumer",
        hint: "in ms (lower bound), without the final reads",
        unit: "ms",
        summary,
        empty: lag
            .worst
            .is_none()
            .then_some("no consumer polled outside the final reads"),
    };
    lines(time, bins, about, worst_first(series.collect()))
}

/// Converts ns to ms, with two decimals.
fn milliseconds(values: &[Option<i64>]) -> Vec<Option<f64>> {
    let milliseconds = |ns: i64| (ns as f64 / 1e4).round() / 100.0;
    values.iter().map(|value| value.map(milliseconds)).collect()
}
