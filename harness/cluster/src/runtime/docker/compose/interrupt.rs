//! Defers SIGINT, SIGTERM and SIGHUP while there is something to clean up, before the run handles
//! them itself.
//!
//! Tokio's handlers cannot be uninstalled, so with them the process would ignore these signals
//! from then until the run begins.

use std::ffi::c_int;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use harness_base::threads::lock;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, raise, sigaction};

const POLL: Duration = Duration::from_millis(50);

/// The number of the deferred signal, or 0.
static RECEIVED: AtomicI32 = AtomicI32::new(0);
/// The number of live [`Deferred`]s, and the actions that the first of them replaced.
static REPLACED: Mutex<(usize, Vec<(Signal, SigAction)>)> = Mutex::new((0, Vec::new()));

extern "C" fn record(signal: c_int) {
    RECEIVED.store(signal, Ordering::Relaxed);
}

/// Defers the signals until it is dropped. Then one that has arrived takes its usual effect.
pub struct Deferred(());

impl Deferred {
    pub fn begin() -> Self {
        let mut replaced = lock(&REPLACED);
        replaced.0 += 1;
        if replaced.0 > 1 {
            return Self(());
        }
        let ours = SigAction::new(
            SigHandler::Handler(record),
            SaFlags::SA_RESTART,
            SigSet::empty(),
        );
        for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
            // SAFETY: the handler only stores to an atomic.
            match unsafe { sigaction(signal, &ours) } {
                // As under `nohup`.
                Ok(old) if matches!(old.handler(), SigHandler::SigIgn) => restore(signal, &old),
                Ok(old) => replaced.1.push((signal, old)),
                Err(_) => {}
            }
        }
        Self(())
    }

    pub fn has_arrived(&self) -> bool {
        RECEIVED.load(Ordering::Relaxed) != 0
    }

    /// Waits for a signal.
    pub async fn arrived(&self) {
        while !self.has_arrived() {
            tokio::time::sleep(POLL).await;
        }
    }
}

impl Drop for Deferred {
    fn drop(&mut self) {
        let mut replaced = lock(&REPLACED);
        replaced.0 -= 1;
        if replaced.0 > 0 {
            return;
        }
        for (signal, old) in std::mem::take(&mut replaced.1) {
            restore(signal, &old);
        }
        if let Ok(signal) = Signal::try_from(RECEIVED.swap(0, Ordering::Relaxed)) {
            let _ = raise(signal);
        }
    }
}

fn restore(signal: Signal, old: &SigAction) {
    // SAFETY: this action was installed before.
    let _ = unsafe { sigaction(signal, old) };
}
