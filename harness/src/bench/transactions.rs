//! Benchmarks small transactions: how many are committed per second, and how long each takes.
//!
//! Each producer begins its next transaction as soon as the last is committed. Version 1 uses
//! librdkafka, and version 2, which that lacks, the harness's own client.

use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::future::try_join_all;
use tokio::time::Instant;

use super::cluster::BenchCluster;
use super::groups::Timed;
use super::plan::{TransactionCase, WARM_UP};
use harness_base::history::Kind;
use harness_kafka::kafka::TransactionVersion;
use harness_workload::clients::{
    Acks, BatchOutcome, BatchProducer, ClientSettings, Library, Outgoing, TransactionalProducer,
    run_concurrently,
};

const PARTITIONS: i32 = 6;
/// The messages of a transaction, each to another partition.
const MESSAGES: i32 = 2;
const BYTES: usize = 100;
const FEATURE_WITHIN: Duration = Duration::from_secs(5);
/// The first producer makes the cluster create its topic of transactions.
const INIT_ATTEMPTS: u32 = 6;

/// librdkafka runs in this process, so that no pipe adds to the times.
enum Producer {
    Librdkafka {
        producer: Box<BatchProducer>,
        topic: String,
    },
    Own(TransactionalProducer),
}

impl Producer {
    /// Begins a transaction with these messages.
    async fn send(&mut self, batch: &[Outgoing]) -> anyhow::Result<BatchOutcome> {
        Ok(match self {
            Self::Librdkafka { producer, topic } => {
                producer.begin()?;
                producer.send_batch(topic, 0, batch, &|| false)
            }
            Self::Own(producer) => producer.send_batch(batch, &|| false).await,
        })
    }

    /// Returns the error, if there is one.
    async fn commit(&mut self) -> Option<String> {
        match self {
            Self::Librdkafka { producer, .. } => producer.commit().2,
            Self::Own(producer) => producer.commit().await.error.map(|error| error.to_string()),
        }
    }
}

/// Measures one case on a topic of its own; `None` if the cluster lacks the case's version.
pub async fn run(
    bed: &BenchCluster,
    case: TransactionCase,
    seconds: Duration,
) -> anyhow::Result<Option<Timed>> {
    let mut settings = bed.settings(Acks::All);
    if case.version == TransactionVersion::V1 {
        // The workload's producers log their requests, which a benchmark must not pay for. The
        // setting cannot be empty, and this context logs next to nothing.
        let lean = [("debug", "generic"), ("linger.ms", "0")];
        let lean = lean.map(|(name, value)| (name.to_owned(), value.to_owned()));
        settings.tuning.splice(0..0, lean);
    } else if (bed
        .testbed
        .brokers
        .await_transaction_version_2(FEATURE_WITHIN))
    .await
    {
        settings.library = Library::Own;
    } else {
        return Ok(None);
    }
    let (topic, library) = (bed.topic(PARTITIONS).await?, settings.library);
    let starts = (0..case.producers).map(|number| {
        let start = start(settings.clone(), topic.clone(), number, case.version);
        run_concurrently(library, "transactions", start)
    });
    let producers = try_join_all(starts).await?;
    let from = Instant::now() + WARM_UP;
    let loops = (0..).zip(producers).map(|(number, producer)| {
        let work = commits(producer, number, from..from + seconds);
        async move { tokio::spawn(run_concurrently(library, "transactions", work)).await? }
    });
    let (whole, commits) = try_join_all(loops).await?.into_iter().flatten().unzip();
    Ok(Some(Timed {
        begin_to_commit: Some(Box::new(Timed::of(case.name(), whole, seconds)?)),
        ..Timed::of(case.name(), commits, seconds)?
    }))
}

async fn start(
    settings: ClientSettings,
    topic: String,
    number: u32,
    version: TransactionVersion,
) -> anyhow::Result<Producer> {
    let (id, mut attempts) = (format!("{topic}-txn-{number}"), 1);
    loop {
        let started = match settings.library {
            Library::Librdkafka => BatchProducer::transactional(&settings, &id)
                .map(|producer| Producer::Librdkafka {
                    producer: Box::new(producer),
                    topic: topic.clone(),
                })
                .map_err(anyhow::Error::from),
            Library::Own => TransactionalProducer::start(&settings, (&id, version), (&topic, 0))
                .await
                .map(Producer::Own)
                .map_err(anyhow::Error::from),
        };
        match started {
            Err(_) if attempts < INIT_ATTEMPTS => attempts += 1,
            started => return started,
        }
    }
}

/// Returns the durations of each transaction that finished within `window`, and of its commit.
async fn commits(
    mut producer: Producer,
    number: i32,
    window: std::ops::Range<Instant>,
) -> anyhow::Result<Vec<(Duration, Duration)>> {
    let message = |at: i32| Outgoing {
        partition: (number + at) % PARTITIONS,
        value: 0,
        bytes: BYTES,
    };
    let (batch, mut times) = (Vec::from_iter((0..MESSAGES).map(message)), Vec::new());
    while Instant::now() < window.end {
        let began = Instant::now();
        let sent = producer.send(&batch).await?;
        let errors = sent.errors.to_json().unwrap_or_default();
        ensure!(sent.kind == Kind::Ok, "a send failed: {errors}");
        let committing = Instant::now();
        if let Some(error) = producer.commit().await {
            bail!("a commit failed: {error}");
        }
        if window.contains(&Instant::now()) {
            times.push((began.elapsed(), committing.elapsed()));
        }
    }
    Ok(times)
}
