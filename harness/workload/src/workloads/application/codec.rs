//! The user's `encode` and `decode` commands, through which records can have any format.
//!
//! Each runs for the whole run. For each record it reads a line of JSON with `topic`, `key` and
//! `value`, and prints one with the new `value`, and with a `key` if that changes too. The bytes of
//! Kafka's side are in Base64.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use harness_base::program::Instance;
use harness_base::record::Record;
use serde_json::{Value as Json, json};

use super::commands::Command;
use crate::clients::library_client::StartNotice;
use crate::workloads::application_file::ids::quoted;

/// A longer line is cut, and is then no JSON.
const LINE_BYTES_MAX: u64 = 16 << 20;
/// A command that prints without end must not fill the memory.
const LINES_BUFFERED: usize = 16;
/// How long a command that has closed its output may take to exit.
const EXIT_WITHIN: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Encode,
    Decode,
}

impl Direction {
    fn request_field(self, bytes: Option<&[u8]>) -> Option<String> {
        Some(match self {
            Self::Encode => String::from_utf8_lossy(bytes?).into_owned(),
            Self::Decode => BASE64.encode(bytes?),
        })
    }

    fn response_field(self, field: &Json) -> Result<Option<Vec<u8>>, &'static str> {
        match (self, field) {
            (_, Json::Null) => Ok(None),
            (Self::Decode, Json::String(text)) => Ok(Some(text.clone().into_bytes())),
            (Self::Decode, other) => Ok(Some(other.to_string().into_bytes())),
            (Self::Encode, field) => {
                let bytes = field.as_str().and_then(|text| BASE64.decode(text).ok());
                bytes
                    .map(Some)
                    .ok_or("has a key or a value that is not a Base64 string")
            }
        }
    }

    /// Rewrites a record as this line says. An error completes "a line, which ...".
    fn apply(self, line: &str, record: &mut Record) -> Result<(), &'static str> {
        let response: Json = serde_json::from_str(line).unwrap_or_default();
        let value = response
            .get("value")
            .ok_or("is no JSON object with a `value`; print anything else to standard error")?;
        record.value = self.response_field(value)?;
        if let Some(key) = response.get("key") {
            record.key = self.response_field(key)?;
        }
        Ok(())
    }
}

/// A running command. Its methods block.
pub(super) struct Codec {
    command: Command,
    direction: Direction,
    instance: Option<Instance>,
    requests: Sender<String>,
    responses: Receiver<String>,
    has_responded: bool,
    /// It has been given its first record, and has not responded.
    pub is_starting: Arc<AtomicBool>,
}

impl Codec {
    pub fn start(command: Command, direction: Direction) -> io::Result<Self> {
        let (instance, input, output) = command.program.start_with_input(&command.variables)?;
        Ok(Self {
            command,
            direction,
            instance: Some(instance),
            requests: write_lines(input),
            responses: read_lines(output),
            has_responded: false,
            is_starting: Arc::default(),
        })
    }

    /// Rewrites these records of a topic. After an error it is of no further use.
    pub fn convert(&mut self, topic: &str, records: &mut [Record]) -> Result<(), String> {
        self.expect_silence()?;
        let requests = Vec::from_iter(records.iter().map(|record| {
            let key = self.direction.request_field(record.key.as_deref());
            let value = self.direction.request_field(record.value.as_deref());
            json!({"topic": topic, "key": key, "value": value}).to_string()
        }));
        for request in &requests {
            // If the command has gone, the wait for its response says how.
            let _ = self.requests.send(format!("{request}\n"));
        }
        for (record, request) in records.iter_mut().zip(&requests) {
            let line = self.next_line();
            let line = line.map_err(|why| format!("{why}; it was given {}", quoted(request)))?;
            let applied = self.direction.apply(&line, record);
            applied.map_err(|what| self.nonsense(&line, what))?;
        }
        self.expect_silence()
    }

    /// With one line too many, every later record would get the response of another.
    fn expect_silence(&self) -> Result<(), String> {
        let what = "belongs to no record; print one line for each, and the rest to standard error";
        match self.responses.try_recv() {
            Ok(line) => Err(self.nonsense(&line, what)),
            Err(_) => Ok(()),
        }
    }

    fn nonsense(&self, line: &str, what: &str) -> String {
        let key = self.command.key;
        format!("the `{key}` command printed {}, which {what}", quoted(line))
    }

    fn next_line(&mut self) -> Result<String, String> {
        let key = self.command.key;
        let limit = match self.has_responded {
            true => self.command.limits.response(),
            false => self.command.limits.start(),
        };
        self.is_starting
            .store(!self.has_responded, Ordering::Release);
        let is_interrupted = self.command.is_interrupted.clone();
        let wait = limit.wait(&*is_interrupted);
        let mut notice = StartNotice::default();
        loop {
            match self.responses.recv_timeout(POLL) {
                Ok(line) => {
                    self.has_responded = true;
                    self.is_starting.store(false, Ordering::Release);
                    return Ok(line);
                }
                Err(RecvTimeoutError::Disconnected) => return Err(self.describe_exit()),
                Err(RecvTimeoutError::Timeout) if is_interrupted() => {
                    return Err(format!("the `{key}` command was interrupted"));
                }
                Err(RecvTimeoutError::Timeout) if wait.is_over() => break,
                Err(RecvTimeoutError::Timeout) => {
                    let awaited = format!("the `{key}` command to print and flush a line");
                    notice.print_if_due(&wait, &awaited);
                }
            }
        }
        let said = self.command.program.log().last_line();
        let said = said.map(|line| format!("; its last message was {}", quoted(&line)));
        Err(format!(
            "the `{key}` command printed no line within {limit}, and must flush its output after \
             each{}",
            said.unwrap_or_default()
        ))
    }

    fn describe_exit(&mut self) -> String {
        let mut code = None;
        if let Some(instance) = self.instance.take() {
            let began = Instant::now();
            while instance.process.ended().is_none() && began.elapsed() < EXIT_WITHIN {
                thread::sleep(POLL);
            }
            code = instance.process.ended().flatten();
            instance.stop(Duration::ZERO);
        }
        self.command.describe_exit(code)
    }
}

impl Drop for Codec {
    fn drop(&mut self) {
        if let Some(instance) = self.instance.take() {
            instance.stop(Duration::ZERO);
        }
    }
}

/// Writes on a thread, since a command that hangs reads nothing.
fn write_lines(mut input: impl Write + Send + 'static) -> Sender<String> {
    let (sender, lines) = mpsc::channel::<String>();
    thread::spawn(move || {
        lines
            .iter()
            .try_for_each(|line| input.write_all(line.as_bytes()))
    });
    sender
}

fn read_lines(output: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = mpsc::sync_channel(LINES_BUFFERED);
    thread::spawn(move || {
        let mut output = BufReader::new(output);
        let mut bytes = Vec::new();
        while let Ok(1..) = (&mut output)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut bytes)
        {
            let line = String::from_utf8_lossy(&bytes);
            let line = line.trim_start_matches('\u{feff}').trim();
            if !line.is_empty() && sender.send(line.to_owned()).is_err() {
                return;
            }
            bytes.clear();
        }
    });
    lines
}
