//! `--fail-on`: selects the runs that fail a CI job.

use std::collections::BTreeMap;
use std::str::FromStr;

use checker_base::suggest::nearest;
use checker_report::digest::Digest;
use checker_report::glossary;
use checker_verdict::Conclusion;

use harness_base::exit::{Exit, exit_of};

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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailOn {
    verdicts: Vec<Conclusion>,
    anomalies: Vec<String>,
    excused: bool,
    suspicions: bool,
}

impl FailOn {
    /// Whether this run matches. An anomaly also matches its variants (`G1c-realtime`).
    #[must_use]
    pub fn matches(&self, run: &Digest) -> bool {
        let named = |name: &str| self.anomalies.iter().any(|one| one == name);
        self.verdicts.contains(&run.verdict) && !run.tolerated
            || self.overrules(run)
            || run.findings.iter().any(|found| {
                named(&found.name)
                    || glossary::anomaly(&found.name).is_some_and(|of| named(of.name))
            })
    }

    /// Whether these excused findings of a run fail the job.
    #[must_use]
    pub fn rejects(&self, excused: &BTreeMap<String, u64>) -> bool {
        self.excused && !excused.is_empty()
    }

    /// Whether a run fails the job as if it were invalid, whatever its verdict is.
    fn overrules(&self, run: &Digest) -> bool {
        self.rejects(&run.excused) || self.suspicions && !run.suspicions.is_empty()
    }

    /// The exit code of the worst matching run.
    pub fn worst_exit<'a>(&self, runs: impl IntoIterator<Item = &'a Digest>) -> Exit {
        let red = runs.into_iter().filter(|run| self.matches(run));
        let verdict = |run: &Digest| {
            if self.overrules(run) {
                Conclusion::Invalid
            } else {
                run.verdict
            }
        };
        red.map(verdict).min().map_or(Exit::Valid, exit_of)
    }
}

impl FromStr for FailOn {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut list = Self::default();
        if text == "none" {
            return Ok(list);
        }
        for word in text.split(',').map(str::trim) {
            let meant =
                |bad: &Conclusion| word == bad.word() || word.parse() == Ok(bad.exit_code());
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
            .chain(anomalies),
    ) {
        Some(near) => format!("did you mean `{near}`?"),
        None => format!(
            "use {}, excused, suspicion, any, none, or a name from `harness list anomalies`",
            verdicts.join(", ")
        ),
    };
    format!("`{word}` is neither a failing verdict nor an anomaly; {remedy}")
}
