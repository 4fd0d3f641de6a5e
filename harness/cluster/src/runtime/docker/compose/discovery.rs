//! Finds the brokers among a project's containers.
//!
//! Metadata requests are sent to the published ports. A broker's container is the one that
//! publishes its advertised port (or has its address), unless that is a proxy ([`traffic`]).
//! Discovery waits for the cluster to form, because until then responses list only the registered
//! brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bollard::Docker;
use harness_base::interrupt;
use harness_base::limits::Limits;
use harness_kafka::kafka::{BrokerView, Conn, describe_cluster};
use harness_kafka::security::Connector;
use serde::{Deserialize, Serialize};

use super::containers::Container;
use crate::runtime::docker::traffic::{self, Destination};
use crate::runtime::patience;

/// The first timeout for a port, which may not speak the Kafka protocol.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for the cluster to form, before accepting the brokers that respond.
pub const FORMATION_TIMEOUT: Duration = Duration::from_secs(30);
pub const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The hosts of published ports; a certificate may have either name.
pub const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];

/// A broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u32,
    /// Its advertised address.
    pub address: String,
    pub container: String,
    /// The container that publishes its port, if that is another.
    #[serde(skip)]
    pub proxy: Option<String>,
}

impl Member {
    /// The advertised port.
    pub fn port(&self) -> Option<u16> {
        self.address.rsplit_once(':')?.1.parse().ok()
    }
}

/// Waits for the cluster of the `asked` containers, and returns its brokers. The notes name those
/// whose container may be a proxy.
pub async fn find(
    docker: &Docker,
    asked: &[Container],
    containers: &[Container],
    connector: Option<&Connector>,
    limits: &Limits,
) -> Result<(Vec<Member>, Vec<String>), String> {
    let mut members = members(&brokers(asked, connector, limits).await?, containers)?;
    let names = Vec::from_iter(containers.iter().map(|one| one.name.as_str()));
    let notes = look_behind_proxies(docker, &names, &mut members, connector, limits).await?;
    Ok((members, notes))
}

/// Waits until all responses list the same brokers, and every likely broker container responds.
async fn brokers(
    containers: &[Container],
    connector: Option<&Connector>,
    limits: &Limits,
) -> Result<Vec<BrokerView>, String> {
    let began = Instant::now();
    let wait = limits.start().wait(&interrupt::is_interrupted);
    let mut has_warned = false;
    loop {
        let mut responses = Vec::new();
        for container in containers {
            responses.push(named_by(container, connector, limits, began).await);
        }
        let late = began.elapsed() >= FORMATION_TIMEOUT || wait.is_over();
        let refusals = connector.map(Connector::take_refusals).unwrap_or_default();
        // A port that is not responding yet may still accept our credentials.
        let ports: usize = containers.iter().map(|one| one.ports.len()).sum();
        let refused = !refusals.is_empty() && (late || refusals.len() == ports * HOSTS.len());
        let why = match formed(containers, &responses) {
            Err(Unformed::NoResponse) if refused => return Err(refusals.join("; ")),
            Ok(brokers) => return Ok(brokers),
            Err(Unformed::Late(brokers)) if late => return Ok(brokers),
            Err(Unformed::NoResponse) if late && ports == 0 => return Err(no_response(ports)),
            Err(Unformed::NoResponse) => no_response(ports),
            Err(Unformed::Disagreement(why)) => why,
            Err(Unformed::Late(_)) => "not every broker has joined the cluster".to_owned(),
        };
        wait.check(&why).map_err(|unmet| unmet.to_string())?;
        if late && !has_warned {
            has_warned = true;
            notice!("{why}; waiting up to {}", wait.limit());
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

/// Explains why no broker was found behind this many published ports.
fn no_response(ports: usize) -> String {
    match ports {
        0 => "no container publishes a port; publish each broker's port, and advertise it at \
              127.0.0.1"
            .to_owned(),
        _ => "no published port returned a Metadata response with brokers; the brokers may not \
              have formed a quorum (see their logs), or may need TLS or SASL (--client-config-file)"
            .to_owned(),
    }
}

/// The brokers in a container's Metadata response, if it responds.
pub async fn named_by(
    container: &Container,
    connector: Option<&Connector>,
    limits: &Limits,
    awaited_since: Instant,
) -> Option<Vec<BrokerView>> {
    let within = patience::lengthened(limits, REQUEST_TIMEOUT, awaited_since.elapsed());
    let hosts = HOSTS.iter().take(connector.map_or(1, |_| HOSTS.len()));
    let at = |host| {
        container
            .ports
            .keys()
            .map(move |port| format!("{host}:{port}"))
    };
    let addresses = Vec::from_iter(hosts.flat_map(at));
    for address in addresses {
        let Ok(mut conn) = Conn::secured(&address, connector, within).await else {
            continue;
        };
        match describe_cluster(&mut conn, None, within).await {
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
            "container {} lists brokers {:?}, but container {} lists {:?}: they belong to \
             different clusters, or the cluster has not formed",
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
pub fn members(brokers: &[BrokerView], containers: &[Container]) -> Result<Vec<Member>, String> {
    let mut members: BTreeMap<u32, Member> = BTreeMap::new();
    for broker in brokers {
        let (address, id) = (&broker.address, broker.id);
        let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
        let publishes = |one: &&Container| {
            let local = ["127.0.0.1", "localhost"].contains(&host);
            host.parse().is_ok_and(|ip| one.has(ip))
                || local && port.parse().is_ok_and(|port| one.ports.contains_key(&port))
        };
        let found = containers.iter().find(publishes).ok_or(format!(
            "broker {id} is advertised at {address}, which no container of the project publishes; \
             clients here need 127.0.0.1 and a published port"
        ))?;
        let id = u32::try_from(id).map_err(|_| format!("invalid broker id {id}"))?;
        let member = Member {
            id,
            address: address.clone(),
            container: found.name.clone(),
            proxy: None,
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
    limits: &Limits,
) -> Result<Vec<String>, String> {
    let publishers: Vec<String> = members.iter().map(|one| one.container.clone()).collect();
    let has_others = containers
        .iter()
        .any(|name| publishers.iter().all(|it| it != name));
    let within = limits.response().time();
    let mut notes = Vec::new();
    for Member {
        id,
        address,
        container,
        proxy,
    } in members
    {
        let is_shared = publishers.iter().filter(|it| *it == container).count() > 1;
        let followed = traffic::follow(docker, containers, container, address, connector, within);
        let why = match followed.await {
            Destination::Container(found) => {
                *proxy = (found != *container).then(|| container.clone());
                *container = found;
                continue;
            }
            Destination::Elsewhere => "forwards its requests to no container of this project",
            Destination::Unknown if is_shared && has_others => {
                "also publishes the ports of other brokers, so it may be a proxy"
            }
            Destination::Unknown if !has_others => continue,
            Destination::Unknown => {
                notes.push(format!(
                    "The brokers are not restarted for a second final read: container {container} \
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
            ports: ports.iter().map(|port| (*port, *port)).collect(),
            addresses: [(String::new(), address.parse().expect("an address"))].into(),
            ..Container::default()
        }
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
        assert!(why.contains("a lists brokers {1}"), "{why}");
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

    #[test]
    fn ports_are_blamed_only_if_none_is_published() {
        assert!(no_response(0).contains("publish each broker's port"));
        let why = no_response(3);
        assert!(why.contains("quorum") && !why.contains("publish "), "{why}");
    }
}
