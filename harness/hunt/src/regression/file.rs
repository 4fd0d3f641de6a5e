//! Reads the file of a regression test: a schedule with a table `[test]`.

use std::path::Path;

use harness_base::flag::{Scope, Setting, Settings};
use harness_options::schedules::ScheduleFile;
use harness_options::{Plan, RunOptions, flags, settings};
use toml::Spanned;

use super::{Purpose, Status, Test};
use crate::investigation::test_file::{File, Table};
use crate::shrink::rounds;
use crate::statistics::Rate;

impl Test {
    /// `current` are the flags of the command, which override the file's.
    pub fn read(path: &Path, name: &str, current: &Settings) -> Result<Self, (Status, String)> {
        let malformed = |error: anyhow::Error| (Status::Malformed, format!("{error:#}"));
        let (table, file, run) = parse(path).map_err(malformed)?;
        let is_missing = |flag: &&String| current.iter().all(|given| given.flag.name != *flag);
        if let Some(flag) = table.needs.iter().find(is_missing) {
            return Err((Status::Unsupported, format!("it needs --{flag}")));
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
                let why = format!("{given} leaves out one of its steps");
                return Err((Status::Unsupported, why));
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
        !file.faults().is_empty() || !all.is_empty(),
        "{}: it has neither faults nor settings",
        path.display()
    );
    anyhow::ensure!(
        !file.faults().is_empty() || run.nemesis().0.is_empty() || !run.is_given(&flags::NEMESIS),
        "{}: a test lists its faults, and `nemesis` adds none; copy the schedule.toml of a run",
        path.display()
    );
    Ok((test, file, run))
}
