//! Serves `sync` and `syncfs`, which FUSE does not pass on.
//!
//! A seccomp [`filter`] stops these calls in a node's processes, and hands them to the node's own
//! disk, whose socket has received the filter's listener. So a call reaches no other disk, and no
//! other process's call reaches this one.

pub mod filter;

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, IoSliceMut};
use std::os::fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::thread;

use fuser::Notifier;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg};

use super::lock::locked;
use super::point::{Access, Operation};
use super::volume::Volume;
use super::{DiskSpec, drop_cached_pages};

/// A broker in a container runs as any user.
const ANYBODY: u32 = 0o777;

/// The disk, as these calls see it.
struct Server {
    volume: Arc<Volume>,
    notifier: Notifier,
    /// The device number of the mount.
    device: u64,
}

/// Opens the socket of a mounted disk, and serves it in the background.
pub(super) fn serve(spec: &DiskSpec, volume: Arc<Volume>, notifier: Notifier) -> io::Result<()> {
    let socket = filter::by_short_path(&spec.sync_socket(), UnixListener::bind)?;
    fs::set_permissions(spec.sync_socket(), Permissions::from_mode(ANYBODY))?;
    let server = Arc::new(Server {
        volume,
        notifier,
        device: fs::metadata(&spec.at)?.dev(),
    });
    thread::spawn(move || {
        for connection in socket.incoming().flatten() {
            let server = server.clone();
            thread::spawn(move || receive_listener(&connection).map(|fd| server.attend(fd)));
        }
    });
    Ok(())
}

fn receive_listener(connection: &UnixStream) -> Option<OwnedFd> {
    let mut byte = [0];
    let mut buffers = [IoSliceMut::new(&mut byte)];
    let mut space = nix::cmsg_space!(RawFd);
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(
        connection.as_raw_fd(),
        &mut buffers,
        Some(&mut space),
        flags,
    );
    let ControlMessageOwned::ScmRights(files) = message.ok()?.cmsgs().ok()?.next()? else {
        return None;
    };
    // SAFETY: the kernel has just created this descriptor, so nothing else owns it.
    Some(unsafe { OwnedFd::from_raw_fd(*files.first()?) })
}

impl Server {
    /// Answers the calls of one filter, until no process has it.
    fn attend(self: Arc<Self>, listener: OwnedFd) {
        let listener = Arc::new(listener);
        loop {
            match next_call(&listener) {
                Ok(call) => {
                    let server = self.clone();
                    let listener = listener.clone();
                    // A slow call must not hold up those of other threads.
                    thread::spawn(move || respond(&listener, &call, server.execute(&call)));
                }
                // A signal has ended a call before it was received. A real `sync` would have gone
                // on, and its caller looks for no error.
                Err(Errno::ENOENT) if !is_unused(&listener) => _ = self.sync(0),
                Err(Errno::EINTR) => {}
                Err(_) => return,
            }
        }
    }

    fn execute(&self, call: &libc::seccomp_notif) -> Result<(), Errno> {
        if !filter::is_syncfs(&call.data) {
            // `sync` cannot report an error.
            let _ = self.sync(call.pid);
        } else if self.holds(call.pid, call.data.args[0] as RawFd)? {
            self.sync(call.pid)?;
        }
        Ok(())
    }

    /// Whether a thread's open file is on this disk. If the thread cannot be inspected, as that of
    /// another user cannot, the broker gets the benefit of the doubt.
    fn holds(&self, thread: u32, file: RawFd) -> Result<bool, Errno> {
        let files = format!("/proc/{thread}/fd");
        match fs::metadata(format!("{files}/{file}")) {
            Ok(found) => Ok(found.dev() == self.device),
            Err(error) if error.kind() == ErrorKind::NotFound && fs::read_dir(files).is_ok() => {
                Err(Errno::EBADF)
            }
            Err(_) => Ok(true),
        }
    }

    /// For faults, it is an fsync of the root directory.
    fn sync(&self, thread: u32) -> Result<(), Errno> {
        let access = Access {
            operation: Operation::Fsync,
            path: "/".into(),
            renamed_to: None,
            thread,
        };
        let wait = locked(&self.volume.breakpoints).reach(&access);
        let allowed = wait.map_or(Ok(()), |wait| self.volume.pass(&wait, &access));
        let synced = allowed.and_then(|()| {
            drop_cached_pages(&self.notifier, &self.volume);
            self.volume.sync_all()
        });
        synced.map_err(|error| Errno::from_raw(error.code()))
    }
}

/// Blocks. Before Linux 6.11 it does so for ever once the filter has no process left.
fn next_call(listener: &OwnedFd) -> Result<libc::seccomp_notif, Errno> {
    // SAFETY: the structure has only numbers. The kernel wants them to be zero, and fills them in.
    unsafe {
        let mut call: libc::seccomp_notif = std::mem::zeroed();
        let request = libc::SECCOMP_IOCTL_NOTIF_RECV;
        Errno::result(libc::ioctl(listener.as_raw_fd(), request, &raw mut call))?;
        Ok(call)
    }
}

fn respond(listener: &OwnedFd, call: &libc::seccomp_notif, result: Result<(), Errno>) {
    let mut response = libc::seccomp_notif_resp {
        id: call.id,
        val: 0,
        error: result.err().map_or(0, |error| -(error as i32)),
        flags: 0,
    };
    let request = libc::SECCOMP_IOCTL_NOTIF_SEND;
    // SAFETY: the kernel only reads the response. It refuses one for a thread that was killed.
    unsafe { libc::ioctl(listener.as_raw_fd(), request, &raw mut response) };
}

fn is_unused(listener: &OwnedFd) -> bool {
    // A hang-up is reported even if no event is asked for.
    let mut files = [PollFd::new(listener.as_fd(), PollFlags::empty())];
    let _ = poll(&mut files, PollTimeout::ZERO);
    let events = files[0].revents();
    events.is_some_and(|events| events.contains(PollFlags::POLLHUP))
}
