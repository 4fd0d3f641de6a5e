//! Settings from the environment and from files, and the origin of each value.
//!
//! The flags are the only definition of what can be set. File keys and environment variables are
//! other spellings of flags, and are added to the command line unless it has the flag already. In
//! decreasing order of precedence:
//!
//! 1. flags
//! 2. `[run]` of a `--schedule FILE`
//! 3. the environment: `HARNESS_MESSAGES` is `--messages`, `HARNESS_BENCH_SIZES` is `bench --sizes`
//! 4. `harness.toml` in the current directory; its table `[bench]` holds flags of that command
//! 5. `$XDG_CONFIG_HOME/harness/config.toml`, or `~/.config/harness/config.toml`

mod environment;
mod file;
mod origins;
mod show;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use harness_base::secrets;

pub use origins::Origins;
pub use show::{Listed, list};

use super::Workload;
use crate::schedules::ScheduleFile;
use harness_base::source::SourceError;
use harness_kafka::secure::concealed;

/// The commands that have settings: those that take only flags.
pub const COMMANDS: [&str; 2] = [RUN, "bench"];
/// The command that an unqualified setting belongs to.
pub const RUN: &str = "run";
/// Settings of `run` that also apply to every other command with that flag.
const SHARED: [&str; 2] = ["out", "json"];

/// Disables settings in a child harness, whose parent passes everything as flags.
pub const NONE: &str = "HARNESS_INTERNAL_NO_SETTINGS";

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Default,
    File {
        name: String,
        /// Counted from 1.
        line: usize,
    },
    /// The name of an environment variable.
    Environment(String),
    Flag,
    /// The default of a workload.
    Workload(&'static str),
}

impl Origin {
    /// Whether it is a file or the environment, which serve many commands.
    pub fn is_stored(&self) -> bool {
        matches!(self, Self::File { .. } | Self::Environment(_))
    }

    /// Warns that a setting from here is not applied.
    pub fn warn(&self, flag: &str, why: &str) {
        // The process outside has warned already.
        if !harness_cluster::runtime::namespaces::inside() {
            warning!(
                StoredSettingIgnored,
                "{self}: `{flag}` is not applied: {why}"
            );
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { name, line } => write!(f, "{name}:{line}"),
            Self::Environment(variable) => f.write_str(variable),
            Self::Flag => f.write_str("command line"),
            Self::Workload(name) => write!(f, "workload {name}"),
        }
    }
}

/// The value of one flag, and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Empty for a switch that is off.
    pub values: Vec<String>,
    pub switch: bool,
    pub origin: Origin,
}

impl Setting {
    /// Whether it is a switch that is set to false.
    pub fn is_turned_off(&self) -> bool {
        self.switch && !self.values.iter().any(|value| value == "true")
    }

    /// Returns the setting as command-line arguments.
    pub fn words(&self, flag: &str) -> Vec<String> {
        if self.switch {
            return Vec::from_iter((!self.is_turned_off()).then(|| format!("--{flag}")));
        }
        let values = self.values.iter();
        values.map(|value| format!("--{flag}={value}")).collect()
    }
}

/// The settings from one source, keyed by command and flag.
pub type Layer = BTreeMap<(String, String), Setting>;

/// The sources of settings: environment variables and configuration files.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    pub variables: Vec<(String, String)>,
    /// The user's `config.toml`.
    pub user: Option<PathBuf>,
    /// The project's `harness.toml`.
    pub project: Option<PathBuf>,
}

impl Surroundings {
    /// Returns the sources of this process, or none if [`NONE`] is set.
    pub fn of_process() -> Self {
        if std::env::var_os(NONE).is_some() {
            return Self::default();
        }
        let text = |text: OsString| text.into_string().ok();
        let variables = std::env::vars_os().filter_map(|(k, v)| Some((text(k)?, text(v)?)));
        let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let config = set("XDG_CONFIG_HOME").map(PathBuf::from);
        let home = set("HOME").map(|home| Path::new(&home).join(".config"));
        Self {
            variables: variables.collect(),
            user: config
                .or(home)
                .map(|dir| dir.join("harness").join("config.toml")),
            project: Some(PathBuf::from("harness.toml")),
        }
    }

    /// Each variable and each file alone, highest precedence first.
    pub fn one_by_one(&self) -> Vec<Self> {
        let variables = self.variables.iter().map(|variable| Self {
            variables: vec![variable.clone()],
            ..Self::default()
        });
        let files = [&self.project, &self.user].map(|file| Self {
            project: file.clone(),
            ..Self::default()
        });
        variables.chain(files).collect()
    }

    /// Whether a variable or a file has the name of this flag, even a file that is invalid.
    pub fn mentions(&self, flag: &str) -> bool {
        let files = [&self.project, &self.user].into_iter().flatten();
        let texts = files.filter_map(|path| harness_base::source::read(path).ok());
        let names = self.variables.iter().map(|(name, _)| name.clone());
        let mut all = texts.chain(names);
        all.any(|text| text.to_lowercase().replace('_', "-").contains(flag))
    }
}

#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    /// In a file.
    #[error(transparent)]
    Misplaced(#[from] SourceError),
    /// In the environment.
    #[error("{variable}: {what}")]
    Variable {
        variable: String,
        /// The problem and its fix.
        what: String,
    },
    /// An existing configuration file, or a schedule file, cannot be read.
    #[error("{0}")]
    Unreadable(String),
}

/// Returns the layers, highest precedence first, without the schedule file's.
pub fn layers(clap: &Command, around: &Surroundings) -> Result<Vec<Layer>, SettingError> {
    let mut layers = vec![environment::layer(clap, &around.variables)?];
    for path in [&around.project, &around.user].into_iter().flatten() {
        let text = match harness_base::source::read(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            Err(error) => {
                let what = format!("{} cannot be read: {error}", path.display());
                return Err(SettingError::Unreadable(what));
            }
        };
        layers.push(file::layer(clap, &shown(path), &text)?);
    }
    Ok(layers)
}

/// Abbreviates the home directory to `~`.
fn shown(path: &Path) -> String {
    let home = std::env::var_os("HOME").map(PathBuf::from);
    match home.and_then(|home| path.strip_prefix(home).ok().map(Path::to_owned)) {
        Some(below) => format!("~/{}", below.display()),
        None => path.display().to_string(),
    }
}

pub fn schedule_layer(clap: &Command, path: &str) -> Result<Layer, SettingError> {
    let file = ScheduleFile::read(Path::new(path));
    let file = file.map_err(|error| SettingError::Unreadable(format!("{error:#}")))?;
    Ok(file::run_layer(clap, file.source())?)
}

/// Of two defaults for one flag, the later applies.
pub(crate) fn defaults_layer(defaults: &[(&str, &str)], name: &'static str) -> Layer {
    let setting = |(flag, value): &(&str, &str)| {
        let setting = Setting {
            values: vec![(*value).to_owned()],
            switch: *value == "true",
            origin: Origin::Workload(name),
        };
        ((RUN.to_owned(), (*flag).to_owned()), setting)
    };
    defaults.iter().map(setting).collect()
}

/// The settings of a layer that belong to `run`, by their flags.
pub fn of_run(layer: Layer) -> BTreeMap<String, Setting> {
    let own = layer.into_iter().filter(|((command, _), _)| command == RUN);
    own.map(|((_, flag), setting)| (flag, setting)).collect()
}

/// The layer of the workload that these settings name, if they name one.
pub fn workload_of(settings: &BTreeMap<String, Setting>) -> Option<Layer> {
    let name = settings.get("workload")?.values.first()?;
    let workload = Workload::every().find(|workload| workload.name() == name)?;
    Some(defaults_layer(workload.defaults(), workload.name()))
}

/// Returns every flag of `command` that is set, with its origin: the command line, or else the
/// first layer that has it.
pub fn resolve(
    clap: &Command,
    command: &str,
    matches: Option<&ArgMatches>,
    off: &[String],
    layers: &[Layer],
) -> BTreeMap<String, Setting> {
    let mut all = BTreeMap::new();
    for arg in flags(clap, command) {
        let flag = arg.get_long().unwrap_or_default().to_owned();
        let switch = is_switch(arg);
        let by_flag = |values: Vec<String>| Setting {
            values,
            switch,
            origin: Origin::Flag,
        };
        let setting = if off.contains(&flag) {
            Some(by_flag(Vec::new()))
        } else if let Some(matches) = matches.filter(|matches| is_given(matches, arg)) {
            Some(by_flag(raw(matches, arg)))
        } else {
            layers.iter().find_map(|layer| {
                let key = |command: &str| (command.to_owned(), flag.clone());
                let shared = SHARED.contains(&flag.as_str());
                let general = shared.then(|| layer.get(&key(RUN))).flatten();
                layer.get(&key(command)).or(general).cloned()
            })
        };
        if let Some(setting) = setting {
            all.insert(flag, setting);
        }
    }
    all
}

/// Masks secrets, for what is stored or printed.
pub fn without_secrets(arg: &Arg, values: &[String]) -> Vec<String> {
    let conceal = match arg.get_value_names() {
        _ if is_pairs(arg) => concealed::word,
        Some([name]) if name == harness_base::flag::COMMAND => {
            harness_base::program::without_secrets
        }
        _ => str::to_owned,
    };
    values.iter().map(|value| conceal(value)).collect()
}

fn is_pairs(arg: &Arg) -> bool {
    let names = arg.get_value_names().unwrap_or_default();
    names.iter().any(|name| name.as_str() == "KEY=VALUE")
}

fn is_given(matches: &ArgMatches, arg: &Arg) -> bool {
    matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine)
}

fn raw(matches: &ArgMatches, arg: &Arg) -> Vec<String> {
    if is_switch(arg) {
        return vec!["true".to_owned()];
    }
    let values = matches.get_raw(arg.get_id().as_str());
    let values = values.into_iter().flatten();
    values
        .map(|value| value.to_string_lossy().into_owned())
        .collect()
}

/// Returns the long flags of a command, except `--help` and `--version`.
pub fn flags<'a>(clap: &'a Command, command: &str) -> impl Iterator<Item = &'a Arg> {
    let of = match command {
        RUN => Some(clap),
        _ => clap.find_subcommand(command),
    };
    let arguments = of.into_iter().flat_map(Command::get_arguments);
    let words = |arg: &&Arg| !matches!(arg.get_action(), ArgAction::Help | ArgAction::Version);
    arguments
        .filter(|arg| arg.get_long().is_some())
        .filter(words)
}

fn flag<'a>(clap: &'a Command, command: &str, name: &str) -> Option<&'a Arg> {
    flags(clap, command).find(|arg| arg.get_long() == Some(name))
}

pub fn is_switch(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::SetTrue)
}

/// Whether the flag may be repeated.
fn is_list(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

/// Extracts `--switch=true` and `--switch=false`, which lets a user turn off a switch that a file
/// turned on. Returns the remaining arguments and the switches that are off.
pub fn without_switches(clap: &Command, arguments: Vec<OsString>) -> (Vec<OsString>, Vec<String>) {
    let everywhere = COMMANDS.iter().flat_map(|command| flags(clap, command));
    let switches: Vec<&str> = everywhere
        .filter(|arg| is_switch(arg))
        .filter_map(Arg::get_long)
        .collect();
    let (mut rest, mut off) = (Vec::new(), Vec::new());
    let mut arguments = arguments.into_iter();
    while let Some(word) = arguments.next() {
        let text = word.to_str().and_then(|word| word.strip_prefix("--"));
        if text == Some("") {
            // The rest is a user's command.
            rest.extend([word].into_iter().chain(arguments));
            break;
        }
        match text.and_then(|text| text.split_once('=')) {
            Some((flag, "true")) if switches.contains(&flag) => {
                rest.push(OsString::from(format!("--{flag}")));
            }
            Some((flag, "false")) if switches.contains(&flag) => off.push(flag.to_owned()),
            _ => rest.push(word),
        }
    }
    (rest, off)
}

/// Returns a replacement for an error that quotes a secret, which may span several lines.
pub fn refusal_of_secret(error: &clap::Error) -> Option<String> {
    let text = secrets::masked(&error.to_string());
    let (before, _) = text
        .split_once(secrets::HIDDEN)
        .filter(|_| error.use_stderr())?;
    Some(format!(
        "{before}{}'; a setting is KEY=VALUE on one line, and client secrets belong in \
         --client-config-file FILE",
        secrets::HIDDEN
    ))
}

/// Returns clap's error for this one setting, if any.
fn complaint(clap: &Command, command: &str, words: &[String]) -> Option<String> {
    let line = ["harness", command].map(str::to_owned);
    let line = line.into_iter().chain(words.iter().cloned());
    let error = clap.clone().try_get_matches_from(line).err()?;
    let text = refusal_of_secret(&error).unwrap_or_else(|| error.to_string());
    let first = text.split("\n\nFor more").next().unwrap_or_default();
    let first = first.trim_start_matches("error: ").trim();
    // Join the possible values and the suggestion into one line.
    let lines: Vec<&str> = first
        .lines()
        .map(str::trim)
        .filter(|l| !l.is_empty())
        .collect();
    Some(lines.join("; "))
}
