//! Tracks the operations of a client subprocess.

use std::sync::{Mutex, MutexGuard};

use harness_base::process::Process;
use harness_base::threads::lock;

/// A client subprocess and its operation in flight, so that the nemesis can time a fault.
pub(crate) struct Work {
    pub process: Process,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Operations invoked, and operations completed.
    begun: u64,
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
        lock(&self.progress)
    }

    /// Counts an invocation.
    pub fn begin(&self) {
        self.progress().begun += 1;
    }

    /// Marks all invoked operations as completed.
    pub fn end(&self) {
        let mut progress = self.progress();
        progress.ended = progress.begun;
    }

    /// The number of the operation in flight, if any.
    pub fn operation(&self) -> Option<u64> {
        let progress = self.progress();
        (progress.begun > progress.ended).then_some(progress.begun)
    }

    pub fn has_ended(&self, operation: u64) -> bool {
        self.progress().ended >= operation
    }
}
