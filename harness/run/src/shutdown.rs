//! Early shutdown of a run. The first SIGINT, SIGTERM or SIGHUP shuts it down gracefully, and the
//! second aborts it. Both clean up.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::threads::lock;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::time::Instant;

/// How far a run has been asked to shut down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Shutdown {
    /// Not at all.
    #[default]
    Running,
    /// Stop the clients, heal, read what can be read, check, and clean up.
    Graceful,
    /// Only clean up.
    Abort,
}

/// Signals this close together count as one: a signal to the process group arrives both directly
/// and through the parent of a series.
const DEBOUNCE: Duration = Duration::from_millis(500);

/// The shutdown state of a run; clones share it.
// No `watch` channel: waiting on one draws from tokio's seeded generator, and shifts simulations.
#[derive(Clone, Default)]
pub struct ShutdownSignal(Arc<(Mutex<Shutdown>, Notify)>);

impl ShutdownSignal {
    /// Handles the process's signals from now on, in a task of the current runtime.
    pub fn listen(on_signal: impl Fn(Shutdown) + Send + 'static) -> std::io::Result<Self> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let shutdown = Self::default();
        let state = shutdown.clone();
        tokio::spawn(async move {
            let mut last: Option<Instant> = None;
            loop {
                tokio::select! {
                    biased;
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                    _ = hangup.recv() => {}
                }
                if last.is_some_and(|last| last.elapsed() < DEBOUNCE) {
                    continue;
                }
                last = Some(Instant::now());
                let next = match state.get() {
                    Shutdown::Running => Shutdown::Graceful,
                    _ => Shutdown::Abort,
                };
                on_signal(next);
                state.request(next);
            }
        });
        Ok(shutdown)
    }

    pub(crate) fn request(&self, level: Shutdown) {
        let mut now = lock(&self.0.0);
        *now = level.max(*now);
        self.0.1.notify_waiters();
    }

    pub(crate) fn get(&self) -> Shutdown {
        *lock(&self.0.0)
    }

    /// Whether any shutdown was requested.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.get() > Shutdown::Running
    }

    /// Waits until at least `level` is requested.
    pub async fn reached(&self, level: Shutdown) {
        loop {
            let changed = self.0.1.notified();
            if self.get() >= level {
                return;
            }
            changed.await;
        }
    }
}
