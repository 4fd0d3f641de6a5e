//! One start of one instance of the application: a command with its descendants, or a container.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use harness_base::containers::{Container, Deployment};
use harness_base::process::Process;
use harness_base::program::{self, Log, Program};
use harness_base::signals;
use harness_base::threads::on_thread;
use nemesis_core::NodeState;
use nemesis_core::cluster::ProcessCommand;
use nix::sys::signal::Signal;

/// The exit code of a container that has got SIGKILL.
const KILLED: i32 = 128 + Signal::SIGKILL as i32;

/// What is started.
pub(super) enum Launch {
    Command(Arc<Program>),
    Containers(Arc<dyn Deployment>, Log),
}

/// Dropping a command kills it. A container is removed with its deployment.
pub(super) enum Instance {
    Command(program::Instance),
    Container(Arc<dyn Container>),
}

/// Watches and signals an [`Instance`].
#[derive(Clone)]
pub(super) enum Handle {
    Command(Process),
    Container(Arc<dyn Container>),
}

impl Launch {
    pub fn log(&self) -> &Log {
        match self {
            Self::Command(program) => program.log(),
            Self::Containers(_, log) => log,
        }
    }

    /// Starts the instance at this position. A container has had its variables since its creation.
    pub async fn start(
        &self,
        position: usize,
        variables: &[(String, String)],
    ) -> io::Result<Instance> {
        match self {
            Self::Command(program) => {
                let (program, variables) = (program.clone(), variables.to_vec());
                let started = on_thread("application", move || program.start(&variables)).await;
                started.map(Instance::Command)
            }
            Self::Containers(deployment, log) => {
                let started = deployment.start(position, log).await;
                started.map(Instance::Container).map_err(io::Error::other)
            }
        }
    }
}

impl Instance {
    pub fn handle(&self) -> Handle {
        match self {
            Self::Command(instance) => Handle::Command(instance.process.clone()),
            Self::Container(container) => Handle::Container(container.clone()),
        }
    }

    pub fn has(&self, handle: &Handle) -> bool {
        match (self, handle) {
            (Self::Command(own), Handle::Command(other)) => own.process.pid() == other.pid(),
            (Self::Container(own), Handle::Container(other)) => Arc::ptr_eq(own, other),
            _ => false,
        }
    }

    /// Shuts it down, and kills it after `grace`. Returns whether it went without SIGKILL.
    pub async fn stop(self, grace: Duration) -> Result<bool, String> {
        match self {
            Self::Command(instance) => {
                Ok(on_thread("application", move || instance.stop(grace)).await)
            }
            Self::Container(container) => {
                let command = match grace.is_zero() {
                    true => ProcessCommand::Kill,
                    false => ProcessCommand::Stop,
                };
                container.apply(command).await?;
                Ok(container.exit_code().await != Some(KILLED))
            }
        }
    }
}

impl Handle {
    /// Waits until it has exited.
    pub async fn exit_code(&self) -> Option<i32> {
        match self {
            Self::Command(process) => {
                process.wait().await;
                process.ended().flatten()
            }
            Self::Container(container) => container.exit_code().await,
        }
    }

    pub async fn pause(&self) -> io::Result<()> {
        match self {
            Self::Command(process) => signals::freeze(process).await,
            Self::Container(container) => container
                .apply(ProcessCommand::Pause)
                .await
                .map_err(io::Error::other),
        }
    }

    pub async fn resume(&self) -> io::Result<()> {
        match self {
            Self::Command(process) => signals::send(process, Signal::SIGCONT),
            Self::Container(container) => container
                .apply(ProcessCommand::Resume)
                .await
                .map_err(io::Error::other),
        }
    }

    pub fn state(&self) -> NodeState {
        match self {
            Self::Command(process) => signals::state_of(process),
            Self::Container(container) => container.state(),
        }
    }

    /// The process id of a command's supervisor.
    pub fn supervisor(&self) -> Option<u32> {
        match self {
            Self::Command(process) => Some(process.pid()),
            Self::Container(_) => None,
        }
    }
}
