//! A full disk under a running broker: writes fail at once with a clear error, reads continue, and
//! writes resume when space is freed.

use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use test_needs::needs;

use super::requests::{create_topic, fetch, is_served, one_record, produce, produce_error};
use super::running::Running;
use crate::support::hex::hex;
use crate::support::wait::wait_until;

const STORAGE_ERROR: i16 = 56;
const DISK: u64 = 64 << 20;

/// Uses up all free space.
fn fill(path: &Path) {
    let mut ballast = std::fs::File::create(path).expect("a file");
    let block = vec![0; 64 << 10];
    while ballast.write_all(&block).is_ok() {}
    while ballast.write_all(&[0]).is_ok() {}
}

fn code(response: &[u8], at: usize) -> i16 {
    i16::from_be_bytes([response[at], response[at + 1]])
}

#[needs(namespaces)]
#[test]
fn a_full_disk_rejects_writes_serves_reads_and_recovers() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut running = Running::start_on_small_disk(dir.path(), DISK, &[]);
    running.topic("t");
    let mut connection = running.connect();
    is_served(&mut connection, "t");
    let ballast = running.disk(dir.path()).join("ballast");
    fill(&ballast);

    // The last page of the log may still have room for some.
    wait_until("records are refused", || {
        let mut request = produce("t", &one_record(&[b'v'; 1000]));
        // A timeout of 200 ms.
        request[14..18].copy_from_slice(&200_i32.to_be_bytes());
        let response = connection.round_trip(&request);
        produce_error("t", &response) == STORAGE_ERROR
    });
    let requested = Instant::now();
    let response = connection.round_trip(&create_topic("new"));
    assert_eq!(code(&response, 4 + 4 + 4 + 2 + 3), STORAGE_ERROR);
    let output = String::from_utf8_lossy(&response).into_owned();
    assert!(output.contains("the disk of broker 1 is full"), "{output}");
    let response = connection.round_trip(&hex(&["0016 0000 00000001 ffff ffff 00007530"]));
    assert_eq!(code(&response, 4 + 4), STORAGE_ERROR);
    assert!(
        requested.elapsed() < Duration::from_secs(5),
        "{requested:?}"
    );
    let response = connection.round_trip(&fetch("t"));
    assert!(response.windows(12).any(|window| window == b"well-behaved"));
    assert!(running.get("/healthz").1.contains("disk"));
    assert_eq!(running.try_ended(), None);

    std::fs::remove_file(&ballast).expect("it is there");
    wait_until("records are taken again", || {
        let response = connection.round_trip(&produce("t", &one_record(b"after")));
        produce_error("t", &response) == 0
    });
    running.topic("new");
    is_served(&mut connection, "new");
    let response = connection.round_trip(&hex(&["0016 0000 00000001 ffff ffff 00007530"]));
    assert_eq!(code(&response, 4 + 4), 0);
    running.terminate();
    running.wait_for_line("stopped clean=true");
}
