//! The connection to one resident agent: concurrent requests, and the heartbeats that renew its
//! lease.

use std::collections::BTreeMap;
use std::time::Duration;

use harness_base::secrets;
use nemesis_core::agent::serve::{HEARTBEAT, Response};
use nemesis_core::agent::{AgentCommand, AgentReply};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Split};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// How long the command may take to exit once its input is closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_LINES: usize = 4;

/// A running `exec` command. Dropping it closes its input, which ends the shell and the agent.
pub struct Pipes {
    child: Child,
    pub input: ChildStdin,
    output: Split<BufReader<ChildStdout>>,
    errors: JoinHandle<Vec<String>>,
}

impl Pipes {
    pub fn of(mut child: Child) -> Result<Self, String> {
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(input), Some(output), Some(errors)) = pipes else {
            return Err("the command has no pipes".to_owned());
        };
        Ok(Self {
            child,
            input,
            output: BufReader::new(output).split(b'\n'),
            errors: tokio::spawn(last_lines(errors)),
        })
    }

    /// The next line of output, or `None` at its end. Cancel safe.
    pub async fn line(&mut self) -> Option<String> {
        let line = self.output.next_segment().await.ok()??;
        Some(String::from_utf8_lossy(&line).into_owned())
    }

    /// Ends the command. Returns the end of its error output, as a suffix for a message.
    pub async fn abandon(mut self) -> String {
        drop(self.input);
        if timeout(EXIT_TIMEOUT, self.child.wait()).await.is_err()
            && let Some(group) = self.child.id().and_then(|id| i32::try_from(id).ok())
        {
            // Not SIGKILL: an agent in this group must still heal. It may have just exited.
            let _ = killpg(Pid::from_raw(group), Signal::SIGTERM);
        }
        match timeout(HEARTBEAT, self.errors).await {
            Ok(Ok(lines)) if !lines.is_empty() => {
                format!("; it printed: {}", secrets::hidden(&lines.join(" ")))
            }
            _ => String::new(),
        }
    }
}

async fn last_lines(errors: ChildStderr) -> Vec<String> {
    let (mut lines, mut last) = (BufReader::new(errors).split(b'\n'), Vec::new());
    while let Ok(Some(line)) = lines.next_segment().await {
        last.push(String::from_utf8_lossy(line.trim_ascii()).into_owned());
        last.drain(..last.len().saturating_sub(LAST_LINES));
    }
    last
}

#[derive(Debug)]
enum Message {
    Request(Vec<String>, oneshot::Sender<AgentReply>),
    Close,
}

/// An agent that has sent its greeting. Dropping it ends the agent.
#[derive(Debug)]
pub struct Session {
    messages: mpsc::UnboundedSender<Message>,
    /// Why the agent ended, once it has.
    ended: watch::Receiver<Option<String>>,
}

impl Session {
    pub fn new(mut pipes: Pipes) -> Self {
        let (messages, received) = mpsc::unbounded_channel();
        let (end, ended) = watch::channel(None);
        tokio::spawn(async move {
            exchange(&mut pipes, received).await;
            end.send_replace(Some(format!("`exec` exited{}", pipes.abandon().await)));
        });
        Self { messages, ended }
    }

    pub async fn send(&self, request: &AgentCommand) -> Result<AgentReply, String> {
        self.send_arguments(request.arguments()).await
    }

    pub(crate) async fn send_arguments(
        &self,
        arguments: Vec<String>,
    ) -> Result<AgentReply, String> {
        let (respond, response) = oneshot::channel();
        // If the session has ended, this drops `respond`.
        let _ = (self.messages).send(Message::Request(arguments, respond));
        match response.await {
            Ok(response) => Ok(response),
            Err(_) => Err(self.ended().await),
        }
    }

    pub fn has_ended(&self) -> bool {
        self.messages.is_closed()
    }

    /// Waits until the agent has ended, and returns why.
    pub async fn ended(&self) -> String {
        let mut ended = self.ended.clone();
        let why = ended.wait_for(Option::is_some).await;
        why.ok().and_then(|why| why.clone()).unwrap_or_default()
    }

    /// Ends the lease, and waits for the agent to heal and exit.
    pub async fn close(&self) {
        // It may have ended already.
        let _ = self.messages.send(Message::Close);
        self.ended().await;
    }
}

/// Forwards requests and responses until either side closes.
async fn exchange(pipes: &mut Pipes, mut messages: mpsc::UnboundedReceiver<Message>) {
    let mut pending = BTreeMap::<u64, oneshot::Sender<AgentReply>>::new();
    let mut heartbeats = interval(HEARTBEAT);
    heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for id in 0_u64.. {
        let line = tokio::select! {
            _ = heartbeats.tick() => "\n".to_owned(),
            message = messages.recv() => {
                let Some(Message::Request(arguments, respond)) = message else { return };
                pending.insert(id, respond);
                format!("{}\n", serde_json::json!((id, arguments)))
            }
            line = pipes.line() => {
                let Some(line) = line else { return };
                if let Ok((id, response)) = serde_json::from_str::<Response>(&line)
                    && let Some(respond) = pending.remove(&id)
                {
                    // The caller may have timed out.
                    let _ = respond.send(response);
                }
                continue;
            }
        };
        if pipes.input.write_all(line.as_bytes()).await.is_err() {
            return;
        }
    }
}
