//! Whether the data of a project's container survives a kill and a start.
//!
//! The harness starts the same container again, so its own layer and its anonymous volumes last,
//! unless the engine removes it when it stops. Memory does not, unless it is the host's.

use std::path::Path;

use bollard::Docker;
use bollard::models::MountPoint;
use nemesis_core::agent::sidecar;

use super::containers;
use crate::runtime::docker::launcher::Launcher;
use crate::runtime::driver::survival::{Survival, WrittenFile};

/// What is known about the data of one container.
pub enum Evidence {
    /// The engine removes the container when it stops.
    Removed,
    Files(Vec<WrittenFile>),
    /// Why its files cannot be listed.
    Missing(String),
}

impl Evidence {
    /// The error of `launcher` says why there are no agents.
    pub async fn of(docker: &Docker, launcher: &Result<Launcher, String>, name: &str) -> Self {
        let gathered = async {
            let inspected = containers::inspect(docker, name).await?;
            let settings = inspected.host_config.unwrap_or_default();
            if settings.auto_remove == Some(true) {
                return Ok(Self::Removed);
            }
            if settings.pid_mode.is_some_and(|mode| mode == "host") {
                return Err("it shares the host's processes".to_owned());
            }
            let files = launcher.as_ref()?.written_files(name).await?;
            let mounts = inspected.mounts.unwrap_or_default();
            let located = files.into_iter().map(|file| locate(file, &mounts));
            Ok(Self::Files(located.collect()))
        };
        gathered.await.unwrap_or_else(Self::Missing)
    }

    pub fn survival(&self, name: &str, is_diskless: bool) -> Survival {
        let host = format!("container {name}");
        match self {
            Self::Removed => Survival::Lost(format!("{host} is removed when it stops (--rm)")),
            Self::Files(files) => Survival::of_files(&host, files, is_diskless),
            Self::Missing(why) => {
                Survival::Unknown(format!("the files of {host} cannot be listed ({why})"))
            }
        }
    }
}

fn locate(file: sidecar::WrittenFile, mounts: &[MountPoint]) -> WrittenFile {
    let holds_file = |mount: &&MountPoint| {
        let destination = mount.destination.as_deref().map(Path::new);
        destination.is_some_and(|folder| file.path.starts_with(folder))
    };
    let above = mounts.iter().filter(holds_file);
    let innermost = above.max_by_key(|mount| mount.destination.as_ref().map(String::len));
    // The engine does not list every tmpfs, so one may lie inside a bind mount.
    let is_of_host = innermost.is_some_and(|mount| is_in_bound_folder(&file.path, mount));
    WrittenFile {
        volatile_place: (file.is_in_memory && !is_of_host).then(|| "on a tmpfs".to_owned()),
        is_open: file.is_open,
        path: file.path,
    }
}

/// Whether the host has this file of a container, in the source of a bind mount.
fn is_in_bound_folder(path: &Path, mount: &MountPoint) -> bool {
    let (Some(source), Some(destination)) = (&mount.source, &mount.destination) else {
        return false;
    };
    let is_bind = mount.typ.iter().any(|kind| kind == "bind");
    let below = path.strip_prefix(destination);
    is_bind && below.is_ok_and(|below| Path::new(source).join(below).exists())
}
