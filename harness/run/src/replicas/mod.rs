//! Compares replicas through the Kafka protocol: each becomes the leader in turn, and is read.
//!
//! What a replica served is recorded as an `audit` operation, like a log that was read from disk.
//! A replica that could not be made leader, or not be read to its end, is left out: a partial log
//! could look like a loss. If the replica is to blame, that is the anomaly `unreadable-replica`.
//!
//! * `elect`, `restart`: the two ways to move leadership
//! * `read`: reading the current leaders

mod elect;
mod read;
mod restart;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use harness_base::flag::{Flag, InHunts, Need, Optional, Shrink, Theme};
use harness_kafka::kafka::{PartitionView, newest};
use harness_workload::sampler::Sampler;
use harness_workload::traffic::Clients;
use tokio::time::{Instant, sleep};

use crate::config::Config;
use crate::shutdown::ShutdownSignal;

harness_base::flags! {
    Results;

    /// How each replica is read at the end: `elect` makes it leader by an election, `restart` by
    /// stopping other brokers, `auto` reads the reference broker's disks and otherwise elects, and
    /// `off` reads no replica [default: auto].
    COMPARE_REPLICAS: Optional<String> =
        Flag::text("compare-replicas", "HOW", |text| Method::named(text).map(|_| text.to_owned()))
            .shown(String::clone)
            .in_hunts(InHunts::Anywhere)
            .shrunk(Shrink::Keep)
            .needs(&[Need::OwnTopic])
            .drawn("auto or off", |draw, rng| {
                // It can show a bug many plans before a client does, but takes time on a real
                // cluster. A crash at a disk point usually damages only one replica.
                let may_skip = !draw.is_simulated && draw.theme != Theme::DiskPoints;
                if may_skip && rng.percent(25) {
                    draw.set(&COMPARE_REPLICAS, "off".to_owned());
                }
            });
}

/// The timeout of one request.
const WITHIN: Duration = Duration::from_secs(4);
/// The interval at which a condition is polled.
const AGAIN: Duration = Duration::from_millis(200);
/// Leadership moves within this time, or not at all.
const MOVED_WITHIN: Duration = Duration::from_secs(20);

/// The value of [`COMPARE_REPLICAS`], from the one that does least to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    Off,
    Auto,
    Elect,
    Restart,
}

impl Method {
    pub fn named(text: &str) -> Result<Self, String> {
        match text {
            "auto" => Ok(Self::Auto),
            "elect" => Ok(Self::Elect),
            "restart" => Ok(Self::Restart),
            "off" => Ok(Self::Off),
            _ => Err("use auto, elect, restart or off".to_owned()),
        }
    }

    pub fn of(config: &Config) -> Self {
        let given = config.text(&COMPARE_REPLICAS);
        given.map_or(Self::Auto, |text| Self::named(text).unwrap_or(Self::Auto))
    }
}

/// Whether the run did not create its topic, and so must not move its leaders.
pub(crate) fn uses_existing_topic(config: &Config) -> bool {
    config.workload.existing_topic().is_some()
}

/// Partitions by number.
type Partitions = BTreeMap<i32, PartitionView>;

/// The comparison of one topic's replicas. Errors are reasons why it is incomplete.
pub(crate) struct Comparison<'a> {
    clients: &'a Clients,
    sampler: Sampler,
    deadline: Instant,
    shutdown: &'a ShutdownSignal,
    /// Partitions and brokers whose replicas have not been read.
    unread: BTreeSet<(i32, i32)>,
    /// The number of replicas that have been read.
    read: usize,
    /// By partition, the highest high watermark so far.
    committed: BTreeMap<i32, i64>,
    /// Why a leader could not be read.
    problem: Option<String>,
}

impl<'a> Comparison<'a> {
    /// `sampler` supplies the brokers. No step begins after `deadline`.
    pub fn new(
        clients: &'a Clients,
        sampler: Sampler,
        deadline: Instant,
        shutdown: &'a ShutdownSignal,
    ) -> Self {
        Self {
            clients,
            sampler,
            deadline,
            shutdown,
            unread: BTreeSet::new(),
            read: 0,
            committed: BTreeMap::new(),
            problem: None,
        }
    }

    /// Reads every replica, and returns how many were read and why not all. It stops and starts
    /// the brokers of `restartable` if there is one, and requests elections otherwise.
    pub async fn run(
        mut self,
        restartable: Option<&dyn nemesis_core::Cluster>,
    ) -> (usize, Result<(), String>) {
        let result = async {
            let settled = self.await_leaders(MOVED_WITHIN, |_| true).await;
            let partitions = settled.ok_or("the brokers do not agree on the leaders")?;
            for (partition, view) in partitions.iter().filter(|it| it.1.replicas.len() > 1) {
                let replicas = view.replicas.iter().map(|broker| (*partition, *broker));
                self.unread.extend(replicas);
            }
            match restartable {
                Some(cluster) => self.by_restarts(cluster, partitions).await,
                None => self.by_elections(partitions).await,
            }
        };
        let result = result.await.and_then(|()| match self.unread.first() {
            None => Ok(()),
            Some((partition, broker)) => Err(self.problem.take().unwrap_or_else(|| {
                format!("broker {broker} is not in the ISR of partition {partition}")
            })),
        });
        let result = result.map_err(|why| match self.is_over() {
            true if self.shutdown.is_requested() => "the run was interrupted".to_owned(),
            true => "the time limit (four times --recovery-limit) was reached".to_owned(),
            false => why,
        });
        (self.read, result)
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.deadline || self.shutdown.is_requested()
    }

    /// The partitions, if each has a leader that responds, and all brokers that respond name it.
    async fn leaders(&self) -> Option<Partitions> {
        let topic = Some(&*self.clients.topic);
        let views = self.sampler.brokers.views(topic, WITHIN).await;
        let partitions = newest(&views);
        let is_agreed = |(partition, newest): (&i32, &PartitionView)| {
            let mut named = views.values().map(|view| view.partitions.get(partition));
            newest.leader.is_some_and(|id| views.contains_key(&id))
                && named.all(|view| view.is_some_and(|view| view.leader == newest.leader))
        };
        let is_complete = i32::try_from(partitions.len()) == Ok(self.clients.partitions);
        (is_complete && partitions.iter().all(is_agreed)).then_some(partitions)
    }

    /// Polls [`Self::leaders`] until they are as `wanted`.
    async fn await_leaders(
        &self,
        within: Duration,
        wanted: impl Fn(&Partitions) -> bool,
    ) -> Option<Partitions> {
        let began = Instant::now();
        while began.elapsed() < within && !self.is_over() {
            if let Some(partitions) = self.leaders().await.filter(&wanted) {
                return Some(partitions);
            }
            sleep(AGAIN).await;
        }
        None
    }

    /// The unread replicas of a partition that can become its leader without a loss.
    fn candidates(&self, partition: i32, view: &PartitionView) -> Vec<i32> {
        let is_unread = |broker: &i32| self.unread.contains(&(partition, *broker));
        let others = view.isr.iter().filter(|it| view.leader != Some(**it));
        others.copied().filter(is_unread).collect()
    }
}
