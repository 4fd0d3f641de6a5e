//! A user's application in containers, which an application file describes with `[container]`.
//!
//! It is a container of an image, or a service in a private copy of a Compose [`project`], beside
//! the other [`services`]. A [`gateway`](super::gateway) stands for the cluster there.
//! Everything has the labels of a run, so it is removed like any cluster of ours.

mod controls;
mod image;
mod project;
mod services;
mod started;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use async_trait::async_trait;
use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::Network;
use bollard::query_parameters::ListNetworksOptionsBuilder;
use futures_util::StreamExt as _;
use harness_base::containers::{
    Container, Deployment, Description, Executed, InstanceSettings, Source,
};
use harness_base::interrupt::{self, Leftover, Reminder};
use harness_base::limits::Limits;
use harness_base::program::Log;
use harness_base::threads::{block_on_thread, lock};
use nemesis_core::Cluster;
use nemesis_core::cluster::ProcessCommand;

use self::controls::Controls;
use self::project::Project;
use self::services::Services;
use self::started::Started;
use super::compose::{containers, copy, isolation, session};
use super::containers::check_image;
use super::gateway::Gateway;
use super::launcher::{AgentImage, Launcher};
use super::subnets::subnet;
use super::{engine, heal, logs};
use crate::artifacts::Executable;

/// In the run's folder, the logs of the services.
const LOGS: &str = "services";
const COMPOSE_NETWORK_LABEL: &str = "com.docker.compose.network";
const LOG_LINES: &str = "20000";

/// What a run starts for a description.
#[derive(Clone)]
enum Recipe {
    Image(String),
    Project(Arc<Project>),
}

impl Recipe {
    /// A project is read once, so that all runs of a hunt test the same one.
    fn of(description: &Description) -> Result<Self, String> {
        type Known = Vec<(Description, Result<Recipe, String>)>;
        static KNOWN: Mutex<Known> = Mutex::new(Vec::new());
        let mut known = lock(&KNOWN);
        if let Some((_, recipe)) = known.iter().find(|(other, _)| other == description) {
            return recipe.clone();
        }
        let recipe = block_on_thread(|| Self::read(description));
        let recipe = recipe.unwrap_or_else(|error| Err(error.to_string()));
        known.push((description.clone(), recipe.clone()));
        recipe
    }

    async fn read(description: &Description) -> Result<Self, String> {
        engine::connect().await?;
        match &description.source {
            Source::Image(image) => check_image(image)
                .await
                .map(|_id| Self::Image(image.clone())),
            Source::Service(service) => Ok(Self::Project(Arc::new(Project::read(service).await?))),
        }
    }
}

/// Checks that the application can be started, and returns the services that faults can hit.
pub fn examine(description: &Description) -> Result<Vec<String>, String> {
    match Recipe::of(description) {
        Ok(Recipe::Image(_)) => Ok(Vec::new()),
        Ok(Recipe::Project(project)) => Ok(project.lasting_services()),
        Err(why) => Err(format!("the application's container cannot start: {why}")),
    }
}

/// What a copy will do with the application's project, for the user to check.
pub fn announcement(description: &Description) -> Option<String> {
    let Ok(Recipe::Project(project)) = Recipe::of(description) else {
        return None;
    };
    Some(format!(
        "the copy of the application's Compose project\n  {}\n`starts`, `replaces`, `omits`, \
         `empties` and `keeps` in [container] correct this (docs/application-files.md#containers)",
        project.account().join("\n  ")
    ))
}

/// The run to which an application belongs.
pub struct Owner<'a> {
    /// It differs from the id of the run's cluster.
    pub id: &'a str,
    /// The file whose lock shows that the run is alive.
    pub journal: &'a Path,
    pub folder: &'a Path,
    /// `bootstrap.servers`, as the harness reaches the cluster.
    pub bootstrap: &'a str,
    pub limits: &'a Limits,
    /// The containers may reach systems outside their own networks.
    pub may_reach_outside: bool,
}

/// The containers of one run. Dropping it does not remove them: call [`Deployed::remove`].
pub struct Deployed {
    id: String,
    recipe: Recipe,
    command: Option<Vec<String>>,
    launcher: Launcher,
    gateway: Gateway,
    log_folder: PathBuf,
    limits: Limits,
    may_reach_outside: bool,
    /// The name of each instance's container.
    instances: OnceLock<Vec<String>>,
    controls: OnceLock<Arc<Controls>>,
    services: OnceLock<Arc<Services>>,
    /// The services that were running when the application had shown that it works.
    survivors: OnceLock<BTreeSet<String>>,
    /// No request to the engine is under way that would create something.
    is_prepared: AtomicBool,
    _reminder: Reminder,
}

impl Deployed {
    /// Creates no container yet.
    pub async fn new(description: &Description, owner: &Owner<'_>) -> Result<Self, String> {
        let recipe = Recipe::of(description)?;
        let docker = engine::connect().await?;
        let harness = Executable::this().map_err(|error| error.to_string())?;
        let launcher = Launcher {
            image: AgentImage::of(&docker, &harness).await?,
            docker,
            labels: engine::labels(owner.id, owner.journal),
        };
        let disguise = match &recipe {
            Recipe::Image(_) => Default::default(),
            Recipe::Project(project) => project.disguise.clone(),
        };
        let gateway = Gateway::new(owner.bootstrap, disguise).await;
        let leftover = format!("the application's containers, named harness-{}", owner.id);
        Ok(Self {
            id: owner.id.to_owned(),
            recipe,
            command: description.command.clone(),
            launcher,
            gateway: gateway.map_err(|error| format!("opening a Kafka proxy: {error}"))?,
            log_folder: owner.folder.join(LOGS),
            limits: owner.limits.clone(),
            may_reach_outside: owner.may_reach_outside,
            instances: OnceLock::new(),
            controls: OnceLock::new(),
            services: OnceLock::new(),
            survivors: OnceLock::new(),
            is_prepared: AtomicBool::new(false),
            _reminder: interrupt::remind_of(Leftover::InEngine(leftover)),
        })
    }

    fn instances(&self) -> &[String] {
        self.instances.get().map_or(&[], Vec::as_slice)
    }

    fn is_service(&self, container: &containers::Container) -> bool {
        !self.instances().contains(&container.name) && container.service != project::STARTER
    }

    /// As under Compose, a job may fail if the application works without it.
    fn is_watched(&self, container: &containers::Container) -> bool {
        let service = &container.service;
        let is_job = matches!(&self.recipe, Recipe::Project(project) if project.is_job(service));
        let has_lasted = self
            .survivors
            .get()
            .is_some_and(|all| all.contains(service));
        self.is_service(container) && (!is_job || has_lasted)
    }

    fn controls(&self) -> Result<&Arc<Controls>, String> {
        let missing = || "the application's containers have not been created".to_owned();
        self.controls.get().ok_or_else(missing)
    }

    /// Creates all containers, and notes those of the instances.
    async fn create(&self, instances: &[InstanceSettings]) -> Result<Controls, String> {
        let launcher = &self.launcher;
        let docker = launcher.docker.clone();
        let command = self.command.as_deref();
        let outside = self.may_reach_outside;
        match &self.recipe {
            Recipe::Image(name) => {
                let created = image::create(launcher, &self.id, name, command, instances, outside);
                let names = created.await?;
                self.instances.get_or_init(|| names);
                Ok(Controls::of_image(docker))
            }
            Recipe::Project(project) => {
                let copy = project
                    .create(launcher, command, instances, outside)
                    .await?;
                let created = copy::list(launcher, true).await?;
                let mut names = Vec::new();
                for service in (1..=instances.len()).map(|number| project.instance(number)) {
                    let found = created.iter().find(|it| it.service == service);
                    let missing = format!("Compose has created no container for service {service}");
                    names.push(found.ok_or(missing)?.name.clone());
                }
                self.instances.get_or_init(|| names);
                Ok(Controls::of_project(
                    docker,
                    project,
                    instances.len(),
                    copy,
                    created,
                ))
            }
        }
    }

    /// The run's networks in the engine, each with the gateway's address if that must be fixed.
    async fn networks(&self) -> Result<BTreeMap<String, Option<Ipv4Addr>>, String> {
        let filters: HashMap<_, _> = engine::filter(Some(&self.id));
        let options = ListNetworksOptionsBuilder::default().filters(&filters);
        let listed = self.launcher.docker.list_networks(Some(options.build()));
        let networks = listed.await.map_err(|error| engine::message(&error))?;
        let fixed_address = |network: &Network| {
            let Recipe::Project(project) = &self.recipe else {
                return None;
            };
            let name = network.labels.as_ref()?.get(COMPOSE_NETWORK_LABEL)?;
            let ranges = network.ipam.as_ref()?.config.iter().flatten();
            let mut subnets = ranges.filter_map(|range| subnet(range.subnet.as_ref()?));
            project.gateway_address(name, subnets.next()?)
        };
        let named = |network: &Network| Some((network.name.clone()?, fixed_address(network)));
        Ok(networks.iter().filter_map(named).collect())
    }

    /// Stores the services' logs, and removes all containers, networks and volumes.
    pub async fn remove(&self) -> Result<(), String> {
        if !self.is_prepared.load(Ordering::Acquire) && interrupt::is_interrupted() {
            tokio::time::sleep(session::SETTLE).await;
        }
        if let Some(services) = self.services.get() {
            // Whatever is left of the agents is removed below.
            let _ = services.agents.close().await;
        }
        if let Err(why) = self.store_logs().await {
            warning!(
                IllustrationMissing,
                "the logs of the application's services were not stored: {why}"
            );
        }
        let removed = heal::remove_run(&self.launcher.docker, &self.id).await;
        removed.map(drop).map_err(|error| error.to_string())
    }

    async fn store_logs(&self) -> Result<(), String> {
        let mut all = copy::list(&self.launcher, true).await?;
        all.retain(|container| self.is_service(container));
        for container in all {
            let log = containers::log(&self.launcher.docker, &container.name, LOG_LINES).await?;
            let file = self.log_folder.join(format!("{}.log", container.service));
            let written =
                std::fs::create_dir_all(&self.log_folder).and_then(|()| std::fs::write(&file, log));
            written.map_err(|error| format!("{}: {error}", file.display()))?;
        }
        Ok(())
    }

    async fn execute_in(
        &self,
        container: &str,
        script: &str,
        bytes_max: usize,
    ) -> Result<Executed, bollard::errors::Error> {
        let docker = &self.launcher.docker;
        let options = CreateExecOptions {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            cmd: Some(vec!["sh", "-c", script]),
            ..CreateExecOptions::default()
        };
        let id = docker.create_exec(container, options).await?.id;
        let mut executed = Executed::default();
        if let StartExecResults::Attached { mut output, .. } = docker.start_exec(&id, None).await? {
            while let Some(piece) = output.next().await {
                match piece? {
                    LogOutput::StdErr { message } => executed.errors.extend(message),
                    piece => executed.output.extend(piece.as_ref()),
                }
                if executed.output.len().max(executed.errors.len()) >= bytes_max {
                    executed.output.truncate(bytes_max);
                    return Ok(executed);
                }
            }
        }
        // The engine may learn of the exit a moment after the output has ended.
        loop {
            let state = docker.inspect_exec(&id).await?;
            if state.running != Some(true) {
                executed.code = state.exit_code.and_then(|code| code.try_into().ok());
                return Ok(executed);
            }
            tokio::time::sleep(super::POLL).await;
        }
    }
}

#[async_trait]
impl Deployment for Deployed {
    fn bootstrap(&self) -> &str {
        &self.gateway.bootstrap
    }

    fn restarts_after(&self, exit_code: Option<i32>, restarts: u32) -> bool {
        match &self.recipe {
            Recipe::Image(_) => false,
            Recipe::Project(project) => project.restart_policy.applies_to(exit_code, restarts),
        }
    }

    async fn prepare(&self, instances: &[InstanceSettings]) -> Result<(), String> {
        if !self.may_reach_outside {
            notice!("{}", isolation::HINT);
        }
        let controls = self.create(instances).await?;
        let controls = self.controls.get_or_init(|| Arc::new(controls));
        // A service may need Kafka to become healthy.
        let networks = self.networks().await?;
        self.gateway.start(&self.launcher, &networks).await?;
        controls.start_services().await?;
        self.is_prepared.store(true, Ordering::Release);
        Ok(())
    }

    async fn start(&self, instance: usize, log: &Log) -> Result<Arc<dyn Container>, String> {
        let docker = &self.launcher.docker;
        let name = self.instances().get(instance);
        let name = name.ok_or("its container has not been created")?;
        let controls = self.controls()?;
        let output = logs::follow_into(docker, name, log.clone()).await?;
        match self.services.get() {
            Some(services) => services.start_container(name).await?,
            None => controls.act(name, ProcessCommand::Start).await?,
        }
        let started = Started::watch(controls.clone(), name.clone(), output);
        Ok(Arc::new(started))
    }

    async fn account(&self) -> String {
        let mut clauses = match &self.recipe {
            Recipe::Image(name) => vec![format!("runs the image {name}")],
            Recipe::Project(project) => project.account(),
        };
        if !self.may_reach_outside {
            clauses.push("reaches no outside system without --allow-outside-access".to_owned());
        }
        let account = format!("The copy {}", clauses.join("; "));
        let is_unwatched = |it: &containers::Container| {
            let is_hook = !it.labels.contains_key(engine::RUN);
            is_hook || self.is_service(it) && !self.is_watched(it)
        };
        match copy::check_alive(&self.launcher, is_unwatched).await {
            Ok(()) => account,
            Err(failure) => format!("{account}. There, {failure}"),
        }
    }

    async fn execute(
        &self,
        service: &str,
        script: &str,
        bytes_max: usize,
    ) -> Result<Executed, String> {
        let running = copy::list(&self.launcher, false).await?;
        let container = running
            .iter()
            .find(|container| container.service == service);
        let container = container.ok_or(format!("service {service} is not running"))?;
        let executed = self.execute_in(&container.name, script, bytes_max).await;
        executed.map_err(|error| engine::message(&error))
    }

    async fn check_services(&self) -> Result<(), String> {
        if self.gateway.has_failed() {
            let why = "the container through which the application reaches the cluster has exited";
            return Err(why.to_owned());
        }
        let checked = copy::check_alive(&self.launcher, |it| self.is_watched(it)).await;
        checked.map_err(|why| {
            format!("{why}\nIf the application does not need that service, name it in `omits` of [container]")
        })
    }

    async fn find_services(&self) -> Result<Option<Arc<dyn Cluster>>, String> {
        let running = copy::list(&self.launcher, false).await?;
        let names = running.iter().map(|container| container.service.clone());
        self.survivors.get_or_init(|| names.collect());
        if !running.iter().any(|container| self.is_service(container)) {
            return Ok(None);
        }
        let is_service = |container: &containers::Container| self.is_service(container);
        let controls = self.controls()?.clone();
        let found =
            Services::of(&self.launcher, controls, &running, is_service, &self.limits).await?;
        Ok(Some(self.services.get_or_init(|| Arc::new(found)).clone()))
    }
}
