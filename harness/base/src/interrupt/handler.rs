//! The signal handler, which passes each signal to a thread through a socket.

use std::ffi::{c_int, c_void};
use std::io::{self, Read as _};
use std::os::fd::IntoRawFd as _;
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, raise, sigaction};

const SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];
/// Signals of different senders or kinds count as one if they are this close together. A signal to
/// the process group arrives both directly and through a parent that forwards it.
pub(super) const DEBOUNCE: Duration = Duration::from_millis(500);
/// The same for one sender and kind. `timeout` signals its child and then the group, which is far
/// quicker than pressing a key twice.
const DEBOUNCE_OF_ONE_SENDER: Duration = Duration::from_millis(50);

/// The number of the first signal, or 0.
static FIRST_SIGNAL: AtomicI32 = AtomicI32::new(0);
/// The socket to which the handler writes, and the time from which it counts.
static CHANNEL: OnceLock<(c_int, Instant)> = OnceLock::new();

/// One delivery of a signal.
#[derive(Clone, Copy, Debug)]
struct Delivery {
    signal: i32,
    /// The sender's PID, or 0 for the terminal.
    sender: i32,
    at_ms: u64,
}

impl Delivery {
    fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..4].copy_from_slice(&self.signal.to_ne_bytes());
        bytes[4..8].copy_from_slice(&self.sender.to_ne_bytes());
        bytes[8..].copy_from_slice(&self.at_ms.to_ne_bytes());
        bytes
    }

    fn read(socket: &mut UnixStream) -> io::Result<Self> {
        fn field<const N: usize>(socket: &mut UnixStream) -> io::Result<[u8; N]> {
            let mut bytes = [0; N];
            socket.read_exact(&mut bytes).map(|()| bytes)
        }
        Ok(Self {
            signal: i32::from_ne_bytes(field(socket)?),
            sender: i32::from_ne_bytes(field(socket)?),
            at_ms: u64::from_ne_bytes(field(socket)?),
        })
    }

    fn is_copy_of(self, earlier: Self) -> bool {
        let gap = Duration::from_millis(self.at_ms.saturating_sub(earlier.at_ms));
        if self.signal == earlier.signal && self.sender == earlier.sender {
            gap < DEBOUNCE_OF_ONE_SENDER
        } else {
            gap < DEBOUNCE
        }
    }
}

/// The signals that the handler has received, without their copies.
pub(super) struct Interrupts {
    socket: UnixStream,
    last: Option<Delivery>,
}

impl Interrupts {
    pub fn open() -> io::Result<Self> {
        let (of_handler, socket) = UnixStream::pair()?;
        of_handler.set_nonblocking(true)?;
        CHANNEL.get_or_init(|| (of_handler.into_raw_fd(), Instant::now()));
        Ok(Self { socket, last: None })
    }

    /// Blocks until the next one.
    pub fn wait(&mut self) -> io::Result<()> {
        loop {
            let delivery = Delivery::read(&mut self.socket)?;
            if !self.last.is_some_and(|last| delivery.is_copy_of(last)) {
                // Between fork and exec a child has this handler too, but its own memory.
                note_first(delivery.signal);
                self.last = Some(delivery);
                return Ok(());
            }
        }
    }
}

fn note_first(signal: c_int) {
    // It fails if this is not the first.
    let _ = FIRST_SIGNAL.compare_exchange(0, signal, Ordering::SeqCst, Ordering::SeqCst);
}

pub(super) fn first_signal() -> Option<Signal> {
    Signal::try_from(FIRST_SIGNAL.load(Ordering::SeqCst)).ok()
}

extern "C" fn on_signal(signal: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
    note_first(signal);
    let Some((socket, began)) = CHANNEL.get() else {
        return;
    };
    let errno = Errno::last_raw();
    let delivery = Delivery {
        signal,
        // SAFETY: with SA_SIGINFO, the kernel passes a valid pointer.
        sender: unsafe { (*info).si_pid() },
        at_ms: began.elapsed().as_millis() as u64,
    };
    let bytes = delivery.to_bytes();
    // SAFETY: the socket is never closed, and the buffer has this length.
    unsafe { libc::write(*socket, bytes.as_ptr().cast(), bytes.len()) };
    Errno::set_raw(errno);
}

/// Returns the handler that it has replaced.
fn set_handler(signal: Signal, handler: SigHandler) -> io::Result<SigHandler> {
    let action = SigAction::new(handler, SaFlags::SA_RESTART, SigSet::empty());
    // SAFETY: `on_signal` only uses atomics, reads the clock and writes to a socket.
    Ok(unsafe { sigaction(signal, &action) }?.handler())
}

pub(super) fn handle_all() -> io::Result<()> {
    for signal in SIGNALS {
        set_handler(signal, SigHandler::SigAction(on_signal))?;
    }
    Ok(())
}

pub(super) fn handle_unless_ignored() -> io::Result<()> {
    for signal in SIGNALS {
        let replaced = set_handler(signal, SigHandler::SigAction(on_signal))?;
        if matches!(replaced, SigHandler::SigIgn) {
            set_handler(signal, replaced)?;
        }
    }
    Ok(())
}

/// Ends the process as if it had no handler, so that a shell stops its loop or script too. It
/// returns only in the first process of a container, which such a signal does not end.
pub(super) fn die_of(signal: Signal) {
    if set_handler(signal, SigHandler::SigDfl).is_ok() {
        let _ = raise(signal);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_second_key_press_counts_and_a_forwarded_signal_does_not() {
        let delivery = |signal: Signal, sender, at_ms| Delivery {
            signal: signal as i32,
            sender,
            at_ms,
        };
        let first = delivery(Signal::SIGINT, 0, 1_000);
        assert!(!delivery(Signal::SIGINT, 0, 1_120).is_copy_of(first));
        assert!(delivery(Signal::SIGINT, 0, 1_001).is_copy_of(first));
        assert!(delivery(Signal::SIGINT, 77, 1_400).is_copy_of(first));
        assert!(delivery(Signal::SIGHUP, 0, 1_400).is_copy_of(first));
        assert!(!delivery(Signal::SIGTERM, 77, 1_500).is_copy_of(first));
    }
}
