//! A hunt on a driver's cluster leaves out what the user has ruled out.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Stdio};

use serde_json::Value as Json;

use crate::addresses::free_port;
use crate::support::{harness, until};

/// A broker that is killed when the test ends.
struct Broker(Child);

impl Drop for Broker {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The plan of this seed restarts the brokers, unless it is told not to.
const RESTARTING_SEED: u64 = 7;

#[test]
fn a_hunt_that_is_told_not_to_restart_calls_no_command_of_the_driver() {
    let dir = tempfile::tempdir().expect("temp dir");
    let [client, replication, controller, admin] =
        [(); 4].map(|()| SocketAddr::from(([127, 0, 0, 1], free_port())));
    let mut broker = harness(&format!(
        "broker --id 1 --data-dir data --voters 1@{controller} --client-listen {client} \
         --replication-listen {replication} --admin-listen {admin}"
    ));
    broker.current_dir(&dir).stderr(Stdio::null());
    let _broker = Broker(broker.spawn().expect("it runs"));
    until("a broker that listens", || {
        TcpStream::connect(client).is_ok()
    });
    let driver = format!(
        "keeps-data = true\n[commands]\nstart = 'echo start >>calls'\nstop = 'echo stop >>calls'\n\
         kill = 'echo kill >>calls'\n[[node]]\nid = 1\naddress = '{client}'\n"
    );
    std::fs::write(dir.path().join("driver.toml"), driver).expect("written");
    std::fs::write(dir.path().join("harness.toml"), "no-restart = true\n").expect("written");

    let mut hunt = harness(&format!(
        "hunt --driver driver.toml --nemesis error-code --seed {RESTARTING_SEED} --runs 1 \
         --no-conform --no-shrink --workloads-per-run 2 --json"
    ));
    let output = hunt.current_dir(&dir).output().expect("the binary runs");
    let progress = String::from_utf8_lossy(&output.stderr);
    let calls = std::fs::read_to_string(dir.path().join("calls")).unwrap_or_default();
    assert_eq!(calls, "", "{progress}");
    assert_eq!(output.status.code(), Some(0), "{progress}");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    // The measurement has one workload, and the plan has two.
    assert_eq!(summary["clients"]["workloads"], 3, "{progress}");
}
