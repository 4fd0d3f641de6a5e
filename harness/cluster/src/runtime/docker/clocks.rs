//! Clock skew for containers. The broker loads libfaketime, which reads its offset from a file once
//! a second.
//!
//! Monotonic clocks and file times are not faked. The library's own drift would also change how
//! long a process sleeps, so drift is done by rewriting the file every second. The kernel's clock
//! belongs to the host, and is never changed.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, Mount};
use harness_base::limits::Limits;
use harness_kafka::security::Connector;
use nemesis_core::journal::unix_ms;
use nemesis_core::{ClockReading, ClusterError, NodeId, Skew};
use tokio::time::{Instant, sleep};

use super::{engine, heal, own_container};
use crate::runtime::{KAFKA_IMAGE, lock};
use crate::target_file::TargetCluster;
use harness_kafka::kafka::{Conn, RequestError, create_clocks, time_of_day};

/// Under the run's data directory.
const DIR: &str = "clocks";
/// The mount point in the container.
const MOUNT_POINT: &str = "/clock";
const FILE: &str = "ahead";
/// The interval at which the library reads the file.
const STEP: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The variant of libfaketime for programs with threads.
const LIBRARY: &str = "libfaketimeMT.so.1";
/// Where the packages of Alpine, Red Hat and SUSE, and a build from source, put the library.
const OTHER_LIBRARY_DIRS: [&str; 5] = [
    "/usr/lib/faketime",
    "/usr/lib64",
    "/usr/lib64/faketime",
    "/usr/lib64/libfaketime",
    "/usr/local/lib/faketime",
];

/// The offset files of a cluster's clocks.
pub struct Clocks {
    dir: PathBuf,
    dir_for_engine: PathBuf,
    last: Arc<LastSet>,
    /// The library's path in each image that has been searched.
    libraries: tokio::sync::Mutex<BTreeMap<String, String>>,
}

/// When each clock was last set. Writers hold the lock, so a drift task cannot overwrite a newer
/// setting.
type LastSet = Mutex<BTreeMap<NodeId, Instant>>;

fn debian_library_dir() -> String {
    let machine = std::env::consts::ARCH;
    format!("/usr/lib/{machine}-linux-gnu/faketime")
}

fn environment_with(library: &str) -> Vec<String> {
    vec![
        format!("LD_PRELOAD={library}"),
        format!("FAKETIME_TIMESTAMP_FILE={MOUNT_POINT}/{FILE}"),
        // Cache the offset only for the second in which it was read.
        "FAKETIME_CACHE_DURATION=0".to_owned(),
        "DONT_FAKE_MONOTONIC=1".to_owned(),
        // Without this, version 0.9.10 (Debian 12) ends every timed wait for a monotonic clock at
        // once, and Java spins.
        "FAKETIME_FORCE_MONOTONIC_FIX=0".to_owned(),
        "NO_FAKE_STAT=1".to_owned(),
    ]
}

impl Clocks {
    /// Creates clocks without skew under the run's data directory.
    pub fn new(data: &Path, nodes: impl Iterator<Item = NodeId>) -> io::Result<Self> {
        // The engine needs an absolute path.
        let dir = std::path::absolute(data)?.join(DIR);
        let clocks = Self {
            dir_for_engine: own_container::path_for_engine(&dir).map_err(io::Error::other)?,
            dir,
            last: Arc::default(),
            libraries: tokio::sync::Mutex::default(),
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

    /// The mount that a node's container needs.
    pub fn mount(&self, node: NodeId) -> Mount {
        let dir = self.dir_for_engine.join(node.to_string());
        engine::read_only_mount(&dir, MOUNT_POINT)
    }

    /// The environment that makes a process in `image` use the fake clock. `labels` are the run's.
    pub(super) async fn environment_in(
        &self,
        docker: &Docker,
        image: &str,
        labels: &HashMap<String, String>,
    ) -> Result<Vec<String>, String> {
        let mut libraries = self.libraries.lock().await;
        if let Some(library) = libraries.get(image) {
            return Ok(environment_with(library));
        }
        let library = library_in_image(docker, image, labels.clone()).await?;
        let environment = environment_with(&library);
        libraries.insert(image.to_owned(), library);
        Ok(environment)
    }

    /// Sets or clears a clock's skew.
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

/// Runs until the clock is set again or dropped.
async fn drift(dir: PathBuf, skew: Skew, set: (NodeId, Instant), last: Weak<LastSet>) {
    loop {
        sleep(STEP).await;
        let Some(last) = last.upgrade() else { return };
        let last = lock(&last);
        if last.get(&set.0) != Some(&set.1) {
            return;
        }
        // The next write corrects a failed one, and a lasting failure shows in the measurement.
        let _ = write(&dir, skew.ahead_ms(set.1.elapsed()));
    }
}

/// Replaces the file atomically, because the library treats a missing file as no skew.
fn write(dir: &Path, ahead_ms: i64) -> io::Result<()> {
    let sign = if ahead_ms < 0 { '-' } else { '+' };
    let ahead = ahead_ms.unsigned_abs();
    let fresh = dir.join("new");
    let text = format!("{sign}{}.{:03}\n", ahead / 1_000, ahead % 1_000);
    fs::write(&fresh, text)?;
    fs::rename(fresh, dir.join(FILE))
}

/// Reads the clock of the Kafka broker at `address`. `brokers` lists all broker ids.
pub(super) async fn read(
    address: &str,
    connector: Option<&Connector>,
    limits: &Limits,
    brokers: &[i32],
    broker: i32,
) -> Result<ClockReading, RequestError> {
    let within = REQUEST_TIMEOUT.max(limits.least_client_timeout());
    let mut conn = Conn::in_run(address, connector, within, limits).await?;
    if time_of_day(&mut conn, brokers, broker, within)
        .await
        .is_err()
    {
        // The topic that the query needs does not exist the first time.
        create_clocks(&mut conn, brokers, within).await?;
    }
    let (began, before) = (Instant::now(), unix_ms().cast_signed());
    let reported = time_of_day(&mut conn, brokers, broker, within).await?;
    let half = began.elapsed() / 2;
    let half_ms = i64::try_from(half.as_millis()).unwrap_or(i64::MAX);
    Ok(ClockReading {
        ahead_ms: reported - before - half_ms,
        // Both timestamps are truncated to milliseconds.
        within_ms: half_ms.unsigned_abs() + 1,
    })
}

/// The error for a failed clock fault.
pub fn refused(node: NodeId, why: String) -> ClusterError {
    crate::runtime::refused("a clock fault", node, why)
}

/// The path of libfaketime in `image`. `exists` tells whether that image has a file.
async fn find_library<F>(image: &str, exists: impl Fn(String) -> F) -> Result<String, String>
where
    F: Future<Output = Result<bool, String>>,
{
    let mut dirs = vec![debian_library_dir()];
    dirs.extend(OTHER_LIBRARY_DIRS.map(str::to_owned));
    for dir in &dirs {
        let path = format!("{dir}/{LIBRARY}");
        if exists(path.clone()).await? {
            return Ok(path);
        }
    }
    Err(format!(
        "the image {image} has no {LIBRARY} in any of {}; add the package libfaketime to the \
         image, or for --target kafka run targets/kafka/build-image.sh --force",
        dirs.join(", ")
    ))
}

/// The engine shows only the files of containers, so this creates one that is never started.
async fn library_in_image(
    docker: &Docker,
    image: &str,
    labels: HashMap<String, String>,
) -> Result<String, String> {
    let body = ContainerCreateBody {
        image: Some(image.to_owned()),
        cmd: Some(vec!["never started".to_owned()]),
        labels: Some(labels),
        ..ContainerCreateBody::default()
    };
    let created = docker.create_container(None, body).await;
    let created = created.map_err(|error| match engine::is_missing(&error) {
        true if image == KAFKA_IMAGE => {
            format!("there is no image {image}; targets/kafka/build-image.sh builds it")
        }
        true => format!("there is no image {image}; build it, or fetch it with `docker pull`"),
        false => engine::message(&error),
    })?;
    let container = created.id;
    let found = find_library(image, |path| engine::has_file(docker, &container, path)).await;
    let removed = heal::remove_container(docker, &container).await;
    removed.map_err(|error| engine::message(&error))?;
    found
}

/// Checks that Apache Kafka's image on this machine supports clock faults.
pub async fn examine() -> Result<String, String> {
    examine_image(KAFKA_IMAGE).await?;
    Ok(format!("libfaketime is in {KAFKA_IMAGE}"))
}

/// Checks that the image of a target file's brokers supports clock faults. `image` is `--image`.
pub async fn examine_target(
    target: &TargetCluster,
    brokers: u32,
    image: Option<&str>,
) -> Result<(), String> {
    let image = image_of_brokers(target, brokers, image)?;
    examine_image(&image).await
}

fn image_of_brokers(
    target: &TargetCluster,
    brokers: u32,
    image: Option<&str>,
) -> Result<String, String> {
    let launches = target.rehearse(brokers, true, image, &[]);
    let launches = launches.map_err(|error| error.to_string())?;
    // The brokers come before the services.
    let image = launches.into_iter().next().and_then(|broker| broker.image);
    image.ok_or_else(|| "the target file names no image".to_owned())
}

async fn examine_image(image: &str) -> Result<(), String> {
    let docker = engine::connect().await?;
    // It is labelled as a dead run, so that healing removes it if this process is killed.
    let labels = engine::labels("doctor", Path::new("none"));
    library_in_image(&docker, image, labels).await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::target_file::TargetFile;

    #[tokio::test]
    async fn the_library_is_found_where_each_distribution_puts_it() {
        let debian = format!("{}/{LIBRARY}", debian_library_dir());
        let alpine = "/usr/lib/faketime/libfaketimeMT.so.1";
        let red_hat = "/usr/lib64/libfaketimeMT.so.1";
        for installed in [debian.as_str(), alpine, red_hat] {
            let found = find_library("mine", |path| ready(Ok(path == installed))).await;
            let environment = environment_with(&found.unwrap());
            assert!(environment.contains(&format!("LD_PRELOAD={installed}")));
        }
        let found = find_library("mine", |_| ready(Ok(false))).await;
        let why = found.unwrap_err();
        assert!(
            why.starts_with("the image mine has no libfaketime"),
            "{why}"
        );
    }

    #[test]
    fn the_examined_image_is_that_of_the_brokers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("target.toml");
        let broker = "image = 'my-broker'\nports.client = 9092\n";
        let service = "[[service]]\nname = 'etcd'\nimage = 'my-etcd'\n";
        fs::write(&path, [broker, service].concat()).unwrap();
        let target = TargetCluster::new(TargetFile::read(&path).unwrap());
        assert_eq!(image_of_brokers(&target, 3, None).unwrap(), "my-broker");
        assert_eq!(
            image_of_brokers(&target, 3, Some("other")).unwrap(),
            "other"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_file_says_how_far_ahead_its_clock_is() {
        let dir = tempfile::tempdir().unwrap();
        let node = NodeId(2);
        let clocks = Clocks::new(dir.path(), [node].into_iter()).unwrap();
        let printed = || fs::read_to_string(clocks.of(node).join(FILE)).unwrap();
        assert_eq!(printed(), "+0.000\n");
        let skew = |jump_ms, drift_ppm| Skew { jump_ms, drift_ppm };
        clocks.set(node, skew(-3_600_050, 0)).unwrap();
        assert_eq!(printed(), "-3600.050\n");
        clocks.set(node, skew(2_000, -100_000)).unwrap();
        let deadline = Instant::now() + Duration::from_secs(10);
        while printed() == "+2.000\n" && Instant::now() < deadline {
            sleep(Duration::from_millis(10)).await; // a poll's pause
        }
        assert!(printed().starts_with("+1."), "{}", printed());
        clocks.set(node, Skew::NONE).unwrap();
        assert_eq!(printed(), "+0.000\n");
    }
}
