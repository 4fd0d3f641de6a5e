//! Brings up a private copy of a project with the user's Compose CLI, for disk faults and for
//! applications.
//!
//! Everything in the copy has the run's labels, so it is removed like any cluster of ours.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::{ContainerUpdateBody, RestartPolicy, RestartPolicyNameEnum};
use bollard::query_parameters::ListNetworksOptions;
use harness_base::limits::Limits;
use harness_kafka::security::Connector;
use serde_json::Value as Json;
use tokio::time::sleep;

use super::cli::{Cli, last_lines};
use super::containers::{self, Container, FILES, FOLDER, PROJECT};
use super::discovery::{self, RETRY_BACKOFF};
use super::document::{entries, remove};
use super::isolation;
use super::project::Project;
use super::rewrite::{self, Changes};
use super::storage::{self, Contents, DataDirs};
use super::variables::{self, Variables};
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::subnets::{Subnet, routes, subnet};
use crate::runtime::docker::{engine, own_container};

const ENV_FILE: &str = "com.docker.compose.project.environment_file";
/// Several JVMs that start at once need minutes on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// A container that has restarted this often will not come up.
const RESTARTS_MAX: i64 = 6;
/// Below the ephemeral ports, which a connection could take while a broker is down.
const PORTS: std::ops::Range<u16> = 20_000..32_000;

/// A project as Compose understands it.
#[derive(Clone)]
pub struct Definition {
    /// It finds the project's variables, from which a copy's secrets and configs may come too.
    cli: Cli,
    /// Only the services of inactive profiles have `profiles`.
    pub config: Json,
    pub contents: Contents,
    variables: Variables,
    /// Its copies may reach systems outside themselves.
    pub may_reach_outside: bool,
}

/// A copy of a project, whose containers may not exist yet.
pub struct ProjectCopy {
    cli: Cli,
    config: Json,
}

impl Definition {
    /// Reads the `given` files, of which there is at least one, or else those that the `running`
    /// containers of the project were created from.
    pub async fn read(given: &[PathBuf], running: &[Container]) -> Result<Self, String> {
        let label = |name| running.first().and_then(|it| it.labels.get(name));
        let paths = |name| {
            // A project that was started file by file has other files in each container.
            let (mut seen, all) = (BTreeSet::new(), running.iter());
            let all = all.take(if name == FILES { running.len() } else { 1 });
            let paths = all
                .flat_map(|it| it.label(name).split(','))
                .filter(|it| seen.insert(*it));
            Vec::from_iter(
                paths
                    .map(PathBuf::from)
                    .filter(|it| it.is_absolute() && it.exists()),
            )
        };
        let files = Some(paths(FILES)).filter(|it| !it.is_empty());
        let files = files.unwrap_or(given.to_vec());
        let folder = paths(FOLDER).pop().or(folder_of(&files[0]));
        let cli = Cli::find().await?;
        let cli = cli.with("--env-file", paths(ENV_FILE));
        let cli = cli.with("--project-directory", folder);
        let needed = Vec::from_iter(running.iter().map(|container| &container.service));
        Self::resolve(cli, &files, label(PROJECT), &needed).await
    }

    /// Reads a project that need not be running. It must have the `needed` services.
    pub async fn of_files(
        files: &[PathBuf],
        name: Option<&String>,
        needed: &[&String],
    ) -> Result<Self, String> {
        let cli = Cli::find().await?;
        let cli = cli.with("--project-directory", folder_of(&files[0]));
        Self::resolve(cli, files, name, needed).await
    }

    async fn resolve(
        cli: Cli,
        files: &[PathBuf],
        name: Option<&String>,
        needed: &[&String],
    ) -> Result<Self, String> {
        let original = cli.clone().with("--file", files);
        let original = original.with("--project-name", name);
        let active = original.config(&[]).await?;
        let is_active = |name: &String| active["services"].get(name).is_some();
        let mut config = match original.with("--profile", ["*"]).config(&[]).await {
            Ok(whole) => whole,
            // A service of an inactive profile may lack its files, and Compose does without it.
            Err(_) if needed.iter().all(|name| is_active(name)) => active.clone(),
            Err(why) => return Err(why),
        };
        for (_, service) in entries(&mut config["services"]).filter(|(name, _)| is_active(name)) {
            remove(service, "profiles");
        }
        let variables = variables::of_secrets_and_configs(&cli, &config).await?;
        variables::remember_secrets(&config, &variables);
        Ok(Self {
            cli,
            contents: Contents::of(&config),
            config,
            variables,
            may_reach_outside: false,
        })
    }

    /// Fails if a copy would lack the variable behind a secret or a config.
    pub fn check_variables(&self) -> Result<(), String> {
        variables::check(&self.config, &self.variables)
    }

    /// Fails if the project has a setting that cannot be copied.
    pub fn check(&self, original: &Project) -> Result<(), String> {
        let changes = Changes {
            running: original
                .containers
                .iter()
                .map(|it| it.service.clone())
                .collect(),
            may_reach_outside: self.may_reach_outside,
            ..Changes::default()
        };
        rewrite::copy(self.config.clone(), &changes)?;
        for broker in original
            .containers
            .iter()
            .filter(|it| original.is_broker(it))
        {
            let (name, all) = (&broker.service, original.containers.iter());
            if self.config["services"][name].is_null() {
                return Err(format!("the file has no service {name}"));
            }
            if all.filter(|it| it.service == *name).count() > 1 {
                return Err(format!(
                    "service {name} is scaled; give each broker its own service"
                ));
            }
        }
        match original.outbound.first() {
            Some((container, ip, port)) if !self.may_reach_outside => Err(refusal!(
                OutsideStorage,
                "container {container} uses {ip}:{port}, outside the project, where a copy could \
                 destroy data; if that data is expendable, add --allow-outside-access"
            )),
            _ => Ok(()),
        }
    }

    /// The message for a copy that has not come up.
    pub fn failure(&self, why: &str) -> String {
        match self.may_reach_outside {
            true => format!("the copy of the project: {why}"),
            false => format!("the copy of the project: {why}\n{}", isolation::HINT),
        }
    }

    /// Why a broker may not start on an empty disk.
    pub(crate) fn why_no_new_disk(
        &self,
        original: &Project,
        data_dirs: &DataDirs,
    ) -> Option<String> {
        data_dirs.iter().find_map(|(node, dirs)| {
            let broker = &original.containers[original.index(*node)?].service;
            dirs.iter().find_map(|dir| {
                let other = rewrite::other_writer(&self.config, broker, dir)?;
                Some(format!(
                    "service {other} also mounts {dir} of service {broker}, and would not run \
                     again to format a new disk; let the broker's own command format it"
                ))
            })
        })
    }

    /// Starts a copy for the run in the launcher's labels. Without `original`, the brokers are not
    /// known yet. With `moves_ports`, the copy advertises other ports than the original.
    pub async fn up(
        &self,
        launcher: &Launcher,
        original: Option<&Project>,
        moves_ports: bool,
        mut changes: Changes,
    ) -> Result<(), String> {
        let mut wanted = rewrite::published_ports(&self.config);
        if let Some(original) = original {
            let services = original.containers.iter().map(|it| it.service.clone());
            changes.running = services.collect();
            for member in &original.members {
                let own = original
                    .containers
                    .iter()
                    .find(|it| it.name == member.container);
                changes
                    .advertised
                    .extend(own.map(|it| it.service.clone()).zip(member.port()));
            }
            wanted.retain(|port| changes.advertised.values().any(|it| it == port));
        }
        let mut reserved = Vec::new();
        for port in wanted {
            let own = (!moves_ports).then_some(port).into_iter();
            let mut candidates = own.chain((0..100).map(|_| rand::random_range(PORTS)));
            let bind = |it| Some((it, TcpListener::bind((Ipv4Addr::LOCALHOST, it)).ok()?));
            let (free, listener) = candidates.find_map(bind).ok_or("no port is free")?;
            changes.ports.insert(port, free);
            reserved.push(listener);
        }
        let copy = self.copy(launcher, changes).await?;
        drop(reserved);
        let started = copy.run(&["up", "--detach"]).await;
        if started.is_err() {
            check_alive(launcher, |_| true).await?;
        }
        started
    }

    /// Makes a copy for the run in the launcher's labels, with these further `changes`.
    pub async fn copy(
        &self,
        launcher: &Launcher,
        mut changes: Changes,
    ) -> Result<ProjectCopy, String> {
        let run_id = launcher.labels.get(engine::RUN).map_or("", String::as_str);
        changes.name = format!("harness-{run_id}");
        changes.may_reach_outside = self.may_reach_outside;
        changes.labels = launcher.labels.clone();
        changes.taken = subnets(&launcher.docker).await?;
        storage::fill(launcher, &self.config, &self.contents, &mut changes).await?;
        let mut config = rewrite::copy(self.config.clone(), &changes)?;
        rewrite::translate_paths(&mut config, own_container::path_for_engine)?;
        // Through standard input, because the environment in it may hold secrets.
        let cli = self.cli.clone().with("--file", ["-"]);
        let cli = cli.with("--project-name", [changes.name]);
        Ok(ProjectCopy { cli, config })
    }
}

impl ProjectCopy {
    /// The same copy, whose services lack this key.
    pub fn without(&self, key: &str) -> Self {
        let mut config = self.config.clone();
        for (_, service) in entries(&mut config["services"]) {
            remove(service, key);
        }
        let cli = self.cli.clone();
        Self { cli, config }
    }

    /// Runs a command of Compose on it.
    pub async fn run(&self, words: &[&str]) -> Result<(), String> {
        let document = self.config.to_string();
        self.cli.run(words, document.as_bytes()).await.map(drop)
    }
}

fn folder_of(file: &Path) -> Option<PathBuf> {
    Some(std::path::absolute(file).ok()?.parent()?.to_owned())
}

async fn subnets(docker: &Docker) -> Result<Vec<Subnet>, String> {
    let networks = docker.list_networks(None::<ListNetworksOptions>).await;
    let networks = networks.map_err(|error| engine::message(&error))?;
    let ranges = networks.into_iter().filter_map(|it| it.ipam?.config);
    let subnets = ranges.flatten().filter_map(|it| it.subnet);
    let table = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let subnets = subnets.filter_map(|it| subnet(&it));
    Ok(subnets.chain(routes(&table)).collect())
}

/// The copy's containers, without agents. With `all`, stopped ones too.
pub async fn list(launcher: &Launcher, all: bool) -> Result<Vec<Container>, String> {
    let run = launcher.labels.get(engine::RUN).map_or("", String::as_str);
    // The containers of hooks lack the run's labels.
    let label = format!("{PROJECT}=harness-{run}");
    containers::list(&launcher.docker, &[&label], all).await
}

/// Fails with the end of its log if a watched container of the copy has failed for good.
pub async fn check_alive(
    launcher: &Launcher,
    is_watched: impl Fn(&Container) -> bool,
) -> Result<(), String> {
    let mut watched = list(launcher, true).await?;
    watched.retain(is_watched);
    for container in watched {
        let found = containers::inspect(&launcher.docker, &container.name).await?;
        let state = found.state.unwrap_or_default();
        let code = state.exit_code.unwrap_or(0);
        let gave_up = state.running != Some(true) || found.restart_count >= Some(RESTARTS_MAX);
        if gave_up && code != 0 {
            let log = containers::log(&launcher.docker, &container.name, "50").await;
            let log = [
                log.unwrap_or_default(),
                state.error.unwrap_or_default().into(),
            ]
            .concat();
            return Err(format!(
                "service {} exited with code {code}; its log ends:\n  {}",
                container.service,
                last_lines(&log)
            ));
        }
    }
    Ok(())
}

/// Waits until a response from the copy lists this many brokers, and returns its containers.
pub async fn started(
    launcher: &Launcher,
    brokers: usize,
    connector: Option<&Connector>,
    limits: &Limits,
) -> Result<Vec<Container>, String> {
    let began = Instant::now();
    let deadline = began + START_TIMEOUT.max(limits.start().time());
    loop {
        check_alive(launcher, |_| true).await?;
        let running = list(launcher, false).await?;
        for container in &running {
            let named = discovery::named_by(container, connector, limits, began).await;
            // After the deadline, discovery says what is missing.
            if named.is_some_and(|it| it.len() >= brokers) || Instant::now() >= deadline {
                return Ok(running);
            }
        }
        if running.is_empty() {
            return Err("all its containers have exited".to_owned());
        }
        sleep(RETRY_BACKOFF).await;
    }
}

/// Leaves a broker down when it exits on a disk error, so that the exit can be observed.
pub async fn never_restart(docker: &Docker, container: &str) -> Result<(), String> {
    let body = ContainerUpdateBody {
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        ..ContainerUpdateBody::default()
    };
    let updated = docker.update_container(container, body).await;
    updated.map_err(|error| format!("container {container}: {}", engine::message(&error)))
}
