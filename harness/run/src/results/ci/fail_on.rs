//! Decides which runs fail a CI job. The exit code, `junit.xml`, `summary.md`, the index and
//! GitHub's annotations all follow from [`FailOn::verdict`].

use std::collections::BTreeMap;
use std::str::FromStr;

use checker_base::suggest::nearest;
use checker_report::digest::{Digest, Standing};
use checker_report::glossary;
use checker_verdict::Conclusion;

const EXCUSED: &str = "excused";
const SUSPICION: &str = "suspicion";
const BAD: [Conclusion; 5] = [
    Conclusion::Invalid,
    Conclusion::Infrastructure,
    Conclusion::Stalled,
    Conclusion::Vacuous,
    Conclusion::Unknown,
];

/// The verdicts and anomalies that fail a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailOn {
    verdicts: Vec<Conclusion>,
    anomalies: Vec<String>,
    /// Each also names the worse ones.
    standings: Vec<Standing>,
    excused: bool,
    suspicions: bool,
    /// Whether a failure of the test bed passes in a hunt that has gone on after it.
    tolerates_testbed: bool,
}

/// The rule without `--fail-on`.
impl Default for FailOn {
    fn default() -> Self {
        Self {
            verdicts: BAD.to_vec(),
            tolerates_testbed: true,
            ..Self::NONE
        }
    }
}

impl FailOn {
    const NONE: Self = Self {
        verdicts: Vec::new(),
        anomalies: Vec::new(),
        standings: Vec::new(),
        excused: false,
        suspicions: false,
        tolerates_testbed: false,
    };

    /// The verdict of a job with these runs. It is `valid` if and only if the job passes.
    pub fn verdict<'a>(&self, runs: impl IntoIterator<Item = &'a Digest>) -> Conclusion {
        let verdicts = runs.into_iter().map(|run| self.verdict_of(run));
        verdicts.min().unwrap_or(Conclusion::Valid)
    }

    /// What one run counts as. No list lets a run pass that is missing or was cut short.
    pub fn verdict_of(&self, run: &Digest) -> Conclusion {
        if self.rejects(&run.excused) || self.suspicions && !run.suspicions.is_empty() {
            Conclusion::Invalid
        } else if self.names(run) || !run.checked {
            run.verdict
        } else if run.interrupted && run.verdict != Conclusion::Valid {
            Conclusion::Unknown
        } else {
            Conclusion::Valid
        }
    }

    pub fn is_red(&self, run: &Digest) -> bool {
        self.verdict_of(run) != Conclusion::Valid
    }

    /// An anomaly also names its variants (`G1c-realtime`).
    fn names(&self, run: &Digest) -> bool {
        let named = |name: &str| self.anomalies.iter().any(|one| one == name);
        let is_tolerated =
            run.tolerated && (self.tolerates_testbed || run.verdict != Conclusion::Infrastructure);
        self.verdicts.contains(&run.verdict) && !is_tolerated
            || run
                .standing
                .is_some_and(|own| self.standings.iter().any(|named| own <= *named))
            || run.findings.iter().any(|found| {
                named(&found.name)
                    || glossary::anomaly(&found.name).is_some_and(|of| named(of.name))
            })
    }

    /// Whether these excused findings of a run fail the job.
    pub fn rejects(&self, excused: &BTreeMap<String, u64>) -> bool {
        self.excused && !excused.is_empty()
    }
}

impl FromStr for FailOn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut list = Self::NONE;
        if text == "none" {
            return Ok(list);
        }
        for word in text.split(',').map(str::trim) {
            let meant =
                |bad: &Conclusion| word == bad.word() || word.parse() == Ok(bad.exit_code());
            if let Some(standing) = Standing::ALL.into_iter().find(|one| one.word() == word) {
                list.standings.push(standing);
                continue;
            }
            match (word, BAD.into_iter().find(meant)) {
                (_, Some(verdict)) => list.verdicts.push(verdict),
                (EXCUSED, None) => list.excused = true,
                (SUSPICION, None) => list.suspicions = true,
                ("any", None) => list.verdicts.extend(BAD),
                ("none", None) => {
                    return Err("`none` cannot be combined with other values".to_owned());
                }
                _ if glossary::anomaly(word).is_some() => list.anomalies.push(word.to_owned()),
                _ => return Err(unknown(word)),
            }
        }
        Ok(list)
    }
}

fn unknown(word: &str) -> String {
    let verdicts = BAD.map(Conclusion::word);
    let anomalies = glossary::ANOMALIES.iter().map(|term| term.name);
    let remedy = match nearest(
        word,
        verdicts
            .into_iter()
            .chain([EXCUSED, SUSPICION])
            .chain(Standing::ALL.map(Standing::word))
            .chain(anomalies),
    ) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!(
            "use {}, excused, suspicion, regression, undecided, old, any, none, or a name from \
             `harness list anomalies`",
            verdicts.join(", ")
        ),
    };
    format!("`{word}` is neither a failing verdict nor an anomaly; {remedy}")
}
