//! The broker's only access to files, and the seam that simulation replaces.
//!
//! The interface is limited to what a write-ahead log needs. `disk` is the real file system.
//! `memory` keeps files in memory, and can lose unsynced data, tear writes, and fail.

pub mod disk;
pub mod memory;
pub mod redb_backend;
pub mod room;

use std::io;
use std::path::Path;
use std::sync::Arc;

/// An open file. All IO is positional, so readers share it without locks. It has at most one writer
/// at a time.
pub trait File: Send + Sync {
    /// Writes all of `buffers` consecutively at `position`.
    ///
    /// # Errors
    /// Any IO error. The write may be partial.
    fn write_at(&self, position: u64, buffers: &[io::IoSlice<'_>]) -> io::Result<()>;

    /// Reads up to `buffer.len()` bytes at `position`; fewer only at the end of the file.
    ///
    /// # Errors
    /// Any IO error.
    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Makes all writes durable (fdatasync).
    ///
    /// # Errors
    /// Any IO error. Writes since the last sync may then be lost permanently.
    fn datasync(&self) -> io::Result<()>;

    /// Starts writeback of a byte range without waiting. It guarantees nothing, and only shortens a
    /// later [`Self::datasync`].
    fn start_writeback(&self, _from: u64, _len: u64) {}

    /// Advises the kernel to drop the synced pages of this file from its cache.
    fn evict(&self) {}

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// Any IO error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// The file's size in bytes.
    ///
    /// # Errors
    /// Any IO error.
    fn size(&self) -> io::Result<u64>;
}

/// A file system.
pub trait Storage: Send + Sync {
    /// Durably creates a directory and its parents. The directory becomes private to this user,
    /// even if it exists.
    ///
    /// # Errors
    /// Any IO error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Names of the files in `dir`, sorted.
    ///
    /// # Errors
    /// Any IO error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates an empty file whose directory entry is durable on return.
    ///
    /// # Errors
    /// The file exists, or any other IO error.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Creates an empty file whose directory entry is durable only after [`Self::sync_names`].
    ///
    /// # Errors
    /// The file exists, or any other IO error.
    fn create_soon(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Makes all directory entries of `dir` durable.
    ///
    /// # Errors
    /// Any IO error.
    fn sync_names(&self, dir: &Path) -> io::Result<()>;

    /// Opens a file for reading, and for writing if `write`.
    ///
    /// # Errors
    /// Any IO error.
    fn open(&self, path: &Path, write: bool) -> io::Result<Arc<dyn File>>;

    /// Atomically and durably replaces the content of a small file.
    ///
    /// # Errors
    /// Any IO error.
    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()>;

    /// Durably removes a file. A missing file is not an error.
    ///
    /// # Errors
    /// Any IO error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Bytes that can still be written under `dir`.
    ///
    /// # Errors
    /// Any IO error.
    fn free_space(&self, dir: &Path) -> io::Result<u64>;

    /// Capacity in bytes of the file system that contains `dir`, if known.
    fn total_space(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// Locks `dir` for this process until the guard is dropped.
    ///
    /// # Errors
    /// `WouldBlock` if it is already locked, or any other IO error.
    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>>;
}

/// Whether `error` means that the disk is full. Earlier writes are intact, and the operation can be
/// retried.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether `error` means that the process or the machine is out of file descriptors. The operation
/// can be retried once some are closed.
pub fn is_no_handle(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Reads a whole small file; `None` if it does not exist.
///
/// # Errors
/// Any IO error.
pub fn read_small(storage: &dyn Storage, path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match storage.open(path, false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let size = file.size()?.min(1 << 20);
    let mut bytes = vec![0; usize::try_from(size).expect("at most 1 MiB")];
    let read = file.read_at(0, &mut bytes)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Buffer size of [`rewrite`].
const REWRITE_BYTES: usize = 1 << 20;

/// Makes the content of `file` from `from` on durable, by rewriting and syncing it. After a failed
/// sync, the page cache may have bytes that the disk lacks but that are marked clean, so another
/// sync alone would write nothing. A crash midway is harmless, because the bytes are unchanged.
///
/// # Errors
/// Any IO error.
pub fn rewrite(file: &dyn File, from: u64) -> io::Result<()> {
    let size = file.size()?;
    let mut buffer = vec![0; REWRITE_BYTES];
    let mut at = from;
    while at < size {
        let read = file.read_at(at, &mut buffer)?;
        if read == 0 {
            break;
        }
        file.write_at(at, &[io::IoSlice::new(&buffer[..read])])?;
        at += read as u64;
    }
    file.datasync()
}
