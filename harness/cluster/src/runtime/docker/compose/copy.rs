//! Brings up a private copy of a project with the user's Compose CLI, for disk faults and for
//! applications.
//!
//! Everything in the copy has the run's labels, so it is removed like any cluster of ours.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::{ContainerUpdateBody, RestartPolicy, RestartPolicyNameEnum};
use bollard::query_parameters::ListNetworksOptions;
use harness_base::interrupt::{self, ChildKind};
use harness_base::limits::Limits;
use harness_base::secrets;
use harness_base::source;
use harness_kafka::security::Connector;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value as Json;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::containers::{self, Container, FILES, FOLDER, PROJECT, SERVICE};
use super::discovery::{self, RETRY_BACKOFF};
use super::isolation;
use super::project::Project;
use super::rewrite::{self, Changes};
use super::selection;
use super::storage::{self, DataDirs};
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::subnets::{Subnet, routes, subnet};
use crate::runtime::docker::{endpoint, engine, own_container};

const PROGRAMS: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];
const ENV_FILE: &str = "com.docker.compose.project.environment_file";
/// For one command of the CLI, which may pull images and wait for health checks.
const CLI_TIMEOUT: Duration = Duration::from_secs(600);
/// Several JVMs that start at once need minutes on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(180);
/// A container that has restarted this often will not come up.
const RESTARTS_MAX: i64 = 6;
/// Below the ephemeral ports, which a connection could take while a broker is down.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
const LAST_LINES: usize = 8;

/// A project as Compose understands it.
#[derive(Clone)]
pub struct Definition {
    program: &'static [&'static str],
    pub config: Json,
    /// Its copies may reach systems outside themselves.
    pub may_reach_outside: bool,
}

/// A copy of a project, whose containers may not exist yet.
pub struct ProjectCopy {
    program: &'static [&'static str],
    name: String,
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
        let options = [
            ("--file", files.unwrap_or(given.to_vec())),
            ("--env-file", paths(ENV_FILE)),
            ("--project-directory", paths(FOLDER)),
            (
                "--project-name",
                Vec::from_iter(label(PROJECT).map(PathBuf::from)),
            ),
        ];
        let mut arguments: Vec<OsString> = Vec::new();
        for (option, values) in options {
            arguments.extend(values.into_iter().flat_map(|it| [option.into(), it.into()]));
        }
        arguments.extend(["--profile=*", "config", "--format=json"].map(OsString::from));
        for program in PROGRAMS {
            if run(program, &["version".into()], &[]).await.is_ok() {
                let config = serde_json::from_slice(&run(program, &arguments, &[]).await?);
                let mut config = config.map_err(|error| format!("`compose config`: {error}"))?;
                remember_secrets(&config);
                let profiles = selection::variable("COMPOSE_PROFILES", &given[0])?;
                rewrite::activate(&mut config, &profiles.unwrap_or_default());
                return Ok(Self {
                    program,
                    config,
                    may_reach_outside: false,
                });
            }
        }
        Err("neither `docker compose` nor `docker-compose` is installed".to_owned())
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
        copy.up(launcher, &["--detach"]).await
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
        let binds = rewrite::writable_binds(&self.config);
        changes.volumes = storage::replace_binds(launcher, &changes.name, binds).await?;
        let mut config = rewrite::copy(self.config.clone(), &changes)?;
        rewrite::translate_paths(&mut config, own_container::path_for_engine)?;
        Ok(ProjectCopy {
            program: self.program,
            name: changes.name,
            config,
        })
    }
}

impl ProjectCopy {
    /// Runs `compose up` with these arguments.
    pub async fn up(&self, launcher: &Launcher, more: &[&str]) -> Result<(), String> {
        // Through standard input, because the environment in it may hold secrets.
        let name = format!("--project-name={}", self.name);
        let arguments = [&[name.as_str(), "--file=-", "up"], more].concat();
        let arguments = Vec::from_iter(arguments.into_iter().map(OsString::from));
        if let Err(why) = run(self.program, &arguments, self.config.to_string().as_bytes()).await {
            check_alive(launcher, |_| true).await?;
            return Err(why);
        }
        Ok(())
    }
}

/// Registers a project's secrets: those in its settings, and the files of its `secrets`.
fn remember_secrets(config: &serde_json::Value) {
    secrets::remember_document(config);
    let declared = config["secrets"].as_object().into_iter().flatten();
    for (_, secret) in declared {
        let of_file = secret["file"]
            .as_str()
            .map(|path| source::read(path.as_ref()).ok());
        let of_variable = || std::env::var(secret["environment"].as_str()?).ok();
        if let Some(text) = of_file.unwrap_or_else(of_variable) {
            secrets::remember(text.trim());
        }
    }
}

/// The process group of the CLI. Compose is a child of `docker`, and would outlive it.
struct KilledOnDrop(Option<u32>);

impl KilledOnDrop {
    fn disarm(&mut self) {
        self.0 = None;
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It may have just exited.
            let _ = killpg(Pid::from_raw(leader.cast_signed()), Signal::SIGKILL);
        }
    }
}

/// Runs the CLI against our engine, and returns its output.
async fn run(program: &[&str], arguments: &[OsString], input: &[u8]) -> Result<Vec<u8>, String> {
    let failed = |why: String| format!("`{}` failed: {why}", program.join(" "));
    let mut command = Command::new(program[0]);
    command.args(&program[1..]).args(arguments);
    command.env("DOCKER_HOST", endpoint::find()?);
    command.env_remove("DOCKER_CONTEXT");
    // Ctrl-C must reach only the harness, which then removes the copy.
    command.process_group(0);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped());
    let kind = ChildKind::Command(format!("`{}`", program.join(" ")));
    let started = interrupt::spawn(kind, || command.spawn(), Child::id);
    let (mut child, registered) = started.map_err(|error| failed(error.to_string()))?;
    let mut group = KilledOnDrop(child.id());
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // A CLI that does not read it says why.
            let _ = stdin.write_all(input).await;
        }
        let output = child.wait_with_output().await;
        group.disarm();
        output
    };
    let output = timeout(CLI_TIMEOUT, finished).await;
    registered.has_exited();
    let output = output.unwrap_or_else(|elapsed| Err(elapsed.into()));
    match output.map_err(|error| failed(error.to_string()))? {
        output if output.status.success() => Ok(output.stdout),
        output => Err(failed(last_lines(&output.stderr))),
    }
}

fn last_lines(output: &[u8]) -> String {
    let text = secrets::hidden(&String::from_utf8_lossy(output));
    let lines = Vec::from_iter(text.lines().filter(|line| !line.trim().is_empty()));
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n  ")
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
    let label = format!("{}={run}", engine::RUN);
    containers::list(&launcher.docker, &[&label, SERVICE], all).await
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
