//! The state of one disk: its files, its active faults and its counters.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use fuser::Errno;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use super::breakpoints::Breakpoints;
use super::content::{Content, Lost, Mark};
use super::corruption::{cut_tail, flip_bit, record_files};
use super::lock::locked;
use super::point::Access;
use super::protocol::{DiskOrder, DiskReport, DiskUsage, Harshness, UsageRequest};
use super::threads::Wait;
use super::tree::{Node, Tree};

/// The age at which a change is written back, and the interval between checks: Linux's defaults for
/// `vm.dirty_expire_centisecs` and `vm.dirty_writeback_centisecs`.
const EXPIRE: Duration = Duration::from_secs(30);
pub const WRITE_BACK_EVERY: Duration = Duration::from_secs(5);

/// The active faults.
#[derive(Debug, Default)]
struct Wrong {
    full: bool,
    fail_sync: bool,
    fail_reads: bool,
    slow: Duration,
}

/// What the journal of ext4 or XFS would know.
#[derive(Debug, Default)]
struct Journal {
    /// The files whose lengths were set since the last sync.
    resized: BTreeSet<u64>,
    last_sync: Option<Instant>,
}

/// A disk.
#[derive(Debug)]
pub struct Volume {
    pub tree: Mutex<Tree>,
    pub(super) breakpoints: Mutex<Breakpoints>,
    wrong: Mutex<Wrong>,
    journal: Mutex<Journal>,
    report: Mutex<DiskReport>,
    usage: Mutex<DiskUsage>,
    rng: Mutex<ChaCha8Rng>,
    backing: PathBuf,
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
            journal: Mutex::default(),
            report: Mutex::default(),
            usage: Mutex::default(),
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
        locked(&self.usage).is_used = true;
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

    /// Returns the mark just after the write.
    pub fn write(&self, content: &Mutex<Content>, at: u64, bytes: &[u8]) -> Result<Mark, Errno> {
        let mut content = locked(content);
        if at + bytes.len() as u64 > content.allocated() {
            self.has_room()?;
        }
        content.write(at, bytes)?;
        Ok(content.mark())
    }

    pub fn set_len(&self, number: u64, len: u64) -> Result<(), Errno> {
        let content = locked(&self.tree).content(number)?;
        let mut content = locked(&content);
        if len > content.allocated() {
            self.has_room()?;
        }
        content.set_len(len)?;
        locked(&self.journal).resized.insert(number);
        Ok(())
    }

    /// Handles `fallocate`. The kernel passes on no other modes than these.
    pub fn allocate(&self, number: u64, range: Range<u64>, mode: i32) -> Result<(), Errno> {
        let has = |flag: i32| mode & flag != 0;
        let file = locked(&self.tree).content(number)?;
        let mut content = locked(&file);
        if !has(libc::FALLOC_FL_PUNCH_HOLE) {
            if range.end > content.allocated() {
                self.has_room()?;
            }
            content.reserve(range.end);
        }
        if has(libc::FALLOC_FL_PUNCH_HOLE) || has(libc::FALLOC_FL_ZERO_RANGE) {
            content.zero(range.start, range.end)?;
        }
        if !has(libc::FALLOC_FL_KEEP_SIZE) && range.end > content.len() {
            content.set_len(range.end)?;
            locked(&self.journal).resized.insert(number);
        }
        Ok(())
    }

    fn has_room(&self) -> Result<(), Errno> {
        if locked(&self.wrong).full {
            locked(&self.report).refused += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// Blocks while a fault holds an access at its point.
    pub(super) fn pass(&self, wait: &Wait, access: &Access) -> Result<(), Errno> {
        wait.block(access.thread)?;
        let stop = locked(&self.breakpoints).resume(access.operation);
        stop.map_or(Ok(()), |stop| stop.block(access.thread))
    }

    /// Handles an fsync of a file.
    pub fn sync(&self, content: &Mutex<Content>) -> Result<(), Errno> {
        let mark = locked(content).mark();
        self.flush_file(content, |content| content.synced(mark))
    }

    /// Completes a write with `O_DSYNC` or `O_SYNC`. For faults it counts as an fsync.
    pub(crate) fn sync_write(&self, content: &Mutex<Content>, mark: Mark) -> Result<(), Errno> {
        self.flush_file(content, |content| content.write_synced(mark))
    }

    /// Handles `sync` and `syncfs`. For faults it counts as one fsync.
    pub fn sync_all(&self) -> Result<(), Errno> {
        let mut marks = Vec::new();
        for (_, content) in locked(&self.tree).contents() {
            let mark = locked(&content).mark();
            marks.push((content, mark));
        }
        self.flush(|| {
            for (content, mark) in marks {
                locked(&content).synced(mark);
            }
            locked(&self.tree).all_synced();
            Ok(())
        })
    }

    /// Also blocks for a real fsync.
    fn flush_file(
        &self,
        content: &Mutex<Content>,
        make_durable: impl FnOnce(&mut Content),
    ) -> Result<(), Errno> {
        self.flush(|| {
            let file = locked(content).file();
            file.sync_data()?;
            make_durable(&mut locked(content));
            locked(&self.tree).file_synced();
            Ok(())
        })
    }

    /// Blocks for the injected delay.
    fn flush(&self, make_durable: impl FnOnce() -> io::Result<()>) -> Result<(), Errno> {
        let began = Instant::now();
        let slow = {
            let mut wrong = locked(&self.wrong);
            if std::mem::take(&mut wrong.fail_sync) {
                locked(&self.report).failed_syncs += 1;
                return Err(Errno::EIO);
            }
            wrong.slow
        };
        locked(&self.usage).slowed_syncs += u64::from(!slow.is_zero());
        std::thread::sleep(slow);
        make_durable()?;
        self.commit_journal();
        let mut report = locked(&self.report);
        report.syncs += 1;
        report.last_sync_us = began.elapsed().as_micros() as u64;
        Ok(())
    }

    /// Handles an fsync of a directory.
    pub fn sync_dir(&self, dir: u64) -> Result<(), Errno> {
        locked(&self.tree).dir_synced(dir)?;
        self.commit_journal();
        Ok(())
    }

    /// On an ordered disk, any sync makes the new lengths of all files durable.
    fn commit_journal(&self) {
        let resized = {
            let mut journal = locked(&self.journal);
            journal.last_sync = Some(Instant::now());
            std::mem::take(&mut journal.resized)
        };
        let tree = locked(&self.tree);
        for number in resized.into_iter().filter(|_| tree.is_ordered()) {
            if let Ok(content) = tree.content(number) {
                let mut content = locked(&content);
                let mark = content.mark();
                content.commit_lengths(mark);
            }
        }
    }

    /// Imitates the kernel's writeback, every [`WRITE_BACK_EVERY`], so that unsynced data does not
    /// stay at risk forever.
    pub(crate) fn write_back(&self, now: Instant) {
        let mut tree = locked(&self.tree);
        for (_, content) in tree.contents() {
            locked(&content).write_back(now, EXPIRE);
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
                let files = record_files(&self.tree)?;
                let flipped = flip_bit(&files, &mut *locked(&self.rng))?;
                locked(&self.report).flipped = Some(flipped);
            }
            DiskOrder::CutTail => {
                drop(wrong);
                let files = record_files(&self.tree)?;
                let cut = cut_tail(&files, &mut *locked(&self.rng))?;
                locked(&self.report).cut = Some(cut);
            }
        }
        Ok(())
    }

    fn lose(&self, torn: bool) -> io::Result<()> {
        let mut tree = locked(&self.tree);
        let mut rng = locked(&self.rng);
        let mut lost = Lost::default();
        let last_sync = locked(&self.journal).last_sync;
        let mut examples = BTreeMap::new();
        if let Some(dir) = last_sync.and_then(|time| tree.dir_changed_before(time)) {
            examples.insert(Harshness::UndoneName, dir);
        }
        // Include every inode: a file with only a durable entry becomes visible again.
        for (number, content) in tree.contents() {
            let mut content = locked(&content);
            if last_sync.is_some_and(|time| content.has_truncation_before(time)) {
                examples.insert(Harshness::UndoneTruncation, number);
            }
            let of_file = content.lose(torn.then_some(&mut *rng))?;
            if of_file.has_left_zeros {
                examples.insert(Harshness::ZerosInFile, number);
            }
            lost.add(of_file);
        }
        let with_path = |(harshness, number)| (harshness, tree.path(number));
        locked(&self.usage).harsher = examples.into_iter().map(with_path).collect();
        let names = tree.lose();
        self.sweep(&mut tree);
        let mut report = locked(&self.report);
        report.lost_writes = lost.writes;
        report.lost_bytes = lost.bytes - lost.kept.min(lost.bytes);
        report.kept_bytes = lost.kept;
        report.lost_names = names;
        Ok(())
    }

    /// Notes a call that ext4 and XFS support and this disk does not, and returns its error.
    pub fn refuse(&self, call: &str) -> Errno {
        if locked(&self.usage).refused_calls.insert(call.to_owned()) {
            // A broker may fail to start, and then no verdict would mention it.
            eprintln!(
                "note: a program has called {call}, which the harness's fault-injecting disk does \
                 not support"
            );
        }
        Errno::EOPNOTSUPP
    }

    pub fn usage(&self, request: UsageRequest) -> DiskUsage {
        if request == UsageRequest::SyncAll {
            self.write_back(Instant::now() + EXPIRE);
        }
        let mut usage = locked(&self.usage).clone();
        if request == UsageRequest::FindRecords {
            usage.lacks_records = record_files(&self.tree).is_ok_and(|files| files.is_empty());
        }
        usage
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
