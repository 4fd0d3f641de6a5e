//! Turns the output of `compose config` into a project that shares nothing writable with the
//! original: no name, volume, directory, network, subnet or published port.
//!
//! Compose interpolates this document again, so every `$` in it is doubled.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::Ipv4Addr;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use nemesis_core::agent::disk::PRELOAD;
use serde_json::{Map, Value as Json, json};

use super::document::{TEXTS, entries, fields, items, remove, services};
use super::isolation;
use crate::runtime::docker::interceptor::{Interceptor, Overrides};
use crate::runtime::docker::subnets::{Subnet, overlap, subnet};

const ENGINE_SOCKETS: [&str; 2] = ["/run/docker.sock", "/var/run/docker.sock"];
/// Settings that reach outside the project. With `true`, only if they name the host or a
/// container.
const OUTSIDE: [(&str, bool); 10] = [
    ("privileged", false),
    ("use_api_socket", false),
    ("pid", true),
    ("ipc", true),
    ("devices", false),
    ("external_links", false),
    ("provider", false),
    ("models", false),
    ("network_mode", true),
    ("volumes_from", true),
];

const HOOKS: [&str; 3] = ["pre_start", "post_start", "pre_stop"];

/// How the copy differs from the original.
#[derive(Default)]
pub struct Changes {
    /// The copy's project name.
    pub name: String,
    pub labels: HashMap<String, String>,
    /// Services that are included although they belong to a profile.
    pub running: BTreeSet<String>,
    /// The new number of each published port. Others are not published.
    pub ports: BTreeMap<u16, u16>,
    /// The port that the broker of each service advertises.
    pub advertised: BTreeMap<String, u16>,
    /// Host directories to mount, by service and path in its container.
    pub disks: BTreeMap<(String, String), PathBuf>,
    /// What starts each service that has a disk.
    pub interceptors: BTreeMap<String, Interceptor>,
    /// The subnets that the engine has in use, or that this machine has a route to.
    pub taken: Vec<Subnet>,
    /// The volume that replaces each bind-mounted directory. Other bind mounts become read-only.
    pub volumes: BTreeMap<PathBuf, String>,
    /// By their names in the project, the volumes that exist already, with their content.
    pub filled: BTreeMap<String, String>,
    pub may_reach_outside: bool,
}

pub fn escaped(text: &str) -> String {
    text.replace('$', "$$")
}

pub fn unescaped(value: &Json) -> String {
    value.as_str().unwrap_or_default().replace("$$", "$")
}

/// Whether a path in a container is for data, as opposed to configuration or scripts.
pub fn is_for_data(path: &str) -> bool {
    let last = path.trim_end_matches('/').rsplit('/').next();
    let mut words = last.unwrap_or_default().split(['-', '_', '.']);
    let is_data = |word: &str| {
        word.starts_with("data") || ["log", "logs", "wal", "store", "storage"].contains(&word)
    };
    words.any(is_data) || path.starts_with("/var/lib/") || path.starts_with("/bitnami")
}

/// The source and target of each writable bind mount.
pub fn writable_binds(config: &Json) -> Vec<(PathBuf, String)> {
    let mounts = services(config).flat_map(|(_, service)| items(&service["volumes"]));
    let binds = mounts.filter(|it| it["type"] == "bind" && it["read_only"] != true);
    let ends = |it: &Json| (unescaped(&it["source"]).into(), unescaped(&it["target"]));
    binds.map(ends).collect()
}

/// Replaces each path that the engine is to mount: of bind mounts, secrets and configs.
pub fn translate_paths(
    config: &mut Json,
    translate: impl Fn(&Path) -> Result<PathBuf, String>,
) -> Result<(), String> {
    let replace = |path: Option<&mut Json>| {
        if let Some(path) = path {
            let translated = translate(Path::new(&unescaped(path)))?;
            *path = json!(escaped(&translated.to_string_lossy()));
        }
        Ok::<_, String>(())
    };
    for (_, service) in entries(&mut config["services"]) {
        let mounts = service.get_mut("volumes").and_then(Json::as_array_mut);
        for mount in mounts
            .into_iter()
            .flatten()
            .filter(|mount| mount["type"] == "bind")
        {
            replace(mount.get_mut("source"))?;
        }
    }
    for key in ["secrets", "configs"] {
        for (_, file) in config.get_mut(key).into_iter().flat_map(entries) {
            replace(file.get_mut("file"))?;
        }
    }
    Ok(())
}

/// Another service that can write to what `owner` mounts at `target`.
pub fn other_writer<'a>(config: &'a Json, owner: &str, target: &str) -> Option<&'a String> {
    let mut mounts = items(&config["services"][owner]["volumes"]);
    let mount = mounts.find(|it| Path::new(&unescaped(&it["target"])) == Path::new(target));
    let source = mount.and_then(|it| it["source"].as_str());
    let writes = |service: &Json| {
        let mut writable = items(&service["volumes"]).filter(|it| it["read_only"] != true);
        let mut inherited = items(&service["volumes_from"]).filter_map(Json::as_str);
        writable.any(|it| source.is_some() && it["source"].as_str() == source)
            || inherited.any(|it| it.trim_end_matches(":rw") == owner)
    };
    let found = services(config).find(|(name, service)| *name != owner && writes(service));
    found.map(|(name, _)| name)
}

fn published(port: &Json) -> Option<u16> {
    let number = port["published"].to_string().trim_matches('"').parse();
    number.ok().filter(|_| port["protocol"] != "udp")
}

/// The TCP ports that are published under a fixed number.
pub fn published_ports(config: &Json) -> Vec<u16> {
    let ports = services(config).flat_map(|(_, service)| items(&service["ports"]));
    ports.filter_map(published).collect()
}

/// Enables a service and those that it requires, such as a job that has finished.
fn enable(config: &mut Json, name: &str, seen: &mut BTreeSet<String>) {
    let Some(service) = config["services"]
        .get_mut(name)
        .filter(|_| seen.insert(name.to_owned()))
    else {
        return;
    };
    remove(service, "profiles");
    let dependencies = service.get("depends_on").and_then(Json::as_object).cloned();
    for (name, how) in dependencies.unwrap_or_default() {
        if how["required"] != false {
            enable(config, &name, seen);
        }
    }
}

/// Rewrites the project. The error names the setting that cannot be copied.
pub fn copy(mut config: Json, changes: &Changes) -> Result<Json, String> {
    let original = unescaped(&config["name"]);
    let labels = changes.labels.iter();
    let labels = Map::from_iter(labels.map(|(key, it)| (key.clone(), escaped(it).into())));
    config["name"] = json!(changes.name);
    for name in &changes.running {
        enable(&mut config, name, &mut BTreeSet::new());
    }
    if let Some(all) = config["services"].as_object_mut() {
        all.retain(|_, it| it.get("profiles").is_none());
    }
    let on_disks = sources_on_disks(&config, changes);
    for (name, service) in entries(&mut config["services"]) {
        check_contained(name, service)?;
        for (key, value) in &labels {
            service["labels"][key] = value.clone();
        }
        // The original's image is used as it is.
        remove(service, "pull_policy");
        if service["image"].is_null() {
            service["image"] = json!(format!("{original}-{name}"));
        }
        keep_host_name(service, &format!("{original}-{name}-1"));
        publish(service, changes.advertised.get(name).copied(), changes);
        mount(name, service, &on_disks, changes);
        if let Some(interceptor) = changes.interceptors.get(name) {
            intercept(service, interceptor);
        }
    }
    let mut volumes = Map::new();
    for (name, old) in entries(&mut config["volumes"]) {
        let new = match changes.filled.get(name) {
            Some(filled) => json!({"external": true, "name": filled}),
            None if old["driver_opts"]["type"] == "tmpfs" => {
                json!({"labels": labels, "driver_opts": old["driver_opts"]})
            }
            None => json!({"labels": labels}),
        };
        volumes.insert(name.clone(), new);
    }
    for name in changes.volumes.values() {
        volumes.insert(name.clone(), json!({"external": true, "name": name}));
    }
    config["volumes"] = volumes.into();
    let mut networks = Map::new();
    for (name, old) in entries(&mut config["networks"]) {
        if let Some(driver) = old["driver"].as_str().filter(|it| *it != "bridge") {
            return Err(format!(
                "network {name} has `driver: {driver}`, and a copy can have only bridge networks; \
                 remove it"
            ));
        }
        let mut network = json!({"labels": labels, "internal": old["internal"] == true});
        if let Some(subnets) = old["ipam"].get("config") {
            network["ipam"] = json!({"config": subnets});
        }
        networks.insert(name.clone(), network);
    }
    config["networks"] = networks.into();
    move_subnets(&mut config, changes.taken.clone())?;
    if !changes.may_reach_outside {
        isolation::isolate(&mut config, &labels.into(), changes.taken.clone())?;
    }
    Ok(config)
}

/// Fails if a service has a setting that reaches outside the project.
pub fn check_contained(name: &str, service: &Json) -> Result<(), String> {
    if let Some(mount) = items(&service["volumes"]).find(|it| exposes_socket(it)) {
        return Err(format!(
            "`volumes` of service {name} mounts {}, which is or holds a Unix socket, so a copy \
             could damage the original; remove it",
            unescaped(&mount["source"])
        ));
    }
    let mut networks = fields(&service["networks"]);
    if networks.any(|(_, network)| network["ipv6_address"].is_string()) {
        return Err(format!(
            "`ipv6_address` of service {name} needs IPv6, which a copy's networks lack; remove it"
        ));
    }
    let has_privileged_hook = |key: &&str| items(&service[key]).any(|it| it["privileged"] == true);
    let of_hook = HOOKS.into_iter().find(has_privileged_hook);
    let is_outside = |(key, if_container): &(&str, bool)| match &service[key] {
        Json::Null | Json::Bool(false) => false,
        value if *if_container => *value == "host" || value.to_string().contains("\"container:"),
        _ => true,
    };
    let of_service = OUTSIDE.into_iter().find(is_outside).map(|(key, _)| key);
    match of_service.or(of_hook) {
        Some(key) => Err(format!(
            "`{key}` of service {name} reaches outside the project, so a copy could damage the \
             original; remove it"
        )),
        None => Ok(()),
    }
}

/// A socket accepts connections even through a read-only mount.
fn exposes_socket(mount: &Json) -> bool {
    if mount["type"] != "bind" {
        return false;
    }
    let source = PathBuf::from(unescaped(&mount["source"]));
    let is_socket = |path: &Path| path.metadata().is_ok_and(|it| it.file_type().is_socket());
    let is_replaced = mount["read_only"] != true && is_for_data(&unescaped(&mount["target"]));
    let mut inside = source.read_dir().into_iter().flatten().flatten();
    is_socket(&source)
        || ENGINE_SOCKETS
            .iter()
            .any(|it| Path::new(it).starts_with(&source))
        || (!is_replaced && inside.any(|it| is_socket(&it.path())))
}

/// Peers may know a container by its name, which the copy's container cannot have.
fn keep_host_name(service: &mut Json, default: &str) {
    let name = remove(service, "container_name").unwrap_or(json!(default));
    let networks = service.get_mut("networks").into_iter().flat_map(entries);
    for (_, network) in networks {
        add_alias(network, name.clone());
    }
}

/// Adds a host name to a service's entry in `networks`.
pub fn add_alias(network: &mut Json, name: Json) {
    let mut aliases = Vec::from_iter(items(&network["aliases"]).cloned());
    // Compose refuses a repeated alias.
    if !aliases.contains(&name) {
        aliases.push(name);
    }
    network["aliases"] = aliases.into();
}

fn publish(service: &mut Json, advertised: Option<u16>, changes: &Changes) {
    let old = remove(service, "ports").unwrap_or_default();
    let mut renumbered = None;
    if let Some((from, to)) = advertised.and_then(|it| Some((it, *changes.ports.get(&it)?))) {
        // If the broker also listens on that number, both move, so that a health check which
        // follows the advertised address still finds it.
        let listens = items(&old).any(|it| published(it) == Some(from) && it["target"] == from);
        let mut is_configured = false;
        edit(service, &TEXTS[..3], &mut |text| {
            is_configured |= renumber(text, from, 0, true) != renumber(text, from, 0, false);
        });
        renumbered = (listens && is_configured).then_some(from);
        let (all, keys) = (renumbered.is_some(), 3 + usize::from(renumbered.is_some()));
        edit(service, &TEXTS[..keys], &mut |text| {
            *text = renumber(text, from, to, all);
        });
    }
    let port = |old: &Json| {
        let to = *changes.ports.get(&published(old)?)?;
        let moved = renumbered.filter(|from| old["target"] == *from);
        let target = moved.map_or(old["target"].clone(), |_| json!(to));
        Some(json!({"host_ip": "127.0.0.1", "published": to.to_string(), "target": target}))
    };
    service["ports"] = items(&old).filter_map(port).collect();
}

/// Replaces a port number: everywhere, or only after a name of this machine.
fn renumber(text: &str, from: u16, to: u16, everywhere: bool) -> String {
    replace_words(text, |before, word| {
        let is_local = before.ends_with("localhost:") || before.ends_with("127.0.0.1:");
        (word == from.to_string() && (everywhere || is_local)).then(|| to.to_string())
    })
}

/// Replaces runs of letters, digits and dots. `with` also gets the text before each.
fn replace_words(text: &str, with: impl Fn(&str, &str) -> Option<String>) -> String {
    let ends_word = |c: char| !c.is_ascii_alphanumeric() && c != '.';
    let mut replaced = String::new();
    for piece in text.split_inclusive(ends_word) {
        let word = piece.trim_end_matches(ends_word);
        let new = with(&replaced, word);
        replaced.push_str(new.as_deref().unwrap_or(word));
        replaced.push_str(&piece[word.len()..]);
    }
    replaced
}

/// Edits every string below these keys.
fn edit(object: &mut Json, keys: &[&str], change: &mut dyn FnMut(&mut String)) {
    let those = entries(object).filter(|(key, _)| keys.contains(&key.as_str()));
    let mut open = Vec::from_iter(those.map(|(_, value)| value));
    while let Some(value) = open.pop() {
        match value {
            Json::String(text) => change(text),
            Json::Array(all) => open.extend(all),
            Json::Object(all) => open.extend(all.values_mut()),
            _ => {}
        }
    }
}

/// The volumes and directories that are replaced by disks. A job that formats one follows it there.
fn sources_on_disks<'a>(config: &Json, changes: &'a Changes) -> BTreeMap<String, &'a Path> {
    let source = |((service, target), dir): (&(String, String), &'a PathBuf)| {
        let mut mounts = items(&config["services"][service]["volumes"]);
        let mount = mounts.find(|it| Path::new(&unescaped(&it["target"])) == Path::new(target))?;
        Some((mount["source"].as_str()?.to_owned(), dir.as_path()))
    };
    changes.disks.iter().filter_map(source).collect()
}

fn mount(name: &str, service: &mut Json, on_disks: &BTreeMap<String, &Path>, changes: &Changes) {
    let bind = |dir: &Path, target: &str| {
        let source = escaped(&dir.display().to_string());
        json!({"type": "bind", "source": source, "target": escaped(target)})
    };
    let own = Vec::from_iter(changes.disks.iter().filter(|((of, _), _)| of == name));
    let mut mounts = Vec::from_iter(own.iter().map(|((_, target), dir)| bind(dir, target)));
    for old in items(&service["volumes"]) {
        let (source, target) = (unescaped(&old["source"]), unescaped(&old["target"]));
        let is_bind = old["type"] == "bind";
        let volume = changes.volumes.get(Path::new(&source)).filter(|_| is_bind);
        let disk = old["source"].as_str().and_then(|it| on_disks.get(it));
        let mut read_only = old["read_only"] == true;
        let mut new = match (disk, volume) {
            _ if own
                .iter()
                .any(|(at, _)| Path::new(&at.1) == Path::new(&target)) =>
            {
                continue;
            }
            (Some(dir), _) => bind(dir, &target),
            (None, Some(volume)) => json!({
                "type": "volume", "source": volume, "target": old["target"],
                "volume": {"nocopy": true},
            }),
            (None, None) => {
                read_only |= is_bind;
                old.clone()
            }
        };
        new["read_only"] = json!(read_only);
        mounts.push(new);
    }
    service["volumes"] = mounts.into();
}

/// Passes a service's calls of `sync` and `syncfs` to its disk.
fn intercept(service: &mut Json, interceptor: &Interceptor) {
    let words = |list: &Json| Some(list.as_array()?.iter().map(unescaped).collect());
    let preload = &service["environment"][PRELOAD];
    let entrypoint = interceptor.entrypoint(Overrides {
        entrypoint: words(&service["entrypoint"]),
        command: words(&service["command"]),
        preload: preload.is_string().then(|| unescaped(preload)),
    });
    service["entrypoint"] = entrypoint.iter().map(|word| escaped(word)).collect();
    remove(service, "command");
    service["environment"][PRELOAD] = json!("");
    let added = interceptor.mounts.iter().map(|(source, target)| {
        let source = escaped(&source.display().to_string());
        json!({"type": "bind", "source": source, "target": target, "read_only": true})
    });
    service["volumes"] = items(&service["volumes"]).cloned().chain(added).collect();
}

/// Moves each fixed subnet that is in use to a free one, with every address in it.
fn move_subnets(config: &mut Json, mut taken: Vec<Subnet>) -> Result<(), String> {
    let networks = config["networks"].as_object().into_iter().flatten();
    let ranges = networks.flat_map(|(_, it)| items(&it["ipam"]["config"]));
    let mut fixed = Vec::from_iter(ranges.filter_map(|it| subnet(it["subnet"].as_str()?)));
    let is_taken = |taken: &[Subnet], it: Subnet| taken.iter().any(|other| overlap(*other, it));
    let all = fixed.clone();
    fixed.retain(|it| is_taken(&taken, *it));
    taken.extend(all);
    for from in fixed {
        let mut candidates = (128..=255).map(|it| (Ipv4Addr::new(10, it, 0, 0), from.1));
        let to = candidates.find(|it| from.1 >= 16 && !is_taken(&taken, *it));
        let to = to.ok_or(format!(
            "the subnet {}/{} is in use or routed, and no other subnet is free; stop the project \
             with `down`, or remove the subnet from the file",
            from.0, from.1
        ))?;
        taken.push(to);
        let moved = |_: &str, word: &str| {
            let ip = word.parse().ok().filter(|ip| overlap((*ip, 32), from))?;
            let host = Ipv4Addr::to_bits(ip) ^ from.0.to_bits();
            Some(Ipv4Addr::from_bits(to.0.to_bits() | host).to_string())
        };
        let mut change = |text: &mut String| *text = replace_words(text, moved);
        edit(config, &["networks"], &mut change);
        let keys = [&TEXTS[..], &["networks", "extra_hosts", "dns"]].concat();
        for (_, service) in entries(&mut config["services"]) {
            edit(service, &keys, &mut change);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(service: Json, changes: &Changes) -> Result<Json, String> {
        let config = json!({
            "name": "mine",
            "services": {"a": service, "format": {"volumes": [
                {"type": "volume", "source": "data", "target": "/mnt"},
            ]}},
            "volumes": {"data": {"external": true, "name": "precious"}},
            "networks": {"net": {"name": "lan", "ipam": {"config": [{"subnet": "10.5.0.0/24"}]}}},
        });
        copy(config, changes)
    }

    #[test]
    fn nothing_of_the_original_is_writable() {
        let mount = |kind, from, to| json!({"type": kind, "source": from, "target": to});
        let service = json!({"container_name": "kafka", "networks": {"net": null}, "volumes": [
            mount("volume", "data", "/data"),
            mount("bind", "/host/a$$b", "/conf"),
            mount("bind", "/host/file", "/file"),
        ]});
        let changes = Changes {
            disks: [(("a".to_owned(), "/data".to_owned()), "/disk/$1".into())].into(),
            volumes: [("/host/a$b".into(), "scratch".to_owned())].into(),
            ..Changes::default()
        };
        let copy = copied(service, &changes).unwrap();
        let mounts = &copy["services"]["a"]["volumes"];
        assert_eq!(mounts[0], mount("bind", "/disk/$$1", "/data"));
        assert_eq!(mounts[1]["source"], "scratch");
        assert_eq!(mounts[2]["read_only"], true);
        let of_the_job = &copy["services"]["format"]["volumes"][0];
        assert_eq!(of_the_job["source"], "/disk/$$1");
        let aliases = &copy["services"]["a"]["networks"]["net"]["aliases"];
        assert_eq!(*aliases, json!(["kafka"]));
        for gone in ["precious", "lan", "container_name"] {
            assert!(!copy.to_string().contains(gone), "{gone}: {copy}");
        }
        let why = copied(json!({"volumes_from": ["container:db"]}), &changes).unwrap_err();
        assert!(why.contains("`volumes_from` of service a"), "{why}");
    }

    #[test]
    fn advertised_ports_and_fixed_addresses_move() {
        let changes = Changes {
            ports: [(9092, 20000)].into(),
            advertised: [("a".to_owned(), 9092)].into(),
            taken: vec![subnet("10.5.0.0/24").unwrap()],
            ..Changes::default()
        };
        let moved = |target: u16, text: &str| {
            let ports = json!([{"published": "9092", "target": target}]);
            let copy = copied(json!({"command": [text], "ports": ports}), &changes).unwrap();
            let a = &copy["services"]["a"];
            format!("{} {}", a["ports"][0]["target"], a["command"][0])
        };
        let both = moved(9092, ":9092,localhost:9092,a:19092");
        assert_eq!(both, r#"20000 ":20000,localhost:20000,a:19092""#);
        assert_eq!(moved(9092, "localhost:9092"), r#"9092 "localhost:20000""#);
        let apart = moved(1, "127.0.0.1:9092 10.5.0.7:9092 10.5.1.7");
        assert_eq!(apart, r#"1 "127.0.0.1:20000 10.128.0.7:9092 10.5.1.7""#);
    }

    #[test]
    fn settings_that_reach_outside_are_refused() {
        let changes = Changes::default();
        let bind = |source: &str| json!([{"type": "bind", "source": source, "target": "/x"}]);
        for (key, value) in [
            ("privileged", json!(true)),
            ("use_api_socket", json!(true)),
            ("pid", json!("host")),
            ("post_start", json!([{"privileged": true}])),
            ("ipc", json!("container:db")),
            ("volumes", bind("/var/run/docker.sock")),
            ("volumes", bind("/run")),
        ] {
            let why = copied(json!({key: value}), &changes).unwrap_err();
            assert!(why.contains(&format!("`{key}` of service a")), "{why}");
        }
        let inside = json!({"privileged": false, "pid": "service:format", "ipc": "shareable"});
        assert!(copied(inside, &changes).is_ok());
        let config = json!({"networks": {"lan": {"driver": "macvlan"}}});
        let why = copy(config, &changes).unwrap_err();
        assert!(why.contains("network lan has `driver: macvlan`"), "{why}");
    }

    #[test]
    fn a_job_that_formats_a_volume_is_found() {
        let mount = |from: &str, to: &str| json!({"source": from, "target": to});
        let config = json!({"services": {
            "a": {"volumes": [mount("data", "/data"), mount("wal", "/wal")]},
            "exporter": {"volumes": [{"source": "wal", "target": "/wal", "read_only": true}]},
            "format": {"volumes": [mount("data", "/mnt")]},
        }});
        assert_eq!(other_writer(&config, "a", "/data").unwrap(), "format");
        assert_eq!(other_writer(&config, "a", "/wal"), None);
    }

    #[test]
    fn a_copy_has_the_running_services_of_a_profile_and_what_they_require() {
        let config = json!({"name": "mine", "services": {
            "format": {"profiles": ["kafka"]},
            "log": {"profiles": ["kafka"], "depends_on": {"format": {}}},
            "ui": {"profiles": ["tools"]},
        }});
        let changes = Changes {
            running: ["log".to_owned()].into(),
            ..Changes::default()
        };
        let copied = copy(config, &changes).expect("a copy");
        let names = Vec::from_iter(services(&copied).map(|(name, _)| name));
        assert_eq!(names, ["format", "log"]);
    }
}
