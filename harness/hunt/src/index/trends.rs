//! One line of statistics for each setup and night. Trends are drawn from these lines alone, and
//! `--trends FILE` keeps them after the runs are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, ensure};
use checker_report::digest::FaultCost;
use checker_verdict::{Conclusion, Rule};
use serde::{Deserialize, Serialize};

use super::failures::symptom;
use harness_run::results::stored::{self, Run};

const SCHEMA: u32 = 1;

/// The number of runs with each verdict, worst first.
pub type Verdicts = BTreeMap<Conclusion, u64>;

/// The runs of one setup in one night.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Point {
    schema: u32,
    /// The start times of the first and the last run.
    from: String,
    until: String,
    /// See [`stored::Setup::setup`].
    pub setup: String,
    pub name: String,
    pub verdicts: Verdicts,
    pub symptoms: BTreeSet<String>,
    /// By fingerprint. The lines of older releases have none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bugs: BTreeMap<String, Sightings>,
    /// The median, in messages a second.
    pub throughput: Option<u64>,
    /// By kind.
    pub faults: BTreeMap<String, Faults>,
}

/// The runs that had one bug.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Sightings {
    pub runs: u64,
    /// Whether its fingerprint tells it from other bugs.
    pub is_specific: bool,
    /// The user's reason, if all its incidents were accepted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<String>,
}

fn bugs_of(runs: &[&Run]) -> BTreeMap<String, Sightings> {
    let mut bugs: BTreeMap<String, Sightings> = BTreeMap::new();
    for Run { digest: run, .. } in runs {
        // The incidents of an inconclusive run accuse nobody.
        let accuses = !run.findings.is_empty() || run.has_only_known_findings();
        let mut counted = BTreeSet::new();
        for incident in run.incidents.iter().filter(|_| accuses) {
            let Some(fingerprint) = &incident.fingerprint else {
                continue;
            };
            let is_explained = |anomaly: &str| run.known.iter().any(|known| known == anomaly);
            if incident.accepted.is_none() && incident.anomalies().all(is_explained) {
                continue;
            }
            let sightings = bugs.entry(fingerprint.to_string()).or_default();
            if sightings.runs == 0 || incident.accepted.is_none() {
                sightings.accepted.clone_from(&incident.accepted);
            }
            sightings.is_specific = fingerprint.is_specific();
            sightings.runs += u64::from(counted.insert(fingerprint.to_string()));
        }
    }
    bugs
}

/// The impact of the faults of one kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Faults {
    pub count: u64,
    /// Faults after which producers gave up. They are excluded from the two recovery times.
    pub unrecovered: u64,
    pub median_recovery_ms: Option<u64>,
    pub worst_recovery_ms: Option<u64>,
    /// The share of partition time during these faults in which producers did not wait.
    pub available_permille: u64,
}

fn median(numbers: impl Iterator<Item = u64>) -> Option<u64> {
    let mut numbers: Vec<u64> = numbers.collect();
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied()
}

pub fn verdicts(counts: impl IntoIterator<Item = (Conclusion, u64)>) -> Verdicts {
    let mut all = Verdicts::new();
    for (verdict, runs) in counts {
        *all.entry(verdict).or_default() += runs;
    }
    all
}

pub fn verdicts_of(runs: &[&Run]) -> Verdicts {
    verdicts(runs.iter().map(|run| (run.digest.verdict, 1)))
}

impl Faults {
    fn of(costs: &[&FaultCost]) -> Self {
        let recoveries = costs.iter().filter_map(|cost| cost.recovery_ms);
        let lasted: f64 = costs.iter().map(|cost| cost.lasted_ms as f64).sum();
        let waited: f64 = costs.iter().map(|cost| cost.unavailable_ms as f64).sum();
        Self {
            count: costs.len() as u64,
            unrecovered: (costs.len() - recoveries.clone().count()) as u64,
            median_recovery_ms: median(recoveries.clone()),
            worst_recovery_ms: recoveries.max(),
            available_permille: (1e3 - waited * 1e3 / lasted.max(1.0)) as u64,
        }
    }
}

impl Point {
    /// `runs` must not be empty.
    pub fn of(name: &str, runs: &[&Run]) -> Self {
        let digests = runs.iter().map(|run| &run.digest);
        // Measurements from a broken test bed or a partial run prove nothing about the broker.
        let measured = digests.clone().filter(|run| {
            run.checked && !run.interrupted && run.verdict != Conclusion::Infrastructure
        });
        let figures = measured.filter_map(|run| run.figures.as_ref());
        let mut faults: BTreeMap<&String, Vec<&FaultCost>> = BTreeMap::new();
        for cost in figures.clone().flat_map(|figures| &figures.faults) {
            faults.entry(&cost.kind).or_default().push(cost);
        }
        let started = digests.clone().map(|run| &run.started);
        Self {
            schema: SCHEMA,
            from: started.clone().min().cloned().unwrap_or_default(),
            until: started.max().cloned().unwrap_or_default(),
            setup: runs[0].sort.setup.clone(),
            name: name.to_owned(),
            verdicts: verdicts_of(runs),
            symptoms: digests.filter_map(symptom).collect(),
            bugs: bugs_of(runs),
            throughput: median(figures.map(|figures| figures.throughput)),
            faults: faults
                .into_iter()
                .map(|(kind, costs)| (kind.clone(), Faults::of(&costs)))
                .collect(),
        }
    }

    pub fn night(&self) -> &str {
        stored::night(&self.from)
    }
}

/// Merges points chronologically. A new point replaces one with the same setup and overlapping
/// time, so indexing twice counts nothing twice, and two jobs on one day are both kept.
pub fn merged(mut earlier: Vec<Point>, now: Vec<Point>) -> Vec<Point> {
    earlier.retain(|old| {
        !now.iter()
            .any(|new| new.setup == old.setup && new.from <= old.until && old.from <= new.until)
    });
    earlier.extend(now);
    earlier.sort_by(|a, b| (&a.from, &a.setup).cmp(&(&b.from, &b.setup)));
    earlier
}

/// Reads a trends file. A missing file, as on the first night, has no points.
pub fn read(path: &Path) -> anyhow::Result<Vec<Point>> {
    let shown = path.display();
    let text = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
        text => text.with_context(|| format!("{shown} cannot be read"))?,
    };
    let points = text.lines().zip(1..).map(|(line, number)| {
        let mut point: Point = serde_json::from_str(line).with_context(|| {
            format!(
                "{shown}:{number} is not a line of a --trends file; remove it, or use another file"
            )
        })?;
        ensure!(
            point.schema == SCHEMA,
            "{shown}:{number} has schema {}: use a newer harness",
            point.schema
        );
        point.bugs = without_captions(point.bugs);
        Ok(point)
    });
    points.collect()
}

/// Earlier releases had the rule of the likely cause after a fingerprint's anomaly.
fn without_captions(bugs: BTreeMap<String, Sightings>) -> BTreeMap<String, Sightings> {
    let invariants = Rule::invariants();
    let is_caption = |part: &str| {
        let is_of_name = |letter: char| letter.is_ascii_lowercase() || letter == '-';
        part.contains('-') && part.chars().all(is_of_name) && !invariants.contains(part)
    };
    let mut merged: BTreeMap<String, Sightings> = BTreeMap::new();
    for (fingerprint, mut sightings) in bugs {
        let mut parts = Vec::from_iter(fingerprint.split('/'));
        if parts.get(1).is_some_and(|part| is_caption(part)) {
            parts.remove(1);
            sightings.is_specific = parts.len() > 1;
        }
        let fingerprint = parts.join("/");
        if let Some(earlier) = merged.get(&fingerprint) {
            sightings.runs += earlier.runs;
            sightings.accepted = sightings.accepted.and(earlier.accepted.clone());
        }
        merged.insert(fingerprint, sightings);
    }
    merged
}

pub fn to_text(points: &[Point]) -> String {
    let line = |point| serde_json::to_string(point).expect("a point is JSON") + "\n";
    points.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fingerprints_of_earlier_releases_lose_their_captions() {
        let once = Sightings {
            runs: 1,
            ..Sightings::default()
        };
        let stored = [
            "G1a/late-marker",
            "broker-exit/no-rule/panic@store.rs",
            "broker-exit/panic",
            "lost-write/dirty-read",
            "lost-write/no-rule",
        ];
        let bugs = without_captions(stored.map(|text| (text.to_owned(), once.clone())).into());
        let runs = Vec::from_iter(bugs.iter().map(|(text, seen)| (text.as_str(), seen.runs)));
        let expected = [
            ("G1a/late-marker", 1),
            ("broker-exit/panic", 1),
            ("broker-exit/panic@store.rs", 1),
            ("lost-write", 2),
        ];
        assert_eq!(runs, expected);
    }
}
