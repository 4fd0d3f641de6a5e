//! Turns the faults and durability in the catalogue of seeded bugs into flags of `run`.

use std::collections::BTreeSet;

use crate::broker::seeded_bugs::{Entry, Needs, reproduction};
use broker_base::seeded_bug::SeededBug;
use nemesis_core::{FaultKind, Platform, Schedule, ScheduleSpec};

use harness_kafka::wire::odd::Oddity;
use harness_options::{RunOptions, RuntimeName};

/// A set of runs that differ only in their seed.
#[derive(Clone, Debug)]
pub struct Experiment {
    /// `None` for a control.
    pub bug: Option<SeededBug>,
    pub odd: Vec<Oddity>,
    /// Flags of `run`, without the bug, the seed and the runtime.
    pub flags: Vec<String>,
}

/// An explicitly requested group makes its coordinator a fault target.
const WITH_GROUP: [&str; 2] = ["--members", "2"];
/// Other bugs appear at partition leaders, and runs are faster without a group.
const WITHOUT_GROUP: [&str; 2] = ["--members", "0"];

/// Why a bug that the broker's own tests find is hard to detect from outside.
pub fn why_hidden(bug: SeededBug) -> Option<&'static str> {
    reproduction(bug).why_hidden
}

/// The catalogue's faults, unless the simulation overrides them. An ambush injects its own.
fn nemeses(entry: &Entry, bug: SeededBug, runtime: RuntimeName) -> Vec<&'static str> {
    let settings = reproduction(bug);
    match runtime {
        RuntimeName::Sim if settings.sim_flags.contains(&"--ambush") => Vec::new(),
        RuntimeName::Sim => settings.sim_nemeses.unwrap_or(entry.nemeses).to_vec(),
        _ => entry.nemeses.to_vec(),
    }
}

/// Returns the experiment for one bug, or the reason why the runtime cannot run it.
pub fn of(entry: &Entry, bug: SeededBug, runtime: RuntimeName) -> Result<Experiment, String> {
    let settings = reproduction(bug);
    if runtime != RuntimeName::Sim
        && let Some(reason) = settings.sim_only
    {
        return Err(reason.to_owned());
    }
    let named = nemeses(entry, bug, runtime).into_iter();
    let named = named.filter(|name| *name != "none");
    let offered = |name: &&str| match name.parse::<FaultKind>() {
        Ok(kind) => kind.fidelity(platform(runtime)).is_some(),
        Err(_) => false,
    };
    let (kinds, missing): (Vec<&str>, Vec<&str>) = named.partition(offered);
    if kinds.is_empty() && !missing.is_empty() {
        return Err(format!("needs {}", missing.join(",")));
    }
    let nemesis = match kinds.is_empty() {
        true => "none".to_owned(),
        false => kinds.join(","),
    };
    let mut flags = vec!["--nemesis".to_owned(), nemesis];
    if entry.needs == Needs::Replicated {
        flags.extend(["--durability", "replicated"].map(str::to_owned));
    }
    if overlaps(&kinds) {
        flags.push("--overlap".to_owned());
    }
    let group = if settings.with_group {
        WITH_GROUP
    } else {
        WITHOUT_GROUP
    };
    flags.extend(group.map(str::to_owned));
    flags.extend(settings.flags.iter().map(|&flag| flag.to_owned()));
    if runtime == RuntimeName::Sim {
        flags.extend(settings.sim_flags.iter().map(|&flag| flag.to_owned()));
    }
    Ok(Experiment {
        bug: Some(bug),
        odd: Vec::new(),
        flags,
    })
}

fn platform(runtime: RuntimeName) -> Platform {
    match runtime {
        RuntimeName::Sim => Platform::Sim,
        RuntimeName::Local => Platform::Local,
        RuntimeName::Auto
        | RuntimeName::Docker
        | RuntimeName::Namespaces
        | RuntimeName::External => Platform::Namespaces,
    }
}

/// Whether some of these faults can be nested inside others. Most seeded bugs need two failures at
/// once.
fn overlaps(kinds: &[&str]) -> bool {
    let kinds = kinds.iter().filter_map(|name| name.parse().ok()).collect();
    let mut spec = ScheduleSpec::new(kinds, 3, 1, 60_000);
    spec.overlap = true;
    Schedule::generate(0, &spec).is_ok()
}

/// Returns an experiment for each oddity and, if there are several, one with all of them.
pub fn odd(wanted: &[Oddity]) -> Vec<Experiment> {
    let experiment = |odd: &[Oddity], more: &[&str]| Experiment {
        bug: None,
        odd: odd.to_vec(),
        flags: UNDER_FAULTS
            .iter()
            .chain(&WITHOUT_GROUP)
            .chain(more)
            .chain(BTreeSet::from_iter(odd.iter().flat_map(|one| one.flags())))
            .map(|&flag| flag.to_owned())
            .collect(),
    };
    let mut all: Vec<Experiment> = wanted.iter().map(|one| experiment(&[*one], &[])).collect();
    if wanted.contains(&Oddity::MovingStart) {
        all.push(experiment(&[Oddity::MovingStart], DELETING));
    }
    if wanted.len() > 1 {
        all.push(experiment(wanted, &[]));
    }
    all
}

/// Most false alarms need a failure and a client retry.
const UNDER_FAULTS: &[&str] = &["--nemesis", "partition,kill", "--overlap"];
/// Retention deletes records, so consumers see the log start offset advance.
const DELETING: &[&str] = &["--topic-config", "retention.ms=10000"];

/// Returns one experiment without a bug for each distinct set of flags.
pub fn controls(experiments: &[Experiment]) -> Vec<Experiment> {
    let kinds: BTreeSet<&Vec<String>> = experiments.iter().map(|one| &one.flags).collect();
    let control = |flags: &Vec<String>| Experiment {
        bug: None,
        odd: Vec::new(),
        flags: flags.clone(),
    };
    kinds.into_iter().map(control).collect()
}

impl Experiment {
    pub fn arguments(&self, runtime: RuntimeName, seed: u64) -> Vec<String> {
        use clap::ValueEnum as _;
        let runtime = runtime.to_possible_value().expect("no value is hidden");
        let mut all = vec!["--runtime".to_owned(), runtime.get_name().to_owned()];
        all.extend(self.flags.iter().cloned());
        if !self.odd.is_empty() {
            all.extend(["--odd".to_owned(), self.oddities()]);
        }
        if let Some(bug) = self.bug {
            all.extend(["--seeded-bug".to_owned(), bug.name().to_owned()]);
        }
        all.extend(["--seed".to_owned(), seed.to_string()]);
        all
    }

    pub fn oddities(&self) -> String {
        let names: Vec<&str> = self.odd.iter().map(|odd| odd.name()).collect();
        names.join(",")
    }

    /// The findings that are true of these oddities, and so are not false alarms.
    pub fn truths(&self) -> Vec<&'static str> {
        let truths = self.odd.iter().flat_map(|odd| odd.truths());
        truths.copied().collect()
    }

    pub fn run_args(&self, runtime: RuntimeName, seed: u64) -> Result<RunOptions, String> {
        let args = RunOptions::parsed(self.arguments(runtime, seed))?;
        args.validate()?;
        Ok(args)
    }
}

#[cfg(test)]
mod tests {
    use crate::broker::seeded_bugs;

    use super::*;
    use harness_options::flags;

    #[test]
    fn every_bug_that_is_built_can_be_run_in_a_simulation() {
        for entry in seeded_bugs::entries() {
            let Some(bug) = entry.bug else { continue };
            let experiment = of(entry, bug, RuntimeName::Sim).expect("a simulation has all faults");
            let args = experiment.run_args(RuntimeName::Sim, 7).expect("valid");
            assert_eq!(args.get(&flags::SEEDED_BUG), [bug]);
            assert_eq!(args.get(&flags::SEED), Some(7));
        }
    }

    #[test]
    fn every_odd_broker_can_be_run_everywhere() {
        for runtime in [RuntimeName::Sim, RuntimeName::Docker, RuntimeName::Local] {
            for experiment in odd(&Vec::from_iter(Oddity::known())) {
                let args = experiment.run_args(runtime, 7).expect("valid");
                assert_eq!(args.odd(), experiment.odd);
            }
        }
    }

    #[test]
    fn a_bug_that_needs_lost_writes_is_not_run_with_plain_processes() {
        let entries = seeded_bugs::entries();
        let entry = entries
            .iter()
            .find(|entry| entry.nemeses == ["torn-writes"]);
        let entry = entry.expect("there is one");
        let bug = entry.bug.expect("built");
        let why = of(entry, bug, RuntimeName::Local).expect_err("a process keeps no cache of ours");
        assert_eq!(why, "needs torn-writes");
    }

    #[test]
    fn controls_are_the_same_runs_without_a_bug() {
        let experiments: Vec<Experiment> = seeded_bugs::entries()
            .into_iter()
            .filter_map(|entry| of(entry, entry.bug?, RuntimeName::Sim).ok())
            .collect();
        let controls = controls(&experiments);
        assert!(controls.iter().all(|one| one.bug.is_none()));
        for experiment in &experiments {
            let same = controls.iter().filter(|one| one.flags == experiment.flags);
            assert_eq!(same.count(), 1, "{:?}", experiment.flags);
        }
    }
}
