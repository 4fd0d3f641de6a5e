//! Faults at the points of simulated disks.
//!
//! The operation at the point fails without any effect, and the broker is paused at its next
//! `await`. Its disk refuses every change until the fault has killed it, or lets it go on.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use broker_runtime::sim::{Process, ProcessStatus, process};
use broker_runtime::storage::memory::MemoryStorage;
use broker_runtime::storage::{File, Storage};
use nemesis_core::NodeId;
use nemesis_core::agent::disk::simulated::SimulatedPoints;
use nemesis_core::agent::disk::{Operation, PointReport, PointRequest};

use super::DATA_DIR;
use crate::runtime::lock;

/// The points of all disks of a cluster.
#[derive(Default)]
pub(super) struct Points {
    disks: SimulatedPoints,
    /// The brokers that are paused because their disks have stopped.
    paused: BTreeMap<NodeId, Arc<Process>>,
    /// Those of them that are to exit when they go on.
    exits: BTreeMap<NodeId, ProcessStatus>,
}

/// Executes a request, and lets the broker go on if its disk does.
pub(super) fn execute(points: &Mutex<Points>, node: NodeId, request: PointRequest) -> PointReport {
    let mut points = lock(points);
    let report = points.disks.execute(node.0, request);
    if points.disks.is_stopped(node.0) {
        return report;
    }
    let broker = points.paused.remove(&node);
    let exit = points.exits.remove(&node);
    // A dying broker still uses its disk.
    drop(points);
    match (broker, exit) {
        (Some(broker), Some(fate)) => broker.die(fate),
        (Some(broker), None) => broker.resume(),
        (None, _) => {}
    }
    report
}

/// Ends the current broker. One that waits at a point ends only when it goes on, since a fault
/// skips a broker that is down.
pub(super) fn exit(points: Option<&Mutex<Points>>, node: NodeId, fate: ProcessStatus) {
    if let Some(mut points) = points.map(lock)
        && points.paused.contains_key(&node)
    {
        points.exits.entry(node).or_insert(fate);
        return;
    }
    let broker = process::current().expect("the log belongs to a broker");
    broker.die(fate);
}

/// One broker's view of the points.
#[derive(Clone)]
pub(super) struct Watch {
    pub node: NodeId,
    pub points: Arc<Mutex<Points>>,
    /// Set once an operation has failed, after which the broker may exit.
    pub may_end: Arc<AtomicBool>,
}

impl Watch {
    fn pass(&self, operation: Operation, path: &Path) -> io::Result<()> {
        let inside = path.strip_prefix(DATA_DIR).unwrap_or(path);
        let path = Path::new("/").join(inside);
        let mut points = lock(&self.points);
        if !points.disks.stops(self.node.0, operation, &path) {
            return Ok(());
        }
        self.may_end.store(true, Ordering::Relaxed);
        if let Some(broker) = process::current() {
            broker.pause();
            points.paused.insert(self.node, broker);
        }
        Err(io::Error::other("an I/O error that a fault has injected"))
    }

    fn file(&self, path: &Path, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(WatchedFile {
            watch: self.clone(),
            path: path.to_owned(),
            file,
        })
    }
}

pub(super) struct WatchedDisk {
    pub watch: Watch,
    pub disk: MemoryStorage,
}

impl Storage for WatchedDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.watch.pass(Operation::Mkdir, dir)?;
        self.disk.create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        // Two steps, as on a real disk, so that a crash can come between them.
        let file = self.create_soon(path)?;
        self.sync_names(path.parent().unwrap_or(path))?;
        Ok(file)
    }

    fn create_soon(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.watch.pass(Operation::Create, path)?;
        Ok(self.watch.file(path, self.disk.create_soon(path)?))
    }

    fn sync_names(&self, dir: &Path) -> io::Result<()> {
        self.watch.pass(Operation::Fsync, dir)?;
        self.disk.sync_names(dir)
    }

    fn open(&self, path: &Path, write: bool) -> io::Result<Arc<dyn File>> {
        self.watch.pass(Operation::Open, path)?;
        Ok(self.watch.file(path, self.disk.open(path, write)?))
    }

    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        self.watch.pass(Operation::Rename, path)?;
        self.disk.replace(path, contents)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.watch.pass(Operation::Unlink, path)?;
        self.disk.remove(path)
    }

    fn free_space(&self, dir: &Path) -> io::Result<u64> {
        self.disk.free_space(dir)
    }

    fn total_space(&self, dir: &Path) -> Option<u64> {
        self.disk.total_space(dir)
    }

    fn lock(&self, dir: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.disk.lock(dir)
    }
}

struct WatchedFile {
    watch: Watch,
    path: PathBuf,
    file: Arc<dyn File>,
}

impl File for WatchedFile {
    fn write_at(&self, position: u64, buffers: &[IoSlice<'_>]) -> io::Result<()> {
        self.watch.pass(Operation::Write, &self.path)?;
        self.file.write_at(position, buffers)
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.watch.pass(Operation::Read, &self.path)?;
        self.file.read_at(position, buffer)
    }

    fn datasync(&self) -> io::Result<()> {
        self.watch.pass(Operation::Fsync, &self.path)?;
        self.file.datasync()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.watch.pass(Operation::Truncate, &self.path)?;
        self.file.set_len(len)
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }
}
