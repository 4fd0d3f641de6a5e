//! External histories of kinds that have been misjudged, with their correct verdicts
//! (`trials/README.md`).

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value as Json, json};
use tempfile::TempDir;

/// The exit code and output of one command.
struct CommandResult {
    code: i32,
    out: String,
    errors: String,
}

impl CommandResult {
    fn json(&self) -> Json {
        serde_json::from_str(&self.out).unwrap_or_else(|_| panic!("{}", self.errors))
    }
}

fn trial(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/trials")
        .join(name)
}

fn run(command: &str, path: &Path, options: &[&str]) -> CommandResult {
    let mut checker = Command::new(env!("CARGO_BIN_EXE_checker"));
    let output = checker.arg(command).arg(path).args(options).output();
    let output = output.expect("it runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    CommandResult {
        code: output.status.code().expect("it ends by itself"),
        out: text(output.stdout),
        errors: text(output.stderr),
    }
}

fn check(path: &Path, options: &[&str]) -> CommandResult {
    run("check", path, options)
}

/// The verdict as JSON.
fn verdict(path: &Path, options: &[&str]) -> Json {
    check(path, &[options, &["--json"]].concat()).json()
}

fn written(folder: &TempDir, name: &str, text: &str) -> PathBuf {
    let path = folder.path().join(name);
    fs::write(&path, text).expect("it can be written");
    path
}

fn read(name: &str) -> String {
    fs::read_to_string(trial(name)).expect("it is part of the sources")
}

/// Operations as Jepsen prints them, of a history with one map a line.
fn printed(edn: &str) -> String {
    let field = |line: &str, name: &str| {
        let begins = line.find(name).expect("each operation has it") + name.len();
        let mut depth = 0;
        let ends = line[begins..].find(|c| {
            depth += i32::from("[{".contains(c)) - i32::from("]}".contains(c));
            depth < 0 || depth == 0 && c == ','
        });
        line[begins..begins + ends.expect("a map ends")].to_owned()
    };
    let line = |line: &str| {
        let fields = [":process ", ":type ", ":f ", ":value "].map(|name| field(line, name));
        fields.join("\t") + "\n"
    };
    edn.lines().map(line).collect()
}

const PROFILES: [&[&str]; 4] = [
    &[],
    &["--profile", "safe"],
    &["--profile", "acks1"],
    &["--profile", "jepsen"],
];

const AS_WRITTEN: &str = "loss-in-the-last-polls-as-jepsen-writes-it.edn";
const TRUTH: &str = "loss-in-the-last-polls-truth.edn";

#[test]
fn an_invocation_value_is_not_taken_as_a_poll_result() {
    for profile in PROFILES {
        let result = check(&trial(AS_WRITTEN), profile);
        assert_eq!(result.code, 2, "{profile:?}: {}", result.out);
        assert!(
            result.out.starts_with("Unknown: 1 operation"),
            "{}",
            result.out
        );
        assert!(result.out.contains("history.txt"), "{}", result.out);
        assert_eq!(check(&trial(TRUTH), profile).code, 1, "{profile:?}");
    }
    // Messages that such polls may have returned are neither lost nor skipped.
    let passed_by = read(AS_WRITTEN).replace("[[0 0] [1 1] [2 2]]", "[[0 0] [1 1] [9 9]]");
    let folder = tempfile::tempdir().expect("a folder");
    let path = written(&folder, "h.edn", &passed_by);
    let found = verdict(&path, &[]);
    assert!(found["anomalies"].get("lost-write").is_none(), "{found}");
    assert!(found["anomalies"].get("int-poll-skip").is_some(), "{found}");
}

#[test]
fn the_truth_is_taken_from_the_text_beside_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let edn = written(&folder, "history.edn", &read(AS_WRITTEN));
    let txt = written(&folder, "history.txt", &printed(&read(TRUTH)));
    for profile in PROFILES {
        for path in [&edn, &txt, folder.path()] {
            let found = verdict(path, profile);
            let lost = &found["anomalies"]["lost-write"];
            assert_eq!(lost[0]["value"], json!(5), "{profile:?} {path:?}: {found}");
        }
    }
    let printed_text = check(folder.path(), &[]).out;
    assert!(
        printed_text.contains("1 operation returned is taken from"),
        "{printed_text}"
    );
    // The same holds when the history is converted.
    let converted = folder.path().join("converted.jsonl");
    let output = converted.to_str().expect("text");
    assert_eq!(run("convert", &edn, &[output]).code, 0);
    assert_eq!(check(&converted, &[]).code, 1);

    // The text of another run is unusable, which is reported.
    let other = printed(&read(TRUTH)).replace(":poll\t", ":txn\t");
    written(&folder, "history.txt", &other);
    let result = check(&edn, &[]);
    assert_eq!(result.code, 2, "{}", result.out);
    assert!(result.out.contains("was not used"), "{}", result.out);
}

#[test]
fn what_jepsen_prints_is_read_without_its_other_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let text = printed(&read(TRUTH)) + "1\t:info\t:poll\t[[:poll]]\t:timeout\nand why\n";
    let path = written(&folder, "history.txt", &text);
    let found = verdict(&path, &[]);
    assert_eq!(
        found["anomalies"]["lost-write"][0]["value"],
        json!(5),
        "{found}"
    );
    assert_eq!(found["counts"]["ops"], json!(29));
    // The text lacks the extra fields that could excuse a finding.
    let again = "2\t:ok\t:assign\t[9]\n2\t:ok\t:poll\t[[:poll {9 [[0 0]]}]]\n";
    let whole = text.replace("[4 4] [6 6]", "[4 4] [5 5] [6 6]") + again;
    let path = written(&folder, "history.txt", &whole);
    assert_eq!(check(&path, &[]).code, 0, "{}", check(&path, &[]).out);
    // Errors are reported with their position.
    let bad = text.replace("[[:poll {9 [[0 0] [1 1] [2 2]]}]]", "[[:poll {9 [[x 0]]}]]");
    let path = written(&folder, "history.txt", &bad);
    let result = check(&path, &[]);
    let place = format!(
        "line 24, column {}",
        "1\t:ok\t:poll\t[[:poll {9 [[".len() + 1
    );
    assert_eq!(result.code, 65);
    assert!(result.errors.contains(&place), "{}", result.errors);
}

#[test]
fn only_what_was_looked_for_still_stands() {
    for name in ["session-order-circle-nil.edn", "stale-read.edn"] {
        let model = |model| ["--model", "list-append", "--consistency-model", model];
        let found = verdict(&trial(name), &model("serializable"));
        assert_eq!(found["verdict"], json!("valid"), "{name}");
        assert_eq!(found["standing"], json!(["serializable"]), "{name}");
        // A model reported as still standing must hold when it is requested.
        let strict = verdict(&trial(name), &["--model", "list-append"]);
        assert_eq!(strict["verdict"], json!("invalid"), "{name}");
        for standing in strict["standing"].as_array().into_iter().flatten() {
            let standing = standing.as_str().expect("a name");
            let asked = verdict(&trial(name), &model(standing));
            assert_eq!(asked["verdict"], json!("valid"), "{name}: {standing}");
        }
    }
}

#[test]
fn events_are_judged_in_the_order_in_which_they_happened() {
    let sorted = verdict(&trial("two-files-sorted.jsonl"), &[]);
    assert_eq!(sorted["verdict"], json!("valid"));
    for name in ["two-files-one-after-the-other.jsonl", "unsorted.jsonl"] {
        let result = check(&trial(name), &[]);
        assert_eq!(result.code, 0, "{name}: {}", result.out);
        assert!(
            result.out.contains("sorted by time"),
            "{name}: {}",
            result.out
        );
    }
    // A consumer's log before a producer's, with times in milliseconds.
    let folder = tempfile::tempdir().expect("a folder");
    let logs = r#"{"process":1,"type":"invoke","f":"poll","value":[["poll"]],"time":3000}
{"process":1,"type":"ok","f":"poll","value":[["poll",{"x":[[0,1]]}]],"time":4000}
{"process":0,"type":"invoke","f":"send","value":[["send","x",1]],"time":1000}
{"process":0,"type":"ok","f":"send","value":[["send","x",[0,1]]],"time":2000}
"#;
    let result = check(&written(&folder, "h.jsonl", logs), &[]);
    assert_eq!(result.code, 0, "{}", result.out);
    // The times confirm that the message was read before it was sent.
    let early = logs.replace("1000}", "5000}").replace("2000}", "4900}");
    let result = check(&written(&folder, "h.jsonl", &early), &[]);
    assert_eq!(result.code, 1, "{}", result.out);
    // Two runs with separate clocks are not interleaved.
    let run = read("two-files-sorted.jsonl");
    let path = written(
        &folder,
        "h.jsonl",
        &(run.clone() + &run.replace("a-0", "b-0")),
    );
    let result = check(&path, &[]);
    assert_eq!(result.code, 0, "{}", result.out);
    assert!(!result.out.contains("sorted by time"), "{}", result.out);
    // A clock read shortly before the line is written may appear to go backwards.
    let hurried = run.replace("1020000000", "1025000900");
    // Within 29 ms, that could be a step in milliseconds.
    let hurried = hurried.replace("1034000000", "2034000000");
    let path = written(&folder, "h.jsonl", &hurried);
    let result = check(&path, &[]);
    assert_eq!(result.code, 0, "{}", result.out);
    assert!(!result.out.contains("sorted by time"), "{}", result.out);
}

#[test]
fn lists_need_no_names_of_operations_in_either_format() {
    let folder = tempfile::tempdir().expect("a folder");
    let edn = trial("only-committed.edn");
    let json = folder.path().join("h.jsonl");
    assert_eq!(
        run("convert", &edn, &[json.to_str().expect("text")]).code,
        0
    );
    let named = fs::read_to_string(&json).expect("it was written");
    let unnamed = named.replace("\"f\":\"txn\",", "");
    assert_ne!(named, unnamed);
    fs::write(&json, unnamed).expect("it can be written");
    let lists = ["--model", "list-append"];
    let (one, other) = (verdict(&edn, &lists), verdict(&json, &lists));
    assert_eq!(one, other);
    assert_eq!(one["verdict"], json!("invalid"), "{one}");
}

#[test]
fn a_read_needs_no_place_for_its_result() {
    let lists = ["--model", "list-append"];
    let with = verdict(&trial("session-order-circle-nil.edn"), &lists);
    assert_eq!(verdict(&trial("session-order-circle.edn"), &lists), with);
}

#[test]
fn registers_are_refused_where_they_stand() {
    let lists = ["--model", "list-append"];
    for (name, at) in [
        ("registers.edn", (1, ":w 1 2")),
        ("second-line.edn", (2, ":w 2 2")),
        ("second-line.jsonl", (2, "\"w\",2,2")),
    ] {
        let text = read(name);
        let line = text.lines().nth(at.0 - 1).expect("a line");
        let column = line.find(at.1).expect("it is there") + 1;
        let result = check(&trial(name), &lists);
        assert_eq!(result.code, 65, "{name}");
        let place = format!("{name}, line {}, column {column}:", at.0);
        assert!(result.errors.contains(&place), "{}", result.errors);
        assert!(result.errors.contains("registers"), "{}", result.errors);
    }
}

#[test]
fn a_run_in_which_nothing_was_acknowledged_proves_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let refused = r#"{"process":0,"type":"fail","f":"send","value":[["send","x",1]]}"#;
    let path = written(&folder, "h.jsonl", refused);
    for profile in PROFILES {
        let result = check(&path, profile);
        assert_eq!(result.code, 2, "{profile:?}: {}", result.out);
    }
}

#[test]
fn an_error_that_proves_nothing_is_no_failure() {
    for (name, error) in [
        ("called-failed-request-timed-out.jsonl", "REQUEST_TIMED_OUT"),
        (
            "called-failed-not-enough-replicas-after-append.jsonl",
            "NOT_ENOUGH_REPLICAS_AFTER_APPEND",
        ),
    ] {
        let result = check(&trial(name), &[]);
        assert_eq!(result.code, 1, "{name}: {}", result.out);
        assert!(verdict(&trial(name), &[])["anomalies"].get("G1a").is_some());
        let hint = format!("{error} means that");
        assert!(result.out.contains(&hint), "{}", result.out);
        assert!(result.out.contains("record `info`"), "{}", result.out);
        let explained = run("explain", &trial(name), &["G1a"]);
        assert!(explained.out.contains(&hint), "{}", explained.out);
    }
}

#[test]
fn a_topic_that_is_made_again_wants_new_keys() {
    let name = trial("topic-made-again.jsonl");
    let result = check(&name, &[]);
    assert_eq!(result.code, 1, "{}", result.out);
    assert!(
        verdict(&name, &[])["anomalies"]
            .get("inconsistent-offsets")
            .is_some()
    );
    assert!(result.out.contains("new keys"), "{}", result.out);
}

#[test]
fn json_need_not_stand_one_event_a_line() {
    let folder = tempfile::tempdir().expect("a folder");
    for name in ["array.json", "pretty.json"] {
        let result = check(&trial(name), &[]);
        assert_eq!(result.code, 0, "{name}: {}{}", result.out, result.errors);
        assert_eq!(
            verdict(&trial(name), &[])["counts"]["acknowledged"],
            json!(5)
        );
        for output in ["h.edn", "h.jsonl"] {
            let output = folder.path().join(output);
            let converted = run("convert", &trial(name), &[output.to_str().expect("text")]);
            assert_eq!(converted.code, 0, "{}", converted.errors);
            let text = fs::read_to_string(&output).expect("it was written");
            assert_eq!(
                text.lines().filter(|line| !line.trim().is_empty()).count(),
                6
            );
            assert_eq!(check(&output, &[]).code, 0);
        }
    }
}

#[test]
fn anomalies_are_forbidden_without_a_model() {
    let lists = ["--model", "list-append", "--anomalies"];
    let stale = trial("stale-read.edn");
    let only = |names: &'static str| check(&stale, &[&lists[..], &[names]].concat());
    let result = only("G0,G1a");
    assert_eq!(result.code, 0, "{}", result.out);
    assert!(result.out.contains("no G0 and no G1a"), "{}", result.out);
    let result = only("G-single-item-realtime");
    assert_eq!(result.code, 1, "{}", result.out);
    // With a model, it has to hold as well.
    let both = [
        "--anomalies",
        "G0",
        "--consistency-model",
        "strict-serializable",
    ];
    assert_eq!(check(&stale, &[&lists[..2], &both[..]].concat()).code, 1);
}

#[test]
fn offsets_may_be_nanoseconds_or_ids() {
    let folder = tempfile::tempdir().expect("a folder");
    let begin: i64 = 1_798_000_000_000_000_000;
    for step in [40_000, 4_194_304, 60_000_000_000] {
        let records: Vec<Json> = (0..9).map(|at| json!([begin + at * step, at])).collect();
        let sent: Vec<Json> = records.iter().map(|r| json!(["send", "x", r])).collect();
        let events = [
            json!({"process": 0, "type": "ok", "f": "send", "value": sent}),
            json!({"process": 1, "type": "ok", "f": "poll", "value": [["poll", {"x": records}]]}),
        ];
        let text = events.map(|event| event.to_string()).join("\n");
        let path = written(&folder, "h.jsonl", &text);
        let result = check(&path, &[]);
        assert_eq!(result.code, 0, "{}", result.out);
        // A lost message is still found.
        let polled = format!(",[{},4]", begin + 4 * step);
        let at = text.rfind(&polled).expect("it was read");
        let lost = format!("{}{}", &text[..at], &text[at + polled.len()..]);
        assert_eq!(check(&written(&folder, "h.jsonl", &lost), &[]).code, 1);
    }
}

#[test]
fn a_read_proves_presence_despite_the_reported_end_offset() {
    let name = trial("a-stale-end-is-no-loss.jsonl");
    let found = verdict(&name, &[]);
    let types: Vec<_> = found["anomalies"]
        .as_object()
        .expect("types")
        .keys()
        .collect();
    assert_eq!(types, ["stale-watermark"], "{found}");
    assert!(!check(&name, &[]).out.contains("lost"));
}

/// Asserts the exit code, and that the sentence contains `words`.
#[track_caller]
fn assert_sentence(path: &Path, code: i32, words: &str) -> Json {
    let result = check(path, &["--json"]);
    let verdict = result.json();
    assert_eq!(result.code, code, "{verdict}");
    let sentence = verdict["sentence"].as_str().expect("a sentence");
    assert!(sentence.contains(words), "{sentence}");
    verdict
}

#[test]
fn the_last_stable_offset_bounds_reads_and_explains_a_stall() {
    assert_sentence(
        &trial("read-past-lso.jsonl"),
        1,
        "past the last stable offset",
    );
    let words = "the last stable offset of a stayed at 2";
    assert_sentence(&trial("hanging-transaction.jsonl"), 4, words);
}

#[test]
fn retention_explains_only_records_that_are_old_enough() {
    let fresh = assert_sentence(&trial("retention-takes-fresh-records.jsonl"), 1, "");
    assert_eq!(fresh["totals"], json!({"wrong-log-start": 1, "unseen": 2}));
    assert_sentence(&trial("retention-fine.jsonl"), 0, "Valid");
    let folder = TempDir::new().expect("a folder");
    let no_retention = read("retention-takes-fresh-records.jsonl").replace("3600000", "unknown");
    let no_retention = written(&folder, "untold.jsonl", &no_retention);
    assert_sentence(&no_retention, 2, "the topic's retention is unknown");
}

#[test]
fn logs_with_several_clocks_are_refused() {
    let result = check(&trial("two-hosts-five-ms-apart.jsonl"), &[]);
    assert_eq!(result.code, 65, "{}", result.out);
    assert!(result.errors.contains("clock"), "{}", result.errors);
}

#[test]
fn messages_that_nobody_tried_to_read_are_not_a_stall() {
    let result = check(&trial("first-acknowledgement-too-late.jsonl"), &[]);
    assert_eq!(result.code, 2, "{}", result.out);
}

#[test]
fn the_reason_for_a_missing_message_is_explained_traced_and_reported() {
    let history = trial("../hard-cases/deleted-as-requested.jsonl");
    let reason = "client requested its deletion. Operation";
    let explained = run("explain", &history, &["missing"]);
    assert!(explained.out.contains(reason), "{}", explained.out);
    let missing = &run("explain", &history, &["missing", "--json"]).json()["missing"][0];
    assert_eq!(missing["reason"]["excuse"], "delete-records");

    let (key, value) = (
        missing["key"].as_str().expect("a key"),
        missing["first"].to_string(),
    );
    let traced = run("trace", &history, &["--key", key, "--value", &value]);
    assert!(
        traced.out.contains(reason),
        "{}{}",
        traced.out,
        traced.errors
    );

    let folder = TempDir::new().expect("a folder");
    fs::copy(&history, folder.path().join("history.jsonl")).expect("a disk");
    assert_eq!(run("report", folder.path(), &[]).code, 0);
    let page = fs::read_to_string(folder.path().join("report.html")).expect("a report");
    assert!(page.contains(reason));
}

#[test]
fn a_watermark_that_goes_back_is_found_without_leader_epochs() {
    let with = assert_sentence(&trial("end-goes-back-with-epochs.jsonl"), 1, "");
    let without = assert_sentence(&trial("end-goes-back-without-epochs.jsonl"), 1, "");
    assert_eq!(with["totals"], without["totals"]);
    assert_eq!(
        without["not-checked"]["dual-leader"],
        "the brokers report no leader epochs"
    );
    assert!(with["not-checked"]["dual-leader"].is_null());
}

#[test]
fn an_aborted_message_counts_once_however_often_it_is_read() {
    assert_sentence(
        &trial("one-aborted-message-counted-twice.jsonl"),
        1,
        "1 message of an aborted or failed write was polled",
    );
}

const UNREAD: &str = r#"{"process":0,"type":"invoke","f":"send","value":[["send","KEY",1],["send","KEY",2]]}
{"process":0,"type":"ok","f":"send","value":[["send","KEY",[0,1]],["send","KEY",[1,2]]]}
{"process":1,"type":"invoke","f":"poll","value":[["poll"]]}
{"process":1,"type":"ok","f":"poll","value":[["poll",{"KEY":[[0,1]]}]]}
"#;

#[test]
fn a_history_whose_recorder_was_killed_is_not_invalid() {
    let folder = TempDir::new().expect("a folder");
    let event = |f: &str, value: Json| {
        format!(
            "{}\n",
            json!({"process": "sampler", "type": "ok", "f": f, "value": value})
        )
    };
    let killed =
        event("config", json!({"final-phase": "end"})) + &event("phase", json!("main")) + UNREAD;
    assert_sentence(&written(&folder, "killed.jsonl", &killed), 2, "was killed");
    let whole = killed + &event("phase", json!("end"));
    assert_sentence(&written(&folder, "whole.jsonl", &whole), 4, "never polled");
}

#[test]
fn a_check_that_could_not_have_failed_says_so() {
    let printed_text = check(&trial("retention-fine.jsonl"), &[]).out;
    let (_, listed) = printed_text.split_once("Not checked:").expect("a section");
    assert!(
        listed.contains("wrongly-fenced: there were no transactions"),
        "{printed_text}"
    );
}

#[test]
fn a_key_is_no_command_to_a_terminal_or_a_runner() {
    let folder = TempDir::new().expect("a folder");
    let key = r"a\n::error::x\u001b[2J##[error]";
    let lost = UNREAD.replace("[[0,1]]}", "[[1,2]]}").replace("KEY", key);
    let path = written(&folder, "history.jsonl", &lost);
    for result in [
        check(&path, &[]),
        run("trace", &path, &["--key", "z", "--value", "1"]),
    ] {
        let printed_text = result.out + &result.errors;
        assert!(printed_text.contains("::error::x"), "{printed_text}");
        assert!(
            !printed_text.contains("\n::")
                && !printed_text.contains('\u{1b}')
                && !printed_text.contains("##["),
            "{printed_text}"
        );
    }
}

#[test]
fn utf_16_gives_the_same_verdict() {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("history.jsonl");
    let bytes: Vec<u8> = format!("\u{feff}{UNREAD}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    fs::write(&path, bytes).expect("it can be written");
    let wide = check(&path, &[]);
    fs::write(&path, UNREAD).expect("it can be written");
    let plain = check(&path, &[]);
    assert!(plain.code < 64, "{}", plain.errors);
    assert_eq!((wide.code, wide.errors), (plain.code, plain.errors));
}

#[test]
fn a_line_that_is_too_long_for_the_memory_is_refused_with_the_limit() {
    let script =
        "head -c 1000000000 /dev/zero | tr '\\0' a | (ulimit -v 2000000; exec \"$0\" check -)";
    let mut sh = Command::new("sh");
    let output = sh
        .args(["-c", script, env!("CARGO_BIN_EXE_checker")])
        .output()
        .expect("it runs");
    let printed_text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(65), "{printed_text}");
    assert!(
        printed_text.contains("512 MiB") || printed_text.contains("536870912"),
        "{printed_text}"
    );
}

#[test]
fn only_what_kafka_allows_is_excused() {
    for (name, anomaly) in [
        ("v1-retried-commit-lost", "lost-write"),
        ("v1-retried-commit-torn", "torn-transaction"),
        ("v1-retried-abort-visible", "G1a"),
        ("v1-many-commits-lost-no-abort", "lost-write"),
        ("v1-every-abort-visible", "G1a"),
        ("v1-last-commits-lost", "vanished"),
        ("v1-offsets-lost-all-processed-twice", "double-consume"),
        (
            "offset-back-to-fenced-generation",
            "committed-offset-regression",
        ),
        ("compact-only-deleted-by-size", "wrong-log-start"),
        ("compact-only-deleted-by-time", "wrong-log-start"),
        ("value-lost-behind-unstored-tombstone", "lost-write"),
        ("value-deleted-by-aborted-tombstone", "lost-write"),
        ("deleted-key-back", "resurrected-key"),
        ("log-emptied-under-retention-bytes", "wrong-log-start"),
    ] {
        let found = verdict(&trial(&format!("excuses/{name}.jsonl")), &[]);
        assert_eq!(found["verdict"], "invalid", "{name}");
        assert!(
            found["anomalies"].get(anomaly).is_some(),
            "{name}: {}",
            found["totals"]
        );
    }
    let folder = tempfile::tempdir().expect("a folder");
    let (compact, both) = (r#""compact""#, r#""compact,delete""#);
    for (name, from, to) in [
        ("v1-late-abort-tears-next", "", ""),
        ("v1-late-commit-shows-next", "", ""),
        ("late-offset-commit", "", ""),
        ("compact-only-deleted-by-size", compact, both),
        ("compact-only-deleted-by-time", compact, both),
        ("value-lost-behind-unstored-tombstone", "86400000", "10"),
    ] {
        let text = read(&format!("excuses/{name}.jsonl")).replace(from, to);
        let found = verdict(&written(&folder, "history.jsonl", &text), &[]);
        assert_eq!(found["verdict"], "valid", "{name}: {}", found["sentence"]);
    }
}

#[test]
fn what_is_excused_is_counted_and_told_once() {
    let found = verdict(&trial("excuses/v1-late-abort-tears-next.jsonl"), &[]);
    assert_eq!(found["excused"]["lost-write"], 1);
    assert_eq!(found["excused"]["torn-transaction"], 1);
    let sentence = found["sentence"].as_str().expect("text");
    assert_eq!(sentence.matches("was lost").count(), 1, "{sentence}");
}
