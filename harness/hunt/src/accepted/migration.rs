//! The entries under `[[accepted]]`, which earlier releases wrote. They need no evidence, and open
//! no scope, so each accepts at most what it did.

use checker_verdict::{Incident, Rule};
use toml::Spanned;

use super::entry::{Entry, Word};
use super::matching::NONCONFORMANCE;
use super::name_of_bug;
use super::scope::Scope;

impl Entry {
    pub fn migrate(&mut self) {
        self.is_migrated = true;
        self.anomalies.get_or_insert_default();
        let is_narrowed = !self.cases.is_empty()
            || !self.faults.is_empty()
            || !self.settings.is_empty()
            || self.log.is_some()
            || self.fingerprint().is_some()
            || self.rule.is_some()
            || !self.conditions.is_empty();
        if self.has(NONCONFORMANCE) && !is_narrowed {
            self.cases = vec![Spanned::new(self.reason.span(), "all".to_owned())];
        }
    }

    /// Whether it has keys about incidents that only migrated entries have.
    pub fn has_released_keys(&self) -> bool {
        let has_signature = self.is_migrated && self.signature.is_some();
        let has_caption = self.rule.is_some() || !self.conditions.is_empty();
        has_caption || has_signature || self.log_names_partitions
    }

    /// A rule cannot be translated into its conditions alone, because an earlier rule took some of
    /// their incidents. So it still narrows the entry. `logged` are the lines with its `log`.
    pub fn released_keys_match(&self, incident: &Incident, logged: &[Scope]) -> bool {
        let caption = incident.fingerprint.clone().unwrap_or_default();
        let mut conditions = self.conditions.iter();
        let mut signature = self.signature.iter().filter(|_| self.is_migrated);
        self.rule.iter().all(|rule| *rule.get_ref() == caption.rule)
            && conditions.all(|name| caption.conditions.contains(name.get_ref()))
            && signature.all(|text| has_signature(incident, text.get_ref()))
            && (!self.log_names_partitions || are_partitions_named(incident, logged))
    }

    /// A quote that no likely cause of this release has, and what follows from that.
    pub fn outdated_wording(&self, known_bugs: &[Self]) -> Option<(&Word, String)> {
        let mut rules = Rule::all();
        let is_quoted = |rule: &Rule| {
            self.signature
                .iter()
                .all(|text| rule.says.contains(text.get_ref()))
        };
        let is_of_incidents = self.cases.is_empty();
        let signature = self.signature.as_ref();
        let signature = signature.filter(|_| is_of_incidents && !rules.iter().any(is_quoted));
        rules.retain(|rule| self.rule.iter().all(|name| name.get_ref() == rule.name));
        let is_unknown = |name: &&Word| {
            let mut conditions = rules.iter().flat_map(|rule| &rule.conditions);
            !conditions.any(|condition| condition == name.get_ref())
        };
        let rule = self.rule.as_ref().filter(|_| rules.is_empty());
        let name = rule.or(self.conditions.iter().find(is_unknown));

        let (word, problem) = match name {
            Some(name) => (
                name,
                format!("no incident has `{name}`, so this entry accepts nothing"),
            ),
            None => (
                signature?,
                "no likely cause has this text any more, so this entry probably accepts nothing"
                    .to_owned(),
            ),
        };
        Some((word, format!("{problem}; {}", self.replacement(known_bugs))))
    }

    fn replacement(&self, known_bugs: &[Self]) -> String {
        let is_meant = |bug: &&Self| {
            let description = bug
                .reason()
                .split([':', '('])
                .nth(1)
                .unwrap_or(bug.reason());
            name_of_bug(bug.reason()) == name_of_bug(self.reason())
                || self.reason().contains(description.trim())
        };
        match known_bugs.iter().find(is_meant) {
            Some(bug) => {
                let name = name_of_bug(bug.reason());
                format!("replace it with a [[bug]] that has `known = \"{name}\"`")
            }
            None => {
                "replace it with the entry that `harness check RUN --accepted FILE` prints for \
                     a run with its bug"
                    .to_owned()
            }
        }
    }
}

fn has_signature(incident: &Incident, signature: &str) -> bool {
    // These describe the state of the cluster, and would let a signature match too much.
    let mut told = incident.clone();
    told.stuck.clear();
    told.replicas.clear();
    told.election.clear();
    told.coordinator.clear();
    told.stored.clear();
    told.reported.clear();
    told.fingerprint = None;
    told.known_bug = None;
    told.accepted = None;
    // An entry that was written before a run had such evidence names the superseded cause.
    told.superseded.contains(signature)
        || told.headline.contains(signature)
        || told.lines().join("\n").contains(signature)
}

fn are_partitions_named(incident: &Incident, logged: &[Scope]) -> bool {
    let is_named = |partition: &String| logged.iter().any(|line| line.names(partition));
    // A failed recovery has no partition of its own, and the one that is stuck as its subject.
    let partition = incident.key.as_ref().or(incident.subjects.first());
    partition.is_some_and(is_named) && incident.other_keys.iter().all(is_named)
}
