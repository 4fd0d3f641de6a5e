//! Whether the data of a pod survives its replacement.

use std::path::PathBuf;

use super::objects::{Container, Pod};
use crate::runtime::driver::survival::{Survival, WrittenFile};

/// The answer by the files that the server in `container` has open for writing.
pub fn by_files(
    pod: &Pod,
    container: &Container,
    written: &[PathBuf],
    is_diskless: bool,
) -> Survival {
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
            volatile_place: (!is_kept).then_some(place),
        }
    };
    let files = Vec::from_iter(written.iter().map(locate));
    Survival::of_files(&format!("pod {}", pod.name()), &files, is_diskless)
}

/// The best answer that the pod's volumes allow. It needs no agent, so a dry run has it too.
pub fn by_volumes(pod: &Pod, is_diskless: bool) -> Survival {
    let containers = pod.spec.containers.iter();
    let mut mounts = containers.flat_map(|container| &container.volume_mounts);
    if is_diskless || mounts.any(|mount| pod.is_persistent(mount)) {
        return Survival::Survives;
    }
    Survival::Lost(format!("pod {} mounts no PersistentVolumeClaim", pod.name()))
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
}
