//! Reads the settings that can explain why a correct broker would fail a case.

use std::collections::BTreeMap;

use kafka_protocol::messages::ApiKey::DescribeConfigs;
use serde_json::json;

use super::{Client, Outcome, Response, To};

/// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

pub(super) type Settings = BTreeMap<String, String>;

impl Client {
    pub async fn topic_settings(&self, topic: &str) -> Outcome<Settings> {
        self.settings(To::Any, TOPIC, topic).await
    }

    pub(super) async fn coordinator_settings(&self, group: &str) -> Outcome<Settings> {
        let coordinator = self.coordinator(To::Any, 0, group).await?;
        let id = coordinator.number("node_id").to_string();
        self.settings(To::group(group), BROKER, &id).await
    }

    async fn settings(&self, to: To, kind: i8, name: &str) -> Outcome<Settings> {
        let resource =
            json!({"resource_type": kind, "resource_name": name, "configuration_keys": null});
        let request = json!({"resources": [resource]});
        let response = self.call(to, DescribeConfigs, request).await?;
        let configs = response.at("results/0")?.each("configs");
        let entry = |setting: &Response| {
            (
                setting.text("name").to_owned(),
                setting.text("value").to_owned(),
            )
        };
        let entries = configs.iter().map(entry);
        Ok(entries.filter(|(_, value)| !value.is_empty()).collect())
    }
}
