//! [`Runtime`] for containers: addresses, logs, copying data, and teardown.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use bollard::models::VolumeCreateRequest;
use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use harness_base::limits::Limits;
use nemesis_core::{Cluster, ClusterError, NodeId, NodeState};

use super::containers::DATA;
use super::{Containers, engine, heal};
use crate::runtime::changes::Host;
use crate::runtime::exits::Exits;
use crate::runtime::layout::Layout;
use crate::runtime::proxies::ClientProxies;
use crate::runtime::{Healed, Runtime, RuntimeError, RuntimeKind, data, refused, startup};
use crate::target_file::Task;

#[async_trait]
impl Runtime for Containers {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Docker
    }

    fn run_id(&self) -> &str {
        &self.layout.spec.run_id
    }

    fn limits(&self) -> Limits {
        self.layout.limits.clone()
    }

    fn exits(&self) -> Option<&Exits> {
        Some(&self.layout.exits)
    }

    async fn own_failures(&self) -> Vec<String> {
        let mut failures = self.disks.failures().await;
        failures.extend(self.failed_sidecars().await);
        failures
    }

    fn client_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        match self.is_detached() {
            true => self.direct_address(node),
            false => self.known(node).map(|node| node.client),
        }
    }

    fn direct_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        Ok(self.kafka_proxies.bypass(self.known(node)?))
    }

    fn bootstrap(&self) -> String {
        if !self.is_detached() {
            return self.kafka_proxies.bootstrap(&self.layout, &self.nodes);
        }
        let addresses = self
            .nodes()
            .into_iter()
            .flat_map(|it| self.direct_address(it));
        Vec::from_iter(addresses.map(|at| at.to_string())).join(",")
    }

    fn restarts(&self) -> bool {
        self.layout.keeps_data()
    }

    fn admin_address(&self, node: NodeId) -> Result<SocketAddr, ClusterError> {
        self.known(node).map(|node| node.admin)
    }

    fn log_file(&self, node: NodeId) -> Result<PathBuf, ClusterError> {
        Ok(self.layout.log_file(self.known(node)?.id))
    }

    async fn copy_data(&self, node: NodeId, to: &Path) -> Result<(), ClusterError> {
        let what = "copying the data directory";
        if !matches!(self.state(node).await?, NodeState::Stopped { .. }) {
            return Err(refused(what, node, "the broker is running"));
        }
        let io = |error: std::io::Error| refused(what, node, error);
        if let Some(volume) = self.volume_here(node).await {
            return data::link_or_copy(&volume, to).map_err(io);
        }
        std::fs::create_dir(to).map_err(io)?;
        let packed_path = to.with_extension("tar");
        let mut packed = std::fs::File::create_new(&packed_path).map_err(io)?;
        let options = DownloadFromContainerOptionsBuilder::default()
            .path(DATA)
            .build();
        let name = self.broker(node);
        let mut pieces = self.docker.download_from_container(&name, Some(options));
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(engine::on(node, what))?;
            packed.write_all(&piece).map_err(io)?;
        }
        unpack(&packed_path, to).map_err(io)?;
        std::fs::remove_file(&packed_path).map_err(io)
    }

    /// Volumes are on a separate mount, so a copy could not use hard links.
    async fn data_in_place(&self, node: NodeId) -> Option<PathBuf> {
        let stopped = matches!(self.state(node).await, Ok(NodeState::Stopped { .. }));
        self.volume_here(node).await.filter(|_| stopped)
    }

    async fn detach(&self) -> Result<(), RuntimeError> {
        self.restart_detached().await?;
        let mut labels = self.labels.clone();
        labels.insert(engine::KEPT.to_owned(), String::new());
        let mark = VolumeCreateRequest {
            name: Some(format!("harness-{}-kept", self.layout.spec.run_id)),
            labels: Some(labels),
            ..VolumeCreateRequest::default()
        };
        let created = self.docker.create_volume(mark).await;
        created.map_err(engine::failed("marking the cluster as kept".to_owned()))?;
        Ok(())
    }

    fn proxies_in_front(&self) -> Vec<SocketAddr> {
        self.layout.proxies_in_front(&self.nodes)
    }

    async fn is_ready(&self, node: NodeId) -> Result<bool, ClusterError> {
        let code = self.run_task(node, Task::Ready, startup::READY_ATTEMPT);
        Ok(code.await? == Some(0))
    }

    fn keep(&self) -> Result<(), RuntimeError> {
        if (!self.disks.0.is_empty() || self.clocks.is_some()) && !self.is_detached() {
            return Err(RuntimeError::failed(
                "keeping the cluster",
                "the disks and clocks that faults act on stop working when the harness exits",
            ));
        }
        let mark = heal::kept_mark(&self.layout.spec.journal);
        let marking = format!("writing {}", mark.display());
        std::fs::write(&mark, &self.layout.spec.run_id).map_err(RuntimeError::at(marking))
    }

    async fn down(&self) -> Result<(), RuntimeError> {
        for node in Vec::from_iter(self.layout.ids()) {
            self.layout.exits.expect_end(node).await;
        }
        heal::remove_run(&self.docker, &self.layout.spec.run_id).await?;
        self.disks.unmount().await?;
        data::remove(&self.layout.spec.dir, &mut Healed::default())
    }
}

impl Containers {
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

#[async_trait]
impl Host for Containers {
    fn layout(&self) -> &Layout {
        &self.layout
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

    /// Its volumes and its sidecar stay.
    async fn recreate(&self, node: NodeId) -> Result<(), ClusterError> {
        self.remove(node, &self.broker(node)).await?;
        self.create(node).await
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
