//! The flags, commands and schedule that reproduce a run.
//!
//! A run's folder holds its flags (`run.json`: `flags`), its schedule as generated and as executed
//! (`schedule.json`), and the same schedule as editable TOML (`schedule.toml`).

use harness_base::flag::{AnyFlag, Scope, Setting, Settings};
use harness_base::invocation::program_name;
use harness_base::program::quoted;
use nemesis_core::Schedule;

use crate::schedules;
use crate::settings::without_secrets;
use crate::{RunOptions, RuntimeName, chains_of, flags};

/// Flags that a schedule file replaces.
const OF_FAULTS: [&str; 3] = ["nemesis", "overlap", "schedule"];

/// The settings that define the run, in the order of [`flags::ALL`], with secrets masked.
pub fn lasting(args: &RunOptions) -> Settings {
    let of_flag = |flag: &'static dyn AnyFlag| {
        let given = args.iter().filter(|it| it.is(flag)).cloned();
        given.map(move |mut it| {
            it.text = without_secrets(&flag.arg(), &[it.text]).concat();
            it
        })
    };
    let flags = flags::ALL.iter().filter(|it| it.scope != Scope::Invocation);
    // A repetition does not keep its cluster up.
    let is_lasting = |it: &Setting| !it.is(&flags::EXEC) || !it.text.is_empty();
    flags
        .copied()
        .flat_map(of_flag)
        .filter(is_lasting)
        .collect()
}

/// Returns the command that reproduces this run. If its faults were not generated from its seed,
/// that is `replay` with its folder.
pub fn replay_command(args: &RunOptions, seed: u64, folder: &str) -> String {
    if args.faults.is_some() {
        return format!("{} replay {}", program_name(), quoted(folder));
    }
    let nemesis = args.nemesis();
    let mut settings = lasting(args);
    // The command may be run on another build.
    settings.retain(|setting| !setting.is(&flags::LABEL));
    let is_conform = settings
        .iter()
        .all(|it| it.is(&flags::CONFORM) || flags::is_of_conform(it.flag));
    let mut command = match args.get(&flags::CONFORM).filter(|_| is_conform) {
        Some(all) if all == "all" => format!("{} conform", program_name()),
        Some(cases) => format!("{} conform --only {}", program_name(), quoted(&cases)),
        None => format!("{} --nemesis {nemesis} --seed {seed}", program_name()),
    };
    if is_conform && args.is_given(&flags::CONFORM) && args.runtime() == RuntimeName::Sim {
        command += &format!(" --seed {seed}");
    }
    settings.retain(|it| !(it.is(&flags::NEMESIS) || is_conform && it.is(&flags::CONFORM)));
    for Setting { flag, text, .. } in settings.iter() {
        command += &format!(" --{}", flag.name);
        if !flag.is_switch() {
            command += &format!(" {}", quoted(text));
        }
    }
    command
}

/// Formats the flags for `run.json`.
pub fn flags(args: &RunOptions, seed: u64) -> Vec<String> {
    let mut settings = lasting(args);
    settings.retain(|it| !it.is(&flags::SCHEDULE));
    [vec![format!("--seed={seed}")], settings.words()].concat()
}

/// Formats a schedule and its run's settings as a file for `--schedule`.
pub fn to_toml(args: &RunOptions, schedule: &Schedule) -> String {
    let settings = table_of_run(args, schedule);
    schedules::to_toml(schedule, &chains_of(args, schedule.seed), &settings)
}

/// The table `[run]` of that file.
pub fn table_of_run(args: &RunOptions, schedule: &Schedule) -> Vec<(String, toml::Value)> {
    use toml::Value;
    // TOML's integers are signed.
    let integer = |number: u64| {
        i64::try_from(number).map_or_else(|_| Value::String(number.to_string()), Value::Integer)
    };
    // The faults depend on these settings, so write them even if they are defaults.
    let mut settings = vec![
        ("seed".to_owned(), integer(schedule.seed)),
        (
            "brokers".to_owned(),
            integer(args.get(&flags::BROKERS).into()),
        ),
        (
            "partitions".to_owned(),
            Value::Integer(args.partitions().into()),
        ),
        (
            "time".to_owned(),
            Value::Float(args.get(&flags::TIME).as_secs_f64()),
        ),
    ];
    if args.members() > 0 {
        settings.push(("members".to_owned(), integer(args.members().into())));
    }
    for of_flag in lasting(args)
        .iter()
        .as_slice()
        .chunk_by(|a, b| a.is(b.flag))
    {
        let flag = of_flag[0].flag.name;
        if settings.iter().all(|(name, _)| name != flag) && is_for_file(flag) {
            settings.push((flag.to_owned(), as_toml(of_flag)));
        }
    }
    settings
}

/// Whether the table `[run]` of a schedule has this flag, if the run was given it.
pub fn is_for_file(flag: &str) -> bool {
    !OF_FAULTS.contains(&flag) && !flags::is_allowance(flag) && flag != flags::LABEL.name
}

fn as_toml(values: &[Setting]) -> toml::Value {
    let one = |Setting { text, .. }: &Setting| match text.parse::<i64>() {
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
pub fn command_of_seed(args: &RunOptions, seed: u64) -> String {
    let Some(path) = &args.get(&flags::SCHEDULE) else {
        return replay_command(args, seed, "");
    };
    let words = flags(args, seed)
        .into_iter()
        .chain([format!("--schedule={}", path.display())]);
    words.fold(program_name(), |line, word| {
        format!("{line} {}", quoted(&word))
    })
}
