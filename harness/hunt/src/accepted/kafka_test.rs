//! `targets/kafka/known-bugs.toml` against recorded runs of Apache Kafka 4.3.1. Each folder of
//! `tests/kafka-runs` begins with the name of its bug. The name of a second bug follows `-and-`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use checker_base::Options;
use harness_base::flag::Settings;
use harness_base::folder::Folder;
use harness_options::{RuntimeName, flags};
use harness_run::Outcome;
use harness_run::results::stored::Suspicion;
use ruzstd::decoding::StreamingDecoder;
use tempfile::TempDir;

use super::{Acceptance, Accepted};
use crate::{Plan, Ran, Subject, Trial};

const KNOWN_BUGS: &str = include_str!("../../../../targets/kafka/known-bugs.toml");
/// The same file as it was when entries could only quote sentences.
const RELEASED_KNOWN_BUGS: &str = include_str!("../../../tests/released/16bfaa7/accepted.toml");
const RUNS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka-runs");

fn entries_of(text: &str) -> Accepted {
    Accepted::parse("known-bugs.toml", text).expect("a valid file")
}

fn children(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries.map(|entry| entry.expect("an entry").path())
}

fn name_of(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.expect("a name")
}

fn unpack(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for path in children(from) {
        let target = to.join(name_of(&path).trim_end_matches(".zst"));
        if path.is_dir() {
            unpack(&path, &target);
        } else if name_of(&path).ends_with(".zst") {
            let mut text = StreamingDecoder::new(File::open(&path).unwrap()).unwrap();
            std::io::copy(&mut text, &mut File::create(target).unwrap()).expect("unpacked");
        } else {
            fs::copy(&path, target).expect("copied");
        }
    }
}

/// A recorded run, checked anew.
struct Recorded {
    ran: Ran,
    folder: TempDir,
}

impl Recorded {
    fn open(name: &str) -> Self {
        Self::with_history(name, |history| history)
    }

    fn with_history(name: &str, edit: impl Fn(String) -> String) -> Self {
        let directory = tempfile::tempdir().expect("a folder");
        unpack(&Path::new(RUNS).join(name), directory.path());
        let folder = Folder::open(directory.path()).expect("it opens");
        let history = folder.file("history.jsonl");
        let recorded = fs::read_to_string(&history).expect("a history");
        fs::write(&history, edit(recorded)).expect("written");
        let mut verdict = checker_verdict::check_path(&history, &Options::default()).unwrap();
        checker_report::add_quotes(&mut verdict, folder.path());
        let verdict = serde_json::to_vec(&verdict).expect("JSON");
        fs::write(folder.file("verdict.json"), verdict).expect("written");

        let mut given = Settings::default();
        given.set(&flags::RUNTIME, RuntimeName::Sim);
        let subject = Subject::open(given, directory.path(), &[], true).expect("valid flags");
        let plan = Plan {
            time_ms: 10_000,
            ..Plan::default()
        };
        let load = |_: &_, _: &_| Ok(Outcome::load(&folder).expect("a stored verdict"));
        let mut ran = subject.execute(Trial::new(plan, 1), load).expect("a run");

        let schedule = fs::read_to_string(folder.file("schedule.toml")).expect("a schedule");
        let schedule: toml::Table = toml::from_str(&schedule).expect("TOML");
        let settings = schedule["run"].as_table().expect("its settings").iter();
        for (name, value) in settings {
            if value.as_bool() == Some(true) || name == "transaction-version" {
                let flag = flags::named(name).expect("a flag");
                let setting = flag.setting(&value.to_string()).expect("a valid value");
                ran.trial.plan.settings.insert(setting);
            }
        }
        Self {
            ran,
            folder: directory,
        }
    }

    fn judged_by(&self, accepted: &Accepted) -> Acceptance {
        accepted.judge(&self.ran, &Settings::default(), &[])
    }

    fn is_accepted(&self) -> bool {
        let acceptance = self.judged_by(&entries_of(KNOWN_BUGS));
        acceptance.unexplained.is_empty()
    }

    fn replace_in_logs(&self, old: &str, new: &str) {
        for log in children(&self.folder.path().join("brokers")) {
            let text = fs::read_to_string(&log).expect("a log");
            fs::write(log, text.replace(old, new)).expect("written");
        }
    }

    fn fingerprints(&self) -> BTreeSet<String> {
        let incidents = self.ran.outcome.verdict.incidents.iter();
        let fingerprints = incidents.filter_map(|incident| incident.fingerprint.as_ref());
        fingerprints.map(ToString::to_string).collect()
    }
}

fn names_of_runs() -> BTreeSet<String> {
    let folders = children(Path::new(RUNS)).filter(|path| path.is_dir());
    folders.map(|path| name_of(&path).to_owned()).collect()
}

#[test]
fn each_run_is_accepted_and_each_entry_accepts_only_its_own_bug() {
    let entries = entries_of(KNOWN_BUGS).entries.into_iter();
    let entries = Vec::from_iter(entries.map(|entry| Accepted {
        entries: vec![entry],
        warnings: Vec::new(),
    }));
    let mut mistakes = Vec::new();
    for name in names_of_runs() {
        let run = Recorded::open(&name);
        let fingerprints = run.fingerprints();
        assert!(!fingerprints.is_empty(), "{name} has no incident");
        if !run.is_accepted() {
            mistakes.push(format!("{name} is not accepted: {fingerprints:?}"));
        }
        let reasons = entries.iter().flat_map(|one| run.judged_by(one).reasons);
        for reason in reasons {
            let bug = reason.split(':').next().expect("a name");
            if !name.split("-and-").any(|part| part.starts_with(bug)) {
                mistakes.push(format!("{name} is accepted as {bug}: {fingerprints:?}"));
            }
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn the_released_file_accepts_the_bugs_that_it_did() {
    let released = entries_of(RELEASED_KNOWN_BUGS);
    for name in [
        "absent-replica",
        "full-index",
        "late-marker",
        "late-produce",
        "overtaken-batch",
        "overtaken-batch-refused",
    ] {
        let unexplained = Recorded::open(name).judged_by(&released).unexplained;
        assert!(unexplained.is_empty(), "{name}: {unexplained:?}");
    }
}

#[test]
fn a_fingerprint_has_the_exception_of_its_partition_but_not_those_of_faults() {
    let expected = "not-whole/follower-stopped/\
        IllegalArgumentException@TimeIndex.maybeAppend,LockUtils.inLock";
    let fingerprints = |name| Vec::from_iter(Recorded::open(name).fingerprints());
    assert_eq!(fingerprints("full-index"), [expected]);
    // Its logs have OutOfOrderSequenceException and InvalidTxnStateException.
    assert_eq!(fingerprints("late-marker"), ["G1a/late-marker"]);
}

#[test]
fn an_entry_with_a_line_of_a_log_needs_that_line_about_its_partition() {
    for (name, old, new) in [
        ("skipped-marker", "find leader endpoint", "connect"),
        ("skipped-marker", "Set(batch-", "Set(other-"),
        ("repeated-abort", "Swapping in", "Discarding"),
        ("full-index", "a full time index", "a closed log"),
        ("lone-marker-and-fenced-retry", ", -1 (cur", ", 7 (cur"),
    ] {
        let run = Recorded::open(name);
        assert!(run.is_accepted(), "{name}");
        run.replace_in_logs(old, new);
        assert!(!run.is_accepted(), "{name} without `{old}`");
    }
}

#[test]
fn a_commit_that_the_new_coordinator_refuses_is_not_the_bug_of_the_old_one() {
    let (of_old, of_new) = (r#""EndTxn","broker":1"#, r#""EndTxn","broker":3"#);
    let edit = |history: String| history.replace(of_old, of_new);
    assert!(!Recorded::with_history("stale-coordinator", edit).is_accepted());
}

#[test]
fn a_fenced_retry_in_a_cleaned_log_needs_exactly_one_unused_epoch() {
    for successor in ["[1005,5]", "[1005,7]"] {
        let edit = |history: String| history.replace("[1005,6]", successor);
        let run = Recorded::with_history("fenced-retry-after-cleaning", edit);
        assert!(!run.is_accepted(), "{successor}");
    }
}

#[test]
fn each_incident_needs_an_entry_but_not_the_same_one() {
    let mut run = Recorded::open("overtaken-batch-refused");
    let other = Recorded::open("late-produce").ran.outcome.verdict.incidents;
    let incidents = &mut run.ran.outcome.verdict.incidents;
    incidents.truncate(1);
    incidents.push(other[0].clone());
    let acceptance = run.judged_by(&entries_of(KNOWN_BUGS));
    assert_eq!(acceptance.anomalies, ["sequence-refused"]);
    assert_eq!(acceptance.reasons.len(), 2);

    let second = &mut run.ran.outcome.verdict.incidents[1];
    second.fingerprint.as_mut().unwrap().rule = "another-rule".to_owned();
    let acceptance = run.judged_by(&entries_of(KNOWN_BUGS));
    assert_eq!(acceptance.unexplained, ["sequence-refused"]);
    assert!(acceptance.of_incidents[0].is_some() && acceptance.of_incidents[1].is_none());
}

#[test]
fn an_anomaly_beside_a_known_bug_remains_unexplained() {
    let mut run = Recorded::open("late-marker");
    let verdict = &mut run.ran.outcome.verdict;
    verdict.incidents[0].findings.push("duplicate/1".to_owned());
    verdict.anomalies.insert("duplicate".to_owned(), 1.into());
    let acceptance = run.judged_by(&entries_of(KNOWN_BUGS));
    assert_eq!(acceptance.unexplained, ["duplicate"]);
    assert_eq!(acceptance.of_incidents[0], None);

    let lacking = |run: &Recorded| {
        let by_reason =
            entries_of(KNOWN_BUGS).lacking_anomalies(&run.ran, &Settings::default(), &[]);
        Vec::from_iter(by_reason)
    };
    let [(reason, anomalies)] = &lacking(&run)[..] else {
        panic!("one entry has the cause");
    };
    assert!(reason.starts_with("late-marker:"), "{reason}");
    assert_eq!(Vec::from_iter(anomalies), ["duplicate"]);

    let incident = &mut run.ran.outcome.verdict.incidents[0];
    incident.fingerprint.as_mut().unwrap().rule = "another-rule".to_owned();
    assert_eq!(lacking(&run), []);
}

#[test]
fn a_suspicion_is_accepted_only_under_the_conditions_of_its_bug() {
    let known_bugs = entries_of(KNOWN_BUGS);
    let accepts = |run: &Recorded, suspicion: &Suspicion| {
        let reason = known_bugs.reason_of_suspicion(suspicion, &run.ran, &Settings::default());
        reason.is_some()
    };
    let (of_full_index, other) = (Recorded::open("full-index"), Recorded::open("late-produce"));
    let with_text = |text: &str| Suspicion::new(text.to_owned(), String::new(), String::new());

    let pending = |state: &str| with_text(&format!("while it already a pending state {state}"));
    assert!(accepts(&other, &pending("PREPARE_EPOCH_FENCE")));
    assert!(!accepts(&other, &pending("PREPARE_COMMIT")));

    let mut overflow = with_text("Attempt to append to a full time index");
    let incident = &of_full_index.ran.outcome.verdict.incidents[0];
    overflow.exception = incident.fingerprint.clone().unwrap().exception;
    assert!(accepts(&of_full_index, &overflow));
    assert!(!accepts(&other, &overflow));
    overflow.exception.as_mut().unwrap().frames[0] = "Log.roll".to_owned();
    assert!(!accepts(&of_full_index, &overflow));
}
