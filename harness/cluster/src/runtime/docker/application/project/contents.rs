//! What the volumes and the writable mounts of an application's copy begin with.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use harness_base::containers::ComposeService;
use serde_json::{Value as Json, json};

use crate::runtime::docker::compose::document::{entries, fields, items, services};
use crate::runtime::docker::compose::rewrite::unescaped;
use crate::runtime::docker::compose::storage::{Content, Contents};

/// Decides as for any copy, and then applies `keeps` and `empties`.
pub fn decide(config: &mut Json, wanted: &ComposeService) -> Result<Contents, String> {
    let original = config.clone();
    bind_folders_directly(config);
    remove_unused_volumes(config);
    let mut contents = Contents::of(config);
    for (name, volume) in fields(&config["volumes"]) {
        // Nothing in the project could fill such a volume again.
        let is_written = mounts(config).any(|it| it["source"] == *name && it["read_only"] != true);
        if volume["external"] == true && !is_written {
            contents.volumes.insert(name.clone(), Content::Copied);
        }
    }
    let candidates = [Content::Empty, Content::Copied].map(|content| contents.named(content));
    let mut folders = Vec::new();
    let kept = wanted.keeps.iter().map(|name| (name, Content::Copied));
    let emptied = wanted.empties.iter().map(|name| (name, Content::Empty));
    for (name, content) in kept.chain(emptied) {
        let refuse = |why: &str| {
            Err(format!(
                "`{name}` in `keeps` or `empties` of [container] {why}"
            ))
        };
        let of_volume = bound_folder(&original["volumes"][name]);
        let folder = of_volume.unwrap_or_else(|| wanted.folder.join(name));
        if folders
            .iter()
            .any(|other: &PathBuf| is_same(other, &folder))
        {
            return refuse("is named twice; remove one");
        }
        let mut binds = contents.binds.iter_mut();
        if let Some(choice) = contents.volumes.get_mut(name) {
            *choice = content;
        } else if let Some((source, choice)) = binds.find(|(source, _)| is_same(source, &folder)) {
            *choice = content.if_possible(source);
            if *choice == Content::ReadOnly {
                return refuse(
                    "can only be mounted read-only; mount a readable folder of up to 64 MiB instead",
                );
            }
        } else {
            return refuse(&format!(
                "is neither a volume nor a writable folder of the services that start; they have \
                 [{}]",
                candidates.concat().join(", ")
            ));
        }
        folders.push(folder);
    }
    Ok(contents)
}

fn is_same(one: &Path, other: &Path) -> bool {
    let real = |path: &Path| {
        path.canonicalize()
            .or_else(|_| std::path::absolute(path))
            .ok()
    };
    real(one) == real(other)
}

fn mounts(config: &Json) -> impl Iterator<Item = &Json> {
    services(config).flat_map(|(_, service)| items(&service["volumes"]))
}

/// The folder of a volume with `driver_opts: {o: bind, device: FOLDER}`.
fn bound_folder(volume: &Json) -> Option<PathBuf> {
    let options = &volume["driver_opts"];
    let mut flags = options["o"].as_str()?.split(',');
    let is_bound = flags.any(|flag| ["bind", "rbind"].contains(&flag.trim()));
    is_bound.then(|| unescaped(&options["device"]).into())
}

/// A volume that is bound to a folder holds the user's files, as a bind mount does.
fn bind_folders_directly(config: &mut Json) {
    let volumes = config["volumes"].clone();
    for (_, service) in entries(&mut config["services"]) {
        let all = service.get_mut("volumes").and_then(Json::as_array_mut);
        for mount in all.into_iter().flatten() {
            let volume = &volumes[mount["source"].as_str().unwrap_or_default()];
            if mount["type"] != "volume" || bound_folder(volume).is_none() {
                continue;
            }
            let mut source = volume["driver_opts"]["device"].clone();
            if let Some((folder, below)) = source.as_str().zip(mount["volume"]["subpath"].as_str())
            {
                source = json!(format!("{folder}/{below}"));
            }
            *mount = json!({
                "type": "bind",
                "source": source,
                "target": mount["target"],
                "read_only": mount["read_only"] == true,
            });
        }
    }
}

fn remove_unused_volumes(config: &mut Json) {
    let sources = mounts(config).filter_map(|mount| mount["source"].as_str());
    let used = BTreeSet::from_iter(sources.map(str::to_owned));
    if let Some(all) = config.get_mut("volumes").and_then(Json::as_object_mut) {
        all.retain(|name, _| used.contains(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_emptied_and_the_rest_is_copied_unless_the_file_says_otherwise() {
        let dir = tempfile::tempdir().unwrap();
        let [seeds, rules] = ["seeds", "rules"].map(|name| dir.path().join(name));
        for folder in [&seeds, &rules] {
            std::fs::create_dir(folder).unwrap();
        }
        let config = json!({
            "services": {"app": {"volumes": [
                {"type": "bind", "source": seeds, "target": "/data"},
                {"type": "volume", "source": "bound", "target": "/rules"},
                {"type": "volume", "source": "rows", "target": "/rows"},
                {"type": "volume", "source": "keys", "target": "/keys", "read_only": true},
            ]}},
            "volumes": {
                "bound": {"driver_opts": {"o": "bind", "device": rules}},
                "rows": {"external": true}, "keys": {"external": true}, "of-kafka": {},
            },
        });
        let decided = |keeps: &[&str], empties: &[&str]| {
            let wanted = ComposeService {
                folder: dir.path().to_owned(),
                keeps: keeps.iter().map(|name| (*name).to_owned()).collect(),
                empties: empties.iter().map(|name| (*name).to_owned()).collect(),
                ..ComposeService::default()
            };
            let contents = decide(&mut config.clone(), &wanted)?;
            assert_eq!(contents.volumes.len(), 2);
            let folders = [&seeds, &rules].map(|folder| contents.binds[folder]);
            let volumes = ["rows", "keys"].map(|name| contents.volumes[name]);
            Ok::<_, String>([folders, volumes])
        };
        let usual = [Content::Empty, Content::Copied];
        assert_eq!(decided(&[], &[]), Ok([usual; 2]));
        let opposite = [Content::Copied, Content::Empty];
        let corrected = decided(&["./seeds", "rows"], &["bound", "keys"]);
        assert_eq!(corrected, Ok([opposite; 2]));
        let why = decided(&["./seeds"], &["seeds"]).unwrap_err();
        assert!(why.contains("is named twice"), "{why}");
        let why = decided(&["of-kafka"], &[]).unwrap_err();
        assert!(why.contains("neither a volume nor"), "{why}");
    }
}
