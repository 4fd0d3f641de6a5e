//! Parses the configuration. Precedence: flags, then the environment, the file, and the defaults.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use broker_rules::config::security::InterBrokerTlsConfig;
use clap::{Arg, ArgMatches, Command};
use serde::Deserialize as _;
use serde::de::IntoDeserializer as _;
use toml::Spanned;
use toml::de::DeTable;

use crate::admin::elect::{self, Order};
use crate::build;
use broker_rules::config::settings;
use broker_rules::config::settings::{SETTINGS, Setting};
use broker_rules::config::{BrokerConfig, Voter, check};
use broker_rules::controller::image::Endpoint;
use user_file::SourceError;

/// Wrong usage of the command line (`sysexits.h`).
pub(crate) const EXIT_USAGE: i32 = 64;
/// A bug in the broker: an assertion failed.
pub(crate) const EXIT_INTERNAL: i32 = 70;
/// The log or another file cannot be opened, read or written.
pub(crate) const EXIT_IO: i32 = 74;
/// A setting has an invalid value.
pub const EXIT_CONFIG: i32 = 78;

/// `meta` logs Raft events itself. openraft's own lines would flood the log during every network
/// partition.
const DEFAULT_FILTER: &str = "info,openraft=off";

const ABOUT: &str = "A reference Kafka-compatible broker: what it acknowledges it keeps.

Started without a command it serves: alone as a cluster of one, or as one of --voters.
It listens on loopback unless told otherwise.";

const AFTER: &str =
    "Every setting can be given as a flag, in the environment (--wal-roll-bytes is \
BROKER_WAL_ROLL_BYTES), or in the --config file (wal-roll-bytes = 8388608); a flag goes before the \
environment, the environment before the file.

Exit codes: 0 stopped when asked to; 64 wrong usage; 70 internal error (an assertion failed);
74 a file cannot be opened, read or written; 78 a setting is wrong.";

/// The command that the arguments select.
#[derive(Debug)]
pub enum Invocation {
    /// Run the broker.
    Serve(Box<Serve>),
    /// Audit the log of a stopped broker.
    DumpLog {
        /// The data directory, or the log's directory.
        dir: PathBuf,
        /// Whether to print batches and records as well as partitions.
        records: bool,
    },
    /// Request an unclean election.
    ElectUnclean {
        /// The admin listener of any broker.
        admin: Endpoint,
        /// The partition and its new leader.
        order: Order,
    },
    /// Print this (help, version) and exit.
    Print(String),
}

/// The options for running the broker.
#[derive(Debug)]
pub struct Serve {
    /// The settings.
    pub config: BrokerConfig,
    /// The log filter: a level, or directives as in `RUST_LOG`.
    pub log_filter: String,
    /// Warnings to log at startup, such as unused settings.
    pub warnings: Vec<String>,
}

/// Invalid arguments or configuration.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// [`EXIT_USAGE`]; clap's message.
    #[error("{0}")]
    Usage(String),
    /// [`EXIT_CONFIG`].
    #[error("{}", .0.join("\n"))]
    Config(Vec<String>),
    /// [`EXIT_IO`]: the configuration file.
    #[error("cannot read the configuration file {path}: {error}")]
    File {
        /// The file.
        path: String,
        /// The OS error.
        error: std::io::Error,
    },
}

impl CliError {
    /// The process's exit code.
    pub const fn exit_code(&self) -> i32 {
        match self {
            CliError::Usage(_) => EXIT_USAGE,
            CliError::Config(_) => EXIT_CONFIG,
            CliError::File { .. } => EXIT_IO,
        }
    }
}

/// Parses the arguments (the program's name first), the environment and the configuration file.
///
/// # Errors
/// [`CliError`].
pub fn parse<I, A, E>(arguments: I, environment: E) -> Result<Invocation, CliError>
where
    I: IntoIterator<Item = A>,
    A: Into<OsString> + Clone,
    E: IntoIterator<Item = (String, String)>,
{
    parse_with_tls(arguments, environment).map(|(invocation, _)| invocation)
}

/// Like [`parse`]. Also returns the TLS settings with which a command reaches the admin listener.
pub(crate) fn parse_with_tls(
    arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Result<(Invocation, InterBrokerTlsConfig), CliError> {
    let plain = |invocation| (invocation, InterBrokerTlsConfig::default());
    let matches = match command().try_get_matches_from(arguments) {
        Ok(matches) => matches,
        Err(error) if error.use_stderr() => return Err(CliError::Usage(error.to_string())),
        Err(help) => return Ok(plain(Invocation::Print(help.to_string()))),
    };
    if let Some(("dump-log", dump)) = matches.subcommand() {
        let dir = dump.get_one::<PathBuf>("dir").cloned();
        let dir = dir.expect("clap requires it");
        let records = !dump.get_flag("partitions");
        return Ok(plain(Invocation::DumpLog { dir, records }));
    }
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    if let Some(("elect-unclean", elect)) = matches.subcommand() {
        return Ok((elect_unclean(elect)?, command_tls(elect, &environment)?));
    }
    serve(&matches, &environment).map(|serve| plain(Invocation::Serve(Box::new(serve))))
}

/// The broker's settings that a command takes too.
fn command_settings() -> impl Iterator<Item = &'static Setting> {
    let of_tls = |name: &str| name.starts_with("inter-broker-tls-") && !name.ends_with("-mode");
    SETTINGS.iter().filter(move |setting| of_tls(setting.name))
}

fn command_tls(
    matches: &ArgMatches,
    environment: &BTreeMap<String, String>,
) -> Result<InterBrokerTlsConfig, CliError> {
    let mut config = BrokerConfig::default();
    for setting in command_settings() {
        let flag = matches.get_one::<String>(setting.name);
        if let Some(value) = flag.or_else(|| environment.get(&setting.variable())) {
            (setting.set)(&mut config, value)
                .map_err(|why| CliError::Config(vec![format!("{}: {why}", setting.name)]))?;
        }
    }
    Ok(config.inter_broker_tls)
}

fn elect_unclean(matches: &ArgMatches) -> Result<Invocation, CliError> {
    let text = |name: &str| matches.get_one::<String>(name).cloned().unwrap_or_default();
    let number = |name: &str| matches.get_one::<i32>(name).copied().unwrap_or_default();
    let admin = text("admin");
    let endpoint = admin.rsplit_once(':').and_then(|(host, port)| {
        let (host, port) = (host.to_owned(), port.parse().ok()?);
        Some(Endpoint { host, port })
    });
    let wrong = |what: String| CliError::Usage(format!("error: {what}"));
    let admin = endpoint.ok_or_else(|| wrong(format!("--admin {admin}: HOST:PORT is needed")))?;
    let order = Order {
        topic: text("topic"),
        partition: number("partition"),
        leader: number("leader"),
    };
    if !elect::is_plain(&order.topic) {
        return Err(wrong(format!("{:?} is no topic name", order.topic)));
    }
    Ok(Invocation::ElectUnclean { admin, order })
}

fn elect_unclean_command() -> Command {
    let number = || clap::value_parser!(i32);
    Command::new("elect-unclean")
        .about(
            "Makes a broker the leader of a partition that has none because the logs of all \
             in-sync replicas are gone. Acknowledged records that its log lacks are lost: look at \
             the replicas with dump-log first, and choose the one that holds most",
        )
        .arg(
            Arg::new("admin")
                .long("admin")
                .value_name("HOST:PORT")
                .default_value("127.0.0.1:9095")
                .help("The admin listener of any broker"),
        )
        .args(command_settings().map(|setting| {
            Arg::new(setting.name)
                .long(setting.name)
                .value_name(setting.placeholder)
                .help(format!("As for a broker [env: {}]", setting.variable()))
        }))
        .arg(Arg::new("topic").value_name("TOPIC").required(true))
        .arg(
            Arg::new("partition")
                .value_name("PARTITION")
                .required(true)
                .value_parser(number()),
        )
        .arg(
            Arg::new("leader")
                .value_name("BROKER")
                .required(true)
                .value_parser(number())
                .help("Number of the broker that is to lead"),
        )
}

/// Builds the clap command from the table of settings.
pub fn command() -> Command {
    let mut command = Command::new("broker")
        .version(env!("CARGO_PKG_VERSION"))
        .long_version(build::VERSION)
        .about(ABOUT)
        .after_help(AFTER)
        .arg(
            Arg::new("config")
                .long("config")
                .value_name("FILE")
                .value_parser(clap::value_parser!(PathBuf))
                .help("A TOML file with settings [env: BROKER_CONFIG]"),
        )
        .arg(Arg::new("log").long("log").value_name("FILTER").help(
            "What is logged, to stderr: error, warn, info, debug, trace, or directives such as \
             info,broker::replica=debug [env: RUST_LOG] [default: info,openraft=off]",
        ))
        .subcommand(elect_unclean_command())
        .subcommand(
            Command::new("dump-log")
                .about("Prints what the log of a stopped broker holds as JSON lines, and changes nothing")
                .arg(
                    Arg::new("dir")
                        .value_name("DIR")
                        .required(true)
                        .value_parser(clap::value_parser!(PathBuf))
                        .help("The data directory"),
                )
                .arg(
                    Arg::new("partitions")
                        .long("partitions")
                        .action(clap::ArgAction::SetTrue)
                        .help("Only what each partition holds, not every batch and record"),
                ),
        );
    let defaults = BrokerConfig::default();
    for setting in SETTINGS {
        let default = (setting.get)(&defaults);
        let help = format!("{} [default: {default}]", setting.help);
        command = command.arg(
            Arg::new(setting.name)
                .long(setting.name)
                .value_name(setting.placeholder)
                .allow_hyphen_values(true)
                .help(help),
        );
    }
    #[cfg(feature = "seeded-bugs")]
    {
        let names: Vec<_> = broker_base::seeded_bug::SeededBug::ALL
            .iter()
            .map(|bug| bug.name())
            .collect();
        let help = format!(
            "Break one rule, to show that it is noticed (may be given again): {}",
            names.join(", ")
        );
        command = command.arg(
            Arg::new("seeded-bug")
                .long("seeded-bug")
                .value_name("NAME")
                .action(clap::ArgAction::Append)
                .help(help),
        );
    }
    command
}

/// A value and its origin, for error messages.
#[derive(Clone)]
struct Given {
    value: String,
    origin: String,
}

fn serve(matches: &ArgMatches, environment: &BTreeMap<String, String>) -> Result<Serve, CliError> {
    let mut problems = Vec::new();
    let mut warnings = Vec::new();
    let file = match config_path(matches, environment) {
        Some(path) => read_file(&path, &mut problems)?,
        None => BTreeMap::new(),
    };
    warn_of_unknown_variables(environment, &mut warnings);
    let mut config = BrokerConfig::default();
    let mut given = BTreeMap::new();
    for setting in SETTINGS {
        let Some(found) = find_value(setting, matches, environment, &file) else {
            continue;
        };
        if let Err(wrong) = (setting.set)(&mut config, &found.value) {
            problems.push(format!("{}: {wrong}", found.origin));
        }
        given.insert(setting.name, ());
    }
    let is_given = |name: &str| given.contains_key(name);
    if is_given("voters") && !is_given("controller-listen") {
        warnings.extend(listen_as_voter(&mut config));
    }
    derive_unset(&mut config, &is_given);
    seeded_bugs(matches, &mut config, &mut problems);
    if problems.is_empty() {
        problems = check::problems(&config, &is_given);
    }
    if !problems.is_empty() {
        return Err(CliError::Config(problems));
    }
    let log_filter = matches.get_one::<String>("log").cloned();
    let log_filter = log_filter.or_else(|| environment.get("RUST_LOG").cloned());
    Ok(Serve {
        config,
        log_filter: log_filter.unwrap_or_else(|| DEFAULT_FILTER.to_owned()),
        warnings,
    })
}

fn config_path(matches: &ArgMatches, environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    let flag = matches.get_one::<PathBuf>("config").cloned();
    flag.or_else(|| environment.get("BROKER_CONFIG").map(PathBuf::from))
}

fn find_value(
    setting: &Setting,
    matches: &ArgMatches,
    environment: &BTreeMap<String, String>,
    file: &BTreeMap<&'static str, Given>,
) -> Option<Given> {
    if let Some(value) = matches.get_one::<String>(setting.name) {
        let origin = format!("--{}", setting.name);
        let value = value.clone();
        return Some(Given { value, origin });
    }
    let variable = setting.variable();
    if let Some(value) = environment.get(&variable) {
        let origin = format!("environment variable {variable}");
        let value = value.clone();
        return Some(Given { value, origin });
    }
    file.get(setting.name).cloned()
}

/// Makes the controller listen on this broker's address in `--voters`. A host name does not
/// identify an interface, and only loopback is opened by default, so that case returns a warning.
fn listen_as_voter(config: &mut BrokerConfig) -> Option<String> {
    let own = config.voters.iter().find(|voter| voter.id == config.id)?;
    let Endpoint { host, port } = &own.controller;
    config.controller_listen.set_port(*port);
    if let Ok(address) = host.parse() {
        config.controller_listen.set_ip(address);
        return None;
    }
    (host != "localhost" && config.voters.len() > 1).then(|| {
        format!(
            "the controller listens on {}; for other machines to reach it as {host}, give \
             --controller-listen 0.0.0.0:{port}",
            config.controller_listen
        )
    })
}

/// Fills in defaults: listeners advertise their listen address, and without `--voters` the broker
/// is the only voter.
fn derive_unset(config: &mut BrokerConfig, is_given: &dyn Fn(&str) -> bool) {
    let as_endpoint = |address: std::net::SocketAddr| Endpoint {
        host: address.ip().to_string(),
        port: address.port(),
    };
    if !is_given("client-advertised") {
        config.client_advertised = as_endpoint(config.client_listen);
    }
    if !is_given("replication-advertised") {
        config.replication_advertised = as_endpoint(config.replication_listen);
    }
    if !is_given("voters") {
        config.voters = vec![Voter {
            id: config.id,
            controller: as_endpoint(config.controller_listen),
        }];
    }
    if config.seed == 0 {
        config.seed = uuid::Uuid::new_v4().as_u64_pair().0.max(1);
    }
}

#[cfg(feature = "seeded-bugs")]
fn seeded_bugs(matches: &ArgMatches, config: &mut BrokerConfig, problems: &mut Vec<String>) {
    use broker_base::seeded_bug::SeededBug;
    for name in matches
        .get_many::<String>("seeded-bug")
        .into_iter()
        .flatten()
    {
        match SeededBug::by_name(name) {
            Some(bug) => config.bugs = config.bugs.with(bug),
            None => problems.push(format!("--seeded-bug: {name:?} is none; see --help")),
        }
    }
}

#[cfg(not(feature = "seeded-bugs"))]
fn seeded_bugs(_: &ArgMatches, _: &mut BrokerConfig, _: &mut Vec<String>) {}

/// Warns of unknown `BROKER_*` variables. They are not errors, because an orchestrator sets its own
/// for a service that is called "broker".
fn warn_of_unknown_variables(environment: &BTreeMap<String, String>, warnings: &mut Vec<String>) {
    for name in environment.keys() {
        let Some(rest) = name.strip_prefix("BROKER_") else {
            continue;
        };
        let known = SETTINGS.iter().any(|setting| setting.variable() == *name);
        if !known && rest != "CONFIG" {
            let near = settings::find(settings::nearest(&rest.to_lowercase().replace('_', "-")));
            let near = near.map(Setting::variable).unwrap_or_default();
            warnings.push(format!(
                "environment variable {name} is no setting (did you mean {near}?)"
            ));
        }
    }
}

fn read_file(
    path: &Path,
    problems: &mut Vec<String>,
) -> Result<BTreeMap<&'static str, Given>, CliError> {
    let shown = path.display().to_string();
    let unreadable = |error| CliError::File {
        path: shown.clone(),
        error,
    };
    let text = user_file::read_text(path, user_file::SETTINGS_MIB_MAX).map_err(unreadable)?;
    let error_at = |at, what: String| SourceError::new(&shown, &text, at, what);
    let malformed = |error: toml::de::Error| {
        let what = format!("invalid TOML: {}", error.message().trim());
        let error = error_at(error.span().unwrap_or(0..0), what);
        CliError::Config(vec![error.to_string()])
    };
    let table = DeTable::parse(&text).map_err(malformed)?;
    let mut flat = Vec::new();
    flatten("", table.get_ref(), &mut flat).map_err(malformed)?;
    let mut found = BTreeMap::new();
    for (key, value) in flat {
        let (at, key) = (key.span(), key.into_inner());
        let place = |what| error_at(at.clone(), what).without_line().to_string();
        let Some(setting) = settings::find(&key) else {
            let near = settings::nearest(&key);
            problems.push(place(format!("{key} is no setting (did you mean {near}?)")));
            continue;
        };
        let origin = place(key.clone());
        let earlier = found.insert(setting.name, Given { value, origin });
        if earlier.is_some() {
            problems.push(place(format!("{key} is set twice, under two of its names")));
        }
    }
    Ok(found)
}

/// Flattens TOML's nested tables, so that `a.b.c = 1` becomes one dotted setting name.
fn flatten(
    prefix: &str,
    table: &DeTable<'_>,
    flat: &mut Vec<(Spanned<String>, String)>,
) -> Result<(), toml::de::Error> {
    for (key, value) in table {
        let name = format!("{prefix}{}", key.get_ref());
        if let Some(inner) = value.get_ref().as_table() {
            flatten(&format!("{name}."), inner, flat)?;
            continue;
        }
        let text = match toml::Value::deserialize(value.clone().into_deserializer())? {
            toml::Value::Array(items) => Vec::from_iter(items.iter().map(plain)).join(","),
            other => plain(&other),
        };
        flat.push((Spanned::new(key.span(), name), text));
    }
    Ok(())
}

fn plain(value: &toml::Value) -> String {
    match value {
        toml::Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
#[path = "cli_test.rs"]
mod tests;
