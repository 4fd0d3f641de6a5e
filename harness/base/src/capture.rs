//! Brings what a broker or a driver's command prints into a log, without its secrets.
//!
//! The child writes to a pipe, and a thread copies from there. A file would not do: a script's
//! `>/dev/stderr` empties and overwrites it, which can cut a secret into pieces that no mask knows.

use std::fs::File;
use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::thread;
use std::time::Duration;

use crate::secrets::Masking;
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use crate::threads::lock;

const POLL: Duration = Duration::from_millis(10);
/// What a child can print while the harness does not run. It is the most that Linux grants anyone.
const PIPE_BYTES: i32 = 1 << 20;

/// The pipes that a child may still write to. `None` until the thread has been started.
static CAPTURES: Mutex<Option<Vec<Capture>>> = Mutex::new(None);

struct Capture {
    pipe: PipeReader,
    log: Masking<File>,
    /// Empties the pipe once the harness has exited.
    successor: Option<Child>,
}

/// Opens a log for appending one stream of another program's output.
pub fn append_to(log: &Path) -> io::Result<Masking<File>> {
    let file = File::options().create(true).append(true).open(log)?;
    Ok(Masking::new(file))
}

/// Returns a child's standard output and error. What it gets is appended to `log`.
pub fn output_for(log: &Path) -> io::Result<PipeWriter> {
    let (pipe, output) = io::pipe()?;
    capture(pipe, log, None)?;
    Ok(output)
}

/// The same for a command whose background processes outlive the harness. Without a reader, their
/// next line would end them.
pub fn lasting_output_for(log: &Path) -> io::Result<PipeWriter> {
    let (pipe, output) = io::pipe()?;
    let mut successor = Command::new("sh");
    // It opens the pipe anew, because the harness's own descriptor does not block.
    successor.args([
        "-c",
        "exec 3</proc/self/fd/1; read -r _; exec cat <&3 >/dev/null",
    ]);
    successor.stdin(Stdio::piped()).stderr(Stdio::null());
    successor.stdout(pipe.try_clone()?);
    successor.process_group(0).current_dir("/");
    capture(pipe, log, Some(successor.spawn()?))?;
    Ok(output)
}

fn capture(pipe: PipeReader, log: &Path, successor: Option<Child>) -> io::Result<()> {
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    // With a smaller pipe, a child only waits sooner.
    let _ = fcntl(&pipe, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES));
    let log = append_to(log)?;
    let mut captures = lock(&CAPTURES);
    if captures.is_none() {
        let copier = thread::Builder::new().name("logs".to_owned());
        copier.spawn(|| {
            loop {
                thread::sleep(POLL);
                catch_up();
            }
        })?;
    }
    captures.get_or_insert_default().push(Capture {
        pipe,
        log,
        successor,
    });
    Ok(())
}

/// Copies all that children have printed so far.
pub fn catch_up() {
    if let Some(captures) = lock(&CAPTURES).as_mut() {
        captures.retain_mut(Capture::copy);
    }
}

impl Capture {
    /// Returns whether a process still has the pipe open.
    fn copy(&mut self) -> bool {
        let mut bytes = Vec::new();
        let mut pipeful = (&self.pipe).take(PIPE_BYTES as u64 + 1);
        let has_ended = pipeful.read_to_end(&mut bytes).is_ok() && pipeful.limit() > 0;
        if !bytes.is_empty() {
            // A full disk leaves a gap in the log, but does not end the run.
            let _ = self.log.write_all(&bytes);
        }
        !has_ended
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        if let Some(successor) = &mut self.successor {
            // Either fails only if it is already gone.
            let _ = successor.kill().and_then(|()| successor.wait());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::secrets;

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
    fn a_script_that_opens_its_output_anew_loses_no_line_and_cuts_no_secret() {
        secrets::remember("Potoroo27");
        let dir = tempfile::tempdir().unwrap();
        let log = dir.path().join("1.log");
        let script = "for _ in $(seq 2000); do echo Potoroo27; echo up >/dev/stdout; done";
        let mut child = Command::new("sh");
        child.args(["-c", script]);
        child.stdout(lasting_output_for(&log).unwrap());
        assert!(child.status().unwrap().success());
        catch_up();
        let expected = "*********\nup\n".repeat(2_000);
        assert!(fs::read_to_string(&log).unwrap() == expected);
    }
}
