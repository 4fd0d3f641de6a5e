//! `--accepted`: the findings that a user knows, and that fail no job. The same entries describe
//! the known bugs, which only give findings their names.
//!
//! An entry names evidence that only its bug leaves. That evidence has a [`scope`], within which
//! the entry accepts what follows. An anomaly is accepted if all its incidents are, perhaps by
//! different entries.

mod entry;
mod file;
#[cfg(test)]
mod kafka_test;
mod matching;
mod migration;
mod scope;
mod stored;

use std::collections::BTreeSet;
use std::path::Path;

use checker_report::digest::Digest;
use checker_verdict::{Conclusion, Incident, Verdict};
use harness_base::source;
use harness_options::RunOptions;
use harness_run::AcceptedCases;
use harness_run::Outcome;
use harness_run::results::stored::{ACCEPTED, Suspicion};
use serde_json::Value as Json;

use crate::is_failure;
use entry::Entry;
use matching::Applicable;
pub use scope::Exposure;
use scope::Scope;

/// What is known of a run besides its verdict.
#[derive(Default)]
struct Context<'a> {
    args: Option<&'a RunOptions>,
    /// The history's `config` event.
    recorded: Option<&'a Json>,
    /// The folder with the brokers' logs, and the time 0 of the history in ns since 1970.
    logs: Option<(&'a Path, i128)>,
    suspicions: &'a [Suspicion],
}

impl<'a> Context<'a> {
    fn of(outcome: &'a Outcome, args: &'a RunOptions) -> Self {
        let folder = outcome.folder.as_ref().map(|folder| folder.path());
        let began = outcome.summary.began().map(|time| time.as_nanosecond());
        Self {
            args: Some(args),
            recorded: Some(&outcome.summary.settings),
            logs: folder.zip(began),
            suspicions: &outcome.summary.suspicions,
        }
    }
}

/// What is no news about one run.
#[derive(Default)]
pub struct Acceptance {
    /// The anomalies whose incidents are all accepted, and those that need no entry.
    pub anomalies: Vec<String>,
    /// The reasons of the entries that have accepted something.
    pub reasons: BTreeSet<String>,
    /// The run has anomalies, and all are known.
    pub covers_all: bool,
    /// Its suspicions, without those that were accepted.
    pub open_suspicions: Vec<Suspicion>,
    /// The signatures of the others.
    accepted_suspicions: Vec<String>,
    /// For each incident, its reason if it is accepted, and its known bug.
    labels: Vec<(Option<String>, Option<String>)>,
    scopes: Vec<Scope>,
}

impl Acceptance {
    /// Labels the incidents. The headline, the report and a bundle tell the first, so known bugs
    /// follow the others, and accepted incidents come last.
    fn label(&self, incidents: &mut [Incident]) {
        for (incident, (reason, known_bug)) in incidents.iter_mut().zip(self.labels.clone()) {
            incident.accepted = reason.or(incident.accepted.take());
            incident.known_bug = known_bug.or(incident.known_bug.take());
        }
        incidents.sort_by_key(|one| (one.accepted.is_some(), one.known_bug.is_some()));
    }

    /// Records it in the run's digest. A run whose findings are all known counts as valid.
    pub(crate) fn enter_in(&self, digest: &mut Digest) {
        let accepted = &self.accepted_suspicions;
        digest
            .suspicions
            .retain(|signature| !accepted.contains(signature));
        if is_failure(digest.verdict) {
            digest.known.clone_from(&self.anomalies);
        }
        let reasons = self.reasons.iter().chain(&digest.accepted);
        digest.accepted = Vec::from_iter(BTreeSet::from_iter(reasons.cloned()));
        if self.covers_all && is_failure(digest.verdict) {
            let reasons = digest.accepted.join("; ");
            digest.sentence = format!("{ACCEPTED} ({reasons}): {}", digest.sentence);
            // The rest of an interrupted run might have shown more.
            digest.verdict = match digest.interrupted {
                true => Conclusion::Unknown,
                false => Conclusion::Valid,
            };
            digest.findings.clear();
            digest.unmet.clear();
        }
    }
}

#[derive(Clone, Default)]
pub struct Accepted {
    entries: Vec<Entry>,
    known_bugs: Vec<Entry>,
    /// What is allowed in the file, but probably not meant. Each names its line.
    pub warnings: Vec<String>,
}

impl Accepted {
    /// Accepts nothing, and names the bugs of this text. They apply to any broker but ours.
    pub fn knowing(name: &str, text: &str) -> Result<Self, String> {
        let (known_bugs, _) = file::parse(name, text, &[])?;
        Ok(Self {
            known_bugs,
            ..Self::default()
        })
    }

    /// Takes the entries of a file. An error names its line.
    pub fn read(self, path: &Path) -> Result<Self, String> {
        let name = &path.display().to_string();
        let text = &source::read(path).map_err(|why| format!("{name} cannot be read: {why}"))?;
        self.parse(name, text)
    }

    fn parse(self, name: &str, text: &str) -> Result<Self, String> {
        let (entries, warnings) = file::parse(name, text, &self.known_bugs)?;
        Ok(Self {
            entries,
            warnings,
            ..self
        })
    }

    /// Judges a run, and labels its incidents. The anomalies in `aside` need no entry.
    pub fn judge(&self, outcome: &mut Outcome, args: &RunOptions, aside: &[String]) -> Acceptance {
        let acceptance = self.acceptance(&outcome.verdict, &Context::of(outcome, args), aside);
        acceptance.label(&mut outcome.verdict.incidents);
        acceptance
    }

    fn acceptance(&self, verdict: &Verdict, context: &Context, aside: &[String]) -> Acceptance {
        let applicable = Applicable::of(&self.entries, verdict, context);
        let mut acceptance = Acceptance {
            scopes: applicable.scopes(),
            ..Acceptance::default()
        };
        for suspicion in context.suspicions {
            match applicable.reason_of_suspicion(suspicion) {
                Some(reason) => {
                    acceptance.reasons.insert(reason);
                    acceptance
                        .accepted_suspicions
                        .push(suspicion.signature.clone());
                }
                None => acceptance.open_suspicions.push(suspicion.clone()),
            }
        }
        if !is_failure(verdict.verdict) {
            return acceptance;
        }

        for anomaly in verdict.anomalies.keys() {
            let reasons = match aside.contains(anomaly) {
                true => Some(Vec::new()),
                false => applicable.reasons_of_anomaly(anomaly, verdict),
            };
            if let Some(reasons) = reasons {
                acceptance.anomalies.push(anomaly.clone());
                acceptance.reasons.extend(reasons);
            }
        }
        let accepted = acceptance.anomalies.len();
        acceptance.covers_all = accepted > 0 && accepted == verdict.anomalies.len();

        let is_of_other_broker = context.args.is_some_and(|args| !args.is_our_broker());
        let known_bugs = is_of_other_broker.then_some(&self.known_bugs[..]);
        let known_bugs = Applicable::of(known_bugs.unwrap_or_default(), verdict, context);
        for incident in &verdict.incidents {
            let reason = applicable.reason_of_incident(incident, aside);
            acceptance.reasons.extend(reason.clone());
            let known_bug = known_bugs.reason_of_incident(incident, aside);
            acceptance.labels.push((reason, known_bug));
        }
        acceptance
    }

    /// The entries that accept conformance cases.
    pub fn cases(&self) -> Vec<AcceptedCases> {
        self.entries.iter().map(Entry::accepted_cases).collect()
    }

    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(Entry::reason)
    }
}

/// `late-marker` for the known bug `late-marker: a late marker ends the next transaction`.
pub fn name_of_bug(reason: &str) -> &str {
    reason.split_once(':').map_or(reason, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_run_whose_findings_are_accepted_is_unknown() {
        let acceptance = Acceptance {
            covers_all: true,
            ..Acceptance::default()
        };
        for (interrupted, expected) in [(false, Conclusion::Valid), (true, Conclusion::Unknown)] {
            let mut digest = Digest {
                verdict: Conclusion::Invalid,
                interrupted,
                ..Digest::default()
            };
            acceptance.enter_in(&mut digest);
            assert_eq!(digest.verdict, expected);
        }
    }
}
