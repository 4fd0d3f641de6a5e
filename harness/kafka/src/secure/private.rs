//! Files that brokers read and no other user may. They are not in the run's folder, which people
//! hand on.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use harness_security::secrets;

const PREFIX: &str = "harness-private-";

/// A directory that is locked while its harness lives, and removed when this is dropped.
#[derive(Debug)]
pub struct PrivateDir {
    path: PathBuf,
    _lock: File,
}

impl PrivateDir {
    /// An empty one among the temporary files.
    ///
    /// # Errors
    /// Where none can be made.
    pub fn new() -> io::Result<Self> {
        let name = format!("{PREFIX}{}", &secrets::random()[..16]);
        let path = std::env::temp_dir().canonicalize()?.join(name);
        DirBuilder::new().mode(0o700).create(&path)?;
        let lock = File::open(&path)?;
        lock.lock()?;
        Ok(Self { path, _lock: lock })
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a file, and gives its path.
    ///
    /// # Errors
    /// Where it cannot be written.
    pub fn write(&self, name: &str, text: &str) -> io::Result<String> {
        let path = self.path.join(name);
        fs::write(&path, text).map(|()| path.display().to_string())
    }
}

impl Drop for PrivateDir {
    fn drop(&mut self) {
        // What stays is removed at the next start.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Removes those of this user's harnesses that were killed.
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
