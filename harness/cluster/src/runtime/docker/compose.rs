//! Drives an external cluster that is defined by a Compose file (`--compose FILE`).
//!
//! [`selection`] picks the running containers of one project. Then [`discovery`] finds the
//! brokers, and [`project`] the other roles. Network faults go through [`agents`].
//! Disk faults act on a [`copy`] of the project, which a [`session`] owns.

pub(super) mod agents;
mod cli;
pub(super) mod containers;
pub(super) mod copy;
mod discovery;
pub(super) mod document;
pub(super) mod isolation;
mod project;
mod published;
mod restarts;
pub(super) mod rewrite;
mod selection;
pub(super) mod session;
pub(super) mod storage;
mod survival;
mod variables;

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use bollard::Docker;
use futures_util::future::join_all;
use harness_base::limits::Limits;
use harness_kafka::security::Connector;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::disk::PointRequest;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::journal::Lease;
use nemesis_core::{Capability, DiskOrder, FaultKind, NodeId, NodeState, Platform, Service};
use serde_json::{Value as Json, json};

use self::containers::{Container, FILES, PROJECT};
use self::copy::Definition;
use self::discovery::Member;
use self::project::Project;
use self::published::PublishedPorts;
use self::restarts::{Restarts, Started};
use self::session::{Session, Template};
use self::survival::Evidence;
use super::engine::{self, Engine};
use super::launcher::{AgentImage, Launcher, Network};
use crate::artifacts::{Executable, Role};
use crate::runtime::driver::file::NodeEntry;
use crate::runtime::driver::{Driver, DriverRun, Holder, NodeEvent, NodeNetwork, Survival};
use crate::runtime::host::DiskFault;
use crate::runtime::lock;
use crate::runtime::plan::Disks;

/// How much is fetched of the log of a container, which may have run for months.
const LOG_LINES: &str = "20000";
const NO_AGENT: &str = "the driver was opened without an agent";

/// What is asked of the copy of a project.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopyOptions {
    /// The run has disk faults, and so acts on a copy.
    pub for_disks: bool,
    /// The copy may reach systems outside itself.
    pub may_reach_outside: bool,
}

/// A Compose project.
pub struct ComposeDriver {
    file: PathBuf,
    /// The project as it was found.
    found: Arc<Project>,
    /// Notes on the brokers whose container may be a proxy.
    doubts: Vec<String>,
    connector: Option<Arc<Connector>>,
    agent: Option<Executable>,
    /// The error says why there are no agents.
    image: Result<AgentImage, String>,
    /// The error says why there are no disk faults.
    template: Result<Template, String>,
    uses_copy: bool,
    /// By the name of each container. It is empty if runs use a copy.
    evidence: BTreeMap<String, Evidence>,
    session: Mutex<Option<Arc<Session>>>,
    restarts: Arc<Restarts>,
    /// Present if the harness runs in a container.
    _published: Option<PublishedPorts>,
    /// Set only by [`Self::restored`].
    left: Left,
}

impl fmt::Debug for ComposeDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ComposeDriver({})", self.file.display())
    }
}

impl ComposeDriver {
    /// Finds the containers of a Compose file and their brokers. `name` is the value of
    /// `--compose-project`, and `harness` the program that plays the agent. If the project is not
    /// running and the run has disk faults, a copy is started to find its brokers.
    pub async fn open(
        (file, name): (&Path, Option<&str>),
        connector: Option<Arc<Connector>>,
        harness: &Executable,
        options: CopyOptions,
        limits: &Limits,
    ) -> Result<Self, String> {
        let name = selection::project_name(file, name)?;
        let (file, engine, containers) = running(file, name.as_deref()).await?;
        let (docker, secured) = (&engine.docker, connector.as_deref());
        let is_running = !containers.is_empty();
        if !is_running && !options.for_disks {
            return Err(not_running(&file, name.as_deref(), &engine));
        }
        if !is_running {
            super::disks_possible()?;
            published::check_copy_is_reachable()?;
        }
        let definition = Definition::read(std::slice::from_ref(&file), &containers);
        let (definition, image) = tokio::join!(definition, AgentImage::of(docker, harness));
        let definition = definition.and_then(|mut definition| {
            isolation::check_engine(engine.is_podman, options.may_reach_outside)?;
            definition.may_reach_outside = options.may_reach_outside;
            Ok(definition)
        });
        let examine = async |containers| {
            let mut driver = Self::discover(&file, docker, containers, secured, limits).await?;
            let mut project = Project::clone(&driver.found);
            let surveyed = async {
                project.check_networks()?;
                let launcher = launcher(docker.clone(), image.clone()?, HashMap::new());
                project.survey(&launcher, secured, limits).await?;
                Ok(launcher.image)
            };
            driver.image = surveyed.await;
            let data_dirs = storage::data_dirs(docker, &project).await;
            driver.found = Arc::new(project);
            Ok((driver, data_dirs))
        };
        let (mut driver, data_dirs) = if is_running {
            examine(containers).await?
        } else {
            let definition = definition.as_ref().map_err(Clone::clone)?;
            session::trial(
                (docker, &image.clone()?),
                definition,
                secured,
                limits,
                examine,
            )
            .await?
        };
        driver.template = definition.and_then(|definition| {
            super::disks_possible()?;
            published::check_copy_is_reachable()?;
            definition.check(&driver.found)?;
            Ok(Template {
                definition,
                data_dirs: data_dirs?,
                is_running,
            })
        });
        driver.uses_copy = options.for_disks && driver.template.is_ok() && driver.image.is_ok();
        if !driver.uses_copy && is_running {
            let launcher = image.map(|image| launcher(docker.clone(), image, HashMap::new()));
            let gather = async |container: &Container| {
                let evidence = Evidence::of(docker, &launcher, &container.name).await;
                (container.name.clone(), evidence)
            };
            let gathered = join_all(driver.found.containers.iter().map(gather)).await;
            driver.evidence = gathered.into_iter().collect();
        }
        driver.agent = Some(harness.playing(Role::Agent));
        driver.connector = connector;
        Ok(driver)
    }

    /// The project that `COMPOSE_PROJECT_NAME` names, in the environment or in `.env`.
    pub fn project_of_environment(file: &Path) -> Option<String> {
        selection::project_name(file, None).ok()?
    }

    /// The name and log of each container of a Compose file, also of those that have exited.
    pub async fn project_logs(
        file: &Path,
        name: Option<&str>,
    ) -> Result<Vec<(String, Vec<u8>)>, String> {
        let name = selection::project_name(file, name)?;
        let (path, engine, running) = running(file, name.as_deref()).await?;
        let name = running
            .first()
            .map(|it| it.label(PROJECT))
            .or(name.as_deref());
        let (docker, mut logs) = (engine.docker, Vec::new());
        let all = containers::list(&docker, &[FILES], true).await?;
        for container in selection::select(all, &path, name)? {
            if let Ok(log) = containers::log(&docker, &container.name, LOG_LINES).await {
                logs.push((container.name, log));
            }
        }
        Ok(logs)
    }

    async fn discover(
        file: &Path,
        docker: &Docker,
        containers: Vec<Container>,
        connector: Option<&Connector>,
        limits: &Limits,
    ) -> Result<Self, String> {
        let published = PublishedPorts::reach(docker, &containers).await?;
        // Another file of the project may hold another cluster. A copy comes from no file.
        let mut own = containers.clone();
        own.retain(|it| containers::is_of(it, file));
        let asked = if own.is_empty() { &containers } else { &own };
        let (members, doubts) =
            discovery::find(docker, asked, &containers, connector, limits).await?;
        let project = Project {
            containers,
            members,
            ..Project::default()
        };
        Ok(Self {
            doubts,
            _published: published,
            ..Self::of(file, project)
        })
    }

    fn of(file: &Path, project: Project) -> Self {
        Self {
            file: file.to_owned(),
            found: Arc::new(project),
            doubts: Vec::new(),
            connector: None,
            agent: None,
            image: Err(NO_AGENT.to_owned()),
            template: Err(NO_AGENT.to_owned()),
            uses_copy: false,
            evidence: BTreeMap::new(),
            session: Mutex::default(),
            restarts: Arc::default(),
            _published: None,
            left: Left::default(),
        }
    }

    /// The inverse of [`Driver::stored`].
    pub fn restored(stored: &Json) -> Result<Self, String> {
        let file = stored["file"].as_str().ok_or("`file` is missing")?;
        let members = serde_json::from_value(stored["members"].clone());
        let project = Project {
            members: members.map_err(|error| error.to_string())?,
            ..Project::default()
        };
        let mut driver = Self::of(Path::new(file), project);
        driver.left = serde_json::from_value(stored["left"].clone()).unwrap_or_default();
        Ok(driver)
    }

    fn session(&self) -> Option<Arc<Session>> {
        lock(&self.session).clone()
    }

    /// The project under test: the copy, while there is one.
    fn project(&self) -> Arc<Project> {
        let session = self.session();
        session.map_or(self.found.clone(), |it| it.project.clone())
    }

    fn container_of(&self, node: NodeId) -> Result<String, String> {
        match self.left.services.iter().find(|it| it.0 == node) {
            Some((_, name)) => Ok(name.clone()),
            None => self.project().container_of(node).map(str::to_owned),
        }
    }

    async fn control(&self, node: NodeId, action: ProcessCommand) -> Result<(), String> {
        let name = &self.container_of(node)?;
        if matches!(action, ProcessCommand::Kill | ProcessCommand::Stop) {
            self.restarts.forget(node).await;
        }
        let agents = self.session().map(|it| it.agents.clone());
        let docker = engine::connect().await?;
        let act = containers::act(&docker, name, action);
        match (action, &agents) {
            (ProcessCommand::Start, Some(agents)) => agents.start(node, name, act).await?,
            _ => act.await?,
        }
        if matches!(action, ProcessCommand::Start) {
            let project = self.project();
            let located = |Service { node, .. }| Some((node, self.container_of(node).ok()?));
            let started = Started {
                node,
                container: name.clone(),
                services: project.services().into_iter().filter_map(located).collect(),
                agents,
            };
            self.restarts.watch(started).await;
        }
        Ok(())
    }
}

/// What `heal` needs beside the brokers.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Left {
    /// The project was a copy, which is removed by its labels.
    copy: bool,
    /// The containers of the services, by node.
    services: Vec<(NodeId, String)>,
    image: Option<AgentImage>,
}

fn launcher(docker: Docker, image: AgentImage, labels: HashMap<String, String>) -> Launcher {
    Launcher {
        docker,
        image,
        labels,
    }
}

/// The file's full path, the engine, and the project's running containers.
async fn running(
    file: &Path,
    name: Option<&str>,
) -> Result<(PathBuf, Engine, Vec<Container>), String> {
    let path = file.canonicalize();
    let path = path.map_err(|error| format!("{}: {error}", file.display()))?;
    let engine = Engine::find().await?;
    let all = containers::list(&engine.docker, &[FILES], false).await?;
    let containers = selection::select(all, &path, name)?;
    Ok((path, engine, containers))
}

fn not_running(file: &Path, name: Option<&str>, engine: &Engine) -> String {
    let compose = match engine.is_podman {
        true => "podman-compose",
        false => "docker compose",
    };
    let (file, description) = (file.display(), &engine.description);
    if let Some(name) = name {
        return format!(
            "no container of {file} is running in project {name}; run `{compose} -f {file} -p \
             {name} up -d` first, or name another project with --compose-project ({description})"
        );
    }
    format!(
        "no container of {file} is running; run `{compose} -f {file} up -d` first, or select \
         another engine with DOCKER_HOST ({description})"
    )
}

#[async_trait]
impl Driver for ComposeDriver {
    fn name(&self) -> String {
        self.file.display().to_string()
    }

    fn has(&self, _action: ProcessCommand) -> bool {
        true
    }

    fn why_not(&self, kind: FaultKind) -> Option<String> {
        let why = match (&self.image, &self.template) {
            _ if kind.fidelity(Platform::External).is_none() => {
                "it needs a cluster that the harness starts (--target FILE)".to_owned()
            }
            _ if kind.needs(Capability::SecondRelease)
                || kind.needs(Capability::MembershipCommands) =>
            {
                return Some("it needs the commands of a --driver or a --target FILE".to_owned());
            }
            _ if kind.needs(Capability::Rollouts) => {
                return Some("it needs --kubernetes".to_owned());
            }
            _ if !kind.needs_agent() && !kind.needs_data() => return None,
            (Err(why), _) => why.clone(),
            _ if !self.doubts.is_empty() => "a broker's container may be a proxy".to_owned(),
            (_, Err(why)) if kind.needs_data() => {
                format!("the project cannot be copied: {why}")
            }
            (_, Ok(it)) if kind.needs(Capability::ReplaceableDisks) => {
                it.definition.why_no_new_disk(&self.found, &it.data_dirs)?
            }
            _ => self.found.why_not(kind)?,
        };
        Some(format!("{why} (see docs/compose.md)"))
    }

    fn survival(&self, holder: Holder<'_>) -> Survival {
        let is_of_holder = |container: &&Container| {
            let is_service = !self.found.is_broker(container);
            is_service.then_some(container.service.as_str()) == holder.service()
        };
        let answer = |Container { name, .. }: &Container| match self.evidence.get(name) {
            Some(evidence) => evidence.survival(name, holder.is_diskless()),
            None => Survival::Unknown(NO_AGENT.to_owned()),
        };
        let containers = self.found.containers.iter();
        Survival::worst(containers.filter(is_of_holder).map(answer))
    }

    fn uses_copy(&self) -> bool {
        self.uses_copy
    }

    fn describe(&self, kinds: &[FaultKind]) -> Vec<String> {
        let on_disks = self.uses_copy || kinds.iter().any(|kind| kind.needs_data());
        let template = self.template.as_ref().ok().filter(|_| on_disks);
        let mut lines = vec![
            match template {
                Some(_) => {
                    "All of this happens to a copy of the project, on fresh volumes and free ports. \
                     The original is left alone. The copy has these services:"
                }
                None => "The project has these containers:",
            }
            .to_owned(),
        ];
        for (index, container) in self.found.containers.iter().enumerate() {
            let name = template.map_or(&container.name, |_| &container.service);
            let mut line = format!("  {name}: {}", self.found.role(index));
            let all = template.iter().flat_map(|it| &it.data_dirs);
            for (_, dirs) in all.filter(|(node, _)| self.found.index(**node) == Some(index)) {
                line.push_str(&format!("; disk at {}", dirs.join(", ")));
            }
            lines.push(line);
        }
        lines
    }

    async fn set_up(&self, run: &DriverRun) -> Result<(), String> {
        self.restarts.begin_run();
        let (Ok(image), Some(agent)) = (&self.image, &self.agent) else {
            return Ok(());
        };
        let labels = engine::labels(&run.id, &run.journal);
        let launcher = launcher(engine::connect().await?, image.clone(), labels);
        let session = match &self.template {
            Ok(template) if self.uses_copy || run.needs_disks() => {
                notice!("starting a copy of {} on fresh volumes", self.name());
                let (original, connector) = ((&*self.found, template), self.connector.as_deref());
                Session::copied(launcher, original, (run, agent), connector).await?
            }
            Err(why) if run.needs_disks() => return Err(why.clone()),
            _ => Session::attached(launcher, self.found.clone(), run),
        };
        let agents = session.agents.clone();
        *lock(&self.session) = Some(Arc::new(session));
        match run.needs_agents() {
            true => agents.attach().await,
            false => Ok(()),
        }
    }

    async fn tear_down(&self) -> Result<(), String> {
        self.restarts.forget_all().await;
        let session = lock(&self.session).take();
        match session {
            Some(session) => session.close().await,
            None => Ok(()),
        }
    }

    /// An agent removes its rules when the harness dies, unless it was killed too. A new one does.
    async fn clean_up(&self, _dir: &Path, open: &[Lease]) -> Result<Vec<String>, String> {
        let (Some(image), false) = (&self.left.image, open.is_empty() || self.left.copy) else {
            return Ok(Vec::new());
        };
        let launcher = launcher(engine::connect().await?, image.clone(), HashMap::new());
        if launcher.docker.inspect_image(&image.name).await.is_err() {
            return Ok(Vec::new());
        }
        let brokers = self.found.members.iter().map(|it| &it.container);
        for name in brokers.chain(self.left.services.iter().map(|it| &it.1)) {
            let state = engine::state(&launcher.docker, name).await;
            if state.is_ok_and(|it| it.running == Some(true) && it.restarting != Some(true)) {
                let sidecar = launcher.attach(Network::Of(name)).await?;
                launcher.remove(sidecar).await?;
            }
        }
        Ok(Vec::new())
    }

    fn is_disposable(&self) -> bool {
        self.left.copy || self.session().is_some_and(|it| it.owner.is_some())
    }

    async fn nodes(&self) -> Result<Vec<NodeEntry>, String> {
        let entry = |member: &Member| NodeEntry {
            id: member.id,
            address: member.address.clone(),
        };
        Ok(self.project().members.iter().map(entry).collect())
    }

    async fn act(
        &self,
        node: &NodeEntry,
        action: ProcessCommand,
        _dir: &Path,
    ) -> Result<(), String> {
        self.control(NodeId(node.id), action).await
    }

    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String> {
        let name = self.container_of(NodeId(node.id))?;
        let docker = engine::connect().await?;
        containers::log(&docker, &name, "all").await.map(Some)
    }

    async fn role_of(&self, _role: &str, _partition: Option<(&str, u32)>) -> Option<NodeId> {
        None
    }

    async fn is_stopped(&self, node: &NodeEntry) -> bool {
        let state = self.service_state(NodeId(node.id)).await;
        matches!(state, Ok(NodeState::Stopped { .. }))
    }

    async fn settle(&self) -> Vec<NodeEvent> {
        self.restarts.take_crashes()
    }

    fn reaches_brokers(&self) -> bool {
        self.doubts.is_empty()
    }

    fn notes(&self) -> Vec<String> {
        let restarts = self.restarts.notes();
        [self.doubts.clone(), self.project().notes(), restarts].concat()
    }

    fn stored(&self) -> Json {
        let container = |it: Service| Some((it.node, self.container_of(it.node).ok()?));
        let left = Left {
            copy: self.is_disposable(),
            services: self.services().into_iter().filter_map(container).collect(),
            image: self.image.clone().ok(),
        };
        let members = &self.project().members;
        json!({"driver": "compose", "file": self.file, "members": members, "left": left})
    }

    fn has_agents(&self) -> bool {
        self.image.is_ok()
    }

    fn has_resident_agents(&self) -> bool {
        false
    }

    async fn agent(&self, node: NodeId, request: &AgentCommand) -> Result<AgentReply, String> {
        let session = self.session().ok_or(NO_AGENT)?;
        session.agents.execute(node, request).await
    }

    async fn process_counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, String> {
        let session = self.session().ok_or(NO_AGENT)?;
        session.agents.counters(node, port).await.map(Some)
    }

    fn network(&self, node: NodeId) -> Option<NodeNetwork> {
        let project = self.project();
        let index = project.index(node)?;
        Some(NodeNetwork::new(
            project.address(index)?,
            project.ports(index)?,
        ))
    }

    fn client_addresses(&self) -> Vec<Ipv4Addr> {
        self.project().client_addresses()
    }

    fn services(&self) -> Vec<Service> {
        let left = self.left.services.iter();
        let left = left.map(|(node, name)| Service::new(name, *node, None));
        left.chain(self.project().services()).collect()
    }

    async fn act_on_service(&self, node: NodeId, action: ProcessCommand) -> Result<(), String> {
        self.control(node, action).await
    }

    async fn service_state(&self, node: NodeId) -> Result<NodeState, String> {
        let name = self.container_of(node)?;
        containers::state(&engine::connect().await?, &name).await
    }

    fn disks(&self) -> Disks {
        self.session()
            .map(|session| session.disks.clone())
            .unwrap_or_default()
    }

    async fn expect(&self, node: NodeId, fault: DiskFault) {
        let DiskFault::Order(order) = fault else {
            self.restarts.excuse(node);
            return self.restarts.forget(node).await;
        };
        if restarts::may_stop_broker(&order) {
            self.restarts.forget(node).await;
        }
        if restarts::may_prevent_start(&order) {
            self.restarts.excuse(node);
        }
        if matches!(order, DiskOrder::LosePower { .. }) {
            // A disk that has stopped at a point changes no more, and its threads cannot be frozen.
            let points = self.disks().points(node, &PointRequest::List).await;
            if points.is_ok_and(|points| points.path.is_none()) {
                // Until the kill arrives, a running broker would sync what it is about to lose.
                // This fails if it has exited already.
                let _ = self.control(node, ProcessCommand::Pause).await;
            }
        }
    }
}
