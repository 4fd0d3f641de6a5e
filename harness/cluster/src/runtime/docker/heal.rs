//! Removes the labelled containers, networks and volumes of dead runs.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{
    ListContainersOptionsBuilder, ListNetworksOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveContainerOptionsBuilder, RemoveVolumeOptionsBuilder,
};
use nemesis_core::journal::{self, Found};
use tokio::time::{Instant, sleep};

use super::{engine, network, own_container, signals};
use crate::runtime::local::ledger::ProcessId;
use crate::runtime::{Healed, RuntimeError};

/// How long to wait for a concurrent removal.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(50);

/// One run's resources in the engine.
#[derive(Default)]
struct Resources {
    labels: HashMap<String, String>,
    containers: Vec<String>,
    networks: Vec<String>,
    volumes: Vec<String>,
}

/// Removes the resources of the runs in `dead` (whose journals this process has locked), and of
/// runs whose journals are unlocked. Does nothing without an engine. Clusters marked by `--keep`
/// are removed only if `kept` is set.
pub async fn heal(dead: &[Found], kept: bool, healed: &mut Healed) -> Result<(), RuntimeError> {
    let Ok(docker) = engine::connect().await else {
        return Ok(());
    };
    for (run, left) in list(&docker, None).await? {
        let mark = kept_mark(Path::new(
            left.labels.get(engine::JOURNAL).map_or("", String::as_str),
        ));
        let is_marked = mark.exists() || left.labels.contains_key(engine::KEPT);
        match why_spared(&docker, &left.labels, dead).await {
            None if is_marked && !kept => {
                let why = "it was started with --keep (`harness heal` removes it)";
                healed.alive.push(format!("run {run}: {why}"));
            }
            Some(why) => healed.alive.push(format!("run {run}: {why}")),
            None => {
                healed.removed.extend(remove_all(&docker, &left).await?);
                if mark.exists() {
                    let removing = format!("removing {}", mark.display());
                    std::fs::remove_file(&mark).map_err(RuntimeError::at(removing))?;
                }
            }
        }
    }
    Ok(())
}

/// Names what [`heal`] would remove, with the kept clusters.
pub async fn abandoned(dead: &[Found]) -> Result<Vec<String>, RuntimeError> {
    let Ok(docker) = engine::connect().await else {
        return Ok(Vec::new());
    };
    let mut all = Vec::new();
    for left in list(&docker, None).await?.into_values() {
        if why_spared(&docker, &left.labels, dead).await.is_none() {
            all.extend(
                left.containers
                    .iter()
                    .map(|name| format!("container {name}")),
            );
            all.extend(left.volumes.iter().map(|name| format!("volume {name}")));
            all.extend(left.networks.iter().map(|name| format!("network {name}")));
        }
    }
    Ok(all)
}

/// The file next to a run's journal that marks its cluster as kept. Unlike the label in the engine,
/// it shows a harness in another container that this is the cluster's folder.
pub fn kept_mark(journal: &Path) -> PathBuf {
    journal.with_extension("kept")
}

/// The reason to leave a run alone, if there is one. No harness outlives its own container.
async fn why_spared(
    docker: &Docker,
    labels: &HashMap<String, String>,
    dead: &[Found],
) -> Option<String> {
    if let Some(container) = labels.get(engine::CONTAINER) {
        match engine::state(docker, container).await {
            Ok(state) if state.running == Some(false) => return None,
            Err(error) if engine::is_missing(&error) => return None,
            _ => {}
        }
    }
    alive(labels, dead)
}

/// Why its journal and its process show that a run may be alive, if they do.
fn alive(labels: &HashMap<String, String>, dead: &[Found]) -> Option<String> {
    let of = |label: &str| labels.get(label).map_or("", String::as_str);
    let path = Path::new(of(engine::JOURNAL));
    let same = |found: &Found| std::path::absolute(&found.path).is_ok_and(|p| p == path);
    if dead.iter().any(same) {
        return None;
    }
    let (here, there) = (engine::this_host(), of(engine::HOST).to_owned());
    let boot = |host: &str| host.split('/').next().unwrap_or_default().to_owned();
    if boot(&here) != boot(&there) {
        // The machine has rebooted, so the owner is dead.
        return None;
    }
    if here != there {
        let (_, name) = there.split_once('/').unwrap_or_default();
        return Some(format!(
            "it was started on host {name:?}, whose journals cannot be seen from here"
        ));
    }
    let is_elsewhere = labels
        .get(engine::NAMESPACE)
        .is_some_and(|it| *it != engine::this_namespace());
    if is_elsewhere && !path.exists() && !kept_mark(path).exists() {
        let why = "it was started in another container, whose journals cannot be seen from here";
        return Some(why.to_owned());
    }
    if journal::alive(path) {
        return Some("its harness is still running, or belongs to another user".to_owned());
    }
    if path.exists() || kept_mark(path).exists() {
        return None;
    }
    // Its results folder was deleted, or is in another mount namespace (systemd's PrivateTmp).
    let owner: ProcessId = serde_json::from_str(of(engine::PROCESS)).ok()?;
    let why = format!("its harness is still running, as process {}", owner.pid);
    owner.exists().then_some(why)
}

/// Everything with our label, by run.
async fn list(
    docker: &Docker,
    run: Option<&str>,
) -> Result<BTreeMap<String, Resources>, RuntimeError> {
    type Names = fn(&mut Resources) -> &mut Vec<String>;
    let filters = engine::filter(run);
    let mut all: BTreeMap<String, Resources> = BTreeMap::new();
    let mut note = |labels: HashMap<String, String>, name, names: Names| {
        let run = labels.get(engine::RUN).cloned().unwrap_or_default();
        let left = all.entry(run).or_default();
        left.labels.extend(labels);
        names(left).push(name);
    };
    let listing = |what: &str| engine::failed(format!("listing the harness's {what}"));
    let options = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(&filters)
        .build();
    let containers =
        engine::retry_unparsable(|| docker.list_containers(Some(options.clone()))).await;
    for container in containers.map_err(listing("containers"))? {
        let name = engine::name_of(&container);
        let labels = container.labels.unwrap_or_default();
        note(labels, name, |left| &mut left.containers);
    }
    let options = ListNetworksOptionsBuilder::default()
        .filters(&filters)
        .build();
    let networks = docker.list_networks(Some(options)).await;
    for network in networks.map_err(listing("networks"))? {
        let name = network.name.unwrap_or_default();
        let labels = network.labels.unwrap_or_default();
        note(labels, name, |left| &mut left.networks);
    }
    let options = ListVolumesOptionsBuilder::default()
        .filters(&filters)
        .build();
    let volumes = docker.list_volumes(Some(options)).await;
    let volumes = volumes.map_err(listing("volumes"))?.volumes;
    for volume in volumes.unwrap_or_default() {
        note(volume.labels, volume.name, |left| &mut left.volumes);
    }
    Ok(all)
}

/// Removes all of a run's resources, and returns a line for each.
pub async fn remove_run(docker: &Docker, run: &str) -> Result<Vec<String>, RuntimeError> {
    let mut removed = Vec::new();
    for left in list(docker, Some(run)).await?.values() {
        removed.extend(remove_all(docker, left).await?);
    }
    Ok(removed)
}

/// Removes the containers of one run, and leaves its network.
pub async fn remove_containers(docker: &Docker, run: &str) -> Result<(), RuntimeError> {
    for mut left in list(docker, Some(run)).await?.into_values() {
        left.networks.clear();
        left.volumes.clear();
        remove_all(docker, &left).await?;
    }
    Ok(())
}

/// Removes a container and its anonymous volumes, or waits for a concurrent removal to finish.
pub async fn remove_container(docker: &Docker, name: &str) -> Result<(), bollard::errors::Error> {
    // Podman says so if the container exits by itself just before it is killed.
    let has_just_exited = |error: &_| engine::message(error).contains("container state improper");
    let is_going = |error: &_| engine::is_already_in_state(error) || has_just_exited(error);
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    loop {
        let options = RemoveContainerOptionsBuilder::default()
            .force(true)
            .v(true)
            .build();
        match docker.remove_container(name, Some(options)).await {
            Err(error) if engine::is_missing(&error) => return Ok(()),
            Err(error) if is_going(&error) && Instant::now() < deadline => sleep(PAUSE).await,
            done => return done,
        }
    }
}

/// The containers of `pre_start` hooks in the run's copy of a Compose project. They have only
/// Compose's labels, and hold the copy's volumes.
async fn hooks_of(docker: &Docker, left: &Resources) -> Vec<String> {
    let run = left.labels.get(engine::RUN).map_or("", String::as_str);
    let project = format!("com.docker.compose.project=harness-{run}");
    let filters = HashMap::from([("label", vec![project])]);
    let options = ListContainersOptionsBuilder::default().filters(&filters);
    // If the engine does not respond, the removal of the others says so.
    let listed = docker
        .list_containers(Some(options.all(true).build()))
        .await;
    let names = listed.iter().flatten().map(engine::name_of);
    names
        .filter(|name| !left.containers.contains(name))
        .collect()
}

async fn remove_all(docker: &Docker, left: &Resources) -> Result<Vec<String>, RuntimeError> {
    let failed = |what: &str, name: &str| engine::failed(format!("removing the {what} {name}"));
    // Podman refuses to remove a sidecar while a broker shares its network.
    let is_sidecar = |name: &&String| name.ends_with(network::SIDECAR_SUFFIX);
    let hooks = hooks_of(docker, left).await;
    let containers = left.containers.iter().chain(&hooks);
    let (sidecars, brokers): (Vec<_>, Vec<_>) = containers.partition(is_sidecar);
    for names in [brokers, sidecars] {
        let containers = names.into_iter().map(|name| async move {
            // A frozen process cannot exit, and a stopped one does not handle Podman's SIGTERM.
            let _ = docker.unpause_container(name).await;
            let _ = signals::send(docker, name, "KILL").await;
            remove_container(docker, name)
                .await
                .map_err(failed("container", name))
        });
        futures_util::future::try_join_all(containers).await?;
    }
    let containers = left.containers.iter();
    let mut removed = Vec::from_iter(containers.map(|name| format!("container {name}")));
    for name in &left.volumes {
        let options = RemoveVolumeOptionsBuilder::default().force(true).build();
        let result = docker.remove_volume(name, Some(options)).await;
        engine::ignore_missing(result).map_err(failed("volume", name))?;
        removed.push(format!("volume {name}"));
    }
    for name in &left.networks {
        if let Some(own) = own_container::get() {
            own.leave(docker, name).await;
        }
        let result = docker.remove_network(name).await;
        engine::ignore_missing(result).map_err(failed("network", name))?;
        removed.push(format!("network {name}"));
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_journal_says_nothing_about_a_harness_in_another_container() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut labels = engine::labels("run", &folder.path().join("run.jsonl"));
        // Earlier releases did not set this label.
        labels.remove(engine::PROCESS);
        assert_eq!(alive(&labels, &[]), None);
        labels.insert(engine::NAMESPACE.to_owned(), "pid:[1]".to_owned());
        assert!(alive(&labels, &[]).is_some());
    }

    #[test]
    fn without_a_journal_a_run_is_alive_as_long_as_its_process() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut labels = engine::labels("run", &folder.path().join("run.jsonl"));
        assert!(alive(&labels, &[]).is_some());
        let mut earlier = ProcessId::now(std::process::id()).expect("this process");
        earlier.began -= 1;
        let earlier = serde_json::to_string(&earlier).expect("JSON");
        labels.insert(engine::PROCESS.to_owned(), earlier);
        assert_eq!(alive(&labels, &[]), None, "the pid was reused");
    }

    #[test]
    fn an_unlocked_journal_ends_a_run_whose_process_goes_on() {
        let journal = tempfile::NamedTempFile::new().expect("a file");
        assert_eq!(alive(&engine::labels("run", journal.path()), &[]), None);
    }
}
