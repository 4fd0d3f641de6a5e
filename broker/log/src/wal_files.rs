//! Maps LSNs to WAL files for readers. Lookups are lock-free, and files are opened lazily.
//!
//! A file is named by the LSN of its first frame. It starts with a 32-byte header: magic, that LSN
//! (u64), a CRC-32C of both (u32), and zeros. Frames follow. LSNs count only frame bytes, so
//! `position = 32 + lsn - base`. The magic `bwal0001` proves that all earlier files were durable
//! when this one was created; `bwal0002` proves nothing.
//!
//! `cleaner` removes old files after copying their live batches. A read at an old LSN then fails.
//! A file with batches that could not be copied is kept instead. An empty `.kept` file of the same
//! name says that it is no longer part of the WAL.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use broker_base::types::Lsn;
use broker_runtime::locks::{Lock, Mutex};
use broker_runtime::storage::{File, Storage, is_no_handle};

use crate::error::ReadError;
use crate::extent::SET_ASIDE;

/// Size of the file header.
pub(super) const FILE_HEADER: usize = 32;

const AFTER_DURABLE: [u8; 8] = *b"bwal0001";
const AFTER_WRITTEN: [u8; 8] = *b"bwal0002";
const SUFFIX: &str = ".wal";
const KEPT_SUFFIX: &str = ".kept";

/// Maximum number of files kept open for readers.
const OPEN_MAX: usize = 128;

/// Encodes the header of the file at `base`. `proves` means that all earlier files are durable.
pub(super) fn encode_header(base: Lsn, proves: bool) -> [u8; FILE_HEADER] {
    let mut out = [0; FILE_HEADER];
    out[0..8].copy_from_slice(match proves {
        true => &AFTER_DURABLE,
        false => &AFTER_WRITTEN,
    });
    out[8..16].copy_from_slice(&base.get().to_le_bytes());
    let crc = crc32c::crc32c(&out[..16]);
    out[16..20].copy_from_slice(&crc.to_le_bytes());
    out
}

/// Whether the header of the file at `base` proves that all earlier files were durable; `None` if
/// the header is invalid. The two valid ones differ in many bits, so one flipped bit is tolerated.
pub(super) fn proves_durable(header: &[u8], base: Lsn) -> Option<bool> {
    let flips = |right: [u8; FILE_HEADER]| -> u32 {
        header
            .iter()
            .zip(right)
            .map(|(is, was)| (is ^ was).count_ones())
            .sum()
    };
    [true, false]
        .into_iter()
        .find(|proves| header.len() == FILE_HEADER && flips(encode_header(base, *proves)) <= 1)
}

pub(super) fn file_name(base: Lsn) -> String {
    format!("{:020}{SUFFIX}", base.get())
}

pub(super) fn kept_name(base: Lsn) -> String {
    format!("{:020}{KEPT_SUFFIX}", base.get())
}

/// The kept files among the `names` in a log directory.
pub(super) fn kept_among(names: &[String]) -> BTreeSet<Lsn> {
    let base = |name: &String| name.strip_suffix(KEPT_SUFFIX)?.parse().ok().map(Lsn);
    names.iter().filter_map(base).collect()
}

/// Parses the LSN from a WAL file's name; `None` for any other file.
pub(super) fn parse_name(name: &str) -> Option<Lsn> {
    let digits = name.strip_suffix(SUFFIX)?;
    if digits.len() != 20 {
        return None;
    }
    digits.parse().ok().map(Lsn)
}

/// A sized wrapper around `File`, as `ArcSwapOption` requires.
struct Handle(Arc<dyn File>);

/// One file of the WAL.
pub(super) struct WalFile {
    pub base: Lsn,
    path: PathBuf,
    handle: ArcSwapOption<Handle>,
}

impl WalFile {
    fn new(dir: &Path, base: Lsn) -> Self {
        Self {
            base,
            path: dir.join(file_name(base)),
            handle: ArcSwapOption::empty(),
        }
    }

    /// The file's path, for error messages.
    pub fn name(&self) -> String {
        self.path.display().to_string()
    }
}

/// All files of the WAL, oldest first.
pub(super) struct WalFiles {
    storage: Arc<dyn Storage>,
    dir: PathBuf,
    files: ArcSwap<Vec<Arc<WalFile>>>,
    /// Base LSNs of the kept files, which precede the others.
    kept: ArcSwap<BTreeSet<Lsn>>,
    /// See `LogStore::enable_kept_files`.
    pub may_keep: AtomicBool,
    /// See `LogStore::enable_early_removal`.
    pub may_remove_early: AtomicBool,
    bytes_read: AtomicU64,
    /// Open files, in order of opening. Locked only to open or drop one.
    opened: Mutex<VecDeque<Arc<WalFile>>>,
}

impl WalFiles {
    pub fn new(storage: Arc<dyn Storage>, dir: &Path, bases: &[Lsn]) -> Self {
        let files = bases.iter().map(|base| Arc::new(WalFile::new(dir, *base)));
        Self {
            files: ArcSwap::from_pointee(files.collect()),
            kept: ArcSwap::default(),
            may_keep: AtomicBool::default(),
            may_remove_early: AtomicBool::default(),
            bytes_read: AtomicU64::default(),
            storage,
            dir: dir.to_owned(),
            opened: Mutex::new(Lock::WalOpened, VecDeque::new()),
        }
    }

    /// Adds the file that starts at `base`. Only the committer adds files.
    pub fn add(&self, base: Lsn) {
        let mut files: Vec<_> = self.files.load().to_vec();
        assert!(
            files.last().is_none_or(|last| last.base < base),
            "WAL files follow one another"
        );
        files.push(Arc::new(WalFile::new(&self.dir, base)));
        self.files.store(Arc::new(files));
    }

    pub fn kept(&self) -> BTreeSet<Lsn> {
        BTreeSet::clone(&self.kept.load())
    }

    /// Only recovery and the committer call this.
    pub fn set_kept(&self, kept: BTreeSet<Lsn>) {
        self.kept.store(Arc::new(kept));
    }

    /// The files below `floor`, kept or not, that overlap these inclusive ranges.
    pub fn overlapping(
        &self,
        ranges: impl Iterator<Item = (Lsn, Lsn)>,
        floor: Lsn,
    ) -> BTreeSet<Lsn> {
        let (mut all, mut found) = (self.kept(), BTreeSet::new());
        all.extend(self.files.load().iter().map(|file| file.base));
        for (from, to) in ranges.map(|(from, to)| (unmarked(from), unmarked(to))) {
            let files = all
                .range(..=from)
                .next_back()
                .into_iter()
                .chain(all.range(from..=to));
            found.extend(files.filter(|base| **base < floor));
        }
        found
    }

    /// The bytes read since the last call.
    pub fn take_bytes_read(&self) -> u64 {
        self.bytes_read.swap(0, Ordering::Relaxed)
    }

    /// Number of files.
    pub fn count(&self) -> usize {
        self.files.load().len()
    }

    /// Base LSN of the oldest file, or 0 if there is none.
    pub fn first(&self) -> Lsn {
        self.files.load().first().map_or(Lsn(0), |file| file.base)
    }

    /// Base LSN of the file after the one that contains `lsn`, or the maximum LSN if there is none.
    pub fn after(&self, lsn: Lsn) -> Lsn {
        let files = self.files.load();
        let after = files.partition_point(|file| file.base <= lsn);
        files.get(after).map_or(Lsn(u64::MAX), |file| file.base)
    }

    /// First LSN of the file that holds `lsn`.
    pub fn base_of(&self, lsn: Lsn) -> Lsn {
        let files = self.files.load();
        let after = files.partition_point(|file| file.base <= lsn);
        after.checked_sub(1).map_or(lsn, |at| files[at].base)
    }

    /// First LSNs of the files before the one that begins at `floor`, oldest first.
    pub fn below(&self, floor: Lsn) -> Vec<Lsn> {
        let bases = self.files.load();
        let bases = bases.iter().map(|file| file.base);
        bases.take_while(|base| *base < floor).collect()
    }

    /// Drops the oldest file, at `base`, before its removal. Only the committer calls this.
    pub fn drop_first(&self, base: Lsn) {
        let mut files: Vec<_> = self.files.load().to_vec();
        assert_eq!(files.remove(0).base, base, "from the oldest on");
        self.files.store(Arc::new(files));
        // Its disk space is not freed while it is open.
        let mut opened = self.opened.lock();
        opened.retain(|file| {
            let stays = file.base != base;
            if !stays {
                file.handle.store(None);
            }
            stays
        });
    }

    /// Restores the oldest file after a failed removal.
    pub fn keep_first(&self, base: Lsn) {
        let mut files: Vec<_> = self.files.load().to_vec();
        files.insert(0, Arc::new(WalFile::new(&self.dir, base)));
        self.files.store(Arc::new(files));
        self.set_kept(self.kept().range(..base).copied().collect());
    }

    /// Fills `buffer` with the frame bytes at `lsn`, which must lie in one file and be written.
    pub fn read(&self, lsn: Lsn, buffer: &mut [u8]) -> Result<(), ReadError> {
        self.bytes_read
            .fetch_add(buffer.len() as u64, Ordering::Relaxed);
        // The file may be removed during the read.
        let read = self.read_in_place(lsn, buffer);
        read.map_err(|error| self.holding(lsn).err().unwrap_or(error))
    }

    fn read_in_place(&self, lsn: Lsn, buffer: &mut [u8]) -> Result<(), ReadError> {
        let file = self.holding(lsn)?;
        let position = position_in(file.base, lsn);
        let io_error = |error: io::Error| match is_no_handle(&error) {
            true => ReadError::Busy {
                file: file.name(),
                reason: error.to_string(),
            },
            false => ReadError::Io {
                file: file.name(),
                position,
                reason: error.to_string(),
            },
        };
        let handle = self.handle(&file).map_err(io_error)?;
        let read = handle.0.read_at(position, buffer).map_err(io_error)?;
        if read < buffer.len() {
            return Err(ReadError::Corrupt {
                file: file.name(),
                position,
                reason: format!("it ends after {read} of {} bytes", buffer.len()),
            });
        }
        Ok(())
    }

    /// Builds the error for corruption at `lsn`, with its file and position.
    pub fn corrupt(&self, lsn: Lsn, reason: String) -> ReadError {
        match self.holding(lsn) {
            Ok(file) => ReadError::Corrupt {
                file: file.name(),
                position: position_in(file.base, lsn),
                reason,
            },
            Err(missing) => missing,
        }
    }

    /// Whether the batches at `lsn` are the first in a file other than the oldest.
    pub fn is_first_after_roll(&self, lsn: Lsn) -> bool {
        let files = self.files.load();
        files
            .iter()
            .skip(1)
            .any(|file| crate::frame::batches_at(file.base) == lsn)
    }

    fn holding(&self, lsn: Lsn) -> Result<Arc<WalFile>, ReadError> {
        let (files, at) = (self.files.load(), unmarked(lsn));
        let after = files.partition_point(|file| file.base <= at);
        if let Some(found) = after.checked_sub(1) {
            return Ok(files[found].clone());
        }
        match self.kept.load().range(..=at).next_back() {
            Some(base) if at != lsn => Ok(Arc::new(WalFile::new(&self.dir, *base))),
            _ => Err(ReadError::Gone { position: at.get() }),
        }
    }

    fn handle(&self, file: &Arc<WalFile>) -> io::Result<Arc<Handle>> {
        if let Some(handle) = file.handle.load_full() {
            return Ok(handle);
        }
        let handle = Arc::new(Handle(self.storage.open(&file.path, false)?));
        let mut opened = self.opened.lock();
        if file.base < self.first() {
            return Ok(handle);
        }
        file.handle.store(Some(handle.clone()));
        opened.push_back(file.clone());
        if opened.len() > OPEN_MAX
            && let Some(oldest) = opened.pop_front()
        {
            oldest.handle.store(None);
        }
        Ok(handle)
    }
}

/// Byte position of `lsn` in the file that starts at `base`.
pub(super) const fn position_in(base: Lsn, lsn: Lsn) -> u64 {
    FILE_HEADER as u64 + (unmarked(lsn).get() - base.get())
}

pub(super) const fn unmarked(lsn: Lsn) -> Lsn {
    Lsn(lsn.get() & !SET_ASIDE)
}

#[cfg(test)]
mod tests {
    use broker_runtime::storage::memory::MemoryStorage;

    use super::*;

    #[test]
    fn names_hold_the_base_and_sort_by_it() {
        assert_eq!(file_name(Lsn(42)), "00000000000000000042.wal");
        assert_eq!(parse_name("00000000000000000042.wal"), Some(Lsn(42)));
        for other in [
            "LOCK",
            "42.wal",
            "0000000000000000004x.wal",
            "clean-shutdown",
        ] {
            assert_eq!(parse_name(other), None, "{other}");
        }
        assert!(file_name(Lsn(9)) < file_name(Lsn(10)));
    }

    #[test]
    fn readers_keep_only_some_files_open() {
        let storage = MemoryStorage::new();
        let bases: Vec<Lsn> = (0..300).map(|base| Lsn(base * 8)).collect();
        let files = WalFiles::new(Arc::new(storage.clone()), Path::new("d"), &bases);
        for base in &bases {
            let file = storage.create(&Path::new("d").join(file_name(*base)));
            let bytes = [
                encode_header(*base, true).as_slice(),
                &base.get().to_le_bytes(),
            ]
            .concat();
            file.unwrap()
                .write_at(0, &[io::IoSlice::new(&bytes)])
                .unwrap();
        }
        for _ in 0..2 {
            for base in &bases {
                let mut bytes = [0; 8];
                files.read(*base, &mut bytes).unwrap();
                assert_eq!(bytes, base.get().to_le_bytes());
            }
        }
        let open = files
            .files
            .load()
            .iter()
            .filter(|f| f.handle.load().is_some())
            .count();
        assert_eq!(open, OPEN_MAX);
        let newest = files.files.load().last().cloned().unwrap();
        assert!(newest.handle.load().is_some());
        for base in &bases {
            files.drop_first(*base);
        }
        assert!(newest.handle.load().is_none(), "its room is to be freed");
        assert!(files.opened.lock().is_empty());
        files.keep_first(Lsn(299 * 8));
        assert!(matches!(
            files.read(Lsn(299 * 8), &mut [0; 9]),
            Err(ReadError::Corrupt { .. })
        ));
    }
}
