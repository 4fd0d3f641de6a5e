//! The files that users write.

use std::time::Duration;

use harness_cluster::runtime::driver::file::DriverFile;
use harness_hunt::Accepted;

use super::{assert_plans_schedule, fixture};
use crate::binary::{assert_exit, run_in};

#[test]
fn a_harness_toml_sets_flags() {
    let output = run_in(&fixture("4ce238e"), "config");
    assert_exit(&output, 0, "");
    let printed = String::from_utf8_lossy(&output.stdout);
    for (name, value) in [
        ("overlap", "true"),
        ("nemesis", "partition,kill"),
        ("topic-config", "retention.ms=600000"),
    ] {
        let parts = [name, value, "harness.toml"];
        let shows_setting = |line: &str| parts.iter().all(|part| line.contains(part));
        assert!(printed.lines().any(shows_setting), "{name}: {printed}");
    }
}

#[test]
fn a_driver_toml_names_its_nodes_and_offers_its_faults() {
    let file = DriverFile::read(&fixture("4ce238e/driver.toml")).expect("a driver");
    assert_eq!(file.limit, Duration::from_secs(60));
    assert_eq!(
        (file.nodes[2].id, &*file.nodes[2].address),
        (2, "127.0.0.1:39092")
    );
    let words = "--driver 4ce238e/driver.toml --nemesis kill,pause --seed 1 --dry-run";
    assert_exit(&run_in(&fixture(""), words), 64, "`keeps-data = true`");
    let allowed = format!("{words} --allow-data-loss");
    assert_exit(&run_in(&fixture(""), &allowed), 0, "pause");
}

#[test]
fn target_files_describe_their_clusters() {
    for (file, brokers) in [
        ("3bad4d7/targets/kraft.toml", 3),
        ("3bad4d7/targets/reference.toml", 3),
        ("3bad4d7/targets/tansu.toml", 1),
        ("3bad4d7/targets/zookeeper.toml", 3),
        ("7e09bee/targets/kfake.toml", 1),
        ("7e09bee/targets/kraft.toml", 3),
        ("7e09bee/targets/tansu-s3.toml", 1),
        ("16bfaa7/targets/inkless.toml", 2),
        ("16bfaa7/targets/separate-controllers.toml", 3),
    ] {
        let words = format!("--target {file} --nemesis pause --seed 1 --dry-run=toml");
        let output = run_in(&fixture(""), &words);
        assert_exit(&output, 0, &format!("\nbrokers = {brokers}\n"));
    }
}

#[test]
fn written_schedules_keep_their_faults() {
    let dir = fixture("16bfaa7/schedules");
    for file in ["kafka-15391.toml", "kafka-16352.toml", "kafka-16814.toml"] {
        assert_plans_schedule(&dir, &format!("--schedule {file} --seed 1"), file);
    }
}

#[test]
fn application_files_name_their_topics() {
    for (file, topic) in [
        ("7e09bee/applications/ledger.toml", "payments"),
        ("7e09bee/applications/orders.toml", "invoices"),
        ("7e09bee/applications/outbox.toml", "order-events"),
        ("16bfaa7/applications/avro.toml", "payments"),
    ] {
        let flags = "--runtime local --nemesis kill --seed 1 --dry-run";
        let words = format!("exec --application {file} {flags} -- true");
        assert_exit(&run_in(&fixture(""), &words), 0, topic);
    }
}

#[test]
fn accepted_findings_keep_their_entries() {
    for (file, entries) in [("3bad4d7/accepted.toml", 1), ("16bfaa7/accepted.toml", 14)] {
        let words = format!("hunt --runtime sim --accepted {file} --seed 1 --dry-run");
        assert_exit(&run_in(&fixture(""), &words), 0, "");
        let accepted = Accepted::default().read(&fixture(file)).expect(file);
        let reasons = Vec::from_iter(accepted.reasons());
        assert_eq!(reasons.len(), entries, "{file}");
        assert!(reasons[0].contains("KAFKA-15591"), "{reasons:?}");
    }
}
