//! The threads that use a disk: their names, and their waits at a point.

use std::collections::HashMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use fuser::Errno;

use super::lock::locked;

/// The name of a thread that `/proc` does not show.
const UNKNOWN: &str = "?";
/// Threads are renamed, and their ids are reused, so names are kept only for this long.
const NAMES_KEPT_FOR: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The names of threads, by their ids.
#[derive(Debug, Default)]
pub(super) struct ThreadNames {
    names: HashMap<u32, String>,
    since: Option<Instant>,
}

impl ThreadNames {
    pub fn of(&mut self, thread: u32) -> &str {
        if self
            .since
            .is_none_or(|since| since.elapsed() > NAMES_KEPT_FOR)
        {
            self.names.clear();
            self.since = Some(Instant::now());
        }
        self.names.entry(thread).or_insert_with(|| {
            let name = fs::read_to_string(format!("/proc/{thread}/comm"));
            name.map_or(UNKNOWN.to_owned(), |name| name.trim().to_owned())
        })
    }
}

/// A time for which operations get no response. It can only become shorter.
#[derive(Debug)]
pub(super) struct Wait {
    ends_at: Mutex<Instant>,
    fails: AtomicBool,
}

impl Wait {
    pub fn of(limit: Duration) -> Arc<Self> {
        Arc::new(Self {
            ends_at: Mutex::new(Instant::now() + limit),
            fails: AtomicBool::new(false),
        })
    }

    pub fn ends_at(&self) -> Instant {
        *locked(&self.ends_at)
    }

    pub fn is_over(&self) -> bool {
        self.ends_at() <= Instant::now()
    }

    pub(crate) fn end_within(&self, limit: Duration) {
        let mut ends_at = locked(&self.ends_at);
        *ends_at = (Instant::now() + limit).min(*ends_at);
    }

    pub fn end(&self) {
        self.end_within(Duration::ZERO);
    }

    /// Ends it with an I/O error.
    pub fn fail(&self) {
        self.fails.store(true, Ordering::SeqCst);
        self.end();
    }

    pub fn has_failed(&self) -> bool {
        self.fails.load(Ordering::SeqCst)
    }

    /// Blocks until the operation of a thread may go on, or must fail.
    pub fn block(&self, thread: u32) -> Result<(), Errno> {
        loop {
            // A killed process exits only when its operations have a response. They must have no
            // effect, since it was killed before them.
            if is_being_killed(thread) {
                return Err(Errno::EIO);
            }
            if self.is_over() {
                return match self.has_failed() {
                    true => Err(Errno::EIO),
                    false => Ok(()),
                };
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Whether SIGKILL is pending for a thread.
fn is_being_killed(thread: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
    let pending = status.lines().find_map(|line| line.strip_prefix("SigPnd:"));
    let signals = pending.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    signals.is_some_and(|signals| signals & (1 << (libc::SIGKILL - 1)) != 0)
}
