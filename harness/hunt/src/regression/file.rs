//! The file of a regression test: a schedule with a table `[test]`.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::path::Path;

use anyhow::Context as _;
use checker_base::text::capitalised;
use checker_report::glossary;
use checker_verdict::{Exception, Fingerprint};
use harness_base::flag::{Scope, Setting, Settings};
use harness_base::folder::Folder;
use harness_base::secrets;
use harness_base::source::{Parsed, Text};
use harness_options::schedules::{self, ScheduleFile};
use harness_options::{Plan, RunOptions, flags, repeat, settings};
use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::{Purpose, Test};
use crate::Subject;
use crate::investigation::Finding;
use crate::shrink::{Shrunk, rounds};
use crate::statistics::Rate;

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
struct Table {
    #[serde(skip_serializing_if = "Option::is_none")]
    about: Option<String>,
    #[serde(skip_serializing)]
    open: bool,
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
    rate: Option<Spanned<Measurement>>,
    /// How often a run repeats the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    rounds: Option<Spanned<NonZeroU32>>,
    /// The flags that name the user's programs, whose paths no test has.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    needs: Vec<String>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Measurement {
    failed: u64,
    runs: u64,
    /// The time of one run, for the reader.
    seconds: Option<f64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    test: Table,
}

impl Table {
    fn check(&self, text: Text<'_>) -> Parsed<()> {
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

    fn finding(&self) -> Option<Finding> {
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

/// Why a file gives no test.
pub enum Unusable {
    Malformed(String),
    /// The command lacks a flag that names a program.
    Unsupported(String),
}

impl Test {
    /// `current` are the flags of the command, which override the file's.
    pub fn read(path: &Path, name: &str, current: &Settings) -> Result<Self, Unusable> {
        let malformed = |error: anyhow::Error| Unusable::Malformed(format!("{error:#}"));
        let (table, file, run) = parse(path).map_err(malformed)?;
        let is_missing = |flag: &&String| current.iter().all(|given| given.flag.name != *flag);
        if let Some(flag) = table.needs.iter().find(is_missing) {
            return Err(Unusable::Unsupported(format!("it needs --{flag}")));
        }

        for given in current.iter() {
            let mut own = run
                .settings
                .iter()
                .filter(|own| flags::overrides(given, own));
            let own = own.next_back();
            if own == Some(given) {
                continue;
            }
            if spares(given) {
                return Err(Unusable::Unsupported(format!(
                    "{given} leaves out one of its steps"
                )));
            }
            if let Some(own) = own.filter(|own| !own.is(&flags::SEED)) {
                warning!(
                    ReplayDiffers,
                    "{name} runs with {given} instead of its own {own}"
                );
            }
        }

        let mut round = Plan {
            settings: run.settings.clone(),
            time_ms: run.get(&flags::TIME).as_millis() as u64,
            faults: file.faults(),
            chains: file.chains().to_vec(),
            requires_settings: true,
        };
        round.settings.retain(|setting| {
            setting.flag.scope == Scope::Run
                && !setting.is(&flags::TIME)
                && !current.iter().any(|given| flags::overrides(given, setting))
        });
        let count = table
            .rounds
            .as_ref()
            .map_or(1, |count| count.get_ref().get());
        let measured = table.rate.as_ref().map(Spanned::get_ref);
        Ok(Self {
            name: name.to_owned(),
            plan: rounds::repeated(&round, count),
            seed: (current.get(&flags::SEED).or(run.get(&flags::SEED))).unwrap_or(1),
            expected: table.finding(),
            rate: measured.map(|rate| Rate::new(rate.failed, rate.runs)),
            purpose: match table.open {
                true => Purpose::OpenBug,
                false => Purpose::Guard,
            },
        })
    }
}

fn spares(setting: &Setting) -> bool {
    setting.is(&flags::NO_RESTART) || setting.is(&flags::COMPARE_REPLICAS) && setting.text == "off"
}

fn parse(path: &Path) -> anyhow::Result<(Table, ScheduleFile, RunOptions)> {
    let file = ScheduleFile::read(path)?;
    let File { test } = file.source().deserialize()?;
    test.check(file.source())?;

    let layer = settings::schedule_layer(&RunOptions::command(), &path.to_string_lossy())?;
    let mut all = settings::of_run(layer);
    for (flag, setting) in settings::of_run(settings::workload_of(&all).unwrap_or_default()) {
        all.entry(flag).or_insert(setting);
    }
    let mut words = Vec::new();
    for (name, setting) in &all {
        let scope = flags::named(name).map(|flag| flag.scope);
        if scope == Some(Scope::Run) && !flags::is_allowance(name) || name == flags::SEED.name {
            words.extend(setting.words(name));
        } else {
            let why = "`harness test` takes that from its own command line";
            setting.origin.warn(name, why);
        }
    }
    let run = RunOptions::parsed(words).map_err(anyhow::Error::msg)?;
    anyhow::ensure!(
        !file.faults().is_empty() || run.nemesis().0.is_empty() || !run.is_given(&flags::NEMESIS),
        "{}: a test lists its faults, and `nemesis` adds none; copy the schedule.toml of a run",
        path.display()
    );
    Ok((test, file, run))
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

    /// Such as `lost-write-after-disk-full.toml`.
    pub fn file_name(&self) -> String {
        let anomaly = &self.finding.anomaly;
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
            anomaly: Some(unplaced(self.finding.anomaly.clone())),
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
