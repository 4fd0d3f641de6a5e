//! Runs a target file's containers where the harness is itself inside the broker's image, as in the
//! pods of `harness hunt --pods`.
//!
//! There is no container engine there, so nodes are processes in network namespaces. Each also gets
//! a root directory of its own, with the image's files, its configuration and its data directories.
//! So a target file that was written for containers works unchanged.

mod root;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use nix::sched::{CloneFlags, unshare};
use serde::{Deserialize, Serialize};

use crate::target_file::Launch;

/// The first argument of a harness that becomes a node's process.
pub const ROLE: &str = "node-in-image";
/// Holds the [`ImageDefaults`] as JSON. It is set only inside the broker's image.
pub const VARIABLE: &str = "HARNESS_INTERNAL_IMAGE";

/// What an image says about how it is started.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageDefaults {
    pub entrypoint: Vec<String>,
    pub command: Vec<String>,
    pub directory: PathBuf,
}

/// Whether this process runs inside the image of the broker under test.
pub fn is_inside() -> bool {
    env::var_os(VARIABLE).is_some()
}

impl ImageDefaults {
    pub(super) fn of_this_image() -> Option<Self> {
        serde_json::from_str(&env::var(VARIABLE).ok()?).ok()
    }

    /// A node's command line, by the rules of a container engine.
    pub(super) fn command_line(&self, launch: &Launch) -> Vec<String> {
        match (&launch.entrypoint[..], &launch.command[..]) {
            ([], []) => [&self.entrypoint[..], &self.command].concat(),
            ([], command) => [&self.entrypoint[..], command].concat(),
            (entrypoint, command) => [entrypoint, command].concat(),
        }
    }
}

/// What the processes of one node see.
#[derive(Serialize, Deserialize)]
pub(super) struct Container {
    /// The node's data directories, each with the directory that holds its contents.
    pub data: BTreeMap<PathBuf, PathBuf>,
    pub files: BTreeMap<String, String>,
    pub env: BTreeMap<String, String>,
    pub user: Option<String>,
    pub directory: PathBuf,
}

impl Container {
    const FILE: &str = "container.json";

    /// Stores it in the node's `folder`, which also gets its root directory.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        // A process that has just been started may be reading the file.
        let unfinished = folder.join(uuid::Uuid::new_v4().to_string());
        fs::write(&unfinished, serde_json::to_vec(self)?)?;
        fs::rename(unfinished, folder.join(Self::FILE))
    }

    /// A command that runs `line` in the container of `folder`; `None` if the line is empty.
    pub fn command(folder: &Path, line: &[String]) -> Option<Command> {
        let mut command = Command::new("/proc/self/exe");
        command.arg(ROLE).arg(folder).args(line);
        (!line.is_empty()).then_some(command)
    }

    fn enter(&self, folder: &Path) -> io::Result<()> {
        let files = self.files.keys().map(PathBuf::from);
        let written = Vec::from_iter(files.chain(self.data.keys().cloned()));
        root::enter(folder, &written)?;
        for (directory, contents) in &self.data {
            fs::create_dir_all(directory).map_err(root::at(directory))?;
            root::bind(contents, directory)?;
        }
        for (path, text) in &self.files {
            write_if_changed(Path::new(path), text).map_err(root::at(Path::new(path)))?;
        }
        env::set_current_dir(&self.directory).map_err(root::at(&self.directory))?;
        self.user.as_deref().map_or(Ok(()), become_user)
    }
}

/// The node's first process may be reading the file while a task starts.
fn write_if_changed(path: &Path, text: &str) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|present| present == text) {
        return Ok(());
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    fs::write(path, text)
}

/// The user exists only in a user namespace of its own, in which it owns the node's files.
fn become_user(user: &str) -> io::Result<()> {
    let name = user.split(':').next().unwrap_or(user);
    if ["root", "0"].contains(&name) {
        return Ok(());
    }
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mut entries = users.lines().map(|line| Vec::from_iter(line.split(':')));
    let entry = entries.find(|fields| fields[0] == name);
    let id = entry.and_then(|fields| fields.get(2).copied());
    let id: u32 = (id.unwrap_or(name).parse())
        .map_err(|_| io::Error::other(format!("the image has no user `{name}`")))?;
    unshare(CloneFlags::CLONE_NEWUSER)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{id} 0 1"))?;
    fs::write("/proc/self/gid_map", format!("{id} 0 1"))
}

/// Becomes a node's process. The arguments are those of [`ROLE`], and there must be one thread.
pub fn become_node(arguments: &[OsString]) -> io::Result<Infallible> {
    let [folder, program, arguments @ ..] = arguments else {
        return Err(io::Error::other("only the harness runs this command"));
    };
    let folder = Path::new(folder);
    let container: Container = serde_json::from_slice(&fs::read(folder.join(Container::FILE))?)?;
    container.enter(folder)?;

    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        if name == "TMPDIR" || name.to_string_lossy().starts_with("HARNESS_") {
            command.env_remove(name);
        }
    }
    let error = command.args(arguments).envs(&container.env).exec();
    Err(io::Error::other(format!(
        "`{}` cannot be run in the image: {error}; check `entrypoint` in the target file",
        program.display()
    )))
}
