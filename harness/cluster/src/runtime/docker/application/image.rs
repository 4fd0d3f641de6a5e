//! The containers of an application that is an image.

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use harness_base::containers::InstanceSettings;

use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::{engine, network, own_container};

/// Creates a network, and a container for each instance. Returns the containers' names.
pub async fn create(
    launcher: &Launcher,
    run_id: &str,
    image: &str,
    command: Option<&[String]>,
    instances: &[InstanceSettings],
    may_reach_outside: bool,
) -> Result<Vec<String>, String> {
    let (docker, labels) = (&launcher.docker, &launcher.labels);
    let network = format!("harness-{run_id}");
    let created = network::create(docker, &network, labels.clone(), !may_reach_outside).await;
    created.map_err(|error| error.to_string())?;

    let mut names = Vec::new();
    for (number, instance) in (1..).zip(instances) {
        let mut mounts = Vec::new();
        if let Some(folder) = &instance.shared_folder {
            mounts.push(Mount {
                source: Some(
                    own_container::path_for_engine(folder)?
                        .display()
                        .to_string(),
                ),
                target: Some(folder.display().to_string()),
                typ: Some(MountType::BIND),
                ..Mount::default()
            });
        }
        let variables = instance.variables.iter();
        let body = ContainerCreateBody {
            image: Some(image.to_owned()),
            cmd: command.map(<[String]>::to_vec),
            env: Some(
                variables
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect(),
            ),
            labels: Some(labels.clone()),
            host_config: Some(HostConfig {
                network_mode: Some(network.clone()),
                mounts: Some(mounts),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let name = format!("{network}-{number}");
        let options = CreateContainerOptionsBuilder::default().name(&name).build();
        if let Err(error) = docker.create_container(Some(options), body).await {
            let why = engine::message(&error);
            return Err(format!("creating a container of the image {image}: {why}"));
        }
        names.push(name);
    }
    Ok(names)
}
