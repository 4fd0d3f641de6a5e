//! Starts, signals and enters the nodes that are containers, and removes them.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::{ContainerStateStatusEnum, VolumeCreateRequest};
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use nemesis_core::agent::counters::ProcessCounters;
use nemesis_core::agent::{AgentCommand, AgentReply};
use nemesis_core::{
    ClockReading, Cluster, ClusterChange, ClusterError, Listener, NodeId, NodeState, Skew,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use super::containers::DATA;
use super::image::PROGRAM;
use super::launcher::{AgentImage, Launcher};
use super::signals::PausedBy;
use super::{Containers, POLL, agent, clocks, engine, heal, logs, signals};
use crate::runtime::exits::LogStart;
use crate::runtime::host::{Host, NodeSignal};
use crate::runtime::plan::{API_VERSIONS, KILL_TIMEOUT, Node};
use crate::runtime::proxies::ClientProxies;
use crate::runtime::{
    Healed, Runtime, RuntimeError, RuntimeKind, changes, data, lock, refused, startup,
};
use crate::target_file::Task;

#[async_trait]
impl Host for Containers {
    const KIND: RuntimeKind = RuntimeKind::Docker;

    async fn start_process(&self, node: NodeId) -> Result<(), ClusterError> {
        lock(&self.platform.signalled).remove(&node);
        self.init(node).await?;
        let log = LogStart::of(self.layout.log_file(node));
        let output = self.start_logged(node, &self.broker(node)).await?;
        let end = logs::until_exit(self.docker().clone(), self.broker(node), output);
        self.layout.exits.watch(node, log, end);
        Ok(())
    }

    async fn signal(&self, node: NodeId, signal: NodeSignal) -> Result<(), ClusterError> {
        match signal {
            NodeSignal::Kill => self.kill_container(node).await,
            NodeSignal::Terminate(grace) => {
                let seconds = i32::try_from(grace.as_secs().max(1)).unwrap_or(i32::MAX);
                let stopped = signals::stop(self.docker(), &self.broker(node), seconds).await;
                self.layout.note_end(node);
                stopped.map_err(engine::on(node, "stopping the broker"))
            }
            NodeSignal::Pause => {
                let paused = signals::pause(self.docker(), &self.broker(node)).await;
                if paused.map_err(engine::on(node, "pausing the broker"))? == PausedBy::Signal {
                    lock(&self.platform.signalled).insert(node);
                }
                Ok(())
            }
            NodeSignal::Resume => {
                if self.state(node).await? != NodeState::Paused {
                    return Ok(());
                }
                let resumed = signals::resume(self.docker(), &self.broker(node)).await;
                resumed.map_err(engine::on(node, "resuming the broker"))?;
                lock(&self.platform.signalled).remove(&node);
                Ok(())
            }
        }
    }

    async fn process_state(&self, node: NodeId) -> Result<NodeState, ClusterError> {
        let state = engine::state(self.docker(), &self.broker(node)).await;
        let state = state.map_err(engine::on(node, "reading the broker's state"))?;
        Ok(match state.status {
            Some(ContainerStateStatusEnum::RUNNING)
                if lock(&self.platform.signalled).contains(&node) =>
            {
                NodeState::Paused
            }
            Some(ContainerStateStatusEnum::RUNNING) => NodeState::Running,
            Some(ContainerStateStatusEnum::PAUSED) => NodeState::Paused,
            _ => NodeState::Stopped {
                code: state.exit_code.and_then(|code| i32::try_from(code).ok()),
            },
        })
    }

    async fn run_agent(
        &self,
        node: NodeId,
        request: &AgentCommand,
    ) -> Result<AgentReply, ClusterError> {
        let program = self.platform.agent.words(PROGRAM);
        let reply = agent::execute(self.docker(), &self.sidecar(node), &program, request).await;
        reply.map_err(|why| refused(format!("the agent's `{}`", request.name()), node, why))
    }

    async fn run_task(
        &self,
        node: NodeId,
        task: Task,
        limit: Duration,
    ) -> Result<Option<i64>, ClusterError> {
        match self.launch(node)?.tasks.remove(&task) {
            Some(line) => self.run_beside(node, (task.key(), line), limit).await,
            None => Ok(Some(0)),
        }
    }

    async fn connect(
        &self,
        node: &Node,
        listener: Listener,
        limit: Duration,
    ) -> Result<Option<Duration>, ClusterError> {
        let to = match listener {
            Listener::Client => self.kafka_proxies.bypass(node),
            Listener::Admin => node.admin,
            other => SocketAddr::from((node.ip, self.ports().of(other))),
        };
        let begin = Instant::now();
        let reaching = async {
            let mut stream = tokio::net::TcpStream::connect(to).await?;
            if !self.platform.access.is_direct() {
                // The engine's proxy accepts every connection, so only a response counts.
                stream.write_all(API_VERSIONS.as_bytes()).await?;
                stream.read_u8().await?;
            }
            Ok::<_, std::io::Error>(())
        };
        let reached = timeout(limit, reaching).await;
        Ok(matches!(reached, Ok(Ok(()))).then(|| begin.elapsed()))
    }

    /// Its volumes and its sidecar stay.
    async fn recreate(&self, node: NodeId) -> Result<(), ClusterError> {
        self.remove(node, &self.broker(node)).await?;
        self.create(node).await
    }

    async fn apply_change(&self, change: ClusterChange) -> Result<(), ClusterError> {
        changes::change(self, &self.layout, change).await
    }

    async fn failed_agents(&self) -> Vec<String> {
        self.failed_sidecars().await
    }

    async fn counters(
        &self,
        node: NodeId,
        port: u16,
    ) -> Result<Option<ProcessCounters>, ClusterError> {
        let launcher = Launcher {
            docker: self.docker().clone(),
            image: AgentImage::new(self.platform.images.agent.clone(), &self.platform.agent),
            labels: self.platform.labels.clone(),
        };
        let counters = launcher.counters(&self.broker(node), port).await;
        counters
            .map(Some)
            .map_err(|why| refused("reading counters", node, why))
    }

    async fn release(&self, node: NodeId) -> Result<Option<String>, ClusterError> {
        let name = self.broker(node);
        let inspect = || self.docker().inspect_container(&name, None);
        let found = engine::retry_unparsable(inspect).await;
        let image = found
            .map_err(engine::on(node, "reading the release"))?
            .image;
        let launch = self.launch(node)?;
        Ok(Some(changes::release_of(image.as_deref(), &launch)))
    }

    async fn skew_clock(&self, node: NodeId, skew: Skew) -> Result<(), ClusterError> {
        let set = match &self.platform.clocks {
            Some(clocks) => clocks.set(node, skew).map_err(|error| error.to_string()),
            None => Err("this run was started without support for clock faults".to_owned()),
        };
        set.map_err(|why| clocks::refused(node, why))
    }

    async fn query_clock(&self, node: NodeId) -> Result<ClockReading, ClusterError> {
        let ids = Vec::from_iter(self.nodes().into_iter().map(|node| node.0 as i32));
        let connector = self.layout.spec.connector.as_deref();
        let address = self.direct_address(node)?.to_string();
        let limits = &self.layout.limits;
        let reading = clocks::read(&address, connector, limits, &ids, node.0 as i32).await;
        reading.map_err(|error| clocks::refused(node, error.to_string()))
    }

    fn addresses_of_clients(&self) -> Vec<Ipv4Addr> {
        vec![self.platform.access.client_address(self.platform.subnet)]
    }

    async fn replace_data(&self, node: NodeId) -> Result<u64, ClusterError> {
        if self.has_disk(node) {
            return self.layout.empty_host_dirs(node);
        }
        self.replace_volumes(node).await
    }

    async fn copy_out(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        let what = "copying the data directory";
        let io = |error: std::io::Error| refused(what, node, error);
        if let Some(volume) = self.volume_here(node).await {
            return data::link_or_copy(&volume, to).map_err(io);
        }
        std::fs::create_dir(to).map_err(io)?;
        let packed_path = to.with_extension("tar");
        let mut packed = std::fs::File::create_new(&packed_path).map_err(io)?;
        let name = self.broker(node);
        let mut pieces = self.download(&name, DATA);
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(engine::on(node, what))?;
            packed.write_all(&piece).map_err(io)?;
        }
        unpack(&packed_path, to).map_err(io)?;
        std::fs::remove_file(&packed_path).map_err(io)
    }

    /// Data that only the engine can read arrives as archives, which are cut off at the limit.
    async fn save_out(&self, node: NodeId, to: &Path) -> std::io::Result<()> {
        let dirs = self.data_dirs(node);
        let is_one_volume = dirs.len() == 1 || self.has_disk(node);
        if let Some(volume) = self.volume_here(node).await.filter(|_| is_one_volume) {
            return data::save(volume, to).await;
        }
        data::make_private(to)?;
        let name = self.broker(node);
        let mut room = data::SAVED_BYTES as usize;
        for (number, dir) in (1..).zip(dirs) {
            let mut archive = std::fs::File::create_new(to.join(format!("{number}.tar")))?;
            let mut pieces = self.download(&name, &dir);
            while let Some(piece) = pieces.next().await.filter(|_| room > 0) {
                let mut piece = piece.map_err(std::io::Error::other)?;
                piece.truncate(room);
                room -= piece.len();
                archive.write_all(&piece)?;
            }
        }
        Ok(())
    }

    /// The host directory of a node's data, if the engine is local and this user can read it. That
    /// avoids a copy through the engine.
    async fn volume_here(&self, id: NodeId) -> Option<PathBuf> {
        if let Some(disk) = self.disks.0.get(&id).filter(|_| self.has_disk(id)) {
            return Some(disk.at().to_owned());
        }
        let name = self.volume(id, 0);
        let volume = self.docker().inspect_volume(&name).await.ok()?;
        let path = PathBuf::from(volume.mountpoint);
        std::fs::read_dir(&path).is_ok().then_some(path)
    }

    async fn prepare_to_keep(&self) -> Result<(), RuntimeError> {
        self.restart_detached().await?;
        let mut labels = self.platform.labels.clone();
        labels.insert(engine::KEPT.to_owned(), String::new());
        let mark = VolumeCreateRequest {
            name: Some(format!("harness-{}-kept", self.layout.spec.run_id)),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        let created = self.docker().create_volume(mark).await;
        created.map_err(engine::failed("marking the cluster as kept".to_owned()))?;
        Ok(())
    }

    fn mark_as_kept(&self) -> Result<(), RuntimeError> {
        if (!self.disks.0.is_empty() || self.platform.clocks.is_some()) && !self.is_detached() {
            return Err(RuntimeError::failed(
                "keeping the cluster",
                "the disks and clocks that faults act on stop working when the harness exits",
            ));
        }
        let mark = heal::kept_mark(&self.layout.spec.journal);
        let marking = format!("writing {}", mark.display());
        std::fs::write(&mark, &self.layout.spec.run_id).map_err(RuntimeError::at(marking))
    }

    async fn remove_nodes(&self) -> Result<(), RuntimeError> {
        for node in Vec::from_iter(self.layout.ids()) {
            self.layout.exits.expect_end(node).await;
        }
        heal::remove_run(self.docker(), &self.layout.spec.run_id).await?;
        Ok(())
    }
}

impl Containers {
    async fn kill_container(&self, node: NodeId) -> Result<(), ClusterError> {
        // A frozen process receives the signal only when it is thawed.
        let _ = self.docker().unpause_container(&self.broker(node)).await;
        let killed = signals::send(self.docker(), &self.broker(node), "KILL").await;
        killed.map_err(engine::on(node, "kill -9 of the broker"))?;
        let deadline = Instant::now() + KILL_TIMEOUT;
        while !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            if Instant::now() >= deadline {
                let (what, limit) = ("kill -9 of the broker".to_owned(), KILL_TIMEOUT);
                return Err(ClusterError::TimedOut { what, node, limit });
            }
            sleep(POLL).await;
        }
        self.layout.note_end(node);
        Ok(())
    }

    /// Restarts the brokers without what ends with this process, if they use any of it.
    async fn restart_detached(&self) -> Result<(), RuntimeError> {
        let (spec, all) = (&self.layout.spec, Vec::from_iter(self.layout.ids()));
        let advertises_proxies =
            spec.wire && matches!(self.kafka_proxies, ClientProxies::Advertised(_));
        self.detached.store(true, Ordering::Relaxed);
        if !spec.disks && !spec.clocks && !advertises_proxies {
            return Ok(());
        }
        try_join_all(all.iter().copied().map(|node| self.kill(node))).await?;
        for node in all {
            self.recreate_detached(node).await?;
        }
        self.disks.unmount().await?;
        data::remove(&spec.dir, &mut Healed::default())?;
        startup::start_all(self, &self.layout).await
    }
}

/// Unpacks what is under the archive's one top directory.
fn unpack(packed: &Path, to: &Path) -> std::io::Result<()> {
    let mut archive = tar::Archive::new(std::fs::File::open(packed)?);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let inner: PathBuf = path.components().skip(1).collect();
        let plain = inner
            .components()
            .all(|part| matches!(part, std::path::Component::Normal(_)));
        if !plain || inner.as_os_str().is_empty() {
            continue;
        }
        let kind = entry.header().entry_type();
        if kind.is_dir() {
            std::fs::create_dir_all(to.join(&inner))?;
        } else if kind.is_file() {
            std::io::copy(&mut entry, &mut std::fs::File::create(to.join(&inner))?)?;
        }
    }
    Ok(())
}
