//! Rolling upgrades, under load, of three brokers from earlier releases to the current build.

mod old;
mod transactions;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::thread::JoinHandle;

use nix::sys::signal::{Signal, kill};

use crate::support::admin::{SET, TOPIC};
use crate::support::client::Client;
use crate::support::nodes::{endpoint, free_ports};
use crate::support::records::{batch, idempotent, numbered};
use crate::support::requests::produce_request;
use crate::support::wait::wait_until;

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
    fn start(binary: &Path) -> Self {
        let mut cluster = Self {
            dir: tempfile::tempdir().expect("a directory"),
            ports: (1..=3).map(|id| (id, free_ports())).collect(),
            running: BTreeMap::new(),
        };
        (1..=3).for_each(|id| cluster.replace(id, binary));
        cluster
    }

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

    /// Like [`Self::replace`], and waits until the next broker may be stopped.
    fn replace_and_rejoin(&mut self, id: i32, binary: &Path) {
        self.replace(id, binary);
        let mut client = self.client();
        wait_until("full ISRs", || {
            let partitions = client.describe(id, "load").partitions;
            !partitions.is_empty() && partitions.iter().all(|one| one.isr_nodes.len() == 3)
        });
    }

    /// Starts `old` on the directory of broker `id`, and waits until it exits with EX_IOERR.
    fn expect_refusal(&mut self, id: i32, old: &Path) {
        self.replace(id, old);
        let child = self.running.get_mut(&id).expect("it was started");
        wait_until("the old broker to refuse what it cannot read", || {
            child.try_wait().expect("our child").is_some()
        });
        assert_eq!(child.wait().expect("it has ended").code(), Some(74));
        self.running.remove(&id);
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
struct Progress {
    stop: AtomicBool,
    /// Batches that every partition has acknowledged.
    rounds: AtomicI32,
}

fn values(round: i32) -> Vec<String> {
    numbered(&round.to_string(), RECORDS as usize)
}

/// An idempotent producer that accepts only success and errors that redirect it to a new leader.
fn produce(mut client: Client, load: &Progress) {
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

/// A producer that writes to the topic `load` until it is stopped.
struct Load {
    progress: Arc<Progress>,
    producer: JoinHandle<()>,
}

impl Load {
    fn start(cluster: &Cluster) -> Self {
        let mut client = cluster.client();
        client.create_topic("load", PARTITIONS, 3);
        for partition in 0..PARTITIONS {
            assert_eq!(client.offset("load", partition, -1), 0);
        }
        let progress = Arc::new(Progress::default());
        let producer = std::thread::spawn({
            let progress = Arc::clone(&progress);
            move || produce(client, &progress)
        });
        let load = Self { progress, producer };
        load.goes_on();
        load
    }

    fn goes_on(&self) {
        let before = self.progress.rounds.load(Ordering::Relaxed);
        wait_until("more load", || {
            assert!(!self.producer.is_finished(), "the producer has failed");
            self.progress.rounds.load(Ordering::Relaxed) > before + 50
        });
    }

    /// Checks that each partition holds exactly the acknowledged records.
    fn stop_and_check(self, client: &mut Client) {
        self.progress.stop.store(true, Ordering::Relaxed);
        self.producer.join().expect("nothing was refused");
        let expected: Vec<_> = (0..)
            .zip((0..self.progress.rounds.load(Ordering::Relaxed)).flat_map(values))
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
    }
}

#[test]
#[ignore = "nightly: builds an earlier release from the repository's history"]
fn a_rolling_upgrade_loses_and_refuses_nothing() {
    let (old, new) = (
        old::build_format_1(),
        Path::new(env!("CARGO_BIN_EXE_broker")),
    );
    let mut cluster = Cluster::start(&old);
    let mut client = cluster.client();
    let load = Load::start(&cluster);
    client.create_topic("spare", 1, 3);
    // Broker 2 is downgraded once, which is possible until all brokers are upgraded.
    let steps = [(1, new), (2, new), (2, &old), (3, new), (2, new)];
    for (step, (id, binary)) in steps.into_iter().enumerate() {
        if step > 0 {
            assert_eq!(client.delete_topic(1, "spare"), UNSUPPORTED_VERSION);
        }
        cluster.replace_and_rejoin(id, binary);
        let made = format!("made-{step}");
        client.create_topic(&made, 1, 3);
        client.produce(&made, 0, -1, batch(&values(0)));
        load.goes_on();
    }
    assert_eq!(client.delete_topic(1, "spare"), 0);
    assert_eq!(
        client.alter((TOPIC, "load"), "max.message.bytes", SET, "5000"),
        0
    );
    load.goes_on();
    load.stop_and_check(&mut client);
    cluster.expect_refusal(3, &old);
}
