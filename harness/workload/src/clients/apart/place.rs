//! The places of the workload's clients: each is held by one after the other. Who is killed is
//! followed by another in the same thread; who is frozen keeps its thread until it has done what it
//! was doing, and another goes on beside it.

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
/// Between two looks at whether it has.
const PAUSE: Duration = Duration::from_millis(1);
/// What a client had said before it was frozen is here by then.
const SETTLED: Duration = Duration::from_millis(10);

/// What starts the processes.
struct Host {
    program: PathBuf,
    spawner: Spawner,
}

/// One place.
pub struct Place {
    host: Arc<Host>,
    now: Mutex<Now>,
    changed: Condvar,
}

struct Now {
    /// The process of who has it, once there is one.
    work: Option<Arc<Work>>,
    /// Tells who has it that another does.
    retired: Arc<AtomicBool>,
    /// Nobody has it.
    vacant: bool,
    /// Nobody is to have it any more.
    closed: bool,
    /// Operations here that went well.
    successes: u64,
}

/// Who has a place. When it is dropped without another one in its place, the place is closed.
pub struct Tenant {
    place: Arc<Place>,
    retired: Arc<AtomicBool>,
}

impl Tenant {
    /// The place.
    #[must_use]
    pub fn place(&self) -> Arc<Place> {
        self.place.clone()
    }

    /// Turns true when another one has the place.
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

    /// Waits until the place is vacant, and takes it; `None`: it is closed.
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

    /// From now on another one has the place.
    fn vacate(&self) {
        let mut now = self.now();
        now.retired.store(true, Ordering::Release);
        now.work = None;
        now.vacant = true;
        drop(now);
        self.changed.notify_all();
    }

    /// Starts a process for who has the place.
    pub(super) fn start_process(&self) -> io::Result<(Arc<Work>, ChildStdin, ChildStdout)> {
        let mut command = Command::new(&self.host.program);
        command.arg("client");
        let (process, orders, answers) = self.host.spawner.spoken_to(command)?;
        let work = Arc::new(Work::of(process));
        self.now().work = Some(work.clone());
        Ok((work, orders, answers))
    }

    /// An operation went well; it counts for who has the place now.
    pub(super) fn succeeded(&self, work: &Arc<Work>) {
        let mut now = self.now();
        let current = now.work.as_ref().is_some_and(|it| Arc::ptr_eq(it, work));
        now.successes += u64::from(current);
    }

    /// Whoever is in an operation, and in which.
    fn at_work(&self) -> Option<(Arc<Work>, u64)> {
        let work = self.now().work.clone()?;
        let operation = work.operation()?;
        (work.process.ended().is_none()).then_some((work, operation))
    }
}

/// A client that was struck.
#[derive(Clone)]
struct Hit {
    client: Client,
    place: Arc<Place>,
    work: Arc<Work>,
    operation: u64,
    /// What had gone well in the place before.
    successes: u64,
}

/// All places of a run.
pub struct Places {
    host: Arc<Host>,
    places: Mutex<BTreeMap<Client, Arc<Place>>>,
    hits: Mutex<BTreeMap<String, Hit>>,
}

impl Places {
    /// Places of clients whose processes are this program's (`harness`).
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

    /// A new place, for that client.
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

/// Stops whoever has the place, that long after it began an operation. `None`: nobody did anything.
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
        // No operation lasts so long here.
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
