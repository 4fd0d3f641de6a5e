//! Limits the time, memory and stack that a template may take.
//!
//! The library can count instructions, but one of them can allocate gigabytes, and its compiler
//! recurses once for each operator. Neither failure can be caught. So the work is first tried in a
//! child process, under the kernel's limits.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use nix::errno::Errno;
use nix::libc;
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};

use crate::threads::lock;

const CPU_MS: u16 = 500;
const MEMORY_MIB: u64 = 64;
const STACK_MIB: usize = 8;
/// Ends a child that waits for a lock which another thread held at the fork.
const STUCK_SECONDS: u32 = 10;
/// How many children may get stuck on one template.
const ATTEMPTS: u8 = 3;

/// The inputs that are known to be within the limits. A hunt checks a file for each of its plans.
static TRIED: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

/// Returns the result of `work`, which is a pure function of `input`, or the limit that it exceeds.
pub(super) fn within<T: Send>(input: impl Hash, work: impl Fn() -> T + Sync) -> Result<T, String> {
    let key = hash(input);
    on_large_stack(|| {
        try_once(key, &|| drop(work()))?;
        Ok(work())
    })?
}

/// Whether `work` stays within the limits of one template. Only a child process runs it.
pub fn fits(work: impl Fn() + Sync) -> bool {
    matches!(on_large_stack(|| try_in_child(&work, ATTEMPTS)), Ok(Ok(())))
}

/// [`fits`] for a pure function of `input`, which need not be tried again.
pub fn fits_once(input: impl Hash, work: impl Fn() + Sync) -> bool {
    let key = hash(input);
    matches!(on_large_stack(|| try_once(key, &work)), Ok(Ok(())))
}

/// Runs `work` with as much stack as a template may take.
pub fn on_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, String> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STACK_MIB << 20);
        let thread = thread.spawn_scoped(scope, work);
        let thread =
            thread.map_err(|error| format!("no thread can render this template: {error}"))?;
        let result = thread.join();
        Ok(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

fn hash(input: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    hasher.finish()
}

fn try_once(key: u64, work: &dyn Fn()) -> Result<(), String> {
    if !lock(&TRIED).contains(&key) {
        try_in_child(work, ATTEMPTS)?;
        lock(&TRIED).insert(key);
    }
    Ok(())
}

fn try_in_child(work: &dyn Fn(), attempts: u8) -> Result<(), String> {
    // SAFETY: the child only computes and allocates, which the C library allows after a fork. It
    // ends without running destructors or exit handlers.
    let child = match unsafe { fork() } {
        Ok(ForkResult::Child) => run_as_child(work),
        Ok(ForkResult::Parent { child }) => child,
        Err(error) => return Err(format!("no process can try this template: {error}")),
    };
    let status = loop {
        match waitpid(child, None) {
            Err(Errno::EINTR) => {}
            status => break status,
        }
    };
    let what = match status {
        // Under a parent that ignores SIGCHLD, there is no result to be had.
        Ok(WaitStatus::Exited(_, 0)) | Err(_) => return Ok(()),
        Ok(WaitStatus::Signaled(_, Signal::SIGALRM, _)) if attempts > 1 => {
            return try_in_child(work, attempts - 1);
        }
        Ok(WaitStatus::Signaled(_, Signal::SIGPROF, _)) => format!("{CPU_MS} ms of CPU time"),
        Ok(WaitStatus::Signaled(_, Signal::SIGSEGV, _)) => format!("{STACK_MIB} MiB of stack"),
        Ok(WaitStatus::Signaled(_, Signal::SIGABRT, _)) => format!("{MEMORY_MIB} MiB of memory"),
        Ok(_) => return Err("the template engine failed on this string; simplify it".to_owned()),
    };
    Err(format!(
        "this template needs more than the limit of {what}; shorten its loops and expressions"
    ))
}

fn run_as_child(work: &dyn Fn()) -> ! {
    // This comes first, since even an allocation can wait for a lock that nobody will release.
    nix::unistd::alarm::set(STUCK_SECONDS);
    if let Some(limit) = data_bytes().map(|it| it + (MEMORY_MIB << 20)) {
        // It fails only where the limit is lower already.
        let _ = setrlimit(Resource::RLIMIT_DATA, limit, limit);
    }
    let after = |millis: u16| libc::timeval {
        tv_sec: 0,
        tv_usec: (i32::from(millis) * 1_000).into(),
    };
    let timer = libc::itimerval {
        it_interval: after(0),
        it_value: after(CPU_MS),
    };
    // SAFETY: these change only this process, and `timer` outlives its call.
    unsafe {
        // It must print nothing, dump no core, and keep none of the parent's locks and sockets.
        libc::close(libc::STDERR_FILENO);
        libc::syscall(libc::SYS_close_range, 0, u32::MAX, 0);
        libc::prctl(libc::PR_SET_DUMPABLE, 0);
        libc::signal(libc::SIGSEGV, libc::SIG_DFL);
        libc::syscall(
            libc::SYS_setitimer,
            libc::ITIMER_PROF,
            &raw const timer,
            0_usize,
        );
    }
    let failed = catch_unwind(AssertUnwindSafe(work)).is_err();
    // SAFETY: it only ends the process.
    unsafe { libc::_exit(failed.into()) }
}

/// The memory that already counts towards `RLIMIT_DATA`.
fn data_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kibibytes = status.split_once("VmData:")?.1.split_whitespace().next()?;
    Some(kibibytes.parse::<u64>().ok()? << 10)
}
