//! Lists, controls and reads the containers of a project.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::{ContainerSummary, EndpointSettings};
use bollard::query_parameters::{ListContainersOptionsBuilder, LogsOptionsBuilder};
use futures_util::StreamExt as _;
use harness_base::secrets;
use nemesis_core::NodeState;
use nemesis_core::cluster::ProcessCommand;

use super::isolation;
use crate::runtime::docker::engine::{self, ignore_already_in_state};
use crate::runtime::docker::inspection::failed;
pub use crate::runtime::docker::inspection::inspect;
use crate::runtime::docker::{own_container, signals};
use crate::runtime::driver::addresses::Addresses;
use crate::runtime::driver::ports::Host;

/// The label that lists a container's Compose files.
pub const FILES: &str = "com.docker.compose.project.config_files";
/// The label with the project's directory.
pub const FOLDER: &str = "com.docker.compose.project.working_dir";
pub const PROJECT: &str = "com.docker.compose.project";
pub const SERVICE: &str = "com.docker.compose.service";
/// The time allowed for a graceful shutdown.
pub const GRACE_SECONDS: i32 = 10;

/// The IPv4 addresses of a container's endpoints.
pub fn addresses_of<'a>(
    all: impl IntoIterator<Item = (&'a String, &'a EndpointSettings)>,
) -> Addresses {
    let address = |end: &EndpointSettings| end.ip_address.as_ref()?.parse().ok();
    let named = |(name, end): (&String, _)| Some((name.clone(), address(end)?));
    all.into_iter().filter_map(named).collect()
}

/// A running container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    pub name: String,
    /// Its service in the Compose file.
    pub service: String,
    pub image: String,
    /// The port inside the container, by published port.
    pub ports: BTreeMap<u16, u16>,
    pub addresses: Addresses,
    pub gateways: BTreeSet<Ipv4Addr>,
    pub has_ipv6: bool,
    pub labels: HashMap<String, String>,
}

impl Container {
    /// Empty if it lacks the label.
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    pub fn has(&self, ip: Ipv4Addr) -> bool {
        self.addresses.values().any(|own| *own == ip)
    }

    pub fn host(&self) -> Host {
        Host {
            name: self.name.clone(),
            service: self.service.clone(),
            addresses: self.addresses.values().copied().collect(),
        }
    }

    fn of(found: ContainerSummary) -> Self {
        let name = engine::name_of(&found);
        let networks = found.network_settings.and_then(|it| it.networks);
        let networks = networks.unwrap_or_default();
        let ports = found.ports.into_iter().flatten();
        let ports = ports.filter_map(|port| Some((port.public_port?, port.private_port)));
        let mut ipv6 = networks.values().flat_map(|end| &end.global_ipv6_address);
        let labels = found.labels.unwrap_or_default();
        let gateways = match labels.get(isolation::GATEWAYS) {
            Some(listed) => Vec::from_iter(listed.split(',')),
            None => Vec::from_iter(networks.values().filter_map(|end| end.gateway.as_deref())),
        };
        Self {
            service: labels.get(SERVICE).unwrap_or(&name).clone(),
            id: found.id.unwrap_or_default(),
            name,
            image: found.image_id.unwrap_or_default(),
            ports: ports.collect(),
            addresses: addresses_of(&networks),
            gateways: gateways.iter().filter_map(|ip| ip.parse().ok()).collect(),
            has_ipv6: ipv6.any(|ip| !ip.is_empty()),
            labels,
        }
    }
}

/// The containers with all these labels, sorted by service. With `all`, stopped ones too.
pub async fn list(docker: &Docker, labels: &[&str], all: bool) -> Result<Vec<Container>, String> {
    let filters = HashMap::from([("label", labels.to_vec())]);
    let options = ListContainersOptionsBuilder::default().all(all);
    let options = options.filters(&filters).build();
    let found = engine::retry_unparsable(|| docker.list_containers(Some(options.clone()))).await;
    let found = found.map_err(|error| engine::message(&error))?;
    let mut containers = Vec::from_iter(found.into_iter().map(Container::of));
    containers.sort_by(|a, b| (&a.service, &a.name).cmp(&(&b.service, &b.name)));
    Ok(containers)
}

/// Whether Compose created the container from `file`. podman-compose records paths as typed,
/// relative to an unknown directory, and also the first file's directory.
pub fn is_of(container: &Container, file: &Path) -> bool {
    let folder = Path::new(container.label(FOLDER));
    // A harness in a container knows the file under another path than Compose did.
    let for_user = own_container::path_for_user(file);
    let is_it = |path: PathBuf| {
        for_user.as_ref() == Some(&path) || path.canonicalize().is_ok_and(|path| path == file)
    };
    container
        .label(FILES)
        .split(',')
        .map(Path::new)
        .any(|named| {
            let name = named.file_name().filter(|_| named.is_relative());
            is_it(folder.join(named)) || name.is_some_and(|name| is_it(folder.join(name)))
        })
}

pub async fn state(docker: &Docker, name: &str) -> Result<NodeState, String> {
    let state = inspect(docker, name).await?.state.unwrap_or_default();
    let code = state.exit_code.and_then(|code| code.try_into().ok());
    Ok(match (state.running, state.restarting, state.paused) {
        (Some(false), ..) | (_, Some(true), _) => NodeState::Stopped { code },
        (.., Some(true)) => NodeState::Paused,
        _ => NodeState::Running,
    })
}

pub async fn act(docker: &Docker, name: &str, action: ProcessCommand) -> Result<(), String> {
    let done = match action {
        ProcessCommand::Start => docker.start_container(name, None).await,
        ProcessCommand::Stop => signals::stop(docker, name, GRACE_SECONDS).await,
        // Docker thaws a frozen container after the signal.
        ProcessCommand::Kill => signals::send(docker, name, "KILL").await,
        ProcessCommand::Pause => signals::pause(docker, name).await.map(drop),
        ProcessCommand::Resume => signals::resume(docker, name).await,
    };
    ignore_already_in_state(done).map_err(failed(name))
}

/// The last `lines` of a container's log, without secrets: a number, or `all`.
pub async fn log(docker: &Docker, name: &str, lines: &str) -> Result<Vec<u8>, String> {
    inspect(docker, name).await?;
    let options = LogsOptionsBuilder::default().stdout(true).stderr(true);
    let mut pieces = docker.logs(name, Some(options.tail(lines).build()));
    let mut text = Vec::new();
    while let Some(piece) = pieces.next().await {
        text.extend_from_slice(piece.map_err(failed(name))?.as_ref());
    }
    secrets::hide(&mut text);
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_file_is_looked_for_in_the_folder_of_its_project() {
        let here = Path::new(".").canonicalize().expect("it is there");
        let file = here.join("Cargo.toml");
        let found = |folder: &Path, files: &str| {
            let labels = [(FOLDER, folder.to_str().expect("UTF-8")), (FILES, files)];
            let container = Container {
                labels: labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
                ..Container::default()
            };
            is_of(&container, &file)
        };
        assert!(found(&here, "other.yaml,Cargo.toml"));
        assert!(found(&here, "harness/Cargo.toml"));
        assert!(found(Path::new("/"), file.to_str().expect("UTF-8")));
        assert!(!found(&here.join(".."), "Cargo.toml"), "another project");
    }
}
