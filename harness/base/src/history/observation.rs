//! Records what only the test bed can see: phases, settings and observations. The checker draws the
//! conclusions ([`checker_history::observation`]).

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use crate::secrets;
use checker_history::observation::{NOTE, OBSERVATION, RECOVERED, TESTBED_FAILURE};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{Event, Kind, Process, Recorder, Value};
use crate::note::Note;

/// The last phase of every run that was not killed.
pub const FINAL_PHASE: &str = "end";

fn by_sampler(kind: Kind, f: &'static str, value: Json) -> Event {
    Event::new(Process::Sampler, kind, f, Value::Json(value))
}

fn observation(kind: &str, message: &dyn Display, mut details: Json) -> Event {
    details["kind"] = json!(kind);
    details["message"] = json!(message.to_string());
    by_sampler(Kind::Ok, OBSERVATION, details)
}

impl Recorder {
    /// Records the first two events: the run's settings, and the phase `setup`. The settings are
    /// known only at the end of that phase, so both are dated to the start of the run.
    pub fn begin(&self, config: Json) {
        self.record_at_start(by_sampler(Kind::Ok, "config", config));
        self.record_at_start(by_sampler(Kind::Ok, "phase", json!("setup")));
    }

    /// Records that a phase begins.
    pub fn enter(&self, phase: &str) {
        self.record(by_sampler(Kind::Ok, "phase", json!(phase)));
    }

    pub fn observe(&self, kind: &str, message: impl Display) {
        self.observe_with(kind, message, json!({}));
    }

    /// Records an observation with the further fields of the object `details`.
    pub fn observe_with(&self, kind: &str, message: impl Display, details: Json) {
        self.record(observation(kind, &message, details));
    }

    /// Records a note, from which the checker draws its consequence.
    pub fn note(&self, note: Note) {
        self.note_with(note, json!({}));
    }

    /// Records a note with the further fields of the object `details`.
    pub fn note_with(&self, note: Note, mut details: Json) {
        if let Json::Object(fields) = json!(note.recorded_type()) {
            for (name, value) in fields {
                details[name] = value;
            }
        }
        self.observe_with(NOTE, note.text, details);
    }

    /// Records that something had not recovered when an interrupt ended the wait for it. A wait
    /// that runs its course ends in [`Recorder::stall`].
    pub fn not_recovered(&self, missing: &str) {
        self.record(by_sampler(
            Kind::Fail,
            RECOVERED,
            json!({"missing": missing}),
        ));
    }
}

/// Appends a failure of the test bed to a history whose recorder is gone, in place of a
/// half-written last line. A history that does not exist yet is begun with `config`.
pub fn append_failure(path: &Path, config: &Json, why: &str) -> io::Result<()> {
    #[derive(Deserialize)]
    struct Position {
        index: u64,
        time: u64,
    }
    let mut options = File::options();
    let mut file = options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;
    let (mut length, mut last, mut line) = (0, Vec::new(), Vec::new());
    let mut reader = BufReader::new(&file);
    while reader.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
        length += line.len() as u64;
        last = std::mem::take(&mut line);
    }
    let mut events = Vec::new();
    let (index, time) = if last.is_empty() {
        events.push(by_sampler(Kind::Ok, "config", config.clone()));
        (0, 0)
    } else {
        let last: Position = serde_json::from_slice(&last)?;
        (last.index + 1, last.time)
    };
    events.push(observation(TESTBED_FAILURE, &why, json!({})));
    let mut lines = Vec::new();
    for (index, event) in (index..).zip(&events) {
        event.write_line(index, time, &mut lines);
    }
    secrets::mask_json(&mut lines);
    file.set_len(length)?;
    file.seek(SeekFrom::Start(length))?;
    file.write_all(&lines)
}

#[cfg(test)]
mod tests {
    use checker_verdict::Conclusion;

    use super::*;

    #[test]
    fn a_failure_is_appended_to_a_missing_whole_or_half_written_history() {
        let phase =
            r#"{"index":4,"time":9,"process":"sampler","type":"ok","f":"phase","value":"x"}"#;
        for before in [
            String::new(),
            format!("{phase}\n"),
            format!("{phase}\n{{\"in"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("history.jsonl");
            if !before.is_empty() {
                std::fs::write(&path, &before).unwrap();
            }
            append_failure(&path, &json!({"acks": "all"}), "the disk is full").unwrap();
            let verdict =
                checker_verdict::check_path(&path, &checker_base::Options::default()).unwrap();
            assert_eq!(verdict.verdict, Conclusion::Infrastructure, "{before}");
            assert!(verdict.sentence.contains("the disk is full"), "{before}");
            assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 2);
        }
    }
}
