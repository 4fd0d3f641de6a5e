//! Copies keys and passwords into a broker's container before it starts. A bind mount would need a
//! local engine, and host files that the container's user can read.

use std::path::Path;

use bollard::Docker;
use bollard::query_parameters::UploadToContainerOptionsBuilder;

use super::engine;

/// The files of `dir` get the same paths in the container.
pub async fn copy_in(docker: &Docker, container: &str, dir: &Path) -> Result<(), String> {
    let packed = pack(dir).map_err(|error| format!("{}: {error}", dir.display()))?;
    let options = UploadToContainerOptionsBuilder::default().path("/").build();
    let copied =
        docker.upload_to_container(container, Some(options), bollard::body_full(packed.into()));
    copied.await.map_err(|error| engine::message(&error))
}

fn pack(dir: &Path) -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    // Owned by root, and readable by every user in the container.
    archive.mode(tar::HeaderMode::Deterministic);
    archive.append_dir_all(dir.strip_prefix("/").unwrap_or(dir), dir)?;
    archive.into_inner()
}
