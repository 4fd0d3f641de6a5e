//! A run's summary in a few kilobytes: everything that `junit.xml`, `summary.md` and the run index
//! need. It is stored as `digest.json`, so that ten thousand runs load without their histories.

mod cases;
mod excused;
mod figures;
mod findings;

use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::{capitalised, clip, in_words, plural};
use checker_history::History;
use checker_verdict::{Conclusion, Incident, Verdict};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use cases::{Case, CaseStatus, transcript};
pub use excused::Excused;
pub use figures::{FaultCost, Figures, main_phase};
pub use findings::Finding;

/// The file in a run's folder.
pub const FILE: &str = "digest.json";
/// Version of its shape.
pub const SCHEMA: u32 = 1;

/// Notes that are kept; `verdict.json` has all.
const NOTES: usize = 8;
/// Incidents that are kept, besides those with a further fingerprint.
const INCIDENTS: usize = 5;

/// What the comparison with a baseline says of a symptom. The worst comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Standing {
    /// The tested build has it significantly more often.
    Regression,
    /// The time was too short to tell.
    Undecided,
    /// The baseline has it too, and not significantly less often.
    Old,
}

impl Standing {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Regression, Self::Undecided, Self::Old];

    /// As in JSON.
    pub fn word(self) -> &'static str {
        match self {
            Self::Regression => "regression",
            Self::Undecided => "undecided",
            Self::Old => "old",
        }
    }

    /// Such as `no regression, 1 undecided and 3 old findings`.
    pub fn tally(all: &[Self]) -> String {
        let [regressions, undecided, old] =
            Self::ALL.map(|standing| all.iter().filter(|one| **one == standing).count() as u64);
        let regressions = match regressions {
            0 => "no regression".to_owned(),
            count => plural(count, "regression", "regressions"),
        };
        let old = plural(old, "old finding", "old findings");
        format!("{regressions}, {undecided} undecided and {old}")
    }
}

/// The summary of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Digest {
    /// [`SCHEMA`].
    pub schema: u32,
    /// Name of the run's folder; empty where it has none.
    pub name: String,
    /// Its settings in a few words.
    pub title: String,
    /// When it began, as `2026-01-31T02:17:00Z`; empty if unknown.
    pub started: String,
    /// How long it took, in ms.
    pub took_ms: u64,
    /// Its seed.
    pub seed: Option<u64>,
    /// The overall result; `unknown` if the run was not checked.
    pub verdict: Conclusion,
    /// Whether the run has a verdict.
    pub checked: bool,
    /// Whether the run was interrupted.
    pub interrupted: bool,
    /// The verdict in a sentence.
    pub sentence: String,
    /// The most severe incidents, and one for each further fingerprint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Incident>,
    /// It has incidents, and its verdict had room for all of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_all_fingerprints: bool,
    /// The command that repeats it.
    pub command: String,
    /// Forbidden anomalies, the most severe type first.
    pub findings: Vec<Finding>,
    /// See [`Verdict::excused`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub excused: BTreeMap<String, u64>,
    /// The signatures of its suspicions, without those that its hunt has accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspicions: Vec<String>,
    /// The user's reasons for accepting its findings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
    /// The anomalies that its hunt knew of, and did not count as findings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<String>,
    /// The kinds of the faults of a run with findings.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fault_kinds: BTreeSet<String>,
    /// The known bugs whose evidence its incidents have.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub resembles: BTreeSet<String>,
    /// The conformance cases that make it invalid.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_cases: Vec<String>,
    /// All its conformance cases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<Case>,
    /// The name of the regression test for whose runs it stands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<String>,
    /// Set if it stands for the comparison of one symptom with a baseline. `test` names that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<Standing>,
    /// Its verdict does not fail its hunt by itself: a drawn plan need not be conclusive, and
    /// beside a baseline only a regression counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tolerated: bool,
    /// The names of the unmet criteria.
    pub unmet: Vec<String>,
    /// Further explanations of a verdict other than `valid`.
    pub notes: Vec<String>,
    /// The checks that could not have failed, one line for each reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_checked: Vec<String>,
    /// The measurements; `None` if there was no history.
    pub figures: Option<Figures>,
}

impl Digest {
    /// Builds a digest from a run's folder name, `run.json`, verdict and history.
    pub fn of(
        name: &str,
        run: &Json,
        verdict: Option<&Verdict>,
        history: Option<&History>,
    ) -> Digest {
        let setting = |name: &str| {
            let recorded = history.and_then(|history| history.config.get(name));
            run["config"].get(name).or(recorded).unwrap_or(&Json::Null)
        };
        let bad = verdict.filter(|verdict| verdict.verdict != Conclusion::Valid);
        let unmet = bad.iter().flat_map(|verdict| &verdict.criteria);
        let unmet = unmet.filter(|criterion| !criterion.met);
        let incidents = bad.iter().flat_map(|verdict| &verdict.incidents);
        let in_all = bad
            .filter(|it| !it.incidents.is_empty())
            .map(Verdict::in_all);
        let notes = in_all
            .iter()
            .chain(bad.iter().flat_map(|verdict| &verdict.notes));
        let notes = notes.chain(unmet.clone().map(|criterion| &criterion.says));
        let has_findings = bad.is_some_and(|verdict| !verdict.anomalies.is_empty());
        let with_findings = history.iter().filter(|_| has_findings);
        let faults = with_findings.flat_map(|history| &history.nemesis);
        let cases = bad.iter().flat_map(|verdict| &verdict.cases);
        let failed_cases = cases.filter(|case| case.is_failure());
        let suspicions = run["suspicions"].as_array().into_iter().flatten();
        let signatures = suspicions.filter_map(|suspicion| suspicion["signature"].as_str());
        Digest {
            schema: SCHEMA,
            name: name.to_owned(),
            title: title(setting),
            started: started(name, run).unwrap_or_default(),
            took_ms: (run["seconds"].as_f64().unwrap_or(0.0) * 1e3) as u64,
            seed: run["seed"].as_u64().or(setting("seed").as_u64()),
            verdict: verdict.map_or(Conclusion::Unknown, |verdict| verdict.verdict),
            checked: verdict.is_some(),
            interrupted: run["interrupted"] == true,
            sentence: match verdict {
                Some(verdict) => clip(&verdict.headline(), 1_000),
                None => "No verdict: the run was killed, or is still running.".to_owned(),
            },
            incidents: kept(incidents.clone()),
            has_all_fingerprints: (1..Incident::MAX).contains(&incidents.clone().count()),
            command: command(run),
            findings: verdict.map_or_else(Vec::new, |verdict| findings::of(verdict, history)),
            excused: verdict.map(|it| it.excused.clone()).unwrap_or_default(),
            suspicions: signatures.map(str::to_owned).collect(),
            accepted: Vec::new(),
            known: Vec::new(),
            fault_kinds: faults.map(|step| step.fault.clone()).collect(),
            resembles: incidents
                .filter_map(|incident| incident.known_bug.clone())
                .collect(),
            failed_cases: failed_cases.map(|case| case.name.clone()).collect(),
            cases: (verdict.iter().flat_map(|verdict| &verdict.cases))
                .map(Case::of)
                .collect(),
            test: None,
            standing: None,
            tolerated: false,
            unmet: unmet.map(|criterion| criterion.name.clone()).collect(),
            notes: notes.take(NOTES).map(|note| clip(note, 600)).collect(),
            not_checked: verdict.map_or_else(Vec::new, Verdict::not_checked_lines),
            figures: history
                .filter(|_| verdict.is_none_or(|it| it.cases.is_empty()))
                .map(Figures::of),
        }
    }

    /// Whether it counts as valid only because its hunt knew all its findings.
    pub fn has_only_known_findings(&self) -> bool {
        self.verdict == Conclusion::Valid && !self.known.is_empty()
    }

    /// The incidents as plain text.
    pub(crate) fn incidents_text(&self) -> String {
        let incidents = self.incidents.iter();
        let text =
            |it: &Incident| format!("{}\n{}", capitalised(&it.headline), it.lines().join("\n"));
        Vec::from_iter(incidents.map(text)).join("\n\n")
    }

    /// The name of its test, or `seed 42`, or the folder's name where there is no seed.
    pub fn label(&self) -> String {
        if let Some(test) = &self.test {
            return test.clone();
        }
        match (self.seed, self.name.as_str()) {
            (Some(seed), _) => format!("seed {seed}"),
            (None, "") => "all runs".to_owned(),
            (None, name) => name.to_owned(),
        }
    }
}

fn kept<'a>(incidents: impl Iterator<Item = &'a Incident>) -> Vec<Incident> {
    let mut kept: Vec<Incident> = Vec::new();
    for incident in incidents {
        let is_alike = |earlier: &Incident| {
            earlier.fingerprint == incident.fingerprint
                && earlier.known_bug == incident.known_bug
                && earlier.accepted == incident.accepted
                && incident.anomalies().all(|anomaly| earlier.has(anomaly))
        };
        if kept.len() < INCIDENTS || !kept.iter().any(is_alike) {
            kept.push(incident.clone());
        }
    }
    kept
}

/// The most distinctive settings: `partition,kill on docker, seeded bug hw-is-leo`.
fn title<'a>(setting: impl Fn(&str) -> &'a Json) -> String {
    let text = |name: &str| clip(&in_words(setting(name)), 100);
    let mut title = match text("nemesis").as_str() {
        _ if !setting(checker_history::conformance::SETTING).is_null() => "conformance".to_owned(),
        "" => "a run".to_owned(),
        "none" => "no faults".to_owned(),
        word @ ("all" | "random") => format!("{word} faults"),
        named => named.to_owned(),
    };
    for (name, usual, words) in [
        ("runtime", "", " on"),
        ("target", "broker", ", target"),
        ("workload", "batch", ", workload"),
        ("acks", "all", ", acks"),
        ("seeded-bug", "", ", seeded bug"),
    ] {
        let value = text(name);
        if !value.is_empty() && value != usual {
            title += &format!("{words} {value}");
        }
    }
    title
}

/// Formats a timestamp for a digest, so that text order is chronological order.
pub fn stamp(moment: jiff::Timestamp) -> String {
    moment.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// The start time from `run.json`, or else from the folder's name.
fn started(name: &str, run: &Json) -> Option<String> {
    let recorded = run["started"].as_str().and_then(|text| text.parse().ok());
    recorded
        .or_else(|| name.split('-').next()?.parse().ok())
        .map(stamp)
}

/// The command that repeats the run: one string in `run.json`, or a list of arguments.
pub(super) fn command(run: &Json) -> String {
    let places = ["replay", "command", "replay-command"];
    let written = match places.iter().find_map(|place| run.get(place)) {
        Some(Json::Array(words)) => words.iter().map(in_words).collect::<Vec<_>>().join(" "),
        Some(other) => in_words(other),
        None => String::new(),
    };
    if written.is_empty() {
        "checker check .    # in the run's folder".to_owned()
    } else {
        written
    }
}
