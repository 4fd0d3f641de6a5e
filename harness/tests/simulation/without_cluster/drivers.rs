//! Mistakes in a driver's file, and the faults that a driver offers.

use std::path::PathBuf;
use std::process::Output;

use serde_json::Value as Json;
use tokio::net::TcpSocket;

use super::closed_port;
use crate::binary::{assert_exit, assert_runs, harness, run_in};

const KUBERNETES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/kubernetes");
const COMMANDS: &str = "keeps-data = true
[commands]
start = 'false'
stop = 'false'
kill = 'false'
pause = 'false'
resume = 'false'
";

/// A folder with the driver of three brokers that are down.
struct Driver {
    dir: tempfile::TempDir,
    _sockets: [TcpSocket; 3],
}

impl Driver {
    fn new() -> Self {
        let mut text = COMMANDS.to_owned();
        let sockets = [1, 2, 3].map(|id| {
            let (address, socket) = closed_port();
            text += &format!("[[node]]\nid = {id}\naddress = '{address}'\n");
            socket
        });
        let driver = Self {
            dir: tempfile::tempdir().expect("temp dir"),
            _sockets: sockets,
        };
        std::fs::write(driver.file(), text).expect("written");
        driver
    }

    fn file(&self) -> PathBuf {
        self.dir.path().join("driver.toml")
    }

    fn edit(&self, from: &str, to: &str) {
        let text = std::fs::read_to_string(self.file()).expect("a file");
        std::fs::write(self.file(), text.replace(from, to)).expect("written");
    }

    fn run(&self, flags: &str) -> Output {
        let words = format!("--driver {} {flags}", self.file().display());
        run_in(self.dir.path(), &words)
    }
}

#[test]
fn mistakes_are_reported_before_anything_is_done() {
    let driver = Driver::new();
    let refused = |flags, code, text| assert_exit(&driver.run(flags), code, text);
    refused("--nemesis partition", 64, "has no command `exec`");
    driver.edit("resume = ", "resum = ");
    refused("", 65, "driver.toml:7:1: unknown key `resum`");
    driver.edit("pause = 'false'\nresum = 'false'\n", "");
    refused("--nemesis pause", 64, "has no command `pause`");
}

#[test]
fn the_list_of_faults_has_the_reasons_that_a_run_gives() {
    let driver = Driver::new();
    let mut list = harness("list nemeses --json --driver");
    let output = list.arg(driver.file()).output();
    let listed: Vec<Json> = serde_json::from_slice(&output.expect("it runs").stdout).expect("JSON");
    let of = |name: &str| {
        listed
            .iter()
            .find(|kind| kind["name"] == name)
            .expect("a kind")
    };
    assert_eq!(of("kill")["in-all"], true);
    assert_eq!(of("error-code")["available"], true);
    assert_eq!(of("error-code")["in-all"], false);
    for name in ["partition", "latency", "torn-writes", "clock"] {
        let why = of(name)["why-not"].as_str().expect("a reason");
        assert_exit(&driver.run(&format!("--nemesis {name}")), 64, why);
    }
    let alone = &mut harness("list nemeses --runtime sim --brokers 1");
    assert_runs(alone, 0, " not available: needs at least two brokers");
}

#[test]
fn the_schedule_that_is_shipped_fits_its_driver() {
    let mut dry = harness("--driver driver.toml --schedule schedule.toml --dry-run");
    assert_runs(dry.current_dir(KUBERNETES), 0, "isolate");
    let mut clients = harness("--driver driver.toml --nemesis partition --cut-clients --dry-run");
    assert_runs(clients.current_dir(KUBERNETES), 64, "no clients");
}
