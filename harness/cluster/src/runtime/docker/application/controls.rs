//! Starts and stops an application's containers. Compose does that for those of a project, because
//! only Compose delivers their secrets and configs, and runs their hooks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use bollard::Docker;
use harness_base::threads::lock;
use nemesis_core::NodeState;
use nemesis_core::cluster::ProcessCommand;

use super::project::{Project, STARTER};
use crate::runtime::docker::compose::containers::{self, Container, GRACE_SECONDS};
use crate::runtime::docker::compose::copy::ProjectCopy;

pub struct Controls {
    pub docker: Docker,
    composed: Option<Composed>,
}

struct Composed {
    copy: ProjectCopy,
    containers: Vec<Container>,
    /// By each instance that has not started yet, the services that start together with it.
    first_starts: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

impl Composed {
    /// Compose acts on all replicas of a service, so one of several has no name there.
    fn service_of(&self, container: &str) -> Option<&str> {
        let all = || self.containers.iter();
        let service = &all().find(|it| it.name == container)?.service;
        let replicas = all().filter(|it| it.service == *service).count();
        (replicas == 1).then_some(service)
    }

    async fn start(&self, service: &str) -> Result<(), String> {
        let mut words = vec!["up", "--detach", "--no-recreate", "--no-deps", service];
        let first_start = lock(&self.first_starts).remove(service);
        let Some(dependents) = &first_start else {
            // Like a job, such a hook need not be repeatable, and no restart policy repeats it.
            return self.copy.without("pre_start").run(&words).await;
        };
        words.extend(dependents.iter().map(String::as_str));
        self.copy.run(&words).await
    }
}

impl Controls {
    pub fn of_image(docker: Docker) -> Self {
        Self {
            docker,
            composed: None,
        }
    }

    pub fn of_project(
        docker: Docker,
        project: &Project,
        instances: usize,
        copy: ProjectCopy,
        containers: Vec<Container>,
    ) -> Self {
        let further = (2..=instances).map(|number| (project.instance(number), BTreeSet::new()));
        let first = (project.instance(1), project.dependents.clone());
        let composed = Composed {
            copy,
            containers,
            first_starts: Mutex::new(further.chain([first]).collect()),
        };
        Self {
            docker,
            composed: Some(composed),
        }
    }

    /// Starts the services that do not depend on the application, and waits as it would.
    pub async fn start_services(&self) -> Result<(), String> {
        let Some(composed) = &self.composed else {
            return Ok(());
        };
        let words = ["up", "--detach", "--no-recreate", STARTER];
        composed.copy.run(&words).await
    }

    pub async fn act(&self, container: &str, command: ProcessCommand) -> Result<(), String> {
        let docker = &self.docker;
        if let Some(composed) = &self.composed
            && let Some(service) = composed.service_of(container)
        {
            if command == ProcessCommand::Start {
                return composed.start(service).await;
            }
            // A hook cannot run in a container that is frozen or has exited.
            if command == ProcessCommand::Stop
                && containers::state(docker, container).await? == NodeState::Running
            {
                let timeout = format!("--timeout={GRACE_SECONDS}");
                let stopped = composed.copy.run(&["stop", &timeout, service]).await;
                if let Err(why) = stopped {
                    // Compose leaves a container running if its hook fails.
                    notice!("service {service} is stopped without its hooks, because {why}");
                }
            }
        }
        containers::act(docker, container, command).await
    }
}
