//! Early shutdown of a run. The first SIGINT, SIGTERM or SIGHUP shuts it down gracefully, and the
//! second aborts it. Both clean up, as far as [`interrupt`] leaves time for that.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use harness_base::interrupt::{self, Interrupted};
use harness_base::threads::lock;
use tokio::sync::Notify;

/// How far a run has been asked to shut down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shutdown {
    /// Not at all.
    #[default]
    Running,
    /// Stop the clients, heal, read what can be read, check, and clean up.
    Graceful,
    /// Only clean up.
    Abort,
}

impl From<Interrupted> for Shutdown {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::Once => Self::Graceful,
            _ => Self::Abort,
        }
    }
}

/// The shutdown state of a run; clones share it.
#[derive(Clone, Default)]
pub struct ShutdownSignal {
    state: Arc<State>,
    /// False in a simulation, whose history must not depend on a signal.
    follows_signals: bool,
}

// No `watch` channel: waiting on one draws from tokio's seeded generator, and shifts simulations.
#[derive(Default)]
struct State {
    level: Mutex<Shutdown>,
    changed: Notify,
}

impl ShutdownSignal {
    /// Follows the process's signals from now on.
    pub fn listen(on_signal: impl Fn(Shutdown) + Send + Sync + 'static) -> std::io::Result<Self> {
        let shutdown = Self {
            state: Arc::default(),
            follows_signals: true,
        };
        let listener = shutdown.clone();
        interrupt::listen(move |interrupted| {
            listener.request(interrupted.into());
            on_signal(interrupted.into());
        })?;
        Ok(shutdown)
    }

    pub(crate) fn request(&self, level: Shutdown) {
        let mut current = lock(&self.state.level);
        if level > *current {
            *current = level;
            self.state.changed.notify_waiters();
        }
    }

    /// Awaits `work`, and requests a graceful shutdown if that lasts until `time`.
    pub(crate) async fn request_at<T>(
        &self,
        time: Option<Instant>,
        work: impl Future<Output = T>,
    ) -> T {
        let Some(time) = time else {
            return work.await;
        };
        let mut work = std::pin::pin!(work);
        if let Ok(result) = tokio::time::timeout_at(time.into(), &mut work).await {
            return result;
        }
        self.request(Shutdown::Graceful);
        work.await
    }

    pub(crate) fn get(&self) -> Shutdown {
        // The listener runs a moment after the signal, and no step may begin in between.
        if self.follows_signals
            && let Some(interrupted) = interrupt::so_far()
        {
            self.request(interrupted.into());
        }
        *lock(&self.state.level)
    }

    /// Whether any shutdown was requested.
    pub fn is_requested(&self) -> bool {
        self.get() > Shutdown::Running
    }

    /// Waits until at least `level` is requested.
    pub async fn reached(&self, level: Shutdown) {
        loop {
            let changed = self.state.changed.notified();
            if self.get() >= level {
                return;
            }
            changed.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_work_that_lasts_until_its_time_is_shut_down_and_it_may_still_end_in_order() {
        let shutdown = ShutdownSignal::default();
        let time = Some(Instant::now());
        assert_eq!(shutdown.request_at(time, async { 1 }).await, 1);
        assert!(!shutdown.is_requested());

        let endless = async {
            shutdown.reached(Shutdown::Graceful).await;
            shutdown.get()
        };
        let ended = shutdown.request_at(time, endless).await;
        assert_eq!(ended, Shutdown::Graceful);
    }
}
