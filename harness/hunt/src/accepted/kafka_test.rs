//! `targets/kafka/known-bugs.toml` against recorded runs of Apache Kafka 4.3.1. Each folder of
//! `tests/kafka-runs` begins with the name of its bug. The name of a second bug follows `-and-`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use checker_base::Options;
use checker_verdict::{Incident, Rule, Verdict};
use harness_run::results::stored::Suspicion;
use ruzstd::decoding::StreamingDecoder;
use tempfile::TempDir;

use super::{Acceptance, Accepted, Context, name_of_bug};

const KNOWN_BUGS: &str = include_str!("../../../../targets/kafka/known-bugs.toml");
/// The same file as two releases had it.
const WITH_SIGNATURES: &str = include_str!("../../../tests/released/16bfaa7/accepted.toml");
const WITH_RULES: &str = include_str!("../../../tests/released/f079fcd/accepted.toml");
const RUNS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka-runs");

fn entries_of(text: &str) -> Accepted {
    let known = Accepted::knowing("known-bugs.toml", KNOWN_BUGS).expect("a valid file");
    known.parse("accepted.toml", text).expect("a valid file")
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
    verdict: Verdict,
    folder: TempDir,
}

impl Recorded {
    fn open(name: &str) -> Self {
        Self::with_history(name, |history| history)
    }

    fn with_history(name: &str, edit: impl Fn(String) -> String) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        unpack(&Path::new(RUNS).join(name), folder.path());
        let history = folder.path().join("history.jsonl");
        let recorded = fs::read_to_string(&history).expect("a history");
        fs::write(&history, edit(recorded)).expect("written");
        let verdict = checker_verdict::check_path(&history, &Options::default()).unwrap();
        Self { verdict, folder }
    }

    fn judged_by(&self, accepted: &Accepted) -> (Acceptance, Vec<Incident>) {
        let mut verdict = self.verdict.clone();
        let acceptance = accepted.judge_folder(&mut verdict, self.folder.path(), &[]);
        (acceptance, verdict.incidents)
    }

    fn is_accepted(&self) -> bool {
        self.judged_by(&entries_of(KNOWN_BUGS)).0.covers_all
    }

    fn replace_in_logs(&self, old: &str, new: &str) {
        for log in children(&self.folder.path().join("brokers")) {
            let text = fs::read_to_string(&log).expect("a log");
            fs::write(log, text.replace(old, new)).expect("written");
        }
    }

    fn fingerprints(&self) -> BTreeSet<String> {
        let (_, incidents) = self.judged_by(&Accepted::default());
        let incidents = incidents.iter();
        let fingerprints = incidents.filter_map(|incident| incident.fingerprint.as_ref());
        fingerprints.map(ToString::to_string).collect()
    }
}

fn names_of_runs() -> BTreeSet<String> {
    let folders = children(Path::new(RUNS)).filter(|path| path.is_dir());
    folders.map(|path| name_of(&path).to_owned()).collect()
}

/// Whether it gave an incident its likely cause, or the one that further evidence has superseded.
fn has_applied(rule: &Rule, incident: &Incident) -> bool {
    let fingerprint = incident.fingerprint.as_ref().expect("a fingerprint");
    let mut conditions = fingerprint.conditions.iter();
    let is_caption = fingerprint.rule == rule.name
        && conditions.all(|name| rule.conditions.contains(&name.as_str()));
    let mut fixed_parts = rule.says.split(['{', '}']).step_by(2);
    let is_superseded = fixed_parts.all(|part| incident.superseded.contains(part));
    rule.anomalies.contains(&fingerprint.anomaly.as_str()) && (is_caption || is_superseded)
}

#[test]
fn each_rule_has_a_stored_history_that_reaches_it() {
    let of_checker = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../checker/tests");
    let folders = [
        "hard-cases",
        "trials",
        "trials/causes",
        "trials/excuses",
        "trials/rules",
    ];
    let mut files = Vec::from_iter(folders.iter().flat_map(|it| children(&of_checker.join(it))));
    let examples = children(&of_checker.join("gallery/kafka")).filter(|path| path.is_dir());
    files.extend(examples.flat_map(|example| children(&example)));
    let runs = names_of_runs().into_iter();
    files.extend(runs.map(|run| Path::new(RUNS).join(run).join("history.jsonl.zst")));
    let mut unreached = Rule::all();
    unreached.retain(|rule| !rule.anomalies.is_empty());
    for file in files.iter().filter(|file| name_of(file).contains(".jsonl")) {
        // Some are stored because they are refused.
        let verdict = checker_verdict::check_path(file, &Options::default());
        for incident in verdict.iter().flat_map(|verdict| &verdict.incidents) {
            unreached.retain(|rule| !has_applied(rule, incident));
        }
    }
    assert_eq!(
        unreached,
        [],
        "add a history to checker/tests/trials/rules, or delete the rule"
    );
}

#[test]
fn each_run_is_named_and_accepted_and_each_entry_accepts_only_its_own_bug() {
    let all = entries_of(KNOWN_BUGS);
    let released = Accepted::default()
        .parse("accepted.toml", WITH_RULES)
        .unwrap();
    assert_eq!([&all.warnings, &released.warnings], [&[""; 0]; 2]);
    let mut mistakes = Vec::new();
    for name in names_of_runs() {
        let run = Recorded::open(&name);
        let (acceptance, incidents) = run.judged_by(&all);
        let is_named = incidents.iter().all(|one| one.known_bug == one.accepted);
        if !acceptance.covers_all || !is_named {
            mistakes.push(format!("{name} is not accepted: {:?}", run.fingerprints()));
        }
        if !run.judged_by(&released).0.covers_all {
            mistakes.push(format!("the released file no longer accepts {name}"));
        }
        let is_own = |bug: &str| name.split("-and-").any(|part| part.starts_with(bug));
        let mut others = Accepted::default();
        others.entries.clone_from(&all.entries);
        others
            .entries
            .retain(|entry| !is_own(name_of_bug(entry.reason())));
        let (by_others, _) = run.judged_by(&others);
        if !by_others.anomalies.is_empty() {
            mistakes.push(format!("{name} is accepted as {:?}", by_others.reasons));
        }
    }
    assert!(mistakes.is_empty(), "{mistakes:#?}");
}

#[test]
fn a_released_signature_accepts_its_bug_or_is_named_with_its_replacement() {
    let released = entries_of(WITH_SIGNATURES);
    for (name, bug) in [
        ("absent-replica", "absent-replica"),
        ("full-index", "full-index"),
        ("late-marker", "late-marker"),
        ("late-produce", "late-produce"),
        ("overtaken-batch", "overtaken-batch"),
        ("overtaken-batch-refused", "overtaken-batch"),
    ] {
        let replacement = format!("`known = \"{bug}\"`");
        let is_named = released
            .warnings
            .iter()
            .any(|one| one.contains(&replacement));
        let is_accepted = Recorded::open(name).judged_by(&released).0.covers_all;
        assert!(is_accepted || is_named, "{name}: {:#?}", released.warnings);
    }
}

#[test]
fn a_fingerprint_has_the_exception_of_its_partition_but_not_those_of_faults() {
    let expected = "not-whole/IllegalArgumentException@TimeIndex.maybeAppend,LockUtils.inLock";
    let fingerprints = |name| Vec::from_iter(Recorded::open(name).fingerprints());
    assert_eq!(fingerprints("full-index"), [expected]);
    // Its logs have OutOfOrderSequenceException and InvalidTxnStateException.
    assert_eq!(fingerprints("late-marker"), ["G1a/late-marker"]);
}

#[test]
fn an_entry_with_a_line_of_a_log_needs_that_line_in_its_place_and_time() {
    for (name, old, new) in [
        ("skipped-marker", "find leader endpoint", "connect"),
        ("skipped-marker", "Set(batch-", "Set(other-"),
        ("skipped-marker", ".0-txn-2,", ".0-txn-9,"),
        ("skipped-marker", " 04:46:5", " 04:47:5"),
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
fn a_search_that_misses_only_an_equal_timestamp_is_another_bug() {
    let edit = |history: String| history.replace("1799037980747", "1799037981546");
    let run = Recorded::with_history("empty-search", edit);
    assert!(run.verdict.anomalies.contains_key("search-skip") && !run.is_accepted());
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
fn a_later_anomaly_is_accepted_only_within_the_scope_and_never_by_a_migrated_entry() {
    let run = Recorded::open("late-marker");
    let with_loss = |file: &str, edit: fn(&mut checker_verdict::Place)| {
        let mut verdict = run.verdict.clone();
        let mut loss = Incident::default();
        loss.findings = vec!["lost-write/1".to_owned()];
        loss.places = verdict.incidents[0].places[..1].to_vec();
        edit(&mut loss.places[0]);
        verdict.incidents.push(loss);
        verdict.anomalies.insert("lost-write".to_owned(), 1.into());
        let acceptance = entries_of(file).judge_folder(&mut verdict, run.folder.path(), &[]);
        acceptance.covers_all
    };
    assert!(with_loss(KNOWN_BUGS, |_| {}));
    assert!(!with_loss(WITH_RULES, |_| {}));
    assert!(!with_loss(KNOWN_BUGS, |place| place.time = Some(0)));
    assert!(!with_loss(KNOWN_BUGS, |place| place.transactional_id = None));
    assert!(!with_loss(KNOWN_BUGS, |place| place.partition =
        Some("other-0".to_owned())));
}

#[test]
fn an_entry_with_anomalies_accepts_no_other_in_its_incident() {
    let mut run = Recorded::open("empty-search");
    run.verdict.incidents[0]
        .findings
        .push("duplicate/1".to_owned());
    run.verdict
        .anomalies
        .insert("duplicate".to_owned(), 1.into());
    let (acceptance, incidents) = run.judged_by(&entries_of(KNOWN_BUGS));
    assert_eq!(acceptance.anomalies, ["search-skip"]);
    assert_eq!(incidents[0].accepted, None);
}

#[test]
fn a_suspicion_is_accepted_only_under_the_conditions_of_its_bug() {
    let (of_full_index, other) = (Recorded::open("full-index"), Recorded::open("late-produce"));
    let accepts = |run: &Recorded, suspicion: &Suspicion| {
        let context = Context {
            logs: Some((run.folder.path(), 0)),
            suspicions: std::slice::from_ref(suspicion),
            ..Context::default()
        };
        let acceptance = entries_of(KNOWN_BUGS).acceptance(&Verdict::default(), &context, &[]);
        acceptance.open_suspicions.is_empty()
    };
    let with_text = |text: &str| Suspicion::new(text.to_owned(), String::new(), String::new());
    assert!(accepts(
        &other,
        &with_text("No in-memory snapshot for epoch N")
    ));
    assert!(!accepts(&other, &with_text("No snapshot")));

    let mut overflow = with_text("Attempt to append to a full time index");
    let (_, incidents) = of_full_index.judged_by(&Accepted::default());
    overflow.exception = incidents[0].fingerprint.clone().unwrap().exception;
    assert!(accepts(&of_full_index, &overflow));
    assert!(!accepts(&other, &overflow));
    overflow.exception.as_mut().unwrap().class = "OutOfMemoryError".to_owned();
    assert!(!accepts(&of_full_index, &overflow));
}
