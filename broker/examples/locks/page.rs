//! Generates the "Locks" section of the README beside it: each lock's rank, purpose and
//! statistics.

use std::fmt::Write;
use std::time::Duration;

use broker_runtime::locks::{Entry, LockStats, REGISTRY, lock_stats};

/// The part of a row that does not depend on a measurement.
fn known(entry: &Entry) -> String {
    let Entry {
        name,
        rank,
        file,
        guards,
        ..
    } = entry;
    format!("| {rank} | {name} | `{file}` | {guards} |")
}

fn time(span: Duration) -> String {
    match span.as_nanos() {
        0 => "-".to_owned(),
        nanos if nanos < 10_000 => format!("{nanos} ns"),
        nanos if nanos < 10_000_000 => format!("{} µs", nanos / 1000),
        nanos => format!("{} ms", nanos / 1_000_000),
    }
}

/// Renders the section with this process's statistics. `load` describes the workload.
pub fn page(load: &str) -> String {
    let mut out = format!(
        "## Locks\n\n\
         This section is written by `cargo run -p broker --example locks`.\n\n\
         A thread takes locks in ascending order only. Debug builds panic otherwise, and \
         report any wait of ten seconds along with the holder. An append takes `wal-queue` \
         once a batch. Fetch, ListOffsets and Metadata read published views, and take no lock \
         except `wal-opened` to open a WAL file; \
         `broker/tests/replication/reading.rs` checks that. `/metrics` has \
         the same figures as `broker_lock_*`, with times in seconds.\n\n\
         Measured: {load}\n\n\
         | order | label in metrics | where | what it guards | taken | had to wait | \
         longest wait | longest hold |\n\
         |---|---|---|---|---|---|---|---|\n"
    );
    let mut entries: Vec<_> = REGISTRY.iter().collect();
    entries.sort_by_key(|entry| entry.rank);
    for entry in entries {
        let LockStats {
            taken,
            waited,
            longest_wait,
            longest_hold,
            ..
        } = lock_stats(entry.lock);
        let (wait, hold) = (time(longest_wait), time(longest_hold));
        // Writing into a string cannot fail.
        let _ = writeln!(
            out,
            "{} {taken} | {waited} | {wait} | {hold} |",
            known(entry)
        );
    }
    out
}
