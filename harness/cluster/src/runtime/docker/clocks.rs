//! Clocks of containers that can be made wrong: the broker's process is told the time of day by
//! libfaketime, which looks once a second into a file of ours how far ahead it is to be.
//!
//! The library fakes more than is wanted, and is told not to: monotonic clocks and dates of files
//! stay as they are. Its own way to have a clock drift would change how long a process waits, so
//! here a clock drifts because its file is written anew each second.
//!
//! The kernel's clock is never touched: it is this machine's.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::Docker;
use bollard::models::{ContainerCreateBody, Mount, MountType};
use bollard::query_parameters::ContainerArchiveInfoOptionsBuilder;
use harness_security::Connector;
use nemesis::{ClockReading, ClusterError, NodeId, Skew};
use tokio::time::{Instant, sleep};

use super::{engine, heal};
use crate::runtime::{kafka, lock};
use harness_kafka::kafka::{Conn, RequestError, create_clocks, time_of_day};

/// In the folder of a run's data.
const DIR: &str = "clocks";
/// Where a container sees its own.
const PLACE: &str = "/clock";
const FILE: &str = "ahead";
/// As often as the library looks.
const STEP: Duration = Duration::from_secs(1);
/// For an answer of a broker that is asked for the time.
const ANSWER: Duration = Duration::from_secs(2);

/// The files of a cluster's clocks.
pub struct Clocks {
    dir: PathBuf,
    last: Arc<LastSet>,
}

/// When each clock was last set. Held by whoever writes: one that drifted does so no more when it
/// has been set again.
type LastSet = Mutex<BTreeMap<NodeId, Instant>>;

/// Where Debian's package has the library.
fn library() -> String {
    let machine = std::env::consts::ARCH;
    format!("/usr/lib/{machine}-linux-gnu/faketime/libfaketimeMT.so.1")
}

/// What a process has to be started with.
pub fn environment() -> Vec<String> {
    vec![
        format!("LD_PRELOAD={}", library()),
        format!("FAKETIME_TIMESTAMP_FILE={PLACE}/{FILE}"),
        // Seconds for which what the file said holds, beside the one in which it was read.
        "FAKETIME_CACHE_DURATION=0".to_owned(),
        "DONT_FAKE_MONOTONIC=1".to_owned(),
        // Without this, version 0.9.10 (Debian 12) ends every timed wait for a monotonic clock at
        // once, and Java spins.
        "FAKETIME_FORCE_MONOTONIC_FIX=0".to_owned(),
        "NO_FAKE_STAT=1".to_owned(),
    ]
}

impl Clocks {
    /// Clocks that are right, in the folder of a run's data.
    pub fn new(data: &Path, nodes: impl Iterator<Item = NodeId>) -> io::Result<Self> {
        let clocks = Self {
            // As the engine wants it.
            dir: std::path::absolute(data)?.join(DIR),
            last: Arc::default(),
        };
        for node in nodes {
            fs::create_dir_all(clocks.of(node))?;
            write(&clocks.of(node), 0)?;
        }
        Ok(clocks)
    }

    fn of(&self, node: NodeId) -> PathBuf {
        self.dir.join(node.to_string())
    }

    /// What a node's container has to have mounted.
    pub fn mount(&self, node: NodeId) -> Mount {
        Mount {
            target: Some(PLACE.to_owned()),
            source: Some(self.of(node).display().to_string()),
            typ: Some(MountType::BIND),
            read_only: Some(true),
            ..Mount::default()
        }
    }

    /// Makes a clock wrong, or right again.
    pub fn set(&self, node: NodeId, skew: Skew) -> io::Result<()> {
        let (dir, now) = (self.of(node), Instant::now());
        let mut last = lock(&self.last);
        last.insert(node, now);
        write(&dir, skew.jump_ms)?;
        if skew.drift_ppm != 0 {
            tokio::spawn(drift(dir, skew, (node, now), Arc::downgrade(&self.last)));
        }
        Ok(())
    }
}

/// Until the clock is set again, or gone.
async fn drift(dir: PathBuf, skew: Skew, set: (NodeId, Instant), last: Weak<LastSet>) {
    loop {
        sleep(STEP).await;
        let Some(last) = last.upgrade() else { return };
        let last = lock(&last);
        if last.get(&set.0) != Some(&set.1) {
            return;
        }
        // A step that fails is made up for by the next; one that never comes is measured.
        let _ = write(&dir, skew.ahead_ms(set.1.elapsed()));
    }
}

/// Whole or not at all: where there is no file, the library takes the clock to be right.
fn write(dir: &Path, ahead_ms: i64) -> io::Result<()> {
    let (sign, ahead) = (
        if ahead_ms < 0 { '-' } else { '+' },
        ahead_ms.unsigned_abs(),
    );
    let fresh = dir.join("new");
    fs::write(
        &fresh,
        format!("{sign}{}.{:03}\n", ahead / 1_000, ahead % 1_000),
    )?;
    fs::rename(fresh, dir.join(FILE))
}

/// Asks the Kafka broker of a node, at `address`, for the time; `brokers` are all ids.
pub async fn read(
    address: SocketAddr,
    brokers: Vec<i32>,
    node: NodeId,
) -> Result<ClockReading, ClusterError> {
    read_secured(address, None, brokers, node).await
}

/// The same with TLS and SASL, where there is a connector.
pub(super) async fn read_secured(
    address: SocketAddr,
    connector: Option<&Connector>,
    brokers: Vec<i32>,
    node: NodeId,
) -> Result<ClockReading, ClusterError> {
    let reading = ask(&address.to_string(), connector, &brokers, node.0 as i32).await;
    reading.map_err(|error| refused(node, error.to_string()))
}

async fn ask(
    address: &str,
    connector: Option<&Connector>,
    brokers: &[i32],
    broker: i32,
) -> Result<ClockReading, RequestError> {
    let mut conn = Conn::secured(address, connector, ANSWER).await?;
    if time_of_day(&mut conn, brokers, broker, ANSWER)
        .await
        .is_err()
    {
        // Whoever asks first has no topic to ask by.
        create_clocks(&mut conn, brokers, ANSWER).await?;
    }
    let (began, before) = (Instant::now(), unix_ms());
    let told = time_of_day(&mut conn, brokers, broker, ANSWER).await?;
    let half = began.elapsed() / 2;
    let half_ms = i64::try_from(half.as_millis()).unwrap_or(i64::MAX);
    Ok(ClockReading {
        ahead_ms: told - before - half_ms,
        // What is cut off of a millisecond, here and there.
        within_ms: half_ms.unsigned_abs() + 1,
    })
}

fn unix_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| {
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    })
}

/// What could not be done to the clock of a node.
pub fn refused(node: NodeId, why: String) -> ClusterError {
    crate::runtime::refused("a fault of its clock", node, why)
}

/// Whether a container (of that image) can be told the time; if not, why.
pub async fn possible(docker: &Docker, container: &str, image: &str) -> Result<(), String> {
    let path = library();
    let options = ContainerArchiveInfoOptionsBuilder::new()
        .path(&path)
        .build();
    match docker
        .get_container_archive_info(container, Some(options))
        .await
    {
        Ok(_) => Ok(()),
        Err(error) if engine::is_missing(&error) => Err(format!(
            "the image {image} has no libfaketime, looked for at {path}: for Apache Kafka's, run \
             targets/kafka/build-image.sh --force; into another, install Debian's package \
             libfaketime"
        )),
        Err(error) => Err(engine::message(&error)),
    }
}

/// Whether Apache Kafka's clock can be made wrong on this machine; if not, why.
pub async fn examine() -> Result<String, String> {
    let docker = engine::connect().await?;
    let image = kafka::IMAGE;
    let body = ContainerCreateBody {
        image: Some(image.to_owned()),
        cmd: Some(vec!["never started".to_owned()]),
        // Of a run that is over: whoever heals removes what a killed process left.
        labels: Some(engine::labels("doctor", Path::new("none"))),
        ..ContainerCreateBody::default()
    };
    let created = docker.create_container(None, body).await;
    let created = created.map_err(|error| match engine::is_missing(&error) {
        true => format!("there is no image {image}; targets/kafka/build-image.sh makes it"),
        false => engine::message(&error),
    })?;
    let found = possible(&docker, &created.id, image).await;
    let removed = heal::remove_container(&docker, &created.id).await;
    removed.map_err(|error| engine::message(&error))?;
    found.map(|()| format!("libfaketime is in {image}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_file_says_how_far_ahead_its_clock_is() {
        let dir = tempfile::tempdir().unwrap();
        let node = NodeId(2);
        let clocks = Clocks::new(dir.path(), [node].into_iter()).unwrap();
        let said = || fs::read_to_string(clocks.of(node).join(FILE)).unwrap();
        assert_eq!(said(), "+0.000\n");
        let skew = |jump_ms, drift_ppm| Skew { jump_ms, drift_ppm };
        clocks.set(node, skew(-3_600_050, 0)).unwrap();
        assert_eq!(said(), "-3600.050\n");
        clocks.set(node, skew(2_000, -100_000)).unwrap();
        let deadline = Instant::now() + Duration::from_secs(10);
        while said() == "+2.000\n" && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await; // a poll's pause
        }
        assert!(said().starts_with("+1."), "{}", said());
        clocks.set(node, Skew::NONE).unwrap();
        assert_eq!(said(), "+0.000\n");
    }
}
