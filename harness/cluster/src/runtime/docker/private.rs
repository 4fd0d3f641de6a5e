//! Copies keys, configuration files and data into a container before it starts. A bind mount would
//! need a local engine, and host files that the container's user can read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use bollard::Docker;
use bollard::query_parameters::UploadToContainerOptionsBuilder;
use bytes::Bytes;

use super::engine;

/// The files of `dir` get the same paths in the container, as do `files`, which maps absolute paths
/// to texts. All are owned by root, and readable by every user in the container.
pub async fn copy_in(
    docker: &Docker,
    container: &str,
    dir: Option<&Path>,
    files: &BTreeMap<String, String>,
) -> Result<(), String> {
    if dir.is_none() && files.is_empty() {
        return Ok(());
    }
    let pack = || {
        let mut archive = tar::Builder::new(Vec::new());
        archive.mode(tar::HeaderMode::Deterministic);
        if let Some(dir) = dir {
            archive.append_dir_all(dir.strip_prefix("/").unwrap_or(dir), dir)?;
        }
        for (path, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            header.set_mode(0o644);
            archive.append_data(&mut header, path.trim_start_matches('/'), text.as_bytes())?;
        }
        archive.into_inner().map(Bytes::from)
    };
    upload(docker, container, "/", pack()).await
}

/// Copies the contents of `from`, with their owners, into the container's directory `to`. The
/// archive can be large, so it is written to the new file `scratch`.
pub async fn copy_data(
    docker: &Docker,
    container: &str,
    (from, to): (&Path, &str),
    scratch: &Path,
) -> Result<(), String> {
    let pack = || {
        let mut archive = tar::Builder::new(File::create_new(scratch)?);
        std::fs::remove_file(scratch)?;
        // The FUSE disk has no SEEK_HOLE.
        archive.sparse(false);
        archive.append_dir_all(".", from)?;
        // SAFETY: the file has no name, so nothing else can write to it.
        unsafe { memmap2::Mmap::map(&archive.into_inner()?) }.map(Bytes::from_owner)
    };
    upload(docker, container, to, pack()).await
}

async fn upload(
    docker: &Docker,
    container: &str,
    to: &str,
    archive: io::Result<Bytes>,
) -> Result<(), String> {
    let body = bollard::body_full(archive.map_err(|error| error.to_string())?);
    let options = UploadToContainerOptionsBuilder::default().path(to).build();
    let copied = docker.upload_to_container(container, Some(options), body);
    copied.await.map_err(|error| engine::message(&error))
}
