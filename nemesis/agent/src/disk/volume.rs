//! The state of one disk: its files, its active faults and its counters.

use std::fs::OpenOptions;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fuser::Errno;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::breakpoints::Breakpoints;
use super::content::{Content, Lost};
use super::lock::locked;
use super::protocol::{DiskOrder, DiskReport, NO_RECORDS};
use super::tree::{Node, Tree};

/// The extensions of record files. Metadata files are never corrupted, because nothing replicates
/// them.
const RECORDS: [&str; 2] = [".wal", ".log"];
/// The age at which a change is written back, and the interval between checks: Linux's defaults for
/// `vm.dirty_expire_centisecs` and `vm.dirty_writeback_centisecs`.
const EXPIRE: Duration = Duration::from_secs(30);
pub const WRITE_BACK_EVERY: Duration = Duration::from_secs(5);
/// The most bytes that a truncation removes.
const CUT_BYTES_MAX: u64 = 64 << 10;

/// The active faults.
#[derive(Debug, Default)]
struct Wrong {
    full: bool,
    fail_sync: bool,
    fail_reads: bool,
    slow: Duration,
}

/// A disk.
#[derive(Debug)]
pub struct Volume {
    pub tree: Mutex<Tree>,
    pub(super) breakpoints: Mutex<Breakpoints>,
    wrong: Mutex<Wrong>,
    report: Mutex<DiskReport>,
    rng: Mutex<ChaCha8Rng>,
    backing: PathBuf,
}

fn no_records() -> io::Error {
    io::Error::other(NO_RECORDS)
}

impl Volume {
    /// Creates an empty disk that stores its files in the directory `backing`.
    pub fn new(backing: &Path, ordered: bool, seed: u64) -> Self {
        let owner = (
            nix::unistd::getuid().as_raw(),
            nix::unistd::getgid().as_raw(),
        );
        Self {
            tree: Mutex::new(Tree::new(ordered, owner)),
            breakpoints: Mutex::default(),
            wrong: Mutex::default(),
            report: Mutex::default(),
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
            backing: backing.to_owned(),
        }
    }

    fn place(&self, number: u64) -> PathBuf {
        self.backing.join(number.to_string())
    }

    /// Creates and opens a file.
    pub fn create(
        &self,
        dir: u64,
        name: &std::ffi::OsStr,
        mode: u16,
        owner: (u32, u32),
    ) -> Result<u64, Errno> {
        self.has_room()?;
        let mut tree = locked(&self.tree);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        let file = options.open(self.place(tree.next()))?;
        let number = tree.add(dir, name, Node::file(Content::new(file), mode, owner))?;
        tree.opened(number);
        Ok(number)
    }

    /// Deletes unreachable files. It visits every file, so the broker's operations do not call it.
    fn sweep(&self, tree: &mut Tree) {
        for number in tree.sweep() {
            // A file that cannot be removed now is removed with the backing directory.
            let _ = std::fs::remove_file(self.place(number));
        }
    }

    pub fn read(&self, content: &Mutex<Content>, at: u64, size: u64) -> Result<Vec<u8>, Errno> {
        if locked(&self.wrong).fail_reads {
            locked(&self.report).failed_reads += 1;
            return Err(Errno::EIO);
        }
        Ok(locked(content).read(at, size)?)
    }

    pub fn write(&self, content: &Mutex<Content>, at: u64, bytes: &[u8]) -> Result<(), Errno> {
        let mut content = locked(content);
        if at + bytes.len() as u64 > content.len() {
            self.has_room()?;
        }
        Ok(content.write(at, bytes)?)
    }

    pub fn set_len(&self, content: &Mutex<Content>, len: u64) -> Result<(), Errno> {
        let mut content = locked(content);
        if len > content.len() {
            self.has_room()?;
        }
        Ok(content.set_len(len)?)
    }

    fn has_room(&self) -> Result<(), Errno> {
        if locked(&self.wrong).full {
            locked(&self.report).refused += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// Makes a file's contents durable. Blocks for the injected delay and the real fsync.
    pub fn sync(&self, content: &Mutex<Content>) -> Result<(), Errno> {
        let began = Instant::now();
        let (mark, file) = {
            let content = locked(content);
            (content.mark(), content.file())
        };
        let slow = {
            let mut wrong = locked(&self.wrong);
            if std::mem::take(&mut wrong.fail_sync) {
                locked(&self.report).failed_syncs += 1;
                return Err(Errno::EIO);
            }
            wrong.slow
        };
        std::thread::sleep(slow);
        file.sync_data()?;
        locked(content).synced(mark);
        locked(&self.tree).file_synced();
        let mut report = locked(&self.report);
        report.syncs += 1;
        report.last_sync_us = began.elapsed().as_micros() as u64;
        Ok(())
    }

    /// Imitates the kernel's writeback, every [`WRITE_BACK_EVERY`], so that unsynced data does not
    /// stay at risk forever.
    pub fn write_back(&self, now: Instant) {
        let mut tree = locked(&self.tree);
        for number in tree.numbers() {
            if let Ok(content) = tree.content(number) {
                locked(&content).write_back(now, EXPIRE);
            }
        }
        tree.write_back(now, EXPIRE);
        self.sweep(&mut tree);
    }

    /// Returns the total and the free bytes.
    pub fn room(&self) -> io::Result<(u64, u64)> {
        let stat = nix::sys::statvfs::statvfs(&self.backing)?;
        let unit = stat.fragment_size();
        let free = if locked(&self.wrong).full {
            0
        } else {
            stat.blocks_available() * unit
        };
        Ok((stat.blocks() * unit, free))
    }

    /// Injects or heals a fault.
    pub fn execute(&self, order: &DiskOrder) -> io::Result<()> {
        self.sweep(&mut locked(&self.tree));
        let mut wrong = locked(&self.wrong);
        match order {
            DiskOrder::LosePower { torn } => {
                drop(wrong);
                return self.lose(*torn);
            }
            DiskOrder::Full(full) => wrong.full = *full,
            DiskOrder::FailSync(fail) => wrong.fail_sync = *fail,
            DiskOrder::FailReads(fail) => {
                if *fail && !wrong.fail_reads {
                    locked(&self.report).failed_reads = 0;
                }
                wrong.fail_reads = *fail;
            }
            DiskOrder::Slow(slow) => wrong.slow = *slow,
            DiskOrder::FlipBit => {
                drop(wrong);
                return self.flip();
            }
            DiskOrder::CutTail => {
                drop(wrong);
                return self.cut();
            }
        }
        Ok(())
    }

    fn lose(&self, torn: bool) -> io::Result<()> {
        let mut tree = locked(&self.tree);
        let mut rng = locked(&self.rng);
        let mut lost = Lost::default();
        // Include every inode: a file with only a durable entry becomes visible again.
        for number in tree.numbers() {
            let Ok(content) = tree.content(number) else {
                continue;
            };
            let tear = torn.then_some(&mut *rng);
            lost.add(locked(&content).lose(tear)?);
        }
        let names = tree.lose();
        self.sweep(&mut tree);
        let mut report = locked(&self.report);
        report.lost_writes = lost.writes;
        report.lost_bytes = lost.bytes - lost.kept.min(lost.bytes);
        report.kept_bytes = lost.kept;
        report.lost_names = names;
        Ok(())
    }

    /// Flips a random bit in a random record file.
    fn flip(&self) -> io::Result<()> {
        let files = self.records();
        let mut rng = locked(&self.rng);
        let (name, content) = files.choose(&mut *rng).ok_or_else(no_records)?;
        let mut content = locked(content);
        let at = rng.random_range(0..content.len());
        content.flip(at, rng.random_range(0..8))?;
        locked(&self.report).flipped = Some(format!("{name} at {at}"));
        Ok(())
    }

    /// Truncates the most recently written record file, as if its tail had never been synced.
    fn cut(&self) -> io::Result<()> {
        let files = self.records();
        let last = files
            .iter()
            .max_by_key(|(_, content)| locked(content).changed);
        let (name, content) = last.ok_or_else(no_records)?;
        let mut content = locked(content);
        let most = content.len().min(CUT_BYTES_MAX);
        let cut = locked(&self.rng).random_range(1..=most);
        let len = content.len() - cut;
        content.set_len(len)?;
        let mark = content.mark();
        content.synced(mark);
        locked(&self.report).cut = Some(format!("{cut} bytes off {name}"));
        Ok(())
    }

    /// The non-empty record files, with their names. If no file has a known extension, the largest
    /// is taken to hold the records.
    fn records(&self) -> Vec<(String, Arc<Mutex<Content>>)> {
        let files = locked(&self.tree).files();
        let named = files.into_iter().map(|(name, content)| {
            let name = name.to_string_lossy().into_owned();
            (name, content)
        });
        let holds = |(name, content): &(String, Arc<Mutex<Content>>)| {
            RECORDS.iter().any(|end| name.ends_with(end)) && locked(content).len() > 0
        };
        let (known, others): (Vec<_>, Vec<_>) = named.partition(holds);
        if !known.is_empty() {
            return known;
        }
        let others = others.into_iter().filter(|it| locked(&it.1).len() > 0);
        Vec::from_iter(others.max_by_key(|it| locked(&it.1).len()))
    }

    /// Returns the current counters.
    pub fn report(&self) -> io::Result<DiskReport> {
        let mut report = locked(&self.report).clone();
        report.room = self.room()?.1;
        report.sync_will_fail = locked(&self.wrong).fail_sync;
        let tree = locked(&self.tree);
        let files = tree.files();
        report.unsynced_bytes = files.iter().map(|(_, file)| locked(file).unsynced()).sum();
        Ok(report)
    }
}
