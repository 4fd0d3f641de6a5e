//! Alters and describes configs.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::{Conn, RequestError};

const ALTER_VERSION_MAX: i16 = 1;
const DESCRIBE_VERSION_MAX: i16 = 4;
/// The resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

/// The source of a topic's own config. Those of brokers are higher, and an unknown one is lower.
const FROM_TOPIC: i8 = 1;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// What to do with one config of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alteration<'a> {
    Set(&'a str),
    /// Returns to the brokers' default.
    Delete,
    /// Only asks whether the value would be accepted.
    Validate(&'a str),
}

impl Conn {
    /// Alters one config of a topic. Fails unless the broker confirms it.
    pub async fn alter(
        &mut self,
        topic: &str,
        name: &str,
        alteration: Alteration<'_>,
        within: Duration,
    ) -> Result<(), RequestError> {
        let what = "IncrementalAlterConfigs";
        let version = self.version_up_to::<IncrementalAlterConfigsRequest>(ALTER_VERSION_MAX)?;
        let (operation, value) = match alteration {
            Alteration::Set(value) | Alteration::Validate(value) => (SET, Some(value.to_owned())),
            Alteration::Delete => (DELETE, None),
        };
        let setting = AlterableConfig::default()
            .with_name(name.to_owned().into())
            .with_config_operation(operation)
            .with_value(value.map(Into::into));
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(topic.to_owned().into())
            .with_configs(vec![setting]);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(matches!(alteration, Alteration::Validate(_)));
        let response = self.request(&request, version, within).await?;
        match response.responses.into_iter().next() {
            Some(result) if result.error_code == 0 => Ok(()),
            Some(result) => Err(self.refused(what, result.error_code, result.error_message)),
            None => Err(self.malformed(format!("the response lacks topic {topic}"))),
        }
    }
}

/// The values of those settings of a resource that this broker reports; without names, of all.
pub(super) async fn settings_of(
    conn: &mut Conn,
    (kind, name): (i8, &str),
    names: &[&str],
    within: Duration,
) -> Result<BTreeMap<String, String>, RequestError> {
    let reported = describe(conn, (kind, name), names, within).await?;
    let values = reported
        .into_iter()
        .map(|(name, setting)| (name, setting.value));
    Ok(values.collect())
}

/// One config, as a broker reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportedSetting {
    pub value: String,
    /// Whether it is known to come from the broker, and not from the topic.
    pub is_default: bool,
}

impl Conn {
    /// One config of a topic, if this broker reports it.
    pub async fn describe_setting(
        &mut self,
        topic: &str,
        name: &str,
        within: Duration,
    ) -> Result<Option<ReportedSetting>, RequestError> {
        let mut reported = describe(self, (TOPIC, topic), &[name], within).await?;
        Ok(reported.remove(name))
    }
}

async fn describe(
    conn: &mut Conn,
    (kind, name): (i8, &str),
    names: &[&str],
    within: Duration,
) -> Result<BTreeMap<String, ReportedSetting>, RequestError> {
    let keys = names.iter().map(|&name| name.to_owned().into());
    let version = conn.version_up_to::<DescribeConfigsRequest>(DESCRIBE_VERSION_MAX)?;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.to_owned().into())
        .with_configuration_keys((!names.is_empty()).then(|| keys.collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = conn.request(&request, version, within).await?;
    let results = response.results.iter().filter(|one| one.error_code == 0);
    let reported = results
        .flat_map(|result| &result.configs)
        .filter(|config| names.is_empty() || names.contains(&&*config.name))
        .filter_map(|config| {
            let setting = ReportedSetting {
                value: config.value.as_ref()?.to_string(),
                is_default: config.config_source > FROM_TOPIC,
            };
            Some((config.name.to_string(), setting))
        });
    Ok(reported.collect())
}
