//! Counts how often a librdkafka client sent a request, which only its log reveals. If a request
//! was sent twice, the first may have taken effect, whatever the response to the second.
//!
//! The log has its own queue, read on demand: the client's other queue would also deliver records.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::client::{Client, ClientContext};
use rdkafka::config::RDKafkaLogLevel;

use super::native::Queue;

#[derive(Default)]
pub(super) struct Exchanges {
    pub requests: usize,
    pub responses: usize,
}

pub(super) struct RequestLog {
    queue: Queue,
}

impl RequestLog {
    /// Makes librdkafka log each request.
    pub fn listen(config: &mut ClientConfig) {
        config
            .set("debug", "protocol")
            .set_log_level(RDKafkaLogLevel::Debug);
    }

    /// Takes over the log of a client configured by [`Self::listen`]. Drop this before the client.
    pub fn of<C: ClientContext>(client: &Client<C>) -> Self {
        Self {
            queue: Queue::log(client),
        }
    }

    /// The requests of that name, and their responses, since the last call.
    pub fn count(&self, request: &str) -> Exchanges {
        let sent = format!(": Sent {request}Request (");
        let received = format!(": Received {request}Response (");
        let mut count = Exchanges::default();
        while let Some(event) = self.queue.next(Duration::ZERO) {
            if let Some((_, line)) = event.line() {
                tracing::debug!("librdkafka: {line}");
                count.requests += usize::from(line.contains(&sent));
                count.responses += usize::from(line.contains(&received));
            }
        }
        count
    }
}
