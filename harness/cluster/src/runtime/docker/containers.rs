//! Creates the container of a broker or a service, with its volumes or its fault-injecting disk.

use std::collections::HashMap;

use std::time::Duration;

use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, HostConfig, HostConfigLogConfig, Mount, MountType, VolumeCreateRequest,
};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, DownloadFromContainerOptionsBuilder, RemoveVolumeOptions,
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use harness_base::starvation::{self, Subject};
use nemesis_core::agent::disk::PRELOAD;
use nemesis_core::{ClusterError, NodeId};
use tokio::time::{Instant, sleep};

use super::engine::{self, ignore_already_in_state, with_hint};
use super::image::PROGRAM;
use super::interceptor::{Interceptor, Overrides, preload_in};
use super::{Containers, POLL, ROOT, clocks, heal, logs, private};
use crate::runtime::layout::Dirs;
use crate::runtime::plan::{Node, Program};
use crate::runtime::{data, disks, lock, refused};
use crate::target_file::{CONTAINER_CONFIG, Launch};

/// The data directory of the harness's own programs.
pub const DATA: &str = "/data";

impl Containers {
    /// A node's data directories inside its container.
    pub(super) fn data_dirs(&self, id: NodeId) -> Vec<String> {
        let process = self.layout.process(id);
        process.map_or_else(|| vec![DATA.to_owned()], |process| process.data.clone())
    }

    /// A directory of a container, as the pieces of a tar archive.
    pub(super) fn download(
        &self,
        container: &str,
        dir: &str,
    ) -> impl Stream<Item = Result<Bytes, Error>> {
        let options = DownloadFromContainerOptionsBuilder::default().path(dir);
        self.docker()
            .download_from_container(container, Some(options.build()))
    }

    pub(super) fn volume(&self, id: NodeId, index: usize) -> String {
        match index {
            0 => self.broker(id),
            _ => format!("{}-{index}", self.broker(id)),
        }
    }

    pub(super) fn launch(&self, id: NodeId) -> Result<Launch, ClusterError> {
        let mut node: Node = *self.node(id)?;
        if self.is_detached() {
            node.client = self.kafka_proxies.bypass(&node);
        }
        let dirs = Dirs {
            data: &self.data_dirs(id),
            config: CONTAINER_CONFIG,
            in_container: true,
        };
        if let Some(launch) = self.layout.launch(&self.nodes, &node, &dirs)? {
            return Ok(launch);
        }
        let (program, more) = (self.layout.spec.program, &self.layout.spec.broker_args);
        let (image, entrypoint) = match program {
            Program::Echo => (
                &self.platform.images.agent,
                self.platform.agent.words(PROGRAM),
            ),
            _ => (&self.platform.images.broker, Vec::new()),
        };
        Ok(Launch {
            image: Some(image.clone()),
            entrypoint,
            command: program.arguments(&self.nodes, &node, DATA, more),
            ..Launch::default()
        })
    }

    /// Creates a node's container, but does not start it.
    pub(super) async fn create(&self, id: NodeId) -> Result<(), ClusterError> {
        let (name, launch) = (self.broker(id), self.launch(id)?);
        let container = self.create_as(id, &name, &launch).await?;
        lock(&self.platform.watched).insert(id, starvation::watch(Subject::Container(container)));
        if let (true, [dir]) = (self.has_disk(id), &self.data_dirs(id)[..]) {
            self.check_disk_is_seen(id, dir).await?;
        }
        Ok(())
    }

    /// Returns the container's id.
    async fn create_as(
        &self,
        id: NodeId,
        name: &str,
        launch: &Launch,
    ) -> Result<String, ClusterError> {
        let mut mounts = self.data_mounts(id).await?;
        let mut env = Vec::from_iter(launch.env.iter().map(|(k, v)| format!("{k}={v}")));
        let is_skewed = self.layout.is_broker(id) && !self.is_detached();
        if let Some(clocks) = self.platform.clocks.as_ref().filter(|_| is_skewed) {
            mounts.push(clocks.mount(id));
            let image = launch.image.as_deref().unwrap_or_default();
            let faked = clocks
                .environment_in(self.docker(), image, &self.platform.labels)
                .await;
            env.extend(faked.map_err(|why| clocks::refused(id, why))?);
        }
        let process = self.layout.process(id);
        let given = |words: &Vec<String>| (!words.is_empty()).then(|| words.clone());
        let mut entrypoint = given(&launch.entrypoint);
        let mut command = given(&launch.command);
        // The reference broker calls neither `sync` nor `syncfs`.
        if process.is_some() && self.has_disk(id) {
            let image = launch.image.as_deref().unwrap_or_default();
            let disk = &self.disks.0[&id];
            let interceptor =
                Interceptor::new(self.docker(), image, disk, &self.platform.agent).await;
            let interceptor =
                interceptor.map_err(|why| refused("creating a container", id, why))?;
            entrypoint = Some(interceptor.entrypoint(Overrides {
                entrypoint,
                command: command.take(),
                preload: preload_in(&env),
            }));
            env.retain(|line| !line.starts_with(&format!("{PRELOAD}=")));
            env.push(format!("{PRELOAD}="));
            for (source, target) in &interceptor.mounts {
                mounts.push(engine::read_only_mount(source, target));
            }
        }
        let mut security = vec!["no-new-privileges".to_owned()];
        if mounts.iter().any(|it| it.typ == Some(MountType::BIND)) {
            // SELinux keeps containers out of the user's files, and FUSE takes no label.
            security.push("label=disable".to_owned());
        }
        let log = HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(HashMap::from([("max-size".to_owned(), "20m".to_owned())])),
        };
        let body = ContainerCreateBody {
            image: launch.image.clone(),
            entrypoint,
            cmd: command,
            // In any image, root can write to a new volume.
            user: process.map(|it| it.user.as_deref().unwrap_or(ROOT).to_owned()),
            env: given(&env),
            labels: Some(self.platform.labels.clone()),
            host_config: Some(HostConfig {
                network_mode: Some(format!("container:{}", self.sidecar(id))),
                // The entrypoints of other images change owners and users.
                cap_drop: process.is_none().then(|| vec!["ALL".to_owned()]),
                security_opt: Some(security),
                mounts: Some(mounts),
                log_config: Some(log),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        let options = CreateContainerOptionsBuilder::default().name(name).build();
        let created = self.docker().create_container(Some(options), body).await;
        let created = created.map_err(|error| creation_failed(id, launch, &error))?;
        let keys = self.layout.spec.private.as_deref();
        let copied = private::copy_in(self.docker(), name, keys, &launch.files).await;
        copied.map_err(|why| refused("copying files into the container", id, why))?;
        Ok(created.id)
    }

    /// The mounts of a node's data directories: volumes, or a FUSE disk on the host.
    async fn data_mounts(&self, id: NodeId) -> Result<Vec<Mount>, ClusterError> {
        let io = |error| refused("creating a data directory", id, error);
        let on_host = self.layout.host_dirs(id).map_err(io)?;
        let mut mounts = Vec::new();
        for (index, (target, on_host)) in self.data_dirs(id).into_iter().zip(on_host).enumerate() {
            let (typ, source) = if self.has_disk(id) {
                std::fs::create_dir_all(&on_host).map_err(io)?;
                (MountType::BIND, on_host.display().to_string())
            } else {
                let volume = VolumeCreateRequest {
                    name: Some(self.volume(id, index)),
                    labels: Some(self.platform.labels.clone()),
                    ..VolumeCreateRequest::default()
                };
                let made = self.docker().create_volume(volume).await;
                made.map_err(engine::on(id, "creating a volume"))?;
                (MountType::VOLUME, self.volume(id, index))
            };
            mounts.push(Mount {
                target: Some(target),
                source: Some(source),
                typ: Some(typ),
                ..Mount::default()
            });
        }
        Ok(mounts)
    }

    /// An engine in its own mount namespace may see the directory under the FUSE mount.
    async fn check_disk_is_seen(&self, node: NodeId, dir: &str) -> Result<(), ClusterError> {
        let (name, path) = (self.broker(node), format!("{dir}/{}", disks::COVERED));
        if engine::has_file(self.docker(), &name, path).await != Ok(true) {
            return Ok(());
        }
        Err(refused(
            "mounting a fault-injecting disk",
            node,
            "the engine does not see mounts that were made after it started; run `sudo mount \
             --make-rshared /` and restart it, or use --runtime namespaces",
        ))
    }

    /// Starts one of a node's containers, whose output goes to the node's log.
    pub(super) async fn start_logged(
        &self,
        id: NodeId,
        name: &str,
    ) -> Result<logs::Output, ClusterError> {
        let followed = logs::follow(self.docker(), name, &self.layout.log_file(id)).await;
        let output = followed.map_err(|why| refused("following the container's log", id, why))?;
        let started = self.docker().start_container(name, None).await;
        ignore_already_in_state(started).map_err(engine::on(id, "starting the container"))?;
        Ok(output)
    }

    /// Runs the target file's `init` in a container of its own, if the node's data is new.
    pub(super) async fn init(&self, id: NodeId) -> Result<(), ClusterError> {
        if self.layout.target.is_none() || !self.layout.needs_init(id) {
            return Ok(());
        }
        // A replaced disk lacks the subdirectories that are mounted.
        self.data_mounts(id).await?;
        let init = self.launch(id)?.init;
        if !init.is_empty() {
            let code = self
                .run_beside(id, ("init", init), self.layout.limits.start().time())
                .await?;
            if code != Some(0) {
                return Err(self.layout.init_failed(id, code));
            }
        }
        self.layout.finish_init(id)
    }

    /// Runs the command of a key of the target file in a container like the node's. Returns its
    /// exit code, unless it outlasts `limit`.
    pub(super) async fn run_beside(
        &self,
        id: NodeId,
        (key, entrypoint): (&str, Vec<String>),
        limit: Duration,
    ) -> Result<Option<i64>, ClusterError> {
        let launch = Launch {
            entrypoint,
            command: Vec::new(),
            ..self.launch(id)?
        };
        let name = format!("{}-{key}", self.broker(id));
        // An earlier attempt may have been cancelled.
        self.remove(id, &name).await?;
        self.create_as(id, &name, &launch).await?;
        let started = self.start_logged(id, &name).await;
        started.map_err(|error| refused(format!("the target file's `{key}`"), id, error))?;
        let code = self.exit_code(id, &name, Instant::now() + limit).await?;
        self.remove(id, &name).await.map(|()| code)
    }

    async fn exit_code(
        &self,
        id: NodeId,
        name: &str,
        deadline: Instant,
    ) -> Result<Option<i64>, ClusterError> {
        while Instant::now() < deadline {
            let state = engine::state(self.docker(), name).await;
            let state = state.map_err(engine::on(id, "waiting for a command"))?;
            if state.running != Some(true) {
                return Ok(state.exit_code);
            }
            sleep(POLL * 10).await;
        }
        Ok(None)
    }

    pub(super) async fn remove(&self, id: NodeId, name: &str) -> Result<(), ClusterError> {
        let removed = heal::remove_container(self.docker(), name).await;
        removed.map_err(engine::on(id, "removing a container"))
    }

    /// Gives a stopped node new volumes. Returns the size of an archive of the old ones.
    pub(super) async fn replace_volumes(&self, id: NodeId) -> Result<u64, ClusterError> {
        let (name, dirs, mut bytes) = (self.broker(id), self.data_dirs(id), 0);
        for dir in &dirs {
            let mut pieces = self.download(&name, dir);
            while let Some(piece) = pieces.next().await {
                bytes += piece.map_err(engine::on(id, "measuring a volume"))?.len() as u64;
            }
            // The archive of an empty directory has a header, and two blocks at its end.
            bytes = bytes.saturating_sub(3 * 512);
        }
        self.remove(id, &name).await?;
        for index in 0..dirs.len() {
            let volume = self.volume(id, index);
            let removed = self
                .docker()
                .remove_volume(&volume, None::<RemoveVolumeOptions>);
            removed.await.map_err(engine::on(id, "removing a volume"))?;
        }
        self.layout.forget_init(id);
        self.create(id).await.map(|()| bytes)
    }

    /// Creates a stopped node's container again after `detached` has been set, and moves its data
    /// from its fault-injecting disk to volumes.
    pub(super) async fn recreate_detached(&self, id: NodeId) -> Result<(), ClusterError> {
        let (name, what) = (self.broker(id), "copying the disk to a volume");
        self.remove(id, &name).await?;
        self.create(id).await?;
        if !self.disks.0.contains_key(&id) {
            return Ok(());
        }
        let scratch = data::of_node(&self.layout.spec.dir, id).with_extension("tar");
        let on_host = self.layout.host_dirs(id);
        let on_host = on_host.map_err(|error| refused(what, id, error))?;
        for (from, to) in on_host.iter().zip(self.data_dirs(id)) {
            let copied = private::copy_data(self.docker(), &name, (from, &to), &scratch).await;
            copied.map_err(|why| refused(what, id, why))?;
        }
        Ok(())
    }
}

fn creation_failed(id: NodeId, launch: &Launch, error: &Error) -> ClusterError {
    let image = launch.image.as_deref().unwrap_or_default();
    let what = format!("creating a container of the image {image}");
    refused(what, id, with_hint(image, error))
}

/// Returns the image's id. Fails if the engine lacks the image, or there is no engine.
pub async fn check_image(image: &str) -> Result<String, String> {
    let inspected = engine::connect().await?.inspect_image(image).await;
    inspected
        .map(|image| image.id.unwrap_or_default())
        .map_err(|error| with_hint(image, &error))
}
