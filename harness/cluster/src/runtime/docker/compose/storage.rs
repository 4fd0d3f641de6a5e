//! The storage of a project's copy: fault-injecting disks under the brokers' data, and volumes in
//! place of the directories that the original mounts writable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::{ContainerCreateBody, HostConfig, MountPoint, VolumeCreateRequest};
use bollard::query_parameters::{CreateContainerOptions, UploadToContainerOptionsBuilder};
use nemesis_core::NodeId;

use super::containers::inspect;
use super::project::Project;
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::docker::{engine, heal};

/// Apache Kafka has one in each log directory.
const KAFKA_MARKER: &str = "meta.properties";
/// A larger directory is not copied, but mounted read-only.
const COPIED_BYTES_MAX: u64 = 64 << 20;
const ANYBODY: u32 = 0o777;

/// The data directories in each broker's container.
pub type DataDirs = BTreeMap<NodeId, Vec<String>>;

/// Whether a path in a container is for data, as opposed to configuration or scripts.
pub fn is_for_data(path: &str) -> bool {
    let last = path.trim_end_matches('/').rsplit('/').next();
    let mut words = last.unwrap_or_default().split(['-', '_', '.']);
    let is_data = |word: &str| {
        word.starts_with("data") || ["log", "logs", "wal", "store", "storage"].contains(&word)
    };
    words.any(is_data) || path.starts_with("/var/lib/") || path.starts_with("/bitnami")
}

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

/// The bytes below a directory. It stops beyond `limit`.
fn size(dir: &Path, limit: u64) -> io::Result<u64> {
    let (mut bytes, mut open) = (0, vec![dir.to_owned()]);
    while let Some(dir) = open.pop().filter(|_| bytes <= limit) {
        for entry in fs::read_dir(dir)? {
            match entry? {
                entry if entry.file_type()?.is_dir() => open.push(entry.path()),
                entry => bytes += entry.metadata()?.len(),
            }
        }
    }
    Ok(bytes)
}

/// Creates a volume for each directory in `binds`: an empty one for data, and otherwise a copy.
pub async fn replace_binds(
    launcher: &Launcher,
    prefix: &str,
    mut binds: Vec<(PathBuf, String)>,
) -> Result<BTreeMap<PathBuf, String>, String> {
    let mut volumes = BTreeMap::new();
    binds.sort_by_key(|(_, target)| !is_for_data(target));
    for (source, target) in binds {
        if volumes.contains_key(&source) || (source.exists() && !source.is_dir()) {
            continue;
        }
        let is_data = is_for_data(&target) || source.join(KAFKA_MARKER).exists();
        let content = Some(source.as_path()).filter(|it| it.exists() && !is_data);
        // What cannot be copied stays mounted, read-only.
        let Ok(archive) = pack(content) else { continue };
        let name = format!("{prefix}-bind{}", volumes.len());
        let made = create_volume(launcher, &name, archive).await;
        made.map_err(|error| format!("copying {}: {}", source.display(), engine::message(&error)))?;
        volumes.insert(source, name);
    }
    Ok(volumes)
}

fn pack(content: Option<&Path>) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    archive.follow_symlinks(false);
    if let Some(dir) = content {
        // The kernel's files report no size, and must not be read.
        let is_system = ["/proc", "/sys", "/dev", "/run"]
            .iter()
            .any(|it| dir.starts_with(it));
        if is_system || dir.parent().is_none() || size(dir, COPIED_BYTES_MAX)? > COPIED_BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        archive.append_dir_all("volume", dir)?;
    }
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(tar::EntryType::Directory);
    header.set_mode(ANYBODY);
    header.set_size(0);
    archive.append_data(&mut header, "volume", io::empty())?;
    archive.into_inner()
}

/// The engine fills a volume only through a container, which need not run.
async fn create_volume(
    launcher: &Launcher,
    name: &str,
    archive: Vec<u8>,
) -> Result<(), bollard::errors::Error> {
    let (docker, labels) = (&launcher.docker, Some(launcher.labels.clone()));
    let volume = VolumeCreateRequest {
        name: Some(name.to_owned()),
        labels: labels.clone(),
        ..VolumeCreateRequest::default()
    };
    docker.create_volume(volume).await?;
    let body = ContainerCreateBody {
        image: Some(launcher.image.name.clone()),
        labels,
        host_config: Some(HostConfig {
            binds: Some(vec![format!("{name}:/volume")]),
            ..HostConfig::default()
        }),
        ..ContainerCreateBody::default()
    };
    let created = docker.create_container(None::<CreateContainerOptions>, body);
    let id = created.await?.id;
    let options = UploadToContainerOptionsBuilder::default().path("/").build();
    let body = bollard::body_full(archive.into());
    docker.upload_to_container(&id, Some(options), body).await?;
    heal::remove_container(docker, &id).await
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
