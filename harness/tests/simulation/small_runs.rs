//! Logic that all runtimes share, shown by one small run each.

use crate::binary::{assert_exit, assert_runs, harness, run};

const LIGHT: &str = "--runtime sim --messages 100 --batch 10 --rate 50 --size 100 --producers 2 \
                     --partitions 3 --trickles 3";

#[test]
fn confidence_gives_no_bound_for_one_run() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "--runtime sim --nemesis none --members 0 --time 1 --messages 50 --seed 1";
    assert_exit(&run(flags, out.path()), 0, "1 run: 1 valid");
    let expected = "  the only run of this setup was clean\nA confidence bound needs 10";
    assert_runs(harness("confidence").arg(out.path()), 0, expected);
}

#[test]
fn a_single_broker_can_be_paused() {
    let out = tempfile::tempdir().expect("temp dir");
    let flags = "--brokers 1 --nemesis pause --time 12 --seed 1";
    assert_exit(
        &run(&format!("{flags} {LIGHT}"), out.path()),
        0,
        "replication was not tested",
    );
}
