//! Reads a target file. Every error has a line, and a misspelt name a suggestion.

use std::collections::BTreeMap;
use std::ops::{Deref, Range, RangeInclusive};
use std::path::{Component, Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use clap::ValueEnum as _;
use harness_base::source::{self, SourceError, Text};
use harness_base::table::{self, Parsed, Value};
use harness_base::threads::lock;
use nemesis_core::Ports;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::model::{Differences, ExpectedExit, Process, TargetFile, Task};
use crate::target::DurabilityName;
use harness_base::template::Template;

const KAFKA: &str = include_str!("../../../../targets/kafka/kraft.toml");

/// The variables that every template can read.
const VARIABLES: [&str; 22] = [
    "id",
    "added",
    "index",
    "ip",
    "advertised",
    "advertised_host",
    "advertised_port",
    "ports",
    "data",
    "data_dirs",
    "config",
    "here",
    "brokers",
    "peers",
    "services",
    "replicas",
    "min_insync_replicas",
    "durability",
    "settings",
    "secure",
    "in_container",
    "env",
];
const PROCESS_KEYS: [&str; 9] = [
    "image",
    "entrypoint",
    "command",
    "init",
    "ready",
    "env",
    "files",
    "data",
    "user",
];
const CLUSTER_KEYS: [&str; 19] = [
    "name",
    "ports",
    "brokers",
    "standbys",
    "first-id",
    "durability",
    "keeps-data",
    "leaderless",
    "coordinators-on-disk",
    "differences",
    "start-timeout-seconds",
    "restart-delay-seconds",
    "service",
    "timers",
    "aging",
    "suspicious",
    "upgrade",
    "membership",
    "expected-exit",
];
const SERVICE_KEYS: [&str; 5] = ["name", "count", "port", "proxy", "durable"];
/// Files from before these keys may have a variable or a file of such a name.
const NEWER_KEYS: [&str; 10] = [
    "leaderless",
    "coordinators-on-disk",
    "differences",
    "aging",
    "ready",
    "standbys",
    "suspicious",
    "upgrade",
    "membership",
    "expected-exit",
];
const UPGRADE_KEYS: [&str; 6] = ["image", "entrypoint", "command", "env", "files", "finish"];
const ROLES: [&str; 4] = ["client", "replication", "controller", "admin"];

const PORTS: RangeInclusive<u32> = 1..=65_535;
const DEFAULT_DATA: &str = "/data";
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Everything that the result of parsing depends on.
#[derive(PartialEq)]
struct Input {
    path: PathBuf,
    absolute_path: Option<PathBuf>,
    text: String,
}

impl TargetFile {
    /// Reads a file. An unreadable one is reported at its line 1.
    pub fn read(path: &Path) -> Result<Self, SourceError> {
        Self::parse_if_changed(path, &table::read(path)?)
    }

    /// The file of `--target kafka`, which is compiled into the harness.
    pub fn kafka() -> Result<Self, SourceError> {
        let mut file = Self::parse_if_changed(Path::new("targets/kafka/kraft.toml"), KAFKA)?;
        file.dir = PathBuf::from("/");
        file.is_built_in = true;
        Ok(file)
    }

    /// Checking the templates is slow, and a hunt consults the file for the defaults of every
    /// combination of settings that it considers.
    fn parse_if_changed(path: &Path, text: &str) -> Parsed<Self> {
        static LAST_PARSED: Mutex<Option<(Input, TargetFile)>> = Mutex::new(None);
        let input = Input {
            path: path.to_owned(),
            absolute_path: std::path::absolute(path).ok(),
            text: text.to_owned(),
        };
        if let Some((last_input, file)) = &*lock(&LAST_PARSED)
            && *last_input == input
        {
            return Ok(file.clone());
        }
        let file = Self::parse(path, text)?;
        *lock(&LAST_PARSED) = Some((input, file.clone()));
        Ok(file)
    }

    pub(super) fn parse(path: &Path, text: &str) -> Parsed<Self> {
        let text = table::normalised(text);
        let shown = path.display().to_string();
        let file = Text {
            name: &shown,
            text: &text,
        };
        let document = file.parse()?;
        let top = Table::new(file, &document, 0..0, &[&PROCESS_KEYS, &CLUSTER_KEYS])?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let path = std::path::absolute(path).unwrap_or_default();
        let durability = top.get("durability", |value| {
            let name = top.string(value)?;
            let known = ["fsync", "replicated", "shared"];
            DurabilityName::from_str(name, false)
                .map_err(|_| file.unknown(value.span(), "durability", name, known))
        })?;
        let name = top.get("name", |value| top.string(value))?;
        let brokers = top.number("brokers", 1..=9)?;
        let broker = top.process("broker")?;
        let upgrade = top.section("upgrade", &UPGRADE_KEYS)?;
        let membership = top.section("membership", &["add", "decommission"])?;
        let mut tasks = BTreeMap::new();
        for (table, task) in [
            (&upgrade, Task::FinishUpgrade),
            (&membership, Task::Add),
            (&membership, Task::Decommission),
        ] {
            let words = table.as_ref().map(|it| it.words(task.key())).transpose()?;
            tasks.extend(words.filter(|it| !it.is_empty()).map(|it| (task, it)));
        }
        Ok(Self {
            upgraded: upgrade
                .map(|it| it.upgraded(&broker))
                .transpose()?
                .flatten(),
            tasks,
            dir: path.parent().unwrap_or(Path::new("/")).to_owned(),
            name: name.unwrap_or(&stem).to_owned(),
            broker,
            services: top.services()?,
            ports: top.ports()?,
            first_id: top.number("first-id", 0..=8000)?.unwrap_or(1),
            brokers,
            standbys: top
                .number("standbys", 0..=brokers.unwrap_or(3) - 1)?
                .unwrap_or(0),
            durability,
            keeps_data: top.get("keeps-data", |it| top.switch(it))?.unwrap_or(true),
            differences: top.differences()?,
            start_timeout: top
                .seconds("start-timeout-seconds")?
                .unwrap_or(START_TIMEOUT),
            restart_delay: top.restart_delay()?,
            timers: top.timers()?,
            aging: top.aging()?,
            suspicious: top.suspicious()?,
            expected_exits: top.expected_exits()?,
            is_built_in: false,
            shown: shown.clone(),
            text: text.clone(),
        })
    }
}

/// A table of a target file.
struct Table<'a>(table::Table<'a>);

impl<'a> Deref for Table<'a> {
    type Target = table::Table<'a>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<'a> Table<'a> {
    fn new(
        file: Text<'a>,
        entries: &'a DeTable<'a>,
        at: Range<usize>,
        known: &[&[&str]],
    ) -> Parsed<Self> {
        let at_the_top = [&PROCESS_KEYS[..], &CLUSTER_KEYS].concat();
        table::Table::new(file, entries, at, &known.concat(), &at_the_top).map(Self)
    }

    fn number(&self, key: &str, range: RangeInclusive<u32>) -> Parsed<Option<u32>> {
        self.get(key, |value| {
            let number = source::word(value).and_then(|word| word.parse().ok());
            let (min, max) = (range.start(), range.end());
            let why = format!("`{key}` must be a whole number from {min} to {max}");
            let number = number.filter(|number| range.contains(number));
            number.ok_or_else(|| self.file.error_at(value.span(), why))
        })
    }

    fn port(&self, key: &str) -> Parsed<Option<u16>> {
        Ok(self.number(key, PORTS)?.map(|port| port as u16))
    }

    fn seconds(&self, key: &str) -> Parsed<Option<Duration>> {
        self.get(key, |value| {
            let seconds = source::word(value).and_then(|word| word.parse().ok());
            let seconds = seconds.filter(|seconds| (0.0..=3600.0).contains(seconds));
            let why = format!("`{key}` must be a number from 0 to 3600");
            let seconds = seconds.ok_or_else(|| self.file.error_at(value.span(), why))?;
            Ok(Duration::from_secs_f64(seconds))
        })
    }

    /// A longer delay would use up the time that a broker gets to recover from a fault.
    fn restart_delay(&self) -> Parsed<Duration> {
        const KEY: &str = "restart-delay-seconds";
        let delay = self.seconds(KEY)?.unwrap_or_default();
        self.get(KEY, |value| match delay < Duration::from_secs(30) {
            true => Ok(()),
            false => Err(self
                .file
                .error_at(value.span(), format!("`{KEY}` must be below 30"))),
        })?;
        Ok(delay)
    }

    fn differences(&self) -> Parsed<Differences> {
        const DELAY: &str = "visibility-delay-ms";
        const TOLERANCE: &str = "search-tolerance-ms";
        let table = self.section("differences", &[DELAY, TOLERANCE])?;
        let bound = |key, most| -> Parsed<Option<Duration>> {
            let number = table.as_ref().map(|table| table.number(key, 1..=most));
            let milliseconds = number.transpose()?.flatten();
            Ok(milliseconds.map(|milliseconds| Duration::from_millis(milliseconds.into())))
        };
        let is_leaderless = self.get("leaderless", |value| self.switch(value))?;
        let on_disk = self.get("coordinators-on-disk", |value| self.switch(value))?;
        Ok(Differences {
            has_coordinators_on_disk: on_disk.unwrap_or(false),
            is_leaderless: is_leaderless.unwrap_or(false),
            visibility_delay: bound(DELAY, 60_000)?,
            search_tolerance: bound(TOLERANCE, 3_600_000)?,
        })
    }

    fn timers(&self) -> Parsed<Vec<(String, RangeInclusive<u64>)>> {
        let example = r#"[timers] with lines of `"SETTING" = [LEAST, MOST]`"#;
        let entries = self.get("timers", |value| self.table(value, example))?;
        let timer = |(name, value): (&Spanned<std::borrow::Cow<'_, str>>, &'a Value<'a>)| {
            let bounds = self
                .list(value, "[2000, 10000], after a name in quotes")?
                .iter();
            let bounds: Option<Vec<u64>> =
                bounds.map(|it| source::word(it)?.parse().ok()).collect();
            match bounds.as_deref() {
                Some(&[least, most]) if (1..=most).contains(&least) => {
                    Ok((name.get_ref().to_string(), least..=most))
                }
                _ => {
                    let why = "a timer needs two whole numbers from 1 up, the smaller one first";
                    Err(self.file.error_at(value.span(), why))
                }
            }
        };
        entries.into_iter().flatten().map(timer).collect()
    }

    fn aging(&self) -> Parsed<Vec<(String, String)>> {
        let example = r#"[aging] with lines of `"SETTING" = VALUE`"#;
        let entries = self.get("aging", |value| self.table(value, example))?;
        let settings = entries.into_iter().flatten().map(|(name, value)| {
            let text = source::word(value)
                .ok_or_else(|| self.expected(value, "one value, after a name in quotes"))?;
            Ok((name.get_ref().to_string(), text))
        });
        settings.collect()
    }

    fn suspicious(&self) -> Parsed<Vec<String>> {
        let example = r#"["Invariant violated", "my.broker.*Exception"]"#;
        let patterns = self.get("suspicious", |value| self.list(value, example))?;
        let patterns = patterns.into_iter().flatten();
        patterns.map(|value| self.log_pattern(value)).collect()
    }

    fn log_pattern(&self, value: &'a Value<'a>) -> Parsed<String> {
        let text = self.string(value)?.trim_start_matches('*');
        if text.trim().is_empty() {
            let why = "this pattern matches every line of a log; give some text of the line";
            return Err(self.file.error_at(value.span(), why));
        }
        Ok(text.to_owned())
    }

    fn expected_exits(&self) -> Parsed<Vec<ExpectedExit>> {
        const EXAMPLE: &str = "[[expected-exit]]";
        let list = self.get("expected-exit", |value| self.list(value, EXAMPLE))?;
        let mut exits = Vec::new();
        for value in list.into_iter().flatten() {
            let entries = self.table(value, EXAMPLE)?;
            let table = Table::new(self.file, entries, value.span(), &[&["code", "log"]])?;
            let code = table.number("code", 0..=255)?.map(u32::cast_signed);
            let log = table.get("log", |value| table.log_pattern(value))?;
            if code.is_none() && log.is_none() {
                let why = "this would hide every crash; give the exit's `code`, or as `log` some \
                           text that the broker prints before it, or both";
                return Err(self.file.error_at(value.span(), why));
            }
            exits.push(ExpectedExit { code, log });
        }
        Ok(exits)
    }

    fn template(&self, value: &Value<'_>) -> Parsed<Template> {
        self.0.template(value, &VARIABLES)
    }

    fn words(&self, key: &str) -> Parsed<Vec<Template>> {
        let words = self.get(key, |value| {
            let list = self.list(value, r#"["my-broker", "--id={{ id }}"]"#)?;
            list.iter().map(|word| self.template(word)).collect()
        })?;
        Ok(words.unwrap_or_default())
    }

    /// A table of templates. `check` explains what is wrong with a name.
    fn texts(
        &self,
        key: &str,
        check: fn(&str) -> Option<&'static str>,
    ) -> Parsed<BTreeMap<String, Template>> {
        let example = format!("[{key}] with lines of `\"NAME\" = \"TEXT\"`");
        let entries = self.get(key, |value| self.table(value, &example))?;
        let entry = |(name, value): (&Spanned<std::borrow::Cow<'_, str>>, &Value<'_>)| {
            let text: &str = name.get_ref();
            let why = match value.get_ref() {
                _ if (PROCESS_KEYS.contains(&text) || CLUSTER_KEYS.contains(&text))
                    && !NEWER_KEYS.contains(&text) =>
                {
                    Some("this key is inside a table here; move it above the table's header")
                }
                DeValue::Table(_) => Some("a name with a dot needs quotes: \"a.b\" = ..."),
                _ => check(text),
            };
            match why {
                Some(why) => Err(self.file.error_at(name.span(), why)),
                None => Ok((text.to_owned(), self.template(value)?)),
            }
        };
        entries.into_iter().flatten().map(entry).collect()
    }

    fn env(&self) -> Parsed<BTreeMap<String, Template>> {
        self.texts("env", |name| {
            let is_valid = !name.is_empty() && !name.contains(['=', '\0']);
            (!is_valid).then_some("the name of a variable cannot be empty or contain `=`")
        })
    }

    fn files(&self) -> Parsed<BTreeMap<String, Template>> {
        self.texts("files", |name| {
            let why = "a file has a name such as \"broker.conf\", or an absolute path in the \
                       container, without `..`";
            (!is_plain_path(name)).then_some(why)
        })
    }

    fn section(&self, key: &str, known: &[&str]) -> Parsed<Option<Self>> {
        self.get(key, |value| {
            let entries = self.table(value, &format!("[{key}]"))?;
            Self::new(self.file, entries, value.span(), &[known])
        })
    }

    /// The broker with what this table replaces or adds, if that is anything.
    fn upgraded(&self, broker: &Process) -> Parsed<Option<Process>> {
        let mut process = broker.clone();
        let image = self.get("image", |value| self.template(value))?;
        process.image = image.or(process.image);
        for (key, words) in [
            ("entrypoint", &mut process.entrypoint),
            ("command", &mut process.command),
        ] {
            if self.entries.contains_key(key) {
                *words = self.words(key)?;
            }
        }
        process.env.extend(self.env()?);
        process.files.extend(self.files()?);
        let mut keys = self.entries.keys();
        let has_changes = keys.any(|it| it.get_ref() != Task::FinishUpgrade.key());
        Ok(has_changes.then_some(process))
    }

    fn data(&self) -> Parsed<Vec<String>> {
        let Some(value) = self.entries.get("data") else {
            return Ok(vec![DEFAULT_DATA.to_owned()]);
        };
        let list = match value.get_ref() {
            DeValue::String(_) => std::slice::from_ref(value),
            _ => self.list(value, r#"["/var/lib/my-broker"]"#)?,
        };
        let mut dirs: Vec<String> = Vec::new();
        for value in list {
            let dir = self.string(value)?.trim_end_matches('/');
            let overlaps = |other: &String| {
                Path::new(dir).starts_with(other) || Path::new(other).starts_with(dir)
            };
            let why = if !dir.starts_with('/') || !is_plain_path(dir) || dir.contains("{{") {
                "a data directory is an absolute path inside the container, such as \"/data\"; \
                 `{{ data }}` gives the actual path in any runtime"
            } else if dirs.iter().any(overlaps) {
                "this data directory overlaps another one; list only the outer directory"
            } else {
                dirs.push(dir.to_owned());
                continue;
            };
            return Err(self.file.error_at(value.span(), why));
        }
        Ok(dirs)
    }

    fn process(&self, name: &str) -> Parsed<Process> {
        let process = Process {
            name: name.to_owned(),
            at: self.at.clone(),
            count: self.number("count", 1..=9)?.unwrap_or(1),
            port: self.port("port")?,
            image: self.get("image", |value| self.template(value))?,
            entrypoint: self.words("entrypoint")?,
            command: self.words("command")?,
            init: self.words("init")?,
            ready: self.words("ready")?,
            is_proxy: self.get("proxy", |it| self.switch(it))?.unwrap_or(false),
            is_durable: self.get("durable", |it| self.switch(it))?.unwrap_or(false),
            env: self.env()?,
            files: self.files()?,
            data: self.data()?,
            user: self.get("user", |it| self.string(it))?.map(str::to_owned),
        };
        if process.image.is_none() && process.entrypoint.is_empty() && process.command.is_empty() {
            let why = format!(
                "the {name} has neither an `image` nor a `command`; add at least one of these keys"
            );
            return Err(self.file.error_at(self.at.clone(), why));
        }
        if process.is_proxy && process.port.is_none() {
            let why = format!("the proxy {name} needs the `port` to which clients connect");
            return Err(self.file.error_at(self.at.clone(), why));
        }
        Ok(process)
    }

    fn ports(&self) -> Parsed<Ports> {
        let missing = |at| {
            let why = "the broker's port for Kafka clients is missing: add `ports.client = 9092`";
            self.file.error_at(at, why)
        };
        let value = self.entries.get("ports").ok_or_else(|| missing(0..0))?;
        let entries = self.table(value, "{ client = 9092, replication = 9093 }")?;
        let roles = Table::new(self.file, entries, value.span(), &[&ROLES])?;
        let client = roles.port("client")?.ok_or_else(|| missing(value.span()))?;
        let replication = roles.port("replication")?.unwrap_or(client);
        Ok(Ports {
            client,
            replication,
            controller: roles.port("controller")?.unwrap_or(replication),
            admin: roles.port("admin")?.unwrap_or(client),
        })
    }

    fn services(&self) -> Parsed<Vec<Process>> {
        let list = self.get("service", |value| self.list(value, "[[service]]"))?;
        let mut services: Vec<Process> = Vec::new();
        for value in list.into_iter().flatten() {
            let entries = self.table(value, "[[service]]")?;
            let known: [&[&str]; 2] = [&PROCESS_KEYS, &SERVICE_KEYS];
            let table = Table::new(self.file, entries, value.span(), &known)?;
            let name = table.entries.get("name").ok_or_else(|| {
                let why = "a service needs a `name`, such as \"zookeeper\"";
                self.file.error_at(value.span(), why)
            })?;
            let (at, name) = (name.span(), table.string(name)?);
            let is_word = name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_word {
                let why = "a service's name is used in templates: begin with a small letter, and \
                           use only letters, digits and `_`";
                return Err(self.file.error_at(at, why));
            }
            if name == "broker" || services.iter().any(|other| other.name == name) {
                let why =
                    format!("`{name}` is taken; `count` starts several instances of a service");
                return Err(self.file.error_at(at, why));
            }
            services.push(table.process(name)?);
        }
        Ok(services)
    }
}

/// Whether a path names something, and does not leave its root.
fn is_plain_path(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    Path::new(path).file_name().is_some() && parts.all(|part| part != Component::ParentDir)
}
