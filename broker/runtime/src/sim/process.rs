//! Simulated processes: groups of tasks on a machine that run, pause and die together.
//!
//! Killing is synchronous: when [`Process::kill`] returns, every task has been dropped, in the
//! order of spawning. A panic in any task ends the whole process, as in the real broker, unless a
//! request handler contains it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::Ipv4Addr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::contain;

thread_local! {
    /// The machine and process of the running code.
    static CURRENT: RefCell<Option<ExecContext>> = const { RefCell::new(None) };
}

#[derive(Clone)]
struct ExecContext {
    machine: Ipv4Addr,
    process: Option<Arc<Process>>,
}

/// Returns the simulated process of the running code, if any.
pub fn current() -> Option<Arc<Process>> {
    CURRENT.with_borrow(|here| here.as_ref()?.process.clone())
}

/// The address of the harness and its clients.
pub const OUTSIDE: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 254);

/// Returns the machine of the running code; [`OUTSIDE`] for the harness.
pub fn machine() -> Ipv4Addr {
    CURRENT
        .with_borrow(|here| here.as_ref().map(|here| here.machine))
        .unwrap_or(OUTSIDE)
}

fn within<T>(here: ExecContext, work: impl FnOnce() -> T) -> T {
    /// Restores the previous context, even if `work` panics.
    struct Back(Option<ExecContext>);
    impl Drop for Back {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }
    let _back = Back(CURRENT.replace(Some(here)));
    work()
}

/// Runs `future` on `machine` but outside any process, like a tool that an operator runs there.
pub fn on_machine<F: Future>(machine: Ipv4Addr, future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    std::future::poll_fn(move |context| {
        let here = ExecContext {
            machine,
            process: None,
        };
        within(here, || future.as_mut().poll(context))
    })
}

/// Whether a process is alive, and if not, how it ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProcessStatus {
    /// It is running or paused.
    Lives,
    /// It was killed from outside.
    Killed,
    /// It exited on its own, with this reason.
    Ended(String),
    /// An assertion failed, or other code panicked.
    Panicked(String),
}

/// One simulated process.
pub struct Process {
    machine: Ipv4Addr,
    state: Mutex<State>,
    status: watch::Sender<ProcessStatus>,
    /// Whether the status is `Lives`. Every poll asks, and the status is behind a lock.
    is_alive: AtomicBool,
    /// Runs first when the process dies, before any destructor.
    at_death: Box<dyn Fn() + Send + Sync>,
}

#[derive(Default)]
struct State {
    stopped: bool,
    /// Tasks to wake on resume.
    waiting: Vec<Waker>,
    tasks: BTreeMap<u64, Arc<dyn Task>>,
    next_task: u64,
}

/// A task's future, as its process holds it.
trait Task: Send + Sync {
    /// Drops the future, unless it is being polled (then it is dropped right after).
    fn drop_future(&self);
}

struct Slot<F>(Mutex<Option<Pin<Box<F>>>>);

impl<F: Future + Send> Task for Slot<F> {
    fn drop_future(&self) {
        let future = locked(&self.0).take();
        drop(future);
    }
}

pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Process {
    /// Starts `main` as a new process on `machine`; its result is the exit reason. However the
    /// process dies, `at_death` is called first, to detach its disk.
    pub fn start(
        machine: Ipv4Addr,
        at_death: impl Fn() + Send + Sync + 'static,
        main: impl Future<Output = String> + Send + 'static,
    ) -> Arc<Self> {
        let process = Arc::new(Self {
            machine,
            state: Mutex::default(),
            status: watch::Sender::new(ProcessStatus::Lives),
            is_alive: AtomicBool::new(true),
            at_death: Box::new(at_death),
        });
        let own = process.clone();
        process.spawn(async move {
            let why = main.await;
            own.die(ProcessStatus::Ended(why));
        });
        process
    }

    /// Returns the process's current status.
    pub fn status(&self) -> ProcessStatus {
        self.status.borrow().clone()
    }

    /// Subscribes to changes of its status.
    pub fn watch_status(&self) -> watch::Receiver<ProcessStatus> {
        self.status.subscribe()
    }

    fn is_alive(&self) -> bool {
        self.is_alive.load(Ordering::Relaxed)
    }

    fn context(self: &Arc<Self>) -> ExecContext {
        ExecContext {
            machine: self.machine,
            process: Some(self.clone()),
        }
    }

    /// Starts a task of this process. In a dead process it never runs.
    pub fn spawn<F>(self: &Arc<Self>, future: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let slot = Arc::new(Slot(Mutex::new(None)));
        let mut state = locked(&self.state);
        let number = state.next_task;
        state.next_task += 1;
        if self.is_alive() {
            *locked(&slot.0) = Some(Box::pin(future));
            state.tasks.insert(number, slot.clone());
        }
        drop(state);
        tokio::spawn(Hosted {
            process: self.clone(),
            slot,
            number,
        })
    }

    /// SIGKILL: none of its tasks runs again. Their destructors run in this machine's context.
    pub fn kill(&self) {
        self.die(ProcessStatus::Killed);
    }

    /// Ends the process, from inside or outside. The first reason given is kept.
    pub fn die(&self, status: ProcessStatus) {
        if !self.is_alive() {
            return;
        }
        self.is_alive.store(false, Ordering::Relaxed);
        self.status.send_replace(status);
        (self.at_death)();
        let tasks = {
            let mut state = locked(&self.state);
            state.waiting.clear();
            std::mem::take(&mut state.tasks)
        };
        let here = ExecContext {
            machine: self.machine,
            process: None,
        };
        within(here, || tasks.values().for_each(|task| task.drop_future()));
    }

    /// SIGSTOP: no task runs, while connections stay open and time passes.
    pub fn pause(&self) {
        locked(&self.state).stopped = true;
    }

    /// SIGCONT.
    pub fn resume(&self) {
        let waiting = {
            let mut state = locked(&self.state);
            state.stopped = false;
            std::mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Whether it is stopped by [`Process::pause`].
    pub fn is_paused(&self) -> bool {
        locked(&self.state).stopped
    }
}

/// The future that tokio polls for a task. Dead tasks stay pending until the runtime is dropped.
struct Hosted<F> {
    process: Arc<Process>,
    slot: Arc<Slot<F>>,
    number: u64,
}

impl<F: Future + Send + 'static> Future for Hosted<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let process = &self.process;
        {
            let mut state = locked(&process.state);
            if state.stopped {
                state.waiting.push(context.waker().clone());
                return Poll::Pending;
            }
        }
        let Some(mut future) = locked(&self.slot.0).take() else {
            return Poll::Pending;
        };
        let polled = within(process.context(), || {
            catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)))
        });
        match polled {
            Ok(Poll::Pending) if process.is_alive() => {
                *locked(&self.slot.0) = Some(future);
                return Poll::Pending;
            }
            Ok(Poll::Ready(output)) if process.is_alive() => {
                within(process.context(), || drop(future));
                return Poll::Ready(output);
            }
            Ok(_) => {}
            Err(panic) => process.die(ProcessStatus::Panicked(contain::message(&*panic))),
        }
        within(process.context(), || drop(future));
        Poll::Pending
    }
}

/// An aborted task releases what it holds, its connections for example, as in a real process.
impl<F> Drop for Hosted<F> {
    fn drop(&mut self) {
        locked(&self.process.state).tasks.remove(&self.number);
        let future = locked(&self.slot.0).take();
        within(self.process.context(), || drop(future));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_aborted_task_releases_what_it_holds() {
        let process = Process::start(OUTSIDE, || {}, std::future::pending());
        let resource = Arc::new(());
        let held = resource.clone();
        let task = process.spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });
        tokio::task::yield_now().await;
        task.abort();
        assert!(task.await.is_err_and(|error| error.is_cancelled()));
        assert_eq!(Arc::strong_count(&resource), 1);
        assert_eq!(process.status(), ProcessStatus::Lives);
    }
}
