//! Benchmarks the group coordinator: rebalance latency and offset commits per second.
//!
//! Uses the harness's own client, with one connection per member. A rebalance is timed from when
//! all members rejoin until the last has its assignment. This excludes the wait for the next
//! heartbeat, by which applications learn of a rebalance, since that is a client setting.

use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::try_join_all;
use kafka_protocol::ResponseError;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::cluster::BenchCluster;
use super::plan::{GroupCase, WARM_UP};
use harness_kafka::kafka::{Coordinator, GroupError, Membership};

const PARTITIONS: i32 = 6;
const SESSION: Duration = Duration::from_secs(20);
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for a coordinator to become available, and for one rebalance.
const DONE_WITHIN: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(50);

/// The result of a case of groups or transactions.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Timed {
    pub name: String,
    /// Rebalances, commits or transactions.
    pub per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
    /// A transaction from its begin to its commit. The times above are those of the commit alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begin_to_commit: Option<Box<Timed>>,
}

impl Timed {
    /// Summarises the durations of what finished within `seconds`.
    pub(super) fn of(
        name: String,
        mut times: Vec<Duration>,
        seconds: Duration,
    ) -> anyhow::Result<Self> {
        times.sort_unstable();
        anyhow::ensure!(!times.is_empty(), "none finished within --seconds");
        let percentile = |percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e3;
        Ok(Self {
            name,
            per_second: times.len() as f64 / seconds.as_secs_f64(),
            p50_ms: percentile(50),
            p99_ms: percentile(99),
            max_ms: times[times.len() - 1].as_secs_f64() * 1e3,
            begin_to_commit: None,
        })
    }
}

/// Measures one case on a topic of its own.
pub async fn run(bed: &BenchCluster, case: GroupCase, seconds: Duration) -> anyhow::Result<Timed> {
    let topic = bed.topic(PARTITIONS).await?;
    let (clients, groups) = match case {
        GroupCase::Rebalance { members } => (members, 1),
        GroupCase::Commits { groups } => (groups, groups),
    };
    let groups: Vec<String> = (0..groups)
        .map(|number| format!("{topic}-{number}"))
        .collect();
    bed.claim(Vec::new(), groups.clone())?;
    let mut all = Vec::new();
    let deadline = Instant::now() + DONE_WITHIN;
    for (_, group) in (0..clients).zip(groups.iter().cycle()) {
        let mut coordinator =
            Coordinator::new(&bed.testbed.bootstrap, group, &topic, RESPONSE_WITHIN);
        while let Err(error) = coordinator.committed(&[0]).await {
            anyhow::ensure!(
                !error.is_unsupported() && Instant::now() < deadline,
                "group {group}: {error}"
            );
            sleep(AGAIN).await;
        }
        all.push(coordinator);
    }
    let times = match case {
        GroupCase::Rebalance { .. } => rebalances(all, seconds).await?,
        GroupCase::Commits { .. } => try_join_all(all.into_iter().map(|one| commits(one, seconds)))
            .await?
            .concat(),
    };
    Timed::of(case.name(), times, seconds)
}

/// Runs `once` repeatedly. Returns the durations of the calls that finished within `seconds` after
/// the warm-up.
async fn repeat(
    seconds: Duration,
    mut once: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Duration>> {
    let (start, window) = (Instant::now(), WARM_UP..WARM_UP + seconds);
    let mut times = Vec::new();
    while start.elapsed() < window.end {
        let began = Instant::now();
        once().await?;
        if window.contains(&start.elapsed()) {
            times.push(began.elapsed());
        }
    }
    Ok(times)
}

async fn commits(mut coordinator: Coordinator, seconds: Duration) -> anyhow::Result<Vec<Duration>> {
    let mut offset = 0;
    let once = async || {
        offset += 1;
        let next: Vec<_> = (0..PARTITIONS)
            .map(|partition| (partition, offset))
            .collect();
        Ok(coordinator.commit(&Membership::none(), &next).await?)
    };
    repeat(seconds, once).await
}

async fn rebalances(all: Vec<Coordinator>, seconds: Duration) -> anyhow::Result<Vec<Duration>> {
    let mut members: Vec<_> = all
        .into_iter()
        .map(|one| (one, Membership::none()))
        .collect();
    // Not timed: the first rebalance includes Kafka's `group.initial.rebalance.delay.ms`.
    rebalance(&mut members).await?;
    let times = repeat(seconds, async || rebalance(&mut members).await).await?;
    try_join_all(
        members
            .iter_mut()
            .map(|(coordinator, who)| coordinator.leave(who)),
    )
    .await?;
    Ok(times)
}

/// Rejoins all members until they are in the same generation.
async fn rebalance(members: &mut [(Coordinator, Membership)]) -> anyhow::Result<()> {
    let all = members.len();
    let joining = members.iter_mut().map(|(coordinator, who)| async move {
        loop {
            match coordinator.join(who, PARTITIONS, SESSION).await {
                Ok(share) if share.members == all => return Ok(()),
                Ok(_) | Err(GroupError::Refused(ResponseError::RebalanceInProgress)) => {}
                Err(error) => return Err(error),
            }
        }
    });
    let joined = timeout(DONE_WITHIN, try_join_all(joining)).await;
    joined.context("the members did not join the same generation")??;
    Ok(())
}
