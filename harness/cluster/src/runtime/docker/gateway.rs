//! The container that stands for the cluster on an application's networks.
//!
//! It passes every connection to the harness through its standard input and output. So no container
//! needs a route to the harness, which Docker Desktop, a rootless engine and many firewalls deny.

mod tunnel;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd as _;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bollard::container::{AttachContainerResults, LogOutput};
use bollard::models::{EndpointIpamConfig, EndpointSettings};
use futures_util::StreamExt as _;
use harness_base::threads::{block_on, lock};
use harness_kafka::wire::{self, Addresses};
use nemesis_core::agent::sidecar::READY;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use self::tunnel::{Outgoing, Request, Tunnel};
use super::launcher::{Launcher, Network};

/// The agent's command that runs [`main`].
pub const COMMAND: &str = "gateway";
/// The name under which it advertises every broker.
const HOST: &str = "harness-kafka";
const BUFFER_BYTES: usize = 256 << 10;

/// The names and ports at which a project's services expect Kafka.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Disguise {
    pub hosts: Vec<String>,
    pub ports: Vec<u16>,
}

/// Where the connections to each of the gateway's ports go.
struct Routes {
    tunnel: Arc<Tunnel>,
    /// By the gateway's port, the ports of the harness's proxies, which take turns.
    proxies: Mutex<BTreeMap<u16, Vec<u16>>>,
    turn: AtomicUsize,
}

impl Routes {
    fn add(&self, port: u16, proxies: Vec<u16>) {
        if lock(&self.proxies).insert(port, proxies).is_none() {
            self.tunnel.ask_to_listen(port);
        }
    }

    async fn connect(self: Arc<Self>, port: u16) -> io::Result<TcpStream> {
        let proxies = lock(&self.proxies).get(&port).cloned().unwrap_or_default();
        let turn = match proxies.len() {
            0 | 1 => 0,
            several => self.turn.fetch_add(1, Ordering::Relaxed) % several,
        };
        let proxy = proxies.get(turn).ok_or(io::ErrorKind::ConnectionRefused)?;
        TcpStream::connect((Ipv4Addr::LOCALHOST, *proxy)).await
    }
}

impl wire::Gateway for Routes {
    fn host(&self) -> &str {
        HOST
    }

    fn forward(&self, port: u16) {
        self.add(port, vec![port]);
    }
}

/// The harness's end. The container exits when this is dropped.
pub(super) struct Gateway {
    /// `bootstrap.servers` for the containers.
    pub bootstrap: String,
    hosts: Vec<String>,
    routes: Arc<Routes>,
    _proxies: Arc<Addresses>,
    /// It is taken when the container starts.
    outgoing: Mutex<Option<Outgoing>>,
    task: Mutex<Option<AbortHandle>>,
}

impl Gateway {
    /// Opens the proxies for the cluster at `bootstrap`, and starts no container yet.
    pub async fn new(bootstrap: &str, disguise: Disguise) -> io::Result<Self> {
        let (tunnel, outgoing) = Tunnel::new();
        let routes = Arc::new(Routes {
            tunnel,
            proxies: Mutex::default(),
            turn: AtomicUsize::new(0),
        });
        let proxies = Addresses::through(routes.clone());
        let bootstrap = proxies.begin(bootstrap).await?;
        let bootstrap_ports = Vec::from_iter(lock(&routes.proxies).keys().copied());
        for port in disguise.ports {
            if !bootstrap_ports.contains(&port) {
                routes.add(port, bootstrap_ports.clone());
            }
        }
        Ok(Self {
            bootstrap,
            hosts: [vec![HOST.to_owned()], disguise.hosts].concat(),
            routes,
            _proxies: proxies,
            outgoing: Mutex::new(Some(outgoing)),
            task: Mutex::default(),
        })
    }

    /// Starts the container on these networks, with the address that is given for each, if any.
    pub async fn start(
        &self,
        launcher: &Launcher,
        networks: &BTreeMap<String, Option<Ipv4Addr>>,
    ) -> Result<(), String> {
        let endpoint = |address: Option<Ipv4Addr>| EndpointSettings {
            aliases: Some(self.hosts.clone()),
            ipam_config: address.map(|address| EndpointIpamConfig {
                ipv4_address: Some(address.to_string()),
                ..EndpointIpamConfig::default()
            }),
            ..EndpointSettings::default()
        };
        let endpoints = networks
            .iter()
            .map(|(name, address)| (name.clone(), endpoint(*address)));
        let endpoints = BTreeMap::from_iter(endpoints);
        let container = launcher.serve(COMMAND, Network::Own(&endpoints)).await?;
        let outgoing = lock(&self.outgoing).take();
        let outgoing = outgoing.ok_or("the gateway has been started before")?;
        let task = tokio::spawn(carry(
            self.routes.clone(),
            outgoing,
            container.into_streams(),
        ));
        *lock(&self.task) = Some(task.abort_handle());
        Ok(())
    }

    pub fn has_failed(&self) -> bool {
        lock(&self.task).iter().any(AbortHandle::is_finished)
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        lock(&self.task).iter().for_each(AbortHandle::abort);
    }
}

/// Serves the container's connections until it exits.
async fn carry(routes: Arc<Routes>, outgoing: Outgoing, container: AttachContainerResults) {
    let AttachContainerResults { mut output, input } = container;
    let (mut received, frames) = tokio::io::duplex(BUFFER_BYTES);
    let receive = async {
        while let Some(Ok(piece)) = output.next().await {
            if let LogOutput::StdOut { message } = piece {
                received.write_all(&message).await?;
            }
        }
        io::Result::Ok(())
    };
    let mut connections = JoinSet::new();
    let serve = routes.tunnel.run(frames, outgoing, input, |request| {
        while connections.try_join_next().is_some() {}
        if let Request::Connect { port, stream } = request {
            connections.spawn(stream.carry(routes.clone().connect(port)));
        }
    });
    tokio::select! {
        _ = receive => {}
        _ = serve => {}
    }
}

/// The container's end, which runs until the harness closes its standard input.
pub fn main() -> ExitCode {
    match block_on(serve_standard_streams()) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

async fn serve_standard_streams() -> io::Result<()> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let input = tokio::fs::File::from_std(input);
    let mut output = tokio::fs::File::from_std(output);
    output.write_all(format!("{READY}\n").as_bytes()).await?;
    output.flush().await?;

    let (tunnel, outgoing) = Tunnel::new();
    let obey = |request| {
        // The port must be open before the next frame tells a client of it. A port that is taken
        // cannot be helped, and the client then reports it.
        if let Request::Listen { port } = request
            && let Ok(listener) = listen(port)
        {
            tokio::spawn(accept(listener, port, tunnel.clone()));
        }
    };
    tunnel.run(input, outgoing, output, obey).await
}

fn listen(port: u16) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

async fn accept(listener: TcpListener, port: u16, tunnel: Arc<Tunnel>) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let stream = tunnel.ask_to_connect(port);
                tokio::spawn(stream.carry(std::future::ready(Ok(client))));
            }
            // Other tasks must close their connections if the file descriptors have run out.
            Err(_) => tokio::task::yield_now().await,
        }
    }
}
