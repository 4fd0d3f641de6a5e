//! Finds the brokers, and a listener whose advertised addresses respond from here.
//!
//! Each port that a pod or its Services declare is asked for Metadata through `kubectl
//! port-forward`, which changes nothing. Tests never use such a tunnel: it ends with its pod, and
//! would add faults of its own.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use harness_base::interrupt;
use harness_kafka::kafka::{BrokerView, Conn, RequestError, describe_cluster};
use harness_kafka::security::Connector;
use nemesis_core::agent::pod::ProcessRequest;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::{Instant, sleep, timeout};

use super::containers::{Launcher, ask};
use super::objects::{List, Pod, Service};
use super::selection::{Purpose, RETRY_BACKOFF, Selection};
use crate::kubernetes::Right;

/// The first timeout for a port, which may not speak the Kafka protocol.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Parts of the names that operators and charts give to the port between brokers.
pub const REPLICATION_NAMES: [&str; 3] = ["replication", "interbroker", "inter-broker"];
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(20);
/// A pod can be ready a little before its broker is listed.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(8);
const USUAL_PORT: u16 = 9092;
const PODS_AT_ONCE: usize = 4;

/// A port of a pod that has responded to Metadata.
#[derive(Clone, Debug, Default)]
pub struct Listener {
    pub pod: String,
    pub port: u16,
    /// Sorted by id.
    pub brokers: Vec<BrokerView>,
}

/// A cluster, as it can be seen without agents.
#[derive(Clone, Debug, Default)]
pub struct Outline {
    pub pods: Vec<Pod>,
    /// The names of the pods that run brokers.
    pub broker_pods: BTreeSet<String>,
    /// Those that are more likely meant for clients come first.
    pub listeners: Vec<Listener>,
    pub missing_rights: Vec<Right>,
    /// The timeout within which the brokers have responded.
    pub request_timeout: Duration,
}

/// Why the pods are not one whole cluster.
enum Mismatch {
    /// Some brokers respond, and are not listed yet.
    Forming(String),
    /// The selector is probably wrong, which the user should learn quickly.
    WrongPods(String),
}

impl Outline {
    pub async fn find(
        selection: &Selection,
        connector: Option<&Connector>,
    ) -> Result<Self, String> {
        let mut outline = Self {
            missing_rights: selection.check_rights().await?,
            pods: selection.ready_pods().await?,
            request_timeout: REQUEST_TIMEOUT.max(selection.limits.least_client_timeout()),
            ..Self::default()
        };
        let services: List<Service> = selection.kubectl().json(&["get", "services"]).await?;
        let mut finder = Finder {
            selection,
            connector: connector.map(Connector::for_tunnel),
            services: services.items,
            launcher: None,
            request_timeout: outline.request_timeout,
        };
        let began = Instant::now();
        let mut sampled = outline.sample(&finder).await;
        if outline.listeners.is_empty() && began.elapsed() >= outline.request_timeout {
            // The brokers may be slow.
            outline.request_timeout = REQUEST_TIMEOUT.max(selection.limits.response().time());
            finder.request_timeout = outline.request_timeout;
            sampled = outline.sample(&finder).await;
        }
        if sampled.is_ok() {
            return Ok(outline);
        }
        if outline.listeners.is_empty() {
            finder.check_refusals()?;
            if selection.purpose != Purpose::Description {
                let launcher =
                    Launcher::tried(selection, &outline.pods, &outline.missing_rights).await?;
                // If the selector is wrong, only one pod gets an agent.
                let with_data = outline.pods.iter().find(|pod| !pod.claims().is_empty());
                let responses = finder
                    .ask_by_agent(&launcher, with_data.unwrap_or(&outline.pods[0]))
                    .await?;
                finder.launcher = responses.iter().any(Option::is_some).then_some(launcher);
            }
        }
        let deadline = Instant::now() + FORMATION_TIMEOUT;
        let wait = selection.limits.start().wait(&interrupt::is_interrupted);
        loop {
            outline.listeners = finder.ask_all(&outline.pods).await;
            let responding = outline.listeners.iter().map(|found| found.pod.clone());
            outline.broker_pods = responding.collect();
            if selection.is_leaderless {
                outline.unite_listeners();
            }
            match outline.check(selection) {
                Ok(()) => return Ok(outline),
                Err(Mismatch::Forming(why)) => {
                    wait.check(why).map_err(|unmet| unmet.to_string())?
                }
                Err(Mismatch::WrongPods(why)) if Instant::now() >= deadline => return Err(why),
                Err(Mismatch::WrongPods(_)) => {}
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// Asks one pod of each workload, which is enough if the others are like it.
    async fn sample(&mut self, finder: &Finder<'_>) -> Result<(), Mismatch> {
        let mut groups = BTreeSet::new();
        let mut samples = self.pods.clone();
        samples.retain(|pod| groups.insert(pod.group().to_owned()));
        self.listeners = finder.ask_all(&samples).await;
        samples.retain(|pod| self.listeners.iter().any(|found| found.pod == pod.name()));
        let is_broker = |pod: &&Pod| samples.iter().any(|sample| sample.group() == pod.group());
        let brokers = self.pods.iter().filter(is_broker);
        self.broker_pods = brokers.map(|pod| pod.name().to_owned()).collect();
        self.check(finder.selection)
    }

    /// Gives each listener the brokers that any pod lists at its port.
    fn unite_listeners(&mut self) {
        let all = self.listeners.clone();
        for listener in &mut self.listeners {
            let alike = all.iter().filter(|other| other.port == listener.port);
            listener.brokers = alike.flat_map(|other| other.brokers.clone()).collect();
            listener.brokers.sort_by_key(|broker| broker.id);
            listener.brokers.dedup_by_key(|broker| broker.id);
        }
    }

    /// Checks that the pods are one whole cluster.
    fn check(&self, selection: &Selection) -> Result<(), Mismatch> {
        let Some(fullest) = self
            .listeners
            .iter()
            .max_by_key(|found| found.brokers.len())
        else {
            return Err(Mismatch::WrongPods(format!(
                "no pod of {selection} responds to a Metadata request; select the brokers' pods, \
                 declare their client port as a containerPort, and give --client-config-file if \
                 they need TLS or SASL, or raise {}",
                selection.limits.response()
            )));
        };
        let addresses_of = |pod: &str| {
            let listeners = self.listeners.iter().filter(|found| found.pod == pod);
            let brokers = listeners.flat_map(|found| &found.brokers);
            BTreeSet::from_iter(brokers.map(|broker| broker.address.clone()))
        };
        let known = addresses_of(&fullest.pod);
        let is_foreign = |found: &&Listener| addresses_of(&found.pod).is_disjoint(&known);
        if let Some(foreign) = self.listeners.iter().find(is_foreign) {
            return Err(Mismatch::WrongPods(format!(
                "the selector {selection} matches two clusters, since the pods {} and {} list \
                 different brokers; add a label that only one cluster has, or --leaderless if each \
                 lists only its zone",
                foreign.pod, fullest.pod
            )));
        }
        let (listed, selected) = (fullest.brokers.len(), self.broker_pods.len());
        if listed != selected {
            let why = format!(
                "the selector {selection} matches the pods of {selected} brokers, but pod {} \
                 lists {listed}; it must match every broker of one cluster",
                fullest.pod
            );
            return Err(match listed < selected {
                true => Mismatch::Forming(why),
                false => Mismatch::WrongPods(why),
            });
        }
        Ok(())
    }

    /// The best listener at which every broker responds from here. A rejected login is an error.
    pub async fn reachable(
        &self,
        connector: Option<&Connector>,
    ) -> Result<Option<Listener>, String> {
        let within = self.request_timeout;
        let mut rejection = None;
        let mut complete = self.listeners.clone();
        complete.retain(|listener| listener.brokers.len() == self.broker_pods.len());
        // A Service gets its endpoint a moment after the pod is ready.
        for wait in [Duration::ZERO, RETRY_BACKOFF * 2] {
            sleep(wait).await;
            let tries = complete.iter().map(|listener| {
                let brokers = listener.brokers.iter();
                join_all(brokers.map(|broker| brokers_at(&broker.address, connector, within)))
            });
            for (listener, responses) in complete.iter().zip(join_all(tries).await) {
                let agreeing = responses.iter().flatten().filter(|listed| {
                    listed
                        .iter()
                        .all(|broker| listener.brokers.contains(broker))
                });
                if agreeing.count() == responses.len() {
                    return Ok(Some(listener.clone()));
                }
                let mut errors = responses.into_iter().filter_map(Result::err);
                let denied = errors.find(|error| matches!(error, RequestError::Denied { .. }));
                rejection = rejection.or(denied);
            }
        }
        rejection.map_or(Ok(None), |error| Err(error.to_string()))
    }
}

async fn brokers_at(
    address: &str,
    connector: Option<&Connector>,
    within: Duration,
) -> Result<Vec<BrokerView>, RequestError> {
    let mut connection = Conn::secured(address, connector, within).await?;
    let mut view = describe_cluster(&mut connection, None, within).await?;
    view.brokers.sort_by_key(|broker| broker.id);
    Ok(view.brokers)
}

struct Finder<'a> {
    selection: &'a Selection,
    connector: Option<Connector>,
    services: Vec<Service>,
    /// If there is one, agents find the ports.
    launcher: Option<Launcher>,
    request_timeout: Duration,
}

impl Finder<'_> {
    fn check_refusals(&self) -> Result<(), String> {
        let refusals = Vec::from_iter(self.connector.iter().flat_map(Connector::take_refusals));
        if refusals.is_empty() {
            return Ok(());
        }
        Err(format!(
            "no port of the pods of {} accepts the client's settings through `kubectl \
             port-forward`: {}",
            self.selection,
            refusals.join("; ")
        ))
    }

    async fn ask_all(&self, pods: &[Pod]) -> Vec<Listener> {
        let asked = stream::iter(pods).map(|pod| self.ask_pod(pod));
        asked.buffered(PODS_AT_ONCE).concat().await
    }

    async fn ask_pod(&self, pod: &Pod) -> Vec<Listener> {
        let responses = match &self.launcher {
            Some(launcher) => self.ask_by_agent(launcher, pod).await.unwrap_or_default(),
            None => {
                let ports = self.declared_ports(pod).into_iter();
                join_all(ports.map(|port| self.ask_port(pod, port))).await
            }
        };
        let mut listeners = Vec::from_iter(responses.into_iter().flatten());
        let mut containers = pod.spec.containers.iter();
        let internal = containers.find_map(|container| container.port_named(&REPLICATION_NAMES));
        listeners.sort_by_key(|found| (Some(found.port) == internal, found.port != USUAL_PORT));
        listeners
    }

    fn declared_ports(&self, pod: &Pod) -> BTreeSet<u16> {
        let own = pod
            .spec
            .containers
            .iter()
            .flat_map(|container| &container.ports);
        let mut ports = BTreeSet::from_iter(own.map(|port| port.container_port));
        for Service { spec } in &self.services {
            let has_label = |(name, value)| pod.metadata.labels.get(name) == Some(value);
            if !spec.selector.is_empty() && spec.selector.iter().all(has_label) {
                let targets = spec
                    .ports
                    .iter()
                    .filter_map(|port| port["targetPort"].as_u64());
                ports.extend(targets.flat_map(u16::try_from));
            }
        }
        ports
    }

    /// For ports that are not declared, or not bound to the loopback address, where tunnels end.
    async fn ask_by_agent(
        &self,
        launcher: &Launcher,
        pod: &Pod,
    ) -> Result<Vec<Option<Listener>>, String> {
        let inspected = launcher.inspect(pod, None).await?;
        let session = &inspected.session;
        let relayed = |port: u16| async move {
            let relay = ProcessRequest::Relay(SocketAddrV4::new(pod.address()?, port));
            let listener = self.ask_port(pod, ask(session, relay).await.ok()?).await?;
            Some(Listener { port, ..listener })
        };
        let listeners = inspected.inspection.survey.listeners.iter();
        let responses = join_all(listeners.map(|(port, _)| relayed(*port))).await;
        session.close().await;
        Ok(responses)
    }

    /// Each port has a tunnel of its own, because kubectl exits when a connection is refused.
    async fn ask_port(&self, pod: &Pod, port: u16) -> Option<Listener> {
        let ports = format!(":{port}");
        let arguments = ["port-forward", "--address=127.0.0.1", pod.name(), &ports];
        let mut tunnel = self.selection.spawn(&arguments).ok()?;
        let mut lines = BufReader::new(tunnel.stdout.take()?).lines();
        // It prints `Forwarding from 127.0.0.1:41234 -> 9092`.
        let line = timeout(TUNNEL_TIMEOUT, lines.next_line())
            .await
            .ok()?
            .ok()??;
        let address = line
            .split(' ')
            .find(|word| word.starts_with("127.0.0.1:"))?;
        let brokers = brokers_at(address, self.connector.as_ref(), self.request_timeout)
            .await
            .ok()?;
        let pod = pod.name().to_owned();
        (!brokers.is_empty()).then_some(Listener { pod, port, brokers })
    }
}
