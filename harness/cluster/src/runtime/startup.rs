//! Starts the nodes of a new cluster in order, and reports at once those that do not start.

use std::convert::Infallible;
use std::net::SocketAddrV4;
use std::time::Duration;

use futures_util::future::try_join_all;
use harness_base::interrupt;
use harness_base::limits::Wait;
use nemesis_core::agent::{AgentCommand, Probe};
use nemesis_core::{ClusterError, NodeId, NodeState};
use tokio::time::{Instant, sleep};

use super::layout::Layout;
use super::{Runtime, RuntimeError, data};

const POLL: Duration = Duration::from_millis(200);
/// A process that neither listens nor logs for this long is probably not going to.
const QUIET: Duration = Duration::from_secs(5);

/// One execution of a target file's `ready` is ended after this time.
pub(super) const READY_ATTEMPT: Duration = Duration::from_secs(10);

/// Starts one service after another, each once the one before is ready, then the brokers, and then
/// the proxies in front of them.
pub(super) async fn start_all(cluster: &dyn Runtime, layout: &Layout) -> Result<(), RuntimeError> {
    let services = cluster.services();
    let mut groups = Vec::from_iter(
        services
            .chunk_by(|a, b| a.name == b.name)
            .map(|it| Vec::from_iter(it.iter().map(|it| it.node))),
    );
    groups.push(cluster.nodes());
    groups.sort_by_key(|nodes| layout.process(nodes[0]).is_some_and(|it| it.is_proxy));
    // A cluster that is to be kept is restarted even after an interrupt.
    let was_interrupted = interrupt::is_interrupted();
    let is_interrupted = || !was_interrupted && interrupt::is_interrupted();
    for nodes in groups {
        // The instances of a quorum may listen only once they have found each other.
        try_join_all(nodes.iter().copied().map(|it| cluster.start(it))).await?;
        let process = layout.process(nodes[0]);
        let wait = &layout.limits.start().wait(&is_interrupted);
        if let Some(port) = process.and_then(|it| it.port) {
            let listening = |node| until_listening(cluster, node, port, wait);
            try_join_all(nodes.iter().copied().map(listening)).await?;
        }
        if process.is_some_and(|it| it.has_ready()) {
            try_join_all(nodes.into_iter().map(|it| until_ready(cluster, it, wait))).await?;
        }
    }
    Ok(())
}

async fn until_ready(
    cluster: &dyn Runtime,
    id: NodeId,
    wait: &Wait<'_>,
) -> Result<(), RuntimeError> {
    let began = Instant::now();
    let what = format!(
        "the `ready` command of {} did not succeed",
        name(cluster, id)
    );
    while !cluster.is_ready(id).await? {
        check_running(cluster, id).await?;
        if let Err(unmet) = wait.check(&what) {
            let log = data::report_log(&cluster.log_file(id)?);
            return Err(RuntimeError::failed(unmet.to_string(), log));
        }
        sleep(POLL + began.elapsed() / 10).await;
    }
    Ok(())
}

/// Watches a cluster that has just been started, and returns why it will not come up: a process has
/// exited, or (with `watch_ports`) a broker has not opened its port in time. Otherwise it never
/// returns.
pub async fn startup_failure(cluster: &dyn Runtime, watch_ports: bool) -> RuntimeError {
    // The caller drops this future after an interrupt.
    let wait = cluster.limits().start().wait(&|| false);
    let ports = async {
        // Probes cost CPU time, and a fast broker is up before they would be of use.
        sleep(QUIET / 2).await;
        let port = cluster.ports().client;
        let nodes = cluster
            .nodes()
            .into_iter()
            .filter(|_| watch_ports && cluster.standbys() == 0);
        try_join_all(nodes.map(|node| until_listening(cluster, node, port, &wait))).await
    };
    let Err(error) = tokio::try_join!(ports, until_an_exit(cluster));
    error
}

async fn until_an_exit(cluster: &dyn Runtime) -> Result<Infallible, RuntimeError> {
    let services = cluster.services().into_iter().map(|it| it.node);
    let all = Vec::from_iter(services.chain(cluster.nodes()));
    loop {
        for node in &all {
            check_running(cluster, *node).await?;
        }
        sleep(POLL).await;
    }
}

pub(super) async fn until_listening(
    cluster: &dyn Runtime,
    id: NodeId,
    port: u16,
    wait: &Wait<'_>,
) -> Result<(), RuntimeError> {
    let began = Instant::now();
    let log = cluster.log_file(id)?;
    let (mut logged, mut quiet_since, mut warned) = (0, began, false);
    while !accepts(cluster, id, port).await? {
        check_running(cluster, id).await?;
        let size = log.metadata().map_or(0, |it| it.len());
        if size != logged {
            (logged, quiet_since) = (size, Instant::now());
        }
        let what = || {
            let name = name(cluster, id);
            format!("{name} has not opened port {port} on 0.0.0.0 or on its own address")
        };
        if let Err(unmet) = wait.check(what()) {
            let why = data::report_log(&log);
            return Err(RuntimeError::failed(unmet.to_string(), why));
        }
        if !warned && quiet_since.elapsed() > QUIET {
            notice!(
                "{} yet; waiting up to {}; {}",
                what(),
                wait.limit(),
                data::log_tail(&log)
            );
            warned = true;
        }
        sleep(POLL + began.elapsed() / 10).await;
    }
    Ok(())
}

/// Probes from the node's own network namespace, because a service publishes no port.
async fn accepts(cluster: &dyn Runtime, id: NodeId, port: u16) -> Result<bool, ClusterError> {
    let probe = AgentCommand::Probe(Probe {
        to: vec![SocketAddrV4::new(cluster.address(id)?, port)],
        timeout_ms: 1000,
        say: None,
    });
    let probes = cluster.agent(id, &probe).await?.probes;
    Ok(probes.iter().any(|probe| probe.connect_us.is_some()))
}

async fn check_running(cluster: &dyn Runtime, id: NodeId) -> Result<(), RuntimeError> {
    let NodeState::Stopped { code } = cluster.state(id).await? else {
        return Ok(());
    };
    // A container's last lines arrive after its exit, and a process's code once it is reaped.
    sleep(POLL).await;
    let code = match cluster.state(id).await? {
        NodeState::Stopped { code: later } => code.or(later),
        _ => code,
    };
    let how = match code {
        Some(0) => " with code 0 (it must stay in the foreground)".to_owned(),
        Some(code) => format!(" with code {code}"),
        None => String::new(),
    };
    let what = format!("{} exited{how} while starting", name(cluster, id));
    let log = data::report_log(&cluster.log_file(id)?);
    Err(RuntimeError::failed(what, log))
}

fn name(cluster: &dyn Runtime, id: NodeId) -> String {
    match cluster.services().into_iter().find(|it| it.node == id) {
        Some(service) => format!("the service {}", service.name),
        None => format!("broker {}", id.0),
    }
}
