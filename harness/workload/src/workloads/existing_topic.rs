//! `--topic`, and the wait for other applications' transactions in that topic.
//!
//! A `read_committed` consumer stops at the first open transaction, whoever began it. Runs without
//! transactions avoid that by reading uncommitted. Runs with them wait before each final read, so
//! that another application's transaction is not mistaken for a broker that withholds records.

use std::time::Duration;

use harness_base::flag::{Flag, Optional};
use harness_base::limits::Unmet;
use tokio::time::sleep;

use super::{Context, WorkloadSpec};
use crate::clients::Reader;
use crate::traffic::Clients;
use crate::traffic::consumers::POLL;
use crate::workloads::TRANSACTIONS;

harness_base::flags! {
    External;

    /// Use this existing topic of an external cluster instead of creating one. The run's records
    /// stay in it (docs/connect.md#an-existing-topic).
    TOPIC: Optional<String> = Flag::text("topic", "NAME", parse_name).of_cluster();
}

/// Kafka's limit.
const NAME_BYTES_MAX: usize = 249;
/// Twice the default of `transaction.timeout.ms`.
const ENDED_WITHIN: Duration = Duration::from_secs(120);
const WITHIN: Duration = Duration::from_secs(5);
const AGAIN: Duration = Duration::from_secs(1);

fn parse_name(name: &str) -> Result<String, String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_legal = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(legal);
    let why =
        || format!("a topic's name has 1 to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`");
    is_legal.then(|| name.to_owned()).ok_or_else(why)
}

impl WorkloadSpec {
    /// The topic that `--topic` names.
    pub fn existing_topic(&self) -> Option<&str> {
        self.text(&TOPIC)
    }

    /// The consumers' `isolation.level`.
    pub fn isolation_level(&self) -> &'static str {
        match self.existing_topic().is_some() && !self.get(&TRANSACTIONS) {
            true => "read_uncommitted",
            false => "read_committed",
        }
    }
}

impl Context {
    /// Waits until no other application's open transaction hides an acknowledged message, and fails
    /// if one stays open. Every full read needs this, since the run also writes between them.
    pub async fn wait_for_foreign_transactions(&self) -> anyhow::Result<()> {
        if self.spec.existing_topic().is_none() || !self.spec.get(&TRANSACTIONS) {
            return Ok(());
        }
        let wait = self.wait(self.limits().recovery().after(ENDED_WITHIN));
        let mut reported = false;
        while !self.is_interrupted()
            && let Some((partition, offset)) = blocking_transaction(self).await
        {
            let key = self.clients.key(partition);
            let what =
                format!("another application's open transaction at offset {offset} of {key}");
            let hidden = format!("{what} hid this run's records from read_committed consumers");
            if let Err(Unmet::Expired(expired)) = wait.check(hidden) {
                anyhow::bail!("{expired}; end that transaction, or use another topic");
            }
            if !std::mem::replace(&mut reported, true) {
                notice!("waiting for {what}");
            }
            sleep(AGAIN).await;
        }
        Ok(())
    }
}

/// A partition whose last stable offset is at a foreign record below an acknowledged message.
async fn blocking_transaction(context: &Context) -> Option<(i32, i64)> {
    let (clients, brokers) = (&context.clients, &context.brokers);
    let acknowledged = clients.acknowledged_to();
    for id in brokers.ids() {
        let offsets = brokers.offsets(id, &clients.topic, clients.partitions, WITHIN);
        let offsets = offsets.await.unwrap_or_default();
        for (partition, &end) in (0..).zip(&acknowledged) {
            let stable = offsets.get(&partition).and_then(|it| it.lso);
            let Some(stable) = stable.filter(|stable| *stable < end) else {
                continue;
            };
            let read = Box::pin(is_foreign_at(clients.clone(), partition, stable));
            if crate::clients::run_concurrently(clients.settings.library, "open-transaction", read)
                .await
            {
                return Some((partition, stable));
            }
        }
    }
    None
}

/// Reads one uncommitted record. It is not recorded, since the history's reads are committed.
async fn is_foreign_at(mut clients: Clients, partition: i32, offset: i64) -> bool {
    let uncommitted = ("isolation.level".to_owned(), "read_uncommitted".to_owned());
    clients.settings.tuning.push(uncommitted);
    let wait = clients.limits().silence().wait(&|| false);
    clients.settings.wait_for_responses(wait.limit().time());
    let from = [(partition, offset)];
    let Ok(mut reader) = Reader::start(&clients.settings, &clients.topic, clients.run, &from)
    else {
        return false;
    };
    while !wait.is_over() {
        if let Some(first) = reader.poll(POLL).await.records.first() {
            return first.offset == offset && clients.is_foreign(first);
        }
    }
    false
}
