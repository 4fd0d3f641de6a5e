//! The platform of `simulated`: a simulated network, disks in memory and a paused clock.
//!
//! It offers the same items as `real.rs`. Each thread has a simulation of its own, which lives as
//! long as anything holds its [`Runtime`]. Brokers run and time passes only while the test blocks,
//! so the load of the machine cannot change what a test sees.

use std::cell::{Cell, RefCell};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use broker::node::{Environment, Node};
use broker_log::{LogConfig, LogStore, OpenError};
use broker_meta::{MetaNode, MetaOptions, start_here};
use broker_rules::config::BrokerConfig;
use broker_runtime::sim::net::{self, SimStream};
use broker_runtime::sim::world::{Entered, OUTSIDE};
use broker_runtime::sim::{Links, Process, ProcessStatus, World};
use broker_runtime::storage::Storage;
use broker_runtime::storage::memory::MemoryStorage;
use rand_chacha::rand_core::RngCore;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, EnterGuard};
use tokio::time::timeout;
use uuid::Uuid;

use crate::support::wait::{TIMEOUT, poll_async};

/// Brokers and clients share one machine, as they do on loopback.
pub const HOST: Ipv4Addr = OUTSIDE;

/// A sync takes time, so that a response that does not wait for it can overtake it.
const SYNC_TIME: Duration = Duration::from_millis(1);

thread_local! {
    static CURRENT: RefCell<Weak<Simulation>> = const { RefCell::new(Weak::new()) };
}

pub type Runtime = Rc<Simulation>;

pub struct Simulation {
    // This is dropped first, because the destructors of its tasks need the world.
    scheduler: tokio::runtime::Runtime,
    world: World,
    next_port: Cell<u16>,
    _in_world: Entered,
    /// Without this, a connection that the test closes between two waits would read the real clock.
    _on_paused_clock: EnterGuard<'static>,
}

impl Simulation {
    /// Returns the simulation of this thread, and begins one if there is none.
    fn current() -> Rc<Self> {
        CURRENT.with_borrow(Weak::upgrade).unwrap_or_else(|| {
            let simulation = Rc::new(Self::new(seed()));
            CURRENT.set(Rc::downgrade(&simulation));
            simulation
        })
    }

    fn new(seed: u64) -> Self {
        println!("SIMULATION_SEED={seed}");
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_be_bytes()));
        let scheduler = builder.build().expect("a runtime");
        // The guard borrows its handle, which therefore cannot be a field beside it.
        let handle = Box::leak(Box::new(scheduler.handle().clone()));
        let world = World::new(seed, Links::default());
        Self {
            scheduler,
            next_port: Cell::new(10_000),
            _in_world: world.enter(),
            _on_paused_clock: handle.enter(),
            world,
        }
    }

    pub fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        let mut output = None;
        self.drive(std::pin::pin!(async { output = Some(work.await) }));
        output.expect("the work is done")
    }

    /// This is not generic, so that tokio's scheduler is compiled only once.
    fn drive(&self, work: std::pin::Pin<&mut dyn Future<Output = ()>>) {
        let bounded = timeout(5 * TIMEOUT, work);
        self.scheduler.block_on(bounded).expect("the test is stuck");
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.scheduler.spawn(task);
    }

    /// Sets the wall clock, in milliseconds since 1970.
    pub fn set_date(&self, unix_millis: i64) {
        let ahead = unix_millis - self.world.unix_millis();
        self.world.set_clock(HOST, Some(Box::new(move |_| ahead)));
    }
}

/// The seed is fixed. Another one shows whether a test depends on one order of events.
fn seed() -> u64 {
    match std::env::var("SIMULATION_SEED") {
        Ok(seed) => seed.parse().expect("SIMULATION_SEED is a number"),
        Err(_) => 1,
    }
}

pub fn client_runtime() -> Runtime {
    Simulation::current()
}

pub fn server_runtime() -> Runtime {
    Simulation::current()
}

/// Runs an asynchronous test.
pub fn run(test: impl Future<Output = ()>) {
    Simulation::current().block_on(test);
}

/// Lets the brokers run between two attempts of a poll.
pub fn pause(duration: Duration) {
    run(tokio::time::sleep(duration));
}

pub fn new_uuid() -> Uuid {
    let mut bytes = [0; 16];
    let simulation = Simulation::current();
    simulation.world.draw(|rng| rng.fill_bytes(&mut bytes));
    Uuid::from_bytes(bytes)
}

pub fn free_port() -> u16 {
    let simulation = CURRENT.with_borrow(Weak::upgrade);
    let simulation = simulation.expect("the caller holds a runtime or a disk");
    let port = simulation.next_port.get();
    simulation.next_port.set(port + 1);
    port
}

/// A blocking connection with a timeout on every operation.
pub struct Stream {
    connection: SimStream,
    runtime: Runtime,
}

pub fn connect(address: SocketAddr) -> Stream {
    let runtime = Simulation::current();
    let connected = runtime.block_on(net::connect(&runtime.world, (HOST, address.port())));
    Stream {
        connection: connected.expect("the broker listens"),
        runtime,
    }
}

/// Reports a timeout as a blocking socket of the kernel does.
async fn in_time(operation: impl Future<Output = io::Result<usize>>) -> io::Result<usize> {
    let outcome = timeout(TIMEOUT, operation).await;
    outcome.unwrap_or_else(|_| Err(io::ErrorKind::WouldBlock.into()))
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.runtime.block_on(in_time(self.connection.read(buffer)))
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.runtime.block_on(in_time(self.connection.write(bytes)))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// One broker's data directory. It keeps the simulation going while all brokers are dead.
pub struct Disk {
    files: MemoryStorage,
    runtime: Runtime,
}

impl Disk {
    pub fn empty() -> Self {
        Self {
            files: MemoryStorage::new(),
            runtime: Simulation::current(),
        }
    }

    pub fn path(&self) -> &Path {
        Path::new("/data")
    }

    pub fn storage(&self) -> Arc<dyn Storage> {
        Arc::new(self.files.clone())
    }

    /// Opens the log once the broker's previous incarnation has released it.
    pub async fn open_log(&self) -> LogStore {
        let open = || {
            let config = LogConfig::new(self.path().join("log"));
            let on_fatal = Box::new(|why: &str| panic!("the log cannot be written: {why}"));
            match LogStore::open_manual(config, self.storage(), on_fatal) {
                Err(OpenError::InUse { .. }) => None,
                opened => Some(opened.expect("a sound log")),
            }
        };
        let store = poll_async("the log to be released", open).await;
        self.runtime.spawn(store.driver(|| SYNC_TIME));
        store
    }
}

/// A simulated process that is killed when this is dropped. If it has died before, the test fails.
struct Child {
    process: Arc<Process>,
    /// The disk, which takes no more writes from the process once that is dead.
    mount: Arc<MemoryStorage>,
    runtime: Runtime,
}

impl Child {
    fn start(disk: &Disk) -> Self {
        let mount = disk.files.remount();
        Self {
            mount: Arc::new(mount.clone()),
            process: Process::start(HOST, move || mount.unmount(), std::future::pending()),
            runtime: Rc::clone(&disk.runtime),
        }
    }

    /// Runs `work` in the process, which then owns the tasks that it spawns.
    fn block_on<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        let task = self.process.spawn(work);
        self.runtime.block_on(task).expect("the process lives")
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.process.kill();
        if !std::thread::panicking() {
            assert_eq!(self.process.status(), ProcessStatus::Killed);
        }
    }
}

/// A whole broker.
pub struct Broker {
    // This is dropped first, so that the destructors of the node cannot tidy up the disk.
    child: Child,
    pub node: Node,
}

impl Broker {
    pub fn start(config: BrokerConfig, disk: &Disk) -> Self {
        let child = Child::start(disk);
        let process = Arc::clone(&child.process);
        let environment = Environment {
            storage: child.mount.clone(),
            incarnation: new_uuid(),
            on_fatal: Box::new(move |why| process.die(ProcessStatus::Ended(why.to_owned()))),
            sync_time: Box::new(|| SYNC_TIME),
            snapshot_every: 1000,
        };
        let started = child.block_on(Node::start_here(config, environment));
        let node = started.expect("the broker starts");
        Self { child, node }
    }

    pub fn kill(self) {
        drop(self);
    }

    /// Returns whether the broker closed everything cleanly.
    pub fn stop(self) -> bool {
        self.child.block_on(self.node.stop())
    }
}

/// A member of the metadata quorum, without the rest of a broker.
pub struct QuorumMember {
    child: Child,
    pub node: MetaNode,
}

impl QuorumMember {
    pub async fn start(config: Arc<BrokerConfig>, disk: &Disk, snapshot_every: u64) -> Self {
        let child = Child::start(disk);
        let options = MetaOptions {
            storage: child.mount.clone(),
            incarnation: new_uuid(),
            snapshot_every,
            ..MetaOptions::new(config, true)
        };
        let task = child.process.spawn(start_here(options));
        let started = task.await.expect("the process lives");
        let node = started.expect("the metadata actor starts");
        Self { child, node }
    }

    pub async fn kill(self) {
        drop(self.child);
    }
}
