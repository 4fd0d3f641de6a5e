//! From the arguments, the environment and configuration files to a [`Command`]. Nothing runs here.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use harness_base::flag::AnyFlag as _;
use harness_base::secrets;

use super::command::{Cli, Command};
use super::help;
use super::stored_settings::{Taker, Use, why_unused};
use harness_options::settings::{
    self, Layer, Origin, Origins, RUN, Setting, SettingError, Surroundings,
};
use harness_options::{command_of_file, defaults_of_programs, flags};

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

impl ParseError {
    pub fn is_refusal(&self) -> bool {
        !matches!(self, Self::Clap(error) if !error.use_stderr())
    }
}

type Resolved = BTreeMap<String, Setting>;

/// Parses the arguments, adds the stored settings that apply, and notes those that do not.
pub fn parse(
    arguments: Vec<OsString>,
    around: &Surroundings,
    origins: &mut Origins,
) -> Result<Command, ParseError> {
    let clap = Cli::command();
    let (arguments, off) = settings::without_switches(&clap, arguments);
    let matches = matches_of(&clap, &arguments)?;
    let (name, own) = matches.subcommand().unwrap_or((RUN, &matches));
    let line = Line {
        clap: &clap,
        arguments: &arguments,
        name,
        own,
        off: &off,
        around,
    };
    match command_of(&matches)? {
        Command::Run(_) => line.run(None, origins),
        Command::Exec(args) => line.run(Some(args.line()), origins),
        Command::Config { run, .. } => {
            let mut layers = line.layers_of_run(origins)?;
            layers.extend(defaults(&line.resolve(RUN, &layers)));
            let listed = settings::list(&clap, own, &off, &layers);
            Ok(Command::Config { run, listed })
        }
        // These have no flags, and the harness or a shell calls them.
        command @ (Command::Client
        | Command::Job
        | Command::Pod(_)
        | Command::Completions { .. }) => Ok(command),
        command => line.other(command, origins),
    }
}

/// A file or a variable would also allow the damage on the next cluster that a command names.
fn refuse_stored_allowances(origins: &Origins) -> Result<(), ParseError> {
    for (flag, setting) in &origins.taken {
        if flags::is_allowance(flag) && setting.origin.is_stored() && !setting.is_turned_off() {
            return Err(ParseError::Inapplicable(format!(
                "{}: `{flag}` holds for one command only; remove it there, and give --{flag} on \
                 the command line",
                setting.origin
            )));
        }
    }
    Ok(())
}

/// An error may also be the help that the arguments ask for.
fn matches_of(clap: &clap::Command, arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    match clap.clone().try_get_matches_from(arguments) {
        Err(error) if error.kind() == ErrorKind::DisplayHelp => {
            let arguments = help::with_short_help_of_program(clap, arguments);
            help::with_commands_by_task(clap.clone()).try_get_matches_from(arguments)
        }
        Err(error) if error.kind() == ErrorKind::UnknownArgument => {
            Err(with_commands_of_flag(clap, error))
        }
        parsed => parsed,
    }
}

/// The flag of another command is no typo, so this names that command instead of a similar flag.
fn with_commands_of_flag(clap: &clap::Command, mut error: clap::Error) -> clap::Error {
    let Some(ContextValue::String(typed)) = error.get(ContextKind::InvalidArg) else {
        return error;
    };
    let name = typed.trim_start_matches("--");
    let mut commands = Vec::new();
    for command in clap.get_subcommands() {
        let mut flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
        if !command.is_hide_set() && flags.any(|flag| flag.get_long() == Some(name)) {
            commands.push(format!("`harness {}`", command.get_name()));
        }
    }
    if !commands.is_empty() {
        let tip = format!("{typed} is a flag of {}", commands.join(", "));
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::Usage);
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    }
    error
}

/// A command line that clap has accepted, and the further sources of its settings.
struct Line<'a> {
    clap: &'a clap::Command,
    arguments: &'a [OsString],
    /// The name of the subcommand.
    name: &'a str,
    /// The subcommand's own arguments.
    own: &'a ArgMatches,
    /// The switches that it turns off.
    off: &'a [String],
    around: &'a Surroundings,
}

impl Line<'_> {
    fn resolve(&self, command: &str, layers: &[Layer]) -> Resolved {
        settings::resolve(self.clap, command, Some(self.own), self.off, layers)
    }

    /// A setting from another source is another spelling of a flag, so clap checks their conflicts.
    fn parse_again(&self, arguments: Vec<OsString>) -> Result<Command, clap::Error> {
        command_of(&self.clap.clone().try_get_matches_from(arguments)?)
    }

    fn layers_of_run(&self, origins: &mut Origins) -> Result<Vec<Layer>, ParseError> {
        let mut layers = settings::layers(self.clap, self.around)?;
        let all = self.resolve(RUN, &layers);
        let schedule = all.get(flags::SCHEDULE.name);
        let Some(path) = schedule.and_then(|setting| setting.values.first()) else {
            return Ok(layers);
        };
        for layer in &mut layers {
            for flag in [flags::NEMESIS.name, flags::OVERLAP.name] {
                if let Some(setting) = layer.remove(&(RUN.to_owned(), flag.to_owned())) {
                    origins.leave_out(flag, setting.origin, "--schedule lists the faults");
                }
            }
        }
        layers.insert(0, settings::schedule_layer(self.clap, path)?);
        Ok(layers)
    }

    /// `run`, or `exec` with its command.
    fn run(&self, exec: Option<String>, origins: &mut Origins) -> Result<Command, ParseError> {
        self.note_foreign_switches(RUN, origins);
        let mut all = self.resolve(RUN, &self.layers_of_run(origins)?);
        // A stored application file is meant for `exec`, and must not change a plain run.
        let file = all.get(flags::APPLICATION.name);
        let file = file.filter(|file| exec.is_some() || file.origin == Origin::Flag);
        let of_file = file.and_then(|file| command_of_file(file.values.first()?.as_ref()));
        let line = match (exec, of_file) {
            (Some(line), _) if !line.is_empty() => Some(line),
            (None, _) if all.contains_key(flags::EXEC.name) => None,
            (exec, of_file) => of_file.map(str::to_owned).or(exec),
        };
        if let Some(line) = line {
            all.insert(flags::EXEC.name.to_owned(), given(line));
        }
        for (flag, setting) in self.resolve(RUN, &defaults(&all)) {
            all.entry(flag).or_insert(setting);
        }
        let mut arguments = vec![OsString::from("harness"), OsString::from(RUN)];
        for (flag, setting) in &all {
            arguments.extend(setting.words(flag).into_iter().map(OsString::from));
        }
        origins.taken = all;
        refuse_stored_allowances(origins)?;
        let mut command = self.parse_again(arguments)?;
        if let Command::Run(options) = &mut command {
            let origin = |flag: &str| Some(origins.taken.get(flag)?.origin.clone());
            (options.drop_inapplicable(origin)).map_err(ParseError::Inapplicable)?;
            let checked = options.check_flags_without_effect(origin);
            checked.map_err(ParseError::Inapplicable)?;
        }
        Ok(command)
    }

    /// Any other command. `typed` is what its command line alone comes to.
    fn other(&self, typed: Command, origins: &mut Origins) -> Result<Command, ParseError> {
        self.note_foreign_switches(self.name, origins);
        origins.taken = self.settings_of(&typed, origins)?;
        let mut added = Vec::new();
        for (flag, setting) in &origins.taken {
            if setting.origin.is_stored() {
                added.extend(setting.words(flag).into_iter().map(OsString::from));
            }
        }
        // They follow the command's name, since the line may end with a user's command.
        let (program_and_name, rest) = self.arguments.split_at(2);
        let mut command = match added.is_empty() {
            true => typed,
            false => self.parse_again([program_and_name, &added, rest].concat())?,
        };
        for (flag, setting) in origins.taken.clone() {
            if let Some(why) = why_unused(&command, &flag) {
                origins.leave_out(&flag, setting.origin, why);
            }
        }
        if let Command::Hunt {
            flags: given,
            command: words,
            ..
        } = &mut command
        {
            let line = match given.0.get(&flags::APPLICATION) {
                _ if !words.is_empty() => Some(super::exec::line_of(words)),
                Some(file) if !given.0.is_given(&flags::EXEC) => {
                    command_of_file(&file).map(str::to_owned)
                }
                _ => None,
            };
            if let Some(line) = line {
                let exec = flags::EXEC.setting(&line);
                given.0.insert(exec.map_err(ParseError::Inapplicable)?);
            }
        }
        Ok(command)
    }

    /// The flags of a command, the settings of its own table, and those of `run` that it takes.
    fn settings_of(
        &self,
        command: &Command,
        origins: &mut Origins,
    ) -> Result<Resolved, ParseError> {
        let layers = self.layers_of(command)?;
        let has_table = settings::COMMANDS.contains(&self.name);
        let mut all = self.resolve(self.name, if has_table { &layers } else { &[] });
        let of_runs = settings::resolve(self.clap, RUN, None, &[], &layers);
        let clusters = [
            flags::BOOTSTRAP.name,
            flags::DRIVER.name,
            flags::COMPOSE.name,
            flags::SELECTOR.name,
        ];
        let is_set = |flag: &str| all.contains_key(flag) || of_runs.contains_key(flag);
        let taker = Taker {
            command,
            clap: self.clap.find_subcommand(self.name).unwrap_or(self.clap),
            is_external: clusters.into_iter().any(is_set),
        };
        for (name, setting) in of_runs {
            let Some(flag) = flags::named(&name).filter(|_| !all.contains_key(&name)) else {
                continue;
            };
            match taker.use_of(flag, &setting) {
                Use::Applied => {
                    let setting = self.spelled_for_command(&name, setting);
                    all.insert(name, setting);
                }
                Use::Warned(why) => origins.leave_out(&name, setting.origin, why),
                Use::Unrelated => {}
            }
        }
        Ok(all)
    }

    /// `bench --dry-run` is a switch, though that flag of `run` has a value.
    fn spelled_for_command(&self, flag: &str, setting: Setting) -> Setting {
        let mut own_flags = settings::flags(self.clap, self.name);
        let is_switch =
            own_flags.any(|arg| arg.get_long() == Some(flag) && settings::is_switch(arg));
        if setting.switch || !is_switch {
            return setting;
        }
        Setting {
            values: vec![true.to_string()],
            switch: true,
            ..setting
        }
    }

    /// A command that takes little or nothing from stored settings works even if a source of them
    /// is invalid, and reads the other sources.
    fn layers_of(&self, command: &Command) -> Result<Vec<Layer>, SettingError> {
        let needs_valid_settings = settings::COMMANDS.contains(&self.name)
            || matches!(
                command,
                Command::Hunt { .. }
                    | Command::Conform(_)
                    | Command::Test(_)
                    | Command::Heal { .. }
                    | Command::Replay { .. }
            );
        if needs_valid_settings {
            return settings::layers(self.clap, self.around);
        }
        let mut layers = Vec::new();
        for source in self.around.one_by_one() {
            match settings::layers(self.clap, &source) {
                Ok(read) => layers.extend(read),
                Err(error) if self.may_be_spared_by(&source) => return Err(error),
                Err(error) => warning!(
                    StoredSettingIgnored,
                    "these settings are not applied: {}",
                    secrets::masked(&error.to_string())
                ),
            }
        }
        Ok(layers)
    }

    /// Whether `source` may hold a setting without which this command would do more to a cluster.
    fn may_be_spared_by(&self, source: &settings::Surroundings) -> bool {
        let sparing = [
            flags::DRY_RUN.name,
            flags::NO_RESTART.name,
            flags::COMPARE_REPLICAS.name,
        ];
        let own_flags = settings::flags(self.clap, self.name);
        let mut names = own_flags.filter_map(|arg| arg.get_long());
        names.any(|name| sparing.contains(&name) && source.mentions(name))
    }

    /// clap never sees `--switch=false`, so it cannot refuse that of another command.
    fn note_foreign_switches(&self, command: &str, origins: &mut Origins) {
        for switch in self.off {
            let mut own_flags = settings::flags(self.clap, command);
            if !own_flags.any(|arg| arg.get_long() == Some(switch)) {
                let why = format!("`harness {}` has no such flag", self.name);
                origins.leave_out(switch, Origin::Flag, why);
            }
        }
    }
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
            Ok(Command::Replay { args, .. }) => args.out,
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

    #[test]
    fn the_flag_of_another_command_is_not_taken_for_a_typo() {
        let arguments = ["harness", "run", "--pods", "2"].map(OsString::from);
        let error = matches_of(&Cli::command(), &arguments)
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("--pods is a flag of `harness hunt`"),
            "{error}"
        );
        assert!(!error.contains("--odd"), "{error}");
    }
}
