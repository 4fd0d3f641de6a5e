//! The online checker: checks each event as it is recorded, and at once reports anomalies that no
//! later event can excuse. The verdict does not depend on it, but on the whole history.

use std::collections::BTreeSet;

use checker_base::Options;
use checker_verdict::online::{Alarm, Session};
use harness_base::history::Watcher;
use harness_base::notice::{self, Notice};

/// Messages retained, over all partitions.
const MESSAGES_MAX: usize = 2_000_000;
/// Alarms that are printed individually.
const PRINTED_MAX: usize = 10;

/// Checks events while the run is in progress.
pub struct OnlineChecker {
    session: Session,
    printed: BTreeSet<(&'static str, String)>,
    quiet: bool,
    violation: Option<String>,
    ended: bool,
}

impl OnlineChecker {
    /// Checks against the profile in `options`, for a topic with `partitions` partitions.
    pub fn watching(options: Options, partitions: usize) -> Self {
        let window = (MESSAGES_MAX / partitions.max(1)).max(1000);
        Self {
            session: Session::watching(options, window),
            printed: BTreeSet::new(),
            quiet: false,
            violation: None,
            ended: false,
        }
    }

    /// Raises alarms for every anomaly that can be known early, at the cost of some memory and CPU.
    pub fn with_full_checks(self) -> Self {
        let session = self.session.with_full_checks();
        Self { session, ..self }
    }

    /// Prints one line per anomaly kind and partition, up to [`PRINTED_MAX`].
    fn report(&mut self, alarm: &Alarm) {
        let (name, key) = (alarm.kind.name(), &alarm.key);
        // A key is `TOPIC-PARTITION`, and the topic's name is random.
        let mut what = alarm.sentence().trim_end_matches('.').to_owned();
        if let Some((_, number)) = key.rsplit_once('-') {
            let short = format!("partition {number}");
            what = what
                .replace(&format!("partition {key}"), &short)
                .replace(key, &short);
        }
        let sentence = format!("{name}: {what}");
        if self.printed.insert((name, key.clone())) {
            match self.printed.len() {
                ..=PRINTED_MAX => notice::emit(Notice::Alarm(&sentence)),
                _ if !self.quiet => {
                    self.quiet = true;
                    note!(
                        AlarmsOff,
                        "further alarms are not printed; the verdict lists all anomalies"
                    );
                }
                _ => {}
            }
        }
        self.violation.get_or_insert(sentence);
    }
}

impl Watcher for OnlineChecker {
    fn look_at(&mut self, lines: &[u8]) {
        for line in lines.split(|&byte| byte == b'\n') {
            let fed = match std::str::from_utf8(line) {
                _ if self.ended => return,
                Ok(line) => self.session.feed(line).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            match fed {
                Ok(alarms) => alarms
                    .iter()
                    .filter(|alarm| !alarm.allowed)
                    .for_each(|alarm| self.report(alarm)),
                Err(error) => {
                    note!(
                        AlarmsOff,
                        "live alarms are off for the rest of this run, but the verdict is \
                         unaffected: {error}"
                    );
                    self.ended = true;
                }
            }
        }
    }

    fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }

    fn end(&self) {
        if let Some(unchecked) = self.session.unchecked() {
            note!(
                AlarmsOff,
                "live alarms did not cover everything, but the verdict does: {unchecked}"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use harness_base::history::{self, Event, Kind, Process, Value};

    use super::*;

    const LINES: &[u8] = br#"{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]]}
{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]]}
{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[1,2]]}]]}
"#;

    #[test]
    fn an_unsent_message_is_a_violation_as_soon_as_it_is_read() {
        let mut checker = OnlineChecker::watching(Options::default(), 6);
        let (good, bad) = LINES.split_at(LINES.len() - 70);
        checker.look_at(good);
        assert_eq!(checker.violation(), None);
        checker.look_at(bad);
        let violation = checker.violation().expect("nobody sent 2");
        assert!(
            violation.starts_with("unwritten-read: message 2 in partition x"),
            "{violation}"
        );
    }

    #[test]
    fn the_recorder_reports_the_first_violation() {
        let dir = tempfile::tempdir().expect("a folder");
        let checker = Box::new(OnlineChecker::watching(Options::default(), 6));
        let started = history::start_watched(&dir.path().join("history.jsonl"), checker);
        let (recorder, writer, raised) = started.expect("a recorder");
        let unsent = Value::Json(serde_json::json!([["poll", {"x": [[1, 2]]}]]));
        recorder.record(Event::new(Process::Client(1), Kind::Ok, "poll", unsent));
        writer.finish().expect("written");
        assert!(raised.borrow().is_some());
    }

    #[test]
    fn a_line_that_is_no_event_ends_the_alarms_and_nothing_else() {
        let mut checker = OnlineChecker::watching(Options::default(), 6);
        checker.look_at(b"nonsense\n");
        checker.look_at(LINES);
        assert_eq!(checker.violation(), None);
    }
}
