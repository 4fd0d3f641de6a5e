//! Tracks the operations of a client subprocess.

use std::sync::{Mutex, MutexGuard};

use harness_base::process::Process;
use harness_base::signals;
use harness_base::threads::lock;
use nix::sys::signal::Signal;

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
    was_killed: bool,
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

    /// Kills the process on purpose, so that its exit is no crash.
    pub fn kill(&self) -> std::io::Result<()> {
        self.progress().was_killed = true;
        signals::send(&self.process, Signal::SIGKILL)
    }

    pub(crate) fn was_killed(&self) -> bool {
        self.progress().was_killed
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
