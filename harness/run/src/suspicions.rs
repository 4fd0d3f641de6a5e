//! Suspicions: signs of a bug that change no verdict. A broker has logged an exception, a panic or
//! a failed assertion, or it needed a second start after a crash. The errors that clients get are
//! the checker's to judge.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use crate::results::stored::Suspicion;
use checker_base::text::{clip, visible};
use checker_verdict::ExceptionReader;
use harness_cluster::runtime::driver::Driven;
use memchr::memmem::Finder;
use nemesis_core::agent::pattern::{matches, without_numbers};
use nemesis_core::executor::ExecutedFault;

use crate::config::{CONFORM, Config};

/// What the runtimes of Java, Rust, Go and C++ print about a bug. Plain ERROR lines and I/O
/// exceptions are left out, because faults cause thousands of them.
const PATTERNS: [&str; 10] = [
    "java.lang.*Exception",
    "java.lang.*Error",
    "java.util.ConcurrentModificationException",
    "java.util.NoSuchElementException",
    "java.nio.Buffer*Exception",
    "panicked at",
    "panic: ",
    "fatal error: ",
    "Assert failure",
    "Assertion * failed",
];

/// The most characters of a signature, and of a quoted line.
const SIGNATURE_LENGTH: usize = 160;
const LINE_LENGTH: usize = 400;
/// The most suspicions of one run. A message may have a part that is never the same.
const SUSPICIONS_MAX: usize = 20;

/// By file name, how many lines a log already had before the run.
#[derive(Default)]
pub(crate) struct EarlierLines(BTreeMap<OsString, usize>);

impl EarlierLines {
    pub fn of(cluster: &Driven) -> Self {
        let lines = |text: &[u8]| memchr::memchr_iter(b'\n', text).count();
        let logs = cluster.earlier_logs();
        Self(logs.map(|(name, text)| (name, lines(text))).collect())
    }
}

/// The first occurrence of each suspicion in the logs of a run's folder.
pub(crate) fn in_logs(config: &Config, folder: &Path, earlier: &EarlierLines) -> Vec<Suspicion> {
    // The conformance cases send wrong requests on purpose.
    if config.text(&CONFORM).is_some() {
        return Vec::new();
    }
    let mut patterns = Vec::from(PATTERNS.map(str::to_owned));
    if let Ok(Some(target)) = config.target() {
        patterns.extend_from_slice(target.file.suspicious());
    }
    let entries = fs::read_dir(folder.join("brokers")).into_iter().flatten();
    let mut logs = Vec::from_iter(entries.flatten().map(|entry| entry.file_name()));
    logs.sort();
    let mut found = Found::default();
    for log in logs {
        let name = format!("brokers/{}", log.to_string_lossy());
        let skipped_lines = earlier.0.get(&log).copied().unwrap_or(0);
        found.search(folder, &name, skipped_lines, &patterns);
    }
    found.into_list()
}

/// A broker that exits after a fault within a chain is started once more, since another fault may
/// be the cause. After a crash at a point, the cause may as well be its recovery.
pub(crate) fn of_restarts(faults: &[ExecutedFault]) -> Option<Suspicion> {
    faults.iter().find_map(|executed| {
        let kind = executed.fault.action.kind();
        let broker = executed.measured["verified"].get("started-again");
        let broker = broker.filter(|_| kind.is_at_points())?;
        let signature = format!("a broker exited at its first start after {kind}");
        let text = format!(
            "broker {broker} exited at its first start after fault {}",
            executed.fault.id
        );
        Some(Suspicion::new(signature, "schedule.json".to_owned(), text))
    })
}

#[derive(Default)]
struct Found(BTreeMap<String, Suspicion>);

impl Found {
    fn search(&mut self, folder: &Path, name: &str, skipped_lines: usize, patterns: &[String]) {
        let Ok(file) = File::open(folder.join(name)) else {
            return;
        };
        let finders = Vec::from_iter(
            patterns
                .iter()
                .map(|pattern| Finder::new(beginning(pattern))),
        );
        let lines = BufReader::new(file).split(b'\n').map_while(Result::ok);
        let mut lines = (1_u64..).zip(lines).skip(skipped_lines).peekable();
        while let Some((number, line)) = lines.next() {
            let mut candidates = patterns.iter().zip(&finders);
            let matched = candidates.find_map(|(pattern, finder)| {
                finder.find(&line)?;
                signature_of_line(&String::from_utf8_lossy(&line), pattern)
            });
            if let Some(signature) = matched
                && self.0.len() < SUSPICIONS_MAX
            {
                let text = String::from_utf8_lossy(&line);
                let mut thrown = ExceptionReader::default();
                thrown.read(&text);
                let mut has_stack_trace = false;
                while let Some((_, frame)) = lines.next_if(|(_, next)| next.starts_with(b"\tat ")) {
                    thrown.read(&String::from_utf8_lossy(&frame));
                    has_stack_trace = true;
                }
                let exception = thrown.exception();
                // Many exceptions have no message, or the same one in different places.
                let signature = match exception.and_then(|exception| exception.frames.first()) {
                    Some(frame) if has_stack_trace => format!("{signature} at {frame}"),
                    _ => signature,
                };
                let text = clip(&visible(text.trim()), LINE_LENGTH);
                let place = format!("{name}:{number}");
                let mut suspicion = Suspicion::new(signature.clone(), place, text);
                suspicion.exception = exception.cloned();
                self.0.entry(signature).or_insert(suspicion);
            }
        }
    }

    fn into_list(self) -> Vec<Suspicion> {
        self.0.into_values().collect()
    }
}

fn beginning(pattern: &str) -> &str {
    pattern.split('*').next().unwrap_or_default()
}

/// The line from the pattern on, without its numbers.
fn signature_of_line(line: &str, pattern: &str) -> Option<String> {
    // A frame of a stack trace only names a class.
    if line.trim_start().starts_with("at ") {
        return None;
    }
    let rest = &line[line.find(beginning(pattern))?..];
    if !matches(&format!("{pattern}*"), rest) {
        return None;
    }
    // A panic of Rust has its message on the next line, so only its place tells it from others.
    let in_signature = |word: &str| match word.contains(".rs:") {
        true => word.to_owned(),
        false => without_numbers(word),
    };
    let mut words = Vec::from_iter(rest.split_whitespace().map(in_signature));
    // Lists of numbers differ in their lengths.
    words.dedup();
    Some(clip(&visible(&words.join(" ")), SIGNATURE_LENGTH))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signature(line: &str) -> Option<String> {
        let mut patterns = PATTERNS.iter();
        patterns.find_map(|pattern| signature_of_line(line, pattern))
    }

    #[test]
    fn exceptions_that_differ_only_in_numbers_have_one_signature() {
        let expected = "java.lang.IllegalStateException: no metadata for batch-N at offset N";
        for line in [
            "java.lang.IllegalStateException: no metadata for batch-a99131.0-3 at offset 17",
            "Caused by: java.lang.IllegalStateException: no metadata for \
             batch-0f3e11.1-0 at offset 4",
        ] {
            assert_eq!(signature(line).as_deref(), Some(expected));
        }
    }

    #[test]
    fn one_exception_in_two_places_is_two_suspicions() {
        let folder = tempfile::tempdir().unwrap();
        let thrown_in = |method: &str| {
            format!("java.lang.IllegalStateException\n\tat kafka.Log.{method}(Log.scala:1)\n")
        };
        let log = ["append", "roll", "append"].map(thrown_in).concat();
        fs::write(folder.path().join("1.log"), log).unwrap();
        let mut found = Found::default();
        let patterns = PATTERNS.map(str::to_owned);
        found.search(folder.path(), "1.log", 0, &patterns);
        let exceptions = found.into_list().into_iter();
        let exceptions = exceptions.map(|suspicion| suspicion.exception.unwrap().to_string());
        let expected = ["append", "roll"].map(|name| format!("IllegalStateException@Log.{name}"));
        assert_eq!(Vec::from_iter(exceptions), expected);
    }

    #[test]
    fn panics_at_different_places_have_different_signatures() {
        let at = |place: &str| signature(&format!("thread 'a' panicked at /crate-0.6.0/{place}:"));
        assert_ne!(at("store.rs:41:9"), at("store.rs:616:9"));
        assert_ne!(at("store.rs:41:9"), at("fetch.rs:41:9"));
    }

    #[test]
    fn what_faults_cause_all_the_time_is_no_suspicion() {
        for line in [
            "[2026-01-01 10:00:00,000] ERROR Error processing append operation",
            "org.apache.kafka.common.errors.NotEnoughReplicasException: The size of the ISR is 1",
            "java.io.IOException: Connection to 2 was disconnected",
            "\tat java.lang.Thread.dispatchUncaughtException(Thread.java:1997)",
        ] {
            assert_eq!(signature(line), None, "{line}");
        }
    }
}
