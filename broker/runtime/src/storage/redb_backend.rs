//! A redb backend on a [`Storage`] file. The metadata store thus uses the same seam as the WAL, and
//! a simulated disk can lose, tear and reject its writes too.
//!
//! The directory lock, held for the database's lifetime, ensures exclusive access.

use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use redb::{BackendError, StorageBackend};

use crate::storage::room::Room;
use crate::storage::{File, Storage, rewrite};

/// An open database file and the lock on its directory.
pub struct RedbFile {
    file: Arc<dyn File>,
    /// The file's path, for log messages.
    name: String,
    room: Arc<Room>,
    _lock: Box<dyn Send + Sync>,
}

impl RedbFile {
    /// Locks `dir`, and opens or creates the file `name` in it.
    ///
    /// A database is usable once `ready` has written the marker `<name>.ready` beside it. A file
    /// without the marker is left over from a crash during the first start. It has no acknowledged
    /// data and is recreated.
    ///
    /// # Errors
    /// `WouldBlock` if another process has locked the directory, or any other IO error.
    pub fn open(storage: &dyn Storage, dir: &Path, name: &str) -> io::Result<Self> {
        storage.create_dir_all(dir)?;
        let lock = storage.lock(dir)?;
        let path = dir.join(name);
        let ready = storage.list(dir)?.contains(&ready_name(name));
        let file = if ready {
            let file = storage.open(&path, true)?;
            // The previous process may have died from a failed sync.
            rewrite(&*file, 0)?;
            file
        } else {
            storage.remove(&path)?;
            storage.create(&path)?
        };
        Ok(Self {
            file,
            name: path.display().to_string(),
            room: Arc::default(),
            _lock: lock,
        })
    }

    /// The policy for a full disk.
    pub fn room(&self) -> Arc<Room> {
        self.room.clone()
    }

    /// Durably marks the database `name` in `dir` as initialized.
    ///
    /// # Errors
    /// Any IO error.
    pub fn ready(storage: &dyn Storage, dir: &Path, name: &str) -> io::Result<()> {
        storage.replace(&dir.join(ready_name(name)), b"set up\n")
    }
}

fn ready_name(name: &str) -> String {
    format!("{name}.ready")
}

impl fmt::Debug for RedbFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RedbFile")
    }
}

impl StorageBackend for RedbFile {
    fn len(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let read = self.file.read_at(offset, out)?;
        if read < out.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.room.find(&self.name, || self.file.set_len(len))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.datasync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let write = || self.file.write_at(offset, &[io::IoSlice::new(data)]);
        self.room.find(&self.name, write)
    }

    // The directory lock already excludes other processes.
    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }
}
