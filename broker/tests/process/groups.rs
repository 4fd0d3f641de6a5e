//! Consumer groups with a real client, and the memory cost of many groups.

use std::process::Command;

use test_needs::needs;

use super::running::Running;
use crate::support::hex::hex;
use crate::support::wait::wait_until;

const GROUPS: usize = 10_000;

/// OffsetCommit v2 of ten partitions of `t`: the group's number is their offset.
fn commit(group: usize) -> Vec<u8> {
    let partitions: Vec<_> = (0..10)
        .map(|at| format!("{at:08x} {group:016x} 0000"))
        .collect();
    hex(&[
        "0008 0002 00000001 ffff 0005",
        &format!("'{group:05}'"),
        "ffffffff 0000 ffffffffffffffff 00000001 0001",
        "'t'",
        "0000000a",
        &partitions.join(" "),
    ])
}

#[test]
fn ten_thousand_groups_with_ten_offsets_each_take_less_than_300_mb() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut broker = Running::start(dir.path(), &[]);
    let mut connection = broker.connect();
    connection.round_trip(&hex(&[
        "0013 0002 00000001 ffff 00000001 0001",
        "'t'",
        "0000000a 0001 00000000 00000000 00007530 00",
    ]));
    let find = hex(&["000a 0000 00000001 ffff 0001", "'g'"]);
    wait_until("a coordinator", || {
        connection.round_trip(&find)[4..6] == [0, 0]
    });
    for first in (0..GROUPS).step_by(200) {
        let mut open: Vec<_> = (first..first + 200).collect();
        wait_until("commits", || {
            open.iter()
                .for_each(|group| connection.send(&commit(*group)));
            open.retain(|_| !connection.receive().ends_with(&[9, 0, 0]));
            open.is_empty()
        });
    }
    let serving = broker.resident_bytes();
    broker.kill();
    let broker = Running::start(dir.path(), &[]);
    let mut connection = broker.connect();
    for group in (0..GROUPS).step_by(97) {
        let fetch = hex(&[
            "0009 0001 00000001 ffff 0005",
            &format!("'{group:05}'"),
            "00000001 0001",
            "'t'",
            "00000001 00000009",
        ]);
        let mut response = Vec::new();
        wait_until("an answer", || {
            response = connection.round_trip(&fetch);
            response.ends_with(&[0, 0])
        });
        assert!(
            response.ends_with(&hex(&[&format!("{group:016x} 0000 0000")])),
            "{group}"
        );
    }
    let restarted = broker.resident_bytes();
    println!("resident bytes: {serving}, and {restarted} after a restart");
    assert!(serving.max(restarted) < 300_000_000);
}

/// Subscribing, committing and beginning a transaction all end without hanging.
#[needs(kcat)]
#[test]
fn kcat_reads_in_a_group_and_goes_on_where_it_committed() {
    let dir = tempfile::tempdir().expect("a directory");
    let broker = Running::start(dir.path(), &["--group-initial-rebalance-delay-ms", "0"]);
    broker.topic("t");
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/compat/kcat"))
        .env("BROKERS", broker.client.to_string())
        .env("SCRATCH", dir.path())
        .output()
        .expect("the script starts");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn with_kafkas_defaults_a_group_has_room_for_eighteen_thousand_offsets() {
    const PARTITIONS: i32 = 2_000;
    let dir = tempfile::tempdir().expect("a directory");
    let broker = Running::start(dir.path(), &["--defaults", "kafka"]);
    let mut connection = broker.connect();
    connection.round_trip(&hex(&[
        "0013 0002 00000001 ffff 00000001 0001",
        "'t'",
        &format!("{PARTITIONS:08x} 0001 00000000 00000000 00007530 00"),
    ]));
    let find = hex(&["000a 0000 00000001 ffff 0001", "'g'"]);
    wait_until("a coordinator", || {
        connection.round_trip(&find)[4..6] == [0, 0]
    });
    // With this metadata an offset takes the memory of nine, so fewer partitions are needed.
    let metadata = format!("0800 {}", "6d".repeat(0x800));
    let each = |rest: &str| {
        (0..PARTITIONS)
            .map(|at| format!("{at:08x} {rest} "))
            .collect::<String>()
    };
    let commit = hex(&[
        "0008 0002 00000001 ffff 0001",
        "'g'",
        "ffffffff 0000 ffffffffffffffff 00000001 0001",
        "'t'",
        &format!("{PARTITIONS:08x}"),
        &each(&format!("0000000000000007 {metadata}")),
    ]);
    let accepted = hex(&[&each("0000")]);
    wait_until("every offset is accepted", || {
        connection.round_trip(&commit).ends_with(&accepted)
    });
}
