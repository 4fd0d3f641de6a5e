//! Checks for kernel features that the tests need, by performing the real operations.
//!
//! A test that lacks one prints `SKIPPED` and passes. It fails instead if `REQUIRE_NAMESPACES=1` or
//! `REQUIRE_FUSE=1` requires the feature.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::process::Command;

use nix::mount::{MntFlags, MsFlags, mount, umount2};

pub const AGENT: &str = env!("CARGO_BIN_EXE_nemesis-agent");
pub const NAMESPACES: &str = "REQUIRE_NAMESPACES";
pub const FUSE: &str = "REQUIRE_FUSE";
pub const SKIPPED: &str = "SKIPPED";

/// Whether namespaces are usable. If not, any of the variables in `required_by` fails the test.
///
/// `enter --check` mounts and creates a bridge inside them. Creating them proves nothing: on Ubuntu
/// 24.04 that succeeds for an ordinary user, but AppArmor denies every capability inside.
pub fn namespaces(test: &str, required_by: &[&str]) -> bool {
    let check = Command::new(AGENT).args(["enter", "--check"]).output();
    let check = check.expect("the agent runs");
    if !check.status.success() {
        let response = String::from_utf8_lossy(&check.stdout);
        let why = format!("namespaces are not usable: {}", response.trim());
        skip(test, &why, required_by);
    }
    check.status.success()
}

/// Whether a FUSE file system can be mounted. Call it inside the test's namespaces.
pub fn fuse(test: &str) -> bool {
    let mounted = try_mount();
    if let Err(error) = &mounted {
        skip(test, &format!("FUSE is not usable: {error}"), &[FUSE]);
    }
    mounted.is_ok()
}

/// Bypasses the agent, so that a bug in its file system fails the tests and does not skip them.
fn try_mount() -> io::Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let device = File::options().read(true).write(true).open("/dev/fuse")?;
    let fd = device.as_raw_fd();
    let options = format!("fd={fd},rootmode=40000,user_id=0,group_id=0,allow_other");
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(
        Some("probe"),
        dir.path(),
        Some("fuse"),
        flags,
        Some(&*options),
    )?;
    // No server answers this mount. Closing the device makes accesses fail instead of hang.
    drop(device);
    Ok(umount2(dir.path(), MntFlags::MNT_DETACH)?)
}

fn skip(test: &str, why: &str, required_by: &[&str]) {
    for variable in required_by {
        let required = std::env::var(variable).is_ok_and(|value| value == "1");
        assert!(!required, "{variable}=1, but {why}");
    }
    print_uncaptured(&format!("{SKIPPED} {test}: {why}"));
}

/// Unlike `eprintln!`, this is shown for a test that passes.
pub fn print_uncaptured(line: &str) {
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}
