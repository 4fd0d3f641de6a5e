//! Three brokers in processes of their own.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};

use super::client::Client;
use super::nodes::{endpoint, free_ports};
use super::wait::wait_until;

pub struct Cluster {
    dir: tempfile::TempDir,
    ports: BTreeMap<i32, [u16; 4]>,
    running: BTreeMap<i32, Child>,
    flags: &'static [&'static str],
}

impl Cluster {
    pub fn start(binary: &Path) -> Self {
        Self::start_with(binary, &[])
    }

    pub fn start_with(binary: &Path, flags: &'static [&'static str]) -> Self {
        let mut cluster = Self {
            flags,
            dir: tempfile::tempdir().expect("a directory"),
            ports: (1..=3).map(|id| (id, free_ports())).collect(),
            running: BTreeMap::new(),
        };
        (1..=3).for_each(|id| cluster.replace(id, binary));
        cluster
    }

    pub fn client(&self) -> Client {
        Client::new(
            self.ports
                .iter()
                .map(|(id, ports)| (*id, endpoint(ports[0])))
                .collect(),
        )
    }

    /// The response to a request such as `GET /healthz`; empty if there is none.
    pub fn admin(&self, id: i32, request: &str) -> String {
        let mut response = String::new();
        let _ = TcpStream::connect(("127.0.0.1", self.ports[&id][3])).and_then(|mut stream| {
            write!(
                stream,
                "{request} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
            )?;
            stream.read_to_string(&mut response)
        });
        response
    }

    pub fn kill(&mut self, id: i32) {
        let mut child = self.running.remove(&id).expect("it runs");
        child
            .kill()
            .and_then(|()| child.wait())
            .expect("it is our child");
    }

    /// Shuts broker `id` down gracefully, if it runs, and starts `binary` on its directory.
    pub fn replace(&mut self, id: i32, binary: &Path) {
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
            .args(self.flags)
            .arg("--data-dir")
            .arg(self.dir.path().join(id.to_string()))
            .spawn();
        self.running.insert(id, child.expect("it can be started"));
    }

    /// Like [`Self::replace`], and waits until the next broker may be stopped.
    pub fn replace_and_rejoin(&mut self, id: i32, binary: &Path) {
        self.replace(id, binary);
        let mut client = self.client();
        wait_until("full ISRs", || {
            let partitions = client.describe(id, "load").partitions;
            !partitions.is_empty() && partitions.iter().all(|one| one.isr_nodes.len() == 3)
        });
    }

    /// Starts `old` on the directory of broker `id`, and waits until it exits with EX_IOERR.
    pub fn expect_refusal(&mut self, id: i32, old: &Path) {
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
