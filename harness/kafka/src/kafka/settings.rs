//! Alters and describes configs.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};

use super::conn::{Conn, RequestError};

const ALTER_VERSION_MAX: i16 = 1;
const DESCRIBE_VERSION_MAX: i16 = 4;
/// The resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;

/// Sets one config of a topic. Fails unless the broker confirms it.
pub async fn alter_setting(
    conn: &mut Conn,
    topic: &str,
    (name, value): (&str, &str),
    within: Duration,
) -> Result<(), RequestError> {
    let what = "IncrementalAlterConfigs";
    let version = conn.version_up_to::<IncrementalAlterConfigsRequest>(ALTER_VERSION_MAX)?;
    let setting = AlterableConfig::default()
        .with_name(name.to_owned().into())
        .with_value(Some(value.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(topic.to_owned().into())
        .with_configs(vec![setting]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = conn.request(what, &request, version, within).await?;
    match response.responses.into_iter().next() {
        Some(result) if result.error_code == 0 => Ok(()),
        Some(result) => Err(conn.refused(what, result.error_code, result.error_message)),
        None => Err(conn.malformed(format!("the response lacks topic {topic}"))),
    }
}

/// The value of one config of a topic, if this broker reports it.
pub async fn setting_of(
    conn: &mut Conn,
    topic: &str,
    name: &str,
    within: Duration,
) -> Result<Option<String>, RequestError> {
    Ok(settings_of(conn, (TOPIC, topic), &[name], within)
        .await?
        .remove(name))
}

/// The values of those settings of a resource that this broker reports; without names, of all.
pub(super) async fn settings_of(
    conn: &mut Conn,
    (kind, name): (i8, &str),
    names: &[&str],
    within: Duration,
) -> Result<BTreeMap<String, String>, RequestError> {
    let keys = names.iter().map(|&name| name.to_owned().into());
    let version = conn.version_up_to::<DescribeConfigsRequest>(DESCRIBE_VERSION_MAX)?;
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.to_owned().into())
        .with_configuration_keys((!names.is_empty()).then(|| keys.collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = conn
        .request("DescribeConfigs", &request, version, within)
        .await?;
    let results = response.results.iter().filter(|one| one.error_code == 0);
    let reported = results
        .flat_map(|result| &result.configs)
        .filter(|one| names.is_empty() || names.contains(&&*one.name))
        .filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
    Ok(reported.collect())
}
