//! Asks a cluster what an engineer would ask after a failure, while the evidence still exists.
//!
//! The results are the values of observations, which `docs/history-format.md` describes. They are
//! evidence for incidents, and no finding rests on them. So whatever a broker does not advertise,
//! or does not tell soon, is left out without an error.

mod coordinator_records;
mod follow;
mod logs;
mod state;
mod tail;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use serde_json::Value as Json;

use super::{Brokers, PartitionView, newest};
use crate::schema::Message;
pub use coordinator_records::{CoordinatorRecords, IsOfRun};
pub use logs::FollowedTopic;

const WITHIN: Duration = Duration::from_secs(2);

pub struct Inspector {
    /// Those that have responded at first. Every request to another would wait for its timeout.
    brokers: Brokers,
    silent: Vec<i32>,
}

impl Inspector {
    pub async fn of(all: &Brokers) -> Self {
        let views = all.outside_run(&all.ids()).views(None, WITHIN).await;
        let ids = all.ids().into_iter();
        let (responsive, silent): (Vec<i32>, _) = ids.partition(|id| views.contains_key(id));
        Self {
            brokers: all.outside_run(&responsive),
            silent,
        }
    }

    async fn partitions(&self, topic: &str) -> BTreeMap<i32, PartitionView> {
        newest(&self.brokers.views(Some(topic), WITHIN).await)
    }

    /// The response to a request in the newest version that both sides know, or else null.
    async fn query(&self, broker: i32, api: ApiKey, request: &Json) -> Json {
        let decoded = async {
            let (version, body) = self.exchange(broker, api, i16::MAX, request).await?;
            let [_, schema] = Message::of(api as i16)?;
            let (response, _) = schema.decode(version, &body).ok()?;
            Some(response)
        };
        decoded.await.unwrap_or_default()
    }

    /// Returns the version that was used, and the body of the response.
    async fn exchange(
        &self,
        broker: i32,
        api: ApiKey,
        newest_version: i16,
        request: &Json,
    ) -> Option<(i16, Bytes)> {
        let [schema, _] = Message::of(api as i16)?;
        let mut conn = self.brokers.connection(broker, WITHIN).await.ok()?;
        let advertised = conn.advertised(api as i16)?;
        let known = newest_version.min(schema.last_version);
        let version = known.min(*advertised.end());
        if !advertised.contains(&version) {
            return None;
        }
        let body = schema.encode(version, request);
        let response = conn.exchange_bodies(api, version, &body, WITHIN).await;
        Some((version, response.ok()?))
    }
}

/// The elements of an array in a response that have no error.
fn successes(array: &Json) -> impl Iterator<Item = &Json> {
    let elements = array.as_array().into_iter().flatten();
    elements.filter(|element| element["error_code"].as_i64().unwrap_or(0) == 0)
}

/// The partitions that each broker leads.
fn by_leader(partitions: &BTreeMap<i32, PartitionView>) -> BTreeMap<i32, Vec<i32>> {
    let mut led: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for (number, view) in partitions {
        if let Some(leader) = view.leader {
            led.entry(leader).or_default().push(*number);
        }
    }
    led
}
