//! Resolves a config resource from the type and name in a request.

use broker_rules::controller::image::{MetadataImage, Resource};
use kafka_protocol::error::ResponseError;

use crate::api::create_topics::check_name;
use crate::api::proposal;
use crate::api::proposal::{Refusal, refuse};

pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// Maximum bytes in the name of a group with its own configs, because every image holds it.
const GROUP_NAME_MAX: usize = 1024;

pub(super) fn named(image: &MetadataImage, kind: i8, name: &str) -> Result<Resource, Refusal> {
    let invalid = |text: &str| refuse(ResponseError::InvalidRequest, text);
    match kind {
        TOPIC => {
            check_name(name).map_err(|text| refuse(ResponseError::InvalidTopicException, text))?;
            Ok(Resource::Topic(proposal::topic(image, name)?.id))
        }
        BROKER if name.is_empty() => Ok(Resource::Cluster),
        BROKER => {
            // Accept only the canonical spelling, so that duplicate brokers are detected.
            let id = image.brokers.keys().find(|id| id.to_string() == name);
            let unknown = || invalid("name a broker by its number, or all by an empty name");
            Ok(Resource::Broker(*id.ok_or_else(unknown)?))
        }
        GROUP if (1..=GROUP_NAME_MAX).contains(&name.len()) => Ok(Resource::Group(name.to_owned())),
        GROUP => Err(invalid(&format!(
            "name a group, in 1 to {GROUP_NAME_MAX} bytes"
        ))),
        _ => Err(invalid(
            "only topics, brokers and groups have settings here",
        )),
    }
}
