//! From the arguments, the environment and configuration files to a [`Command`]. Nothing runs here.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use harness_base::flag::{Definition, InHunts};

use super::command::{Cli, Command};
use crate::options::settings::{self, Layer, Origin, RUN, Setting, SettingError, Surroundings};
use crate::options::{defaults_of_programs, flags};

/// Why there is no command to run.
#[derive(Debug, thiserror::Error)]
pub enum ParseError {
    /// Also `--help` and `--version`.
    #[error(transparent)]
    Clap(#[from] clap::Error),
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error("{0}")]
    Inapplicable(String),
}

type Resolved = BTreeMap<String, Setting>;

/// The flags that came from files and the environment.
#[derive(Default)]
pub struct Origins(Vec<(String, Origin)>);

impl Origins {
    fn of(all: &Resolved) -> Self {
        let all = all
            .iter()
            .map(|(flag, it)| (flag.clone(), it.origin.clone()));
        let stored = all.filter(|it| matches!(it.1, Origin::File { .. } | Origin::Environment(_)));
        Self(stored.collect())
    }

    /// Says where the flags in a refusal were set, if the user did not type them.
    pub fn explain(&self, refusal: &str) {
        let words = refusal.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
        let named = Vec::from_iter(words.filter_map(|word| word.strip_prefix("--")));
        for (flag, origin) in self.0.iter().filter(|it| named.contains(&it.0.as_str())) {
            to_stderr!("note: --{flag} comes from {origin}");
        }
    }
}

/// Only the commands that have settings read them. The others work even if a file is invalid.
pub fn parse(
    arguments: Vec<OsString>,
    around: &Surroundings,
    origins: &mut Origins,
) -> Result<Command, ParseError> {
    let clap = Cli::command();
    let (arguments, off) = settings::without_switches(&clap, arguments);
    let matches = clap.clone().try_get_matches_from(&arguments)?;
    let (name, own) = matches.subcommand().unwrap_or((RUN, &matches));
    let resolve = |name, layers: &[Layer]| settings::resolve(&clap, name, Some(own), &off, layers);
    // A setting from another source is another spelling of a flag, so clap checks their conflicts.
    let mut with = |name: &str, all: &Resolved| {
        *origins = Origins::of(all);
        let words = all.iter().flat_map(|(flag, setting)| setting.words(flag));
        let line = ["harness", name]
            .map(str::to_owned)
            .into_iter()
            .chain(words);
        command_of(&clap.clone().try_get_matches_from(line)?)
    };
    let layers = || settings::layers(&clap, around);
    let layers_of_run = || {
        let mut layers = layers()?;
        let all = resolve(RUN, &layers);
        if let Some(path) = all.get("schedule").and_then(|path| path.values.first()) {
            // `nemesis` and `overlap` from files or the environment apply only without a schedule.
            for layer in &mut layers {
                layer.retain(|(command, flag), _| {
                    command != RUN || !["nemesis", "overlap"].contains(&&**flag)
                });
            }
            layers.insert(0, settings::schedule_layer(&clap, path)?);
        }
        Ok::<_, ParseError>(layers)
    };
    let exec = match command_of(&matches)? {
        Command::Run(_) => None,
        Command::Exec(args) => Some(args.line()),
        Command::Config { run, .. } => {
            let mut layers = layers_of_run()?;
            layers.extend(defaults(&resolve(RUN, &layers)));
            let listed = settings::list(&clap, own, &off, &layers);
            return Ok(Command::Config { run, listed });
        }
        command @ (Command::Hunt { .. } | Command::Conform(_)) => {
            let has = |flag: &Definition| {
                matches!(command, Command::Hunt { .. }) || flags::is_of_conform(flag)
            };
            let mut all = settings::resolve(&clap, RUN, None, &[], &layers()?);
            all.retain(|it, _| {
                flags::named(it).is_some_and(|it| it.in_hunts == InHunts::Anywhere && has(it))
            });
            all.extend(resolve(name, &[]));
            if let Command::Hunt { command, .. } = &command
                && !command.is_empty()
            {
                all.insert(
                    flags::EXEC.name.to_owned(),
                    given(super::exec::line_of(command)),
                );
            }
            return Ok(with(name, &all)?);
        }
        _ if settings::COMMANDS.contains(&name) => {
            return Ok(with(name, &resolve(name, &layers()?))?);
        }
        // These share `out` and `json` with `run`. The arguments are kept for `replay`'s folder.
        Command::Heal { .. } | Command::Replay(_) => {
            let mut stored = resolve(name, &layers()?);
            stored.retain(|_, it| it.origin != Origin::Flag);
            let words = stored.iter().flat_map(|(flag, it)| it.words(flag));
            let line = arguments.into_iter().chain(words.map(OsString::from));
            return Ok(command_of(&clap.clone().try_get_matches_from(line)?)?);
        }
        command => return Ok(command),
    };

    let mut all = resolve(RUN, &layers_of_run()?);
    if let Some(line) = exec {
        all.insert(flags::EXEC.name.to_owned(), given(line));
    }
    for (flag, setting) in resolve(RUN, &defaults(&all)) {
        all.entry(flag).or_insert(setting);
    }
    let mut command = with(RUN, &all)?;
    if let Command::Run(options) = &mut command {
        let origin = |flag: &str| Some(all.get(flag)?.origin.clone());
        (options.drop_inapplicable(origin)).map_err(ParseError::Inapplicable)?;
    }
    Ok(command)
}

fn given(value: String) -> Setting {
    Setting {
        values: vec![value],
        switch: false,
        origin: Origin::Flag,
    }
}

/// The defaults that the workload and the user's programs bring.
fn defaults(all: &Resolved) -> Vec<Layer> {
    let of_workload = settings::workload_of(all).into_iter();
    of_workload.chain([defaults_of_programs(all)]).collect()
}

fn command_of(matches: &ArgMatches) -> Result<Command, clap::Error> {
    let cli = Cli::from_arg_matches(matches)?;
    Ok(cli.command.unwrap_or(Command::Run(Box::new(cli.run))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heal_and_replay_use_the_results_folder_of_runs() {
        let around = Surroundings {
            variables: vec![("HARNESS_OUT".to_owned(), "runs".to_owned())],
            ..Surroundings::default()
        };
        let out = |line: &str| match parse(
            line.split(' ').map(Into::into).collect(),
            &around,
            &mut Origins::default(),
        ) {
            Ok(Command::Heal { out, .. }) => out,
            Ok(Command::Replay(args)) => args.out,
            _ => panic!("`{line}` is another command"),
        };
        assert_eq!(out("harness heal").to_str(), Some("runs"));
        assert_eq!(out("harness heal --out other").to_str(), Some("other"));
        assert_eq!(out("harness replay folder").to_str(), Some("runs"));
    }

    #[test]
    fn config_lists_the_settings_of_a_schedule() {
        let schedule = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&schedule, "[run]\nproducers = 77\n").expect("written");
        let around = Surroundings {
            variables: vec![("HARNESS_PRODUCERS".to_owned(), "5".to_owned())],
            ..Surroundings::default()
        };
        let words = ["harness", "config", "--schedule"].map(OsString::from);
        let words = [&words[..], &[schedule.path().into()]].concat();
        let Ok(Command::Config { listed, .. }) = parse(words, &around, &mut Origins::default())
        else {
            panic!("it is another command");
        };
        let listed = format!("{listed:?}");
        assert!(listed.contains(r#""producers", value: "77""#), "{listed}");
    }
}
