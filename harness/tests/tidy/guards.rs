//! Rules on purity, seams and locks, which let the shipped broker run in a model and a simulation.

use crate::crates;
use crate::source::Source;

/// Pure files in crates that also have side effects.
const PURE_FILES: &[&str] = &[
    "broker/meta/src/sessions.rs",
    "broker/meta/src/voter_recovery.rs",
    "nemesis/core/src/draw.rs",
    "nemesis/core/src/schedule.rs",
    "nemesis/core/src/schedule/timeline.rs",
];

fn is_broker(source: &Source) -> bool {
    crates::of(&source.path)
        .is_some_and(|known| known.part() == "broker" && known.dir != "broker/model")
}

const IMPURE: &[&str] = &[
    "tokio::",
    "Instant",
    "SystemTime",
    "std::fs",
    "TcpStream",
    "TcpListener",
    "UdpSocket",
    "ToSocketAddrs",
    "rand::rng",
    "redb::",
    "broker_runtime",
    "std::thread",
];

pub fn purity(source: &Source) -> Vec<String> {
    let pure_crate = crates::of(&source.path).is_some_and(|known| known.pure);
    if !pure_crate && !PURE_FILES.contains(&source.path.as_str()) {
        return Vec::new();
    }
    let mut breaches = Vec::new();
    for (at, line) in source.production() {
        for import in IMPURE.iter().filter(|import| line.contains(**import)) {
            breaches.push(source.breach(at, &format!("a pure core uses `{import}`")));
        }
    }
    breaches
}

/// APIs that only some broker files may use: (text, allowed paths, fix).
const SEAMS: &[(&str, &[&str], &str)] = &[
    (
        "tokio::spawn(",
        &["broker/runtime/src/exec.rs", "broker/runtime/src/sim/"],
        "start tasks through `exec`",
    ),
    (
        "thread::spawn(",
        &["broker/runtime/src/exec.rs"],
        "start threads through `exec`",
    ),
    (
        "thread::Builder",
        &["broker/runtime/src/exec.rs"],
        "start threads through `exec`",
    ),
    (
        "spawn_blocking(",
        &[],
        "blocking work has threads of its own (`exec`)",
    ),
    (
        "tokio::net::",
        &["broker/runtime/src/net/"],
        "sockets are in `net`",
    ),
    (
        "std::net::Tcp",
        &["broker/runtime/src/net/"],
        "sockets are in `net`",
    ),
    (
        "std::fs::",
        &["broker/runtime/src/storage/"],
        "files are in `storage`",
    ),
    ("tokio::fs", &[], "files are in `storage`"),
    (
        ".datasync(",
        &["broker/log/src/wal", "broker/runtime/src/storage/"],
        "only the WAL syncs",
    ),
    (
        "std::time::Instant",
        &["broker/runtime/src/exec.rs", "broker/runtime/src/locks"],
        "time is tokio's, or passed in",
    ),
    ("rand::rng()", &[], "randomness comes from the seed"),
    ("futures::select!", &[], "its order is not seeded"),
];

pub fn seams(source: &Source) -> Vec<String> {
    if !is_broker(source) {
        return Vec::new();
    }
    let mut breaches = Vec::new();
    for (at, line) in source.production() {
        for (text, allowed, mend) in SEAMS {
            let excused = allowed.iter().any(|path| source.path.starts_with(path));
            if line.contains(text) && !excused {
                breaches.push(source.breach(at, &format!("`{text}`: {mend}")));
            }
        }
    }
    breaches
}

/// Only the broker's own locks have a name, a rank in the lock order and metrics. Simulated disks
/// and machines are exempt, because they are not part of the broker.
pub fn locks(source: &Source) -> Vec<String> {
    const EXCUSED: &[&str] = &[
        "broker/runtime/src/locks",
        "broker/runtime/src/sim/",
        "broker/runtime/src/storage/memory.rs",
    ];
    let excused = EXCUSED.iter().any(|path| source.path.starts_with(path));
    if !is_broker(source) || excused {
        return Vec::new();
    }
    let mut breaches = Vec::new();
    let mut statement = String::new();
    for (at, line) in source.production() {
        statement.push_str(line);
        let foreign = ["std::sync", "tokio::sync", "parking_lot"]
            .iter()
            .any(|home| statement.contains(home));
        let lock = ["Mutex", "RwLock", "Condvar"]
            .iter()
            .any(|name| statement.contains(name));
        if foreign && lock {
            breaches.push(source.breach(at, "a lock that is not of `broker_runtime::locks`"));
        }
        if line.contains([';', '{', '}']) && !line.ends_with("::{") || foreign && lock {
            statement.clear();
        }
    }
    breaches
}

/// Crates that report through events and `notice!`, and leave the terminal to the command line.
const SILENT: &[&str] = &[
    "harness/kafka",
    "harness/cluster",
    "harness/workload",
    "harness/run",
    "harness/hunt",
];
/// Their modules that are the commands `index` and `confidence`.
const COMMANDS: [&str; 2] = ["harness/hunt/src/index/", "harness/run/src/results/"];

pub fn printing(source: &Source) -> Vec<String> {
    if COMMANDS.iter().any(|path| source.path.starts_with(path)) {
        return Vec::new();
    }
    let is_silent = crates::of(&source.path).is_some_and(|known| SILENT.contains(&known.dir));
    let macros = ["print!", "println!", "to_stdout", "to_stderr"];
    let prints = |line: &str| is_silent && macros.iter().any(|name| line.contains(name));
    let lines = source.production().filter(|(_, line)| prints(line));
    lines
        .map(|(at, _)| source.breach(at, "it prints: emit an event, or use `notice!`"))
        .collect()
}

/// What would record a stall without the proof that `Recorder::stall` wants.
const STALLS: &[&str] = &[
    "APPLICATION_STALLED",
    "BROKER_UNAVAILABLE",
    "CLIENT_STALLED",
    "WRITES_BLOCKED",
];

pub fn stalls(source: &Source) -> Vec<String> {
    let is_guarded = source.path.starts_with("harness/")
        && !source.path.starts_with("harness/tests/")
        && source.path != "harness/base/src/history/stall.rs";
    let names_one = |line: &str| is_guarded && STALLS.iter().any(|name| line.contains(name));
    let lines = source.production().filter(|(_, line)| names_one(line));
    lines
        .map(|(at, _)| source.breach(at, "wait for a limit, and use `Recorder::stall`"))
        .collect()
}

/// With a glob, every new item of an inner crate would be released.
pub fn exports(source: &Source) -> Vec<String> {
    let is_library = ["broker/src/", "harness/src/"]
        .iter()
        .any(|folder| source.path.starts_with(folder));
    let is_glob = |line: &str| line.trim_start().starts_with("pub use ") && line.contains('*');
    let globs = source
        .production()
        .filter(|(_, line)| is_library && is_glob(line));
    globs
        .map(|(at, _)| source.breach(at, "export each released item by its name"))
        .collect()
}

/// The files that read the words of another program, or of a released format.
const READERS_OF_FOREIGN_TEXT: &[&str] = &[
    "checker/history/src/upgrade.rs",
    // The errors of librdkafka, as histories store them.
    "checker/analysis/src/evidence/received_errors.rs",
    // Key files, and the logs of brokers.
    "checker/verdict/src/incident/fingerprint/exception.rs",
    "harness/kafka/src/security/",
    "harness/src/bundle/excerpts.rs",
    "harness/cluster/src/runtime/data.rs",
    // The errors of kubectl, Docker, serde and clap.
    "harness/base/src/source.rs",
    "harness/cluster/src/kubernetes/kubectl.rs",
    "harness/cluster/src/runtime/docker/",
    "harness/options/src/schedules/fault.rs",
    "harness/options/src/settings/mod.rs",
    // The log of librdkafka.
    "harness/workload/src/clients/reports.rs",
    "harness/workload/src/clients/transaction_log.rs",
];

/// Rewording a message must not change what the program does.
pub fn sentences(source: &Source) -> Vec<String> {
    #[rustfmt::skip]
    const TESTS: [&str; 10] = [
        ".contains(", ".starts_with(", ".ends_with(", "== ", "!= ", ".strip_prefix(",
        ".strip_suffix(", ".split_once(", ".trim_start_matches(", ".trim_end_matches(",
    ];
    let mut readers = READERS_OF_FOREIGN_TEXT.iter();
    if readers.any(|path| source.path.starts_with(path)) {
        return Vec::new();
    }
    let has_two_words = |text: &str| {
        let is_word = |word: &&str| word.len() > 1 && word.chars().all(char::is_lowercase);
        text.split(' ').filter(is_word).count() >= 2
    };
    let tests_for_words = |line: &str| {
        let arguments = TESTS.iter().flat_map(|test| line.split(test).skip(1));
        let mut literals = arguments.filter_map(|rest| rest.strip_prefix('"')?.split('"').next());
        literals.any(has_two_words)
    };
    let lines = source
        .production()
        .filter(|(_, line)| tests_for_words(line));
    lines
        .map(|(at, _)| source.breach(at, "a sentence steers the program: use a type"))
        .collect()
}

#[test]
fn a_planted_glob_or_sentence_is_found() {
    let planted = |text| Source::new("harness/src/planted.rs", text);
    assert_eq!(exports(&planted("pub use harness_base::exit::*;")).len(), 1);
    assert_eq!(
        sentences(&planted("why.contains(\"the latest offset is\")")).len(),
        1
    );
    assert!(sentences(&planted("name.starts_with(\"list-offsets/\")")).is_empty());
}

#[test]
fn a_planted_breach_is_found_in_each_crate() {
    for known in crates::CRATES {
        let planted = |text| Source::new(&format!("{}/src/planted.rs", known.dir), text);
        let impure = purity(&planted("use tokio::time;"));
        assert_eq!(impure.len(), usize::from(known.pure), "{}", known.dir);
        let prints = printing(&planted("eprintln!();")).len();
        assert_eq!(prints, usize::from(SILENT.contains(&known.dir)));
        if known.part() == "broker" && known.dir != "broker/model" {
            assert_eq!(seams(&planted("tokio::spawn(async {});")).len(), 1);
            assert_eq!(locks(&planted("a: tokio::sync::Mutex<u8>,")).len(), 1);
            assert_eq!(
                locks(&planted("use std::sync::{\n    Arc,\n    Mutex,\n};")).len(),
                1
            );
            assert!(locks(&planted("use broker_runtime::locks::{Lock, Mutex};")).is_empty());
        }
    }
}

#[test]
fn no_guard_names_a_file_that_is_gone() {
    let files = crate::source::files();
    let seams = SEAMS.iter().flat_map(|(_, allowed, _)| *allowed);
    for path in PURE_FILES
        .iter()
        .chain(seams)
        .chain(READERS_OF_FOREIGN_TEXT)
    {
        assert!(files.iter().any(|file| file.starts_with(path)), "{path}");
    }
}
