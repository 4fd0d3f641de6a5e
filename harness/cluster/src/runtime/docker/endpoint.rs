//! Finds the engine's socket: first as the Docker CLI does, then in the usual locations of rootless
//! Docker and Podman.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

const UNIX: &str = "unix://";
const DOCKER: &str = "/var/run/docker.sock";
const PODMAN: &str = "/run/podman/podman.sock";
const DEFAULT: &str = "default";

/// Returns the engine's address. The error includes a remedy.
pub fn find() -> Result<String, String> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    first_open(&candidates(&variable)?)
}

/// The addresses to try in order; only one if the environment names an engine.
fn candidates(variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<String>, String> {
    if let Some(host) = variable("DOCKER_HOST") {
        return Ok(vec![host]);
    }
    let home = || Some(Path::new(&variable("HOME")?).join(".docker"));
    let config = variable("DOCKER_CONFIG").map(PathBuf::from).or_else(home);
    let of_context = |name: &str| match name {
        DEFAULT => Some(format!("{UNIX}{DOCKER}")),
        name => host_of(config.as_ref()?, name),
    };
    if let Some(name) = variable("DOCKER_CONTEXT") {
        let unknown =
            format!("DOCKER_CONTEXT={name} is not a known context; `docker context ls` lists them");
        return Ok(vec![of_context(&name).ok_or(unknown)?]);
    }
    let settings = config
        .as_ref()
        .and_then(|dir| read(&dir.join("config.json")));
    let own = |socket| Some(format!("{UNIX}{}/{socket}", variable("XDG_RUNTIME_DIR")?));
    let all = [
        settings.and_then(|settings| of_context(settings["currentContext"].as_str()?)),
        of_context(DEFAULT),
        own("docker.sock"),
        variable("CONTAINER_HOST"),
        own("podman/podman.sock"),
        Some(format!("{UNIX}{PODMAN}")),
    ];
    // A remote engine is used only on explicit request.
    let local = |host: &String| host.starts_with(UNIX);
    Ok(all.into_iter().flatten().filter(local).collect())
}

fn host_of(config: &Path, context: &str) -> Option<String> {
    let folders = fs::read_dir(config.join("contexts/meta")).ok()?.flatten();
    let mut all = folders.filter_map(|folder| read(&folder.path().join("meta.json")));
    let found = all.find(|meta| meta["Name"] == context)?;
    Some(found["Endpoints"]["docker"]["Host"].as_str()?.to_owned())
}

fn read(path: &Path) -> Option<Json> {
    let text = user_file::read_text(path, user_file::SETTINGS_MIB_MAX).ok()?;
    serde_json::from_str(&text).ok()
}

fn first_open(hosts: &[String]) -> Result<String, String> {
    let mut forbidden = None;
    for host in hosts {
        let Some(path) = host.strip_prefix(UNIX) else {
            // The client reports whether it supports this scheme.
            return Ok(host.clone());
        };
        match UnixStream::connect(path) {
            Ok(_) => return Ok(host.clone()),
            Err(error) if error.kind() == ErrorKind::PermissionDenied && path != PODMAN => {
                forbidden.get_or_insert(host);
            }
            Err(_) => {}
        }
    }
    let podman = "Podman: systemctl --user start podman.socket";
    Err(match forbidden {
        Some(host) => format!(
            "this user has no access to the engine at {host} (sudo usermod -aG docker $USER, then \
             log in again), and runs no rootless engine ({podman})"
        ),
        None => format!(
            "there is no engine at {}; install and start one (Debian: sudo apt install docker.io; \
             {podman}), or set DOCKER_HOST",
            hosts.join(", ").replace(UNIX, "")
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use serde_json::json;

    use super::*;

    #[test]
    fn variables_come_before_the_current_context_and_that_before_the_usual_sockets() {
        let dir = tempfile::tempdir().unwrap();
        for (name, host) in [("rootless", "unix:///a"), ("far", "ssh://b")] {
            let folder = dir.path().join(format!("contexts/meta/{}", name.len()));
            fs::create_dir_all(&folder).unwrap();
            let meta = json!({"Name": name, "Endpoints": {"docker": {"Host": host}}});
            fs::write(folder.join("meta.json"), meta.to_string()).unwrap();
        }
        let with = |current: &str, (name, value): (&str, &str)| {
            let settings = format!("\u{feff}{}\r\n", json!({"currentContext": current}));
            fs::write(dir.path().join("config.json"), settings).unwrap();
            candidates(&|asked| match asked {
                "DOCKER_CONFIG" => Some(dir.path().display().to_string()),
                asked => (asked == name).then(|| value.to_owned()),
            })
        };
        let usual = with("rootless", ("XDG_RUNTIME_DIR", "/r")).unwrap();
        let paths = [
            "/a",
            DOCKER,
            "/r/docker.sock",
            "/r/podman/podman.sock",
            PODMAN,
        ];
        assert_eq!(usual, paths.map(|path| format!("{UNIX}{path}")));
        assert_eq!(with("far", ("XDG_RUNTIME_DIR", "/r")).unwrap(), usual[1..]);
        assert_eq!(with("rootless", ("DOCKER_HOST", "h")).unwrap(), ["h"]);
        assert_eq!(
            with("far", ("DOCKER_CONTEXT", "rootless")).unwrap(),
            usual[..1]
        );
        let unknown = with("rootless", ("DOCKER_CONTEXT", "gone")).unwrap_err();
        assert!(unknown.contains("gone is not a known context"), "{unknown}");
    }

    #[test]
    fn a_socket_without_a_listener_is_skipped() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("stale"), "").unwrap();
        let _open = UnixListener::bind(dir.path().join("open")).unwrap();
        let host = |name| format!("{UNIX}{}/{name}", dir.path().display());
        let hosts = ["absent", "stale", "open"].map(host);
        assert_eq!(first_open(&hosts), Ok(host("open")));
        let why = first_open(&hosts[..2]).unwrap_err();
        assert!(why.contains("/stale; install"), "{why}");
    }
}
