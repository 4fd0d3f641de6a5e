//! An application in containers: what its file says of them, and what a workload needs of the code
//! that controls them.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use nemesis_core::cluster::ProcessCommand;
use nemesis_core::{Cluster, NodeState};

use crate::program::Log;

/// The table `[container]` of an application file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub source: Source,
    /// Replaces the image's command.
    pub command: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Image(String),
    Service(Box<ComposeService>),
}

/// A service of a Compose project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComposeService {
    /// That of the application file.
    pub folder: PathBuf,
    /// There is at least one.
    pub files: Vec<PathBuf>,
    pub name: String,
    /// The services whose place the cluster takes. By default, they are the project's brokers.
    pub replaces: Option<Vec<String>>,
    /// Services that start although their profile is inactive, or they look like brokers.
    pub starts: Vec<String>,
    pub omits: Vec<String>,
    /// The volumes and folders that begin with the original's content.
    pub keeps: Vec<String>,
    pub empties: Vec<String>,
    /// The services that keep what they have acknowledged through a kill.
    pub durable: Vec<String>,
    /// The services in which `list` commands run.
    pub listed_in: Vec<String>,
}

impl ComposeService {
    /// The services that must start, whatever their profiles are.
    pub fn needed(&self) -> Vec<&String> {
        let named = [&self.durable, &self.listed_in, &self.starts];
        named.into_iter().flatten().chain([&self.name]).collect()
    }
}

impl Description {
    pub fn is_durable(&self, service: &str) -> bool {
        match &self.source {
            Source::Image(_) => false,
            Source::Service(own) => own.durable.iter().any(|name| name == service),
        }
    }
}

/// What one instance gets beside its own configuration.
#[derive(Clone, Debug)]
pub struct InstanceSettings {
    pub variables: Vec<(String, String)>,
    /// A folder of the harness that it must see at the same path.
    pub shared_folder: Option<PathBuf>,
}

/// A command that has run in a container.
#[derive(Debug, Default)]
pub struct Executed {
    pub code: Option<i32>,
    pub output: Vec<u8>,
    pub errors: Vec<u8>,
}

/// The containers of one run's application, and of the services on which it depends.
#[async_trait]
pub trait Deployment: Send + Sync {
    /// `bootstrap.servers`, as the containers reach the cluster.
    fn bootstrap(&self) -> &str;

    /// Whether the application's restart policy starts it again after this exit, if it has made
    /// so many `restarts` of that container already.
    fn restarts_after(&self, exit_code: Option<i32>, restarts: u32) -> bool;

    /// Starts the services, and creates a container for each instance.
    async fn prepare(&self, instances: &[InstanceSettings]) -> Result<(), String>;

    /// Starts the container of the instance at this position.
    async fn start(&self, instance: usize, log: &Log) -> Result<Arc<dyn Container>, String>;

    /// A sentence on how the containers differ from the user's own, and on a job that has failed.
    async fn account(&self) -> String;

    /// Runs a shell script in a service, and reads at most `bytes_max` of its output.
    async fn execute(
        &self,
        service: &str,
        script: &str,
        bytes_max: usize,
    ) -> Result<Executed, String>;

    /// Fails with the end of its log if a service has failed for good.
    async fn check_services(&self) -> Result<(), String>;

    /// Returns the services for the nemesis. Call it once, while all instances run.
    async fn find_services(&self) -> Result<Option<Arc<dyn Cluster>>, String>;
}

/// One start of an instance's container.
#[async_trait]
pub trait Container: Send + Sync {
    /// Waits until it has exited and its log is complete.
    async fn exit_code(&self) -> Option<i32>;

    /// Returns when the engine reports the command's effect.
    async fn apply(&self, command: ProcessCommand) -> Result<(), String>;

    /// What the engine has last reported.
    fn state(&self) -> NodeState;
}
