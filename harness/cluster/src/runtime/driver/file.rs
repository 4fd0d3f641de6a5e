//! Parses `driver.toml`, which has the commands that control an external cluster's processes.
//!
//! Every error has a line and a column, and an unknown key gets a suggestion.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::num::NonZeroU16;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness_base::source::{self, Parsed, Text};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{Capability, FaultKind};
use serde::Deserialize;
use toml::Spanned;

use super::network::{ExecSettings, RolePorts};

/// The timeout of a command, unless the file sets one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Commands {
    start: Option<Spanned<String>>,
    stop: Option<Spanned<String>>,
    kill: Option<Spanned<String>>,
    pause: Option<Spanned<String>>,
    resume: Option<Spanned<String>>,
    exec: Option<Spanned<String>>,
    cut: Option<Spanned<String>>,
    heal: Option<Spanned<String>>,
    reaches: Option<Spanned<String>>,
    logs: Option<Spanned<String>>,
    role_of: Option<Spanned<String>>,
    addresses: Option<Spanned<String>>,
    upgrade: Option<Spanned<String>>,
    downgrade: Option<Spanned<String>>,
    finish_upgrade: Option<Spanned<String>>,
    release: Option<Spanned<String>>,
    add_broker: Option<Spanned<String>>,
    decommission_broker: Option<Spanned<String>>,
}

impl Commands {
    /// Every command, with its key.
    fn all(&self) -> [(&'static str, &Option<Spanned<String>>); 18] {
        [
            ("start", &self.start),
            ("stop", &self.stop),
            ("kill", &self.kill),
            ("pause", &self.pause),
            ("resume", &self.resume),
            ("exec", &self.exec),
            ("cut", &self.cut),
            ("heal", &self.heal),
            ("reaches", &self.reaches),
            ("logs", &self.logs),
            ("role-of", &self.role_of),
            ("addresses", &self.addresses),
            ("upgrade", &self.upgrade),
            ("downgrade", &self.downgrade),
            ("finish-upgrade", &self.finish_upgrade),
            ("release", &self.release),
            ("add-broker", &self.add_broker),
            ("decommission-broker", &self.decommission_broker),
        ]
    }

    fn named(&self, key: &str) -> Option<&Spanned<String>> {
        let (_, command) = self.all().into_iter().find(|(name, _)| *name == key)?;
        command.as_ref()
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Entry {
    id: Spanned<u32>,
    address: Spanned<String>,
    peer_address: Option<Spanned<String>>,
    ports: Option<Spanned<RolePorts>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Document {
    timeout_seconds: Option<Spanned<f64>>,
    keeps_data: Option<bool>,
    agent: Option<Spanned<String>>,
    spare_ports: Option<Spanned<Vec<NonZeroU16>>>,
    client_addresses: Option<Spanned<Vec<Ipv4Addr>>>,
    ports: Option<Spanned<RolePorts>>,
    #[serde(default)]
    variables: BTreeMap<String, Spanned<String>>,
    #[serde(default)]
    commands: Commands,
    #[serde(default)]
    node: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEntry {
    /// Its broker id.
    pub id: u32,
    /// Its advertised `HOST:PORT`.
    pub address: String,
}

/// A parsed and validated `driver.toml`.
#[derive(Debug)]
pub struct DriverFile {
    pub path: PathBuf,
    /// The contents.
    pub text: String,
    /// How long a command may take.
    pub limit: Duration,
    /// Empty if the `addresses` command lists the brokers.
    pub nodes: Vec<NodeEntry>,
    /// False if the file says that a restart loses a broker's data.
    pub keeps_data: bool,
    /// Whether the file has that key at all.
    pub(super) says_keeps_data: bool,
    /// Added to the environment of every command.
    pub variables: Vec<(String, String)>,
    pub(super) exec: Option<ExecSettings>,
    commands: Commands,
}

/// The commands for network partitions; a file has all of them or none.
pub(super) struct LinkCommands {
    pub cut: String,
    pub heal: String,
    pub reaches: String,
}

impl DriverFile {
    /// Reads and parses a file. An unreadable file is reported at line 1.
    pub fn read(path: &Path) -> Parsed<Self> {
        Self::parse(path, source::read_with_scripts(path)?)
    }

    /// Parses `text`; `path` is used in errors.
    pub fn parse(path: &Path, text: String) -> Parsed<Self> {
        Self::validated(path, text).map_err(source::SourceError::without_line)
    }

    fn validated(path: &Path, text: String) -> Parsed<Self> {
        let name = &path.display().to_string();
        let file = Text { name, text: &text };
        let document: Document = file.deserialize()?;
        check_commands(&file, &document.commands)?;
        let exec = exec(&file, &document)?;
        let limit = seconds(&file, document.timeout_seconds)?;
        let nodes = nodes(&file, document.node)?;
        let commands = document.commands;
        if nodes.is_empty() && commands.addresses.is_none() {
            let why = "no brokers: add a [[node]] with id and address for each, or a command \
                       `addresses` that prints `ID HOST:PORT` lines";
            return Err(file.error_at(0..0, why));
        }
        Ok(Self {
            path: path.to_owned(),
            limit,
            nodes,
            keeps_data: document.keeps_data.unwrap_or(true),
            says_keeps_data: document.keeps_data.is_some(),
            variables: variables(&file, document.variables)?,
            exec,
            commands,
            text,
        })
    }

    pub fn command(&self, action: ProcessCommand) -> Option<&str> {
        self.command_named(action.name())
    }

    /// The command with this key in `[commands]`.
    pub(super) fn command_named(&self, key: &str) -> Option<&str> {
        self.commands.named(key).map(|it| it.get_ref().as_str())
    }

    /// The command that prints a broker's log.
    pub fn logs(&self) -> Option<&str> {
        text_of(&self.commands.logs)
    }

    /// The command that prints which broker has a role.
    pub fn role_of(&self) -> Option<&str> {
        text_of(&self.commands.role_of)
    }

    /// The command that lists the brokers' ids and addresses.
    pub fn addresses(&self) -> Option<&str> {
        text_of(&self.commands.addresses)
    }

    /// The command that prints which release a broker runs.
    pub(super) fn release(&self) -> Option<&str> {
        text_of(&self.commands.release)
    }

    pub(super) fn links(&self) -> Option<LinkCommands> {
        Some(LinkCommands {
            cut: text_of(&self.commands.cut)?.to_owned(),
            heal: text_of(&self.commands.heal)?.to_owned(),
            reaches: text_of(&self.commands.reaches)?.to_owned(),
        })
    }

    /// What the file lacks for a fault, as the rest of a sentence that begins with its name.
    pub(crate) fn why_not(&self, kind: FaultKind) -> Option<String> {
        if kind.needs_data() {
            let why = "has no access to the brokers' disks; that needs --compose or --target FILE";
            return Some(why.to_owned());
        }
        if kind.needs_agent() {
            let (only_cuts, separates) = (
                kind.needs(Capability::Cuts),
                kind.needs(Capability::SeparatePorts),
            );
            let why = match &self.exec {
                Some(exec) if separates && !exec.names_controller_port() => {
                    "names no port `controller` in [ports]"
                }
                Some(_) => return None,
                None if only_cuts && self.links().is_some() => return None,
                None if only_cuts => "has no command `exec`, nor `cut`, `heal` and `reaches`",
                None => "has no command `exec`, which runs the agent on a node",
            };
            return Some(why.to_owned());
        }
        if kind.needs(Capability::MembershipCommands) {
            let why = "has no commands `add-broker` and `decommission-broker`";
            return self.commands.add_broker.is_none().then(|| why.to_owned());
        }
        if kind.needs(Capability::SecondRelease) && self.commands.upgrade.is_none() {
            return Some("has no commands `upgrade` and `downgrade`".to_owned());
        }
        let needed = kind.commands();
        let lacks = needed
            .iter()
            .filter(|action| self.command(**action).is_none());
        let lacks = Vec::from_iter(lacks.map(|action| format!("`{}`", action.name())));
        if needed.is_empty() {
            Some("has no command for it; that needs --target FILE".to_owned())
        } else if !lacks.is_empty() {
            Some(format!("has no command {}", lacks.join(" and no command ")))
        } else {
            None
        }
    }
}

fn text_of(command: &Option<Spanned<String>>) -> Option<&str> {
    command.as_ref().map(|command| command.as_ref().as_str())
}

/// Checks that no command is empty, and that every fault can be undone.
fn check_commands(file: &Text<'_>, of: &Commands) -> Parsed<()> {
    for (name, command) in of.all() {
        if let Some(command) = command
            && command.as_ref().trim().is_empty()
        {
            let why = format!("`{name}` is empty; leave it out if there is no such command");
            return Err(file.error_at(command.span(), why));
        }
    }
    for (name, undo) in [
        ("kill", "start"),
        ("stop", "start"),
        ("pause", "resume"),
        ("cut", "heal"),
        ("upgrade", "downgrade"),
        ("add-broker", "decommission-broker"),
    ] {
        if let (Some(command), None) = (of.named(name), of.named(undo)) {
            let why = format!("`{name}` needs `{undo}`, so that the fault can be healed");
            return Err(file.error_at(command.span(), why));
        }
    }
    if let (Some(cut), None) = (&of.cut, &of.reaches) {
        let why = "`cut` needs `reaches`, to verify that the fault took effect";
        return Err(file.error_at(cut.span(), why));
    }
    Ok(())
}

/// Collects `exec` and the keys that need it.
fn exec(file: &Text<'_>, of: &Document) -> Parsed<Option<ExecSettings>> {
    fn value<T: Clone + Default>(given: &Option<Spanned<T>>) -> T {
        let given = given.as_ref();
        given.map(|it| it.get_ref().clone()).unwrap_or_default()
    }
    fn span<T>(given: &Option<Spanned<T>>) -> Option<Range<usize>> {
        given.as_ref().map(Spanned::span)
    }
    let Some(command) = text_of(&of.commands.exec) else {
        let mut keys = vec![
            ("agent", span(&of.agent)),
            ("spare-ports", span(&of.spare_ports)),
            ("client-addresses", span(&of.client_addresses)),
            ("ports", span(&of.ports)),
        ];
        for node in &of.node {
            keys.push(("peer-address", span(&node.peer_address)));
            keys.push(("ports", span(&node.ports)));
        }
        return match keys.into_iter().find_map(|(key, at)| Some((key, at?))) {
            Some((key, at)) => Err(file.error_at(at, format!("`{key}` needs a command `exec`"))),
            None => Ok(None),
        };
    };
    if let Some(agent) = of.agent.as_ref().filter(|it| it.get_ref().is_empty()) {
        let why = "`agent` is empty; without it, the harness copies itself to the nodes";
        return Err(file.error_at(agent.span(), why));
    }
    let mut nodes = BTreeMap::new();
    for node in &of.node {
        let is_host = |it: &str| !it.is_empty() && !it.contains([':', '/', ' ']);
        if let Some(wrong) = (node.peer_address.as_ref()).filter(|it| !is_host(it.get_ref())) {
            let why = "`peer-address` is an IPv4 address or a host name; ports go in `ports`";
            return Err(file.error_at(wrong.span(), why));
        }
        let address = text_of(&node.peer_address).map(str::to_owned);
        nodes.insert(*node.id.get_ref(), (address, value(&node.ports)));
    }
    Ok(Some(ExecSettings {
        command: command.to_owned(),
        agent: text_of(&of.agent).map(str::to_owned),
        spare_ports: value(&of.spare_ports),
        client_addresses: value(&of.client_addresses),
        ports: value(&of.ports),
        nodes,
    }))
}

fn variables(
    file: &Text<'_>,
    table: BTreeMap<String, Spanned<String>>,
) -> Parsed<Vec<(String, String)>> {
    let checked = table.into_iter().map(|(name, value)| {
        let begins = name.starts_with(|c: char| !c.is_ascii_digit());
        if begins && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Ok((name, value.into_inner()));
        }
        let why = format!("`{name}` is not a valid shell variable name; use letters, digits and _");
        Err(file.error_at(value.span(), why))
    });
    checked.collect()
}

fn seconds(file: &Text<'_>, given: Option<Spanned<f64>>) -> Parsed<Duration> {
    let Some(given) = given else {
        return Ok(DEFAULT_TIMEOUT);
    };
    let (span, seconds) = (given.span(), given.into_inner());
    if (0.1..=600.0).contains(&seconds) {
        return Ok(Duration::from_secs_f64(seconds));
    }
    let why = format!("`timeout-seconds` must be from 0.1 to 600, not {seconds}");
    Err(file.error_at(span, why))
}

fn nodes(file: &Text<'_>, entries: Vec<Entry>) -> Parsed<Vec<NodeEntry>> {
    let mut nodes: Vec<NodeEntry> = Vec::new();
    for Entry { id, address, .. } in entries {
        let (id_span, address_span) = (id.span(), address.span());
        let (id, address) = (id.into_inner(), address.into_inner());
        if i32::try_from(id).is_err() {
            return Err(file.error_at(id_span, format!("{id} is not a valid broker id")));
        }
        if nodes.iter().any(|node| node.id == id) {
            let why = format!("a second node with id {id}; each broker needs its own id");
            return Err(file.error_at(id_span, why));
        }
        if !is_address(&address) {
            let why = format!("`{address}` is not HOST:PORT");
            return Err(file.error_at(address_span, why));
        }
        if nodes.iter().any(|node| node.address == address) {
            let why = format!("a second node at {address}; each broker needs its own address");
            return Err(file.error_at(address_span, why));
        }
        nodes.push(NodeEntry { id, address });
    }
    nodes.sort_by_key(|node| node.id);
    Ok(nodes)
}

pub(super) fn is_address(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0)
    })
}

#[cfg(test)]
#[path = "file_test.rs"]
mod tests;
