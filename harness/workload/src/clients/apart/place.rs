//! Client slots: each position in the workload is occupied by one client after another. A killed
//! client is replaced on the same thread. A paused client keeps its thread until its operation
//! completes, while its replacement runs concurrently.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::process::{ChildStdin, ChildStdout, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use nemesis::{Blow, Client, Clientele, Struck};
use nix::sys::signal::Signal;
use tokio::time::{Instant, sleep};

use super::work::Work;
use harness_base::process::Spawner;
use harness_base::signals;

/// Every client begins an operation within this time.
const WORK_WITHIN: Duration = Duration::from_secs(10);
/// The interval of polling for that.
const PAUSE: Duration = Duration::from_millis(1);
/// A response written just before the pause has arrived by then.
const SETTLED: Duration = Duration::from_millis(10);

/// Spawns the subprocesses.
struct Host {
    program: PathBuf,
    spawner: Spawner,
}

/// One position in the workload, such as producer 2.
pub struct Place {
    host: Arc<Host>,
    now: Mutex<Now>,
    changed: Condvar,
}

struct Now {
    /// The occupant's process, once it has one.
    work: Option<Arc<Work>>,
    /// Set when the occupant is replaced.
    retired: Arc<AtomicBool>,
    /// There is no occupant.
    vacant: bool,
    /// There will be no further occupant.
    closed: bool,
    /// Successful operations in this slot.
    successes: u64,
}

/// The current holder of a slot. Dropping it closes the slot, unless it has been replaced.
pub struct Tenant {
    place: Arc<Place>,
    retired: Arc<AtomicBool>,
}

impl Tenant {
    #[must_use]
    pub fn place(&self) -> Arc<Place> {
        self.place.clone()
    }

    /// A flag that is set when this occupant is replaced.
    #[must_use]
    pub fn retired(&self) -> Arc<AtomicBool> {
        self.retired.clone()
    }
}

impl Drop for Tenant {
    fn drop(&mut self) {
        let mut now = self.place.now();
        if !self.retired.load(Ordering::Acquire) {
            now.closed = true;
        }
        drop(now);
        self.place.changed.notify_all();
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Place").finish_non_exhaustive()
    }
}

impl Place {
    fn new(host: Arc<Host>) -> Self {
        let now = Now {
            work: None,
            retired: Arc::default(),
            vacant: true,
            closed: false,
            successes: 0,
        };
        Self {
            host,
            now: Mutex::new(now),
            changed: Condvar::new(),
        }
    }

    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the slot is vacant, and occupies it; `None` if the slot is closed.
    #[must_use]
    pub fn next_tenant(self: &Arc<Self>) -> Option<Tenant> {
        let waiting = |now: &mut Now| !now.vacant && !now.closed;
        let mut now = self
            .changed
            .wait_while(self.now(), waiting)
            .unwrap_or_else(PoisonError::into_inner);
        if !now.vacant {
            return None;
        }
        now.vacant = false;
        now.retired = Arc::default();
        Some(Tenant {
            place: self.clone(),
            retired: now.retired.clone(),
        })
    }

    /// Retires the occupant, so that a replacement starts.
    fn vacate(&self) {
        let mut now = self.now();
        now.retired.store(true, Ordering::Release);
        now.work = None;
        now.vacant = true;
        drop(now);
        self.changed.notify_all();
    }

    /// Spawns a process for the occupant.
    pub(super) fn start_process(&self) -> io::Result<(Arc<Work>, ChildStdin, ChildStdout)> {
        let mut command = Command::new(&self.host.program);
        command.arg("client");
        let (process, orders, answers) = self.host.spawner.spoken_to(command)?;
        let work = Arc::new(Work::of(process));
        self.now().work = Some(work.clone());
        Ok((work, orders, answers))
    }

    /// Counts a successful operation, if it is the current occupant's.
    pub(super) fn succeeded(&self, work: &Arc<Work>) {
        let mut now = self.now();
        let current = now.work.as_ref().is_some_and(|it| Arc::ptr_eq(it, work));
        now.successes += u64::from(current);
    }

    /// The occupant's process and operation number, if an operation is in flight.
    fn at_work(&self) -> Option<(Arc<Work>, u64)> {
        let work = self.now().work.clone()?;
        let operation = work.operation()?;
        (work.process.ended().is_none()).then_some((work, operation))
    }
}

/// A client that the nemesis killed or paused.
#[derive(Clone)]
struct Hit {
    client: Client,
    place: Arc<Place>,
    work: Arc<Work>,
    operation: u64,
    /// The slot's successful operations before the fault.
    successes: u64,
}

/// All client slots of a run.
pub struct Places {
    host: Arc<Host>,
    places: Mutex<BTreeMap<Client, Arc<Place>>>,
    hits: Mutex<BTreeMap<String, Hit>>,
}

impl Places {
    /// Subprocesses will run `program`, the harness's executable.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>) -> Self {
        let host = Host {
            program: program.into(),
            spawner: Spawner::start(),
        };
        Self {
            host: Arc::new(host),
            places: Mutex::default(),
            hits: Mutex::default(),
        }
    }

    /// Creates the slot of `client`.
    pub fn open(&self, client: Client) -> Arc<Place> {
        let place = Arc::new(Place::new(self.host.clone()));
        let mut places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        places.insert(client, place.clone());
        place
    }

    fn place_of(&self, client: Client) -> Option<(Client, Arc<Place>)> {
        let places = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        let client = client.among(places.keys().copied())?;
        Some((client, places.get(&client)?.clone()))
    }

    fn note(&self, tag: &str, hit: Hit) {
        let mut hits = self.hits.lock().unwrap_or_else(PoisonError::into_inner);
        hits.insert(tag.to_owned(), hit);
    }

    fn hit(&self, tag: &str) -> Option<Hit> {
        let hits = self.hits.lock().unwrap_or_else(PoisonError::into_inner);
        hits.get(tag).cloned()
    }
}

/// Pauses the occupant `after_ms` into an operation; `None` if no operation was caught in time.
async fn stopped_at_work(place: &Place, after_ms: u32) -> io::Result<Option<(Arc<Work>, u64)>> {
    let deadline = Instant::now() + WORK_WITHIN;
    let mut after = Duration::from_millis(after_ms.into());
    while Instant::now() < deadline {
        let Some((work, operation)) = place.at_work() else {
            sleep(PAUSE).await;
            continue;
        };
        sleep(after).await;
        if !work.has_ended(operation) {
            signals::freeze(&work.process).await?;
            sleep(SETTLED).await;
            if !work.has_ended(operation) {
                return Ok(Some((work, operation)));
            }
            signals::send(&work.process, Signal::SIGCONT)?;
        }
        // Operations are shorter than that here.
        after /= 2;
    }
    Ok(None)
}

#[async_trait]
impl Clientele for Places {
    async fn strike(
        &self,
        tag: &str,
        client: Client,
        blow: Blow,
        after_ms: u32,
    ) -> Result<bool, String> {
        let Some((client, place)) = self.place_of(client) else {
            return Ok(false);
        };
        let stopped = stopped_at_work(&place, after_ms).await;
        let refused = |error: io::Error| format!("{client} cannot be stopped: {error}");
        let Some((work, operation)) = stopped.map_err(refused)? else {
            return Ok(false);
        };
        let hit = Hit {
            client,
            successes: place.now().successes,
            place: place.clone(),
            work: work.clone(),
            operation,
        };
        self.note(tag, hit);
        match blow {
            Blow::Crash => {
                signals::send(&work.process, Signal::SIGKILL).map_err(refused)?;
                work.process.wait().await;
            }
            Blow::Freeze => place.vacate(),
        }
        Ok(true)
    }

    async fn release(&self, tag: &str) -> Result<(), String> {
        let Some(hit) = self.hit(tag) else {
            return Ok(());
        };
        let released = signals::send(&hit.work.process, Signal::SIGCONT);
        released.map_err(|error| format!("{} cannot be let go: {error}", hit.client))
    }

    async fn struck(&self, tag: &str) -> Option<Struck> {
        let hit = self.hit(tag)?;
        let successes = hit.place.now().successes;
        Some(Struck {
            client: hit.client,
            state: signals::state_of(&hit.work.process),
            answered: hit.work.has_ended(hit.operation),
            successes: successes.saturating_sub(hit.successes),
        })
    }
}
