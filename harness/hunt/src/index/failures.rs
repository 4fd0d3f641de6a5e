//! Runs that were not valid, in groups, with what each group has in common. Failures of the cluster
//! are grouped as in a hunt ([`crate::groups`]), and the other runs by what went wrong.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::groups::{self, Symptoms};
use checker_base::text::in_words as plain;
use checker_base::text::{clip, plural};
use checker_report::digest::Digest;
use checker_report::glossary;
use checker_verdict::{Conclusion, Incident};
use serde_json::Value as Json;

use harness_run::results::stored::{Run, SHRUNK};

pub struct Group<'a> {
    pub verdict: Conclusion,
    pub symptom: String,
    /// That of the incident for which it is reported, if that tells its bug from others.
    pub fingerprint: Option<String>,
    /// The newest night first.
    pub runs: Vec<&'a Run>,
    /// Sentences on what the runs have in common.
    pub common: Vec<String>,
    pub example: &'a Run,
    /// Whether another group has the same symptom.
    shares_symptom: bool,
}

/// The most severe anomaly, the unmet coverage requirements, an interrupt, or else the verdict's
/// sentence with its numbers masked. `None` for a valid run, or a drawn plan that proves nothing.
pub fn symptom(run: &Digest) -> Option<String> {
    Some(match (run.verdict, run.findings.first()) {
        (Conclusion::Valid, _) => return None,
        (Conclusion::Vacuous | Conclusion::Unknown, _) if run.tolerated => return None,
        (Conclusion::Invalid | Conclusion::Stalled, Some(worst)) => worst.name.clone(),
        (Conclusion::Vacuous, _) if !run.unmet.is_empty() => {
            format!("Not met: {}", run.unmet.join(", "))
        }
        (Conclusion::Unknown, _) if run.interrupted => "Interrupted".to_owned(),
        _ => {
            let words = run.sentence.split_whitespace();
            let words = words.map(|word| {
                if word.contains(char::is_numeric) {
                    "N"
                } else {
                    word
                }
            });
            clip(&words.collect::<Vec<_>>().join(" "), 160)
        }
    })
}

/// Returns the groups, worst first.
pub fn groups<'a>(all: &[&'a Run]) -> Vec<Group<'a>> {
    let everybody = settings(all);
    let mut groups = Vec::new();
    for group in groups::of_stored(all) {
        let symptom = group.first.worst().to_owned();
        let evidence = group.first.lead().fingerprint.as_ref();
        let evidence = evidence.filter(|fingerprint| fingerprint.is_specific());
        groups.push(Group {
            fingerprint: evidence.map(ToString::to_string),
            ..Group::new(group.first.verdict, symptom, group.runs(), &everybody)
        });
    }

    let mut others: BTreeMap<_, Vec<&Run>> = BTreeMap::new();
    for run in all.iter().filter(|run| Symptoms::of(&run.digest).is_none()) {
        if let Some(symptom) = symptom(&run.digest) {
            let key = (run.digest.verdict, symptom);
            others.entry(key).or_default().push(run);
        }
    }
    for ((verdict, symptom), runs) in others {
        groups.push(Group::new(verdict, symptom, runs, &everybody));
    }

    let symptoms: Vec<String> = groups.iter().map(|group| group.symptom.clone()).collect();
    for group in &mut groups {
        group.shares_symptom = symptoms.iter().filter(|one| **one == group.symptom).count() > 1;
    }
    groups.sort_by_key(|group| {
        let severity = glossary::severity(&group.symptom);
        (group.verdict, severity, Reverse(group.runs.len()))
    });
    groups
}

/// The settings of each setup among these runs, with its number of runs.
fn settings<'a>(runs: &[&'a Run]) -> Vec<(&'a Json, usize)> {
    let mut setups = BTreeMap::new();
    for run in runs {
        setups
            .entry(&run.sort.setup)
            .or_insert((&run.sort.json["settings"], 0))
            .1 += 1;
    }
    setups.into_values().collect()
}

/// Describes the settings that the whole group shares and the fewest other runs have.
fn shared_settings(runs: &[&Run], everybody: &[(&Json, usize)]) -> Option<String> {
    let own = settings(runs);
    let shared = own
        .first()?
        .0
        .as_object()?
        .iter()
        // The command of a hunt is no setting.
        .filter(|(name, _)| *name != "hunt")
        .filter_map(|(name, value)| {
            let has = |(settings, _): &(&Json, usize)| settings[name] == *value;
            let telling = own.iter().all(has) && !everybody.iter().all(has);
            let with: usize = everybody
                .iter()
                .filter(|one| has(one))
                .map(|(_, runs)| runs)
                .sum();
            let value = clip(&plain(value), 80);
            (telling && !value.is_empty()).then(|| (with, format!("{name} {value}")))
        });
    let shared: BTreeSet<(usize, String)> = shared.collect();
    let fewest = shared.first()?.0;
    let rarest = shared.into_iter().take_while(|(with, _)| *with == fewest);
    let what = match fewest - runs.len() {
        0 => "Settings unique to these runs".to_owned(),
        others => format!(
            "Shared settings, also in {}",
            plural(others as u64, "other run", "other runs")
        ),
    };
    listed(&what, rarest.take(6).map(|(_, setting)| setting))
}

fn faults(runs: &[&Run]) -> Option<String> {
    let worst = runs.iter().filter_map(|run| run.digest.findings.first());
    let kinds = worst.flat_map(|finding| &finding.during);
    listed(
        "Faults during the first occurrence",
        by_frequency(kinds, runs.len()),
    )
}

fn companions(runs: &[&Run], symptom: &str) -> Option<String> {
    let findings = runs.iter().flat_map(|run| &run.digest.findings);
    let names = findings.map(|finding| &finding.name);
    let others = names.filter(|name| *name != symptom);
    listed("Also found", by_frequency(others, runs.len()))
}

fn by_frequency<'a>(
    names: impl Iterator<Item = &'a String>,
    of: usize,
) -> impl Iterator<Item = String> {
    let mut counts: BTreeMap<&String, usize> = BTreeMap::new();
    names.for_each(|name| *counts.entry(name).or_default() += 1);
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, times)| Reverse(*times));
    counts.into_iter().map(move |(name, times)| {
        if times == of {
            name.clone()
        } else {
            format!("{name} ({times} of {of})")
        }
    })
}

fn listed(what: &str, items: impl Iterator<Item = String>) -> Option<String> {
    let items: Vec<String> = items.collect();
    (!items.is_empty()).then(|| format!("{what}: {}.", items.join(", ")))
}

impl<'a> Group<'a> {
    fn new(
        verdict: Conclusion,
        symptom: String,
        runs: Vec<&'a Run>,
        everybody: &[(&Json, usize)],
    ) -> Self {
        let common = [
            shared_settings(&runs, everybody),
            faults(&runs),
            companions(&runs, &symptom),
        ];
        // A run may have only the lesser anomalies of its group.
        let is_typical = |run: &&&Run| self::symptom(&run.digest).as_ref() == Some(&symptom);
        // Only a stored run has a report, and can be replayed exactly.
        let example = runs.iter().filter(is_typical).min_by_key(|run| {
            let is_shrunk =
                (run.folder.as_ref()).is_some_and(|folder| folder.join(SHRUNK).is_dir());
            (run.folder.is_none(), Reverse(run.night()), !is_shrunk)
        });
        let example = example.unwrap_or(&runs[0]);
        Self {
            verdict,
            fingerprint: None,
            example,
            shares_symptom: false,
            common: common.into_iter().flatten().collect(),
            symptom,
            runs,
        }
    }

    /// `Lost writes: 3 runs`, or `Lost writes: 1 run, and 2 more with related anomalies`.
    pub fn heading(&self) -> String {
        let lacks_symptom = |run: &&&Run| {
            let symptoms = Symptoms::of(&run.digest);
            symptoms.is_some_and(|symptoms| !symptoms.anomalies.contains(&self.symptom))
        };
        let others = self.runs.iter().filter(lacks_symptom).count();
        let runs = plural((self.runs.len() - others) as u64, "run", "runs");
        let title = glossary::title(&self.symptom);
        let fingerprint = self
            .incident()
            .and_then(|incident| incident.fingerprint.as_ref());
        let which = fingerprint
            .filter(|_| self.shares_symptom)
            .map(|own| format!(" ({own})"));
        let heading = format!(
            "{}{}: {runs}",
            title.trim_end_matches('.'),
            which.unwrap_or_default()
        );
        match others {
            0 => heading,
            _ => format!("{heading}, and {others} more with related anomalies"),
        }
    }

    /// A representative run from the newest night, whose build is most likely still available.
    pub fn example(&self) -> &Digest {
        &self.example.digest
    }

    /// The incident of the example that shows the group's bug.
    pub fn incident(&self) -> Option<&Incident> {
        let is_of_other_bug = |incident: &Incident| {
            let own = incident.fingerprint.as_ref().map(ToString::to_string);
            self.fingerprint.is_some() && own != self.fingerprint
        };
        let incidents = self.example().incidents.iter();
        incidents.min_by_key(|incident| {
            (
                incident.accepted.is_some(),
                is_of_other_bug(incident),
                !incident.has(&self.symptom),
            )
        })
    }

    pub fn story(&self) -> String {
        let run = self.example();
        run.findings
            .first()
            .map_or_else(|| run.notes.join("\n"), |worst| worst.text())
    }
}
