//! Survives a crash of librdkafka for long enough to report it, heal the faults and clean up.
//!
//! A wrong response can make one of its threads follow a null pointer, or fail an assertion. The
//! signal handler parks that thread for ever. On any other thread the signal has its usual effect.

use std::ffi::c_int;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use harness_base::threads::lock;
use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

const SIGNALS: [Signal; 3] = [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGABRT];
const POLL: Duration = Duration::from_millis(50);

static PREVIOUS: OnceLock<[Option<SigAction>; 3]> = OnceLock::new();
/// The signal of the first crash, or 0.
static CRASH: AtomicI32 = AtomicI32::new(0);
static LAST_RESPONSE: Mutex<String> = Mutex::new(String::new());

/// Notes a line of librdkafka's log if it tells of a response.
pub(super) fn note(line: &str) {
    if let Some((_, response)) = line
        .split_once(": Received ")
        .filter(|it| it.1.contains("Response (v"))
    {
        response.clone_into(&mut lock(&LAST_RESPONSE));
    }
}

/// Waits for a crash, and describes it.
pub fn next() -> impl Future<Output = String> {
    let action = SigAction::new(
        SigHandler::Handler(handle),
        SaFlags::SA_ONSTACK,
        SigSet::empty(),
    );
    // SAFETY: the handler makes only calls that are safe in one.
    PREVIOUS.get_or_init(|| SIGNALS.map(|it| unsafe { sigaction(it, &action) }.ok()));
    async {
        loop {
            let crash = Signal::try_from(CRASH.load(Ordering::Relaxed));
            // Meanwhile the last lines of the log arrive.
            tokio::time::sleep(POLL).await;
            match (crash, lock(&LAST_RESPONSE).as_str()) {
                (Ok(signal), "") => return format!("librdkafka crashed ({signal})"),
                (Ok(signal), last) => {
                    return format!(
                        "librdkafka crashed ({signal}); the last response in its log is {last}"
                    );
                }
                (Err(_), _) => {}
            }
        }
    }
}

/// Replaces the C library's function. librdkafka blocks this set on its threads, and a fault whose
/// signal is blocked ends the process without a handler. The `rdkafka` crate has no hook on them.
#[unsafe(no_mangle)]
unsafe extern "C" fn sigfillset(set: *mut libc::sigset_t) -> c_int {
    let is_no_crash = |number: &c_int| SIGNALS.iter().all(|it| *it as c_int != *number);
    // SAFETY: the caller passes a valid set. The C library refuses the numbers that it reserves.
    unsafe {
        libc::sigemptyset(set);
        for number in (1..=libc::SIGRTMAX()).filter(is_no_crash) {
            libc::sigaddset(set, number);
        }
    }
    0
}

extern "C" fn handle(number: c_int) {
    let mut name = [0_u8; 16];
    // SAFETY: the buffer has the size that the kernel writes, and these are plain system calls.
    unsafe {
        libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr());
        if name.starts_with(b"rdk:") {
            CRASH.store(number, Ordering::Relaxed);
            loop {
                libc::pause();
            }
        }
        // The fault recurs on return, and Rust's own handler then reports a stack overflow.
        for (signal, previous) in SIGNALS.iter().zip(PREVIOUS.get().into_iter().flatten()) {
            let _ = previous.map(|it| sigaction(*signal, &it));
        }
        if number == libc::SIGABRT {
            libc::raise(number);
        }
    }
}
