//! Starts a container's command through the agent, which passes its calls of `sync` and `syncfs` to
//! the node's fault-injecting disk. The agent becomes that command, so no process is added.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use bollard::Docker;
use bollard::models::ImageConfig;
use nemesis_core::agent::disk::PRELOAD;

use super::engine::with_hint;
use crate::artifacts::{Executable, portable};
use crate::runtime::disks::Disk;

const PROGRAM: &str = "harness";
/// The disk's socket in the container.
const SOCKET: &str = "/.harness-disk";
const EXECUTABLE: u32 = 0o755;

/// What a container sets in place of its image's defaults.
pub struct Overrides {
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    pub preload: Option<String>,
}

/// The agent, for the containers of one image on one disk.
pub struct Interceptor {
    /// The paths to mount, each with its place in the container.
    pub mounts: [(PathBuf, &'static str); 2],
    agent: Vec<String>,
    image: ImageConfig,
}

impl Interceptor {
    pub async fn new(
        docker: &Docker,
        image: &str,
        disk: &Disk,
        agent: &Executable,
    ) -> Result<Self, String> {
        let inspected = docker.inspect_image(image).await;
        let inspected = inspected.map_err(|error| with_hint(image, &error))?;
        let directory = disk.at().with_file_name("agent");
        if !directory.exists() {
            let files = portable::files_of(agent, PROGRAM)?;
            let installed = install(&directory, files);
            installed.map_err(|error| format!("{}: {error}", directory.display()))?;
        }
        Ok(Self {
            mounts: [
                (directory, portable::DIRECTORY),
                (disk.sync_socket(), SOCKET),
            ],
            agent: agent.words(&format!("{}/{PROGRAM}", portable::DIRECTORY)),
            image: inspected.config.unwrap_or_default(),
        })
    }

    /// The container's whole command line. The container's own [`PRELOAD`] must be empty.
    pub fn entrypoint(&self, own: Overrides) -> Vec<String> {
        let mut words = self.agent.clone();
        words.extend(["with-disk".to_owned(), format!("--socket={SOCKET}")]);
        let preload = own.preload.or_else(|| preload_in(self.image.env.as_ref()?));
        words.extend(preload.map(|libraries| format!("--preload={libraries}")));
        words.push("--".to_owned());

        // The engine's rules: an entrypoint discards the image's command, unless it is empty.
        let has_entrypoint = own.entrypoint.as_ref().is_some_and(|own| !own.is_empty());
        let entrypoint = own.entrypoint.or_else(|| self.image.entrypoint.clone());
        words.extend(
            entrypoint
                .filter(|words| words != &[""])
                .unwrap_or_default(),
        );
        match own.command.filter(|command| !command.is_empty()) {
            Some(command) => words.extend(command),
            None if has_entrypoint => {}
            None => words.extend(self.image.cmd.clone().unwrap_or_default()),
        }
        words
    }
}

/// The value of [`PRELOAD`] in a list of `NAME=VALUE`.
pub fn preload_in(environment: &[String]) -> Option<String> {
    let mut variables = environment.iter().filter_map(|line| line.split_once('='));
    let (_, value) = variables.rfind(|(name, _)| *name == PRELOAD)?;
    Some(value.to_owned())
}

/// Any user in a container can run these files.
fn install(directory: &Path, files: impl IntoIterator<Item = (String, Vec<u8>)>) -> io::Result<()> {
    fs::create_dir(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(EXECUTABLE))?;
    for (name, content) in files {
        let path = directory.join(name);
        fs::write(&path, content)?;
        fs::set_permissions(path, Permissions::from_mode(EXECUTABLE))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn the_command_is_the_one_that_the_engine_would_run() {
        let interceptor = Interceptor {
            mounts: Default::default(),
            agent: Vec::new(),
            image: ImageConfig {
                entrypoint: Some(words("tini")),
                cmd: Some(words("serve")),
                env: Some(words("A=b LD_PRELOAD=image.so")),
                ..ImageConfig::default()
            },
        };
        for (entrypoint, command, preload, expected) in [
            (None, None, None, "--preload=image.so -- tini serve"),
            (
                None,
                Some("run"),
                Some("a.so"),
                "--preload=a.so -- tini run",
            ),
            (Some("sh"), None, Some(""), "--preload= -- sh"),
            (Some("sh"), Some("run"), Some(""), "--preload= -- sh run"),
            (Some(""), None, Some(""), "--preload= -- serve"),
        ] {
            let line = interceptor.entrypoint(Overrides {
                entrypoint: entrypoint.map(words),
                command: command.map(words),
                preload: preload.map(str::to_owned),
            });
            assert_eq!(line[2..].join(" "), expected);
        }
    }
}
