//! Client slots: each position in the workload is occupied by one client after another. A killed
//! client is replaced on the same thread. A paused client keeps its thread until its operation
//! completes, while its replacement runs concurrently.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use nemesis_core::{ApplicationControl, Client, ClientControl, ClientFault, FaultedClient};
use nix::sys::signal::Signal;
use tokio::time::{Instant, sleep};

use super::connection::Connection;
use super::librdkafka::note_own_failure;
use super::work::Work;
use crate::clients::ClientSettings;
use crate::clients::library_client::LibraryClient;
use harness_base::process::Process;
use harness_base::signals;
use harness_base::threads::lock;

/// Every client begins an operation within this time.
const WORK_WITHIN: Duration = Duration::from_secs(10);
/// The interval of polling for that.
const PAUSE: Duration = Duration::from_millis(1);
/// A response written just before the pause has arrived by then.
const SETTLED: Duration = Duration::from_millis(10);

/// One position in the workload, such as producer 2.
#[derive(Default)]
pub struct ClientSlot {
    state: Mutex<SlotState>,
    changed: Condvar,
    library: OnceLock<Arc<LibraryClient>>,
}

#[derive(Default)]
struct SlotState {
    /// The occupant's process, once it has one.
    work: Option<Arc<Work>>,
    /// The pipes to that process, which hosts all the occupant's clients.
    connection: Option<Arc<Connection>>,
    /// Set when the occupant is replaced.
    retired: Arc<AtomicBool>,
    is_occupied: bool,
    /// There will be no further occupant.
    closed: bool,
    successes: u64,
}

/// The current holder of a slot. Dropping it closes the slot, unless it has been replaced.
pub struct SlotOccupant {
    slot: Arc<ClientSlot>,
    retired: Arc<AtomicBool>,
}

impl SlotOccupant {
    pub fn slot(&self) -> Arc<ClientSlot> {
        self.slot.clone()
    }

    /// A flag that is set when this occupant is replaced.
    pub fn retired(&self) -> Arc<AtomicBool> {
        self.retired.clone()
    }
}

impl Drop for SlotOccupant {
    fn drop(&mut self) {
        let mut state = self.slot.state();
        if !self.retired.load(Ordering::Acquire) {
            state.closed = true;
            state.connection = None;
        }
        drop(state);
        self.slot.changed.notify_all();
    }
}

impl fmt::Debug for ClientSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Place").finish_non_exhaustive()
    }
}

impl ClientSlot {
    fn state(&self) -> MutexGuard<'_, SlotState> {
        lock(&self.state)
    }

    /// Waits until the slot is vacant, and occupies it; `None` if the slot is closed.
    pub(crate) fn next_occupant(self: &Arc<Self>) -> Option<SlotOccupant> {
        let waiting = |state: &mut SlotState| state.is_occupied && !state.closed;
        let mut state = self
            .changed
            .wait_while(self.state(), waiting)
            .unwrap_or_else(PoisonError::into_inner);
        if state.is_occupied {
            return None;
        }
        state.is_occupied = true;
        state.retired = Arc::default();
        Some(SlotOccupant {
            slot: self.clone(),
            retired: state.retired.clone(),
        })
    }

    /// Retires the occupant, so that a replacement starts.
    fn vacate(&self) {
        let mut state = self.state();
        state.retired.store(true, Ordering::Release);
        state.work = None;
        state.connection = None;
        state.is_occupied = false;
        drop(state);
        self.changed.notify_all();
    }

    /// Gives the slot to a client of the library under test.
    pub(crate) fn reserve_for(&self, client: Arc<LibraryClient>) {
        self.library.get_or_init(|| client);
    }

    pub(super) fn library(&self) -> Option<&LibraryClient> {
        self.library.get().map(Arc::as_ref)
    }

    /// A process for a new client of the occupant. The error says what the process did instead.
    pub(super) fn connect(&self, settings: &ClientSettings) -> Result<Arc<Connection>, String> {
        let running = self.state().connection.clone();
        if let Some(connection) = running.filter(|connection| !connection.is_gone()) {
            return Ok(connection);
        }
        let connection = Arc::new(match self.library() {
            Some(client) => start_adapter(client).inspect_err(|why| client.report_mistake(why))?,
            None => start_librdkafka(settings)
                .inspect_err(|why| note_own_failure(&settings.options.limits, why))?,
        });
        let mut state = self.state();
        state.work = Some(connection.work.clone());
        state.connection = Some(connection.clone());
        Ok(connection)
    }

    /// Makes a process the occupant's.
    pub(crate) fn adopt(&self, process: Process) -> Arc<Work> {
        let work = Arc::new(Work::of(process));
        self.state().work = Some(work.clone());
        work
    }

    /// Whether a process is that of the current occupant.
    pub(crate) fn is_current(&self, work: &Arc<Work>) -> bool {
        let state = self.state();
        state
            .work
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(current, work))
    }

    /// Counts a successful operation, if it is the current occupant's.
    pub(crate) fn succeeded(&self, work: &Arc<Work>) {
        if self.is_current(work) {
            self.state().successes += 1;
        }
    }

    /// The occupant's process and operation number, if an operation is in flight.
    fn in_flight(&self) -> Option<(Arc<Work>, u64)> {
        let work = self.state().work.clone()?;
        let operation = work.operation()?;
        (work.process.ended().is_none()).then_some((work, operation))
    }
}

fn unstarted(error: io::Error) -> String {
    format!("cannot be started: {error}")
}

fn start_librdkafka(settings: &ClientSettings) -> Result<Connection, String> {
    let connection = Connection::to_librdkafka(settings).map_err(unstarted)?;
    let limit = settings.options.limits.start();
    // The final read after an interrupt needs clients too.
    connection.await_announcement(&limit.wait(&|| false))?;
    Ok(connection)
}

fn start_adapter(client: &LibraryClient) -> Result<Connection, String> {
    if client.must_end() {
        return Err("is not started again".to_owned());
    }
    let connection = Connection::to_adapter(&client.program).map_err(unstarted)?;
    let limit = client.limits.start();
    client.health().launched(limit);
    let announced = connection.await_announcement(&limit.wait(&|| client.must_end()))?;
    client.health().reported();
    client.started(Some(&announced.library));
    Ok(connection)
}

/// A client that the nemesis killed or paused.
#[derive(Clone)]
struct Hit {
    client: Client,
    slot: Arc<ClientSlot>,
    work: Arc<Work>,
    operation: u64,
    /// The slot's successful operations before the fault.
    successes: u64,
}

/// The client slots that faults can reach.
#[derive(Default)]
pub struct ClientSlots {
    slots: Mutex<BTreeMap<Client, Arc<ClientSlot>>>,
    hits: Mutex<BTreeMap<String, Hit>>,
    application: OnceLock<Arc<dyn ApplicationControl>>,
}

impl ClientSlots {
    /// Lets the nemesis reach the user's application too.
    pub fn add_application(&self, application: Arc<dyn ApplicationControl>) {
        self.application.get_or_init(|| application);
    }

    pub fn open(&self, client: Client) -> Arc<ClientSlot> {
        let slot = Arc::new(ClientSlot::default());
        let mut slots = lock(&self.slots);
        slots.insert(client, slot.clone());
        slot
    }

    /// Resumes every client that a fault has left paused, because it could not end otherwise.
    pub fn resume_all(&self) {
        for hit in lock(&self.hits).values() {
            // This fails only if the process has exited.
            let _ = signals::send(&hit.work.process, Signal::SIGCONT);
        }
    }

    fn slot_of(&self, client: Client) -> Option<(Client, Arc<ClientSlot>)> {
        let slots = lock(&self.slots);
        let client = client.among(slots.keys().copied())?;
        Some((client, slots.get(&client)?.clone()))
    }

    fn note(&self, tag: &str, hit: Hit) {
        let mut hits = lock(&self.hits);
        hits.insert(tag.to_owned(), hit);
    }

    fn hit(&self, tag: &str) -> Option<Hit> {
        let hits = lock(&self.hits);
        hits.get(tag).cloned()
    }
}

/// Pauses the occupant `after_ms` into an operation; `None` if no operation was caught in time.
async fn pause_in_flight(slot: &ClientSlot, after_ms: u32) -> io::Result<Option<(Arc<Work>, u64)>> {
    let deadline = Instant::now() + WORK_WITHIN;
    let mut after = Duration::from_millis(after_ms.into());
    while Instant::now() < deadline {
        let Some((work, operation)) = slot.in_flight() else {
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
impl ClientControl for ClientSlots {
    fn startup_time(&self) -> Duration {
        let slots = lock(&self.slots);
        let library = slots.values().find_map(|slot| slot.library());
        library.map_or(Duration::ZERO, |it| it.limits.start().time())
    }

    fn application(&self) -> Option<&dyn ApplicationControl> {
        self.application.get().map(Arc::as_ref)
    }

    async fn strike(
        &self,
        tag: &str,
        client: Client,
        blow: ClientFault,
        after_ms: u32,
    ) -> Result<bool, String> {
        let Some((client, slot)) = self.slot_of(client) else {
            return Ok(false);
        };
        let stopped = pause_in_flight(&slot, after_ms).await;
        let refused = |error: io::Error| format!("{client} cannot be paused: {error}");
        let Some((work, operation)) = stopped.map_err(refused)? else {
            return Ok(false);
        };
        let hit = Hit {
            client,
            successes: slot.state().successes,
            slot: slot.clone(),
            work: work.clone(),
            operation,
        };
        self.note(tag, hit);
        match blow {
            ClientFault::Crash => {
                work.kill().map_err(refused)?;
                work.process.wait().await;
            }
            ClientFault::Freeze => slot.vacate(),
        }
        Ok(true)
    }

    async fn release(&self, tag: &str) -> Result<(), String> {
        let Some(hit) = self.hit(tag) else {
            return Ok(());
        };
        let released = signals::send(&hit.work.process, Signal::SIGCONT);
        released.map_err(|error| format!("{} cannot be resumed: {error}", hit.client))
    }

    async fn struck(&self, tag: &str) -> Option<FaultedClient> {
        let hit = self.hit(tag)?;
        let successes = hit.slot.state().successes;
        Some(FaultedClient {
            client: hit.client,
            state: signals::state_of(&hit.work.process),
            answered: hit.work.has_ended(hit.operation),
            successes: successes.saturating_sub(hit.successes),
        })
    }
}
