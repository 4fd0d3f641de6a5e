//! A project's published ports, for a harness that runs in a container.
//!
//! Brokers advertise `localhost`, which there is not the machine that publishes their ports. So the
//! harness joins the project's networks, and serves those ports on its own loopback address.

use std::net::{Ipv4Addr, TcpListener};
use std::thread::{self, JoinHandle};

use bollard::Docker;
use futures_util::future::join_all;
use harness_base::threads::block_on;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::containers::{self, Container};
use crate::runtime::docker::engine;
use crate::runtime::docker::own_container::{self, OwnContainer};

/// Dropping it closes the ports, and leaves the networks.
pub struct PublishedPorts {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

struct Forwarding {
    listener: TcpListener,
    container: String,
    port: u16,
}

fn isolated_container() -> Option<&'static OwnContainer> {
    own_container::get().filter(|own| own.has_own_network())
}

/// A copy publishes new ports on new networks in each run, which only the host's network reaches.
pub fn check_copy_is_reachable() -> Result<(), String> {
    let why = "the harness's own container does not reach a copy's ports; give `docker run` the \
               flag --network host";
    isolated_container().map_or(Ok(()), |_| Err(why.to_owned()))
}

impl PublishedPorts {
    /// Returns `None` if the harness reaches the ports as they are.
    pub async fn reach(docker: &Docker, all: &[Container]) -> Result<Option<Self>, String> {
        let Some(own) = isolated_container() else {
            return Ok(None);
        };
        let mut joined = Vec::new();
        let mut forwardings = Vec::new();
        for container in all.iter().filter(|container| !container.ports.is_empty()) {
            for network in container.addresses.keys() {
                if own.join(docker, network, None).await? {
                    joined.push(network.clone());
                }
            }
            for (&published, &port) in &container.ports {
                // In a series of runs, the first process serves the port already.
                if let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, published)) {
                    forwardings.push(Forwarding {
                        listener,
                        container: container.name.clone(),
                        port,
                    });
                }
            }
        }
        // A driver outlives the runtime in which it is opened.
        let (stop, stopped) = oneshot::channel();
        let thread = thread::spawn(move || {
            // Without a runtime or an engine the ports close, and the brokers are not found.
            let _ = block_on(serve(own, forwardings, joined, stopped));
        });
        Ok(Some(Self {
            stop: Some(stop),
            thread: Some(thread),
        }))
    }
}

impl Drop for PublishedPorts {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn serve(
    own: &OwnContainer,
    forwardings: Vec<Forwarding>,
    joined: Vec<String>,
    stopped: oneshot::Receiver<()>,
) -> Result<(), String> {
    let docker = engine::connect().await?;
    let all = join_all(forwardings.into_iter().map(|one| one.accept(&docker)));
    let forward = async {
        all.await;
        std::future::pending().await
    };
    tokio::select! {
        _ = stopped => {}
        () = forward => {}
    }
    for network in joined {
        own.leave(&docker, &network).await;
    }
    Ok(())
}

impl Forwarding {
    async fn accept(self, docker: &Docker) -> std::io::Result<()> {
        self.listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(self.listener)?;
        loop {
            match listener.accept().await {
                Ok((client, _)) => {
                    let container = self.container.clone();
                    tokio::spawn(forward(client, docker.clone(), container, self.port));
                }
                // Other tasks must close their connections if the file descriptors have run out.
                Err(_) => tokio::task::yield_now().await,
            }
        }
    }
}

/// As with the engine's own proxy, a failure closes the client's connection.
async fn forward(
    mut client: TcpStream,
    docker: Docker,
    container: String,
    port: u16,
) -> Option<()> {
    // A container may have another address after each start.
    let found = containers::inspect(&docker, &container).await.ok()?;
    let addresses = containers::addresses_of(&found.network_settings?.networks?);
    let address = *addresses.values().next()?;
    let mut server = TcpStream::connect((address, port)).await.ok()?;
    client.set_nodelay(true).ok()?;
    server.set_nodelay(true).ok()?;
    let copied = tokio::io::copy_bidirectional(&mut client, &mut server).await;
    copied.ok().map(drop)
}
