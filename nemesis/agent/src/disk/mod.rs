//! `nemesis-agent disk`: a FUSE file system that injects power loss, torn writes, a full disk, I/O
//! errors, slow fsyncs and corruption, and that stops or parks threads at chosen points.
//!
//! Its files are stored in a backing directory. The parent controls it with JSON lines on standard
//! input and output. When standard input closes, it unmounts itself and exits.
//!
//! A killed broker loses nothing, as with a page cache. Only a power loss discards data that was
//! neither synced nor written back, which happens after half a minute.

mod breakpoints;
mod content;
mod corruption;
mod lock;
mod mount;
pub mod objects;
mod point;
mod protocol;
pub mod simulated;
mod syncs;
mod threads;
mod tree;
mod volume;

use std::io::{self, BufRead};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use fuser::{Config, INodeNo, MountOption, Notifier, Session, SessionACL};
use nix::mount::{MntFlags, umount2};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};

use self::lock::locked;
use self::mount::{Caching, Mounted};
pub use self::point::{Operation, PointReport, PointRequest, covers_point};
pub use self::protocol::{DiskOrder, DiskReport, DiskUsage, Harshness, NO_RECORDS, UsageRequest};
pub(crate) use self::syncs::filter::WithDiskArgs;
pub use self::syncs::filter::{PRELOAD, intercept as intercept_syncs};
use self::volume::{Volume, WRITE_BACK_EVERY};
use crate::write_line;

/// The mount's source name, by which stale mounts are found.
pub const SOURCE: &str = "nemesis-disk";
/// With this variable, the disk works as it does on kernels before Linux 6.6, so that tests can
/// try that anywhere.
pub const WRITE_THROUGH: &str = "NEMESIS_DISK_WRITE_THROUGH";
/// The number of requests served concurrently.
const THREADS: usize = 4;
/// The tick of a kernel with HZ=100.
const LONGEST_TICK: Duration = Duration::from_millis(10);

/// One request line to a disk. Each gets a [`DiskReply`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskRequest {
    /// Executes a command.
    Order(DiskOrder),
    /// Only reports the counters.
    Report,
}

/// One response line from a disk.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct DiskReply {
    /// The reason if the request failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The disk's counters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<DiskReport>,
}

/// The configuration of a disk.
#[derive(Debug, Clone, clap::Args)]
pub struct DiskSpec {
    /// The mount point: an empty directory.
    #[arg(long)]
    pub at: PathBuf,
    /// Another empty directory, which stores the data.
    #[arg(long)]
    pub backing: PathBuf,
    /// If set, any fsync makes all directory entries durable, as on ext4 and XFS. Otherwise each
    /// directory needs its own fsync, which is all that POSIX guarantees.
    #[arg(long)]
    pub ordered: bool,
    /// The seed for torn writes and bit flips.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
}

impl DiskSpec {
    /// Where the disk accepts the calls of `sync` and `syncfs`.
    pub fn sync_socket(&self) -> PathBuf {
        self.backing.join("syncs")
    }
}

/// Mounts the disk, and serves it until standard input closes.
pub fn run(spec: &DiskSpec) -> io::Result<()> {
    many_files()?;
    let volume = Arc::new(Volume::new(&spec.backing, spec.ordered, spec.seed));
    let mut config = Config::default();
    config.mount_options = vec![MountOption::FSName(SOURCE.to_owned()), MountOption::NoAtime];
    // The broker does not run as the user who mounts.
    config.acl = SessionACL::All;
    config.n_threads = Some(THREADS);
    let caching = match std::env::var_os(WRITE_THROUGH) {
        Some(_) => Caching::WriteThrough,
        None => Caching::None,
    };
    let mounted = Mounted::new(volume.clone(), caching);
    let session = Session::new(mounted, &spec.at, &config)?.spawn()?;
    let notifier = session.notifier();
    syncs::serve(spec, volume.clone(), notifier.clone())?;
    let kernel = volume.clone();
    thread::spawn(move || {
        loop {
            thread::sleep(WRITE_BACK_EVERY);
            kernel.write_back(Instant::now());
        }
    });
    answer(&Ok(()), &volume)?;
    for line in io::stdin().lock().lines() {
        let line = line?;
        if let Ok(request) = serde_json::from_str::<PointRequest>(&line) {
            let report = locked(&volume.breakpoints).execute(request);
            write_line(io::stdout(), &report)?;
            continue;
        }
        if let Ok(request) = serde_json::from_str::<UsageRequest>(&line) {
            write_line(io::stdout(), &volume.usage(request))?;
            continue;
        }
        let done = match serde_json::from_str(&line) {
            Ok(DiskRequest::Order(order)) => {
                let done = volume.execute(&order);
                if changes_reads(order) {
                    drop_cached_pages(&notifier, &volume);
                }
                if matches!(order, DiskOrder::LosePower { .. }) {
                    // The kernel may still have names that are gone, and rounds their time up.
                    thread::sleep(mount::TTL + LONGEST_TICK * 2);
                }
                done
            }
            Ok(DiskRequest::Report) => Ok(()),
            Err(error) => Err(io::Error::other(format!("not a request: {error}"))),
        };
        answer(&done, &volume)?;
    }
    unmount(&spec.at)?;
    // Requests in flight no longer need a response.
    std::process::exit(0)
}

/// The kernel first writes the dirty pages of mapped files back to this process, so no lock may be
/// held meanwhile.
fn drop_cached_pages(notifier: &Notifier, volume: &Volume) {
    let numbers = locked(&volume.tree).numbers();
    for number in numbers {
        let _ = notifier.inval_inode(INodeNo(number), 0, 0);
    }
}

/// Whether the pages that the kernel has cached would hide the command.
fn changes_reads(order: DiskOrder) -> bool {
    match order {
        DiskOrder::LosePower { .. } | DiskOrder::FlipBit | DiskOrder::CutTail => true,
        DiskOrder::FailReads(fails) => fails,
        DiskOrder::Full(_) | DiskOrder::FailSync(_) | DiskOrder::Slow(_) => false,
    }
}

fn answer(done: &io::Result<()>, volume: &Volume) -> io::Result<()> {
    let mut reply = DiskReply::default();
    match (done, volume.report()) {
        (Ok(()), Ok(report)) => reply.report = Some(report),
        (Err(error), _) => reply.error = Some(error.to_string()),
        (_, Err(error)) => reply.error = Some(error.to_string()),
    }
    write_line(io::stdout(), &reply)
}

/// Unmounts lazily, even if the mount is still in use.
pub fn unmount(at: &Path) -> io::Result<()> {
    match umount2(at, MntFlags::MNT_DETACH) {
        Err(nix::errno::Errno::EPERM) => {}
        done => return Ok(done?),
    }
    let helper = fusermount().ok_or(io::ErrorKind::PermissionDenied)?;
    let output = Command::new(helper)
        .args(["-u", "-z", "--"])
        .arg(at)
        .output()?;
    if output.status.success() {
        Ok(())
    } else {
        Err(io::Error::other(
            String::from_utf8_lossy(&output.stderr).trim(),
        ))
    }
}

/// Finds the program that mounts and unmounts for non-root users. A disk's process has no `PATH`.
pub fn fusermount() -> Option<PathBuf> {
    let places = |name| ["/bin", "/usr/bin"].map(|dir| Path::new(dir).join(name));
    let mut all = ["fusermount3", "fusermount"].into_iter().flat_map(places);
    all.find(|path| path.is_file())
}

/// Raises the open-file limit, because each of the broker's files stays open here.
fn many_files() -> io::Result<()> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    Ok(())
}
