//! Starts librdkafka's process, and keeps its crashes, deadlocks and starvation from counting
//! against the cluster.
//!
//! A consumer of librdkafka 2.12 can deadlock during a leader election
//! (<https://github.com/confluentinc/librdkafka/issues/5476>). A transactional producer has been
//! seen to hang too, after AddOffsetsToTxn. A malformed response can crash either.

use std::io;
use std::process::{ChildStdin, ChildStdout};
use std::sync::LazyLock;
use std::time::Duration;

use harness_base::limits::{Limit, Limits};
use harness_base::process::{Process, Spawner};
use harness_base::signals;
use harness_base::starvation::{self, Subject, Watched};
use nemesis_core::NodeState;
use nix::sys::signal::Signal;

use super::protocol::Command;
use crate::clients::ClientSettings;

/// Makes the process purge the messages of its send, so that it can still report each outcome.
pub(super) const GIVE_UP: Signal = Signal::SIGUSR1;

const CRASHES: [Signal; 3] = [Signal::SIGSEGV, Signal::SIGBUS, Signal::SIGABRT];
/// A call that has no timeout of its own waits for a coordinator, which takes less than this.
const LONGEST_CALL: Duration = Duration::from_secs(60);
/// The response limit may be short, and a poll verifies its records on a machine that may be busy.
const POLL_SLACK: Duration = Duration::from_secs(30);
/// The queue of a producer holds at least this many messages of the largest size.
const QUEUED_MESSAGES: usize = 500;

pub(super) struct Watchdog {
    process: Process,
    limits: Limits,
    delivery_timeout: Duration,
    least_timeout: Duration,
    _watched: Watched,
}

impl Watchdog {
    pub fn spawn(settings: &ClientSettings) -> io::Result<(Self, ChildStdin, ChildStdout)> {
        static SPAWNER: LazyLock<Spawner> = LazyLock::new(Spawner::start);
        let mut command = std::process::Command::new(&settings.options.program);
        command.arg("client");
        let (process, input, output) = SPAWNER.spawn_piped(command)?;
        let watchdog = Self {
            _watched: starvation::watch(Subject::Own(process.pid())),
            process,
            limits: settings.options.limits.clone(),
            delivery_timeout: settings.delivery_timeout,
            least_timeout: settings.least_timeout(),
        };
        Ok((watchdog, input, output))
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The response limit, after the longest time that the command may wait for the cluster.
    fn limit_of(&self, command: &Command) -> Limit {
        // A commit may be repeated once, and then aborted. InitProducerId follows two requests.
        let of_call = LONGEST_CALL.max(self.delivery_timeout.max(self.least_timeout) * 3);
        let own_time = match command {
            Command::Poll { timeout_ms } => Duration::from_millis(*timeout_ms) + POLL_SLACK,
            Command::Send(batch) => {
                let full_queues = u32::try_from(batch.len() / QUEUED_MESSAGES);
                let of_queues = self.delivery_timeout * full_queues.unwrap_or(u32::MAX);
                of_call + of_queues
            }
            _ => of_call,
        };
        self.limits.response().after(own_time)
    }

    /// Returns a check for a command that is sent now. It says whether to kill the process.
    pub fn check(&self, command: &Command, give_up: impl Fn() -> bool) -> impl FnMut() -> bool {
        let name = command.name();
        let mut wait = self.limit_of(command).wait(&|| false);
        move || {
            if signals::state_of(&self.process) == NodeState::Paused {
                wait.restart();
                return give_up();
            }
            if give_up() {
                // This fails only if the process has exited, which ends its output too.
                let _ = signals::send(&self.process, GIVE_UP);
            }
            let is_stuck = wait.is_over();
            if is_stuck {
                let seconds = wait.limit().time().as_secs();
                self.report(&format!(
                    "did not respond to `{name}` for {seconds} s, probably because librdkafka has \
                     deadlocked; repeat the run"
                ));
            }
            is_stuck
        }
    }

    /// Reports an exit that no fault has caused.
    pub fn report_exit(&self, command: &Command, how: &str) {
        let name = command.name();
        let code = self.process.ended().flatten();
        let is_cause = |signal: &Signal| code == Some(128 + *signal as i32);
        match CRASHES.into_iter().find(is_cause) {
            Some(signal) => self
                .limits
                .note_crash(format!("librdkafka crashed ({signal}) during `{name}`")),
            None => self.report(how),
        }
    }

    pub fn report(&self, what: &str) {
        note_own_failure(&self.limits, what);
    }
}

/// Notes what a subprocess of the harness did, although no fault had struck it.
pub(super) fn note_own_failure(limits: &Limits, what: &str) {
    limits.note_own_failure(format!("one of the harness's own client processes {what}"));
}
