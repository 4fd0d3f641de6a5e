//! ApiVersions (18): the APIs and versions that this listener serves, and the cluster's features.
//!
//! Version notes: the response header is v0 in every version; v3 is flexible and carries the
//! client's software name and version, and the features (KIP-584). A request of an unknown version
//! gets [`unsupported`] instead: v0 with error 35 and the full list, so that the client can retry
//! (KIP-511).

use std::sync::Arc;

use broker_base::types::ListenerKind;
use broker_base::wire::versions;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::{Context, Pending, Reply, encode, ready};

/// The feature by which clients choose the transaction protocol, and its level (KIP-890).
const TRANSACTION_VERSION: (&str, i16) = ("transaction.version", 2);

/// Responds with the listener's table of versions.
pub fn handle(
    ctx: &Arc<Context>,
    listener: ListenerKind,
    version: i16,
    request: ApiVersionsRequest,
) -> Pending {
    let named = &request.client_software_name;
    let valid = version < 3
        || (is_software_name(named) && is_software_name(&request.client_software_version));
    let error = if valid {
        0
    } else {
        ResponseError::InvalidRequest.code()
    };
    let mut response = response(listener, error);
    if version >= 3 {
        add_features(&mut response, ctx.meta.image().transactions_since);
    }
    ready(encode(&response, version))
}

fn add_features(response: &mut ApiVersionsResponse, transactions_since: Option<u64>) {
    let (name, level) = TRANSACTION_VERSION;
    let name = StrBytes::from_static_str(name);
    // Older clients reject a minimum of 0 (KAFKA-17011).
    let supported = SupportedFeatureKey::default()
        .with_min_version(1)
        .with_max_version(level);
    response
        .supported_features
        .push(supported.with_name(name.clone()));
    if let Some(epoch) = transactions_since {
        let finalized = FinalizedFeatureKey::default()
            .with_min_version_level(level)
            .with_max_version_level(level);
        response.finalized_features.push(finalized.with_name(name));
        response.finalized_features_epoch = epoch.cast_signed();
    }
}

/// The response to an unsupported version of ApiVersions.
pub fn unsupported(listener: ListenerKind) -> Reply {
    let code = ResponseError::UnsupportedVersion.code();
    encode(&response(listener, code), 0)
}

fn response(listener: ListenerKind, error: i16) -> ApiVersionsResponse {
    let row = |row: &versions::ApiVersionRange| {
        ApiVersion::default()
            .with_api_key(row.key as i16)
            .with_min_version(row.advertised_min)
            .with_max_version(row.max)
    };
    ApiVersionsResponse::default()
        .with_error_code(error)
        .with_api_keys(versions::table(listener).iter().map(row).collect())
}

/// KIP-511: `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_software_name(name: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    edge(name.chars().next()) && edge(name.chars().next_back()) && name.chars().all(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names_are_those_of_kip_511() {
        for good in ["librdkafka", "2.0.2", "apache-kafka-java", "a"] {
            assert!(is_software_name(good), "{good}");
        }
        for bad in ["", "-a", "a.", "a b", "ü"] {
            assert!(!is_software_name(bad), "{bad}");
        }
    }
}
