//! `--accepted`: the findings that a user knows, and that no longer fail a hunt.

#[cfg(test)]
mod kafka_test;

use std::collections::BTreeSet;
use std::path::Path;

use checker_base::suggest::nearest;
use checker_base::text::{in_words, visible};
use checker_report::{broker_log, glossary};
use checker_verdict::{Incident, Verdict};
use harness_base::flag::Settings;
use harness_base::source::{self, Text};
use harness_results::stored::Suspicion;
use harness_run::AcceptedCases;
use nemesis_core::FaultKind;
use serde::Deserialize;
use toml::Spanned;

use crate::Ran;
use harness_options::flags;

const NONCONFORMANCE: &str = "nonconformance";

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    accepted: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Entry {
    anomalies: Option<Spanned<Vec<Spanned<String>>>>,
    /// Conformance cases, or their areas.
    #[serde(default)]
    cases: Vec<Spanned<String>>,
    /// The suspicions whose signatures contain one of these texts.
    #[serde(default)]
    suspicions: Vec<Spanned<String>>,
    /// The entry holds only for plans that have all these fault kinds,
    #[serde(default)]
    faults: Vec<Spanned<String>>,
    /// and all these settings: `transactions`, `acks=1`, or `pipeline` with any value.
    #[serde(default)]
    settings: Vec<Spanned<String>>,
    /// Every incident of the anomaly must contain this text.
    signature: Option<Spanned<String>>,
    /// A line that a broker has logged during the run must contain this text,
    log: Option<Spanned<String>>,
    /// and with this, such lines must name every partition of the anomaly's incidents.
    #[serde(default)]
    log_names_partitions: bool,
    reason: Spanned<String>,
}

impl Entry {
    /// Whether a run had the entry's faults, settings and line of a log.
    fn holds_for(&self, ran: &Ran, given: &Settings) -> bool {
        let kinds = ran.trial.plan.kinds();
        let has_fault =
            |name: &Spanned<String>| kinds.iter().any(|kind| kind.name() == name.get_ref());
        let mut settings = self.settings.iter();
        self.faults.iter().all(has_fault)
            && settings.all(|setting| has_setting(ran, given, setting.get_ref()))
            && self.logged_lines(ran).is_none_or(|lines| !lines.is_empty())
    }

    /// `None` if the entry asks for no line.
    fn logged_lines(&self, ran: &Ran) -> Option<Vec<String>> {
        Some(lines_with(ran, self.log.as_ref()?.get_ref()))
    }

    fn has(&self, anomaly: &str) -> bool {
        self.anomalies
            .iter()
            .flat_map(Spanned::get_ref)
            .any(|it| it.get_ref() == anomaly)
    }
}

/// How the new anomalies of a failure compare with known bugs.
#[derive(Default)]
pub(crate) struct Resemblance {
    pub bugs: BTreeSet<String>,
    /// The anomalies that resemble none.
    pub unexplained: Vec<String>,
}

#[derive(Default)]
pub struct Accepted {
    entries: Vec<Entry>,
    /// What is allowed in the file, but probably not meant. Each names its line.
    pub warnings: Vec<String>,
}

impl Accepted {
    /// Reads the file. An error names its line.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = &path.display().to_string();
        let text = &source::read(path).map_err(|why| format!("{name} cannot be read: {why}"))?;
        Self::parse(name, text)
    }

    /// Like [`Accepted::read`], for the text of a file with this name.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let mut warnings = Vec::new();
        let wrong = |at, what: String| Text { name, text }.error_at(at, what).to_string();
        let file = toml::from_str::<File>(text);
        let mut file =
            file.map_err(|it| wrong(it.span().unwrap_or(0..0), it.message().to_owned()))?;
        let unknown = |word: &Spanned<String>, list: &str, known: Vec<&str>| {
            let fix = match nearest(word.get_ref(), known) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("see `harness list {list}`"),
            };
            wrong(word.span(), format!("unknown name `{word}`; {fix}"))
        };
        for entry in &mut file.accepted {
            // It is printed inside a line, where it cannot pass for a command of a CI runner.
            *entry.reason.get_mut() =
                visible(&Vec::from_iter(entry.reason.get_ref().lines()).join(" "));
            let is_blank = |text: &&Spanned<String>| text.get_ref().trim().is_empty();
            for blank in entry
                .signature
                .iter()
                .chain(&entry.log)
                .chain(&entry.suspicions)
                .filter(is_blank)
            {
                let line = Text { name, text }.line(&blank.span());
                warnings.push(format!(
                    "{name}:{line}: an empty text matches everything, so this entry also hides \
                     bugs that you do not know; quote a sentence of the incident, the log or the \
                     suspicion"
                ));
            }
            for setting in &entry.settings {
                validate(setting.get_ref()).map_err(|why| wrong(setting.span(), why))?;
            }
            for case in &entry.cases {
                harness_conform::check_pattern(case.get_ref())
                    .map_err(|why| wrong(case.span(), why))?;
            }
            if let Some(word) = entry
                .faults
                .iter()
                .chain(&entry.settings)
                .chain(&entry.log)
                .next()
                && !entry.cases.is_empty()
            {
                let why = "`faults`, `settings` and `log` do not apply to `cases`; give the cases \
                     their own entry";
                return Err(wrong(word.span(), why.to_owned()));
            }
            let anomalies = entry.anomalies.as_ref().map_or(&[][..], |it| it.get_ref());
            if anomalies.is_empty() && entry.cases.is_empty() && entry.suspicions.is_empty() {
                return Err(wrong(
                    entry
                        .anomalies
                        .as_ref()
                        .map_or(entry.reason.span(), Spanned::span),
                    "name at least one anomaly in `anomalies`, a conformance case in `cases`, or a \
                     text in `suspicions`"
                        .to_owned(),
                ));
            }
            if let Some(word) = anomalies
                .iter()
                .find(|it| glossary::anomaly(it.get_ref()).is_none())
            {
                let known = glossary::ANOMALIES.iter().map(|it| it.name).collect();
                return Err(unknown(word, "anomalies", known));
            }
            let is_unknown = |it: &&Spanned<String>| it.get_ref().parse::<FaultKind>().is_err();
            if let Some(word) = entry.faults.iter().find(is_unknown) {
                let known = FaultKind::every().map(FaultKind::name).collect();
                return Err(unknown(word, "nemeses", known));
            }
        }
        Ok(Self {
            entries: file.accepted,
            warnings,
        })
    }

    /// The reason why this anomaly is accepted in this run under the hunt's flags, if it is.
    pub fn reason(&self, anomaly: &str, ran: &Ran, given: &Settings) -> Option<&str> {
        let holds = |entry: &&Entry| {
            let is_for_cases = anomaly == NONCONFORMANCE && !entry.cases.is_empty();
            let mut signature = entry.signature.iter();
            entry.has(anomaly)
                && !is_for_cases
                && entry.holds_for(ran, given)
                && signature
                    .all(|text| has_signature(&ran.outcome.verdict, anomaly, text.get_ref()))
                && (!entry.log_names_partitions || {
                    let lines = entry.logged_lines(ran).unwrap_or_default();
                    are_partitions_named(&ran.outcome.verdict, anomaly, &lines)
                })
        };
        let entry = self.entries.iter().find(holds)?;
        Some(entry.reason.get_ref())
    }

    /// Compares each anomaly of a run with the entries, except those that are set aside.
    pub(crate) fn resemblance(&self, ran: &Ran, given: &Settings, aside: &[String]) -> Resemblance {
        let anomalies = ran.outcome.verdict.anomalies.keys();
        let mut resemblance = Resemblance::default();
        for anomaly in anomalies.filter(|anomaly| !aside.contains(anomaly)) {
            match self.reason(anomaly, ran, given) {
                Some(bug) => _ = resemblance.bugs.insert(bug.to_owned()),
                None => resemblance.unexplained.push(anomaly.clone()),
            }
        }
        resemblance
    }

    /// Like [`Accepted::reason`], for a suspicion.
    pub(crate) fn reason_of_suspicion(
        &self,
        suspicion: &Suspicion,
        ran: &Ran,
        given: &Settings,
    ) -> Option<&str> {
        let is_part = |text: &Spanned<String>| suspicion.signature.contains(text.get_ref());
        let holds =
            |entry: &&Entry| entry.suspicions.iter().any(is_part) && entry.holds_for(ran, given);
        let entry = self.entries.iter().find(holds)?;
        Some(entry.reason.get_ref())
    }

    /// The entries that accept conformance cases.
    pub fn cases(&self) -> Vec<AcceptedCases> {
        let of_entry = |entry: &Entry| {
            let mut cases = AcceptedCases::default();
            cases.patterns = entry.cases.iter().map(|it| it.get_ref().clone()).collect();
            if cases.patterns.is_empty()
                && entry.has(NONCONFORMANCE)
                && entry.faults.is_empty()
                && entry.settings.is_empty()
                && entry.log.is_none()
            {
                cases.patterns.push("all".to_owned());
            }
            (cases.signature, cases.reason) = (
                entry
                    .signature
                    .clone()
                    .map(Spanned::into_inner)
                    .unwrap_or_default(),
                entry.reason.get_ref().clone(),
            );
            cases
        };
        self.entries.iter().map(of_entry).collect()
    }

    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.entries
            .iter()
            .map(|entry| entry.reason.get_ref().as_str())
    }
}

/// Whether a run had a setting of an entry: by its plan, by the hunt's flags, or by default.
fn has_setting(ran: &Ran, given: &Settings, wanted: &str) -> bool {
    let (name, value) = name_and_value(wanted);
    let Some(flag) = flags::named(name) else {
        return false;
    };
    let all = ran.trial.plan.settings.iter().chain(given.iter());
    let set = Vec::from_iter(all.filter(|setting| setting.is(flag)));
    let Some(value) = value.map(|text| flag.canonical(text)) else {
        return !set.is_empty();
    };
    if !set.is_empty() {
        return set.iter().any(|setting| setting.canonical_text() == value);
    }
    let recorded = ran.outcome.summary.settings.get(name);
    if recorded.is_some_and(|recorded| in_words(recorded) == value) {
        return true;
    }
    let default = flag.default_text().map(|text| flag.canonical(text));
    ran.args.in_force(flag).is_empty() && default == Some(value)
}

/// The lines of the brokers' logs that contain a text. One without a timestamp, such as that of an
/// exception, is joined to the line that it continues. A simulation has no logs yet.
fn lines_with(ran: &Ran, text: &str) -> Vec<String> {
    let folders = ran.outcome.folder.iter();
    let logs = folders.flat_map(|folder| std::fs::read_dir(folder.file("brokers")));
    let mut found = Vec::new();
    for log in logs.flatten().flatten() {
        let bytes = std::fs::read(log.path()).unwrap_or_default();
        let whole = String::from_utf8_lossy(&bytes);
        let mut previous = "";
        for line in whole.lines() {
            if line.contains(text) {
                let has_timestamp = broker_log::time_of(line, Some(0)).is_some();
                let continued = if has_timestamp { "" } else { previous };
                found.push(format!("{continued} {line}"));
            }
            previous = line;
        }
    }
    found
}

/// Splits `acks=1` or `--transactions`.
fn name_and_value(setting: &str) -> (&str, Option<&str>) {
    let setting = setting.trim_start_matches("--");
    setting
        .split_once('=')
        .map_or((setting, None), |(name, value)| (name, Some(value)))
}

fn validate(setting: &str) -> Result<(), String> {
    let (name, value) = name_and_value(setting);
    let Some(flag) = flags::named(name) else {
        let near = nearest(name, flags::ALL.iter().map(|it| it.name));
        let fix = near.map_or("see `harness --help`".to_owned(), |it| {
            format!("did you mean `{it}`?")
        });
        return Err(format!("unknown setting `{name}`; {fix}"));
    };
    // A target file need not exist for the hunts of another target.
    let parsed = value
        .filter(|_| name != flags::TARGET.name)
        .map(|it| flag.setting(it))
        .transpose();
    parsed
        .map(drop)
        .map_err(|why| format!("`{setting}`: {why}; see --{name} in `harness --help`"))
}

/// Whether the anomaly has incidents, and all of them meet a condition. A verdict with the most
/// incidents may have further ones, which could differ.
fn every_incident(verdict: &Verdict, anomaly: &str, meets: impl Fn(&Incident) -> bool) -> bool {
    let incidents = verdict.incidents.iter();
    let mut incidents = incidents
        .filter(|incident| incident.has(anomaly))
        .peekable();
    verdict.incidents.len() < Incident::MAX && incidents.peek().is_some() && incidents.all(meets)
}

fn has_signature(verdict: &Verdict, anomaly: &str, signature: &str) -> bool {
    every_incident(verdict, anomaly, |incident| {
        // These describe the state of the cluster, and would let a signature match too much.
        let mut told = incident.clone();
        told.stuck.clear();
        told.replicas.clear();
        told.coordinator.clear();
        told.stored.clear();
        told.reported.clear();
        // An entry that was written before a run had such evidence names the superseded cause.
        told.superseded.contains(signature)
            || told.headline.contains(signature)
            || told.lines().join("\n").contains(signature)
    })
}

fn are_partitions_named(verdict: &Verdict, anomaly: &str, lines: &[String]) -> bool {
    let is_named = |partition: &String| lines.iter().any(|line| broker_log::names(line, partition));
    every_incident(verdict, anomaly, |incident| {
        // A failed recovery has no partition of its own, and the one that is stuck as its subject.
        let partition = incident.key.as_ref().or(incident.subjects.first());
        partition.is_some_and(is_named) && incident.other_keys.iter().all(is_named)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_about_another_partition_does_not_explain_a_loss() {
        let lines = ["No leader for partitions Set(t.0-10, t.0-2): skipped".to_owned()];
        let are_named = |partitions: &[&str]| {
            let mut incident = Incident::default();
            incident.findings = vec!["vanished/1".to_owned()];
            incident.other_keys = partitions.iter().map(|&name| name.to_owned()).collect();
            incident.key = incident.other_keys.pop();
            let mut verdict = Verdict::default();
            verdict.incidents = vec![incident];
            are_partitions_named(&verdict, "vanished", &lines)
        };
        assert!(are_named(&["t.0-10", "t.0-2"]));
        assert!(!are_named(&["t.0-1"]));
        assert!(!are_named(&["t.0-3", "t.0-2"]));
        assert!(!are_named(&[]));
    }
}
