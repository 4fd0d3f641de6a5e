//! An in-memory file system with injection of the faults that matter to a log.
//!
//! * [`MemoryStorage::crash`] simulates a power loss, in which unsynced writes are lost or torn
//!   randomly, block by block and in any order. It can also simulate a process crash, after which
//!   all writes are readable but no more durable than before.
//! * [`MemoryStorage::blow_fuse_after`] kills the disk in the middle of the n-th next change, so a
//!   crash can occur inside any operation.
//! * The disk can have a capacity limit, and can fail reads or the next datasync.
//!
//! As [`Storage`] promises, directory changes by `create`, `replace` and `remove` are durable on
//! return. A file from `create_soon` can be lost entirely.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use rand::Rng;

use crate::storage::{File, Storage};

/// Each block of this many bytes reaches the disk atomically or not at all.
const BLOCK: usize = 512;

/// The effect of a crash on unsynced writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// A power loss in which none reached the disk.
    LoseUnsynced,
    /// A process crash: all stay readable, and a later power loss can still lose them.
    KeepUnsynced,
    /// A power loss in which a random subset of their blocks reached the disk.
    TearUnsynced,
}

#[derive(Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    SetLen(usize),
}

#[derive(Debug, Default)]
struct Inode {
    durable: Vec<u8>,
    current: Vec<u8>,
    unsynced: Vec<Change>,
}

#[derive(Debug, Default)]
struct DiskState {
    files: BTreeMap<PathBuf, Arc<Mutex<Inode>>>,
    /// Files whose directory entries are not yet durable.
    unsynced_names: BTreeSet<PathBuf>,
    locks: BTreeMap<PathBuf, Arc<()>>,
    /// Changes left until the disk dies; `None` means never.
    fuse: Option<u64>,
    capacity: Option<usize>,
    /// A directory, and the bytes that its files may take.
    quota: Option<(PathBuf, usize)>,
    fail_datasync: bool,
    fail_reads: bool,
    /// Injected read failures since `fail_reads` was last called.
    failed_reads: u64,
    /// An unreadable position in a file.
    bad_sector: Option<(Arc<Mutex<Inode>>, u64)>,
    /// The errno with which writes, and file creations or removals, fail.
    refuse_writes: Option<i32>,
    refuse_names: Option<i32>,
}

/// A file system in memory. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryStorage {
    state: Arc<Mutex<DiskState>>,
    /// Set when this mount's process is dead, so that writes from its destructors fail.
    unmounted: Arc<AtomicBool>,
}

struct MemoryFile {
    storage: MemoryStorage,
    inode: Arc<Mutex<Inode>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder of this lock panics")
}

fn dead() -> io::Error {
    io::Error::other("the disk is dead")
}

fn apply(content: &mut Vec<u8>, at: usize, bytes: &[u8]) {
    if content.len() < at + bytes.len() {
        content.resize(at + bytes.len(), 0);
    }
    content[at..at + bytes.len()].copy_from_slice(bytes);
}

impl Inode {
    /// The file's state after the crash.
    fn after(&mut self, crash: Crash, rng: &mut impl Rng) -> Self {
        let durable = std::mem::take(&mut self.durable);
        let unsynced = std::mem::take(&mut self.unsynced);
        let content = match crash {
            Crash::KeepUnsynced => {
                return Self {
                    durable,
                    current: self.current.clone(),
                    unsynced,
                };
            }
            Crash::LoseUnsynced => durable,
            Crash::TearUnsynced => torn(durable, &unsynced, rng),
        };
        Self {
            durable: content.clone(),
            current: content,
            unsynced: Vec::new(),
        }
    }
}

/// Applies a random subset of the `unsynced` changes to `content`.
fn torn(mut content: Vec<u8>, unsynced: &[Change], rng: &mut impl Rng) -> Vec<u8> {
    for change in unsynced {
        match change {
            Change::SetLen(len) => {
                if rng.random() {
                    content.resize(*len, 0);
                }
            }
            Change::Write { at, bytes } => {
                // Choose the odds per write, so that whole writes often survive or vanish.
                let odds = [0.0, 0.5, 0.9, 1.0][rng.random_range(0..4)];
                for (block, part) in bytes.chunks(BLOCK).enumerate() {
                    if rng.random_bool(odds) {
                        apply(&mut content, at + block * BLOCK, part);
                    }
                }
            }
        }
    }
    content
}

impl MemoryStorage {
    /// An empty, healthy disk without limits.
    pub fn new() -> Self {
        Self::default()
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        locked(&self.state)
    }

    /// Clears the fuse and the injected datasync and read failures, as when a process dies but its
    /// kernel survives. All writes stay readable, synced or not.
    pub fn clear_faults(&self) {
        let mut state = self.state();
        state.fuse = None;
        state.fail_datasync = false;
        state.fail_reads = false;
    }

    /// Mounts the same disk for the next process.
    pub fn remount(&self) -> Self {
        Self {
            state: self.state.clone(),
            unmounted: Arc::default(),
        }
    }

    /// Returns a separate disk with the same durable content.
    pub fn copy(&self) -> Self {
        let other = Self::new();
        let state = self.state();
        let named = |(path, _): &(&PathBuf, _)| !state.unsynced_names.contains(*path);
        for (path, inode) in state.files.iter().filter(named) {
            let durable = locked(inode).durable.clone();
            let inode = Inode {
                current: durable.clone(),
                durable,
                unsynced: Vec::new(),
            };
            let inode = Arc::new(Mutex::new(inode));
            other.state().files.insert(path.clone(), inode);
        }
        other
    }

    /// Rejects all further changes through this mount and its open files. Earlier writes stay, as
    /// in the page cache after a process is killed.
    pub fn unmount(&self) {
        self.unmounted.store(true, Ordering::Release);
        self.state().locks.clear();
    }

    /// Locks the state for a change. Fails after an unmount.
    fn lock_for_change(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        match self.unmounted.load(Ordering::Acquire) {
            true => Err(dead()),
            false => Ok(self.state()),
        }
    }

    /// Kills the disk midway through the last of the next `changes` changes. That change is partial
    /// and fails, as does every later one until [`Self::crash`].
    pub fn blow_fuse_after(&self, changes: u64) {
        self.state().fuse = Some(changes);
    }

    /// Whether the fuse has blown.
    pub fn is_dead(&self) -> bool {
        self.state().fuse == Some(0)
    }

    /// Limits the total size of all files; `None` means no limit.
    pub fn set_capacity(&self, capacity: Option<usize>) {
        self.state().capacity = capacity;
    }

    /// Makes the free space of `dir` what its own files leave of `bytes`, however the others grow.
    /// It is a soft quota: writes beyond it succeed.
    pub fn set_quota(&self, dir: &Path, bytes: Option<usize>) {
        self.state().quota = bytes.map(|bytes| (dir.to_owned(), bytes));
    }

    /// Makes the next datasync fail. Its unsynced data will be lost in a crash.
    pub fn fail_next_datasync(&self) {
        self.state().fail_datasync = true;
    }

    /// Cancels [`MemoryStorage::fail_next_datasync`]. Returns whether the failure was still
    /// pending.
    pub fn cancel_datasync_failure(&self) -> bool {
        std::mem::take(&mut self.state().fail_datasync)
    }

    /// Whether an injected datasync failure is still pending.
    pub fn will_fail_datasync(&self) -> bool {
        self.state().fail_datasync
    }

    /// Makes all reads fail, or work again.
    pub fn fail_reads(&self, fail: bool) {
        let mut state = self.state();
        state.fail_reads = fail;
        state.failed_reads = 0;
    }

    /// Makes every read that includes byte `at` of a file fail.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn add_bad_sector(&self, path: &Path, at: u64) {
        let mut state = self.state();
        state.bad_sector = Some((Arc::clone(&state.files[path]), at));
    }

    /// Reads that have failed since [`Self::fail_reads`] was last called.
    pub fn failed_reads(&self) -> u64 {
        self.state().failed_reads
    }

    /// Makes writes fail with `errno` and change nothing; `None` restores them.
    pub fn refuse_writes(&self, errno: Option<i32>) {
        self.state().refuse_writes = errno;
    }

    /// Makes file creation and removal fail with `errno`; `None` restores them.
    pub fn refuse_names(&self, errno: Option<i32>) {
        self.state().refuse_names = errno;
    }

    /// Simulates a power loss or process crash. A later `open` sees what survived, and files opened
    /// earlier must not be used again. Faults are cleared, but the capacity limit stays.
    pub fn crash(&self, crash: Crash, rng: &mut impl Rng) {
        let mut state = self.state();
        if crash != Crash::KeepUnsynced {
            for path in std::mem::take(&mut state.unsynced_names) {
                if crash == Crash::LoseUnsynced || rng.random() {
                    state.files.remove(&path);
                }
            }
        }
        for inode in state.files.values_mut() {
            let found = locked(inode).after(crash, rng);
            *inode = Arc::new(Mutex::new(found));
        }
        state.fuse = None;
        state.fail_datasync = false;
        state.fail_reads = false;
        state.locks.clear();
    }

    /// Modifies a file's bytes directly, to simulate corruption.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn tamper(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let state = self.state();
        let mut inode = locked(&state.files[path]);
        change(&mut inode.current);
        inode.durable = inode.current.clone();
        inode.unsynced.clear();
    }

    /// Every file with its size, sorted.
    pub fn files(&self) -> Vec<(PathBuf, usize)> {
        let state = self.state();
        let sized = |(path, inode): (&PathBuf, &Arc<Mutex<Inode>>)| {
            (path.clone(), locked(inode).current.len())
        };
        state.files.iter().map(sized).collect()
    }
}

fn refused(errno: Option<i32>) -> io::Result<()> {
    match errno {
        Some(errno) => Err(io::Error::from_raw_os_error(errno)),
        None => Ok(()),
    }
}

impl DiskState {
    /// Counts one change, and returns whether the disk dies during it.
    fn count_change(&mut self) -> io::Result<bool> {
        match &mut self.fuse {
            Some(0) => Err(dead()),
            Some(left) => {
                *left -= 1;
                Ok(*left == 0)
            }
            None => Ok(false),
        }
    }

    fn used(&self) -> usize {
        self.files
            .values()
            .map(|inode| locked(inode).current.len())
            .sum()
    }

    /// The bytes that a quota leaves for `dir`.
    fn left_of_quota(&self, dir: &Path) -> usize {
        let Some((_, quota)) = self.quota.as_ref().filter(|(limited, _)| limited == dir) else {
            return usize::MAX;
        };
        let files = self.files.iter().filter(|(path, _)| path.starts_with(dir));
        let used = files.map(|(_, inode)| locked(inode).current.len()).sum();
        quota.saturating_sub(used)
    }

    fn room(&self) -> usize {
        self.capacity
            .map_or(usize::MAX, |capacity| capacity.saturating_sub(self.used()))
    }
}

impl File for MemoryFile {
    fn write_at(&self, position: u64, buffers: &[IoSlice<'_>]) -> io::Result<()> {
        let at = usize::try_from(position).map_err(io::Error::other)?;
        let mut bytes = Vec::with_capacity(buffers.iter().map(|buffer| buffer.len()).sum());
        buffers
            .iter()
            .for_each(|buffer| bytes.extend_from_slice(buffer));
        let mut state = self.storage.lock_for_change()?;
        refused(state.refuse_writes)?;
        let dies = state.count_change()?;
        let room = state.room();
        let mut inode = locked(&self.inode);
        let grows = (at + bytes.len()).saturating_sub(inode.current.len());
        let full = grows > room;
        if full {
            bytes.truncate(bytes.len() - (grows - room));
        }
        if dies {
            bytes.truncate(bytes.len() / 2);
        }
        apply(&mut inode.current, at, &bytes);
        inode.unsynced.push(Change::Write { at, bytes });
        match (dies, full) {
            (true, _) => Err(dead()),
            (_, true) => Err(io::ErrorKind::StorageFull.into()),
            _ => Ok(()),
        }
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.storage.state();
        if state.fail_reads {
            state.failed_reads += 1;
            return Err(io::Error::other("the disk cannot be read"));
        }
        let read = position..position + buffer.len() as u64;
        if let Some((inode, at)) = &state.bad_sector
            && Arc::ptr_eq(inode, &self.inode)
            && read.contains(at)
        {
            return Err(io::Error::other("a bad sector"));
        }
        drop(state);
        let inode = locked(&self.inode);
        let from = usize::try_from(position).map_err(io::Error::other)?;
        let rest = inode.current.get(from..).unwrap_or_default();
        let read = rest.len().min(buffer.len());
        buffer[..read].copy_from_slice(&rest[..read]);
        Ok(read)
    }

    fn datasync(&self) -> io::Result<()> {
        let mut state = self.storage.lock_for_change()?;
        if state.count_change()? {
            return Err(dead());
        }
        let mut inode = locked(&self.inode);
        if std::mem::take(&mut state.fail_datasync) {
            inode.unsynced.clear();
            return Err(io::Error::other("the disk could not sync"));
        }
        let Inode {
            durable, unsynced, ..
        } = &mut *inode;
        for change in unsynced.drain(..) {
            match change {
                Change::Write { at, bytes } => apply(durable, at, &bytes),
                Change::SetLen(len) => durable.resize(len, 0),
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        if self.storage.lock_for_change()?.count_change()? {
            return Err(dead());
        }
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let mut inode = locked(&self.inode);
        inode.current.resize(len, 0);
        inode.unsynced.push(Change::SetLen(len));
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(locked(&self.inode).current.len() as u64)
    }
}

impl MemoryStorage {
    fn file(&self, inode: &Arc<Mutex<Inode>>) -> Arc<dyn File> {
        Arc::new(MemoryFile {
            storage: self.clone(),
            inode: inode.clone(),
        })
    }
}

impl Storage for MemoryStorage {
    fn create_dir_all(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state();
        let inside = state.files.keys().filter(|path| path.parent() == Some(dir));
        let names = inside.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        Ok(names.collect())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = self.create_soon(path)?;
        self.state().unsynced_names.remove(path);
        Ok(file)
    }

    fn sync_names(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.lock_for_change()?;
        if state.count_change()? {
            return Err(dead());
        }
        state
            .unsynced_names
            .retain(|path| path.parent() != Some(dir));
        Ok(())
    }

    fn create_soon(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut state = self.lock_for_change()?;
        refused(state.refuse_names)?;
        if state.files.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if state.room() == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let dies = state.count_change()?;
        let inode = Arc::new(Mutex::new(Inode::default()));
        state.files.insert(path.to_owned(), inode.clone());
        state.unsynced_names.insert(path.to_owned());
        match dies {
            true => Err(dead()),
            false => Ok(self.file(&inode)),
        }
    }

    fn open(&self, path: &Path, _write: bool) -> io::Result<Arc<dyn File>> {
        let state = self.state();
        let inode = state.files.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(self.file(inode))
    }

    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        let mut state = self.lock_for_change()?;
        if state.count_change()? {
            return Err(dead());
        }
        if state.room() < contents.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let inode = Inode {
            durable: contents.to_vec(),
            current: contents.to_vec(),
            unsynced: Vec::new(),
        };
        state
            .files
            .insert(path.to_owned(), Arc::new(Mutex::new(inode)));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock_for_change()?;
        refused(state.refuse_names)?;
        if state.count_change()? {
            return Err(dead());
        }
        state.files.remove(path);
        state.unsynced_names.remove(path);
        Ok(())
    }

    fn free_space(&self, dir: &Path) -> io::Result<u64> {
        let state = self.state();
        Ok(state.room().min(state.left_of_quota(dir)) as u64)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let mut state = self.state();
        let holder = state.locks.entry(dir.to_owned()).or_default();
        if Arc::strong_count(holder) > 1 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(holder.clone()))
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn content(storage: &MemoryStorage, path: &Path) -> Vec<u8> {
        super::super::read_small(storage, path).unwrap().unwrap()
    }

    #[test]
    fn a_crash_loses_what_was_not_synced() {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let (storage, path) = (MemoryStorage::new(), Path::new("d/f"));
        let file = storage.create(path).unwrap();
        file.write_at(0, &[IoSlice::new(b"safe")]).unwrap();
        file.datasync().unwrap();
        file.write_at(4, &[IoSlice::new(b"lost")]).unwrap();
        assert_eq!(content(&storage, path), b"safelost");
        storage.crash(Crash::LoseUnsynced, rng);
        assert_eq!(content(&storage, path), b"safe");
    }

    #[test]
    fn a_process_death_makes_nothing_durable() {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let (storage, path) = (MemoryStorage::new(), Path::new("d/f"));
        let file = storage.create(path).unwrap();
        file.write_at(0, &[IoSlice::new(b"safe")]).unwrap();
        file.datasync().unwrap();
        file.write_at(4, &[IoSlice::new(b"lost")]).unwrap();
        storage.crash(Crash::KeepUnsynced, rng);
        assert_eq!(content(&storage, path), b"safelost");
        storage.crash(Crash::LoseUnsynced, rng);
        assert_eq!(content(&storage, path), b"safe");

        let file = storage.open(path, true).unwrap();
        file.write_at(4, &[IoSlice::new(b"kept")]).unwrap();
        storage.crash(Crash::KeepUnsynced, rng);
        storage.open(path, true).unwrap().datasync().unwrap();
        storage.crash(Crash::LoseUnsynced, rng);
        assert_eq!(content(&storage, path), b"safekept");
    }

    #[test]
    fn a_torn_write_leaves_holes() {
        let path = Path::new("d/f");
        let torn = (0..50u64).any(|seed| {
            let storage = MemoryStorage::new();
            let file = storage.create(path).unwrap();
            file.write_at(0, &[IoSlice::new(&[7; 4 * BLOCK])]).unwrap();
            storage.crash(Crash::TearUnsynced, &mut ChaCha8Rng::seed_from_u64(seed));
            let content = content(&storage, path);
            content.first() == Some(&0) && content.last() == Some(&7)
        });
        assert!(torn, "some seed loses the first block and keeps the last");
    }

    #[test]
    fn the_fuse_kills_the_disk_in_the_middle_of_a_write() {
        let (storage, path) = (MemoryStorage::new(), Path::new("d/f"));
        let file = storage.create(path).unwrap();
        storage.blow_fuse_after(2);
        file.write_at(0, &[IoSlice::new(b"1234")]).unwrap();
        assert!(file.write_at(4, &[IoSlice::new(b"5678")]).is_err());
        assert!(file.datasync().is_err());
        assert!(storage.is_dead());
        storage.crash(Crash::KeepUnsynced, &mut ChaCha8Rng::seed_from_u64(1));
        assert_eq!(content(&storage, path), b"123456");
    }

    #[test]
    fn a_full_disk_takes_part_of_a_write() {
        let (storage, path) = (MemoryStorage::new(), Path::new("d/f"));
        let file = storage.create(path).unwrap();
        storage.set_capacity(Some(6));
        let error = file.write_at(0, &[IoSlice::new(b"12345678")]).unwrap_err();
        assert!(super::super::is_no_space(&error));
        assert_eq!(content(&storage, path), b"123456");
        assert_eq!(storage.free_space(Path::new("d")).unwrap(), 0);
    }
}
