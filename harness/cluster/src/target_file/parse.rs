//! Reads a target file. Every error has a line, and a misspelt name a suggestion.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use harness_base::source::{self, OneOrMany, Parsed, Scalar, SourceError, Text};
use harness_base::template::Template;
use harness_base::threads::lock;
use nemesis_core::Ports;
use toml::Spanned;

use super::document::{self, Document, Port, ProcessKeys, RolePorts, Service, Texts, Upgrade};
use super::model::{Differences, ExpectedExit, Process, TargetFile, Task};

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
/// As the name of a variable or a file, one of these has slipped below a table's header.
#[rustfmt::skip]
const MISPLACED_KEYS: [&str; 18] = [
    "image", "entrypoint", "command", "init", "env", "files", "data", "user", "name", "ports",
    "brokers", "first-id", "durability", "keeps-data", "start-timeout-seconds",
    "restart-delay-seconds", "service", "timers",
];

/// A longer delay would use up the time that a broker gets to recover from a fault.
const RESTART_DELAY_LIMIT: Duration = Duration::from_secs(30);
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
        Self::parse_if_changed(path, &source::read_with_scripts(path)?)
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
        let shown = path.display().to_string();
        let reader = Reader(Text { name: &shown, text });
        let mut top: Document = reader.0.deserialize()?;
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let path = std::path::absolute(path).unwrap_or_default();
        let broker = reader.process("broker", 0..0, top.take_process())?;
        let mut tasks = BTreeMap::new();
        for (task, words) in [
            (Task::FinishUpgrade, &top.upgrade.finish),
            (Task::Add, &top.membership.add),
            (Task::Decommission, &top.membership.decommission),
        ] {
            if !words.is_empty() {
                tasks.insert(task, reader.words(words)?);
            }
        }
        let brokers = top.brokers.map(|brokers| brokers.0);
        if let Some(standbys) = &top.standbys
            && standbys.get_ref().0 >= brokers.unwrap_or(3)
        {
            return reader.refuse(standbys.span(), "`standbys` must be below `brokers`");
        }
        if let Some(delay) = &top.restart_delay_seconds
            && delay.get_ref().0 >= RESTART_DELAY_LIMIT
        {
            return reader.refuse(delay.span(), "`restart-delay-seconds` must be below 30");
        }
        let millis = |number: u32| Duration::from_millis(number.into());
        let timers = top.timers.into_iter().map(|(name, timer)| (name, timer.0));
        let aging = top.aging.into_iter();
        let aging = aging.map(|(name, value)| Ok((name, reader.0.word(&value)?)));
        let exits = top.expected_exit.into_iter().map(|exit| reader.exit(exit));
        Ok(Self {
            upgraded: reader.upgraded(&broker, &top.upgrade)?,
            tasks,
            dir: path.parent().unwrap_or(Path::new("/")).to_owned(),
            name: top.name.unwrap_or(stem.into_owned()),
            broker,
            services: reader.services(top.service)?,
            ports: reader.ports(top.ports)?,
            first_id: top.first_id.map_or(1, |id| id.0),
            brokers,
            standbys: top.standbys.map_or(0, |count| count.get_ref().0),
            durability: top.durability,
            keeps_data: top.keeps_data.unwrap_or(true),
            differences: Differences {
                is_leaderless: top.leaderless,
                has_coordinators_on_disk: top.coordinators_on_disk,
                visibility_delay: top.differences.visibility_delay_ms.map(|ms| millis(ms.0)),
                search_tolerance: top.differences.search_tolerance_ms.map(|ms| millis(ms.0)),
            },
            start_timeout: top
                .start_timeout_seconds
                .map_or(START_TIMEOUT, |time| time.0),
            restart_delay: (top.restart_delay_seconds)
                .map_or(Duration::ZERO, |time| time.get_ref().0),
            timers: timers.collect(),
            aging: aging.collect::<Parsed<_>>()?,
            suspicious: top.suspicious.into_iter().map(|line| line.0).collect(),
            expected_exits: exits.collect::<Parsed<_>>()?,
            is_built_in: false,
            shown: shown.clone(),
            text: text.to_owned(),
        })
    }
}

/// Checks what several values must have in common, and compiles the templates.
struct Reader<'a>(Text<'a>);

impl Reader<'_> {
    fn refuse<T>(&self, at: Range<usize>, why: impl Into<String>) -> Parsed<T> {
        Err(self.0.error_at(at, why))
    }

    fn exit(&self, exit: Spanned<document::ExpectedExit>) -> Parsed<ExpectedExit> {
        let (at, exit) = (exit.span(), exit.into_inner());
        if exit.code.is_none() && exit.log.is_none() {
            let why = "this would hide every crash; give the exit's `code`, or as `log` some text \
                       that the broker prints before it, or both";
            return self.refuse(at, why);
        }
        Ok(ExpectedExit {
            code: exit.code.map(|code| code.0.cast_signed()),
            log: exit.log.map(|line| line.0),
        })
    }

    fn template(&self, value: &Scalar) -> Parsed<Template> {
        Template::of(&self.0, value, &VARIABLES)
    }

    fn words(&self, words: &[Scalar]) -> Parsed<Vec<Template>> {
        words.iter().map(|word| self.template(word)).collect()
    }

    /// A table of templates. `why` explains the names that are not valid.
    fn texts(
        &self,
        texts: &Texts,
        is_valid: fn(&str) -> bool,
        why: &str,
    ) -> Parsed<BTreeMap<String, Template>> {
        let mut templates = BTreeMap::new();
        for (name, value) in texts {
            if MISPLACED_KEYS.contains(&name.get_ref().as_str()) {
                let why = "this key is inside a table here; move it above the table's header";
                return self.refuse(name.span(), why);
            }
            if !is_valid(name.get_ref()) {
                return self.refuse(name.span(), why);
            }
            templates.insert(name.to_string(), self.template(value)?);
        }
        Ok(templates)
    }

    fn env(&self, env: &Texts) -> Parsed<BTreeMap<String, Template>> {
        let why = "the name of a variable cannot be empty or contain `=`";
        self.texts(
            env,
            |name| !name.is_empty() && !name.contains(['=', '\0']),
            why,
        )
    }

    fn files(&self, files: &Texts) -> Parsed<BTreeMap<String, Template>> {
        let why = "a file has a name such as \"broker.conf\", or an absolute path in the \
                   container, without `..`";
        self.texts(files, is_plain_path, why)
    }

    /// The broker with what `upgrade` replaces or adds, if that is anything.
    fn upgraded(&self, broker: &Process, upgrade: &Upgrade) -> Parsed<Option<Process>> {
        let mut upgraded = None;
        let unchanged = || broker.clone();
        if let Some(image) = &upgrade.image {
            upgraded.get_or_insert_with(unchanged).image = Some(self.template(image)?);
        }
        if let Some(words) = &upgrade.entrypoint {
            upgraded.get_or_insert_with(unchanged).entrypoint = self.words(words)?;
        }
        if let Some(words) = &upgrade.command {
            upgraded.get_or_insert_with(unchanged).command = self.words(words)?;
        }
        if let Some(env) = &upgrade.env {
            upgraded
                .get_or_insert_with(unchanged)
                .env
                .extend(self.env(env)?);
        }
        if let Some(files) = &upgrade.files {
            upgraded
                .get_or_insert_with(unchanged)
                .files
                .extend(self.files(files)?);
        }
        Ok(upgraded)
    }

    fn data(&self, data: Option<Spanned<OneOrMany<String>>>) -> Parsed<Vec<String>> {
        let Some(data) = data else {
            return Ok(vec![DEFAULT_DATA.to_owned()]);
        };
        let mut dirs: Vec<String> = Vec::new();
        for value in source::items(data) {
            let dir = value.get_ref().trim_end_matches('/');
            if !dir.starts_with('/') || !is_plain_path(dir) || dir.contains("{{") {
                let why = "a data directory is an absolute path inside the container, such as \
                           \"/data\"; `{{ data }}` gives the actual path in any runtime";
                return self.refuse(value.span(), why);
            }
            let overlaps = |other: &String| {
                Path::new(dir).starts_with(other) || Path::new(other).starts_with(dir)
            };
            if dirs.iter().any(overlaps) {
                let why = "this data directory overlaps another one; list only the outer directory";
                return self.refuse(value.span(), why);
            }
            dirs.push(dir.to_owned());
        }
        Ok(dirs)
    }

    fn process(&self, name: &str, at: Range<usize>, keys: ProcessKeys) -> Parsed<Process> {
        if keys.image.is_none() && keys.entrypoint.is_empty() && keys.command.is_empty() {
            let why = format!(
                "the {name} has neither an `image` nor a `command`; add at least one of these keys"
            );
            return self.refuse(at, why);
        }
        Ok(Process {
            name: name.to_owned(),
            at,
            count: 1,
            image: keys.image.map(|image| self.template(&image)).transpose()?,
            entrypoint: self.words(&keys.entrypoint)?,
            command: self.words(&keys.command)?,
            init: self.words(&keys.init)?,
            ready: self.words(&keys.ready)?,
            env: self.env(&keys.env)?,
            files: self.files(&keys.files)?,
            data: self.data(keys.data)?,
            user: keys.user,
            ..Process::default()
        })
    }

    fn ports(&self, ports: Option<Spanned<RolePorts>>) -> Parsed<Ports> {
        let roles = ports.as_ref().map(Spanned::get_ref);
        let Some((roles, client)) = roles.and_then(|roles| Some((roles, roles.client?))) else {
            let why = "the broker's port for Kafka clients is missing: add `ports.client = 9092`";
            return self.refuse(ports.map_or(0..0, |ports| ports.span()), why);
        };
        let replication = roles.replication.unwrap_or(client);
        Ok(Ports {
            client: number(client),
            replication: number(replication),
            controller: number(roles.controller.unwrap_or(replication)),
            admin: number(roles.admin.unwrap_or(client)),
        })
    }

    fn services(&self, all: Vec<Spanned<Service>>) -> Parsed<Vec<Process>> {
        let mut services: Vec<Process> = Vec::new();
        for service in all {
            let (at, mut service) = (service.span(), service.into_inner());
            let name = service.name.to_string();
            let is_word = name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            if !is_word {
                let why = "a service's name is used in templates: begin with a small letter, and \
                           use only letters, digits and `_`";
                return self.refuse(service.name.span(), why);
            }
            if name == "broker" || services.iter().any(|other| other.name == name) {
                let why =
                    format!("`{name}` is taken; `count` starts several instances of a service");
                return self.refuse(service.name.span(), why);
            }
            if service.proxy && service.port.is_none() {
                let why = format!("the proxy {name} needs the `port` to which clients connect");
                return self.refuse(at, why);
            }
            services.push(Process {
                count: service.count.map_or(1, |count| count.0),
                port: service.port.map(number),
                is_proxy: service.proxy,
                is_durable: service.durable,
                ..self.process(&name, at, service.take_process())?
            });
        }
        Ok(services)
    }
}

fn number(port: Port) -> u16 {
    port.0 as u16
}

/// Whether a path names something, and does not leave its root.
fn is_plain_path(path: &str) -> bool {
    let mut parts = Path::new(path).components();
    Path::new(path).file_name().is_some() && parts.all(|part| part != Component::ParentDir)
}
