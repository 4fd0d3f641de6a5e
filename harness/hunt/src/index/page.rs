//! Builds the values for `templates/index.html`, which escapes them.

use super::bugs::Bug;
use harness_run::results::stored::SHRUNK;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use askama::Template;
use checker_base::text::in_words as plain;
use checker_base::text::{clip, count, millis};
use checker_draw::svg;
use checker_report::ci::MARK;
use checker_report::glossary;
use checker_report::shell::Shell;
use checker_verdict::Conclusion;

use super::overview::{Overview, Setup, in_words};
use super::trends::{Faults, Point, Verdicts, verdicts_of};
use super::{charts, coverage};
use harness_run::results::stored::Run;
use harness_run::results::stored::coverage::Coverage;

const STYLE: &str = include_str!("../../templates/index.css");
const SCRIPT: &str = include_str!("../../templates/index.js");

/// The number of nights in a chart.
const NIGHTS: usize = 60;
/// Only this many of the newest valid runs get a row. Every other run gets one.
const VALID_ROWS: usize = 20_000;
/// The number of runs listed on a group's card.
const NAMED: usize = 30;

#[derive(Template)]
#[template(path = "index.html")]
struct Page<'a> {
    shell: Shell,
    dir: &'a Path,
    all: &'a Overview<'a>,
    /// Label, value, and whether it indicates a failure.
    tiles: Vec<(&'static str, String, bool)>,
    nights: Vec<(&'a str, Verdicts)>,
    bars: String,
    trends: Vec<Trend<'a>>,
    lists: Vec<List<'a>>,
    hunts: Vec<coverage::Hunt<'a>>,
}

/// One setup over the nights.
struct Trend<'a> {
    /// `None` if the setup's runs have been deleted.
    setup: Option<&'a Setup<'a>>,
    points: Vec<&'a Point>,
    last: &'a Point,
    throughput: String,
    /// The fault kind, and its recovery and availability charts.
    faults: Vec<(&'a str, String, String)>,
}

/// The runs of one setup in one night.
struct List<'a> {
    night: &'a str,
    name: &'a str,
    verdicts: Verdicts,
    runs: Vec<&'a Run>,
    unlisted: usize,
}

impl List<'_> {
    /// A hunt keeps none.
    fn has_figures(&self) -> bool {
        self.runs.iter().any(|run| run.digest.figures.is_some())
    }
}

impl Trend<'_> {
    fn has_throughput(&self) -> bool {
        self.points.iter().any(|point| point.throughput.is_some())
    }
}

pub fn render(dir: &Path, all: &Overview<'_>, hunts: &[Coverage]) -> askama::Result<String> {
    let nights = all.nights();
    let bars = charts::bars(&nights[nights.len().saturating_sub(NIGHTS)..]);
    let page = Page {
        shell: Shell::new(STYLE, &[SCRIPT]),
        dir,
        all,
        tiles: tiles(all),
        bars: svg::patterns() + &svg::draw(&bars, "bars"),
        nights,
        trends: trends(all),
        lists: lists(all),
        hunts: coverage::hunts(hunts),
    };
    page.render()
}

fn tiles(all: &Overview<'_>) -> Vec<(&'static str, String, bool)> {
    let [valid, nothing, failed] = charts::layered(&verdicts_of(&all.runs));
    let figures = all
        .runs
        .iter()
        .filter_map(|run| run.digest.figures.as_ref());
    // A hunt keeps no figures, and a sum without its runs would be wrong.
    let tiles = if !all.runs.is_empty() && figures.clone().count() == all.runs.len() {
        5
    } else {
        3
    };
    let all = vec![
        ("invalid or stalled", count(failed), failed > 0),
        ("inconclusive", count(nothing), false),
        ("valid", count(valid), false),
        (
            "faults that took effect",
            count(figures.clone().map(|run| run.faults.len() as u64).sum()),
            false,
        ),
        (
            "messages acknowledged",
            count(figures.map(|run| run.acknowledged).sum()),
            false,
        ),
    ];
    all.into_iter().take(tiles).collect()
}

fn trends<'a>(all: &'a Overview<'a>) -> Vec<Trend<'a>> {
    let mut by_setup: BTreeMap<&String, Vec<&Point>> = BTreeMap::new();
    for point in &all.points {
        by_setup.entry(&point.setup).or_default().push(point);
    }
    let present = all
        .setups
        .iter()
        .filter_map(|setup| Some((Some(setup), by_setup.remove(&setup.runs[0].sort.setup)?)));
    let mut setups: Vec<_> = present.collect();
    setups.extend(by_setup.into_values().map(|points| (None, points)));
    let mut drawn = 0;
    let trends = setups.into_iter().map(|(setup, mut points)| {
        points.drain(..points.len().saturating_sub(NIGHTS));
        let mut spark = |value: &dyn Fn(&Point) -> Option<u64>, shown| {
            let values: Vec<_> = points
                .iter()
                .map(|point| (point.night(), value(point)))
                .collect();
            drawn += 1;
            let scene = charts::spark(&values, shown).filter(|_| points.len() > 1);
            scene.map_or_else(String::new, |scene| {
                svg::draw(&scene, &format!("spark-{drawn}"))
            })
        };
        let throughput = spark(&|point| point.throughput, count as fn(u64) -> String);
        let kinds: BTreeSet<&String> = points
            .iter()
            .flat_map(|point| point.faults.keys())
            .collect();
        let faults = kinds.into_iter().map(|kind| {
            let recovery = spark(&|point| point.faults.get(kind)?.median_recovery_ms, millis);
            let available = spark(
                &|point| Some(point.faults.get(kind)?.available_permille),
                percent,
            );
            (kind.as_str(), recovery, available)
        });
        Trend {
            setup,
            last: points[points.len() - 1],
            throughput,
            faults: faults.collect(),
            points,
        }
    });
    trends.collect()
}

fn lists<'a>(all: &'a Overview<'a>) -> Vec<List<'a>> {
    let lists = all.setups.iter().flat_map(|setup| {
        setup.nights().map(|runs| List {
            night: runs[0].night(),
            name: &setup.name,
            verdicts: verdicts_of(runs),
            runs: runs.to_vec(),
            unlisted: 0,
        })
    });
    let mut lists: Vec<List<'_>> = lists.collect();
    lists.sort_by_key(|list| std::cmp::Reverse(list.night));
    let mut room = VALID_ROWS;
    for list in &mut lists {
        list.runs.sort_by_key(|run| run.digest.verdict);
        let valid = list
            .verdicts
            .get(&Conclusion::Valid)
            .map_or(0, |runs| *runs as usize);
        list.unlisted = valid.saturating_sub(room);
        list.runs.truncate(list.runs.len() - list.unlisted);
        room = room.saturating_sub(valid);
    }
    lists
}

fn percent(permille: u64) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

fn or_dash(number: Option<u64>, shown: fn(u64) -> String) -> String {
    number.map_or_else(|| "—".to_owned(), shown)
}

fn throughput(point: &Point) -> String {
    or_dash(point.throughput, count)
}

/// Count, median recovery time, worst recovery time and availability.
fn costs(point: &Point, kind: &str) -> [String; 4] {
    let faults = point.faults.get(kind);
    [
        count(faults.map_or(0, |faults| faults.count)),
        or_dash(faults.and_then(|faults| faults.median_recovery_ms), millis),
        match faults {
            Some(Faults {
                unrecovered: times @ 1..,
                ..
            }) => format!("not recovered ({times})"),
            _ => or_dash(faults.and_then(|faults| faults.worst_recovery_ms), millis),
        },
        or_dash(faults.map(|faults| faults.available_permille), percent),
    ]
}

fn figures(run: &Run) -> [String; 4] {
    let figures = run.digest.figures.as_ref();
    [
        or_dash(figures.map(|all| all.acknowledged), count),
        or_dash(figures.map(|all| all.throughput), count),
        or_dash(figures.map(|all| all.faults.len() as u64), count),
        or_dash(figures.map(|all| all.longest_gap_ms), millis),
    ]
}

fn settings<'a>(setup: &Setup<'a>) -> Vec<(&'a String, String)> {
    let all = setup.runs[0].sort.json["settings"]
        .as_object()
        .into_iter()
        .flatten();
    let all = all.map(|(name, value)| (name, clip(&plain(value), 300)));
    all.filter(|(_, value)| !value.is_empty()).collect()
}

impl Page<'_> {
    /// The URL of a run's report.
    fn link(&self, run: &Run) -> Option<String> {
        self.report_in(run.folder.as_ref()?)
    }

    fn link_to_shrunk(&self, run: &Run) -> Option<String> {
        self.report_in(&run.folder.as_ref()?.join(SHRUNK))
    }

    /// The URL of the incident that shows a bug.
    fn link_to_bug(&self, bug: &Bug) -> Option<String> {
        let (run, _) = self.all.example_of(bug)?;
        let report = if run.is_told_shrunk() {
            self.link_to_shrunk(run)
        } else {
            self.link(run)
        };
        Some(format!(
            "{}#{}",
            report?,
            checker_report::view::anchor(&bug.fingerprint)
        ))
    }

    /// The URL is relative, so that the folder can be moved.
    fn report_in(&self, folder: &Path) -> Option<String> {
        let report = Some(folder.join("report.html")).filter(|path| path.exists())?;
        let mut address = String::new();
        for byte in report.strip_prefix(self.dir).ok()?.as_os_str().as_bytes() {
            match byte.is_ascii_alphanumeric() || b"/-._".contains(byte) {
                true => address.push(char::from(*byte)),
                false => address += &format!("%{byte:02X}"),
            }
        }
        Some(address)
    }
}
