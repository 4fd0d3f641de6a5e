//! The first process of a pod. It runs the Job's command, interrupts it when it must end, and stays
//! until the results have been handed over.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::{BufRead as _, BufReader, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context as _;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness_base::exit::Exit;
use harness_base::interrupt;
use harness_cluster::artifacts::image;
use harness_cluster::runtime::{in_image, namespaces};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::{handover, state};
use crate::in_pod::IN_POD_VARIABLE;
use crate::pods::archive;
use crate::pods::protocol::{
    ASSIGNMENT, Assignment, COMMAND_LINE, CommandLine, EVICTION_GRACE, Ending, INPUTS, Message,
    NEXT_SEEDS, OVERTIME, RESULTS, SETTINGS, WORK,
};

const LAST_LINES: usize = 20;
/// The launcher writes these itself, for all the runs in its folder.
const OF_THE_INDEX: [&str; 4] = ["index.html", "junit.xml", "summary.md", "latest"];

pub fn main() -> anyhow::Result<Exit> {
    // Kubernetes evicts a pod with SIGTERM.
    interrupt::listen(|_| {})?;
    let assignment: Assignment = state::setting(ASSIGNMENT)?;
    state::acknowledge(0)?;

    let mut supervisor = Supervisor {
        assignment: &assignment,
        last_lines: VecDeque::new(),
        announced: BTreeMap::new(),
    };
    let mut ending = supervisor.run().unwrap_or_else(|error| Ending {
        code: Some(Exit::Infrastructure.code().into()),
        last_words: format!("{error:#}"),
        ..Ending::default()
    });
    ending.was_evicted = interrupt::is_interrupted();
    let was_cut_short = (ending.was_evicted || ending.code.is_none()) && !ending.was_stopped;
    let has_work_left = assignment.hunt.is_some() && !assignment.time_left().is_zero();
    let needs_replacement = was_cut_short && has_work_left;
    ending.needs_replacement = needs_replacement;
    state::append(&Message::Exited(ending))?;
    handover::hand_over(&assignment)?;
    // The Job replaces a pod that fails, which is for evictions and not for verdicts.
    Ok(if needs_replacement {
        Exit::Unknown
    } else {
        Exit::Valid
    })
}

struct Supervisor<'a> {
    assignment: &'a Assignment,
    last_lines: VecDeque<String>,
    /// When the report of each announced run was written.
    announced: BTreeMap<String, Option<SystemTime>>,
}

impl Supervisor<'_> {
    fn run(&mut self) -> anyhow::Result<Ending> {
        let packed = fs::read(Path::new(SETTINGS).join(COMMAND_LINE))?;
        let line: CommandLine = serde_json::from_slice(&archive::decompress(&packed)?)?;
        if let Some(name) = &line.stored_run {
            state::wait_until(|| state::uploads().contains(name) || self.must_end());
            self.announced.insert(name.clone(), None);
        }
        let mut command = prepare(line)?;
        if let Some(hunt) = &self.assignment.hunt {
            let index = state::index()?;
            let next_seeds: Vec<u64> = state::setting(NEXT_SEEDS)?;
            let next = *next_seeds
                .get(index as usize)
                .context("this pod has no seeds")?;
            let plans = hunt.seeds_of(index).end - next;
            if plans == 0 {
                return Ok(Ending {
                    code: Some(0),
                    ..Ending::default()
                });
            }
            if !hunt.is_simulated {
                let allowed = namespaces::allowed().map_err(anyhow::Error::msg);
                allowed.context("its node allows no cluster in a pod without --privileged")?;
            }
            command.args([format!("--seed={next}"), format!("--runs={plans}")]);
        }

        let code = self.attend(command)?;
        self.announce_results(true)?;
        let latest = fs::read_link(Path::new(RESULTS).join("latest")).ok();
        Ok(Ending {
            code,
            was_stopped: state::is_stop_requested(),
            was_overdue: self.is_overdue(),
            last_words: self.last_lines.make_contiguous().join("\n"),
            latest: latest.map(|name| name.display().to_string()),
            ..Ending::default()
        })
    }

    fn is_overdue(&self) -> bool {
        self.assignment.elapsed() > self.assignment.time + OVERTIME / 2
    }

    fn must_end(&self) -> bool {
        // Faults on the user's own cluster must not go on while nobody watches.
        let is_abandoned =
            self.assignment.hunt.is_none() && state::is_launcher_gone(self.assignment);
        interrupt::is_interrupted()
            || state::is_stop_requested()
            || is_abandoned
            || self.is_overdue()
    }

    /// Runs the command to its end, and returns its exit code.
    fn attend(&mut self, mut command: Command) -> anyhow::Result<Option<i32>> {
        let mut child = command.spawn()?;
        let pid = Pid::from_raw(child.id().cast_signed());
        let (sender, output) = mpsc::channel();
        pass_on(
            child.stdout.take().context("no pipe")?,
            Message::Stdout,
            sender.clone(),
        );
        pass_on(
            child.stderr.take().context("no pipe")?,
            Message::Stderr,
            sender,
        );

        let mut interrupted_at: Option<Instant> = None;
        let code = loop {
            match output.recv_timeout(state::POLL_PERIOD) {
                Ok(line) => self.take_in(line)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => std::thread::sleep(state::POLL_PERIOD),
            }
            // As the first process, this one also inherits every orphan.
            match waitpid(None, Some(WaitPidFlag::WNOHANG))? {
                WaitStatus::Exited(ended, code) if ended == pid => break Some(code),
                WaitStatus::Signaled(ended, ..) if ended == pid => break None,
                _ => {}
            }
            // A second interrupt ends the command within seconds. One that heals the user's cluster
            // gets it only if its pod is about to be killed.
            let may_be_hurried = self.assignment.hunt.is_some() || interrupt::is_interrupted();
            let is_signal_due = match interrupted_at {
                None => self.must_end(),
                Some(time) => may_be_hurried && time.elapsed() > EVICTION_GRACE / 2,
            };
            if is_signal_due {
                kill(pid, Signal::SIGINT)?;
                interrupted_at = Some(Instant::now());
            }
        };
        // An orphan may keep the pipes open.
        while let Ok(line) = output.recv_timeout(Duration::from_secs(2)) {
            self.take_in(line)?;
        }
        Ok(code)
    }

    fn take_in(&mut self, output: Message) -> anyhow::Result<()> {
        if self.assignment.hunt.is_none() {
            // A line that names a report must come after that report.
            self.announce_results(false)?;
            state::append(&output)?;
        } else if let Message::Stderr(line) = output {
            to_stderr!("{line}");
            self.last_lines.push_back(line);
            if self.last_lines.len() > LAST_LINES {
                self.last_lines.pop_front();
            }
        }
        Ok(())
    }

    /// Announces the runs of a forwarded command whose reports are new, and at its end the rest.
    fn announce_results(&mut self, has_ended: bool) -> anyhow::Result<()> {
        // A hunt reports its runs itself, except for that of a cluster which did not start.
        if self.assignment.hunt.is_some() && state::journal_length() > 0 {
            return Ok(());
        }
        for entry in fs::read_dir(RESULTS)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let report = fs::metadata(entry.path().join("report.html"));
            let written = report.and_then(|report| report.modified()).ok();
            let is_journal = entry.path() == harness_run::journal_dir(Path::new(RESULTS));
            let is_result =
                is_journal || !(name.starts_with('.') || OF_THE_INDEX.contains(&&*name));
            let is_complete = has_ended || written.is_some();
            if is_result
                && is_complete
                && self.announced.insert(name.clone(), written) != Some(written)
            {
                state::append(&Message::Stored(name))?;
            }
        }
        Ok(())
    }
}

/// Writes the command's files.
fn prepare(line: CommandLine) -> anyhow::Result<Command> {
    // The image need not have a /tmp.
    let temporary = Path::new(WORK).join("tmp");
    fs::create_dir_all(&temporary)?;
    fs::create_dir_all(RESULTS)?;
    for (path, content) in &line.files {
        fs::create_dir_all(path.parent().context("a file has no folder")?)?;
        fs::write(path, BASE64_STANDARD.decode(content)?)?;
    }

    let mut command = Command::new(image::PROGRAM);
    command.args(line.arguments).envs(line.variables);
    command.env(IN_POD_VARIABLE, "1").env("TMPDIR", temporary);
    if let Some(mut image) = line.image {
        image.directory = std::env::current_dir()?;
        command.env(in_image::VARIABLE, serde_json::to_string(&image)?);
    }
    command.current_dir(INPUTS).stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    Ok(command)
}

fn pass_on(pipe: impl Read + Send + 'static, wrap: fn(String) -> Message, to: Sender<Message>) {
    std::thread::spawn(move || {
        for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
            // The receiver is gone once the command has ended.
            let _ = to.send(wrap(String::from_utf8_lossy(&line).into_owned()));
        }
    });
}
