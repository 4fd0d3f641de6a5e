//! A node's own root directory, made from that of this process.
//!
//! Start scripts write all over an image, so directories and small files are copied. Large files
//! and the system's programs are shared by bind mounts. An overlay would be simpler, but without
//! root it cannot change the files of other users.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::pivot_root;

use crate::artifacts::portable;

const LARGEST_COPY_BYTES: u64 = 256 << 10;
const OF_THE_KERNEL: [&str; 3] = ["/dev", "/proc", "/sys"];
#[rustfmt::skip]
const OF_THE_SYSTEM: [&str; 12] = [
    "/bin", "/sbin", "/lib", "/lib64", "/nix", "/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64",
    "/usr/libexec", "/usr/include", "/usr/share",
];

/// Adds a path to an error.
pub fn at(path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

pub fn bind(source: &Path, target: &Path) -> io::Result<()> {
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    let mounted = mount(Some(source), target, None::<&str>, flags, None::<&str>);
    mounted.map_err(|errno| at(target)(errno.into()))
}

/// Moves this process into the root directory in `folder`, which the node's first process creates.
/// The paths in `written` can be created there.
pub fn enter(folder: &Path, written: &[PathBuf]) -> io::Result<()> {
    let mut root = Root {
        path: folder.join("root"),
        written,
        shared: Vec::new(),
    };
    root.create_once(folder)?;

    unshare(CloneFlags::CLONE_NEWNS)?;
    bind(&root.path, &root.path)?;
    for path in &root.shared {
        let target = root.place_of(path);
        // The node may have removed or replaced the file.
        let is_mount_point = |found: fs::Metadata| found.is_dir() || found.len() == 0;
        if target.symlink_metadata().is_ok_and(is_mount_point) {
            bind(path, &target)?;
        }
    }
    std::env::set_current_dir(&root.path)?;
    // Unlike `chroot`, this still lets the process create a user namespace.
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    std::env::set_current_dir("/")
}

struct Root<'a> {
    path: PathBuf,
    written: &'a [PathBuf],
    /// The files and directories that are mounted instead of copied.
    shared: Vec<PathBuf>,
}

impl Root<'_> {
    fn place_of(&self, original: &Path) -> PathBuf {
        self.path
            .join(original.strip_prefix("/").unwrap_or(original))
    }

    fn create_once(&mut self, folder: &Path) -> io::Result<()> {
        // The harness holds the lock of the folder itself for as long as it runs.
        let lock = File::create(folder.join("root.lock"))?;
        lock.lock()?;
        let list = folder.join("shared.json");
        if let Ok(shared) = serde_json::from_slice(&fs::read(&list).unwrap_or_default()) {
            self.shared = shared;
            return Ok(());
        }
        // A process was killed while it copied.
        if self.path.exists() {
            fs::remove_dir_all(&self.path)?;
        }
        self.copy(Path::new("/"))?;
        fs::create_dir_all(self.path.join("tmp"))?;
        fs::write(list, serde_json::to_vec(&self.shared)?)
    }

    fn is_shared(&self, path: &Path, metadata: &fs::Metadata) -> bool {
        let is_below = |directory: &&str| path.starts_with(directory);
        let is_of_harness = path.to_string_lossy().starts_with(portable::DIRECTORY);
        if is_of_harness || OF_THE_KERNEL.iter().any(is_below) {
            return true;
        }
        let is_written = self.written.iter().any(|written| written.starts_with(path));
        let is_large = metadata.is_file() && metadata.len() > LARGEST_COPY_BYTES;
        !is_written && (is_large || OF_THE_SYSTEM.iter().any(is_below))
    }

    fn copy(&mut self, original: &Path) -> io::Result<()> {
        let metadata = original.symlink_metadata()?;
        let copy = self.place_of(original);
        if metadata.is_symlink() {
            symlink(fs::read_link(original)?, copy)?;
        } else if self.is_shared(original, &metadata) {
            match metadata.is_dir() {
                true => fs::create_dir(copy)?,
                false => fs::write(copy, "")?,
            }
            self.shared.push(original.to_owned());
        } else if metadata.is_file() {
            fs::copy(original, copy)?;
        } else if metadata.is_dir() {
            fs::create_dir(&copy)?;
            let mode = metadata.permissions().mode() | 0o700;
            fs::set_permissions(copy, Permissions::from_mode(mode))?;
            for entry in fs::read_dir(original)? {
                match self.copy(&entry?.path()) {
                    // Every image has files that only root can read, such as /etc/shadow.
                    Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                    copied => copied?,
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use harness_kafka::secure::private::PrivateDir;

    use super::*;

    #[test]
    fn a_node_finds_its_root_while_the_harness_holds_the_folder() {
        let folder = PrivateDir::new().unwrap();
        let path = folder.path().to_owned();
        fs::write(path.join("shared.json"), r#"["/usr/bin"]"#).unwrap();
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let mut root = Root {
                path: path.join("root"),
                written: &[],
                shared: Vec::new(),
            };
            root.create_once(&path).unwrap();
            sender.send(root.shared).unwrap();
        });
        let shared = receiver.recv_timeout(Duration::from_secs(60));
        assert_eq!(shared.unwrap(), [PathBuf::from("/usr/bin")]);
    }
}
