//! A damaged batch shows in health and metrics for as long as it lasts.

use std::os::unix::fs::FileExt;

use super::requests::{fetch, is_served};
use super::running::Running;
use crate::support::wait::wait_until;

#[test]
fn damage_degrades_the_health_until_it_passes() {
    let dir = tempfile::tempdir().expect("a directory");
    let running = Running::start(dir.path(), &[]);
    running.topic("t");
    is_served(&mut running.connect(), "t");
    drop(running);
    let running = Running::start(dir.path(), &[]);
    running.wait_until_led("t");
    let path = dir.path().join("log/00000000000000000000.wal");
    let bytes = std::fs::read(&path).expect("the WAL");
    let at = bytes
        .windows(12)
        .position(|it| it == b"well-behaved")
        .expect("the record");
    let wal = std::fs::File::options()
        .write(true)
        .open(path)
        .expect("the WAL");
    for (byte, health, damaged) in [
        (b"X", "t-0 has records that cannot be read", 1.0),
        (b"w", r#""ok""#, 0.0),
    ] {
        wal.write_all_at(byte, at as u64).expect("written");
        wait_until(health, || {
            running.connect().round_trip(&fetch("t"));
            running.get("/healthz").1.contains(health)
        });
        assert_eq!(
            running.metric(r#"broker_partition_damaged{topic="t",partition="0"}"#),
            damaged
        );
    }
}
