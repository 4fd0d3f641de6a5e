//! Decides whether a pod can be replaced without losing data, by the files that its server writes.
//! A claim alone proves nothing: the server may be configured to write beside it.

use std::path::{Path, PathBuf};

use super::objects::{Container, Pod};

/// Says what replacing the pod would erase. A server that `may_be_stateless` needs no volume.
pub fn why_erased(
    pod: &Pod,
    container: &Container,
    written: &[PathBuf],
    may_be_stateless: bool,
) -> Option<String> {
    let mounts = || container.volume_mounts.iter();
    let mount_of = |file: &Path| {
        let above = mounts().filter(|mount| file.starts_with(&mount.mount_path));
        above.max_by_key(|mount| mount.mount_path.components().count())
    };
    let is_kept = |file: &&PathBuf| mount_of(file).is_some_and(|mount| pod.is_persistent(mount));
    let (kept, lost): (Vec<_>, Vec<_>) = written.iter().partition(is_kept);
    let is_data =
        |file: &&&PathBuf| is_of_log_directory(file) || !(may_be_stateless || is_diagnostic(file));
    let lost_data = lost.iter().find(is_data);
    if lost_data.is_none() && (may_be_stateless || !kept.is_empty()) {
        return None;
    }
    let evidence = match lost_data.or(lost.first()) {
        None => "its server has no open file on a persistent volume".to_owned(),
        Some(file) => match mount_of(file).and_then(|mount| pod.volume(mount)) {
            Some(volume) => {
                let kind = String::from_iter(volume.other_source.keys().cloned());
                format!(
                    "{} is on the {kind} volume `{}`",
                    file.display(),
                    volume.name
                )
            }
            None => format!("{} is on no volume", file.display()),
        },
    };
    Some(format!(
        "a restart would erase the data of pod {}, because {evidence}; put the data on a \
         PersistentVolumeClaim",
        pod.name()
    ))
}

/// Whether it is plainly a log of messages, such as `gc.log.0`, or a JVM's counters.
fn is_diagnostic(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let mut extensions = name.split('.').skip(1);
    let is_named_so = extensions.any(|part| ["log", "out", "err", "jfr", "pid"].contains(&part));
    (is_named_so && name.starts_with(char::is_alphabetic))
        || file.to_string_lossy().contains("/hsperfdata_")
}

/// Whether it is a segment, or the lock that Apache Kafka holds even in an empty log directory.
fn is_of_log_directory(file: &Path) -> bool {
    let stem = file.file_stem().unwrap_or_default().as_encoded_bytes();
    stem == b".lock" || (stem.len() == 20 && stem.iter().all(u8::is_ascii_digit))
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
        why_erased(&pod, &pod.spec.containers[0], &files, may_be_stateless)
    }

    #[test]
    fn diagnostic_logs_and_the_cache_of_a_diskless_broker_may_be_lost() {
        assert_eq!(why(&["/data/.lock", "/logs/gc.log"], false), None);
        assert_eq!(why(&["/data/scratch/cache"], true), None);
    }

    #[test]
    fn a_claim_does_not_protect_data_that_is_elsewhere() {
        let beside = why(&["/data2/wal"], false).unwrap();
        assert!(beside.contains("/data2/wal is on no volume"), "{beside}");
        for data in ["/data/scratch/wal", "/zk/log.1", "/db/000003.log"] {
            assert!(why(&["/data/app.log", data], false).unwrap().contains(data));
        }
        assert!(why(&[], false).is_some());
        let segment = "/data/scratch/__cluster_metadata-0/00000000000000000000.log";
        let nested = why(&["/data/.lock", segment], true).unwrap();
        assert!(nested.contains("emptyDir volume `scratch`"), "{nested}");
    }
}
