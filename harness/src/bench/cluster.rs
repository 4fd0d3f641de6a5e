//! The cluster to benchmark: one that the harness starts, or an external one.

use std::time::Duration;

use anyhow::Context as _;
use harness_base::limits::Limits;
use nemesis_core::Journal;
use nemesis_core::journal::Owner;
use tokio::time::Instant;

use super::args::BenchArgs;
use harness_base::folder::Folder;
use harness_base::threads::on_thread;
use harness_cluster::runtime::ClusterSpec;
use harness_kafka::kafka::{CreateTopic, RequestError, newest};
use harness_kafka::secure::claim::{Claim, Names};
use harness_options::{DurabilityName, Target};
use harness_run::testbed::{Testbed, durability_args};
use harness_run::{ManagedRuntime, journal_dir};
use harness_workload::clients::{Acks, ClientIdentity, ClientOptions, ClientSettings, Library};

const WITHIN: Duration = Duration::from_secs(10);
const WHOLE_WITHIN: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(50);
/// The longest wait for the brokers to remove the files of a deleted topic.
pub const ERASED_WITHIN: Duration = Duration::from_secs(4);
/// Brokers without topics may still hold this much, such as the newest file of each WAL.
const RESIDUE_BYTES: u64 = 400 << 20;
/// A message that takes longer fails; the case reports how many did.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// A cluster to benchmark, and the directory for its results.
pub struct BenchCluster {
    pub testbed: Testbed,
    pub folder: Folder,
    /// Human-readable description of the cluster.
    pub named: String,
    /// `None` for an external cluster.
    journal: Option<Journal>,
    replicas: i16,
    min_isr: i32,
    /// The free space of the disk before the first case.
    free_bytes: u64,
}

fn free_bytes(folder: &Folder) -> anyhow::Result<u64> {
    let disk = nix::sys::statvfs::statvfs(folder.path())?;
    Ok(disk.blocks_free() * disk.fragment_size())
}

impl BenchCluster {
    pub async fn up(
        args: &BenchArgs,
        own: Option<&ManagedRuntime>,
        target: Target,
        durability: Option<DurabilityName>,
    ) -> anyhow::Result<Self> {
        let clients = args.clients.resolve();
        let out = args.out.join("bench");
        let folder = Folder::create(&out, 0)
            .with_context(|| format!("cannot create a folder in {}", out.display()))?;
        let free_bytes = free_bytes(&folder)?;
        let (testbed, journal, named) = match (own, &args.bootstrap) {
            (Some(own), _) => {
                let owner = Owner {
                    run: format!("bench-{}", folder.name().to_lowercase()),
                    runtime: own.kind.name().to_owned(),
                    dir: std::path::absolute(folder.path())?,
                    pid: std::process::id(),
                };
                let journal = Journal::open(&journal_dir(&args.out), &owner)
                    .context("the fault journal cannot be written")?;
                let durability = durability.unwrap_or(DurabilityName::Fsync);
                let word = durability.name();
                let brand = if target == Target::Kafka {
                    "Apache Kafka "
                } else {
                    ""
                };
                let mut broker_args = durability_args(target, durability);
                if target == Target::Kafka {
                    // By default, a deleted topic's files stay for a minute. This is also how often
                    // Kafka looks for them, so it must not be 0.
                    broker_args.push("log.segment.delete.delay.ms=500".to_owned());
                }
                broker_args.extend(target.arguments(&args.broker_config));
                let spec = ClusterSpec {
                    run_id: owner.run,
                    nodes: args.brokers,
                    dir: folder.path().to_owned(),
                    journal: journal.path().to_owned(),
                    program: target.program(),
                    image: args.image_of(target),
                    broker_args,
                    wire: false,
                    odd: None,
                    disks: false,
                    clocks: false,
                    connector: None,
                    private: None,
                };
                let testbed = Testbed::start(own, &spec, &clients, &Limits::default()).await?;
                let named = format!(
                    "{} {brand}brokers in {}, {word}",
                    args.brokers,
                    own.kind.name()
                );
                (testbed, Some(journal), named)
            }
            (None, Some(bootstrap)) => {
                let testbed =
                    Testbed::external(bootstrap, &clients, &args.out, false, &Limits::default())
                        .await?;
                (testbed, None, format!("the cluster at {bootstrap}"))
            }
            (None, None) => anyhow::bail!("neither a runtime nor --bootstrap"),
        };
        let named = match &testbed.client_access.access.connector {
            Some(connector) => format!("{named} ({connector}, through the harness's proxy)"),
            None => named,
        };
        let brokers = testbed.brokers.ids().len();
        let bed = Self {
            testbed,
            folder,
            named,
            journal,
            replicas: i16::try_from(brokers.min(3)).unwrap_or(3),
            min_isr: i32::try_from(brokers.min(2)).unwrap_or(2),
            free_bytes,
        };
        if let Err(error) = bed.testbed.restarted().await {
            bed.down().await?;
            return Err(error.into());
        }
        Ok(bed)
    }

    /// Deletes `topic` from a managed cluster, and waits until the disk is at rest. At full speed
    /// each case leaves gigabytes, which must not slow down the next. The brokers keep running, so
    /// that a JVM stays warm.
    pub async fn discard(&self, topic: String) -> anyhow::Result<()> {
        if self.journal.is_none() {
            return Ok(());
        }
        let topics = [topic];
        let deleted = self.testbed.brokers.delete_topics(&topics, WITHIN * 3);
        deleted.await.context("a case's topic cannot be deleted")?;
        // Other programs may use the disk too, so the space need not come back.
        let deadline = Instant::now() + ERASED_WITHIN;
        while free_bytes(&self.folder)? + RESIDUE_BYTES < self.free_bytes
            && Instant::now() < deadline
        {
            tokio::time::sleep(AGAIN).await;
        }
        let folder = std::fs::File::open(self.folder.path())?;
        Ok(on_thread("sync", move || nix::unistd::syncfs(&folder)).await?)
    }

    pub fn replication_factor(&self) -> i16 {
        self.replicas
    }

    /// On an external cluster, records the topics and groups that are about to be created.
    pub fn claim(&self, topics: Vec<String>, groups: Vec<String>) -> anyhow::Result<()> {
        self.testbed
            .claim
            .as_ref()
            .map_or(Ok(()), |claim| claim.add(&Names { topics, groups }))
    }

    /// Creates a topic, waits until all its replicas are in sync, and returns its name.
    pub async fn topic(&self, partitions: i32) -> anyhow::Result<String> {
        let stem = self.testbed.claim.as_ref().map_or("", Claim::stem);
        let name = &format!("{stem}bench-{}", uuid::Uuid::new_v4().simple());
        self.claim(vec![name.clone()], Vec::new())?;
        let topic = CreateTopic {
            name,
            partitions,
            replication_factor: self.replicas,
            min_insync_replicas: Some(self.min_isr),
            settings: &[],
        };
        let created = self.testbed.brokers.create_topic(&topic, WITHIN * 3).await;
        match created {
            Ok(()) | Err(RequestError::Unsupported { .. }) => {}
            Err(error) => return Err(error).context(format!("topic {name} cannot be created")),
        }
        self.whole(name, partitions).await.map(|()| name.clone())
    }

    /// Waits until every partition has a leader and a full ISR.
    pub async fn whole(&self, topic: &str, partitions: i32) -> anyhow::Result<()> {
        let deadline = Instant::now() + WHOLE_WITHIN;
        loop {
            let views = self.testbed.brokers.views(Some(topic), WITHIN).await;
            let newest = newest(&views);
            let whole = newest.len() == usize::try_from(partitions).unwrap_or(0)
                && newest
                    .values()
                    .all(|p| p.leader.is_some() && p.isr.len() == p.replicas.len());
            if whole && views.len() == self.testbed.brokers.ids().len() {
                return Ok(());
            }
            if Instant::now() > deadline {
                anyhow::bail!("topic {topic} lacks a leader or a full ISR: {newest:?}");
            }
            tokio::time::sleep(AGAIN).await;
        }
    }

    pub fn settings(&self, acks: Acks) -> ClientSettings {
        ClientSettings {
            bootstrap: self.testbed.bootstrap.clone(),
            acks,
            idempotence: acks == Acks::All,
            delivery_timeout: DELIVERY_TIMEOUT,
            tuning: self.testbed.client_access.access.for_librdkafka(),
            library: Library::Librdkafka,
            options: ClientOptions::default(),
            identity: ClientIdentity::default(),
        }
    }

    /// Stops the cluster. On an external cluster, only deletes the benchmark's topics and groups.
    pub async fn down(&self) -> anyhow::Result<()> {
        if let Some(claim) = &self.testbed.claim
            && let Err(left) = claim.remove(&self.testbed.brokers).await
        {
            to_stderr!("{left:#}");
        }
        self.testbed.down().await?;
        if let Some(journal) = &self.journal {
            // The cluster is gone, so the journal has nothing left to undo.
            std::fs::remove_file(journal.path()).context("the fault journal cannot be removed")?;
        }
        Ok(())
    }
}
