//! The table of APIs: which versions each listener advertises and serves.
//!
//! An API that is not fully implemented is not advertised. A range covers the versions that
//! kafka-protocol can decode and whose every field we honour.

use crate::types::ListenerKind;
use kafka_protocol::messages::ApiKey;

use crate::wire::shape::Api;

/// The supported versions of one API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApiVersionRange {
    /// The API.
    pub key: ApiKey,
    /// The lowest version that ApiVersions advertises.
    pub advertised_min: i16,
    /// Lowest version that is served; lower ones close the connection.
    pub served_min: i16,
    /// Highest version, advertised and served.
    pub max: i16,
}

const fn api(api: Api, min: i16, max: i16) -> ApiVersionRange {
    ApiVersionRange {
        key: api.key(),
        advertised_min: min,
        served_min: min,
        max,
    }
}

/// The APIs of the client listener.
pub const CLIENT: &[ApiVersionRange] = &{
    let mut rows = [api(Api::Produce, 0, 0); Api::ALL.len()];
    let mut at = 0;
    while at < rows.len() {
        let (served, min, max) = Api::ALL[at];
        rows[at] = api(served, min, max);
        at += 1;
    }
    // KAFKA-18659: librdkafka up to 2.8 disables compression if the lowest version is above 2.
    // No client that reads ApiVersions sends 0-2, whose message format we do not store.
    rows[Api::Produce as usize].advertised_min = 0;
    rows
};

/// The APIs of the replication listener: Fetch by topic id (13+), with the replica's epoch (15+)
/// and the high watermark that it knows (18); the verification of transactions; and their markers.
pub const REPLICATION: &[ApiVersionRange] = &[
    api(Api::Fetch, 15, 18),
    api(Api::ApiVersions, 0, 3),
    api(Api::AddPartitionsToTxn, 4, 4),
    api(Api::WriteTxnMarkers, 1, 1),
];

/// The table of a listener.
pub const fn table(listener: ListenerKind) -> &'static [ApiVersionRange] {
    match listener {
        ListenerKind::Client => CLIENT,
        ListenerKind::Replication => REPLICATION,
    }
}

/// The row of an API, if the listener has it.
pub fn find(listener: ListenerKind, key: ApiKey) -> Option<&'static ApiVersionRange> {
    table(listener).iter().find(|row| row.key == key)
}
