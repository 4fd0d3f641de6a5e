//! `--accepted`: reads its file, and writes the entries that would accept a finding.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use checker_verdict::{Exception, Incident};
use harness_base::exit::Exit;
use harness_base::output::for_the_log;
use harness_hunt::groups::Symptoms;
use harness_hunt::{Accepted, Refusal, name_of_bug};
use harness_run::results::stored::Suspicion;
use serde::Serialize;
use serde_json::json;

/// Any broker but ours may be Apache Kafka, or share its code.
const KNOWN_KAFKA_BUGS: &str = include_str!("../../targets/kafka/known-bugs.toml");
const WITHOUT_EVIDENCE: &str =
    "without-evidence = true  # This also hides other bugs. A line of a `log` is safer.";

/// The entries of the file, if there is one, beside the known bugs.
pub fn read(file: Option<&Path>) -> Result<Accepted, Refusal> {
    let known = Accepted::knowing("known-bugs.toml", KNOWN_KAFKA_BUGS);
    let mut accepted = known.expect("a test reads this file");
    if let Some(file) = file {
        accepted = accepted.read(file).map_err(|why| (Exit::BadInput, why))?;
    }
    for warning in &accepted.warnings {
        warning!(NeedlessSetting, "{warning}");
    }
    Ok(accepted)
}

/// The entries that would accept a finding.
#[derive(Default)]
pub struct Proposal {
    entries: BTreeSet<Entry>,
    /// The anomalies that have no evidence.
    rest: BTreeSet<String>,
}

impl Proposal {
    pub fn add(&mut self, symptoms: &Symptoms) {
        let is_untold = |name: &&String| !symptoms.incidents.iter().any(|one| one.has(name));
        self.rest
            .extend(symptoms.anomalies.iter().filter(is_untold).cloned());
        for incident in &symptoms.incidents {
            match Entry::of_evidence(incident) {
                Some(entry) => _ = self.entries.insert(entry),
                None => self.rest.extend(incident.anomalies().map(str::to_owned)),
            }
        }
        if !symptoms.cases.is_empty() {
            self.rest.remove("nonconformance");
            let entry = Entry::default().with("cases", &symptoms.cases);
            self.entries.insert(entry);
        }
    }

    pub fn of_suspicion(suspicion: &Suspicion) -> Self {
        let entry = Entry::default().with("suspicions", &[&suspicion.signature]);
        Self {
            entries: [entry].into(),
            ..Self::default()
        }
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut of_rest = Entry::default().with("anomalies", &self.rest);
        of_rest.0.push(WITHOUT_EVIDENCE.to_owned());
        let of_rest = Some(&of_rest).filter(|_| !self.rest.is_empty());
        writeln!(f, "  to accept it, add this to the file of --accepted:")?;
        for Entry(lines) in self.entries.iter().chain(of_rest) {
            writeln!(
                f,
                "    [[bug]]\n    {}\n    reason = \"\"",
                lines.join("\n    ")
            )?;
        }
        Ok(())
    }
}

/// Lines of TOML.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(Vec<String>);

impl Entry {
    fn of_evidence(incident: &Incident) -> Option<Self> {
        let mut entry = Self::default();
        if let Some(bug) = &incident.known_bug {
            return Some(entry.with("known", &name_of_bug(bug)));
        }
        let fingerprint = incident.fingerprint.as_ref()?;
        if fingerprint.invariants.is_empty() {
            // Many bugs give the same error, so it must not accept what follows.
            entry = entry.with("anomalies", &Vec::from_iter(incident.anomalies()));
        } else {
            entry = entry.with("invariants", &fingerprint.invariants);
        }
        for (key, value) in [("api", &fingerprint.api), ("error", &fingerprint.error)] {
            if let Some(value) = value {
                entry = entry.with(key, value);
            }
        }
        if let Some(Exception { class, frames, .. }) = &fingerprint.exception {
            entry = entry.with("exception", class).with("frames", frames);
        }
        fingerprint.is_specific().then_some(entry)
    }

    /// JSON writes strings and lists of strings as TOML does.
    fn with(mut self, key: &str, value: &impl Serialize) -> Self {
        let value = for_the_log(json!(value).to_string());
        self.0.push(format!("{key} = {value}"));
        self
    }
}
