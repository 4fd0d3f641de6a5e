//! The container in which the harness itself runs, if that belongs to the engine which it uses.
//!
//! Such a harness shares neither paths nor a network with the engine. So it finds the engine's
//! paths through its own mounts, and joins the networks of the containers that it must reach.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use bollard::Docker;
use bollard::models::{
    ContainerInspectResponse, EndpointIpamConfig, EndpointSettings, NetworkConnectRequest,
    NetworkDisconnectRequest,
};
use harness_base::threads::{block_on_thread, lock};

use crate::runtime::docker::engine;

/// Docker Desktop's virtual machine has the user's folders below this one.
const OF_DESKTOP: &str = "/host_mnt";
const ID_LENGTH: usize = 64;

static OWN: OnceLock<Option<OwnContainer>> = OnceLock::new();

struct Mount {
    inside: PathBuf,
    for_engine: PathBuf,
    /// What is mounted below it shows outside the container too.
    propagates: bool,
}

pub struct OwnContainer {
    pub id: String,
    mounts: Vec<Mount>,
    /// It does not use the network of the host or of another container.
    has_own_network: bool,
    /// Its address on each network that it has joined.
    joined: Mutex<BTreeMap<String, Ipv4Addr>>,
}

/// The engine mounts a container's `/etc/hostname` from a folder that is named after its id.
fn id_in(mount_table: &str) -> Option<&str> {
    let line = mount_table
        .lines()
        .find(|line| line.contains(" /etc/hostname "))?;
    let is_id =
        |name: &&str| name.len() == ID_LENGTH && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    line.split(' ').nth(3)?.split('/').rfind(is_id)
}

fn own_id() -> Option<String> {
    let table = std::fs::read_to_string("/proc/self/mountinfo").ok()?;
    id_in(&table).map(str::to_owned)
}

/// Asks an engine that responds whether it knows this container.
pub async fn learn_from(docker: &Docker) {
    if OWN.get().is_some() {
        return;
    }
    let mut own = None;
    if let Some(id) = own_id() {
        match docker.inspect_container(&id, None).await {
            Ok(found) => own = Some(OwnContainer::of(id, found)),
            Err(error) if engine::is_missing(&error) => {}
            Err(_) => return,
        }
    }
    OWN.get_or_init(|| own);
}

/// `None` if the harness runs beside the engine, or there is no engine.
pub fn get() -> Option<&'static OwnContainer> {
    if OWN.get().is_none() && own_id().is_some() {
        // Whoever needs the engine reports why it does not respond.
        let _ = block_on_thread(engine::connect);
    }
    OWN.get()?.as_ref()
}

/// The path under which the engine can mount a file of the harness.
pub fn path_for_engine(path: &Path) -> Result<PathBuf, String> {
    let Some(own) = get() else {
        return Ok(path.to_owned());
    };
    own.translate(path).ok_or_else(|| {
        format!(
            "the engine cannot mount {}, which exists only in the harness's own container; give \
             `docker run` a folder that contains it, with -v",
            path.display()
        )
    })
}

/// The path that a file of the harness has on the user's machine.
pub fn path_for_user(path: &Path) -> Option<PathBuf> {
    let for_engine = get()?.translate(path)?;
    let below = for_engine.strip_prefix(OF_DESKTOP).unwrap_or(&for_engine);
    Some(Path::new("/").join(below))
}

/// Why the engine would not see a fault-injecting disk that the harness mounts, if it would not.
pub fn why_mounts_are_hidden() -> Option<&'static str> {
    let mut mounts = get()?.mounts.iter();
    let is_seen = mounts.any(|mount| mount.propagates && mount.inside == mount.for_engine);
    (!is_seen).then_some(
        "the engine does not see a disk that the harness mounts in its own container; on Linux, \
         give `docker run` the flags --user 0 --entrypoint harness --device /dev/fuse --cap-add \
         SYS_ADMIN --security-opt apparmor=unconfined -v \"${PWD}:${PWD}:rshared\" -w \"${PWD}\" \
         (docs/container-image.md)",
    )
}

impl OwnContainer {
    fn of(id: String, found: ContainerInspectResponse) -> Self {
        let mounts = found.mounts.into_iter().flatten().filter_map(|mount| {
            Some(Mount {
                inside: mount.destination?.into(),
                for_engine: mount.source.filter(|source| !source.is_empty())?.into(),
                propagates: mount
                    .propagation
                    .is_some_and(|mode| mode.ends_with("shared")),
            })
        });
        let mode = found.host_config.and_then(|config| config.network_mode);
        let mode = mode.unwrap_or_default();
        Self {
            id,
            mounts: mounts.collect(),
            has_own_network: mode != "host" && !mode.starts_with("container:"),
            joined: Mutex::default(),
        }
    }

    fn translate(&self, path: &Path) -> Option<PathBuf> {
        let containing = self
            .mounts
            .iter()
            .filter(|mount| path.starts_with(&mount.inside));
        let innermost = containing.max_by_key(|mount| mount.inside.components().count())?;
        let below = path.strip_prefix(&innermost.inside).ok()?;
        Some(innermost.for_engine.join(below).components().collect())
    }

    /// Whether it reaches other containers only on networks that it has joined.
    pub fn has_own_network(&self) -> bool {
        self.has_own_network
    }

    /// Joins a network, and returns whether this container was not on it before.
    pub async fn join(
        &self,
        docker: &Docker,
        network: &str,
        wanted: Option<Ipv4Addr>,
    ) -> Result<bool, String> {
        let failed = |error| {
            let why = engine::message(&error);
            format!("the harness's own container cannot join the network {network}: {why}")
        };
        let mut address = self.address_on(docker, network).await.map_err(failed)?;
        let is_new = address.is_none();
        if is_new {
            let fixed = wanted.map(|address| EndpointIpamConfig {
                ipv4_address: Some(address.to_string()),
                ..EndpointIpamConfig::default()
            });
            let request = NetworkConnectRequest {
                container: self.id.clone(),
                endpoint_config: Some(EndpointSettings {
                    ipam_config: fixed,
                    ..EndpointSettings::default()
                }),
            };
            docker
                .connect_network(network, request)
                .await
                .map_err(failed)?;
            address = self.address_on(docker, network).await.map_err(failed)?;
        }
        lock(&self.joined).extend(address.map(|address| (network.to_owned(), address)));
        Ok(is_new)
    }

    async fn address_on(
        &self,
        docker: &Docker,
        network: &str,
    ) -> Result<Option<Ipv4Addr>, bollard::errors::Error> {
        let settings = docker
            .inspect_container(&self.id, None)
            .await?
            .network_settings;
        let endpoint = settings.and_then(|settings| settings.networks?.remove(network));
        Ok(endpoint.and_then(|endpoint| endpoint.ip_address?.parse().ok()))
    }

    /// Its address on a network that it has joined.
    pub fn address(&self, network: &str) -> Option<Ipv4Addr> {
        lock(&self.joined).get(network).copied()
    }

    pub async fn leave(&self, docker: &Docker, network: &str) {
        lock(&self.joined).remove(network);
        let request = NetworkDisconnectRequest {
            container: self.id.clone(),
            force: Some(true),
        };
        // It may not be on that network. Otherwise the network's removal reports the failure.
        let _ = docker.disconnect_network(network, request).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_id_is_that_of_the_folder_with_the_host_name() {
        let (id, layer) = ("ab".repeat(32), "cd".repeat(32));
        let table = format!(
            "1 0 0:5 / / rw - overlay overlay upperdir=/overlay2/{layer}/diff\n\
             2 1 8:1 /docker/containers/{id}/hostname /etc/hostname rw - ext4 /dev/sda1 rw\n"
        );
        assert_eq!(id_in(&table), Some(id.as_str()));
        assert_eq!(id_in(table.lines().next().unwrap()), None);
    }

    #[test]
    fn a_path_is_translated_by_its_innermost_mount() {
        let found = json!({"Mounts": [
            {"Source": "/srv/shop", "Destination": "/mount"},
            {"Source": "/scratch", "Destination": "/mount/results"},
        ]});
        let own = OwnContainer::of(String::new(), serde_json::from_value(found).unwrap());
        let translated = |path: &str| own.translate(Path::new(path));
        assert_eq!(translated("/mount/a.sql"), Some("/srv/shop/a.sql".into()));
        assert_eq!(translated("/mount/results/1"), Some("/scratch/1".into()));
        assert_eq!(translated("/mountshop"), None);
    }
}
