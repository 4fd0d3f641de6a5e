//! The table `[test]`, which makes a schedule a regression test, and how such a test is written.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use anyhow::Context as _;
use checker_base::text::capitalised;
use checker_report::glossary;
use checker_verdict::{Exception, Fingerprint};
use harness_base::flag::Scope;
use harness_base::folder::Folder;
use harness_base::secrets;
use harness_base::source::{Parsed, Text};
use harness_options::{Plan, flags, repeat, schedules};
use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::Finding;
use crate::Subject;
use crate::shrink::Shrunk;

const HEADING: &str = "\
# A regression test. `harness test FOLDER` runs all tests of a folder.
# While its bug is not fixed, add `open = true` to [test].

";
/// A name has at most so many kinds of fault.
const KINDS_IN_NAME: usize = 2;
const MOST_ROUNDS: u32 = 1_000;

/// The table `[test]`.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct Table {
    #[serde(skip_serializing_if = "Option::is_none")]
    about: Option<String>,
    #[serde(skip_serializing)]
    pub open: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    anomaly: Option<Spanned<String>>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    invariants: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    api: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    exception: Option<Exception>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<Spanned<Measurement>>,
    /// How often a run repeats the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rounds: Option<Spanned<NonZeroU32>>,
    /// The flags that name the user's programs, whose paths no test has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Measurement {
    pub failed: u64,
    pub runs: u64,
    /// The time of one run, for the reader.
    seconds: Option<f64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct File {
    pub test: Table,
}

impl Table {
    pub fn check(&self, text: Text<'_>) -> Parsed<()> {
        if let Some(anomaly) = &self.anomaly
            && glossary::anomaly(anomaly.get_ref()).is_none()
        {
            let known = glossary::ANOMALIES.iter().map(|term| term.name);
            return Err(text.unknown(anomaly.span(), "anomaly", anomaly.get_ref(), known));
        }
        if let Some(rate) = &self.rate
            && !(1..=rate.get_ref().runs).contains(&rate.get_ref().failed)
        {
            let what = "`failed` must be at least 1, and at most `runs`";
            return Err(text.error_at(rate.span(), what));
        }
        match &self.rounds {
            Some(rounds) if rounds.get_ref().get() > MOST_ROUNDS => {
                let what = format!("`rounds` must be at most {MOST_ROUNDS}");
                Err(text.error_at(rounds.span(), what))
            }
            _ => Ok(()),
        }
    }

    pub fn finding(&self) -> Option<Finding> {
        let anomaly = self.anomaly.clone()?.into_inner();
        let mut fingerprint = Fingerprint::of_anomaly(&anomaly);
        fingerprint.invariants.clone_from(&self.invariants);
        fingerprint.api.clone_from(&self.api);
        fingerprint.error.clone_from(&self.error);
        fingerprint.exception.clone_from(&self.exception);
        Some(Finding {
            anomaly,
            fingerprint: Some(fingerprint),
        })
    }
}

/// The test of a plan that has just been shrunk.
pub(crate) struct Draft<'a> {
    pub finding: &'a Finding,
    pub about: Option<String>,
    pub round: &'a Plan,
    pub found: &'a Shrunk,
}

impl Draft<'_> {
    /// Writes it into the folder of a run, and returns its path.
    pub fn write(&self, subject: &Subject, run: &Folder) -> anyhow::Result<String> {
        let name = self.file_name();
        let path = run.shown(&name);
        let written = std::fs::write(run.file(&name), self.text(subject)?);
        written.with_context(|| format!("{path} cannot be written"))?;
        Ok(path)
    }

    /// A test has only one name for a loss.
    fn anomaly(&self) -> &str {
        self.finding
            .anomalies()
            .last()
            .unwrap_or(&self.finding.anomaly)
    }

    /// Such as `lost-write-after-disk-full.toml`.
    pub fn file_name(&self) -> String {
        let anomaly = self.anomaly();
        let kinds = self.round.kinds().into_iter().take(KINDS_IN_NAME);
        match &Vec::from_iter(kinds.map(|kind| kind.name()))[..] {
            [] => format!("{anomaly}-after-no-fault.toml"),
            kinds => format!("{anomaly}-after-{}.toml", kinds.join("-and-")),
        }
    }

    pub fn text(&self, subject: &Subject) -> anyhow::Result<String> {
        let prepared = subject.prepare(self.round, self.found.best.seed);
        let (args, schedule) = prepared.map_err(anyhow::Error::msg)?;
        let mut run = repeat::table_of_run(&args, &schedule);
        let mut needs = Vec::new();
        run.retain(|(name, _)| {
            let Some(flag) = flags::named(name) else {
                return true;
            };
            let is_program = flags::names_program(flag);
            needs.extend(is_program.then(|| name.clone()));
            flag.scope != Scope::Cluster && !is_program && flag.name != flags::OPTIONAL.name
        });

        let mut text = format!("{HEADING}[test]\n");
        for (key, value) in toml::Table::try_from(self.table(needs))? {
            text += &format!("{key} = {value}\n");
        }
        text += &schedules::without_heading(&schedule, &self.round.chains, &run);
        Ok(secrets::publishable(&text))
    }

    fn table(&self, needs: Vec<String>) -> Table {
        let tally = self.found.tally;
        let evidence = self.finding.evidence().cloned().unwrap_or_default();
        let rounds = NonZeroU32::new(self.found.best.rounds).filter(|rounds| rounds.get() > 1);
        let rate = Measurement {
            failed: tally.failed,
            runs: tally.runs,
            seconds: Some((tally.seconds_per_run() * 10.0).round() / 10.0),
        };
        Table {
            about: self.about.as_deref().map(capitalised),
            open: false,
            anomaly: Some(unplaced(self.anomaly().to_owned())),
            invariants: evidence.invariants,
            api: evidence.api,
            error: evidence.error,
            exception: evidence.exception,
            rate: Some(unplaced(rate)),
            rounds: rounds.map(unplaced),
            needs,
        }
    }
}

fn unplaced<T>(value: T) -> Spanned<T> {
    Spanned::new(0..0, value)
}
