//! An excerpt of a broker's log: its start and end, its warnings and errors, and the lines around
//! moments of interest. Logs are untrusted input of any length, so lines are truncated and memory
//! is bounded.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read as _};
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

/// The maximum length of a line, in bytes.
const LINE: u64 = 600;
/// Lines kept from the beginning and from the end.
const ENDS: usize = 8;
/// The maximum number of warnings, errors and leadership lines kept.
const NOTABLE: usize = 4_000;
/// Logs read; a run has three brokers.
const MOST_LOGS: usize = 32;

/// One line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// Its number, from 1.
    pub number: u64,
    /// When it was written, in ns since the run began, if both times are known.
    pub time: Option<i64>,
    /// Whether it is a warning, an error or a panic.
    pub alarm: bool,
    /// The text, possibly truncated.
    pub text: String,
}

/// The excerpt of one log.
#[derive(Clone, Debug, Default)]
pub struct BrokerLog {
    /// The file name without its extension.
    pub name: String,
    /// Lines of the file.
    pub lines: u64,
    /// Warnings.
    pub warnings: u64,
    /// Errors and panics.
    pub errors: u64,
    /// The first lines.
    pub first: Vec<LogLine>,
    /// The last lines.
    pub last: VecDeque<LogLine>,
    /// Warnings, errors and leadership lines, in order.
    pub notable: Vec<LogLine>,
}

/// The run's start time from `run.json`, in ns since the Unix epoch.
pub fn started(run: &Json) -> Option<i128> {
    let places = [
        "/started",
        "/started-at",
        "/start",
        "/time/started",
        "/timings/started",
        "/timings/start",
    ];
    places.iter().find_map(|place| match run.pointer(place)? {
        Json::String(text) => timestamp(text),
        Json::Number(seconds) => Some((seconds.as_f64()? * 1e9) as i128),
        _ => None,
    })
}

fn timestamp(text: &str) -> Option<i128> {
    let time: jiff::Timestamp = text.parse().ok()?;
    Some(time.as_nanosecond())
}

/// The brokers' logs, each with its file's name without the extension.
pub(crate) fn files(dir: &Path) -> Vec<(String, PathBuf)> {
    let entries = std::fs::read_dir(dir.join("brokers")).into_iter().flatten();
    let mut paths: Vec<_> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    paths.sort();
    paths.truncate(MOST_LOGS);
    let named = |path: PathBuf| {
        let stem = path.file_stem().unwrap_or_default();
        (stem.to_string_lossy().into_owned(), path)
    };
    paths.into_iter().map(named).collect()
}

/// Reads a log.
///
/// # Errors
/// When reading fails.
pub fn read(reader: impl BufRead, name: String, start: Option<i128>) -> io::Result<BrokerLog> {
    let mut log = BrokerLog {
        name,
        ..BrokerLog::default()
    };
    for_each_line(reader, start, |line| keep(&mut log, line))?;
    Ok(log)
}

pub(crate) fn for_each_line(
    mut reader: impl BufRead,
    start: Option<i128>,
    mut take: impl FnMut(LogLine),
) -> io::Result<()> {
    let mut bytes = Vec::new();
    let mut number = 0;
    loop {
        bytes.clear();
        let read = (&mut reader).take(LINE).read_until(b'\n', &mut bytes)?;
        if read == 0 {
            return Ok(());
        }
        let cut = bytes.last() != Some(&b'\n') && read as u64 == LINE;
        if cut {
            reader.skip_until(b'\n')?;
        }
        number += 1;
        let plain = without_colour(&String::from_utf8_lossy(&bytes));
        let mut text = plain.trim_end().to_owned();
        if cut {
            text.push('…');
        }
        take(LogLine {
            number,
            time: time_of(&text, start),
            alarm: is_error(&text) || text.contains("WARN"),
            text,
        });
    }
}

pub(crate) fn is_error(line: &str) -> bool {
    let mut words = ["ERROR", "panicked at", "FATAL"].into_iter();
    words.any(|word| line.contains(word))
}

/// Whether a line has the name of a partition, group or transaction as a word of its own.
pub fn names(line: &str, name: &str) -> bool {
    words(line).any(|word| word == name)
}

/// The parts of a line that may be such names.
pub fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|character: char| !character.is_alphanumeric() && !"._-".contains(character))
}

/// Strips ANSI colour codes.
fn without_colour(line: &str) -> String {
    let mut out = String::with_capacity(line.len());
    let mut rest = line;
    while let Some(at) = rest.find("\u{1b}[") {
        out.push_str(&rest[..at]);
        let code = &rest[at + 2..];
        let Some(end) = code.find(|c: char| c.is_ascii_alphabetic()) else {
            return out;
        };
        rest = &code[end + 1..];
    }
    out.push_str(rest);
    out
}

const LEADERSHIP: [&str; 9] = [
    "leader", "epoch", "truncat", "ISR", "isr", "fence", "fencing", "election", "recover",
];

fn keep(log: &mut BrokerLog, line: LogLine) {
    let error = is_error(&line.text);
    log.lines = line.number;
    log.errors += u64::from(error);
    log.warnings += u64::from(line.alarm && !error);
    let notable = line.alarm || LEADERSHIP.iter().any(|word| line.text.contains(word));
    if notable && log.notable.len() < NOTABLE {
        log.notable.push(line.clone());
    }
    if log.first.len() < ENDS {
        log.first.push(line);
        return;
    }
    if log.last.len() == ENDS {
        log.last.pop_front();
    }
    log.last.push_back(line);
}

/// The time of a line in ns since the run's `start`, if the line begins with a timestamp.
pub fn time_of(text: &str, start: Option<i128>) -> Option<i64> {
    let word = text.split_whitespace().next()?;
    // Kafka's layout, `[2026-01-31 02:17:00,123]`, has no time zone. Containers use UTC.
    let of_log4j = || timestamp(&format!("{}Z", text.strip_prefix('[')?.split_once(']')?.0));
    let time = timestamp(word.trim_matches(['[', ']'])).or_else(of_log4j)?;
    i64::try_from(time - start?).ok()
}

impl BrokerLog {
    /// The at most `limit` notable lines nearest to the given moments, in log order.
    pub fn near(&self, moments: &[i64], limit: usize) -> Vec<&LogLine> {
        let distance = |line: &LogLine| {
            let time = line.time?;
            let near = moments.iter().map(|moment| (moment - time).unsigned_abs());
            near.min()
        };
        let mut chosen: Vec<&LogLine> = self.notable.iter().collect();
        chosen.sort_by_key(|line| (distance(line).unwrap_or(u64::MAX), !line.alarm, line.number));
        chosen.truncate(limit);
        chosen.sort_by_key(|line| line.number);
        chosen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_cut_and_counted_once() {
        let text = format!("{}\nWARN short\n", "x".repeat(5_000));
        let log = read(text.as_bytes(), "1".to_owned(), None).expect("memory can be read");
        assert_eq!((log.lines, log.warnings), (2, 1));
        assert!(log.first[0].text.ends_with('…') && log.first[0].text.len() < 700);
    }

    #[test]
    fn times_are_relative_to_the_run() {
        let run = serde_json::json!({"started": "2026-01-02T03:04:05Z"});
        let text = "2026-01-02T03:04:07.5Z \u{1b}[31mERROR\u{1b}[0m leader lost\n";
        let log = read(text.as_bytes(), "1".to_owned(), started(&run)).expect("memory");
        assert_eq!(log.notable[0].time, Some(2_500_000_000));
        assert!(log.notable[0].text.contains(" ERROR leader"));
        assert_eq!(log.errors, 1);
    }

    #[test]
    fn lines_near_a_moment_are_chosen() {
        let second = |n: u64| format!("2026-01-02T03:04:{n:02}Z INFO leader {n}\n");
        let text: String = (0..60).map(second).collect();
        let run = serde_json::json!({"started": "2026-01-02T03:04:00Z"});
        let log = read(text.as_bytes(), "1".to_owned(), started(&run)).expect("memory");
        let near = log.near(&[30_000_000_000], 3);
        let numbers: Vec<u64> = near.iter().map(|line| line.number).collect();
        assert_eq!(numbers, [30, 31, 32]);
    }
}
