//! One entry of a file of accepted findings.

use checker_verdict::{Exception, Fingerprint};
use harness_run::AcceptedCases;
use serde::Deserialize;
use toml::Spanned;

use super::scope::Name;

pub(super) type Word = Spanned<String>;

/// [The manual](../../../../docs/hunting.md#accept-a-known-bug) explains the keys.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Entry {
    pub reason: Word,
    /// The name of a known bug, whose entries take this one's place.
    pub known: Option<Word>,

    #[serde(default)]
    pub invariants: Vec<Word>,
    pub api: Option<Word>,
    pub error: Option<Word>,
    pub exception: Option<Word>,
    #[serde(default)]
    pub frames: Vec<Word>,
    pub log: Option<Word>,
    /// What the lines with `log` must name.
    #[serde(default)]
    pub scope: Vec<Name>,
    #[serde(default)]
    pub without_evidence: bool,

    /// Without it, an entry with evidence accepts any anomaly.
    pub anomalies: Option<Vec<Word>>,
    #[serde(default)]
    pub faults: Vec<Word>,
    /// Such as `transactions`, `acks=1`, or `pipeline` with any value.
    #[serde(default)]
    pub settings: Vec<Word>,

    /// Texts in the signatures of suspicions.
    #[serde(default)]
    pub suspicions: Vec<Word>,
    /// Conformance cases, or their areas.
    #[serde(default)]
    pub cases: Vec<Word>,
    /// A text in the result of a case, or in the incident of a migrated entry.
    pub signature: Option<Word>,

    /// Whether it stood under `[[accepted]]`. Only such an entry has the next three keys.
    #[serde(skip)]
    pub is_migrated: bool,
    pub rule: Option<Word>,
    #[serde(default)]
    pub conditions: Vec<Word>,
    #[serde(default)]
    pub log_names_partitions: bool,
}

fn text(word: Option<&Word>) -> Option<String> {
    word.map(|word| word.get_ref().clone())
}

fn texts<C: FromIterator<String>>(words: &[Word]) -> C {
    words.iter().map(|word| word.get_ref().clone()).collect()
}

impl Entry {
    pub fn reason(&self) -> &str {
        self.reason.get_ref()
    }

    /// What it asks of an incident's fingerprint, if anything.
    pub fn fingerprint(&self) -> Option<Fingerprint> {
        let mut fingerprint = Fingerprint::default();
        fingerprint.invariants = texts(&self.invariants);
        fingerprint.api = text(self.api.as_ref());
        fingerprint.error = text(self.error.as_ref());
        fingerprint.exception = self.wanted_exception();
        fingerprint.is_specific().then_some(fingerprint)
    }

    pub fn wanted_exception(&self) -> Option<Exception> {
        let mut exception = Exception::default();
        exception.class = text(self.exception.as_ref())?;
        exception.frames = texts(&self.frames);
        Some(exception)
    }

    pub fn has_evidence(&self) -> bool {
        !self.invariants.is_empty()
            || self.error.is_some()
            || self.exception.is_some()
            || !self.scope.is_empty()
    }

    pub fn has(&self, anomaly: &str) -> bool {
        match &self.anomalies {
            Some(names) => names.iter().any(|name| name.get_ref() == anomaly),
            None => self.has_evidence(),
        }
    }

    pub fn accepted_cases(&self) -> AcceptedCases {
        let mut cases = AcceptedCases::default();
        cases.patterns = texts(&self.cases);
        cases.signature = text(self.signature.as_ref()).unwrap_or_default();
        self.reason().clone_into(&mut cases.reason);
        cases
    }
}
