//! The driver that runs the commands of a `driver.toml`.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use harness_base::secrets;
use nemesis_core::agent::counters::{Listeners, ProcessCounters};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::journal::Lease;
use nemesis_core::{ClusterChange, FaultKind, Firewall, NodeId};
use serde_json::{Value as Json, json};

use super::exec::{Agents, Exec};
use super::file::{DriverFile, NodeEntry, is_address};
use super::firewall::CommandFirewall;
use super::shell::{Shell, commands_log, variables};
use super::{Driver, DriverRun, Holder, NodeNetwork, STARTED_KIND, Survival};

#[derive(Debug)]
pub struct FileDriver {
    file: DriverFile,
    shell: Shell,
    agents: Agents,
}

impl FileDriver {
    pub fn read(path: &Path) -> harness_base::source::Parsed<Self> {
        DriverFile::read(path).map(Self::of)
    }

    /// The inverse of [`Driver::stored`].
    pub fn restored(stored: &Json) -> Result<Self, String> {
        let text = |name: &str| {
            let value = stored[name].as_str();
            value.ok_or(format!("`{name}` is missing"))
        };
        let path = PathBuf::from(text("file")?);
        let file = match text("text") {
            Ok(text) => DriverFile::parse(&path, text.to_owned()),
            Err(_) => DriverFile::read(&path),
        };
        file.map(Self::of).map_err(|error| error.to_string())
    }

    fn of(file: DriverFile) -> Self {
        let path = std::path::absolute(&file.path).unwrap_or_else(|_| file.path.clone());
        let dir = path.parent().unwrap_or(&path).to_owned();
        let (limit, common) = (file.limit, file.variables.clone());
        Self {
            file,
            shell: Shell { dir, limit, common },
            agents: Agents::default(),
        }
    }

    fn exec(&self) -> Option<Exec> {
        Some(Exec {
            settings: self.file.exec.clone()?,
            shell: self.shell.clone(),
        })
    }

    /// Whether a run with these faults has agents. In a pause, an agent resumes the broker if the
    /// harness dies.
    fn uses_agents(&self, kinds: &[FaultKind]) -> bool {
        let uses = |kind: &FaultKind| kind.needs_agent() || *kind == FaultKind::Pause;
        self.has_agents() && kinds.iter().any(uses)
    }
}

#[async_trait]
impl Driver for FileDriver {
    fn name(&self) -> String {
        self.file.path.display().to_string()
    }

    fn has(&self, action: ProcessCommand) -> bool {
        self.file.command(action).is_some()
    }

    fn why_not(&self, kind: FaultKind) -> Option<String> {
        let why = self.file.why_not(kind)?;
        Some(format!("{} {why} (see docs/drivers.md)", self.name()))
    }

    fn survival(&self, _holder: Holder<'_>) -> Survival {
        let name = self.name();
        if !self.file.says_keeps_data {
            return Survival::Unknown(format!("{name} does not say `keeps-data = true`"));
        }
        match self.file.keeps_data {
            true => Survival::Survives,
            false => Survival::Lost(format!("{name} says `keeps-data = false`")),
        }
    }

    fn reaches_brokers(&self) -> bool {
        self.file.keeps_data
    }

    async fn nodes(&self) -> Result<Vec<NodeEntry>, String> {
        let command = match self.file.addresses() {
            Some(command) if self.file.nodes.is_empty() => command,
            _ => return Ok(self.file.nodes.clone()),
        };
        let text = self.shell.query(command, &Vec::new()).await;
        let text = text.map_err(|why| format!("`addresses`: {why}"))?;
        nodes_of(&String::from_utf8_lossy(&text))
    }

    async fn act(
        &self,
        node: &NodeEntry,
        action: ProcessCommand,
        dir: &Path,
    ) -> Result<(), String> {
        let Some(command) = self.file.command(action) else {
            let (name, action) = (self.name(), action.name());
            return Err(format!("{name} has no command `{action}`"));
        };
        let log = commands_log(dir, node.id);
        self.shell.act(command, &variables(node), &log).await
    }

    async fn change(
        &self,
        change: ClusterChange,
        node: Option<&NodeEntry>,
        dir: &Path,
    ) -> Result<(), String> {
        // Only `finish-upgrade` is optional, and a fault that lacks another one is refused.
        let Some(command) = self.file.command_named(change.name()) else {
            return Ok(());
        };
        let name = node.map_or("cluster".to_owned(), |it| it.id.to_string());
        let log = commands_log(dir, name);
        let variables = node.map(variables).unwrap_or_default();
        self.shell.act(command, &variables, &log).await
    }

    async fn running_release(&self, node: &NodeEntry) -> Result<Option<String>, String> {
        let Some(command) = self.file.release() else {
            return Ok(None);
        };
        let printed = self.shell.query(command, &variables(node)).await;
        let printed = printed.map_err(|why| format!("`release`: {why}"))?;
        match String::from_utf8_lossy(&printed).trim() {
            "" => Err("`release` printed nothing".to_owned()),
            release => Ok(Some(release.to_owned())),
        }
    }

    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String> {
        match self.file.logs() {
            Some(command) => self.shell.query(command, &variables(node)).await.map(Some),
            None => Ok(None),
        }
    }

    async fn role_of(&self, role: &str, partition: Option<(&str, u32)>) -> Option<NodeId> {
        let command = self.file.role_of()?;
        let mut variables = vec![("ROLE", role.to_owned())];
        if let Some((topic, partition)) = partition {
            variables.push(("TOPIC", topic.to_owned()));
            variables.push(("PARTITION", partition.to_string()));
        }
        // If the command fails, the brokers are queried instead.
        let text = self.shell.query(command, &variables).await.ok()?;
        let id = String::from_utf8_lossy(&text).trim().parse().ok()?;
        Some(NodeId(id))
    }

    fn firewall(&self, nodes: &[NodeEntry], dir: &Path) -> Option<Box<dyn Firewall>> {
        Some(Box::new(CommandFirewall {
            commands: self.file.links()?,
            shell: self.shell.clone(),
            nodes: nodes.to_vec(),
            logs: dir.to_owned(),
        }))
    }

    fn has_agents(&self) -> bool {
        self.file.exec.is_some()
    }

    fn describe(&self, kinds: &[FaultKind]) -> Vec<String> {
        let line =
            "  run an agent on each node by `exec`; if the harness dies, it removes its rules";
        Vec::from_iter(self.uses_agents(kinds).then(|| line.to_owned()))
    }

    async fn start_agents(&self, run: &DriverRun) -> Result<(), String> {
        let Some(exec) = self.exec().filter(|_| self.uses_agents(&run.kinds)) else {
            return Ok(());
        };
        let for_links = run.kinds.iter().any(|kind| kind.is_of_links());
        let started = (self.agents)
            .start(&exec, &self.nodes().await?, for_links)
            .await;
        match started {
            Err(why) if !run.needs_agents() => {
                warning!(
                    LeftBehind,
                    "a pause will not end by itself if the harness dies: {why}"
                );
                Ok(())
            }
            started => started,
        }
    }

    async fn try_agents(&self) -> Result<(), String> {
        let Some(exec) = self.exec() else {
            return Ok(());
        };
        self.agents.start(&exec, &self.nodes().await?, true).await?;
        self.tear_down().await
    }

    async fn tear_down(&self) -> Result<(), String> {
        self.agents.stop().await;
        Ok(())
    }

    async fn clean_up(&self, _dir: &Path, open: &[Lease]) -> Result<Vec<String>, String> {
        // A hold redirects connections to the agent's proxy.
        let needs_rules = |kind: FaultKind| kind.is_of_links() || kind.is_hold();
        let has_rules = |lease: &Lease| lease.kind.parse().is_ok_and(needs_rules);
        let Some(exec) = self.exec().filter(|_| open.iter().any(has_rules)) else {
            return Ok(Vec::new());
        };
        let mut removed = Vec::new();
        for node in self.nodes().await? {
            let leases = || open.iter().filter(|it| it.nodes.contains(&NodeId(node.id)));
            if !leases().any(has_rules) {
                continue;
            }
            match exec.clean(&node).await {
                Ok(0) => {}
                Ok(rules) => removed.push(format!("the rules on broker {} ({rules})", node.id)),
                // `exec` fails in a container that another fault has stopped, and that fault must
                // still be healed.
                Err(why)
                    if !leases().all(|lease| has_rules(lease) || lease.kind == STARTED_KIND) =>
                {
                    warning!(LeftBehind, "rules may be left until the next run: {why}");
                }
                Err(why) => return Err(why),
            }
        }
        Ok(removed)
    }

    async fn agent(&self, node: NodeId, request: &AgentCommand) -> Result<AgentReply, String> {
        self.agents.send(node, request).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, String> {
        let request = AgentCommand::ProcessCounters(Listeners::new(port));
        let reply = self.agents.send(node, &request).await?;
        reply.report().map(Some)
    }

    fn network(&self, node: NodeId) -> Option<NodeNetwork> {
        self.agents.network(node)
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.agents.client_addresses()
    }

    fn stored(&self) -> Json {
        let path = std::path::absolute(&self.file.path).unwrap_or_else(|_| self.file.path.clone());
        let mut variables = self.file.variables.iter();
        let secret = secrets::remember_in(&self.file.text)
            || variables.any(|(name, _)| secrets::is_secret(name));
        let text = (!secret).then_some(&self.file.text);
        json!({"driver": "file", "file": path, "text": text})
    }
}

/// Parses `ID HOST:PORT` lines.
fn nodes_of(text: &str) -> Result<Vec<NodeEntry>, String> {
    let mut nodes: Vec<NodeEntry> = Vec::new();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let node = line.split_once(char::is_whitespace).and_then(|(id, at)| {
            let (id, address) = (id.parse().ok()?, at.trim().to_owned());
            is_address(&address).then_some(NodeEntry { id, address })
        });
        let node = node.ok_or(format!("`addresses` printed `{line}`, not `ID HOST:PORT`"))?;
        let is_same = |other: &NodeEntry| other.id == node.id || other.address == node.address;
        if nodes.iter().any(is_same) {
            return Err(format!("`addresses` printed a broker twice: `{line}`"));
        }
        nodes.push(node);
    }
    if nodes.is_empty() {
        return Err("`addresses` printed no broker".to_owned());
    }
    nodes.sort_by_key(|node| node.id);
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn driver(commands: &str) -> FileDriver {
        let text = format!("[commands]\n{commands}\n");
        let path = std::env::temp_dir().join("driver.toml");
        FileDriver::of(DriverFile::parse(&path, text).expect("it is read"))
    }

    #[tokio::test]
    async fn brokers_and_roles_are_queried_by_commands() {
        let driver = driver(
            "addresses = \"echo 2 h:2; echo; echo '1  h:1'\"\n\
             role-of = 'test $ROLE = leader && echo $PARTITION'",
        );
        let nodes = driver.nodes().await.expect("two");
        let told: Vec<(u32, &str)> = nodes.iter().map(|n| (n.id, n.address.as_str())).collect();
        assert_eq!(told, [(1, "h:1"), (2, "h:2")]);
        let leader = driver.role_of("leader", Some(("t", 7))).await;
        assert_eq!(leader, Some(NodeId(7)));
        assert_eq!(driver.role_of("controller", None).await, None);
    }

    #[tokio::test]
    async fn what_is_no_list_of_brokers_is_reported() {
        for (text, expected) in [
            ("echo 1", "not `ID HOST:PORT`"),
            ("echo 1 h:1; echo 1 h:2", "twice"),
            ("true", "no broker"),
            ("echo gone >&2; exit 3", "gone"),
        ] {
            let driver = driver(&format!("addresses = '{text}'"));
            let why = driver.nodes().await.expect_err("it is refused");
            assert!(why.contains(expected), "{why}");
        }
    }
}
