//! Settles the protocols of transactions and groups with the cluster, and waits for the last
//! transactions to end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{bail, ensure};
use harness_base::flag::Setting;
use harness_kafka::kafka::TransactionVersion;
use harness_workload::workloads::{TRANSACTION_VERSION, WorkloadSpec};
use kafka_protocol::messages::ApiKey;
use tokio::time::{Instant, sleep};

use super::{Run, TICK};
use crate::config::Config;
use crate::event::Event;

/// Brokers learn the cluster's features a moment after it has formed.
const REQUIRED_WITHIN: Duration = Duration::from_secs(10);
/// The same where the run can do without the feature.
const OPTIONAL_WITHIN: Duration = Duration::from_secs(3);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
/// A transaction is watched for this much longer than the checker needs to call it hanging.
const MARGIN: Duration = Duration::from_secs(3);

impl Run<'_> {
    /// Adapts the defaults to another broker than ours, and returns notes for the verdict. Fails if
    /// that broker lacks what a flag asks for.
    pub(super) async fn leave_out_what_is_lacking(
        &self,
        config: &mut Config,
    ) -> anyhow::Result<Vec<String>> {
        let (brokers, mut notes) = (&self.testbed.brokers, Vec::new());
        if config.is_reference_broker() {
            return Ok(notes);
        }
        let renumbered = brokers
            .ids()
            .into_iter()
            .filter(|it| brokers.kafka_id(*it) != *it);
        let ids = Vec::from_iter(
            renumbered.map(|it| format!("broker {it} had the id {}", brokers.kafka_id(it))),
        );
        if !ids.is_empty() {
            notes.push(format!(
                "Brokers are numbered as the harness started them. In Metadata, {}.",
                ids.join(", ")
            ));
        }
        let Ok(conn) = brokers
            .open(&self.testbed.any_address().await, RESPONSE_WITHIN)
            .await
        else {
            return Ok(notes);
        };
        let (spec, has) = (&mut config.workload, |api| {
            conn.advertised(api as i16).is_some()
        });
        for (is_needed, api, flags) in [
            (spec.transactions, ApiKey::EndTxn, "--transactions"),
            (
                spec.has_group(),
                ApiKey::OffsetCommit,
                "--members and --sub-via",
            ),
            (
                spec.has_group() && !spec.uses_consumer_protocol(),
                ApiKey::JoinGroup,
                "--members and --sub-via",
            ),
        ] {
            ensure!(
                !is_needed || has(api),
                "the broker does not advertise {api:?}; leave out {flags}"
            );
        }
        if spec.idempotence && !has(ApiKey::InitProducerId) {
            spec.idempotence = false;
            notes.push("The broker does not advertise InitProducerId, so the producers are not idempotent.".to_owned());
        }
        Ok(notes)
    }

    /// Returns the workload with the transaction version in force. Fails if the cluster lacks a
    /// protocol that the run needs.
    pub(super) async fn settle_protocols(&self, config: &Config) -> anyhow::Result<WorkloadSpec> {
        let (mut spec, brokers) = (config.workload.clone(), &self.testbed.brokers);
        if spec.uses_consumer_protocol()
            && let Some((id, address)) = brokers.addresses().next()
            && let Ok(mut conn) = brokers.open(address, RESPONSE_WITHIN).await
        {
            ensure!(
                config.is_simulated() || conn.has_consumer_protocol(RESPONSE_WITHIN).await,
                "--group-protocol consumer needs the ConsumerGroupHeartbeat API (KIP-848), which \
                 broker {id} lacks or has turned off; use --group-protocol classic"
            );
        }
        if !spec.transactions {
            return Ok(spec);
        }
        let version = match self.config.transaction_version() {
            Some(TransactionVersion::V1) => TransactionVersion::V1,
            Some(two) if brokers.await_transaction_version_2(REQUIRED_WITHIN).await => two,
            Some(_) => bail!(
                "transaction version 2 needs the finalized feature transaction.version=2 (Apache \
                 Kafka 4.0 and later), which not every broker reports; use --transaction-version 1"
            ),
            None if brokers.await_transaction_version_2(OPTIONAL_WITHIN).await => {
                TransactionVersion::V2
            }
            None => TransactionVersion::V1,
        };
        spec.flags
            .insert(&Setting::of(&TRANSACTION_VERSION, version));
        Ok(spec)
    }

    /// Waits until the last stable offset of each partition has reached the high watermark that it
    /// has now, and returns whether it has. The samples are the evidence of a hanging transaction.
    pub(super) async fn await_end_of_transactions(&self, topic: usize) -> bool {
        let spec = &self.config.workload;
        if !spec.transactions || spec.existing_topic().is_some() {
            return true;
        }
        let limit = spec.transaction_timeout() + spec.recovery_limit + MARGIN;
        let sampler = self.sampler(topic);
        // By partition, the last stable offset and the high watermark that it must reach.
        let mut offsets: BTreeMap<i32, (i64, i64)> = BTreeMap::new();
        let mut moved_at = Instant::now();
        while !self.is_interrupted() {
            for id in sampler.brokers.ids() {
                let sample = sampler.sample(id, RESPONSE_WITHIN).await;
                for (partition, it) in sample.unwrap_or_default() {
                    let Some((stable, end)) = it.lso.zip(it.high_watermark) else {
                        continue;
                    };
                    let known = offsets.entry(partition).or_insert((stable, end));
                    if known.0 < stable.min(known.1) {
                        (known.0, moved_at) = (stable, Instant::now());
                    }
                }
            }
            let Some((partition, (stable, _))) = offsets.iter().find(|(_, it)| it.0 < it.1) else {
                return true;
            };
            if moved_at.elapsed() >= limit {
                let key = self.topics[topic].key(*partition);
                let what = format!("the last stable offset of {key} stays at {stable}");
                self.emit(Event::Irregular(&what));
                break;
            }
            sleep(TICK * 2).await;
        }
        false
    }
}
