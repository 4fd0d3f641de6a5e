//! Whether this kernel gives this user a cluster in namespaces: tried in a process that is thrown
//! away.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nemesis::agent::kernel;
use nix::sched::{CloneFlags, unshare};

/// Whether the namespaces can be made, with links and rules in them; if not, why, and what would
/// help.
pub fn allowed() -> Result<(), String> {
    let mut trial = Command::new("/proc/self/exe");
    // SAFETY: the child makes system calls and takes no lock but that of the C library's allocator,
    // which `fork` leaves usable in glibc and in musl. It ends before `exec`.
    unsafe {
        trial.pre_exec(|| {
            let flags = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS;
            if unshare(flags).is_err() {
                // In two steps: some systems give a user namespace without powers inside it.
                unshare(CloneFlags::CLONE_NEWUSER)?;
                unshare(flags)?;
            }
            nix::libc::_exit(kernel::first_missing().map_or(0, |at| at as i32 + 1))
        });
    }
    let status = trial.status().map_err(|error| {
        let remedy = remedy();
        format!("the kernel refuses user and network namespaces ({error}); {remedy}")
    })?;
    if status.success() {
        return Ok(());
    }
    let missing = status
        .code()
        .and_then(|code| kernel::MODULES.get(code as usize - 1));
    Err(match missing {
        Some(module) => format!("the kernel lacks {module}; load it: sudo modprobe {module}"),
        None => format!("a trial of namespaces ended with {status}; {}", remedy()),
    })
}

/// What forbids user namespaces here, as far as the kernel tells, and how to allow them.
fn remedy() -> String {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let knobs = [
        (
            "kernel.apparmor_restrict_unprivileged_userns",
            "/proc/sys/kernel/apparmor_restrict_unprivileged_userns",
            "1",
            "0",
        ),
        (
            "kernel.unprivileged_userns_clone",
            "/proc/sys/kernel/unprivileged_userns_clone",
            "0",
            "1",
        ),
        (
            "user.max_user_namespaces",
            "/proc/sys/user/max_user_namespaces",
            "0",
            "10000",
        ),
    ];
    for (name, path, bad, good) in knobs {
        if read(path).trim() == bad {
            return format!("allow them: sudo sysctl -w {name}={good}");
        }
    }
    "run as root, or with user namespaces allowed (inside a container: --privileged, or a seccomp \
     profile that allows unshare)"
        .to_owned()
}
