//! The harness's own clients as targets of faults. Each is a task, so a frozen one is not polled,
//! and a killed one has its call dropped. What it has written to a socket still arrives.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use harness_base::threads::lock;
use nemesis_core::{Client, ClientControl, ClientFault, FaultedClient, NodeState};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A client that has made no call for this long is left alone.
const CALL_WITHIN: Duration = Duration::from_secs(3);
/// The error message of a call that was dropped.
pub(super) const KILLED: &str = "the client was killed";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Life {
    #[default]
    Running,
    Frozen,
    Killed,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    life: Life,
    /// The numbers of calls that have begun, and that have returned.
    begun: u64,
    returned: u64,
}

impl State {
    fn is_in_call(&self) -> bool {
        self.begun > self.returned
    }
}

/// One occupant of a slot.
#[derive(Debug, Default)]
pub(crate) struct ClientTask {
    state: watch::Sender<State>,
    /// Set when it is replaced.
    pub(crate) retired: Arc<AtomicBool>,
    /// The calls of its slot's occupants that have returned before those were replaced.
    completions: Arc<AtomicU64>,
}

tokio::task_local! {
    /// The occupant whose work is being polled.
    static CURRENT: Arc<ClientTask>;
}

impl ClientTask {
    /// Does an occupant's work, in which every call of [`unless_killed`] meets its faults.
    pub(crate) async fn run(self: Arc<Self>, work: impl Future<Output = ()>) {
        CURRENT.scope(self, work).await;
    }

    fn is_killed(&self) -> bool {
        self.state.borrow().life == Life::Killed
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) -> Life {
        let mut states = self.state.subscribe();
        // This holds the sender, so waiting cannot fail.
        let state = states.wait_for(holds).await;
        state.map_or(Life::Killed, |state| state.life)
    }

    /// Waits until it is `after` into a call, or less if its calls are shorter.
    async fn until_in_call(&self, mut after: Duration) {
        loop {
            self.until(State::is_in_call).await;
            if !after.is_zero() {
                sleep(after).await;
            }
            if self.state.borrow().is_in_call() {
                return;
            }
            after = Duration::from_millis(after.as_millis() as u64 / 4);
        }
    }
}

/// Whether the calling client has been killed.
pub(super) fn is_killed() -> bool {
    CURRENT.try_with(|task| task.is_killed()) == Ok(true)
}

/// Makes a call of a client. It returns `None` if the client is killed, or has been.
pub(super) async fn unless_killed<T>(call: impl Future<Output = T>) -> Option<T> {
    let mut call = pin!(call);
    let Ok(task) = CURRENT.try_with(Arc::clone) else {
        return Some(call.await);
    };
    task.state.send_modify(|state| state.begun += 1);
    while task.until(|state| state.life != Life::Frozen).await == Life::Running {
        tokio::select! {
            biased;
            _ = task.until(|state| state.life != Life::Running) => {}
            result = &mut call => {
                task.state.send_modify(|state| state.returned += 1);
                let is_current = !task.retired.load(Ordering::Acquire);
                task.completions.fetch_add(is_current.into(), Ordering::Relaxed);
                return Some(result);
            }
        }
    }
    None
}

/// A client that the nemesis has killed or frozen.
#[derive(Clone)]
struct Hit {
    client: Client,
    task: Arc<ClientTask>,
    /// The number of the call that was interrupted.
    call: u64,
    /// The slot's completions until then.
    completions: u64,
}

/// The slots of the harness's own clients in one run.
#[derive(Default)]
pub struct TaskSlots {
    occupants: Mutex<BTreeMap<Client, watch::Sender<Arc<ClientTask>>>>,
    hits: Mutex<BTreeMap<String, Hit>>,
}

impl TaskSlots {
    /// Opens a slot. The receiver has its first occupant, and gets each replacement.
    pub(crate) fn open(&self, client: Client) -> watch::Receiver<Arc<ClientTask>> {
        let (sender, occupants) = watch::channel(Arc::default());
        lock(&self.occupants).insert(client, sender);
        occupants
    }

    fn slot_of(&self, client: Client) -> Option<(Client, watch::Sender<Arc<ClientTask>>)> {
        let occupants = lock(&self.occupants);
        let client = client.among(occupants.keys().copied())?;
        Some((client, occupants.get(&client)?.clone()))
    }

    fn hit(&self, tag: &str) -> Option<Hit> {
        lock(&self.hits).get(tag).cloned()
    }
}

#[async_trait]
impl ClientControl for TaskSlots {
    async fn strike(
        &self,
        tag: &str,
        client: Client,
        fault: ClientFault,
        after_ms: u32,
    ) -> Result<bool, String> {
        let Some((client, slot)) = self.slot_of(client) else {
            return Ok(false);
        };
        let task = slot.borrow().clone();
        let in_call = task.until_in_call(Duration::from_millis(after_ms.into()));
        let is_in_call = timeout(CALL_WITHIN, in_call).await.is_ok();
        // Another fault may have struck it meanwhile.
        if !is_in_call || task.retired.swap(true, Ordering::AcqRel) {
            return Ok(false);
        }
        task.state.send_modify(|state| {
            state.life = match fault {
                ClientFault::Crash => Life::Killed,
                ClientFault::Freeze => Life::Frozen,
            }
        });
        let hit = Hit {
            client,
            call: task.state.borrow().begun,
            completions: task.completions.load(Ordering::Relaxed),
            task: task.clone(),
        };
        lock(&self.hits).insert(tag.to_owned(), hit);
        slot.send_replace(Arc::new(ClientTask {
            completions: task.completions.clone(),
            ..ClientTask::default()
        }));
        Ok(true)
    }

    async fn release(&self, tag: &str) -> Result<(), String> {
        if let Some(hit) = self.hit(tag).filter(|hit| !hit.task.is_killed()) {
            (hit.task.state).send_modify(|state| state.life = Life::Running);
        }
        Ok(())
    }

    async fn struck(&self, tag: &str) -> Option<FaultedClient> {
        let hit = self.hit(tag)?;
        let state = *hit.task.state.borrow();
        Some(FaultedClient {
            client: hit.client,
            state: match state.life {
                Life::Running => NodeState::Running,
                Life::Frozen => NodeState::Paused,
                Life::Killed => NodeState::Stopped { code: None },
            },
            answered: state.returned >= hit.call,
            successes: hit.task.completions.load(Ordering::Relaxed) - hit.completions,
        })
    }

    fn are_processes(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const CLIENT: Client = Client::Producer { number: 0 };
    const CALL: Duration = Duration::from_millis(100);
    const FAULT: Duration = Duration::from_secs(1);

    /// When a call that meets this fault returns, if it does.
    async fn returns_after(fault: ClientFault) -> Option<Duration> {
        let slots = TaskSlots::default();
        let occupants = slots.open(CLIENT);
        let task = occupants.borrow().clone();
        let began = Instant::now();
        let call = async {
            CURRENT
                .scope(task.clone(), unless_killed(sleep(CALL)))
                .await?;
            Some(began.elapsed())
        };
        let nemesis = async {
            assert_eq!(slots.strike("f1", CLIENT, fault, 0).await, Ok(true));
            sleep(FAULT).await;
            assert!(!slots.struck("f1").await.unwrap().answered);
            slots.release("f1").await.unwrap();
        };
        let (returned, ()) = tokio::join!(call, nemesis);
        assert!(task.retired.load(Ordering::Acquire));
        assert!(!Arc::ptr_eq(&task, &occupants.borrow()));
        returned
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_call_returns_after_its_release_and_a_killed_one_never() {
        assert_eq!(returns_after(ClientFault::Freeze).await, Some(FAULT));
        assert_eq!(returns_after(ClientFault::Crash).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_client_is_left_alone() {
        let slots = TaskSlots::default();
        let occupants = slots.open(CLIENT);
        let struck = slots.strike("f1", CLIENT, ClientFault::Crash, 5).await;
        assert_eq!(struck, Ok(false));
        assert!(!occupants.borrow().is_killed());
    }
}
