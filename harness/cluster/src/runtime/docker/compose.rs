//! Drives an external cluster that runs as a Compose project (`--compose FILE`), through the
//! engine.
//!
//! The file is not parsed: Compose labels each container with its path. Brokers are discovered by
//! sending Metadata requests to the published ports. A broker's container is the one that publishes
//! its advertised port (or has its address), unless that is a proxy ([`traffic`]). Discovery waits
//! for the cluster to form, because until then responses list only the registered brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bollard::Docker;
use bollard::models::ContainerSummary;
use bollard::query_parameters::{ListContainersOptionsBuilder, LogsOptionsBuilder};
use futures_util::StreamExt as _;
use harness_security::Connector;
use nemesis::{FaultKind, NodeId};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::engine::{self, Engine, ignore_already_in_state};
use super::signals;
use super::traffic::{self, Destination};
use crate::runtime::driver::Driver;
use crate::runtime::driver::file::{NodeEntry, Verb};
use harness_kafka::kafka::{BrokerView, Conn, describe_cluster};

/// The label that lists a container's Compose files.
const FILES: &str = "com.docker.compose.project.config_files";
/// The label with the project's directory.
const FOLDER: &str = "com.docker.compose.project.working_dir";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the cluster to form, before accepting the brokers that respond.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The time allowed for a graceful shutdown.
const GRACE_SECONDS: i32 = 10;
/// The hosts of published ports; a certificate may have either name.
const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    id: u32,
    address: String,
    container: String,
}

/// A running Compose project.
#[derive(Debug)]
pub struct ComposeDriver {
    file: PathBuf,
    members: Vec<Member>,
    notes: Vec<String>,
    /// Each broker was shown to run in its container, or no other container exists.
    reaches_brokers: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Container {
    name: String,
    image: String,
    ports: BTreeSet<u16>,
    addresses: BTreeSet<String>,
}

impl ComposeDriver {
    /// Finds the containers of a Compose file and their brokers. The error includes a remedy.
    pub async fn find(file: &Path) -> Result<Self, String> {
        Self::find_secured(file, None).await
    }

    /// [`Self::find`] with optional TLS and SASL.
    pub async fn find_secured(file: &Path, connector: Option<&Connector>) -> Result<Self, String> {
        let file = file
            .canonicalize()
            .map_err(|error| format!("{}: {error}", file.display()))?;
        let Engine {
            docker,
            is_podman,
            description,
        } = Engine::find().await?;
        let options = ListContainersOptionsBuilder::default()
            .filters(&std::collections::HashMap::from([("label", vec![FILES])]))
            .build();
        let all = engine::retry_unparsable(|| docker.list_containers(Some(options.clone()))).await;
        let all = all.map_err(|error| engine::message(&error))?;
        let mine = all.into_iter().filter(|one| is_of(one, &file));
        let containers: Vec<Container> = mine.map(container).collect();
        let shown = file.display();
        if containers.is_empty() {
            let compose = match is_podman {
                true => "podman-compose",
                false => "docker compose",
            };
            return Err(format!(
                "no container of {shown} is running; `{compose} -f {shown} up -d` first, or name \
                 another engine in DOCKER_HOST ({description})"
            ));
        }
        let brokers = brokers(&containers, connector).await?;
        let mut members = members(&brokers, &containers)?;
        let names: Vec<&str> = containers.iter().map(|one| one.name.as_str()).collect();
        let mut notes = look_behind_proxies(&docker, &names, &mut members, connector).await?;
        let reaches_brokers = notes.is_empty();
        notes.extend(out_of_reach(&names, &members));
        Ok(Self {
            file,
            members,
            notes,
            reaches_brokers,
        })
    }

    /// The inverse of [`Driver::stored`].
    pub fn restored(stored: &Json) -> Result<Self, String> {
        let file = stored["file"].as_str().ok_or("`file` is missing")?;
        let members = serde_json::from_value(stored["members"].clone());
        Ok(Self {
            file: PathBuf::from(file),
            members: members.map_err(|error| error.to_string())?,
            notes: Vec::new(),
            reaches_brokers: true,
        })
    }

    fn container_of(&self, node: &NodeEntry) -> Result<&str, String> {
        let member = self.members.iter().find(|member| member.id == node.id);
        let member = member.ok_or(format!("there is no container of broker {}", node.id))?;
        Ok(&member.container)
    }
}

/// Whether Compose created the container from `file`. podman-compose records paths as typed,
/// relative to an unknown directory, and also the first file's directory.
fn is_of(container: &ContainerSummary, file: &Path) -> bool {
    let label = |name| container.labels.as_ref()?.get(name).map(String::as_str);
    let folder = Path::new(label(FOLDER).unwrap_or_default());
    let is_it = |path: PathBuf| path.canonicalize().is_ok_and(|path| path == file);
    let mut files = label(FILES).unwrap_or_default().split(',').map(Path::new);
    files.any(|named| {
        let name = named.file_name().filter(|_| named.is_relative());
        is_it(folder.join(named)) || name.is_some_and(|name| is_it(folder.join(name)))
    })
}

fn container(found: ContainerSummary) -> Container {
    let name = engine::name_of(&found);
    let ports = found.ports.unwrap_or_default();
    let networks = found
        .network_settings
        .and_then(|settings| settings.networks)
        .unwrap_or_default();
    let addresses = networks.into_values().filter_map(|end| end.ip_address);
    Container {
        name,
        image: found.image_id.unwrap_or_default(),
        ports: ports
            .into_iter()
            .filter_map(|port| port.public_port)
            .collect(),
        addresses: addresses.filter(|ip| !ip.is_empty()).collect(),
    }
}

/// Waits until all responses list the same brokers, and every likely broker container responds.
async fn brokers(
    containers: &[Container],
    connector: Option<&Connector>,
) -> Result<Vec<BrokerView>, String> {
    let deadline = Instant::now() + FORMATION_TIMEOUT;
    loop {
        let mut responses = Vec::new();
        for container in containers {
            responses.push(named_by(container, connector).await);
        }
        let late = Instant::now() >= deadline;
        let refusals = connector.map(Connector::take_refusals).unwrap_or_default();
        // A port that is not responding yet may still accept our credentials.
        let ports: usize = containers.iter().map(|one| one.ports.len()).sum();
        let refused = !refusals.is_empty() && (late || refusals.len() == ports * HOSTS.len());
        match formed(containers, &responses) {
            Err(Unformed::NoResponse) if refused => return Err(refusals.join("; ")),
            Ok(brokers) => return Ok(brokers),
            Err(Unformed::Late(brokers)) if late => return Ok(brokers),
            Err(Unformed::NoResponse) if late => {
                return Err(
                    "no broker answers at any port that the containers publish; publish the port \
                     of each broker, and advertise it at 127.0.0.1; TLS and SASL need --client-config-file"
                        .to_owned(),
                );
            }
            Err(Unformed::Disagreement(why)) if late => return Err(why),
            Err(_) => tokio::time::sleep(RETRY_BACKOFF).await,
        }
    }
}

/// The brokers in a container's Metadata response, if it responds.
async fn named_by(container: &Container, connector: Option<&Connector>) -> Option<Vec<BrokerView>> {
    let hosts = HOSTS.iter().take(connector.map_or(1, |_| HOSTS.len()));
    for address in hosts.flat_map(|host| {
        container
            .ports
            .iter()
            .map(move |port| format!("{host}:{port}"))
    }) {
        let Ok(mut conn) = Conn::secured(&address, connector, REQUEST_TIMEOUT).await else {
            continue;
        };
        match describe_cluster(&mut conn, None, REQUEST_TIMEOUT).await {
            Ok(view) if !view.brokers.is_empty() => return Some(view.brokers),
            _ => {}
        }
    }
    None
}

/// Why a cluster does not count as formed.
#[derive(Debug, PartialEq, Eq)]
enum Unformed {
    NoResponse,
    /// Two responses list different brokers.
    Disagreement(String),
    /// The responses agree on these brokers, but more containers respond than are listed, or one
    /// with a broker's image and a published port is silent: it is starting, or is not a broker.
    Late(Vec<BrokerView>),
}

/// The brokers that all containers' responses agree on.
fn formed(
    containers: &[Container],
    responses: &[Option<Vec<BrokerView>>],
) -> Result<Vec<BrokerView>, Unformed> {
    let ids = |brokers: &[BrokerView]| -> BTreeSet<i32> { brokers.iter().map(|b| b.id).collect() };
    let both = || containers.iter().zip(responses);
    let mut responding = both().filter_map(|(of, named)| Some((of, named.as_ref()?)));
    let (first, brokers) = responding.next().ok_or(Unformed::NoResponse)?;
    if let Some((other, named)) = responding.find(|(_, named)| ids(named) != ids(brokers)) {
        return Err(Unformed::Disagreement(format!(
            "container {} names brokers {:?}, and container {} names {:?}: they are not one \
             cluster, or it has not formed",
            first.name,
            ids(brokers),
            other.name,
            ids(named)
        )));
    }
    let is_broker = |image: &str| both().any(|(of, named)| named.is_some() && of.image == image);
    let silent =
        both().any(|(of, named)| named.is_none() && !of.ports.is_empty() && is_broker(&of.image));
    let unnamed = responses.iter().flatten().count() > brokers.len();
    match silent || unnamed {
        true => Err(Unformed::Late(brokers.clone())),
        false => Ok(brokers.clone()),
    }
}

/// Matches each broker to its container.
fn members(brokers: &[BrokerView], containers: &[Container]) -> Result<Vec<Member>, String> {
    let mut members: BTreeMap<u32, Member> = BTreeMap::new();
    for broker in brokers {
        let (address, id) = (&broker.address, broker.id);
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let publishes = |one: &&Container| {
            let local = ["127.0.0.1", "localhost"].contains(&host);
            one.addresses.contains(host)
                || local && port.parse().is_ok_and(|port| one.ports.contains(&port))
        };
        let found = containers.iter().find(publishes).ok_or(format!(
            "broker {id} is advertised at {address}, which no container of the project publishes; \
             clients here need 127.0.0.1 and a published port"
        ))?;
        let id = u32::try_from(id).map_err(|_| format!("a broker with the id {id}"))?;
        let member = Member {
            id,
            address: address.clone(),
            container: found.name.clone(),
        };
        members.insert(id, member);
    }
    Ok(members.into_values().collect())
}

/// Replaces each container that publishes a broker's port by the one in which the broker runs.
/// Returns notes on the brokers for which that could not be shown.
async fn look_behind_proxies(
    docker: &Docker,
    containers: &[&str],
    members: &mut [Member],
    connector: Option<&Connector>,
) -> Result<Vec<String>, String> {
    let publishers: Vec<String> = members.iter().map(|one| one.container.clone()).collect();
    let has_others = containers
        .iter()
        .any(|name| publishers.iter().all(|it| it != name));
    let mut notes = Vec::new();
    for Member {
        id,
        address,
        container,
    } in members
    {
        let is_shared = publishers.iter().filter(|it| *it == container).count() > 1;
        let why = match traffic::follow(docker, containers, container, address, connector).await {
            Destination::Container(found) => {
                *container = found;
                continue;
            }
            Destination::Elsewhere => "forwards its requests to no container of this project",
            Destination::Unknown if is_shared && has_others => {
                "also publishes those of other brokers, so it may be a proxy"
            }
            Destination::Unknown if !has_others => continue,
            Destination::Unknown => {
                notes.push(format!(
                    "The brokers are not restarted for a second pass: container {container} \
                     publishes the port of broker {id}, but may be a proxy."
                ));
                continue;
            }
        };
        return Err(format!(
            "broker {id} cannot be restarted: container {container} publishes its port, but {why}; \
             use --driver with commands that reach the broker, or --bootstrap"
        ));
    }
    Ok(notes)
}

/// Notes on what faults do not hit, or hit together.
fn out_of_reach(containers: &[&str], members: &[Member]) -> Vec<String> {
    let brokers_in = |name: &str| members.iter().filter(|one| one.container == name).count();
    let named = |wanted: fn(usize) -> bool| {
        let mut names: Vec<&str> = containers.to_vec();
        names.retain(|name| wanted(brokers_in(name)));
        names.sort_unstable();
        (!names.is_empty()).then(|| names.join(", "))
    };
    let spared = named(|brokers| brokers == 0).map(|names| {
        format!(
            "No fault or restart hits containers without a broker, such as controllers, ZooKeeper \
             or a proxy: {names}."
        )
    });
    let shared = named(|brokers| brokers > 1)
        .map(|names| format!("A fault hits all the brokers that share a container: {names}."));
    spared.into_iter().chain(shared).collect()
}

async fn act(docker: &Docker, name: &str, verb: Verb) -> Result<(), bollard::errors::Error> {
    let done = match verb {
        Verb::Start => docker.start_container(name, None).await,
        Verb::Stop => signals::stop(docker, name, GRACE_SECONDS).await,
        Verb::Kill => signals::send(docker, name, "KILL").await,
        Verb::Pause => signals::pause(docker, name).await.map(drop),
        Verb::Resume => signals::resume(docker, name).await,
    };
    ignore_already_in_state(done)
}

#[async_trait]
impl Driver for ComposeDriver {
    fn name(&self) -> String {
        self.file.display().to_string()
    }

    fn has(&self, _verb: Verb) -> bool {
        true
    }

    fn offers(&self, kind: FaultKind) -> bool {
        !Verb::needed(kind).is_empty()
    }

    async fn nodes(&self) -> Result<Vec<NodeEntry>, String> {
        let entry = |member: &Member| NodeEntry {
            id: member.id,
            address: member.address.clone(),
        };
        Ok(self.members.iter().map(entry).collect())
    }

    async fn act(&self, node: &NodeEntry, verb: Verb, _dir: &Path) -> Result<(), String> {
        let name = self.container_of(node)?;
        let docker = engine::connect().await?;
        let done = act(&docker, name, verb).await;
        done.map_err(|error| format!("container {name}: {}", engine::message(&error)))
    }

    async fn log(&self, node: &NodeEntry) -> Result<Option<Vec<u8>>, String> {
        let docker = engine::connect().await?;
        let options = LogsOptionsBuilder::default()
            .stdout(true)
            .stderr(true)
            .build();
        let mut pieces = docker.logs(self.container_of(node)?, Some(options));
        let mut text = Vec::new();
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| engine::message(&error))?;
            text.extend_from_slice(piece.as_ref());
        }
        Ok(Some(text))
    }

    async fn role_of(&self, _role: &str, _partition: Option<(&str, u32)>) -> Option<NodeId> {
        None
    }

    async fn is_stopped(&self, node: &NodeEntry) -> bool {
        let (Ok(name), Ok(docker)) = (self.container_of(node), engine::connect().await) else {
            return false;
        };
        let inspected = docker.inspect_container(name, None).await;
        inspected.is_ok_and(|found| found.state.and_then(|state| state.running) == Some(false))
    }

    fn reaches_brokers(&self) -> bool {
        self.reaches_brokers
    }

    fn notes(&self) -> Vec<String> {
        self.notes.clone()
    }

    fn stored(&self) -> Json {
        json!({"driver": "compose", "file": self.file, "members": self.members})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(id: i32, address: &str) -> BrokerView {
        BrokerView {
            id,
            address: address.to_owned(),
        }
    }

    fn publishes(name: &str, ports: &[u16], address: &str) -> Container {
        Container {
            name: name.to_owned(),
            image: "broker".to_owned(),
            ports: ports.iter().copied().collect(),
            addresses: BTreeSet::from([address.to_owned()]),
        }
    }

    #[test]
    fn a_relative_file_is_looked_for_in_the_folder_of_its_project() {
        let here = Path::new(".").canonicalize().expect("it is there");
        let file = here.join("Cargo.toml");
        let found = |folder: &Path, files: &str| {
            let labels = [(FOLDER, folder.to_str().expect("UTF-8")), (FILES, files)];
            let labels = Some(labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
            is_of(
                &ContainerSummary {
                    labels,
                    ..ContainerSummary::default()
                },
                &file,
            )
        };
        assert!(found(&here, "other.yaml,Cargo.toml"));
        assert!(found(&here, "harness/Cargo.toml"));
        assert!(found(Path::new("/"), file.to_str().expect("UTF-8")));
        assert!(!found(&here.join(".."), "Cargo.toml"), "another project");
    }

    #[test]
    fn a_broker_is_the_container_that_publishes_where_it_is_advertised() {
        let containers = [
            publishes("a", &[19092, 8081], "172.20.0.2"),
            publishes("b", &[29092], "172.20.0.3"),
        ];
        let brokers = [view(7, "172.20.0.2:9092"), view(0, "localhost:29092")];
        let members = members(&brokers, &containers).expect("both are found");
        let reported: Vec<(u32, &str)> = members
            .iter()
            .map(|m| (m.id, m.container.as_str()))
            .collect();
        assert_eq!(reported, [(0, "b"), (7, "a")]);
    }

    #[test]
    fn a_cluster_has_formed_when_all_that_could_be_brokers_name_the_same() {
        let mut containers = [
            publishes("a", &[1], "172.20.0.2"),
            publishes("b", &[2], "172.20.0.3"),
            publishes("console", &[80], "172.20.0.4"),
        ];
        containers[2].image = "console".to_owned();
        let of = |ids: &[i32]| Some(ids.iter().map(|id| view(*id, "127.0.0.1:1")).collect());
        let formed = |responses: [Option<Vec<BrokerView>>; 3]| formed(&containers, &responses);
        assert_eq!(formed([None, None, None]), Err(Unformed::NoResponse));
        let late = formed([None, of(&[2]), None]);
        assert_eq!(late, Err(Unformed::Late(of(&[2]).expect("some"))));
        let apart = formed([of(&[1]), of(&[1, 2]), None]).expect_err("apart");
        let Unformed::Disagreement(why) = apart else {
            panic!("{apart:?}");
        };
        assert!(why.contains("a names brokers {1}"), "{why}");
        let unnamed = formed([of(&[1]), of(&[1]), None]);
        assert_eq!(unnamed, Err(Unformed::Late(of(&[1]).expect("some"))));
        let all = formed([of(&[1, 2]), of(&[2, 1]), None]);
        assert_eq!(all, Ok(of(&[1, 2]).expect("some")));
    }

    #[test]
    fn a_broker_that_clients_cannot_reach_is_reported() {
        let containers = [publishes("a", &[19092], "172.20.0.2")];
        let why = members(&[view(0, "redpanda-0:9092")], &containers).expect_err("unreachable");
        assert!(
            why.contains("broker 0 is advertised at redpanda-0:9092"),
            "{why}"
        );
    }
}
