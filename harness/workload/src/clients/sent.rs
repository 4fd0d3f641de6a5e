//! How often a librdkafka client sent a request: its log tells, and nothing else does. What was
//! sent twice may have been done by the first, whatever the second was told.
//!
//! The log has a queue of its own, to be read when it is needed: the client's other queue would
//! hand over records with it.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::client::{Client, ClientContext};
use rdkafka::config::RDKafkaLogLevel;

use super::native::Queue;

/// The log of one client.
pub(super) struct SentLog {
    queue: Queue,
}

impl SentLog {
    /// Has librdkafka log each request.
    pub fn listen(config: &mut ClientConfig) {
        config
            .set("debug", "protocol")
            .set_log_level(RDKafkaLogLevel::Debug);
    }

    /// Takes the log of a client that was made to [`Self::listen`]. It is to be dropped before it.
    pub fn of<C: ClientContext>(client: &Client<C>) -> Self {
        Self {
            queue: Queue::log(client),
        }
    }

    /// How often a request of that name was sent since somebody last looked.
    pub fn count(&self, request: &str) -> usize {
        let sent = format!(": Sent {request}Request (");
        let mut count = 0;
        while let Some(event) = self.queue.next(Duration::ZERO) {
            if let Some((_, line)) = event.line() {
                tracing::debug!("librdkafka: {line}");
                count += usize::from(line.contains(&sent));
            }
        }
        count
    }
}
