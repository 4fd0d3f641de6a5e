//! An in-memory history, timed by tokio's clock, for simulations.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

use super::{Event, Watcher};

use crate::threads::lock;

struct Lines {
    text: Vec<u8>,
    next: u64,
    checker: Option<Box<dyn Watcher>>,
}

/// The lines recorded so far; clones share them.
#[derive(Clone)]
pub struct Memory {
    started: Instant,
    lines: Arc<Mutex<Lines>>,
}

impl Memory {
    pub(super) fn new(checker: Option<Box<dyn Watcher>>) -> Self {
        Self {
            started: Instant::now(),
            lines: Arc::new(Mutex::new(Lines {
                text: Vec::new(),
                next: 0,
                checker,
            })),
        }
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        lock(&self.lines)
    }

    /// Appends an event and returns its index.
    pub(super) fn record(&self, event: &Event) -> u64 {
        let time = u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let lines = &mut *self.lines();
        let index = lines.next;
        lines.next += 1;
        let before = lines.text.len();
        event.write_line(index, time, &mut lines.text);
        if let Some(checker) = &mut lines.checker {
            checker.look_at(&lines.text[before..]);
        }
        index
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// The first violation that the online checker found.
    pub fn violation(&self) -> Option<String> {
        let lines = self.lines();
        lines.checker.as_ref()?.violation().map(str::to_owned)
    }

    /// Removes and returns the lines.
    pub fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.lines().text)
    }
}
