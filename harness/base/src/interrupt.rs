//! What SIGINT, SIGTERM and SIGHUP do to the process.
//!
//! The first signal asks the listeners to shut down gracefully. Without a listener it ends the
//! process at once. After the second, the process has [`CLEAN_UP_WITHIN`] to end by itself, and is
//! then ended. Either way its commands are killed, the terminal is restored, and the user is told
//! what is left behind.
//!
//! A thread of its own keeps that time. It waits for no runtime, no lock and no output.
//!
//! * `signals`: receives the signals, and tells a second one from a copy of the first
//! * `children`: the processes that must not outlive an interrupted harness
//! * `leftovers`: what the last message names

mod children;
mod leftovers;
mod signals;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Once, OnceLock, mpsc};
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::sys::signal::Signal;
use signal_hook::iterator::Handle;

use crate::exit::Exit;
use crate::threads::lock;
pub use children::{Child, ChildKind, adopt, spawn};
pub use leftovers::{Leftover, Reminder, remind_of, report_on_folder};
use signals::{DEBOUNCE, Interrupts};

/// The time between the second signal and the end of the process, if it does not end by itself.
const CLEAN_UP_WITHIN: Duration = Duration::from_secs(6);
/// The time for killing the children and printing, after which the process ends regardless.
const LAST_STEPS_WITHIN: Duration = Duration::from_millis(2_500);

/// How often the process has been interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupted {
    Once,
    Twice,
}

type Listener = Arc<dyn Fn(Interrupted) + Send + Sync>;

static LISTENERS: Mutex<Vec<Listener>> = Mutex::new(Vec::new());
/// Whether a listener or a [`Deferral`] takes care of the first signal.
static HAS_LISTENER: AtomicBool = AtomicBool::new(false);
static IS_DEFERRED: AtomicBool = AtomicBool::new(false);
static IS_INTERRUPTED_TWICE: AtomicBool = AtomicBool::new(false);
static RESTORE_TERMINAL: OnceLock<fn()> = OnceLock::new();

/// Handles the signals from now on, except those that the process ignores, as under `nohup`.
pub fn install() -> io::Result<()> {
    installed().map(drop)
}

fn installed() -> io::Result<Handle> {
    static INSTALLED: Mutex<Option<Handle>> = Mutex::new(None);
    let mut installed = lock(&INSTALLED);
    if let Some(handle) = &*installed {
        return Ok(handle.clone());
    }
    let interrupts = Interrupts::open()?;
    let handle = interrupts.handle();
    let watcher = thread::Builder::new().name("interrupts".to_owned());
    watcher.spawn(move || watch(interrupts))?;
    Ok(installed.insert(handle).clone())
}

/// Calls `listener` at the first and the second signal. From now on, the first signal leaves it to
/// the caller to end the process.
pub fn listen(listener: impl Fn(Interrupted) + Send + Sync + 'static) -> io::Result<()> {
    let handle = installed()?;
    lock(&LISTENERS).push(Arc::new(listener));
    HAS_LISTENER.store(true, Ordering::SeqCst);
    // A shell starts a background job with SIGINT ignored, and a script must still be able to stop
    // such a run.
    if signals::is_ignored(Signal::SIGINT) {
        signals::take_over(&handle, Signal::SIGINT)?;
    }
    Ok(())
}

/// How often the process has been interrupted. The first signal shows as soon as it is delivered.
pub fn so_far() -> Option<Interrupted> {
    if IS_INTERRUPTED_TWICE.load(Ordering::SeqCst) {
        return Some(Interrupted::Twice);
    }
    signals::received().map(|_| Interrupted::Once)
}

pub fn is_interrupted() -> bool {
    so_far().is_some()
}

/// Sets the function that gives the terminal back before the last message.
pub fn restore_terminal_with(restore: fn()) {
    RESTORE_TERMINAL.get_or_init(|| restore);
}

/// Keeps the first signal from ending the process until it is dropped.
#[must_use]
pub struct Deferral {
    was_deferred: bool,
}

impl Deferral {
    pub fn begin() -> io::Result<Self> {
        install()?;
        let was_deferred = IS_DEFERRED.swap(true, Ordering::SeqCst);
        Ok(Self { was_deferred })
    }
}

impl Drop for Deferral {
    fn drop(&mut self) {
        IS_DEFERRED.store(self.was_deferred, Ordering::SeqCst);
        end_unless_handled();
    }
}

/// Takes the last steps of an interrupted process that ends by itself. Call it last in `main`.
pub fn conclude() {
    end_unless_handled();
    if is_interrupted() {
        take_last_steps();
    }
}

fn watch(mut interrupts: Interrupts) {
    interrupts.wait();
    end_unless_handled();
    announce(Interrupted::Once);
    interrupts.wait();
    let deadline = Instant::now() + CLEAN_UP_WITHIN;
    IS_INTERRUPTED_TWICE.store(true, Ordering::SeqCst);
    announce(Interrupted::Twice);
    // A child may have taken the second signal for a copy of the first.
    thread::sleep(DEBOUNCE + DEBOUNCE / 5);
    in_background(children::forward_signal);
    thread::sleep(deadline.saturating_duration_since(Instant::now()));
    end(None);
}

fn announce(interrupted: Interrupted) {
    in_background(move || {
        children::forward_signal();
        let listeners = lock(&LISTENERS).clone();
        for listener in listeners {
            listener(interrupted);
        }
    });
}

/// Runs work that may block. If no thread can be started, the deadline still holds.
fn in_background(work: impl FnOnce() + Send + 'static) {
    let _ = thread::Builder::new().spawn(work);
}

/// Ends the process if there has been a signal that nothing else acts on.
fn end_unless_handled() {
    let is_handled = HAS_LISTENER.load(Ordering::SeqCst) || IS_DEFERRED.load(Ordering::SeqCst);
    if let Some(signal) = signals::received()
        && !is_handled
    {
        end(Some(signal));
    }
}

/// Ends the process as SIGKILL would, and leaves everything to `harness heal`.
pub fn end_at_once() -> ! {
    // SAFETY: it has no preconditions. Unlike `exit`, it runs no handlers, which could block.
    unsafe { nix::libc::_exit(Exit::Unknown.code().into()) }
}

/// Ends the process by `signal`, or else with the exit code of a run that was cut short.
fn end(signal: Option<Signal>) -> ! {
    let (done, is_done) = mpsc::channel();
    in_background(move || {
        take_last_steps();
        let _ = done.send(());
    });
    let _ = is_done.recv_timeout(LAST_STEPS_WITHIN);
    if let Some(signal) = signal {
        signals::die_of(signal);
    }
    end_at_once()
}

fn take_last_steps() {
    static LAST_STEPS: Once = Once::new();
    LAST_STEPS.call_once(|| {
        let killed = children::end_all();
        if let Some(restore) = RESTORE_TERMINAL.get() {
            restore();
        }
        // Beside the message, since either may block.
        thread::scope(|scope| {
            let _ = thread::Builder::new().spawn_scoped(scope, crate::capture::catch_up);
            leftovers::report(&killed, so_far() == Some(Interrupted::Twice));
        });
    });
}
