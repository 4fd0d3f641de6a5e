//! Settles the protocols of transactions and groups with the cluster, and waits for the last
//! transactions to end.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use harness_base::flag::Definition;
use harness_base::limits::Unmet;
use harness_base::note::{self, Note};
use harness_kafka::kafka::{Conn, Requirement, TransactionVersion};
use harness_workload::workloads::{
    CHANGE_TOPICS, COMPRESSION, PROCESSORS, SEEK_BY_TIME, STATIC_MEMBERS, TRANSACTION_VERSION,
    WorkloadSpec,
};
use kafka_protocol::messages::ApiKey;
use serde_json::Value as Json;
use tokio::time::sleep;

use super::{Run, TICK};
use crate::config::{Config, MAX_VERSIONS};
use crate::event::Event;
use crate::flags;

/// Brokers learn the cluster's features a moment after it has formed.
/// A run that can do without a feature waits only this long for it.
const FEATURES_WITHIN: Duration = Duration::from_secs(3);
const RESPONSE_WITHIN: Duration = Duration::from_secs(2);
/// A transaction is watched for this much longer than the checker needs to call it hanging.
const MARGIN: Duration = Duration::from_secs(3);

impl Run<'_> {
    /// Adapts the workload to the versions of the broker's APIs, and returns notes for the verdict.
    /// Fails if the broker has no transactions or no groups at all, and a flag asks for them.
    pub(super) async fn leave_out_what_is_lacking(
        &self,
        config: &mut Config,
    ) -> anyhow::Result<Vec<Note>> {
        let (brokers, mut notes) = (&self.testbed.brokers, Vec::new());
        let has_all_versions = config.is_reference_broker() && config.get(&MAX_VERSIONS).is_none();
        if has_all_versions || config.is_simulated() {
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
            let text = format!(
                "Brokers are numbered as the harness started them. In Metadata, {}.",
                ids.join(", ")
            );
            notes.push(Note::new(note::Kind::ClusterDiffers, text));
        }
        let Ok(conn) = brokers
            .open(&self.testbed.any_address().await, RESPONSE_WITHIN)
            .await
        else {
            return Ok(notes);
        };
        let spec = &mut config.workload;
        let has = |api: ApiKey| conn.advertised(api as i16).is_some();
        let has_transactions = spec.get(&flags::TRANSACTIONS);
        let has_classic_group = spec.has_group() && !spec.uses_consumer_protocol();
        let of_groups = "--members and --sub-via";
        for (is_needed, api, flags) in [
            (has_transactions, ApiKey::EndTxn, "--transactions"),
            (spec.has_group(), ApiKey::OffsetCommit, of_groups),
            (has_classic_group, ApiKey::JoinGroup, of_groups),
        ] {
            ensure!(
                !is_needed || has(api),
                "the broker does not advertise {api:?}; leave out {flags}"
            );
        }
        if spec.is_idempotent() && !has(ApiKey::InitProducerId) {
            spec.flags.derive(&flags::NO_IDEMPOTENCE, true);
            let text = "The broker does not advertise InitProducerId, so the producers are not \
                        idempotent.";
            notes.push(Note::new(note::Kind::DefaultLeftOut, text));
        }
        notes.extend(leave_out_newer_workloads(spec, &conn));
        if !conn.meets(Requirement::SearchByTime) {
            config.derive(&flags::SEEK_BY_TIME, false);
        }
        Ok(notes)
    }

    /// Corrects the history's planned `settings` for the flags that were left out of `spec`.
    pub(super) fn correct_flags(&self, settings: &mut Json, spec: &WorkloadSpec) {
        let Some(settings) = settings.as_object_mut() else {
            return;
        };
        let in_force = spec.recorded();
        for (name, planned) in self.config.recorded() {
            match in_force.get(&name) {
                Some(value) if *value == planned => continue,
                Some(value) => settings.insert(name, value.clone()),
                None => settings.remove(&name),
            };
        }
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
        if !spec.get(&flags::TRANSACTIONS) {
            return Ok(spec);
        }
        let version = match self.config.transaction_version() {
            Some(TransactionVersion::V1) => TransactionVersion::V1,
            Some(two) => {
                self.require_transaction_version_2().await?;
                two
            }
            None if brokers.await_transaction_version_2(FEATURES_WITHIN).await => {
                TransactionVersion::V2
            }
            None => TransactionVersion::V1,
        };
        spec.flags.derive(&TRANSACTION_VERSION, Some(version));
        Ok(spec)
    }

    async fn require_transaction_version_2(&self) -> anyhow::Result<()> {
        let brokers = &self.testbed.brokers;
        let is_reported = || async {
            let is_on = brokers.await_transaction_version_2(FEATURES_WITHIN).await;
            is_on.then_some(()).ok_or(
                "transaction version 2 needs the finalized feature transaction.version=2 (Apache \
                 Kafka 4.0 and later) and its API versions, which not every broker reports",
            )
        };
        let wait = self.wait(self.testbed.limits().response());
        let reported = wait.until(TICK, is_reported).await;
        reported.map_err(|unmet| anyhow!("{unmet}; use --transaction-version 1"))
    }

    /// Waits until the last stable offset of each partition has reached the high watermark that it
    /// has now, and returns whether it has. The samples are the evidence of a hanging transaction.
    pub(super) async fn await_end_of_transactions(&self, topic: usize) -> bool {
        let spec = &self.config.workload;
        if !spec.get(&flags::TRANSACTIONS) || spec.existing_topic().is_some() {
            return true;
        }
        let recovery = self.testbed.limits().recovery();
        let sampler = self.sampler(topic);
        // By partition, the last stable offset and the high watermark that it must reach.
        let mut offsets: BTreeMap<i32, (i64, i64)> = BTreeMap::new();
        let mut wait = self.wait(recovery.after(spec.transaction_timeout() + MARGIN));
        while !self.is_interrupted() {
            for id in sampler.brokers.ids() {
                let sample = sampler.sample(id, RESPONSE_WITHIN).await;
                for (partition, it) in sample.unwrap_or_default() {
                    let Some((stable, end)) = it.lso.zip(it.high_watermark) else {
                        continue;
                    };
                    let known = offsets.entry(partition).or_insert((stable, end));
                    if known.0 < stable.min(known.1) {
                        known.0 = stable;
                        wait.restart();
                    }
                }
            }
            let Some((partition, (stable, _))) = offsets.iter().find(|(_, it)| it.0 < it.1) else {
                return true;
            };
            let key = self.topics[topic].key(*partition);
            let what = format!("the last stable offset of {key} stays at {stable}");
            if let Err(Unmet::Expired(expired)) = wait.check(&what) {
                self.session.recorder.limit_expired(&expired);
                self.emit(Event::Irregular(&what));
                break;
            }
            sleep(TICK * 2).await;
        }
        false
    }
}

/// Turns off what the versions of this broker cannot carry, and returns a note for each.
fn leave_out_newer_workloads(spec: &mut WorkloadSpec, conn: &Conn) -> Vec<Note> {
    let mut notes = Vec::new();
    let mut is_left_out = |flag: &Definition, what: &str, requirement: Requirement| {
        let missing = conn.missing_versions(requirement).join(" and ");
        if !missing.is_empty() {
            let text = format!(
                "The run leaves out {what}. That needs {missing}, which the broker lacks or \
                 --max-versions forbids."
            );
            notes.push(Note::new(note::Kind::WorkloadLeftOut, text).of_flag(flag));
        }
        !missing.is_empty()
    };
    if spec.processors() > 0 && is_left_out(&PROCESSORS, "--processors", Requirement::FencedOffsets)
    {
        spec.flags.derive(&PROCESSORS, 0);
    }
    if spec.get(&STATIC_MEMBERS)
        && !spec.uses_consumer_protocol()
        && is_left_out(
            &STATIC_MEMBERS,
            "--static-members",
            Requirement::StaticMembers,
        )
    {
        spec.flags.derive(&STATIC_MEMBERS, false);
    }
    if spec.get(&CHANGE_TOPICS)
        && is_left_out(
            &CHANGE_TOPICS,
            "--change-topics",
            Requirement::TopicSettings,
        )
    {
        spec.flags.derive(&CHANGE_TOPICS, false);
    }
    if spec.get(&SEEK_BY_TIME) {
        is_left_out(&SEEK_BY_TIME, "--seek-by-time", Requirement::SearchByTime);
    }
    let codecs = spec.get(&COMPRESSION).unwrap_or_default();
    if codecs.contains("zstd") && is_left_out(&COMPRESSION, "--compression zstd", Requirement::Zstd)
    {
        let others = codecs.replace("zstd", "none");
        spec.flags.derive(&COMPRESSION, Some(others));
    }
    notes
}
