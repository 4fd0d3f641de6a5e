//! A user's program: its command line, its processes under a [`supervisor`], and its bounded log.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, ChildStdout, Command};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::secrets::{Masking, commands};
use crate::{secrets, signals, supervisor};
use checker_base::text::{clip, visible};
use nix::sys::signal::Signal;

use crate::process::{Process, Spawner};
use crate::threads::lock;

/// A log keeps this much of the beginning of the output, and as much of its end.
const KEPT_BYTES: usize = 2 << 20;
/// After SIGKILL the supervisor has exited, and the output has ended, within this time.
const GONE_WITHIN: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(10);

/// Splits a command line as a shell does, without expanding anything.
pub fn words(line: &str) -> Result<Vec<String>, String> {
    shlex::split(line).ok_or_else(|| "a quote is not closed".to_owned())
}

/// One shell word that stands for `word`. Unlike `shlex`, it leaves `--flag=a,b` readable.
pub fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=.,:/@+%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// A command line as it is stored and shown: with placeholders for its secrets.
pub fn without_secrets(line: &str) -> String {
    let Ok(words) = words(line) else {
        return secrets::masked(line);
    };
    let concealed = commands::conceal(&words);
    if concealed == words {
        return line.to_owned();
    }
    // No shell reads this line, so a placeholder's brackets need no quotes.
    let spelled = concealed.iter().map(|word| {
        let bare = word.replace(['[', ']'], "");
        if quoted(&bare) == bare {
            word.clone()
        } else {
            quoted(word)
        }
    });
    Vec::from_iter(spelled).join(" ")
}

/// The words that are run: those of a line, with the secrets that were not stored.
fn words_to_run(line: &str) -> Result<Vec<String>, String> {
    let words = commands::reveal(&words(line)?)?;
    secrets::remember_words(&words);
    Ok(words)
}

/// Checks that a command line begins with an executable file, and that it lacks no secret.
pub fn check_exists(line: &str) -> Result<(), String> {
    let name = words_to_run(line)?.into_iter().next().unwrap_or_default();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let places = match name.contains('/') {
        true => vec![PathBuf::from(&name)],
        false => Vec::from_iter(std::env::split_paths(&path).map(|dir| dir.join(&name))),
    };
    let files = places.iter().filter_map(|it| it.metadata().ok());
    let modes = files.filter(|it| it.is_file());
    match modes.map(|it| it.permissions().mode() & 0o111 != 0).max() {
        Some(true) => Ok(()),
        Some(false) => Err(format!(
            "`{name}` is not executable; use chmod +x, or name its interpreter first"
        )),
        None if name.contains([' ', '=']) => Err(format!(
            "there is no program `{name}`; the command runs without a shell, so use sh -c '...'"
        )),
        None if name.contains('/') => Err(format!("there is no file `{name}`")),
        None => Err(format!(
            "there is no program `{name}` on the PATH; for a file in this folder, write ./{name}"
        )),
    }
}

/// A program that can be started many times. All its output goes to one log.
pub struct Program {
    words: Vec<String>,
    log: Log,
    spawner: Spawner,
}

/// One start of a [`Program`]. Dropping it kills all its processes.
pub struct Instance {
    /// The supervisor, which stands for all of them in [`signals`].
    pub process: Process,
    lifeline: ChildStdin,
    copiers: Vec<JoinHandle<()>>,
}

impl Program {
    /// Creates the log, and starts nothing yet.
    pub fn new(line: &str, log: &Path) -> io::Result<Self> {
        Ok(Self {
            words: words_to_run(line).map_err(io::Error::other)?,
            log: Log::create(log)?,
            spawner: Spawner::start(),
        })
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Starts it with these further environment variables. Blocks, so it is not for tasks.
    pub fn start(&self, variables: &[(String, String)]) -> io::Result<Instance> {
        let (mut instance, output) = self.start_piped(&[], variables)?;
        instance.copiers.push(self.log.copy(output));
        Ok(instance)
    }

    /// Like [`Program::start`], with standard input and output left to the caller. The program is
    /// killed once both the instance and the input are dropped.
    pub fn start_with_input(
        &self,
        variables: &[(String, String)],
    ) -> io::Result<(Instance, ChildStdin, ChildStdout)> {
        let shares_input = (supervisor::SHARES_INPUT.to_owned(), "1".to_owned());
        let variables = [variables, &[shares_input]].concat();
        let (instance, output) = self.start_piped(&[], &variables)?;
        let input = instance.lifeline.as_fd().try_clone_to_owned()?;
        Ok((instance, input.into(), output))
    }

    /// Like [`Program::start`], with further arguments, and standard output left to the caller.
    pub fn start_piped(
        &self,
        arguments: &[String],
        variables: &[(String, String)],
    ) -> io::Result<(Instance, ChildStdout)> {
        let mut command = Command::new("/proc/self/exe");
        command
            .arg(supervisor::ROLE)
            .args(&self.words)
            .args(arguments);
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"HARNESS_INTERNAL_") {
                command.env_remove(name);
            }
        }
        for (name, value) in variables {
            secrets::remember_variable(name, value);
        }
        let (errors, sink) = io::pipe()?;
        command.envs(variables.iter().cloned()).stderr(sink);
        let (process, lifeline, output) = self.spawner.spawn_piped(command)?;
        let instance = Instance {
            process: process.supervising(),
            lifeline,
            copiers: vec![self.log.copy(errors)],
        };
        Ok((instance, output))
    }
}

impl Instance {
    /// Sends SIGTERM, and SIGKILL after `grace`. Blocks until it is gone, and its log is complete.
    /// Returns whether it went without SIGKILL.
    pub fn stop(self, grace: Duration) -> bool {
        let (began, mut is_graceful) = (Instant::now(), true);
        for signal in [Signal::SIGTERM, Signal::SIGCONT] {
            if !grace.is_zero() {
                let _ = signals::send(&self.process, signal);
            }
        }
        let is_copied = || self.copiers.iter().all(JoinHandle::is_finished);
        while !(self.process.ended().is_some() && is_copied())
            && began.elapsed() < grace + GONE_WITHIN
        {
            if began.elapsed() >= grace && self.process.ended().is_none() {
                is_graceful = false;
                let _ = signals::send(&self.process, Signal::SIGKILL);
            }
            thread::sleep(POLL);
        }
        is_graceful
    }
}

/// A file with the beginning and the end of a program's output. Errors are ignored, since a log is
/// no evidence.
#[derive(Clone)]
pub struct Log(Arc<Mutex<LogState>>);

struct LogState {
    path: PathBuf,
    file: File,
    /// The bytes of output so far.
    total: usize,
    tail: VecDeque<u8>,
}

/// The way into a log for what has been masked.
struct Appender(Log);

impl Write for Appender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush();
        Ok(())
    }
}

impl Log {
    /// Creates the file, or empties it.
    pub fn create(path: &Path) -> io::Result<Self> {
        Ok(Self(Arc::new(Mutex::new(LogState {
            path: path.to_owned(),
            file: File::create(path)?,
            total: 0,
            tail: VecDeque::new(),
        }))))
    }

    fn state(&self) -> MutexGuard<'_, LogState> {
        lock(&self.0)
    }

    /// Adds a whole piece of output.
    pub fn write(&self, bytes: &[u8]) {
        let mut bytes = bytes.to_vec();
        secrets::hide(&mut bytes);
        self.append(&bytes);
    }

    /// A writer for one stream of output.
    pub fn stream(&self) -> Masking<impl Write + Send + use<>> {
        Masking::new(Appender(self.clone()))
    }

    fn append(&self, bytes: &[u8]) {
        let mut state = self.state();
        let room = KEPT_BYTES.saturating_sub(state.total);
        let (head, tail) = bytes.split_at(room.min(bytes.len()));
        let _ = state.file.write_all(head);
        state.total += bytes.len();
        state.tail.extend(tail);
        let excess = state.tail.len().saturating_sub(KEPT_BYTES);
        state.tail.drain(..excess);
    }

    /// Writes the end of the output so far behind its beginning.
    pub fn flush(&self) {
        let state = &mut *self.state();
        let mut end = match state.total.saturating_sub(2 * KEPT_BYTES) {
            0 => Vec::new(),
            omitted => {
                format!("\n[harness: {omitted} bytes of output are left out]\n").into_bytes()
            }
        };
        end.extend(&state.tail);
        let _ = state.file.write_all_at(&end, KEPT_BYTES as u64);
    }

    fn copy(&self, mut from: impl Read + Send + 'static) -> JoinHandle<()> {
        let mut stream = self.stream();
        thread::spawn(move || _ = io::copy(&mut from, &mut stream))
    }

    /// Its last lines that are not blank, the last one first.
    pub fn last_lines(&self, lines: usize) -> Vec<String> {
        self.flush();
        let text = fs::read(&self.state().path).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let last = text.lines().rev().filter(|it| !it.trim().is_empty());
        last.take(lines).map(str::to_owned).collect()
    }

    pub fn last_line(&self) -> Option<String> {
        self.last_lines(1).pop()
    }

    /// Names the file, and quotes its last lines for a terminal.
    pub fn quote(&self, lines: usize) -> String {
        let path = self.state().path.clone();
        let last = self.last_lines(lines).into_iter();
        let last = last.map(|it| format!("\n  {}", visible(&clip(&it, 200))));
        match Vec::from_iter(last) {
            last if last.is_empty() => format!("{} is empty", path.display()),
            last => format!(
                "{} ends with:{}",
                path.display(),
                String::from_iter(last.into_iter().rev())
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_keeps_everything_or_both_ends() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log = Log::create(&path).unwrap();
        let bytes = Vec::from_iter((0..=250).cycle().take(2 * KEPT_BYTES - 5));
        bytes.chunks(100_000).for_each(|chunk| log.write(chunk));
        log.flush();
        assert!(fs::read(&path).unwrap() == bytes);
        log.write(b"\nthe end\n");
        assert!(log.quote(1).ends_with("log ends with:\n  the end"));
        let kept = fs::read(&path).unwrap();
        assert!(kept[..KEPT_BYTES] == bytes[..KEPT_BYTES]);
        assert!(kept[KEPT_BYTES..].starts_with(b"\n[harness: 4 bytes of output are left out]\n"));
    }

    #[test]
    fn a_word_that_a_shell_would_read_otherwise_is_quoted() {
        assert_eq!(quoted("a.b=1"), "a.b=1");
        assert_eq!(quoted("a=$(reboot)"), "'a=$(reboot)'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }

    #[test]
    fn a_command_that_cannot_run_is_refused_with_the_fix() {
        assert_eq!(check_exists("sh -c 'exit 1'"), Ok(()));
        for (line, fix) in [
            ("no-such-program", "./no-such-program"),
            ("'python3 app.py'", "sh -c"),
            ("/etc/passwd", "chmod +x"),
            ("/etc", "no file"),
            ("sh 'open", "quote"),
        ] {
            assert!(check_exists(line).unwrap_err().contains(fix), "{line}");
        }
    }
}
