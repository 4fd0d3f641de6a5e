//! Charts of both runs on one time axis. It starts at each run's main phase, because schedules
//! count from there and cluster startup times vary.

use checker_base::text::count;

use crate::chart::lanes::{self, Sighting};
use crate::chart::lines::{About, lines};
use crate::chart::{Picture, TimeAxis};
use crate::data::{self, Bins};
use crate::digest::main_phase;
use crate::facts::Facts;
use checker_history::Moment;

/// The labels of the two runs.
pub const NAMES: [&str; 2] = ["A", "B"];

/// Few enough for a bin to hold several batches, so that two lines can be told apart.
const COLUMNS: usize = 120;

type Measure = fn(&Facts<'_>, &Bins) -> Vec<Option<f64>>;

/// Identifier, title, unit, and how it is measured.
const LINES: [(&str, &str, &str, Measure); 5] = [
    ("rate", "Messages acknowledged", "msg/s", |facts, bins| {
        per_second(&data::rate::rates(facts.history, bins).ok, bins)
    }),
    (
        "latency",
        "Write latency, 99th percentile",
        "ms",
        |facts, bins| {
            let all = data::latency::latency(facts.history, bins).bins.into_iter();
            all.map(|bin| Some(bin?.p99 as f64 / 1e6)).collect()
        },
    ),
    (
        "waiting",
        "Partitions unavailable for writes",
        "partitions",
        |facts, bins| {
            let waiting = |bin: usize| {
                let (from, until) = (bins.start(bin), bins.stop(bin));
                let keys = facts.availability.keys.iter();
                let keys =
                    keys.filter(|gaps| gaps.iter().any(|gap| gap.from < until && gap.until > from));
                Some(keys.count() as f64)
            };
            (0..bins.count).map(waiting).collect()
        },
    ),
    (
        "unseen",
        "Acknowledged but not yet polled",
        "messages",
        |facts, bins| {
            let keys = data::unseen::unseen(facts.history, bins).keys;
            let sum = |bin: usize| keys.iter().filter_map(|key| key.get(bin)).sum::<u64>();
            (0..bins.count).map(|bin| Some(sum(bin) as f64)).collect()
        },
    ),
    ("read", "Messages polled", "msg/s", |facts, bins| {
        per_second(&data::rate::rates(facts.history, bins).read, bins)
    }),
];

fn per_second(counts: &[u64], bins: &Bins) -> Vec<Option<f64>> {
    let rate = |count: &u64| Some(*count as f64 * 1e9 / bins.width as f64);
    counts.iter().map(rate).collect()
}

/// Returns the end of the common time axis, and the charts.
pub fn pictures(both: &[Facts<'_>; 2]) -> (i64, Vec<Picture>) {
    let zeros = both.each_ref().map(|facts| main_phase(facts.history).0);
    let end = (both[0].end - zeros[0]).max(both[1].end - zeros[1]).max(1);
    let mut pictures = vec![
        run(&both[0], zeros[0], end, ("run-a", "Run A")),
        run(&both[1], zeros[1], end, ("run-b", "Run B")),
    ];
    // Size the bins for the whole history: those before the main phase are computed too.
    let width = Bins::of(both[0].end.max(both[1].end), COLUMNS).width;
    let bins = |end: i64| Bins {
        width,
        count: (end / width + 1) as usize,
        end: end.max(1),
    };
    let time = TimeAxis {
        end,
        faults: &[],
        phases: &[],
        suspects: &[],
    };
    for (id, name, unit, measure) in LINES {
        let series = [0, 1].map(|at| {
            let before = (zeros[at] as f64 / width as f64).round() as usize;
            let values = measure(&both[at], &bins(both[at].end)).into_iter();
            let values = values.skip(before).chain(std::iter::repeat(None));
            (
                NAMES[at].to_owned(),
                values.take(bins(end).count).collect::<Vec<_>>(),
            )
        });
        let [a, b] = series.each_ref().map(|(_, values)| {
            count(values.iter().flatten().copied().fold(0.0, f64::max).ceil() as u64)
        });
        let about = About {
            id,
            name,
            title: name,
            hint: unit,
            unit,
            summary: format!("{name}: at most {a} {unit} in A, {b} in B."),
            empty: None,
        };
        pictures.push(lines(time, &bins(end), about, series.into()));
    }
    (end, pictures)
}

/// The lanes chart of one run, shifted earlier by `zero`.
fn run(facts: &Facts<'_>, zero: i64, end: i64, titled: (&'static str, &str)) -> Picture {
    let moved = |at: Moment| Moment {
        time: at.time.saturating_sub(zero).max(0),
        ..at
    };
    let faults = facts.time_axis().faults.iter().cloned().map(|mut fault| {
        for at in [
            &mut fault.asked,
            &mut fault.effective,
            &mut fault.healed,
            &mut fault.verified,
        ] {
            *at = at.map(moved);
        }
        fault
    });
    let phases = facts.phases.iter().filter(|(from, _)| *from >= zero);
    let mut phases: Vec<_> = phases
        .map(|(from, name)| (from - zero, name.clone()))
        .collect();
    phases.push((facts.end - zero, "over".to_owned()));
    let sightings = facts.sightings.iter().map(|sighting| Sighting {
        time: sighting.time - zero,
        anomaly: sighting.anomaly.clone(),
    });
    let time = TimeAxis {
        end,
        faults: &faults.collect::<Vec<_>>(),
        phases: &phases,
        suspects: facts.time_axis().suspects,
    };
    let mut picture = lanes::titled(titled, time, &sightings.collect::<Vec<_>>());
    let (effective, all) = (facts.effective_faults(), facts.faults.len());
    picture.scene.summary = format!("{}: {effective} of {all} faults took effect.", titled.1);
    picture
}
