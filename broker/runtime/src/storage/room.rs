//! Waiting for free space on a full disk instead of failing.
//!
//! This is for writers that have a dedicated thread and cannot recover from a failed write (redb
//! rejects all writes after the first error). A write that failed for lack of space has promised
//! nothing, so it can be retried. A failed sync is never retried.

use std::io;
use std::time::Duration;

use crate::locks::{Condvar, Lock, Mutex, MutexGuard};

use crate::storage::is_no_space;

/// The polling interval while the disk is full.
pub const FULL_POLL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
struct State {
    waits: bool,
    full: bool,
}

/// One writer's policy for a full disk. It fails immediately unless [`Room::wait_when_full`] is
/// enabled.
#[derive(Debug)]
pub struct Room {
    state: Mutex<State>,
    changed: Condvar,
}

impl Default for Room {
    fn default() -> Self {
        Self {
            state: Mutex::new(Lock::DiskRoom, State::default()),
            changed: Condvar::default(),
        }
    }
}

impl Room {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Enables or disables waiting on a full disk. Disabling it fails a current wait with its
    /// error.
    pub fn wait_when_full(&self, waits: bool) {
        self.state().waits = waits;
        self.changed.notify_all();
    }

    /// Whether the last attempt found the disk full.
    pub fn is_full(&self) -> bool {
        self.state().full
    }

    /// Retries `attempt` while the disk is full.
    ///
    /// # Errors
    /// Any other error of `attempt`; also a full disk if waiting is disabled.
    pub fn find(&self, what: &str, mut attempt: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        loop {
            let outcome = attempt();
            let full = outcome.as_ref().is_err_and(is_no_space);
            let mut state = self.state();
            let was_full = std::mem::replace(&mut state.full, full);
            if full && !was_full {
                tracing::error!("the disk of {what} is full: it cannot change until there is room");
            } else if was_full && outcome.is_ok() {
                tracing::info!("the disk of {what} has room again");
            }
            if !full || !state.waits {
                return outcome;
            }
            // Retry whether this was notified or timed out.
            drop(self.changed.wait_timeout(state, FULL_POLL));
        }
    }
}
