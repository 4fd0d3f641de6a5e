//! Early shutdown of a run. The first SIGINT, SIGTERM or SIGHUP shuts it down gracefully, and the
//! second aborts it. Both clean up.

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::event::{Event, Observer};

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
#[derive(Clone, Default)]
pub struct ShutdownSignal(Arc<watch::Sender<Shutdown>>);

impl ShutdownSignal {
    /// Handles the process's signals from now on, in a task of the current runtime.
    pub fn listen(observer: Observer) -> std::io::Result<Self> {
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
                observer(Event::Interrupted(next));
                state.request(next);
            }
        });
        Ok(shutdown)
    }

    pub(crate) fn request(&self, level: Shutdown) {
        self.0.send_modify(|now| *now = level.max(*now));
    }

    pub(crate) fn get(&self) -> Shutdown {
        *self.0.borrow()
    }

    /// Whether any shutdown was requested.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.get() > Shutdown::Running
    }

    /// Waits until at least `level` is requested.
    pub async fn reached(&self, level: Shutdown) {
        // It cannot fail while `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|now| *now >= level).await;
    }
}
