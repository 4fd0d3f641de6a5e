//! Receives the signals through `signal-hook`, and tells a second one from a copy of the first.

use std::ffi::c_int;
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};
use std::{io, ptr, thread};

use nix::libc;
use nix::sys::signal::{self, SigHandler, Signal};
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use signal_hook::iterator::{Handle, SignalsInfo};

const SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];
/// Signals of different senders or kinds count as one if they are this close together. A signal to
/// the process group arrives both directly and through a parent that forwards it.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(500);
/// The same for one sender and kind. `timeout` signals its child and then the group, which is far
/// quicker than pressing a key twice.
const DEBOUNCE_OF_ONE_SENDER: Duration = Duration::from_millis(50);

/// The number of the newest signal, or 0.
static RECEIVED: LazyLock<Arc<AtomicUsize>> = LazyLock::new(Arc::default);

/// One delivery of a signal.
#[derive(Clone, Copy, Debug)]
struct Delivery {
    signal: c_int,
    /// The sender's PID, or 0 for the terminal.
    sender: i32,
    at: Instant,
}

impl Delivery {
    fn is_copy_of(self, earlier: Self) -> bool {
        let is_alike = self.signal == earlier.signal && self.sender == earlier.sender;
        !is_alike && self.at - earlier.at < DEBOUNCE
    }
}

/// The signals that the process has received, without their copies.
pub(super) struct Interrupts {
    signals: SignalsInfo<WithRawSiginfo>,
    last: Option<Delivery>,
}

impl Interrupts {
    /// Takes over the signals, except those that the process ignores, as under `nohup`.
    pub fn open() -> io::Result<Self> {
        let signals = SignalsInfo::new([0; 0])?;
        for signal in SIGNALS.into_iter().filter(|signal| !is_ignored(*signal)) {
            take_over(&signals.handle(), signal)?;
        }
        Ok(Self {
            signals,
            last: None,
        })
    }

    pub fn handle(&self) -> Handle {
        self.signals.handle()
    }

    /// Blocks until the next one.
    pub fn wait(&mut self) {
        if self.last.is_some() {
            // Comparing times would take a copy for a second signal if this thread is held up.
            thread::sleep(DEBOUNCE_OF_ONE_SENDER);
            self.signals.pending().for_each(drop);
        }
        let mut deliveries = self.signals.forever().map(|info| Delivery {
            signal: info.si_signo,
            // SAFETY: the kernel sets this field for all three signals.
            sender: unsafe { info.si_pid() },
            at: Instant::now(),
        });
        let last = self.last;
        self.last = deliveries.find(|next| !last.is_some_and(|last| next.is_copy_of(last)));
    }
}

pub(super) fn take_over(handle: &Handle, signal: Signal) -> io::Result<()> {
    signal_hook::flag::register_usize(signal as c_int, RECEIVED.clone(), signal as usize)?;
    handle.add_signal(signal as c_int)
}

pub(super) fn is_ignored(signal: Signal) -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action it only writes the current one, and zeros are valid too.
    let action = unsafe {
        libc::sigaction(signal as c_int, ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

/// A signal shows here as soon as it is delivered.
pub(super) fn received() -> Option<Signal> {
    let number = c_int::try_from(RECEIVED.load(Ordering::SeqCst)).ok()?;
    Signal::try_from(number).ok()
}

/// Ends the process as if it had no handler, so that a shell stops its loop or script too. It
/// returns only in the first process of a container, where `signal-hook` would abort.
pub(super) fn die_of(signal: Signal) {
    // SAFETY: the default action runs no code of this process.
    if unsafe { signal::signal(signal, SigHandler::SigDfl) }.is_ok() {
        let _ = signal::raise(signal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_second_key_press_counts_and_a_forwarded_signal_does_not() {
        let began = Instant::now();
        let delivery = |signal: Signal, sender, at_ms| Delivery {
            signal: signal as i32,
            sender,
            at: began + Duration::from_millis(at_ms),
        };
        let first = delivery(Signal::SIGINT, 0, 1_000);
        assert!(!delivery(Signal::SIGINT, 0, 1_120).is_copy_of(first));
        assert!(delivery(Signal::SIGINT, 77, 1_400).is_copy_of(first));
        assert!(delivery(Signal::SIGHUP, 0, 1_400).is_copy_of(first));
        assert!(!delivery(Signal::SIGTERM, 77, 1_500).is_copy_of(first));
    }
}
