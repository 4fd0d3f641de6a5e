//! A rolling upgrade, under load, of three brokers from metadata format 1 to the current build.

#[path = "../cluster/admin.rs"]
pub mod admin;
#[path = "../cluster/client.rs"]
pub mod client;
#[path = "../cluster/nodes.rs"]
pub mod nodes;
mod old;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::time::Duration;

use admin::{SET, TOPIC, idempotent, produce_request};
use client::{Client, batch, numbered};
use nix::sys::signal::{Signal, kill};
use nodes::{endpoint, free_ports, wait_until};

/// Bounds every wait.
const PATIENCE: Duration = Duration::from_secs(60);
const PARTITIONS: i32 = 3;
const RECORDS: i32 = 10;
const NOT_LEADER: i16 = 6;
const UNSUPPORTED_VERSION: i16 = 35;

struct Cluster {
    dir: tempfile::TempDir,
    ports: BTreeMap<i32, [u16; 4]>,
    running: BTreeMap<i32, Child>,
}

impl Cluster {
    fn client(&self) -> Client {
        Client::new(
            self.ports
                .iter()
                .map(|(id, ports)| (*id, endpoint(ports[0])))
                .collect(),
        )
    }

    /// Shuts broker `id` down gracefully, if it runs, and starts `binary` on its directory.
    fn replace(&mut self, id: i32, binary: &Path) {
        if let Some(mut child) = self.running.remove(&id) {
            let pid = nix::unistd::Pid::from_raw(child.id().cast_signed());
            kill(pid, Signal::SIGTERM).expect("it is our child");
            assert!(child.wait().expect("it ends").success(), "broker {id}");
        }
        let voters: Vec<_> = self
            .ports
            .iter()
            .map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports[2]))
            .collect();
        let listeners = ["client", "replication", "controller", "admin"]
            .iter()
            .zip(self.ports[&id]);
        let child = Command::new(binary)
            .env_clear()
            .args(["--id", &id.to_string(), "--voters", &voters.join(",")])
            // A busy machine must not look like a second failed broker.
            .args([
                "--broker-session-timeout-ms=9000",
                "--log=error,openraft=off",
            ])
            .args(listeners.map(|(name, port)| format!("--{name}-listen=127.0.0.1:{port}")))
            .arg("--data-dir")
            .arg(self.dir.path().join(id.to_string()))
            .spawn();
        self.running.insert(id, child.expect("it can be started"));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            // An error means that it has already exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[derive(Default)]
struct Load {
    stop: AtomicBool,
    /// Batches that every partition has acknowledged.
    rounds: AtomicI32,
}

fn values(round: i32) -> Vec<String> {
    numbered(&round.to_string(), RECORDS as usize)
}

/// An idempotent producer that accepts only success and errors that redirect it to a new leader.
fn produce(mut client: Client, load: &Load) {
    while !load.stop.load(Ordering::Relaxed) {
        let round = load.rounds.load(Ordering::Relaxed);
        for partition in 0..PARTITIONS {
            let records = idempotent(&batch(&values(round)), round * RECORDS);
            let request = produce_request("load", partition, records);
            let response = client.until("an acknowledgement", |client, _| {
                let leader = client.leader("load", partition)?;
                let mut response = client.call(leader, 9, &request)?;
                response.responses[0]
                    .partition_responses
                    .pop()
                    .filter(|response| response.error_code != NOT_LEADER)
            });
            assert_eq!(
                (response.error_code, response.base_offset),
                (0, i64::from(round * RECORDS)),
                "{response:?}"
            );
        }
        load.rounds.store(round + 1, Ordering::Relaxed);
    }
}

#[test]
fn a_rolling_upgrade_loses_and_refuses_nothing() {
    let (old, new) = (old::build(), Path::new(env!("CARGO_BIN_EXE_broker")));
    let mut cluster = Cluster {
        dir: tempfile::tempdir().expect("a directory"),
        ports: (1..=3).map(|id| (id, free_ports())).collect(),
        running: BTreeMap::new(),
    };
    (1..=3).for_each(|id| cluster.replace(id, &old));
    let mut client = cluster.client();
    client.create_topic("load", PARTITIONS, 3);
    client.create_topic("spare", 1, 3);
    for partition in 0..PARTITIONS {
        assert_eq!(client.offset("load", partition, -1), 0);
    }
    let load = Arc::new(Load::default());
    let producer = std::thread::spawn({
        let (client, load) = (cluster.client(), Arc::clone(&load));
        move || produce(client, &load)
    });
    let load_goes_on = || {
        let before = load.rounds.load(Ordering::Relaxed);
        wait_until("more load", || {
            assert!(!producer.is_finished(), "the producer has failed");
            load.rounds.load(Ordering::Relaxed) > before + 50
        });
    };
    load_goes_on();
    // Broker 2 is downgraded once, which is possible until all brokers are upgraded.
    let steps = [(1, new), (2, new), (2, &old), (3, new), (2, new)];
    for (step, (id, binary)) in steps.into_iter().enumerate() {
        if step > 0 {
            assert_eq!(client.delete_topic(1, "spare"), UNSUPPORTED_VERSION);
        }
        cluster.replace(id, binary);
        wait_until("full ISRs", || {
            let partitions = client.describe(id, "load").partitions;
            partitions.iter().all(|one| one.isr_nodes.len() == 3)
        });
        let made = format!("made-{step}");
        client.create_topic(&made, 1, 3);
        client.produce(&made, 0, -1, batch(&values(0)));
        load_goes_on();
    }
    assert_eq!(client.delete_topic(1, "spare"), 0);
    assert_eq!(
        client.alter((TOPIC, "load"), "max.message.bytes", SET, "5000"),
        0
    );
    load_goes_on();
    load.stop.store(true, Ordering::Relaxed);
    producer.join().expect("nothing was refused");

    let expected: Vec<_> = (0..)
        .zip((0..load.rounds.load(Ordering::Relaxed)).flat_map(values))
        .collect();
    for partition in 0..PARTITIONS {
        assert_eq!(client.offset("load", partition, -1), expected.len() as i64);
        assert!(
            client.read_all("load", partition) == expected,
            "partition {partition}"
        );
    }
    println!(
        "{} records in each of {PARTITIONS} partitions",
        expected.len()
    );

    cluster.replace(3, &old);
    let child = cluster.running.get_mut(&3).expect("it was started");
    wait_until("the old broker to refuse what it cannot read", || {
        child
            .try_wait()
            .expect("our child")
            .is_some_and(|status| status.code() == Some(74))
    });
}
