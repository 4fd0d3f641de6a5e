//! Spawns child processes, optionally in a network namespace, and tracks their exit.
//!
//! One thread that lives as long as the cluster spawns them all: the kernel ties the parent-death
//! signal to the forking thread, and a tokio worker may exit early. Each child has a thread that
//! reaps it, so that none stays a zombie.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Arc, mpsc};
use std::thread;

use nix::sched::{CloneFlags, setns};
use nix::sys::prctl;
use nix::sys::signal::Signal;
use tokio::sync::{oneshot, watch};

#[derive(Clone, Debug)]
pub struct Process {
    pid: u32,
    /// The exit code once it has exited: 128 + n for signal n, and an inner `None` if unknown.
    ended: watch::Receiver<Option<Option<i32>>>,
    /// It stands for its descendants ([`crate::supervisor`]).
    pub(crate) is_supervisor: bool,
}

impl Process {
    pub(crate) fn supervising(self) -> Self {
        let is_supervisor = true;
        Self {
            is_supervisor,
            ..self
        }
    }

    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// `None` while it runs; then its exit code, if known.
    pub fn ended(&self) -> Option<Option<i32>> {
        *self.ended.borrow()
    }

    pub async fn wait(&self) {
        let mut ended = self.ended.clone();
        // An error means that the reaper is gone, which happens only after it sent the code.
        let _ = ended.wait_for(Option::is_some).await;
    }

    fn watch(mut child: Child) -> Self {
        let (sender, ended) = watch::channel(None);
        let pid = child.id();
        thread::spawn(move || {
            let code = child.wait().ok().and_then(code);
            // Whoever learns of the exit may look for its reason in the log.
            crate::capture::catch_up();
            let _ = sender.send(Some(code));
        });
        Self {
            pid,
            ended,
            is_supervisor: false,
        }
    }
}

fn code(status: ExitStatus) -> Option<i32> {
    status.code().or(status.signal().map(|signal| 128 + signal))
}

struct Job {
    command: Command,
    namespace: Option<Arc<OwnedFd>>,
    result_sender: oneshot::Sender<io::Result<Child>>,
}

/// The thread that spawns processes. Dropping this ends the thread, which kills its children.
pub struct Spawner {
    jobs: mpsc::Sender<Job>,
}

impl Spawner {
    pub fn start() -> Self {
        let (jobs, queue) = mpsc::channel::<Job>();
        thread::spawn(move || {
            for job in queue {
                let _ = job.result_sender.send(spawn(job.command, job.namespace));
            }
        });
        Self { jobs }
    }

    fn submit(
        &self,
        command: Command,
        namespace: Option<Arc<OwnedFd>>,
    ) -> io::Result<oneshot::Receiver<io::Result<Child>>> {
        let (result_sender, result) = oneshot::channel();
        let job = Job {
            command,
            namespace,
            result_sender,
        };
        self.jobs.send(job).map_err(|_| gone())?;
        Ok(result)
    }

    async fn child(&self, command: Command, namespace: Option<Arc<OwnedFd>>) -> io::Result<Child> {
        self.submit(command, namespace)?.await.map_err(|_| gone())?
    }

    /// Spawns a process with piped standard input and output. Blocks, so it is not for tasks.
    pub fn spawn_piped(
        &self,
        mut command: Command,
    ) -> io::Result<(Process, ChildStdin, ChildStdout)> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let started = self.submit(command, None)?.blocking_recv();
        let mut child = started.map_err(|_| gone())??;
        let ends = (child.stdin.take(), child.stdout.take());
        let (Some(input), Some(output)) = ends else {
            return Err(io::Error::other("it has no standard input or output"));
        };
        Ok((Process::watch(child), input, output))
    }

    /// Spawns a process whose output goes where `command` directs it.
    pub async fn spawn(
        &self,
        mut command: Command,
        namespace: Option<Arc<OwnedFd>>,
    ) -> io::Result<Process> {
        command.stdin(Stdio::null());
        self.child(command, namespace).await.map(Process::watch)
    }

    /// Spawns a process and waits for its first line of output (all of it, if it exits first).
    pub async fn spawn_and_read_line(
        &self,
        mut command: Command,
        namespace: Option<Arc<OwnedFd>>,
    ) -> io::Result<(Process, String)> {
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = self.child(command, namespace).await?;
        let output = child.stdout.take().expect("it is piped");
        let process = Process::watch(child);
        let (sender, receiver) = oneshot::channel();
        thread::spawn(move || {
            let _ = sender.send(first_line(output));
        });
        let line = receiver.await.map_err(io::Error::other)??;
        Ok((process, line))
    }
}

fn gone() -> io::Error {
    io::Error::other("the thread that starts processes is gone")
}

fn first_line(mut output: impl Read) -> io::Result<String> {
    let mut line = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let got = output.read(&mut buffer)?;
        line.extend_from_slice(&buffer[..got]);
        if got == 0 || line.contains(&b'\n') {
            return Ok(String::from_utf8_lossy(&line).trim().to_owned());
        }
    }
}

fn spawn(mut command: Command, namespace: Option<Arc<OwnedFd>>) -> io::Result<Child> {
    // Ctrl-C must reach only the harness, which then shuts the brokers down gracefully.
    command.process_group(0);
    // SAFETY: between fork and exec only system calls are made: no lock, no allocation.
    unsafe {
        command.pre_exec(move || {
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            if let Some(namespace) = &namespace {
                setns(namespace, CloneFlags::CLONE_NEWNET)?;
            }
            Ok(())
        });
    }
    command.spawn()
}
