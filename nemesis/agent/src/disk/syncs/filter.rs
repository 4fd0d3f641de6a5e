//! The seccomp filter that hands the calls of `sync` and `syncfs` to a disk.
//!
//! It applies to the calling thread, and to every thread and process that descends from it.

use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IoSlice};
use std::mem::offset_of;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W};
use libc::{c_ulong, seccomp_data, sock_filter};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};

/// The variable that names the libraries to load into a program.
pub const PRELOAD: &str = "LD_PRELOAD";
/// `__AUDIT_ARCH_64BIT`
const IS_64_BIT: u32 = 1 << 31;
/// The numbers of the calls in 32-bit programs, which a 64-bit kernel runs too.
const SYNC_32: u32 = 36;
const SYNCFS_32: u32 = if cfg!(target_arch = "aarch64") {
    373
} else {
    344
};

/// `with-disk`
#[derive(Debug, clap::Args)]
pub(crate) struct WithDiskArgs {
    /// The disk's socket
    #[arg(long)]
    socket: PathBuf,
    /// The command's LD_PRELOAD, whose libraries may not fit the agent
    #[arg(long)]
    preload: Option<OsString>,
    /// What to run
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

impl WithDiskArgs {
    /// Replaces this process by the command.
    pub fn run(&self) -> io::Result<Infallible> {
        intercept(&self.socket)?;
        let program = &self.command[0];
        let mut command = Command::new(program);
        match &self.preload {
            Some(libraries) => command.env(PRELOAD, libraries),
            None => command.env_remove(PRELOAD),
        };
        let error = command.args(&self.command[1..]).exec();
        let why = format!("`{}` cannot be run: {error}", program.display());
        Err(io::Error::other(why))
    }
}

/// From now on, the calls of this thread and its descendants go to the disk with this socket.
pub fn intercept(socket: &Path) -> io::Result<()> {
    let listener = install().map_err(|error| {
        io::Error::other(format!(
            "`sync` and `syncfs` cannot be passed to the fault-injecting disk, so it could lose \
             what they have made durable: seccomp: {error}; disk faults need Linux 5.0, and a \
             container or sandbox that allows seccomp's user notification and does not use it itself"
        ))
    })?;
    let connection = by_short_path(socket, UnixStream::connect)?;
    let files = [listener.as_raw_fd()];
    let control = [ControlMessage::ScmRights(&files)];
    let data = [IoSlice::new(&[0])];
    sendmsg::<()>(
        connection.as_raw_fd(),
        &data,
        &control,
        MsgFlags::empty(),
        None,
    )?;
    Ok(())
}

/// The address of a socket has room for only 107 bytes.
pub(super) fn by_short_path<T>(
    socket: &Path,
    open: impl FnOnce(PathBuf) -> io::Result<T>,
) -> io::Result<T> {
    let (Some(parent), Some(name)) = (socket.parent(), socket.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let opened = File::open(parent).and_then(|directory| {
        open(Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name))
    });
    opened.map_err(|error| io::Error::other(format!("{}: {error}", socket.display())))
}

/// Which of the two calls the filter has stopped.
pub(super) fn is_syncfs(call: &seccomp_data) -> bool {
    [libc::SYS_syncfs as u32, SYNCFS_32].contains(&call.nr.cast_unsigned())
}

/// Returns the filter's listener.
fn install() -> Result<OwnedFd, Errno> {
    // Without the second flag, older kernels slow the process down to protect it from Spectre.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    let attempt = || match load(flags | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
        // Before Linux 5.19, a signal can end a call that has been received.
        Err(Errno::EINVAL) => load(flags),
        loaded => loaded,
    };
    match attempt() {
        // Without CAP_SYS_ADMIN, a process must first give up set-user-id programs.
        Err(Errno::EACCES) => prctl::set_no_new_privs().and_then(|()| attempt()),
        loaded => loaded,
    }
}

fn load(flags: c_ulong) -> Result<OwnedFd, Errno> {
    // A jump skips `jt` instructions if its test holds, and otherwise `jf`.
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let read = |offset: usize| instruction(BPF_LD | BPF_W | BPF_ABS, offset as u32, 0, 0);
    let jump = |test, value, jt, jf| instruction(BPF_JMP | test, value, jt, jf);
    let decide = |action| instruction(BPF_RET, action, 0, 0);
    let mut instructions = [
        read(offset_of!(seccomp_data, arch)),
        jump(BPF_JSET, IS_64_BIT, 0, 3),
        read(offset_of!(seccomp_data, nr)),
        jump(BPF_JEQ, libc::SYS_sync as u32, 5, 0),
        jump(BPF_JEQ, libc::SYS_syncfs as u32, 4, 3),
        read(offset_of!(seccomp_data, nr)),
        jump(BPF_JEQ, SYNC_32, 2, 0),
        jump(BPF_JEQ, SYNCFS_32, 1, 0),
        decide(libc::SECCOMP_RET_ALLOW),
        decide(libc::SECCOMP_RET_USER_NOTIF),
    ];
    let program = libc::sock_fprog {
        len: instructions.len() as u16,
        filter: instructions.as_mut_ptr(),
    };
    let operation = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: the kernel copies the program, and returns a descriptor that nothing else owns.
    unsafe {
        let listener = libc::syscall(libc::SYS_seccomp, operation, flags, &raw const program);
        Ok(OwnedFd::from_raw_fd(Errno::result(listener)? as RawFd))
    }
}
