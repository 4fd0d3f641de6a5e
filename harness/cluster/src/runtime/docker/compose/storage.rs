//! The storage of a project's copy: fault-injecting disks under the brokers' data, and volumes in
//! place of the directories that the original mounts writable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfig, MountPoint, VolumeCreateRequest};
use bollard::query_parameters::{
    CreateContainerOptions, DownloadFromContainerOptionsBuilder, UploadToContainerOptionsBuilder,
};
use futures_util::StreamExt as _;
use nemesis_core::NodeId;
use serde_json::Value as Json;

use super::containers::inspect;
use super::document::fields;
use super::project::Project;
use super::rewrite::{self, Changes, is_for_data};
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::{engine, heal};

/// Apache Kafka has one in each log directory.
const KAFKA_MARKER: &str = "meta.properties";
/// A larger directory is not copied, but mounted read-only. A larger volume is refused.
const COPIED_BYTES_MAX: u64 = 64 << 20;
const ANYBODY: u32 = 0o777;

/// The data directories in each broker's container.
pub type DataDirs = BTreeMap<NodeId, Vec<String>>;

/// The path of a broker's own mount, if it gets a disk. A bind mount often holds configuration.
fn data_dir(mount: &MountPoint) -> Option<String> {
    let is_volume = mount.typ.iter().any(|typ| typ == "volume");
    let path = mount.destination.clone();
    path.filter(|path| is_volume || is_for_data(path))
}

/// Finds where the brokers of a running project keep their data.
pub async fn data_dirs(docker: &Docker, project: &Project) -> Result<DataDirs, String> {
    let mut writable: Vec<Vec<MountPoint>> = Vec::new();
    for member in &project.members {
        let mounts = inspect(docker, &member.container).await?.mounts;
        let is_file = |it: &MountPoint| it.source.iter().any(|at| Path::new(at).is_file());
        let is_stored = |it: &MountPoint| it.typ.iter().any(|typ| typ == "volume" || typ == "bind");
        let mounts = mounts.into_iter().flatten();
        let mounts = mounts.filter(|it| it.rw == Some(true) && is_stored(it) && !is_file(it));
        writable.push(mounts.collect());
    }
    let mut all = DataDirs::new();
    for (member, mounts) in project.members.iter().zip(&writable) {
        let users = |of: &MountPoint| {
            writable
                .iter()
                .flatten()
                .filter(|it| it.source == of.source)
                .count()
        };
        let own = mounts.iter().filter(|it| users(it) == 1);
        let mut dirs = BTreeSet::from_iter(own.filter_map(data_dir));
        // Kafka's images keep their logs in the container itself, unless they are told otherwise.
        let changes = docker.container_changes(&member.container).await;
        for change in changes.into_iter().flatten().flatten() {
            let dir = change.path.strip_suffix(KAFKA_MARKER);
            dirs.extend(dir.and_then(|it| it.strip_suffix('/')).map(str::to_owned));
        }
        if dirs.is_empty() {
            return Err(format!(
                "container {} has no volume of its own; mount a volume at the broker's data \
                 directory",
                member.container
            ));
        }
        all.insert(NodeId(member.id), dirs.into_iter().collect());
    }
    Ok(all)
}

/// Creates a directory that survives a power loss, and that any user in a container can write to.
pub fn make_durable(dir: &Path) -> io::Result<()> {
    fs::create_dir(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(ANYBODY))?;
    File::open(dir)?.sync_all()?;
    File::open(dir.parent().unwrap_or(dir))?.sync_all()
}

/// The bytes below a directory. It stops beyond `limit`, and fails at what cannot be copied.
fn size(dir: &Path, limit: u64) -> io::Result<u64> {
    let (mut bytes, mut open) = (0, vec![dir.to_owned()]);
    while let Some(dir) = open.pop().filter(|_| bytes <= limit) {
        for entry in fs::read_dir(dir)? {
            match entry? {
                entry if entry.file_type()?.is_dir() => open.push(entry.path()),
                entry if entry.file_type()?.is_file() => {
                    bytes += File::open(entry.path())?.metadata()?.len();
                }
                entry if entry.file_type()?.is_socket() => {
                    return Err(io::ErrorKind::Unsupported.into());
                }
                _ => {}
            }
        }
    }
    Ok(bytes)
}

/// What a copy has in the place of a volume or of a writable mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Empty,
    Copied,
    /// The original, which is a single file, or a directory that cannot be copied.
    ReadOnly,
}

impl Content {
    /// This content, or what a bind mount of `source` can have instead.
    pub fn if_possible(self, source: &Path) -> Self {
        // The kernel's files report no size, and must not be read.
        let is_below = |dir: &&str| source.starts_with(dir);
        let is_system =
            source.parent().is_none() || ["/proc", "/sys", "/dev", "/run"].iter().any(is_below);
        let is_small =
            || size(source, COPIED_BYTES_MAX).is_ok_and(|bytes| bytes <= COPIED_BYTES_MAX);
        match self {
            _ if !source.exists() => Self::Empty,
            _ if !source.is_dir() => Self::ReadOnly,
            Self::Copied if is_system || !is_small() => Self::ReadOnly,
            _ => self,
        }
    }
}

/// What a copy's storage begins with.
#[derive(Clone)]
pub struct Contents {
    /// By their names in the project.
    pub volumes: BTreeMap<String, Content>,
    /// By the sources of the writable bind mounts.
    pub binds: BTreeMap<PathBuf, Content>,
}

impl Contents {
    /// Volumes and data directories are empty, and other directories are copied.
    pub fn of(config: &Json) -> Self {
        let mut mounts = rewrite::writable_binds(config);
        mounts.sort_by_key(|(_, target)| !is_for_data(target));
        let mut binds = BTreeMap::new();
        for (source, target) in mounts {
            let content = match is_for_data(&target) || source.join(KAFKA_MARKER).exists() {
                true => Content::Empty,
                false => Content::Copied,
            };
            binds
                .entry(source)
                .or_insert_with_key(|source| content.if_possible(source));
        }
        let volumes = fields(&config["volumes"]).map(|(name, _)| (name.clone(), Content::Empty));
        Self {
            volumes: volumes.collect(),
            binds,
        }
    }

    /// The volumes and paths that have this content.
    pub fn named(&self, wanted: Content) -> Vec<String> {
        let volumes = self
            .volumes
            .iter()
            .map(|(name, content)| (format!("volume {name}"), content));
        let binds = self
            .binds
            .iter()
            .map(|(source, content)| (source.display().to_string(), content));
        let found = volumes
            .chain(binds)
            .filter(|(_, content)| **content == wanted);
        found.map(|(name, _)| name).collect()
    }

    /// The copied volumes, by their names in the project and in the engine.
    fn originals(&self, config: &Json) -> Vec<(&String, String)> {
        let copied = self
            .volumes
            .iter()
            .filter(|(_, content)| **content == Content::Copied);
        let in_engine = |name: &String| rewrite::unescaped(&config["volumes"][name]["name"]);
        copied.map(|(name, _)| (name, in_engine(name))).collect()
    }
}

/// Fails if the engine lacks a volume that is to be copied. Mounting it would create it.
pub async fn check_originals(config: &Json, contents: &Contents) -> Result<(), String> {
    let docker = engine::connect().await?;
    for (name, original) in contents.originals(config) {
        if let Err(error) = docker.inspect_volume(&original).await {
            return Err(format!(
                "volume {name} cannot be copied: {}; create it, or name it in `empties` of \
                 [container] and not in `keeps`",
                engine::message(&error)
            ));
        }
    }
    Ok(())
}

/// Creates the volumes that replace bind mounts or have a content, and adds them to `changes`.
pub async fn fill(
    launcher: &Launcher,
    config: &Json,
    contents: &Contents,
    changes: &mut Changes,
) -> Result<(), String> {
    for (source, content) in &contents.binds {
        let failed = |why: String| format!("copying {}: {why}", source.display());
        let archive = match content {
            Content::ReadOnly => continue,
            Content::Empty => pack(None),
            Content::Copied => pack(Some(source)),
        };
        let archive = archive.map_err(|error| failed(error.to_string()))?;
        let name = format!("{}-bind{}", changes.name, changes.volumes.len());
        let created = create_volume(launcher, &name, archive).await;
        created.map_err(|error| failed(engine::message(&error)))?;
        changes.volumes.insert(source.clone(), name);
    }
    for (volume, original) in contents.originals(config) {
        let failed = |why: String| format!("copying volume {volume}: {why}");
        let archive = download(launcher, &original).await.map_err(failed)?;
        let name = format!("{}-kept{}", changes.name, changes.filled.len());
        let created = create_volume(launcher, &name, archive).await;
        created.map_err(|error| failed(engine::message(&error)))?;
        changes.filled.insert(volume.clone(), name);
    }
    Ok(())
}

/// The content of a volume, in the form of [`pack`].
async fn download(launcher: &Launcher, volume: &str) -> Result<Vec<u8>, String> {
    let failed = |error| engine::message(&error);
    let holder = create_holder(launcher, format!("{volume}:/volume:ro")).await;
    let holder = holder.map_err(failed)?;
    let options = DownloadFromContainerOptionsBuilder::default().path("/volume");
    let mut pieces = (launcher.docker).download_from_container(&holder, Some(options.build()));
    let mut archive = Vec::new();
    while let Some(piece) = pieces.next().await {
        archive.extend(piece.map_err(failed)?);
        if archive.len() as u64 > COPIED_BYTES_MAX {
            return Err(format!(
                "it has more than {} MiB; mount a folder read-only in its place, or name it in \
                 `empties` of [container]",
                COPIED_BYTES_MAX >> 20
            ));
        }
    }
    let removed = heal::remove_container(&launcher.docker, &holder).await;
    removed.map(|()| archive).map_err(failed)
}

fn pack(content: Option<&Path>) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    archive.follow_symlinks(false);
    if let Some(dir) = content {
        archive.append_dir_all("volume", dir)?;
    }
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(ANYBODY);
    header.set_size(0);
    archive.append_data(&mut header, "volume", io::empty())?;
    archive.into_inner()
}

/// The engine reaches a volume's files only through a container, which need not run.
async fn create_holder(
    launcher: &Launcher,
    bind: String,
) -> Result<String, bollard::errors::Error> {
    let body = ContainerCreateBody {
        image: Some(launcher.image.name.clone()),
        labels: Some(launcher.labels.clone()),
        host_config: Some(HostConfig {
            binds: Some(vec![bind]),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    };
    let created = (launcher.docker).create_container(None::<CreateContainerOptions>, body);
    Ok(created.await?.id)
}

async fn create_volume(
    launcher: &Launcher,
    name: &str,
    archive: Vec<u8>,
) -> Result<(), bollard::errors::Error> {
    let docker = &launcher.docker;
    let volume = VolumeCreateRequest {
        name: Some(name.to_owned()),
        labels: Some(launcher.labels.clone()),
        ..VolumeCreateRequest::default()
    };
    docker.create_volume(volume).await?;
    let holder = create_holder(launcher, format!("{name}:/volume")).await?;
    let options = UploadToContainerOptionsBuilder::default().path("/").build();
    let body = bollard::body_full(archive.into());
    docker
        .upload_to_container(&holder, Some(options), body)
        .await?;
    heal::remove_container(docker, &holder).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_told_from_configuration_by_its_path() {
        let data = ["/data", "/var/lib/kafka", "/tmp/kraft-logs", "/datalog"];
        assert!(data.into_iter().all(is_for_data));
        let other = ["/etc/kafka/secrets", "/data/certs", "/catalog"];
        assert!(!other.into_iter().any(is_for_data));
    }

    #[test]
    fn only_a_bind_mount_is_judged_by_its_path() {
        let has_disk = |kind: &str, path: &str| {
            let mount = serde_json::json!({"Type": kind, "Destination": path});
            data_dir(&serde_json::from_value(mount).unwrap()).is_some()
        };
        assert!(has_disk("volume", "/segments") && has_disk("bind", "/data"));
        assert!(!has_disk("bind", "/segments"));
    }
}
