//! Runs grouped by setup, night and symptom: the data behind the page, the summary and the JSON.

use checker_base::text::capitalised;
use checker_report::glossary;
use checker_verdict::Incident;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use checker_base::text::in_words as plain;
use checker_base::text::{clip, count, plural};
use checker_report::digest::{Digest, Excused, Standing};
use checker_verdict::Conclusion;
use serde_json::{Value as Json, json};

use super::bugs::{self, Bug, State};
use super::failures::{self, Group};
use super::trends::{self, Point, Verdicts, verdicts_of};
use harness_base::exit::exit_of;
use harness_run::results::ci::FailOn;
use harness_run::results::confidence::{Tally, bound};
use harness_run::results::stored::Run;

pub struct Overview<'a> {
    /// Sorted by night, newest first, and then by seed.
    pub runs: Vec<&'a Run>,
    /// The setup with the worst run comes first.
    pub setups: Vec<Setup<'a>>,
    pub failures: Vec<Group<'a>>,
    /// The most urgent first, including those of earlier nights.
    pub bugs: Vec<Bug>,
    pub missing: Vec<Digest>,
    /// The symptoms that were compared with a baseline, the regressions first.
    pub compared: Vec<&'a Digest>,
    /// In chronological order, including earlier nights.
    pub points: Vec<Point>,
    pub fail_on: FailOn,
}

/// Runs with the same settings.
pub struct Setup<'a> {
    pub name: String,
    /// In the order of [`Overview::runs`]; at least one.
    pub runs: Vec<&'a Run>,
    pub verdicts: Verdicts,
    /// Counts only the newest build's runs, because other builds prove nothing about it.
    pub tally: Tally,
    pub builds: usize,
}

/// `3 invalid, 997 valid`
pub fn in_words(verdicts: &Verdicts) -> String {
    let each = verdicts
        .iter()
        .map(|(verdict, runs)| format!("{} {}", count(*runs), verdict.word()));
    each.collect::<Vec<_>>().join(", ")
}

/// A setup's title, plus enough settings to distinguish it from others with that title.
fn name(run: &Run, setups: &[&Run]) -> String {
    let (mut name, own) = (run.digest.title.clone(), &run.sort.json);
    let alike = setups.iter().filter(|other| other.digest.title == name);
    let mut alike: Vec<&Json> = alike.map(|other| &other.sort.json).collect();
    if let Some(schedule) = own["faults"].as_str() {
        name += &format!(", schedule {schedule}");
    }
    alike.retain(|other| other["faults"] == own["faults"]);
    for (setting, value) in own["settings"].as_object().into_iter().flatten() {
        let before = alike.len();
        alike.retain(|other| other["settings"][setting] == *value);
        let value = clip(&plain(value), 100);
        if alike.len() < before && !value.is_empty() {
            name += &format!(", {setting} {value}");
        }
    }
    name
}

impl<'a> Setup<'a> {
    fn new(name: String, runs: Vec<&'a Run>) -> Self {
        let newest = runs
            .iter()
            .max_by_key(|run| &run.digest.started)
            .map(|run| &run.sort.key);
        let builds: BTreeSet<&String> = runs.iter().map(|run| &run.sort.key).collect();
        Self {
            name,
            verdicts: verdicts_of(&runs),
            tally: Tally::of_runs(
                runs.iter()
                    .copied()
                    .filter(|run| Some(&run.sort.key) == newest),
            ),
            builds: builds.len(),
            runs,
        }
    }

    pub(crate) fn nights(&self) -> impl Iterator<Item = &[&'a Run]> {
        self.runs.chunk_by(|a, b| a.night() == b.night())
    }

    /// The bound on the failure probability, as a table cell.
    pub fn bound(&self) -> String {
        let runs = self.tally.clean + self.tally.failed;
        match self.tally.has_bound() {
            true => format!("{} %", bound::limit(self.tally.failed, runs)),
            false => "too few clean runs".to_owned(),
        }
    }
}

impl<'a> Overview<'a> {
    pub fn new(runs: &'a [Run], missing: Vec<Digest>, earlier: Vec<Point>) -> Self {
        let (compared, mut runs): (Vec<&Run>, Vec<&Run>) =
            runs.iter().partition(|run| run.digest.standing.is_some());
        let mut compared = Vec::from_iter(compared.into_iter().map(|run| &run.digest));
        // Of several shards, the worst result counts.
        compared.sort_by_key(|one| (&one.test, one.standing));
        compared.dedup_by_key(|one| &one.test);
        compared.sort_by_key(|one| (one.standing, one.verdict));
        runs.sort_by_cached_key(|run| (Reverse(run.night()), run.digest.seed, &run.sort.setup));
        let mut by_setup: BTreeMap<&String, Vec<&Run>> = BTreeMap::new();
        for run in &runs {
            by_setup.entry(&run.sort.setup).or_default().push(run);
        }
        // The first run of a hunt may be its conformance pass, which does not describe the others.
        let firsts: Vec<&Run> = by_setup.values().map(|runs| runs[runs.len() / 2]).collect();
        let names = firsts.iter().map(|run| name(run, &firsts));
        let named = names.zip(by_setup.into_values());
        let mut setups: Vec<_> = named.map(|(name, runs)| Setup::new(name, runs)).collect();
        setups.sort_by_cached_key(|setup| {
            (setup.verdicts.keys().next().copied(), setup.name.clone())
        });
        let points = setups
            .iter()
            .flat_map(|setup| setup.nights().map(|runs| Point::of(&setup.name, runs)));
        let points = trends::merged(earlier, points.collect());
        Self {
            bugs: bugs::of(&points),
            points,
            failures: failures::groups(&runs),
            runs,
            setups,
            missing,
            compared,
            fail_on: FailOn::default(),
        }
    }

    /// The runs, and the placeholders for missing results.
    pub fn digests(&self) -> impl Iterator<Item = &Digest> {
        let runs = self.runs.iter().map(|run| &run.digest);
        runs.chain(self.compared.iter().copied())
            .chain(&self.missing)
    }

    pub fn excused(&self) -> Excused {
        Excused::of(self.digests())
    }

    /// The verdict of the job, which gives its exit code.
    pub fn verdict(&self) -> Conclusion {
        self.fail_on.verdict(self.digests())
    }

    /// The verdict that the job would have without `--fail-on`.
    fn usual_verdict(&self) -> Conclusion {
        FailOn::default().verdict(self.digests())
    }

    /// The verdict that it would have without a baseline too.
    fn worst(&self) -> Conclusion {
        let all = self.digests().map(|run| run.verdict);
        let failures = all.filter(|verdict| crate::is_failure(*verdict));
        failures.fold(self.usual_verdict(), Conclusion::min)
    }

    /// The verdict in a word. A job is not called valid for what `--fail-on` lets pass.
    pub fn word(&self) -> &'static str {
        match self.verdict() {
            Conclusion::Valid if self.worst() != Conclusion::Valid => "passed",
            verdict => verdict.word(),
        }
    }

    pub fn sentence(&self) -> String {
        let mut remarks = String::new();
        if self.missing.iter().any(|gap| !gap.checked) {
            remarks += "; not finished, or results are missing";
        } else if let Some(gap) = self.missing.first() {
            remarks += &format!("; {} as a whole", gap.verdict.word());
        }
        if !self.compared.is_empty() {
            let standings = Vec::from_iter(self.compared.iter().flat_map(|one| one.standing));
            remarks += &format!("; {}", Standing::tally(&standings));
        }
        if self.verdict() != self.usual_verdict() {
            remarks += &format!("; {} under --fail-on", self.word());
        }
        if self.runs.is_empty() {
            return format!("No runs{remarks}");
        }
        let runs = plural(self.runs.len() as u64, "run", "runs");
        let is_accepted = |run: &&&Run| run.digest.has_only_known_findings();
        let accepted = match self.runs.iter().filter(is_accepted).count() {
            0 => String::new(),
            accepted => format!("; {accepted} had accepted findings"),
        };
        format!(
            "{runs}: {}{accepted}{remarks}",
            in_words(&verdicts_of(&self.runs))
        )
    }

    /// The verdicts of each night, the oldest first.
    pub fn nights(&self) -> Vec<(&str, Verdicts)> {
        let nights = self.points.chunk_by(|a, b| a.night() == b.night());
        nights
            .map(|all| {
                (
                    all[0].night(),
                    trends::verdicts(all.iter().flat_map(|one| one.verdicts.clone())),
                )
            })
            .collect()
    }

    /// A run that shows a bug, with its incident: one of the newest stored night, if any.
    pub fn example_of(&self, bug: &Bug) -> Option<(&'a Run, &'a Incident)> {
        let is_it = |incident: &&Incident| {
            incident
                .fingerprint
                .as_ref()
                .is_some_and(|own| own.to_string() == bug.fingerprint)
        };
        let examples = self
            .runs
            .iter()
            .filter_map(|run| Some((*run, run.digest.incidents.iter().find(is_it)?)));
        examples.min_by_key(|(run, _)| run.folder.is_none())
    }

    /// The bugs that the last night has shown for the first time, or after a long absence.
    pub fn news(&self) -> Vec<&Bug> {
        let is_news = |bug: &&Bug| {
            matches!(bug.state, State::New | State::BackAgain { .. }) && bug.accepted.is_none()
        };
        // A baseline tells better what is new.
        let all = self.bugs.iter().filter(|_| self.compared.is_empty());
        all.filter(is_news).collect()
    }

    /// A bug in one sentence. The trends alone have only its anomaly.
    pub fn sentence_of(&self, bug: &Bug) -> String {
        match self.example_of(bug) {
            Some((_, incident)) => capitalised(&incident.headline),
            None => glossary::title(bug.fingerprint.split('/').next().unwrap_or_default()) + ".",
        }
    }

    /// Describes the nights on which a group's bug occurred. `None` if there is only one night.
    pub fn seen(&self, group: &Group<'_>) -> Option<String> {
        let all: BTreeSet<&str> = self.points.iter().map(Point::night).collect();
        let with = self.points.iter().filter(|point| match &group.fingerprint {
            Some(fingerprint) => point.bugs.contains_key(fingerprint),
            None => point.symptoms.contains(&group.symptom),
        });
        let of_runs = group.runs.iter().map(|run| run.night());
        let with: BTreeSet<&str> = with.map(Point::night).chain(of_runs).collect();
        let (first, last) = (with.first()?, with.last()?);
        (all.len() > 1).then(|| match with.len() {
            1 if all.last() == Some(first) => format!("New on {first}."),
            1 => format!("Seen only on {first}."),
            nights => format!(
                "Seen in {nights} of {} nights, from {first} to {last}.",
                all.len()
            ),
        })
    }

    pub fn suites(&self) -> Vec<(&str, Vec<&Digest>)> {
        let setups = self.setups.iter().map(|setup| {
            (
                setup.name.as_str(),
                setup.runs.iter().map(|run| &run.digest).collect(),
            )
        });
        let missing = ("missing results", self.missing.iter().collect());
        let compared = ("comparison with the baseline", self.compared.clone());
        let mut suites = Vec::from_iter(setups.chain([compared, missing]));
        suites.retain(|(_, runs)| !runs.is_empty());
        suites
    }

    /// A checksum of every run's settings, seed, verdict, findings and metrics. It omits time and
    /// place, so a simulated series has the same fingerprint however it was sharded.
    pub fn fingerprint(&self) -> String {
        let sums = self.runs.iter().map(
            |Run {
                 digest: run, sort, ..
             }| {
                let outcome = (
                    &sort.setup,
                    run.seed,
                    run.verdict,
                    &run.sentence,
                    &run.findings,
                    &run.figures,
                );
                crc32c::crc32c(&serde_json::to_vec(&outcome).expect("a digest is JSON"))
            },
        );
        format!("{:08x}", sums.fold(0, u32::wrapping_add))
    }

    pub fn to_json(&self) -> Json {
        let setups = self.setups.iter().map(|setup| {
            json!({
                "name": setup.name,
                "setup": setup.runs[0].sort.setup,
                "settings": setup.runs[0].sort.json["settings"],
                "verdicts": setup.verdicts,
                "clean": setup.tally.clean,
                "failed": setup.tally.failed,
                "failure-probability-below": setup.tally.upper(),
            })
        });
        let failures = self.failures.iter().map(|group| {
            json!({
                "verdict": group.verdict,
                "symptom": group.symptom,
                "common": group.common,
                "seeds": Vec::from_iter(group.runs.iter().map(|run| run.digest.seed)),
                "replay": group.example().command,
            })
        });
        let compared = self.compared.iter().map(
            |one| json!({"symptom": one.test, "standing": one.standing, "sentence": one.sentence}),
        );
        json!({
            "verdict": self.worst(),
            "exit-code": exit_of(self.verdict()).code(),
            "sentence": self.sentence(),
            "runs": self.runs.len(),
            "verdicts": verdicts_of(&self.runs),
            "excused": self.excused(),
            "fingerprint": self.fingerprint(),
            "setups": Vec::from_iter(setups),
            "failures": Vec::from_iter(failures),
            "comparison": Vec::from_iter(compared),
            "bugs": self.bugs,
            "missing": Vec::from_iter(self.missing.iter().map(|gap| &gap.sentence)),
            "trends": self.points,
        })
    }
}
