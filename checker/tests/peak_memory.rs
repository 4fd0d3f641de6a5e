//! The reader's peak memory. It is measured for the whole process, so this program has one test:
//! a second one would run beside it, and count.

use std::fs;
use std::io::Write;

use checker_history::compression::Output;
use checker_history::read::read_path;

#[test]
fn a_small_file_that_unpacks_to_a_huge_one_is_read_piece_by_piece() {
    let folder = tempfile::tempdir().expect("a folder");
    let before = peak_kib();
    // Blank lines compressed to less than a megabyte. Covers each format and each compression, and
    // with `CHECKER_EXHAUSTIVE=1` every pair.
    let lines = b"\n".repeat(1 << 20);
    let (files, megabytes) = match std::env::var_os("CHECKER_EXHAUSTIVE") {
        Some(_) => (4, 240),
        None => (2, 120),
    };
    let names = [
        "bomb.jsonl.zst",
        "bomb.edn.gz",
        "bomb.jsonl.gz",
        "bomb.edn.zst",
    ];
    for name in &names[..files] {
        let path = folder.path().join(name);
        let mut output = Output::create(&path).expect("a file");
        for _ in 0..megabytes {
            output.write_all(&lines).expect("written");
        }
        output.finish().expect("finished");
        assert!(
            fs::metadata(&path).expect("there").len() < 4 << 20,
            "{name}"
        );
        let history = read_path(&path).expect("blank lines are no error");
        assert_eq!(history.events, 0, "{name}");
    }
    let grown = peak_kib().saturating_sub(before);
    assert!(grown < 80 << 10, "{grown} KiB");
}

/// This process's peak memory in KiB, or 0 if the system does not report it.
fn peak_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let number = peak.and_then(|peak| peak.trim().trim_end_matches(" kB").parse().ok());
    number.unwrap_or(0)
}
