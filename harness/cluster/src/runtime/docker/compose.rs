//! Somebody else's cluster in the containers of a compose project (`--compose FILE`): killed,
//! stopped, paused and started by the engine.
//!
//! The project is not read but found: compose leaves the path of its file on every container. And
//! nobody is told which container is which broker: whoever answers Kafka's protocol at a published
//! port is asked who is where, and a broker is the container that publishes the port (or has the
//! address) at which it is advertised, unless that one is a proxy ([`traffic`]). A cluster that is
//! still forming is waited for: whoever is asked meanwhile names only those that have come.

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

use super::engine::{self, Engine, settled};
use super::signals;
use super::traffic::{self, Destination};
use crate::runtime::driver::Driver;
use crate::runtime::driver::file::{NodeEntry, Verb};
use harness_kafka::kafka::{BrokerView, Conn, describe_cluster};

/// The label by which compose says of which file a container is made.
const FILES: &str = "com.docker.compose.project.config_files";
/// The folder of the project.
const FOLDER: &str = "com.docker.compose.project.working_dir";
/// A broker answers within this.
const WITHIN: Duration = Duration::from_secs(2);
/// A cluster has formed within this; then what answers is all there is.
const FORMED_WITHIN: Duration = Duration::from_secs(30);
/// Until those are asked again who did not agree.
const AGAIN: Duration = Duration::from_millis(200);
/// A container ends within this when it is asked to.
const GRACE_SECONDS: i32 = 10;
/// Where published ports are; a certificate may have either name.
const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];

/// A broker and its container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Member {
    id: u32,
    address: String,
    container: String,
}

/// A compose project at work.
#[derive(Debug)]
pub struct ComposeDriver {
    file: PathBuf,
    members: Vec<Member>,
    notes: Vec<String>,
    /// Each broker was shown to run in its container, or there is no other that it could run in.
    reaches_brokers: bool,
}

/// A container as it matters here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Container {
    name: String,
    image: String,
    ports: BTreeSet<u16>,
    addresses: BTreeSet<String>,
}

impl ComposeDriver {
    /// Finds the containers of a compose file, and the brokers in them.
    ///
    /// # Errors
    /// What is missing, and what would help.
    pub async fn find(file: &Path) -> Result<Self, String> {
        Self::find_secured(file, None).await
    }

    /// The same with TLS and SASL, where there is a connector.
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
        let all = engine::steadily(|| docker.list_containers(Some(options.clone()))).await;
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

    /// As it was stored by [`Driver::stored`].
    ///
    /// # Errors
    /// What is missing.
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

/// Whether compose made it of that file. podman-compose names files as they were typed, wherever
/// that was, and the folder of the first one beside them.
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

/// The brokers, as soon as all that answer name the same ones, and every container that looks like
/// a broker answers.
async fn brokers(
    containers: &[Container],
    connector: Option<&Connector>,
) -> Result<Vec<BrokerView>, String> {
    let deadline = Instant::now() + FORMED_WITHIN;
    loop {
        let mut heard = Vec::new();
        for container in containers {
            heard.push(named_by(container, connector).await);
        }
        let late = Instant::now() >= deadline;
        let refusals = connector.map(Connector::take_refusals).unwrap_or_default();
        // A port that does not answer yet may be the one that lets us in.
        let ports: usize = containers.iter().map(|one| one.ports.len()).sum();
        let refused = !refusals.is_empty() && (late || refusals.len() == ports * HOSTS.len());
        match formed(containers, &heard) {
            Err(Unformed::Nobody) if refused => return Err(refusals.join("; ")),
            Ok(brokers) => return Ok(brokers),
            Err(Unformed::Late(brokers)) if late => return Ok(brokers),
            Err(Unformed::Nobody) if late => {
                return Err(
                    "no broker answers at any port that the containers publish; publish the port \
                     of each broker, and advertise it at 127.0.0.1; TLS and SASL need --client-config-file"
                        .to_owned(),
                );
            }
            Err(Unformed::Apart(why)) if late => return Err(why),
            Err(_) => tokio::time::sleep(AGAIN).await,
        }
    }
}

/// The brokers that a container names, if it is one.
async fn named_by(container: &Container, connector: Option<&Connector>) -> Option<Vec<BrokerView>> {
    let hosts = HOSTS.iter().take(connector.map_or(1, |_| HOSTS.len()));
    for address in hosts.flat_map(|host| {
        container
            .ports
            .iter()
            .map(move |port| format!("{host}:{port}"))
    }) {
        let Ok(mut conn) = Conn::secured(&address, connector, WITHIN).await else {
            continue;
        };
        match describe_cluster(&mut conn, None, WITHIN).await {
            Ok(view) if !view.brokers.is_empty() => return Some(view.brokers),
            _ => {}
        }
    }
    None
}

/// Why a cluster is not taken for formed.
#[derive(Debug, PartialEq, Eq)]
enum Unformed {
    /// Nobody answers.
    Nobody,
    /// Two name different brokers.
    Apart(String),
    /// Those that answer agree on these, but more answer than are named, or a container of a
    /// broker's image that publishes a port does not answer: it is late, or no broker.
    Late(Vec<BrokerView>),
}

/// The brokers that all name, by what each container answered.
fn formed(
    containers: &[Container],
    heard: &[Option<Vec<BrokerView>>],
) -> Result<Vec<BrokerView>, Unformed> {
    let ids = |brokers: &[BrokerView]| -> BTreeSet<i32> { brokers.iter().map(|b| b.id).collect() };
    let both = || containers.iter().zip(heard);
    let mut answers = both().filter_map(|(of, named)| Some((of, named.as_ref()?)));
    let (first, brokers) = answers.next().ok_or(Unformed::Nobody)?;
    if let Some((other, named)) = answers.find(|(_, named)| ids(named) != ids(brokers)) {
        return Err(Unformed::Apart(format!(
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
    let unnamed = heard.iter().flatten().count() > brokers.len();
    match silent || unnamed {
        true => Err(Unformed::Late(brokers.clone())),
        false => Ok(brokers.clone()),
    }
}

/// Which container each broker is.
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
    settled(done)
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
        let told: Vec<(u32, &str)> = members
            .iter()
            .map(|m| (m.id, m.container.as_str()))
            .collect();
        assert_eq!(told, [(0, "b"), (7, "a")]);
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
        let formed = |heard: [Option<Vec<BrokerView>>; 3]| formed(&containers, &heard);
        assert_eq!(formed([None, None, None]), Err(Unformed::Nobody));
        let late = formed([None, of(&[2]), None]);
        assert_eq!(late, Err(Unformed::Late(of(&[2]).expect("some"))));
        let apart = formed([of(&[1]), of(&[1, 2]), None]).expect_err("apart");
        let Unformed::Apart(why) = apart else {
            panic!("{apart:?}");
        };
        assert!(why.contains("a names brokers {1}"), "{why}");
        let unnamed = formed([of(&[1]), of(&[1]), None]);
        assert_eq!(unnamed, Err(Unformed::Late(of(&[1]).expect("some"))));
        let all = formed([of(&[1, 2]), of(&[2, 1]), None]);
        assert_eq!(all, Ok(of(&[1, 2]).expect("some")));
    }

    #[test]
    fn a_broker_that_clients_cannot_reach_is_told() {
        let containers = [publishes("a", &[19092], "172.20.0.2")];
        let why = members(&[view(0, "redpanda-0:9092")], &containers).expect_err("unreachable");
        assert!(
            why.contains("broker 0 is advertised at redpanda-0:9092"),
            "{why}"
        );
    }
}
