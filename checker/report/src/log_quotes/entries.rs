//! Reads a log as entries: a line with a timestamp, and the exception or panic that follows it.

use std::collections::BTreeMap;
use std::io::BufReader;
use std::path::Path;

use checker_base::text::clip;
use checker_verdict::ExceptionReader;

use crate::broker_log::{self, LogLine, is_error};

const HEAD_CHARACTERS: usize = 200;
const EXCEPTION_CHARACTERS: usize = 260;
const UUID_LENGTH: usize = 36;
/// A client's line may have a prefix of this length before its timestamp.
const PREFIX_MAX: usize = 40;
/// `2026-01-31 02:17:00`
const DATE_AND_TIME: &str = "0000-00-00 00:00:00";
/// The beginnings of a crash report, which has no timestamp.
const CRASHES: [&str; 4] = [
    "Exception in thread",
    "thread '",
    "panic: ",
    "Traceback (most recent",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Info,
    Warning,
    Error,
}

#[derive(Clone)]
pub(super) struct Entry {
    /// A crash report has the time of the entry before it.
    pub time: Option<i64>,
    pub level: Level,
    /// Without its timestamp.
    head: String,
    /// The first line after the head that is no frame of a stack trace.
    exception: Option<String>,
    /// The last `Caused by`.
    cause: Option<String>,
    /// It has read all lines of an alarm.
    pub thrown: ExceptionReader,
}

impl Entry {
    pub fn lines(&self) -> impl Iterator<Item = &str> + Clone {
        let more = self.exception.iter().chain(&self.cause);
        std::iter::once(&self.head).chain(more).map(String::as_str)
    }

    pub fn has_exception(&self) -> bool {
        self.exception.is_some()
    }

    /// Whether it says that its process gives up.
    pub fn is_fatal(&self) -> bool {
        self.head.to_lowercase().contains("fatal")
    }

    pub fn quote(&self) -> String {
        let head = clip(without_logger(&self.head), HEAD_CHARACTERS);
        let more = self.lines().skip(1);
        let more = more.map(|line| clip(line, EXCEPTION_CHARACTERS));
        Vec::from_iter(std::iter::once(head).chain(more)).join(" | ")
    }

    /// Without a following line that names no exception. That may be a program's own output.
    pub(crate) fn without_output(&self) -> Self {
        let names_exception = |line: &String| {
            let class = line.split([':', ' ']).next().unwrap_or_default();
            class.ends_with("Exception") || class.ends_with("Error")
        };
        let mut entry = self.clone();
        entry.exception = entry.exception.filter(names_exception);
        entry
    }

    fn continue_with(&mut self, line: String) {
        self.thrown.read(&line);
        if line.starts_with("Caused by: ") {
            self.cause = Some(line);
        } else if self.exception.is_none() && line.starts_with(|it: char| !it.is_whitespace()) {
            self.exception = Some(line);
        }
    }
}

/// Shows `take` each entry. What was read before an error can still be quoted.
pub(super) fn for_each(path: &Path, start: i128, mut take: impl FnMut(&Entry)) {
    let Ok(file) = std::fs::File::open(path) else {
        return;
    };
    let mut topic_names = TopicNames::default();
    let mut current: Option<Entry> = None;
    let mut last_time = None;
    let _ = broker_log::for_each_line(BufReader::new(file), Some(start), |line| {
        let LogLine {
            time, alarm, text, ..
        } = line;
        let text = topic_names.learn_and_apply(text);
        let dated = match time {
            Some(time) => Some((time, without_timestamp(&text))),
            None => time_in_other_layout(&text, start),
        };
        let is_crash = CRASHES.iter().any(|words| text.starts_with(words));
        let continued = current.as_mut().filter(|_| dated.is_none() && !is_crash);
        // In a log without timestamps, only the first line after an alarm belongs to it.
        let has_room = |entry: &&mut Entry| {
            let is_part =
                entry.time.is_some() || !entry.has_exception() || text.starts_with(['\t', ' ']);
            entry.level > Level::Info && is_part && (entry.time.is_some() || !alarm)
        };
        if let Some(entry) = continued.filter(has_room) {
            return entry.continue_with(text);
        }
        last_time = dated.map(|(time, _)| time).or(last_time);
        let mut entry = Entry {
            time: last_time,
            level: match (is_crash || is_error(&text), alarm) {
                (true, _) => Level::Error,
                (false, true) => Level::Warning,
                (false, false) => Level::Info,
            },
            head: dated.map_or(text.as_str(), |(_, rest)| rest).to_owned(),
            exception: None,
            cause: None,
            thrown: ExceptionReader::default(),
        };
        if entry.level > Level::Info {
            entry.thrown.read(&text);
        }
        if let Some(ended) = current.replace(entry) {
            take(&ended);
        }
    });
    if let Some(last) = current {
        take(&last);
    }
}

fn without_timestamp(line: &str) -> &str {
    let end = if line.starts_with('[') { ']' } else { ' ' };
    line.split_once(end)
        .map_or(line, |(_, rest)| rest.trim_start())
}

/// Log4j ends Kafka's lines with the logger's name, such as `(kafka.server.ReplicaManager)`.
fn without_logger(line: &str) -> &str {
    let split = line.strip_suffix(')').and_then(|it| it.rsplit_once(" ("));
    let is_of_name = |it: char| it.is_ascii_alphanumeric() || "._$".contains(it);
    match split {
        Some((text, name)) if name.contains('.') && name.chars().all(is_of_name) => text,
        _ => line,
    }
}

/// The time and the rest of a line in Python's layout, `2026-01-31 02:17:00,123`, or in Go's,
/// `2026/01/31 02:17:00`. They have no time zone, and are taken for UTC.
pub(super) fn time_in_other_layout(line: &str, start: i128) -> Option<(i64, &str)> {
    let is_timestamp = |at: &usize| {
        let candidate = line.as_bytes().get(*at..*at + DATE_AND_TIME.len());
        candidate.is_some_and(|bytes| {
            let mut pairs = bytes.iter().zip(DATE_AND_TIME.bytes());
            pairs.all(|(byte, pattern)| match pattern {
                b'0' => byte.is_ascii_digit(),
                b'-' => b"-/".contains(byte),
                _ => *byte == pattern,
            })
        })
    };
    // The frames of stack traces are most of some logs.
    let first = (0..PREFIX_MAX)
        .filter(|_| !line.starts_with('\t'))
        .find(is_timestamp)?;
    let rest = &line[first + DATE_AND_TIME.len()..];
    let rest = rest.trim_start_matches(|it: char| it.is_ascii_digit() || ",.".contains(it));
    let written = &line[first..line.len() - rest.len()];
    let standard = format!("{}Z", written.replace('/', "-").replace(' ', "T"));
    let time = broker_log::time_of(&standard, Some(start))?;
    Some((time, rest.trim_start()))
}

/// The names of topics by their ids. The reference broker logs ids, and the name only once.
#[derive(Default)]
struct TopicNames(BTreeMap<String, String>);

impl TopicNames {
    fn learn_and_apply(&mut self, line: String) -> String {
        let field = |name: &str| {
            let value = line.split_once(name)?.1.split(' ').next()?;
            Some(value.trim_matches('"'))
        };
        let id = field(" partition=").and_then(|value| Some(value.rsplit_once('-')?.0));
        let Some(id) = id.filter(|id| id.len() == UUID_LENGTH) else {
            return line;
        };
        if let Some(name) = field(" name=") {
            self.0.insert(id.to_owned(), name.to_owned());
        }
        match self.0.get(id) {
            Some(name) => line.replace(id, name),
            None => line,
        }
    }
}
