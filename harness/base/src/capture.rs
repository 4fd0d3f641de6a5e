//! Brings what a broker or a driver's command prints into a log, without its secrets.
//!
//! The child writes to a file that has no name, and a thread copies from there. A pipe would block
//! a broker while the harness is starved, and would end one that a driver has started in the
//! background when the harness exits.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use harness_security::secrets::Masking;
use nix::fcntl::{FallocateFlags, fallocate};

use crate::threads::lock;

const POLL: Duration = Duration::from_millis(10);

/// The files that a child may still write to. `None` until the thread has been started.
static SPOOLS: Mutex<Option<Vec<Spool>>> = Mutex::new(None);

struct Spool {
    file: File,
    log: Masking<File>,
}

/// Opens a log for appending one stream of another program's output.
pub fn append_to(log: &Path) -> io::Result<Masking<File>> {
    let file = File::options().create(true).append(true).open(log)?;
    Ok(Masking::new(file))
}

/// Returns a file for a child's standard output and error. What it gets is appended to `log`.
pub fn output_for(log: &Path) -> io::Result<File> {
    let file = tempfile::tempfile_in(log.parent().unwrap_or(Path::new(".")))?;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let output = File::options().append(true).open(path)?;
    // The lock lasts until the last process has closed the output.
    output.lock()?;
    let log = append_to(log)?;
    let mut spools = lock(&SPOOLS);
    if spools.is_none() {
        let copier = thread::Builder::new().name("logs".to_owned());
        copier.spawn(|| {
            loop {
                thread::sleep(POLL);
                catch_up();
            }
        })?;
    }
    spools.get_or_insert_default().push(Spool { file, log });
    Ok(output)
}

/// Copies all that children have printed so far.
pub fn catch_up() {
    if let Some(spools) = lock(&SPOOLS).as_mut() {
        spools.retain_mut(|spool| {
            let is_open = spool.file.try_lock().is_err();
            // A full disk leaves a gap in the log, but does not end the run.
            let _ = spool.copy();
            is_open
        });
    }
}

impl Spool {
    fn copy(&mut self) -> io::Result<()> {
        let length = self.file.metadata()?.len();
        let mut position = self.file.stream_position()?;
        let mut first = [0];
        self.file.read_at(&mut first, 0)?;
        if length < position || first != [0] {
            // A script's `>/dev/stderr` has emptied the file, and with it the mark below.
            self.file.rewind()?;
            position = 0;
        }
        if length > position {
            let copied = io::copy(&mut (&self.file).take(length - position), &mut self.log);
            self.file.write_all_at(&[0], 0)?;
            copied?;
            let free = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            fallocate(&self.file, free, 0, length.cast_signed())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use harness_security::secrets;

    use super::*;

    #[test]
    fn a_log_never_has_a_part_of_a_secret_and_gets_the_last_words() {
        secrets::remember("Bilby3141");
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("1.log");
        let mut output = output_for(&log).unwrap();
        for (piece, expected) in [("a Bilby", "a "), ("3141 bye", "a ********* bye")] {
            output.write_all(piece.as_bytes()).unwrap();
            catch_up();
            assert_eq!(fs::read_to_string(&log).unwrap(), expected);
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        }
    }

    #[test]
    fn output_that_begins_anew_is_copied_from_its_beginning() {
        secrets::remember("Potoroo27");
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("1.log");
        let mut output = output_for(&log).unwrap();
        output.write_all(b"up\n").unwrap();
        catch_up();
        let copier = lock(&SPOOLS);
        output.set_len(0).unwrap();
        output.write_all(b"Potoroo27\n").unwrap();
        drop(copier);
        catch_up();
        assert_eq!(fs::read_to_string(&log).unwrap(), "up\n*********\n");
    }
}
