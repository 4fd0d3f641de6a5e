//! The pipes to a process that speaks the client protocol. Whatever an adapter does, a call
//! returns, and its [`LibraryClient`] learns what went wrong.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::process::{ChildStdin, ChildStdout};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::sync::{Arc, Mutex};
use std::thread::Builder;
use std::time::{Duration, Instant};

use checker_base::text::{clip, visible};
use harness_base::limits::{Limit, Wait};
use harness_base::process::Process;
use harness_base::program::{Instance, Program};
use harness_base::threads::lock;

use super::librdkafka::Watchdog;
use super::protocol::{Announcement, Command, Response, VERSION, parse_object};
use super::work::Work;
use crate::clients::library_client::{LibraryClient, StartNotice, last_output};
use crate::clients::{ClientSettings, Features};

/// How often a waiting call checks whether to give up.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Closing may wait for a broker that is down. The process is then replaced, which is no failure.
const CLOSES_WITHIN: Duration = Duration::from_secs(5);
/// A process whose output has ended exits within this time.
const EXITS_WITHIN: Duration = Duration::from_secs(2);
const ANNOUNCEMENT_BYTES_MAX: u64 = 64 << 10;
const RESPONSE_BYTES_MAX: u64 = 256 << 20;
const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Why there is no next line.
enum NoLine {
    OutputEnded,
    GaveUp,
}

pub(super) struct Connection {
    pub work: Arc<Work>,
    commands: Sender<Vec<u8>>,
    lines: Mutex<Receiver<Vec<u8>>>,
    is_gone: AtomicBool,
    /// `None` for the harness's own subprocess.
    instance: Mutex<Option<Instance>>,
    /// `None` for an adapter.
    watchdog: Option<Watchdog>,
}

/// Starts an adapter only to learn its features. The error says what the adapter did instead.
pub fn announced_features(command: &str, start: Limit) -> Result<Features, String> {
    let unstarted = |error| format!("cannot be started: {error}");
    let log = tempfile::NamedTempFile::new().map_err(unstarted)?;
    let program = Program::new(command, log.path()).map_err(unstarted)?;
    let connection = Connection::to_adapter(&program).map_err(unstarted)?;
    let wait = start.wait(&harness_base::interrupt::is_interrupted);
    let announced = connection.await_announcement(&wait);
    connection.end();
    match announced {
        Ok(announced) => Ok(announced.features),
        Err(why) => Err(why + &last_output(program.log())),
    }
}

/// An announcement that has been checked.
pub(super) struct Announced {
    pub library: String,
    pub features: Features,
}

impl Announced {
    fn parse(line: &[u8]) -> Result<Self, String> {
        let announcement: Announcement = parse_object(line)?;
        if announcement.protocol != VERSION {
            return Err(format!("this harness speaks protocol {VERSION}"));
        }
        Ok(Self {
            library: visible(&clip(&announcement.library, 60)),
            features: announcement.features.join(",").parse()?,
        })
    }
}

impl Connection {
    fn new(process: Process, mut input: ChildStdin, output: ChildStdout) -> io::Result<Self> {
        let work = Arc::new(Work::of(process));
        // A process that does not read would block a write for ever.
        let (commands, to_write) = mpsc::channel::<Vec<u8>>();
        let write = move || to_write.iter().try_for_each(|line| input.write_all(&line));
        Builder::new()
            .name("client-commands".to_owned())
            .spawn(write)?;
        let (sender, lines) = mpsc::sync_channel(1);
        let listened = work.clone();
        let read = move || listen(output, &sender, &listened);
        Builder::new()
            .name("client-responses".to_owned())
            .spawn(read)?;
        Ok(Self {
            work,
            commands,
            lines: Mutex::new(lines),
            is_gone: AtomicBool::new(false),
            instance: Mutex::new(None),
            watchdog: None,
        })
    }

    pub(crate) fn to_adapter(program: &Program) -> io::Result<Self> {
        let (instance, input, output) = program.start_with_input(&[])?;
        let connection = Self::new(instance.process.clone(), input, output)?;
        *lock(&connection.instance) = Some(instance);
        Ok(connection)
    }

    pub(crate) fn to_librdkafka(settings: &ClientSettings) -> io::Result<Self> {
        let (watchdog, input, output) = Watchdog::spawn(settings)?;
        let mut connection = Self::new(watchdog.process().clone(), input, output)?;
        connection.watchdog = Some(watchdog);
        Ok(connection)
    }

    pub fn is_gone(&self) -> bool {
        self.is_gone.load(Ordering::Acquire)
    }

    /// Reads the first line. The error says what the process did instead.
    pub(crate) fn await_announcement(&self, wait: &Wait<'_>) -> Result<Announced, String> {
        let mut notice = StartNotice::default();
        let line = self.next_line(|| {
            notice.print_if_due(
                wait,
                "a client's announcement (each line must be ended and flushed)",
            );
            wait.is_over()
        });
        let why = match line {
            Ok(line) => match Announced::parse(&line) {
                Ok(announced) => return Ok(announced),
                Err(why) => format!("printed `{}` as its announcement: {why}", quoted(&line)),
            },
            Err(NoLine::OutputEnded) => format!("{} before its announcement", self.await_exit()),
            Err(NoLine::GaveUp) => format!(
                "printed no announcement within {} (each line must be ended and flushed)",
                wait.limit()
            ),
        };
        self.end();
        Err(why)
    }

    /// Sends a command and waits for its response. Without one, the process is gone.
    pub fn call(
        &self,
        command: &Command,
        library: Option<&LibraryClient>,
        give_up: &dyn Fn() -> bool,
    ) -> Option<Response> {
        if self.is_gone() {
            return None;
        }
        let mut line = serde_json::to_vec(command).expect("a command is plain data");
        line.push(b'\n');
        if command.is_operation() {
            self.work.begin();
        }
        // If the process has exited, its output ends as well.
        let _ = self.commands.send(line);
        let began = Instant::now();
        let name = command.name();
        let watchdog = self.watchdog.as_ref();
        let limits = library
            .map(|it| &it.limits)
            .or(watchdog.map(Watchdog::limits));
        let close_time = limits.map_or(CLOSES_WITHIN, |it| it.probe_timeout(CLOSES_WITHIN));
        let mut silence_check = library.map(|library| library.silence_check(name));
        let mut must_kill = watchdog.map(|watchdog| watchdog.check(command, give_up));
        let line = self.next_line(|| {
            let is_slow_to_close = command.closes() && began.elapsed() >= close_time;
            if let Some(check) = &mut silence_check {
                check();
            }
            let is_given_up = must_kill.as_mut().map_or_else(give_up, |check| check());
            is_given_up || is_slow_to_close || library.is_some_and(LibraryClient::must_end)
        });
        match (line, library) {
            (Ok(line), _) => match Response::parse(&line, command) {
                Ok(response) => return Some(response),
                Err(why) => {
                    let why = visible(&clip(&why, 200));
                    let what = format!("responded to `{name}` with `{}`: {why}", quoted(&line));
                    if let Some(library) = library {
                        library.report_mistake(&what);
                    } else if let Some(watchdog) = watchdog {
                        watchdog.report(&what);
                    }
                }
            },
            (Err(NoLine::OutputEnded), _) if !self.work.was_killed() => {
                let how = format!("{} during `{name}`", self.await_exit());
                if let Some(library) = library {
                    library.report_exit(&how);
                } else if let Some(watchdog) = watchdog {
                    watchdog.report_exit(command, &how);
                }
            }
            (Err(NoLine::GaveUp), Some(library)) if command.closes() && !library.must_end() => {
                library.note(&format!(
                    "was killed, since `{name}` took over {close_time:.0?}"
                ));
            }
            (Err(_), _) => {}
        }
        self.end();
        None
    }

    fn next_line(&self, mut give_up: impl FnMut() -> bool) -> Result<Vec<u8>, NoLine> {
        loop {
            match lock(&self.lines).recv_timeout(POLL_INTERVAL) {
                Ok(line) => return Ok(line),
                Err(RecvTimeoutError::Disconnected) => return Err(NoLine::OutputEnded),
                Err(RecvTimeoutError::Timeout) if give_up() => return Err(NoLine::GaveUp),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }

    /// Says how the process has ended, once its log is complete.
    fn await_exit(&self) -> String {
        let began = Instant::now();
        while self.work.process.ended().is_none() && began.elapsed() < EXITS_WITHIN {
            std::thread::sleep(POLL_INTERVAL);
        }
        let code = self.work.process.ended().flatten();
        self.end();
        match code {
            Some(code) => format!("exited with code {code}"),
            None => "closed its output".to_owned(),
        }
    }

    /// Kills the process.
    pub fn end(&self) {
        self.is_gone.store(true, Ordering::Release);
        // This fails only if the process has exited.
        let _ = self.work.kill();
        if let Some(instance) = lock(&self.instance).take() {
            instance.stop(Duration::ZERO);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A paused process would not notice the end of its input.
        if self.watchdog.is_some() {
            self.end();
        }
    }
}

fn quoted(line: &[u8]) -> String {
    let beginning = &line[..line.len().min(1_000)];
    visible(&clip(&String::from_utf8_lossy(beginning), 160))
}

/// Forwards lines until the process exits. A response that its exit has cut off is discarded.
fn listen(output: ChildStdout, sender: &SyncSender<Vec<u8>>, work: &Work) {
    let mut output = BufReader::new(output);
    let mut limit = ANNOUNCEMENT_BYTES_MAX;
    let mut line = Vec::new();
    while let Ok(length @ 1..) = output.by_ref().take(limit).read_until(b'\n', &mut line) {
        let is_cut_off = !line.ends_with(b"\n") && (length as u64) < limit;
        if is_cut_off && limit == RESPONSE_BYTES_MAX {
            return;
        }
        let text = line
            .strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(&line)
            .trim_ascii();
        if !text.is_empty() {
            work.end();
            if sender.send(text.to_vec()).is_err() {
                return;
            }
            limit = RESPONSE_BYTES_MAX;
        }
        line.clear();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use harness_base::limits::Limits;

    use super::super::config::for_librdkafka;
    use super::*;

    /// Polls a process that runs `script` after it has read the command, and returns its limits.
    /// At each check of the watchdog, `step` passes.
    fn poll(script: &str, step: Duration, prepare: impl Fn(&Connection)) -> Limits {
        let folder = tempfile::tempdir().unwrap();
        let (text, program) = (folder.path().join("text"), folder.path().join("client"));
        std::fs::write(&text, format!("#!/bin/sh\nread command\n{script}\n")).unwrap();
        // A program cannot start while the fork of another test has it open for writing.
        let mut install = std::process::Command::new("install");
        assert!(install.args([&text, &program]).status().unwrap().success());
        let mut settings = for_librdkafka(&Default::default());
        settings.options.program = program;
        let connection = Connection::to_librdkafka(&settings).unwrap();
        prepare(&connection);

        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let _entered = runtime.enter();
        let pass_time = || {
            tokio::time::advance(step).now_or_never();
            false
        };
        let response = connection.call(&Command::Poll { timeout_ms: 1 }, None, &pass_time);
        assert!(response.is_none() && connection.is_gone());
        settings.options.limits
    }

    #[test]
    fn an_exit_of_librdkafka_is_our_failure_unless_a_fault_killed_it() {
        let exited = poll("exit 3", Duration::ZERO, |_| ())
            .own_failure()
            .unwrap();
        assert!(exited.contains("exited with code 3"), "{exited}");
        let killed = poll("exit 3", Duration::ZERO, |it| it.work.kill().unwrap());
        assert_eq!((killed.own_failure(), killed.crash()), (None, None));
    }

    #[test]
    fn a_crash_names_its_signal_and_its_command() {
        let crash = poll("kill -SEGV $$", Duration::ZERO, |_| ()).crash();
        assert_eq!(crash.unwrap(), "librdkafka crashed (SIGSEGV) during `poll`");
    }

    #[test]
    fn a_client_that_hangs_is_killed() {
        let limits = poll("read never", Duration::from_secs(20), |_| ());
        let failure = limits.own_failure().unwrap();
        assert!(failure.contains("did not respond to `poll`"), "{failure}");
    }
}
