//! Files that brokers read and other users must not. They are outside the run's folder, which gets
//! shared.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use harness_base::secrets;

const PREFIX: &str = "harness-private-";

/// A directory that is locked while its harness runs, and removed on drop.
#[derive(Debug)]
pub struct PrivateDir {
    path: PathBuf,
    _lock: File,
}

impl PrivateDir {
    /// Creates an empty one in the temporary directory.
    pub fn new() -> io::Result<Self> {
        let name = format!("{PREFIX}{}", &secrets::random()[..16]);
        let path = std::env::temp_dir().canonicalize()?.join(name);
        DirBuilder::new().mode(0o700).create(&path)?;
        let lock = File::open(&path)?;
        lock.lock()?;
        Ok(Self { path, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a file, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> io::Result<String> {
        let path = self.path.join(name);
        fs::write(&path, text).map(|()| path.display().to_string())
    }
}

impl Drop for PrivateDir {
    fn drop(&mut self) {
        // Leftovers are removed at the next start.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Removes the directories of this user's killed harnesses.
pub fn remove_abandoned() {
    let remove = |entry: fs::DirEntry| {
        let (about, path) = (entry.metadata().ok()?, entry.path());
        let ours = about.is_dir() && about.uid() == nix::unistd::geteuid().as_raw();
        // An empty one may be about to be locked.
        ours.then(|| fs::read_dir(&path).ok()?.next())??.ok()?;
        File::open(&path).ok()?.try_lock().ok()?;
        fs::remove_dir_all(path).ok()
    };
    for entry in fs::read_dir(std::env::temp_dir())
        .into_iter()
        .flatten()
        .flatten()
    {
        if entry.file_name().to_string_lossy().starts_with(PREFIX) {
            remove(entry);
        }
    }
}
