//! The state that brokers report: partitions with their producers, transactions, groups and quorum.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey;
use serde_json::{Value as Json, json};

use super::logs::{DEBUGGING_REPLICA, LATEST};
use super::{Inspector, by_leader, successes};

/// The most producers of a partition, and the most transactional ids or groups of a broker.
const ENTRIES_MAX: usize = 1_000;

impl Inspector {
    /// The value of a `cluster-state` observation. It has only the groups and transactional ids
    /// that `is_of_run` selects.
    pub async fn state(&self, topics: &[String], is_of_run: &dyn Fn(&str) -> bool) -> Json {
        let mut partitions = Vec::new();
        for topic in topics {
            partitions.extend(self.partition_states(topic).await);
        }
        let mut transactions = Vec::new();
        let mut groups = Vec::new();
        for broker in self.brokers.ids() {
            transactions.extend(self.transactions(broker, is_of_run).await);
            groups.extend(self.groups(broker, is_of_run).await);
        }
        json!({
            "partitions": partitions,
            "transactions": transactions,
            "groups": groups,
            "quorum": self.quorum().await,
            "silent": self.silent,
        })
    }

    async fn partition_states(&self, topic: &str) -> Vec<Json> {
        let views = self.partitions(topic).await;
        let mut producers = BTreeMap::new();
        for (leader, numbers) in by_leader(&views) {
            producers.extend(self.producers(leader, topic, &numbers).await);
        }
        let mut states = Vec::new();
        for (number, view) in views {
            let mut log_ends = Vec::new();
            let is_under_replicated = view.isr.len() < view.replicas.len();
            for &replica in view.replicas.iter().filter(|_| is_under_replicated) {
                let partition = (topic, &[number][..]);
                let ends = self.offsets(replica, partition, DEBUGGING_REPLICA, LATEST);
                log_ends.extend(ends.await.get(&number).map(|end| json!([replica, end])));
            }
            states.push(json!({
                "key": format!("{topic}-{number}"),
                "leader": view.leader,
                "epoch": view.epoch,
                "replicas": view.replicas,
                "isr": view.isr,
                "log-ends": log_ends,
                "producers": producers.remove(&i64::from(number)),
            }));
        }
        states
    }

    /// By partition. The producers with an open transaction come first.
    async fn producers(&self, leader: i32, topic: &str, numbers: &[i32]) -> BTreeMap<i64, Json> {
        let request = json!({"topics": [{"name": topic, "partition_indexes": numbers}]});
        let response = self
            .query(leader, ApiKey::DescribeProducers, &request)
            .await;
        let described = |producer: &Json| {
            let start = producer["current_txn_start_offset"].as_i64();
            json!({
                "id": producer["producer_id"],
                "epoch": producer["producer_epoch"],
                "last-sequence": producer["last_sequence"],
                "transaction-start": start.filter(|offset| *offset >= 0),
            })
        };
        let of_partition = |partition: &Json| {
            let mut all = Vec::from_iter(successes(&partition["active_producers"]).map(described));
            all.sort_by_key(|producer| producer["transaction-start"].is_null());
            all.truncate(ENTRIES_MAX);
            Some((partition["partition_index"].as_i64()?, Json::Array(all)))
        };
        let partitions = successes(&response["topics"][0]["partitions"]);
        partitions.filter_map(of_partition).collect()
    }

    async fn transactions(&self, broker: i32, is_of_run: &dyn Fn(&str) -> bool) -> Vec<Json> {
        let listed = self
            .query(broker, ApiKey::ListTransactions, &json!({}))
            .await;
        let ids = names(&listed["transaction_states"], "transactional_id", is_of_run);
        if ids.is_empty() {
            return Vec::new();
        }
        let request = json!({"transactional_ids": ids});
        let response = self
            .query(broker, ApiKey::DescribeTransactions, &request)
            .await;
        let described = |transaction: &Json| {
            let mut keys = Vec::new();
            for topic in successes(&transaction["topics"]) {
                let name = topic["topic"].as_str().unwrap_or_default();
                let numbers = successes(&topic["partitions"]);
                keys.extend(numbers.map(|number| format!("{name}-{number}")));
            }
            json!({
                "id": transaction["transactional_id"],
                "coordinator": broker,
                "state": transaction["transaction_state"],
                "producer": [transaction["producer_id"], transaction["producer_epoch"]],
                "keys": keys,
            })
        };
        let states = successes(&response["transaction_states"]);
        states.map(described).collect()
    }

    /// DescribeGroups knows only classic groups, so the state comes from ListGroups if it can.
    async fn groups(&self, broker: i32, is_of_run: &dyn Fn(&str) -> bool) -> Vec<Json> {
        let listed = self.query(broker, ApiKey::ListGroups, &json!({})).await;
        let mut groups = Vec::new();
        for id in names(&listed["groups"], "group_id", is_of_run) {
            let entry = successes(&listed["groups"]).find(|group| group["group_id"] == id);
            let entry = entry.unwrap_or(&Json::Null);
            let group_type = entry["group_type"].as_str().unwrap_or_default();
            let (api, request) = match group_type.eq_ignore_ascii_case("consumer") {
                true => (ApiKey::ConsumerGroupDescribe, json!({"group_ids": [id]})),
                false => (ApiKey::DescribeGroups, json!({"groups": [id]})),
            };
            let response = self.query(broker, api, &request).await;
            let described = successes(&response["groups"]).next().unwrap_or(entry);
            groups.push(json!({
                "id": id,
                "coordinator": broker,
                "state": entry.get("group_state").or(described.get("group_state")),
                "members": described["members"].as_array().map(Vec::len),
            }));
        }
        groups
    }

    async fn quorum(&self) -> Json {
        let partitions = [json!({"partition_index": 0})];
        let request =
            json!({"topics": [{"topic_name": "__cluster_metadata", "partitions": partitions}]});
        for broker in self.brokers.ids() {
            let response = self.query(broker, ApiKey::DescribeQuorum, &request).await;
            let Some(quorum) = successes(&response["topics"][0]["partitions"]).next() else {
                continue;
            };
            let log_end = |voter: &Json| json!([voter["replica_id"], voter["log_end_offset"]]);
            return json!({
                "leader": quorum["leader_id"],
                "epoch": quorum["leader_epoch"],
                "high-watermark": quorum["high_watermark"],
                "log-ends": Vec::from_iter(successes(&quorum["current_voters"]).map(log_end)),
            });
        }
        Json::Null
    }
}

fn names<'a>(listed: &'a Json, field: &str, is_of_run: &dyn Fn(&str) -> bool) -> Vec<&'a str> {
    let all = successes(listed).filter_map(|entry| entry[field].as_str());
    all.filter(|name| is_of_run(name))
        .take(ENTRIES_MAX)
        .collect()
}
