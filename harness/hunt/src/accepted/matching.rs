//! Whether one entry describes a run, an incident or a suspicion.

use checker_base::text::in_words;
use checker_report::broker_log;
use checker_verdict::{Exception, Fingerprint, Incident};
use harness_base::flag::Settings;
use harness_options::flags;
use harness_run::results::stored::Suspicion;
use toml::Spanned;

use super::file::{Entry, name_and_value};
use crate::Ran;

/// The name of each rule and its sentence, as they were when files could only quote sentences. A
/// `signature` matches these too, so a rule's sentence may be reworded.
const RELEASED_CAUSES: &str = include_str!("released_causes.tsv");

impl Entry {
    pub fn has(&self, anomaly: &str) -> bool {
        let mut names = self.anomalies().iter();
        names.any(|name| name.get_ref() == anomaly)
    }

    /// If not, it accepts its anomalies also where they have no incident.
    pub(crate) fn is_about_incidents(&self) -> bool {
        self.asks_for_fingerprint() || self.signature.is_some() || self.log_names_partitions
    }

    fn asks_for_fingerprint(&self) -> bool {
        self.facts_of_incident().next().is_some() || self.exception.is_some()
    }

    /// If a run had the entry's faults, settings and line of a log, it returns all such lines.
    pub(crate) fn logged_lines_if_it_holds(
        &self,
        ran: &Ran,
        given: &Settings,
    ) -> Option<Vec<String>> {
        let kinds = ran.trial.plan.kinds();
        let has_fault =
            |name: &Spanned<String>| kinds.iter().any(|kind| kind.name() == name.get_ref());
        let mut settings = self.settings.iter();
        let has_plan = self.faults.iter().all(has_fault)
            && settings.all(|setting| has_setting(ran, given, setting.get_ref()));
        match &self.log {
            _ if !has_plan => None,
            Some(text) => Some(lines_with(ran, text.get_ref())).filter(|lines| !lines.is_empty()),
            None => Some(Vec::new()),
        }
    }

    /// `logged_lines` are those that contain the entry's `log`.
    pub fn describes(&self, incident: &Incident, logged_lines: &[String]) -> bool {
        let has_fingerprint = match &incident.fingerprint {
            Some(fingerprint) => self.has_fingerprint(fingerprint),
            None => !self.asks_for_fingerprint(),
        };
        let mut signature = self.signature.iter();
        has_fingerprint
            && signature.all(|text| has_signature(incident, text.get_ref()))
            && (!self.log_names_partitions || are_partitions_named(incident, logged_lines))
    }

    pub(crate) fn describes_suspicion(&self, suspicion: &Suspicion) -> bool {
        let is_part = |text: &Spanned<String>| suspicion.signature.contains(text.get_ref());
        let has_text = match self.suspicions.is_empty() {
            true => self.exception.is_some(),
            false => self.suspicions.iter().any(is_part),
        };
        has_text && self.has_exception(suspicion.exception.as_ref())
    }

    fn has_fingerprint(&self, fingerprint: &Fingerprint) -> bool {
        let is_equal = |wanted: &Option<Spanned<String>>, found: Option<&String>| {
            wanted.iter().all(|wanted| Some(wanted.get_ref()) == found)
        };
        // An exception that the entry does not expect is the sign of another bug.
        let is_other_bug =
            self.rule.is_some() && self.exception.is_none() && fingerprint.exception.is_some();
        let mut conditions = self.conditions.iter();
        is_equal(&self.rule, Some(&fingerprint.rule))
            && is_equal(&self.api, fingerprint.api.as_ref())
            && is_equal(&self.error, fingerprint.error.as_ref())
            && conditions.all(|name| fingerprint.conditions.contains(name.get_ref()))
            && self.has_exception(fingerprint.exception.as_ref())
            && !is_other_bug
    }

    fn has_exception(&self, found: Option<&Exception>) -> bool {
        let Some(class) = &self.exception else {
            return true;
        };
        let frames = Vec::from_iter(self.frames.iter().map(|frame| frame.get_ref().clone()));
        found.is_some_and(|found| {
            found.class == *class.get_ref() && found.frames.starts_with(&frames)
        })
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

fn has_signature(incident: &Incident, signature: &str) -> bool {
    // These describe the state of the cluster, and would let a signature match too much.
    let mut told = incident.clone();
    told.stuck.clear();
    told.replicas.clear();
    told.coordinator.clear();
    told.stored.clear();
    told.reported.clear();
    told.fingerprint = None;
    told.accepted = None;
    // An entry that was written before a run had such evidence names the superseded cause.
    told.superseded.contains(signature)
        || told.headline.contains(signature)
        || told.lines().join("\n").contains(signature)
        || released_causes(incident).any(|sentence| sentence.contains(signature))
}

fn released_causes(incident: &Incident) -> impl Iterator<Item = &'static str> {
    let rule = incident.fingerprint.as_ref().map(|own| own.rule.as_str());
    let rows = RELEASED_CAUSES.lines();
    let rows = rows.filter_map(|row| row.split_once('\t'));
    rows.filter_map(move |(name, sentence)| (Some(name) == rule).then_some(sentence))
}

fn are_partitions_named(incident: &Incident, lines: &[String]) -> bool {
    let is_named = |partition: &String| lines.iter().any(|line| broker_log::names(line, partition));
    // A failed recovery has no partition of its own, and the one that is stuck as its subject.
    let partition = incident.key.as_ref().or(incident.subjects.first());
    partition.is_some_and(is_named) && incident.other_keys.iter().all(is_named)
}

#[cfg(test)]
mod tests {
    use checker_verdict::Rule;

    use super::*;

    #[test]
    fn a_line_about_another_partition_does_not_explain_a_loss() {
        let lines = ["No leader for partitions Set(t.0-10, t.0-2): skipped".to_owned()];
        let are_named = |partitions: &[&str]| {
            let mut incident = Incident::default();
            incident.other_keys = partitions.iter().map(|&name| name.to_owned()).collect();
            incident.key = incident.other_keys.pop();
            are_partitions_named(&incident, &lines)
        };
        assert!(are_named(&["t.0-10", "t.0-2"]));
        assert!(!are_named(&["t.0-1"]));
        assert!(!are_named(&["t.0-3", "t.0-2"]));
        assert!(!are_named(&[]));
    }

    #[test]
    fn a_released_signature_matches_its_rule_whatever_that_says_now() {
        let of_rule = |rule: &str| {
            let mut fingerprint = Fingerprint::default();
            fingerprint.rule = rule.to_owned();
            let mut incident = Incident::default();
            incident.likely_cause = "This sentence is new.".to_owned();
            incident.fingerprint = Some(fingerprint);
            incident
        };
        let signature = "a partition cannot tell their markers apart (KAFKA-19446)";
        assert!(has_signature(&of_rule("late-marker"), signature));
        assert!(!has_signature(
            &of_rule("ended-by-different-markers"),
            signature
        ));
    }

    #[test]
    fn every_released_cause_still_has_its_rule() {
        let rules = Rule::all();
        for row in RELEASED_CAUSES.lines() {
            let (name, _) = row.split_once('\t').expect("two columns");
            assert!(rules.iter().any(|rule| rule.name == name), "{name}");
        }
    }
}
