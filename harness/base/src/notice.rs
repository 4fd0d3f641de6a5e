//! Progress messages from code that has no event channel of its own, such as a driver that waits
//! for a broker. A run redirects them into its events; outside a run they go to standard error.

use std::cell::RefCell;
use std::sync::{Arc, Mutex};

use crate::threads::lock;

/// Reports a line of progress to the current run's observer.
#[macro_export]
macro_rules! notice {
    ($($text:tt)*) => {
        $crate::notice::emit($crate::notice::Notice::Message(&format!($($text)*)))
    };
}

#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    Message(&'a str),
    /// The online checker has found this anomaly.
    Alarm(&'a str),
}

pub type Sink = Arc<dyn Fn(Notice<'_>) + Send + Sync>;

static OF_PROCESS: Mutex<Option<Sink>> = Mutex::new(None);
thread_local! {
    static OF_THREAD: RefCell<Option<Sink>> = const { RefCell::new(None) };
}

/// The threads whose notices are redirected.
#[derive(Clone, Copy, Debug)]
pub enum Scope {
    /// Every thread's. A real run has many threads, and is the only run in its process.
    Process,
    /// This thread's. A simulation has one thread, and others may run beside it.
    Thread,
}

/// Restores the earlier receiver of notices when it is dropped.
#[must_use]
pub struct Redirection {
    scope: Scope,
    earlier: Option<Sink>,
}

pub fn redirect(scope: Scope, sink: Sink) -> Redirection {
    let earlier = replace(scope, Some(sink));
    Redirection { scope, earlier }
}

impl Drop for Redirection {
    fn drop(&mut self) {
        replace(self.scope, self.earlier.take());
    }
}

fn replace(scope: Scope, sink: Option<Sink>) -> Option<Sink> {
    match scope {
        Scope::Process => std::mem::replace(&mut *lock(&OF_PROCESS), sink),
        Scope::Thread => OF_THREAD.replace(sink),
    }
}

pub fn emit(notice: Notice<'_>) {
    let of_process = || OF_PROCESS.lock().ok()?.clone();
    match OF_THREAD.with_borrow(Clone::clone).or_else(of_process) {
        Some(sink) => sink(notice),
        None => match notice {
            Notice::Message(text) => to_stderr!("{text}"),
            Notice::Alarm(anomaly) => to_stderr!("ALARM {anomaly}"),
        },
    }
}
