//! Tests of the mounted disk: file semantics, power loss and the other disk faults.

use std::ffi::CString;
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use nemesis_agent::disk::{
    DiskOrder, DiskReply, DiskReport, DiskRequest, DiskSpec, DiskUsage, UsageRequest, WRITE_THROUGH,
};
use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};

use crate::lab::AGENT;

struct Disk {
    process: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
    at: PathBuf,
    socket: PathBuf,
    _place: tempfile::TempDir,
}

impl Disk {
    fn mount(ordered: bool) -> Self {
        Self::mount_with(Command::new(AGENT), ordered)
    }

    /// Mounts a disk that works as on kernels before Linux 6.6.
    fn mount_cached() -> Self {
        let mut command = Command::new(AGENT);
        command.env(WRITE_THROUGH, "1");
        Self::mount_with(command, false)
    }

    fn mount_with(mut command: Command, ordered: bool) -> Self {
        let place = tempfile::tempdir().unwrap();
        let spec = DiskSpec {
            at: place.path().join("at"),
            backing: place.path().join("backing"),
            ordered,
            seed: 7,
        };
        fs::create_dir(&spec.at).unwrap();
        fs::create_dir(&spec.backing).unwrap();
        command.args(spec.arguments());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().unwrap();
        let mut disk = Self {
            input: process.stdin.take(),
            output: BufReader::new(process.stdout.take().unwrap()),
            process,
            socket: spec.sync_socket(),
            at: spec.at,
            _place: place,
        };
        disk.hear();
        disk
    }

    fn send(&mut self, request: &impl serde::Serialize) {
        let mut line = serde_json::to_vec(request).unwrap();
        line.push(b'\n');
        self.input.as_mut().unwrap().write_all(&line).unwrap();
    }

    fn receive<T: serde::de::DeserializeOwned>(&mut self) -> T {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    fn hear(&mut self) -> DiskReport {
        let reply: DiskReply = self.receive();
        reply.report.unwrap_or_else(|| panic!("{:?}", reply.error))
    }

    fn ask(&mut self, request: &DiskRequest) -> DiskReport {
        self.send(request);
        self.hear()
    }

    fn usage(&mut self) -> DiskUsage {
        self.send(&UsageRequest::Report);
        self.receive()
    }

    fn lacks_records(&mut self) -> bool {
        self.send(&UsageRequest::FindRecords);
        let usage: DiskUsage = self.receive();
        usage.lacks_records
    }

    fn order(&mut self, order: DiskOrder) -> DiskReport {
        self.ask(&DiskRequest::Order(order))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.at.join(name)
    }

    fn sync_names(&self) {
        File::open(&self.at).unwrap().sync_all().unwrap();
    }

    /// Stops the disk as if its parent had exited.
    fn end(mut self) {
        drop(self.input.take());
        assert!(self.process.wait().unwrap().success());
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(self.at.to_str().unwrap()), "{mounts}");
    }
}

fn create(path: &Path) -> File {
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create_new(true).open(path);
    file.unwrap()
}

fn open_synchronous(path: &Path) -> File {
    let mut options = OpenOptions::new();
    options.write(true).create(true).custom_flags(libc::O_DSYNC);
    options.open(path).unwrap()
}

fn read(path: &Path) -> Vec<u8> {
    fs::read(path).unwrap()
}

pub fn a_power_loss_takes_what_was_not_synced() {
    let mut disk = Disk::mount(false);
    let file = create(&disk.file("a"));
    disk.sync_names();
    let lines =
        |from: u32, to: u32| -> String { (from..to).map(|n| format!("{n:05}\n")).collect() };
    file.write_all_at(lines(0, 50).as_bytes(), 0).unwrap();
    file.sync_data().unwrap();
    file.write_all_at(lines(50, 55).as_bytes(), 300).unwrap();
    fs::rename(disk.file("a"), disk.file("b")).unwrap();
    fs::create_dir(disk.file("new")).unwrap();
    create(&disk.file("new/c")).sync_all().unwrap();
    assert_eq!(read(&disk.file("b")), lines(0, 55).as_bytes());
    drop(file);
    let report = disk.order(DiskOrder::LosePower { torn: false });
    assert_eq!((report.lost_writes, report.lost_bytes), (1, 30));
    // Of 55 lines, the 50 synced ones remain, under the synced name.
    assert_eq!(read(&disk.file("a")), lines(0, 50).as_bytes());
    assert!(!disk.file("b").exists() && !disk.file("new").exists());
    assert_eq!(report.lost_names, 4, "{report:?}");
    disk.end();
}

pub fn files_are_files() {
    let disk = Disk::mount(true);
    let dir = disk.file("d/e");
    fs::create_dir_all(&dir).unwrap();
    for number in 0..200 {
        fs::write(dir.join(format!("f{number}")), vec![1; number]).unwrap();
    }
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 200);
    let mut file = OpenOptions::new()
        .append(true)
        .open(dir.join("f7"))
        .unwrap();
    file.write_all(b"more").unwrap();
    assert_eq!(file.metadata().unwrap().len(), 11);
    file.set_len(2).unwrap();
    let mut open = File::open(dir.join("f9")).unwrap();
    fs::remove_file(dir.join("f9")).unwrap();
    let mut bytes = Vec::new();
    assert_eq!(
        open.read_to_end(&mut bytes).unwrap(),
        9,
        "it lives while it is open"
    );
    assert!(fs::remove_dir(&dir).is_err());
    fs::write(dir.join("n".repeat(255)), b"").unwrap();
    let too_long = fs::rename(dir.join("f8"), dir.join("n".repeat(256))).unwrap_err();
    assert_eq!(too_long.raw_os_error(), Some(libc::ENAMETOOLONG));
    fs::rename(dir.join("f8"), dir.join("f7")).unwrap();
    assert_eq!(read(&dir.join("f7")), [1; 8]);
    let large: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
    fs::write(dir.join("large"), &large).unwrap();
    assert!(read(&dir.join("large")) == large);
    // Two processes cannot both hold a lock.
    let (one, two) = (
        create(&disk.file("lock")),
        File::open(disk.file("lock")).unwrap(),
    );
    one.lock().unwrap();
    assert!(two.try_lock().is_err());
    fs::remove_dir_all(disk.file("d")).unwrap();
    disk.end();
}

pub fn a_disk_fills_up_fails_and_slows_down() {
    let mut disk = Disk::mount(false);
    let file = create(&disk.file("a.log"));
    file.write_all_at(&[0; 5_000], 0).unwrap();
    assert_eq!(disk.order(DiskOrder::Full(true)).room, 0);
    let full = file.write_all_at(b"x", 5_000).unwrap_err();
    assert_eq!(full.kind(), std::io::ErrorKind::StorageFull);
    assert!(fs::write(disk.file("b"), b"").is_err());
    file.write_all_at(b"x", 4_000).unwrap();
    assert!(disk.order(DiskOrder::Full(false)).refused >= 2);
    file.write_all_at(b"x", 5_000).unwrap();

    assert!(disk.order(DiskOrder::FailSync(true)).sync_will_fail);
    assert!(file.sync_data().is_err());
    file.sync_data().unwrap();
    disk.order(DiskOrder::FailReads(true));
    let eio = file.read_at(&mut [0], 0).unwrap_err();
    assert_eq!(eio.raw_os_error(), Some(libc::EIO));
    disk.order(DiskOrder::FailReads(false));
    file.read_at(&mut [0], 0).unwrap();

    disk.order(DiskOrder::Slow(Duration::from_millis(300)));
    let began = Instant::now();
    file.sync_data().unwrap();
    assert!(began.elapsed() >= Duration::from_millis(300));
    let report = disk.order(DiskOrder::Slow(Duration::ZERO));
    assert!(
        report.last_sync_us >= 300_000 && report.failed_syncs == 1,
        "{report:?}"
    );
    assert_eq!(report.failed_reads, 1);

    let before = read(&disk.file("a.log"));
    let report = disk.order(DiskOrder::FlipBit);
    let after = read(&disk.file("a.log"));
    let bits = before.iter().zip(&after).map(|(a, b)| (a ^ b).count_ones());
    assert_eq!(bits.sum::<u32>(), 1, "{report:?}");
    assert!(!disk.lacks_records());
    disk.order(DiskOrder::CutTail);
    let cut = read(&disk.file("a.log"));
    assert!(cut.len() < after.len() && after.starts_with(&cut));
    for entry in fs::read_dir(&disk.at).unwrap() {
        File::create(entry.unwrap().path()).unwrap();
    }
    assert!(disk.lacks_records());
    disk.end();
}

pub fn a_synchronous_write_counts_as_a_sync() {
    const DELAY: Duration = Duration::from_millis(100);
    for mut disk in [Disk::mount(false), Disk::mount_cached()] {
        let file = open_synchronous(&disk.file("wal"));

        disk.order(DiskOrder::Slow(DELAY));
        let began = Instant::now();
        file.write_all_at(b"slow", 0).unwrap();
        assert!(began.elapsed() >= DELAY);
        let report = disk.order(DiskOrder::Slow(Duration::ZERO));
        assert_eq!((report.syncs, report.unsynced_bytes), (1, 0));

        disk.order(DiskOrder::FailSync(true));
        let error = file.write_all_at(b"fails", 4).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::EIO));
        let report = disk.ask(&DiskRequest::Report);
        assert_eq!((report.failed_syncs, report.unsynced_bytes), (1, 5));
        disk.end();
    }
}

pub fn preallocated_space_can_be_written_on_a_full_disk() {
    let mut disk = Disk::mount(false);
    let files = [FallocateFlags::empty(), FallocateFlags::FALLOC_FL_KEEP_SIZE].map(|mode| {
        let file = create(&disk.file(&format!("mode-{}", mode.bits())));
        fallocate(&file, mode, 0, 4096).unwrap();
        file
    });
    disk.order(DiskOrder::Full(true));
    for file in &files {
        file.write_all_at(&[1; 4096], 0).unwrap();
        let beyond = file.write_all_at(b"x", 4096).unwrap_err();
        assert_eq!(beyond.kind(), std::io::ErrorKind::StorageFull);
        let more = fallocate(file, FallocateFlags::empty(), 4096, 4096);
        assert_eq!(more, Err(Errno::ENOSPC));
    }
    disk.end();
}

pub fn a_refused_call_is_reported() {
    let mut disk = Disk::mount(false);
    create(&disk.file("a"));
    assert!(disk.usage().refused_calls.is_empty());
    let path = CString::new(disk.file("a").as_os_str().as_bytes()).unwrap();
    let name = c"user.note";
    // SAFETY: both strings end with a zero and outlive the call, and the value is empty.
    let result = unsafe { libc::setxattr(path.as_ptr(), name.as_ptr(), std::ptr::null(), 0, 0) };
    assert_eq!(Errno::result(result), Err(Errno::EOPNOTSUPP));
    assert_eq!(Vec::from_iter(disk.usage().refused_calls), ["setxattr"]);
    disk.end();
}

pub fn a_truncation_keeps_the_length_of_a_synchronous_write() {
    let mut disk = Disk::mount(true);
    let path = disk.file("a");
    let file = create(&path);
    file.write_all_at(&[1; 2000], 0).unwrap();
    open_synchronous(&path).write_all_at(b"end", 2000).unwrap();
    file.set_len(700).unwrap();
    disk.sync_names();
    disk.order(DiskOrder::LosePower { torn: false });
    assert_eq!(read(&path).len(), 700);
    disk.end();
}

pub fn a_sector_shows_no_cut_without_the_writes_before_it() {
    let mut disk = Disk::mount(true);
    let path = disk.file("a");
    let file = create(&path);
    file.write_all_at(b"old old", 0).unwrap();
    file.sync_data().unwrap();
    file.write_all_at(b"new", 0).unwrap();
    file.set_len(3).unwrap();
    open_synchronous(&path).write_all_at(b"end", 2000).unwrap();
    disk.order(DiskOrder::LosePower { torn: false });
    assert_eq!(&read(&path)[..7], b"new\0\0\0\0");
    disk.end();
}

impl Disk {
    /// Runs a shell script whose `sync` and `syncfs` go to this disk. Returns whether it succeeded.
    fn runs(&self, script: &str) -> bool {
        let mut command = Command::new(AGENT);
        command.arg("with-disk").arg("--socket").arg(&self.socket);
        command
            .args(["--", "sh", "-c", script])
            .current_dir(&self.at);
        command.status().unwrap().success()
    }

    /// Whether a new file in a new directory survives a power loss after `then`.
    fn keeps(&mut self, then: impl FnOnce(&Self)) -> bool {
        let dir = tempfile::tempdir_in(&self.at).unwrap().keep();
        fs::write(dir.join("log"), "record").unwrap();
        then(self);
        self.order(DiskOrder::LosePower { torn: false });
        fs::read(dir.join("log")).is_ok_and(|bytes| bytes == b"record")
    }
}

pub fn sync_and_syncfs_reach_only_the_callers_own_disk() {
    let mut disk = Disk::mount(false);
    let other = Disk::mount(false);
    assert!(disk.keeps(|disk| assert!(disk.runs("sync"))));
    assert!(disk.keeps(|disk| assert!(disk.runs("sync -f ."))));
    assert!(!disk.keeps(|disk| assert!(disk.runs("sync -f /proc"))));
    assert!(!disk.keeps(|_| assert!(other.runs("sync"))));
    assert!(!disk.keeps(|disk| nix::unistd::syncfs(File::open(&disk.at).unwrap()).unwrap()));

    disk.order(DiskOrder::FailSync(true));
    assert!(!disk.keeps(|disk| assert!(!disk.runs("sync -f ."))));
    let report = disk.ask(&DiskRequest::Report);
    assert_eq!((report.syncs, report.failed_syncs), (2, 1));
    other.end();
    disk.end();
}

pub fn syncfs_covers_mapped_pages() {
    for mut disk in [Disk::mount(false), Disk::mount_cached()] {
        let file = create(&disk.file("index"));
        file.set_len(1).unwrap();
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: one byte of a new mapping is written, and the file has that byte.
        let page = unsafe {
            let anywhere = std::ptr::null_mut();
            let page = libc::mmap(anywhere, 1, access, libc::MAP_SHARED, file.as_raw_fd(), 0);
            assert_ne!(page, libc::MAP_FAILED);
            page.cast::<u8>().write(7);
            page
        };
        assert!(disk.runs("sync -f ."));
        // SAFETY: the page is not used again.
        assert_eq!(unsafe { libc::munmap(page, 1) }, 0);
        drop(file);
        disk.order(DiskOrder::LosePower { torn: false });
        assert_eq!(read(&disk.file("index")), [7]);
        disk.end();
    }
}
