//! Reads a file that a user has named. By mistake it may be huge, a device, or a pipe that nobody
//! writes to.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

/// The size limit of properties, certificates and keys.
pub const SETTINGS_MIB_MAX: u64 = 4;
const PIPE_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads a whole file of at most `limit_mib` MiB.
///
/// # Errors
/// If it is unreadable or larger, or if it is a pipe or a device that does not end soon.
pub fn read(path: &Path, limit_mib: u64) -> io::Result<Vec<u8>> {
    let kind = std::fs::metadata(path)?.file_type();
    if kind.is_file() || kind.is_dir() {
        return read_up_to(path, limit_mib);
    }
    // Even opening a pipe can block for ever. The thread then ends with the program.
    let (sender, receiver) = mpsc::channel();
    let path = path.to_owned();
    std::thread::Builder::new().spawn(move || sender.send(read_up_to(&path, limit_mib)))?;
    let bytes = receiver.recv_timeout(PIPE_TIMEOUT).map_err(|_| {
        let why = format!(
            "it is a pipe or a device that did not end within {} s; name a regular file",
            PIPE_TIMEOUT.as_secs()
        );
        io::Error::new(ErrorKind::TimedOut, why)
    })??;
    if kind.is_fifo() && bytes.is_empty() {
        let why = "it is a pipe that is empty or has been read already; name a regular file";
        return Err(io::Error::new(ErrorKind::UnexpectedEof, why));
    }
    Ok(bytes)
}

fn read_up_to(path: &Path, limit_mib: u64) -> io::Result<Vec<u8>> {
    let limit = limit_mib << 20;
    let mut bytes = Vec::new();
    File::open(path)?.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        let why = format!(
            "it is larger than the limit of {limit_mib} MiB; check that it is the right file, or \
             shorten it"
        );
        return Err(io::Error::new(ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}
