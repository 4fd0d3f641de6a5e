//! The flags, commands and schedule that reproduce a run.
//!
//! A run's folder holds its flags (`run.json`: `flags`), its schedule as generated and as executed
//! (`schedule.json`), and the same schedule as editable TOML (`schedule.toml`).

use harness_workload::workloads::EXEC;
use nemesis::Schedule;

use crate::args::services::{DRAWN_SERVICES, DRIVER_SERVICES};
use crate::args::settings::Given;
use crate::args::{CHAINS, RunArgs, chains_of};
use crate::schedule_file;
use harness_base::invocation::called;

/// Flags that affect only this invocation, not the run itself.
const PASSING: [&str; 10] = [
    "seed",
    "seeds",
    "keep-going",
    "shard",
    "fail-on",
    "dry-run",
    "json",
    "out",
    "keep",
    "tui",
];
/// Flags that a schedule file replaces.
const OF_FAULTS: [&str; 3] = ["nemesis", "overlap", "schedule"];

/// The flags that define the run, in `--help` order.
fn lasting(args: &RunArgs) -> impl Iterator<Item = &Given> {
    let given = args.given.iter();
    let flags =
        given.filter(|(key, _)| ![DRIVER_SERVICES, DRAWN_SERVICES, CHAINS].contains(&&**key));
    // A repetition does not keep its cluster up.
    let flags = flags.filter(|(flag, values)| flag != EXEC.name || values != &[""]);
    flags.filter(|(flag, _)| !PASSING.contains(&flag.as_str()))
}

/// Returns the command that reproduces this run. If its faults were not generated from its seed,
/// that is `replay` with its folder.
#[must_use]
pub fn replay_command(args: &RunArgs, seed: u64, folder: &str) -> String {
    if args.faults.is_some() {
        return format!("{} replay {}", called(), quoted(folder));
    }
    let nemesis = args.nemesis();
    let mut command = format!("{} --nemesis {nemesis} --seed {seed}", called());
    for (flag, values) in lasting(args).filter(|(flag, _)| flag != "nemesis") {
        for value in values {
            command.push_str(&format!(" --{flag}"));
            if !RunArgs::is_switch(flag) {
                command.push_str(&format!(" {}", quoted(value)));
            }
        }
    }
    command
}

pub(crate) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=.,:/@+%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Formats the flags for `run.json`.
pub(crate) fn flags(args: &RunArgs, seed: u64) -> Vec<String> {
    let mut words = vec![format!("--seed={seed}")];
    for (flag, values) in lasting(args).filter(|(flag, _)| flag != "schedule") {
        for value in values {
            words.push(match RunArgs::is_switch(flag) {
                true => format!("--{flag}"),
                false => format!("--{flag}={value}"),
            });
        }
    }
    words
}

/// Formats a schedule and its run's settings as a file for `--schedule`.
pub(super) fn to_toml(args: &RunArgs, schedule: &Schedule) -> String {
    use toml::Value;
    let integer = |number: u64| Value::Integer(number.cast_signed());
    // The faults depend on these settings, so write them even if they are defaults.
    let mut settings = vec![
        ("seed".to_owned(), integer(schedule.seed)),
        ("brokers".to_owned(), integer(args.brokers.into())),
        (
            "partitions".to_owned(),
            Value::Integer(args.partitions().into()),
        ),
        ("time".to_owned(), Value::Float(args.time.as_secs_f64())),
    ];
    if args.members() > 0 {
        settings.push(("members".to_owned(), integer(args.members().into())));
    }
    for (flag, values) in lasting(args) {
        let twice = settings.iter().any(|(name, _)| name == flag);
        if !twice && !OF_FAULTS.contains(&flag.as_str()) {
            settings.push((flag.clone(), as_toml(values)));
        }
    }
    schedule_file::with_chains(schedule, &chains_of(args, schedule.seed), &settings)
}

fn as_toml(values: &[String]) -> toml::Value {
    let one = |text: &String| match text.parse::<i64>() {
        Ok(number) if number.to_string() == *text => toml::Value::Integer(number),
        _ if text == "true" => toml::Value::Boolean(true),
        _ => toml::Value::String(text.clone()),
    };
    match values {
        [value] => one(value),
        _ => toml::Value::Array(values.iter().map(one).collect()),
    }
}

/// Returns a command that runs one seed without needing a run's folder.
pub(super) fn command_of_seed(args: &RunArgs, seed: u64) -> String {
    let Some(path) = &args.schedule else {
        return replay_command(args, seed, "");
    };
    let words = flags(args, seed)
        .into_iter()
        .chain([format!("--schedule={}", path.display())]);
    words.fold(called(), |line, word| format!("{line} {}", quoted(&word)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_that_a_shell_would_read_otherwise_is_quoted() {
        assert_eq!(quoted("a.b=1"), "a.b=1");
        assert_eq!(quoted("a=$(reboot)"), "'a=$(reboot)'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
