//! Whether the data of a pod survives its replacement.
//!
//! The answer needs no agent and changes nothing, so a dry run has the same one as a run.

use std::collections::BTreeMap;
use std::path::PathBuf;

use futures_util::future::join_all;

use super::listeners::Outline;
use super::objects::{Container, Pod};
use super::selection::Selection;
use crate::runtime::driver::survival::{Survival, WrittenFile};

/// Lists the descriptors of a container's processes. Other containers have another root.
const LIST_FILES: &str = "command -v ls || exit; for p in /proc/[0-9]*; do \
                          [ $p/root -ef / ] && ls -l $p/fd/; done 2>/dev/null; true";

/// The answer for each pod that may have data, by its name.
pub async fn examine(selection: &Selection, outline: &Outline) -> BTreeMap<String, Survival> {
    let is_broker = |pod: &Pod| outline.broker_pods.contains(pod.name());
    let answer = async |pod: &Pod| {
        let is_diskless = is_broker(pod) && selection.has_shared_storage;
        let survival = match by_volumes(pod, is_diskless) {
            Survival::Survives => by_listing(selection, outline, pod, is_diskless).await,
            worse => worse,
        };
        (pod.name().to_owned(), survival)
    };
    let pods = outline
        .pods
        .iter()
        .filter(|pod| is_broker(pod) || pod.has_state());
    join_all(pods.map(answer)).await.into_iter().collect()
}

async fn by_listing(
    selection: &Selection,
    outline: &Outline,
    pod: &Pod,
    is_diskless: bool,
) -> Survival {
    let name = pod.name();
    let is_listener = |port: u16| outline.listeners.iter().any(|it| it.port == port);
    let containers = pod.spec.containers.iter();
    let server = containers.min_by_key(|container| pod.server_rank(container, is_listener));
    let Some(server) = server else {
        return Survival::Unknown(format!("pod {name} has no container"));
    };
    let arguments = [
        "exec",
        name,
        "--container",
        &server.name,
        "--",
        "sh",
        "-c",
        LIST_FILES,
    ];
    match selection.kubectl().run(&arguments).await {
        Ok(listing) => {
            let written = written_files(&String::from_utf8_lossy(&listing));
            by_files(pod, server, &written, is_diskless)
        }
        Err(error) => Survival::Unknown(format!(
            "the files of pod {name} cannot be listed with `sh` and `ls` ({error})"
        )),
    }
}

/// The stored files that are open for writing, in the output of [`LIST_FILES`].
fn written_files(listing: &str) -> Vec<PathBuf> {
    let written = |line: &str| {
        // The permissions of the link show the mode in which the file was opened.
        let is_writable = line.starts_with("lrw") || line.starts_with("l-w");
        let path = PathBuf::from(line.split_once(" -> ")?.1);
        let is_of_kernel = ["/dev", "/proc", "/sys"]
            .iter()
            .any(|top| path.starts_with(top));
        let is_special = is_of_kernel && !path.starts_with("/dev/shm");
        let is_stored = path.is_absolute() && !is_special && !line.ends_with(" (deleted)");
        (is_writable && is_stored).then_some(path)
    };
    listing.lines().filter_map(written).collect()
}

/// The answer by the files that the server in `container` has open for writing.
fn by_files(pod: &Pod, container: &Container, written: &[PathBuf], is_diskless: bool) -> Survival {
    let locate = |path: &PathBuf| {
        let mounts = container.volume_mounts.iter();
        let above = mounts.filter(|mount| path.starts_with(&mount.mount_path));
        let mount = above.max_by_key(|mount| mount.mount_path.components().count());
        let place = match mount.and_then(|mount| pod.volume(mount)) {
            Some(volume) => {
                let kind = String::from_iter(volume.other_source.keys().cloned());
                format!("on the {kind} volume `{}`", volume.name)
            }
            None => "on no volume".to_owned(),
        };
        let is_kept = mount.is_some_and(|mount| pod.is_persistent(mount));
        WrittenFile {
            path: path.clone(),
            is_open: true,
            volatile_place: (!is_kept).then_some(place),
        }
    };
    let files = Vec::from_iter(written.iter().map(locate));
    Survival::of_files(&format!("pod {}", pod.name()), &files, is_diskless)
}

/// The best answer that the pod's volumes allow.
fn by_volumes(pod: &Pod, is_diskless: bool) -> Survival {
    let containers = pod.spec.containers.iter();
    let mut mounts = containers.flat_map(|container| &container.volume_mounts);
    if is_diskless || mounts.any(|mount| pod.is_persistent(mount)) {
        return Survival::Survives;
    }
    Survival::Lost(format!(
        "pod {} mounts no PersistentVolumeClaim",
        pod.name()
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn why(files: &[&str], may_be_stateless: bool) -> Option<String> {
        let pod = json!({"spec": {
            "volumes": [
                {"name": "data", "persistentVolumeClaim": {"claimName": "data-0"}},
                {"name": "scratch", "emptyDir": {}},
            ],
            "containers": [{"volumeMounts": [
                {"name": "scratch", "mountPath": "/data/scratch"},
                {"name": "data", "mountPath": "/data"},
            ]}],
        }});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let files = Vec::from_iter(files.iter().map(PathBuf::from));
        assert_eq!(by_volumes(&pod, false), Survival::Survives);
        match by_files(&pod, &pod.spec.containers[0], &files, may_be_stateless) {
            Survival::Survives => None,
            Survival::Unknown(why) | Survival::Lost(why) => Some(why),
        }
    }

    #[test]
    fn a_pod_without_a_claim_loses_its_data_unless_it_is_diskless() {
        let pod = json!({"spec": {
            "volumes": [{"name": "data", "emptyDir": {}}],
            "containers": [{"volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
        }});
        let pod: Pod = serde_json::from_value(pod).unwrap();
        assert!(matches!(by_volumes(&pod, false), Survival::Lost(_)));
        assert_eq!(by_volumes(&pod, true), Survival::Survives);
    }

    #[test]
    fn diagnostic_logs_and_the_cache_of_a_diskless_broker_may_be_lost() {
        assert_eq!(why(&["/data/.lock", "/logs/gc.log"], false), None);
        assert_eq!(why(&["/data/scratch/cache"], true), None);
    }

    #[test]
    fn a_claim_does_not_protect_data_that_is_elsewhere() {
        let beside = why(&["/data2/wal"], false).unwrap();
        assert!(beside.ends_with("is on no volume"), "{beside}");
        for data in ["/data/scratch/wal", "/zk/log.1", "/db/000003.log"] {
            assert!(why(&["/data/app.log", data], false).unwrap().contains(data));
        }
        assert!(why(&[], false).is_some());
        assert!(why(&["/data/app.log"], false).is_some());
        let segment = "/data/scratch/__cluster_metadata-0/00000000000000000000.log";
        let nested = why(&["/data/.lock", segment], true).unwrap();
        assert!(nested.contains("emptyDir volume `scratch`"), "{nested}");
    }

    #[test]
    fn the_listing_shows_the_files_that_are_open_for_writing() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name| folder.path().canonicalize().unwrap().join(name);
        let _written = std::fs::File::create(file("my wal")).unwrap();
        std::fs::write(file("settings"), "").unwrap();
        let _read = std::fs::File::open(file("settings")).unwrap();
        let _deleted = tempfile::tempfile_in(folder.path()).unwrap();
        let script = LIST_FILES.replace("[0-9]*", &std::process::id().to_string());
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .output()
            .unwrap();
        let mut files = written_files(&String::from_utf8_lossy(&output.stdout));
        files.retain(|path| path.starts_with(file("")));
        assert_eq!(files, [file("my wal")]);
    }
}
