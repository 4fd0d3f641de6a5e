//! Shows each event to a [`Watcher`] on a thread of its own.
//!
//! It never blocks recording, and reports when it gives up, [`BACKLOG_BYTES_MAX`] behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use tokio::sync::watch;

/// Bytes of events waiting to be checked.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// Checks events while the run is in progress.
pub trait Watcher: Send {
    /// Takes whole lines of the history.
    fn look_at(&mut self, lines: &[u8]);
    /// The first violation, as a sentence.
    fn violation(&self) -> Option<&str>;
    /// No further line follows.
    fn end(&self);
}

/// Receives the first violation.
pub type Violation = watch::Receiver<Option<String>>;

/// Runs a [`Watcher`] on its own thread, fed by the recorder's thread.
pub(super) struct CheckerThread {
    lines: Option<Sender<Vec<u8>>>,
    waiting: Arc<AtomicUsize>,
    thread: Option<JoinHandle<()>>,
}

impl CheckerThread {
    pub fn begin(checker: Box<dyn Watcher>) -> std::io::Result<(Self, Violation)> {
        let (lines, taken) = channel();
        let (raise, raised) = watch::channel(None);
        let waiting = Arc::new(AtomicUsize::new(0));
        let backlog = waiting.clone();
        let thread = std::thread::Builder::new()
            .name("alarms".to_owned())
            .spawn(move || check_until_closed(checker, &taken, &backlog, &raise))?;
        let checker_thread = Self {
            lines: Some(lines),
            waiting,
            thread: Some(thread),
        };
        Ok((checker_thread, raised))
    }

    /// Queues lines without blocking.
    pub fn submit(&mut self, lines: &[u8]) {
        let Some(sender) = &self.lines else { return };
        let backlog = self.waiting.fetch_add(lines.len(), Ordering::Relaxed);
        if backlog > BACKLOG_BYTES_MAX || sender.send(lines.to_vec()).is_err() {
            note!(
                AlarmsOff,
                "live alarms fell behind and are off for the rest of this run; the verdict is \
                 unaffected"
            );
            self.lines = None;
        }
    }
}

impl Drop for CheckerThread {
    fn drop(&mut self) {
        self.lines = None;
        if let Some(thread) = self.thread.take() {
            // A panic here raises no false alarm, and the verdict still finds any anomaly.
            let _ = thread.join();
        }
    }
}

fn check_until_closed(
    mut checker: Box<dyn Watcher>,
    lines: &Receiver<Vec<u8>>,
    waiting: &AtomicUsize,
    raise: &watch::Sender<Option<String>>,
) {
    while let Ok(some) = lines.recv() {
        checker.look_at(&some);
        waiting.fetch_sub(some.len(), Ordering::Relaxed);
        if let Some(violation) = checker.violation()
            && raise.borrow().is_none()
        {
            raise.send_replace(Some(violation.to_owned()));
        }
    }
    checker.end();
}
