//! Checks, in a throwaway process, whether this user can run a cluster in namespaces.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nemesis_core::agent::kernel;
use nix::sched::{CloneFlags, unshare};

/// Tries to create namespaces, with links and firewall rules in them. The error includes a remedy.
pub fn allowed() -> Result<(), String> {
    let mut trial = Command::new("/proc/self/exe");
    // SAFETY: the child makes system calls and takes no lock but that of the C library's allocator,
    // which `fork` leaves usable in glibc and in musl. It ends before `exec`.
    unsafe {
        trial.pre_exec(|| {
            let flags = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS;
            if unshare(flags).is_err() {
                // Two steps, because some systems grant a user namespace without capabilities.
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
        None => format!("a test of namespaces ended with {status}; {}", remedy()),
    })
}

/// Advice on the sysctl that forbids user namespaces, if one can be identified.
fn remedy() -> String {
    let knobs = [
        ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
        ("kernel.unprivileged_userns_clone", "0", "1"),
        ("user.max_user_namespaces", "0", "10000"),
    ];
    for (name, bad, good) in knobs {
        let path = format!("/proc/sys/{}", name.replace('.', "/"));
        if fs::read_to_string(path).is_ok_and(|value| value.trim() == bad) {
            return format!("allow them: sudo sysctl -w {name}={good}");
        }
    }
    "run as root, or with user namespaces allowed (inside a container: --privileged, or a seccomp \
     profile that allows unshare)"
        .to_owned()
}
