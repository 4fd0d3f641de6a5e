//! Request metrics: plain atomics, which `admin` renders as text.

use std::time::Duration;

use broker_base::types::ListenerKind;
use broker_base::wire::versions;
use broker_log::metrics::Histogram;
use kafka_protocol::messages::ApiKey;

/// Latency of one API's requests, from the last byte read until the response goes to the socket.
#[derive(Debug)]
pub struct ApiMetrics {
    /// The API.
    pub key: ApiKey,
    /// Latencies, in microseconds.
    pub latency_micros: Histogram,
}

/// The requests of one listener, by API.
#[derive(Debug)]
pub struct RequestMetrics {
    by_api: Vec<ApiMetrics>,
}

impl RequestMetrics {
    /// Creates an entry for every API that the listener serves.
    pub fn new(listener: ListenerKind) -> Self {
        let entry = |row: &versions::ApiVersionRange| ApiMetrics {
            key: row.key,
            latency_micros: Histogram::default(),
        };
        Self {
            by_api: versions::table(listener).iter().map(entry).collect(),
        }
    }

    /// Records the latency of a completed request.
    pub fn record(&self, key: ApiKey, latency: Duration) {
        if let Some(api) = self.by_api.iter().find(|api| api.key == key) {
            let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
            api.latency_micros.record(micros);
        }
    }

    /// Returns the metrics of each API.
    pub fn by_api(&self) -> &[ApiMetrics] {
        &self.by_api
    }
}
