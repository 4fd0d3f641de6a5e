//! The harness's own container image, as an archive in the format of `docker save`. It has no base
//! image, so writing it needs neither a registry nor a container engine.

use std::collections::BTreeMap;
use std::io;

use ring::digest::{SHA256, digest};
use serde_json::json;
use tar::EntryType;

use super::portable::DIRECTORY;

/// The id of the image's user, and of that user's group.
pub const USER: u32 = 65_532;
/// The harness in the image.
pub const PROGRAM: &str = "/.harness/harness";
/// The files of `/licenses`. Users push this image to registries, so it carries its licences.
const LICENSES: [(&str, &str); 3] = [
    ("LICENSE", include_str!("../../../../LICENSE")),
    ("NOTICE", include_str!("../../../../NOTICE")),
    (
        "THIRD-PARTY-LICENSES",
        include_str!("../../../../THIRD-PARTY-LICENSES"),
    ),
];

/// This program's architecture, as images and Kubernetes call it.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// An image that has `files` in [`DIRECTORY`]. The same files always give the same image.
pub fn archive(name: &str, files: &BTreeMap<String, Vec<u8>>) -> io::Result<Vec<u8>> {
    let layer = layer(files)?;
    let checksum = digest(&SHA256, &layer);
    let checksum = String::from_iter(checksum.as_ref().iter().map(|byte| format!("{byte:02x}")));
    let config = json!({
        "architecture": architecture(),
        "os": "linux",
        "config": {
            "Entrypoint": [PROGRAM],
            "Env": [format!("PATH={DIRECTORY}"), "HOME=/tmp"],
            "User": format!("{USER}:{USER}"),
            "WorkingDir": "/tmp",
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{checksum}")] },
    });
    let manifest =
        json!([{ "Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"] }]);

    let mut archive = Archive::new();
    archive.add_file("layer.tar", &layer)?;
    archive.add_file("config.json", config.to_string().as_bytes())?;
    archive.add_file("manifest.json", manifest.to_string().as_bytes())?;
    archive.0.into_inner()
}

fn layer(files: &BTreeMap<String, Vec<u8>>) -> io::Result<Vec<u8>> {
    let directory = DIRECTORY.trim_start_matches('/');
    let mut layer = Archive::new();
    layer.add("tmp", EntryType::Directory, 0o1777, &[])?;
    layer.add(directory, EntryType::Directory, 0o755, &[])?;
    for (name, content) in files {
        layer.add_file(&format!("{directory}/{name}"), content)?;
    }
    layer.add("licenses", EntryType::Directory, 0o755, &[])?;
    for (name, text) in LICENSES {
        let path = format!("licenses/{name}");
        layer.add(&path, EntryType::Regular, 0o644, text.as_bytes())?;
    }
    layer.0.into_inner()
}

pub(crate) struct Archive(pub tar::Builder<Vec<u8>>);

impl Archive {
    pub fn new() -> Self {
        Self(tar::Builder::new(Vec::new()))
    }

    pub fn add_file(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        self.add(path, EntryType::Regular, 0o755, content)
    }

    pub fn add(
        &mut self,
        path: &str,
        kind: EntryType,
        mode: u32,
        content: &[u8],
    ) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        self.0.append_data(&mut header, path, content)
    }
}
