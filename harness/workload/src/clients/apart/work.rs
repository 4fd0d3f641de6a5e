//! How far a client's process has come with its operations.

use std::sync::{Mutex, MutexGuard, PoisonError};

use harness_base::process::Process;

/// What a client's process is doing, for whoever wants to strike it.
pub(super) struct Work {
    /// The process.
    pub process: Process,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Operations that were begun.
    begun: u64,
    /// Those that were answered.
    ended: u64,
}

impl Work {
    pub fn of(process: Process) -> Self {
        Self {
            process,
            progress: Mutex::default(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An operation is ordered.
    pub fn begin(&self) {
        self.progress().begun += 1;
    }

    /// All that were ordered are answered.
    pub fn end(&self) {
        let mut progress = self.progress();
        progress.ended = progress.begun;
    }

    /// The number of the operation that it is in, if it is in one.
    pub fn operation(&self) -> Option<u64> {
        let progress = self.progress();
        (progress.begun > progress.ended).then_some(progress.begun)
    }

    /// Whether that operation has been answered.
    pub fn has_ended(&self, operation: u64) -> bool {
        self.progress().ended >= operation
    }
}
