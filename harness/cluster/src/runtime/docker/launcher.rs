//! Containers of the agent: beside a running container, or in place of a stopped one.
//!
//! The harness stays attached to their standard input. When it dies, the agent removes its rules
//! and exits, and the engine removes its container.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bollard::Docker;
use bollard::container::AttachContainerResults;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, EndpointSettings, HostConfig, HostConfigLogConfig, NetworkConnectRequest,
    NetworkingConfig,
};
use bollard::query_parameters::{AttachContainerOptionsBuilder, CreateContainerOptionsBuilder};
use futures_util::StreamExt as _;
use nemesis_core::agent::counters::{Listeners, ProcessCounters};
use nemesis_core::agent::sidecar::{READY, Survey, WrittenFile};
use nemesis_core::agent::{AgentCommand, AgentReply};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::network::SIDECAR_SUFFIX;
use super::{agent, engine, heal, image};
use crate::artifacts::{Artifacts, Executable};

const START_TIMEOUT: Duration = Duration::from_secs(20);

/// The image of the agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentImage {
    pub name: String,
    /// The command that runs the agent in it.
    words: Vec<String>,
}

impl AgentImage {
    /// An image that has been built with this `agent`.
    pub fn new(name: String, agent: &Executable) -> Self {
        let words = agent.words(image::PROGRAM);
        Self { name, words }
    }

    /// A command that exits at once.
    pub fn brief_command(&self) -> Vec<String> {
        [&self.words[..], &["--version".to_owned()]].concat()
    }

    /// Builds the image if it does not exist.
    pub async fn of(docker: &Docker, harness: &Executable) -> Result<Self, String> {
        let artifacts = Artifacts::of_agent_alone(harness);
        let images = image::of_agent(docker, &artifacts).await;
        let name = images.map_err(|error| error.to_string())?.agent;
        Ok(Self::new(name, &artifacts.agent))
    }
}

/// The network of an agent's container.
pub enum Network<'a> {
    /// The namespace of this running container.
    Of(&'a str),
    /// The same, and it may also look at that container's processes.
    WithProcessesOf(&'a str),
    /// Its own namespace, on these networks.
    Own(&'a BTreeMap<String, EndpointSettings>),
}

/// Starts agents.
#[derive(Clone)]
pub struct Launcher {
    pub docker: Docker,
    pub image: AgentImage,
    pub labels: HashMap<String, String>,
}

/// A running agent. It exits when this is dropped.
pub struct Sidecar {
    pub name: String,
    attached: Mutex<AttachContainerResults>,
}

impl Sidecar {
    /// Its standard input and output. It exits when they are dropped.
    pub fn into_streams(self) -> AttachContainerResults {
        self.attached.into_inner()
    }
}

impl Launcher {
    /// Lists a container's sockets. With `kafka`, each listener is sent ApiVersions.
    pub async fn survey(&self, container: &str, kafka: bool) -> Result<Survey, String> {
        let command = if kafka { "survey-kafka" } else { "survey" };
        let network = Network::Of(container);
        self.ask(vec![command.to_owned()], network).await
    }

    /// Lists the files that the processes of a container have open for writing, or on a tmpfs.
    pub async fn written_files(&self, container: &str) -> Result<Vec<WrittenFile>, String> {
        let network = Network::WithProcessesOf(container);
        self.ask(vec!["written-files".to_owned()], network).await
    }

    /// Reads the counters of the processes that listen on a port in a running container. No agent
    /// that stays can see them, because it would end with that container.
    pub async fn counters(&self, container: &str, port: u16) -> Result<ProcessCounters, String> {
        let request = AgentCommand::ProcessCounters(Listeners::new(port));
        let network = Network::WithProcessesOf(container);
        let reply: AgentReply = self.ask(request.arguments(), network).await?;
        reply.report()
    }

    /// Runs an agent that prints one line of JSON, and exits.
    async fn ask<T: DeserializeOwned>(
        &self,
        command: Vec<String>,
        network: Network<'_>,
    ) -> Result<T, String> {
        let (sidecar, line) = self.run(command, network).await?;
        self.remove(sidecar).await?;
        serde_json::from_str(&line).map_err(|_| format!("the agent printed {line:?}"))
    }

    /// Starts an agent that accepts commands. It removes any rules that an earlier one left.
    pub async fn attach(&self, network: Network<'_>) -> Result<Sidecar, String> {
        self.serve("sidecar", network).await
    }

    /// Starts an agent with a command that goes on after it has printed [`READY`].
    pub async fn serve(&self, command: &str, network: Network<'_>) -> Result<Sidecar, String> {
        let (sidecar, line) = self.run(vec![command.to_owned()], network).await?;
        if line != READY {
            self.remove(sidecar).await?;
            return Err(format!("the agent printed {line:?}"));
        }
        Ok(sidecar)
    }

    /// Removes an agent's container at once, and leaves its rules.
    pub async fn remove(&self, sidecar: Sidecar) -> Result<(), String> {
        let removed = heal::remove_container(&self.docker, &sidecar.name).await;
        removed.map_err(|error| format!("removing {}: {}", sidecar.name, engine::message(&error)))
    }

    /// Starts an agent, and waits for the first line that it prints.
    async fn run(
        &self,
        command: Vec<String>,
        network: Network<'_>,
    ) -> Result<(Sidecar, String), String> {
        let name = format!("harness-{}{SIDECAR_SUFFIX}", uuid::Uuid::new_v4().simple());
        let why = match timeout(START_TIMEOUT, self.start(&name, command, network)).await {
            Ok(Ok((attached, line))) => {
                let attached = Mutex::new(attached);
                return Ok((Sidecar { name, attached }, line));
            }
            Ok(Err(error)) => engine::message(&error),
            Err(_) => format!("no response within {} s", START_TIMEOUT.as_secs()),
        };
        // It may not have been created.
        let _ = heal::remove_container(&self.docker, &name).await;
        Err(format!("starting the agent's container: {why}"))
    }

    async fn start(
        &self,
        name: &str,
        command: Vec<String>,
        network: Network<'_>,
    ) -> Result<(AttachContainerResults, String), Error> {
        let docker = &self.docker;
        let joining = |container: &str| Some(format!("container:{container}"));
        let (pid_mode, capabilities) = match network {
            // Its processes may belong to any user.
            Network::WithProcessesOf(container) => {
                (joining(container), vec!["SYS_PTRACE", "DAC_OVERRIDE"])
            }
            Network::Of(_) | Network::Own(_) => (None, vec!["NET_ADMIN"]),
        };
        let (mode, mut endpoints) = match network {
            Network::Of(container) | Network::WithProcessesOf(container) => {
                (joining(container), Vec::new())
            }
            Network::Own(all) => (all.keys().last().cloned(), Vec::from_iter(all.clone())),
        };
        let body = ContainerCreateBody {
            image: Some(self.image.name.clone()),
            entrypoint: Some(self.image.words.clone()),
            cmd: Some(command),
            user: Some("0:0".to_owned()),
            labels: Some(self.labels.clone()),
            open_stdin: Some(true),
            stdin_once: Some(true),
            host_config: Some(HostConfig {
                network_mode: mode,
                pid_mode,
                auto_remove: Some(true),
                // The output of a gateway is all that the brokers' clients send.
                log_config: Some(HostConfigLogConfig {
                    typ: Some("none".to_owned()),
                    config: None,
                }),
                cap_drop: Some(vec!["ALL".to_owned()]),
                cap_add: Some(capabilities.into_iter().map(str::to_owned).collect()),
                ..HostConfig::default()
            }),
            // Older engines accept only one network here.
            networking_config: endpoints.pop().map(|last| NetworkingConfig {
                endpoints_config: Some(HashMap::from([last])),
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::default().name(name).build();
        docker.create_container(Some(options), body).await?;
        for (network, endpoint) in endpoints {
            let request = NetworkConnectRequest {
                container: name.to_owned(),
                endpoint_config: Some(endpoint),
            };
            docker.connect_network(&network, request).await?;
        }
        let options = AttachContainerOptionsBuilder::default().stream(true);
        let options = options.stdin(true).stdout(true).stderr(true).build();
        let mut attached = docker.attach_container(name, Some(options)).await?;
        docker.start_container(name, None).await?;
        let mut line = String::new();
        while !line.ends_with('\n')
            && let Some(piece) = attached.output.next().await
        {
            line.push_str(&piece?.to_string());
        }
        Ok((attached, line.trim().to_owned()))
    }

    /// Runs a command in the agent's container of this name.
    pub async fn execute(&self, name: &str, request: &AgentCommand) -> Result<AgentReply, String> {
        agent::execute(&self.docker, name, &self.image.words, request).await
    }
}
