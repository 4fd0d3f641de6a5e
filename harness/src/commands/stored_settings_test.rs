//! Every setting against every command.

use std::ffi::OsString;

use clap::{CommandFactory as _, Parser as _};
use harness_base::flag::{AnyFlag, InHunts};

use super::{Taker, Use};
use crate::commands::parse::parse;
use crate::commands::{Cli, Command};
use harness_options::flags;
use harness_options::settings::{Origin, Origins, Setting, Surroundings};

/// The commands that start runs with other flags than those of `run`.
const STARTING_RUNS: [&str; 8] = [
    "test folder",
    "hunt",
    "hunt --driver driver.toml",
    "conform",
    "replay folder",
    "shrink folder",
    "cause folder",
    "bench",
];

/// A value that the flag accepts.
fn sample(flag: &'static dyn AnyFlag) -> String {
    if flag.is_switch() {
        return true.to_string();
    }
    let choices = flag.arg().get_possible_values();
    let choices = choices.iter().map(|choice| choice.get_name());
    let others = [
        "2",
        "1000",
        "0.5",
        "100..200",
        "a=b",
        "1/2",
        "Fetch=4",
        "all",
        "off",
        "own",
        "classic",
        "gzip",
        "exactly-once",
        "invalid",
        "processors",
        "produce",
    ];
    let mut values = choices.chain(others);
    let value = values.find(|value| flag.setting(value).is_ok());
    value
        .unwrap_or_else(|| panic!("add a value for --{}", flag.name))
        .to_owned()
}

fn typed(words: &[&str]) -> Command {
    let words = ["harness"].iter().chain(words);
    Cli::parse_from(words).command.unwrap()
}

fn parsed(line: &str, flag: &str, value: &str) -> (Command, Origins) {
    let variable = format!("HARNESS_{}", flag.to_uppercase().replace('-', "_"));
    let around = Surroundings {
        variables: vec![(variable, value.to_owned())],
        ..Surroundings::default()
    };
    let words = ["harness"].into_iter().chain(line.split(' '));
    let mut origins = Origins::default();
    match parse(words.map(OsString::from).collect(), &around, &mut origins) {
        Ok(command) => (command, origins),
        Err(error) => panic!("`{line}` refuses {flag} = {value}: {error}"),
    }
}

fn is_warned_of(origins: &Origins, flag: &str) -> bool {
    let mut unapplied = origins.unapplied.iter();
    unapplied.any(|setting| setting.flag == flag && !setting.why.is_empty())
}

#[test]
fn each_stored_setting_reaches_each_command_or_draws_a_warning() {
    let clap = Cli::command();
    for line in STARTING_RUNS {
        let words = Vec::from_iter(line.split(' '));
        let is_external = words.contains(&"--driver");
        let taker = Taker {
            command: &typed(&words),
            clap: clap.find_subcommand(words[0]).unwrap(),
            is_external,
        };
        for flag in flags::ALL {
            // The hunt without a driver has had these.
            if is_external && flag.in_hunts == InHunts::Anywhere {
                continue;
            }
            let value = sample(*flag);
            let setting = Setting {
                values: vec![value.clone()],
                switch: flag.is_switch(),
                origin: Origin::Default,
            };
            match taker.use_of(*flag, &setting) {
                Use::Warned(why) => assert!(!why.is_empty()),
                Use::Unrelated => panic!("`{line}` ignores {} silently", flag.name),
                Use::Applied => {
                    let (command, origins) = parsed(line, flag.name, &value);
                    let word = origins.taken[flag.name].words(flag.name).concat();
                    let as_flag = typed(&[&words[..], &[word.as_str()]].concat());
                    assert_eq!(format!("{command:?}"), format!("{as_flag:?}"));
                }
            }
        }
        let (_, origins) = parsed(line, "overlap", "true");
        assert!(is_warned_of(&origins, "overlap"), "{line}");
    }
}

#[test]
fn what_spares_a_cluster_is_applied_by_every_command_that_could_harm_it() {
    for line in [
        "hunt",
        "test folder",
        "replay folder",
        "shrink folder",
        "cause folder",
    ] {
        for (flag, value) in [("no-restart", "true"), ("compare-replicas", "off")] {
            let (command, _) = parsed(line, flag, value);
            assert!(
                format!("{command:?}").contains(&format!("--{flag}")),
                "{line}"
            );
        }
        let (_, origins) = parsed(line, "compare-replicas", "restart");
        assert!(is_warned_of(&origins, "compare-replicas"), "{line}");
    }
    let others = ["heal", "doctor", "fault heal"];
    for line in STARTING_RUNS.into_iter().chain(others) {
        let (_, origins) = parsed(line, "dry-run", "text");
        assert!(origins.stored("dry-run").is_some(), "{line}");
    }
}

#[test]
fn stored_limits_hold_in_a_hunt_only_on_an_external_cluster() {
    for (flag, value) in [
        ("nemesis", "error-code"),
        ("rate", "50"),
        ("size", "100..200"),
        ("delete-records", "false"),
    ] {
        let (_, external) = parsed("hunt --driver driver.toml", flag, value);
        assert!(external.stored(flag).is_some(), "{flag}");
        let (_, simulated) = parsed("hunt --runtime sim", flag, value);
        assert!(is_warned_of(&simulated, flag), "{flag}");
    }
}

#[test]
fn a_flag_that_the_other_flags_leave_unused_draws_a_warning() {
    for (line, flag) in [
        ("bench --bootstrap broker:9092 --deaths 2", "deaths"),
        ("conform --list --brokers 2", "brokers"),
        ("heal --overlap=false", "overlap"),
        ("doctor", "driver"),
    ] {
        let (_, origins) = parsed(line, "driver", "driver.toml");
        assert!(is_warned_of(&origins, flag), "{line}");
    }
}
