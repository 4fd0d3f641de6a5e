//! The `throttle_time_ms` of responses, which librdkafka passes on in its statistics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rdkafka::ClientContext;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::KafkaError;

pub(super) const STATISTICS_INTERVAL_MS: &str = "1000";

/// The longest throttle time that one client was given since it was last taken.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    longest_ms: AtomicU64,
}

impl Throttle {
    /// Takes in one report of statistics. It has a kilobyte for each partition, so it is searched
    /// and not parsed.
    pub fn read(&self, statistics: &str) {
        let of_brokers = statistics.split("\"throttle\":").skip(1);
        let longest = of_brokers.filter_map(|window| {
            let (_, max) = window.split_once("\"max\":")?;
            max.split_once(',')?.0.trim().parse().ok()
        });
        self.longest_ms
            .fetch_max(longest.max().unwrap_or(0), Ordering::Relaxed);
    }

    /// The longest since the last call, if the client was throttled.
    pub fn take(&self) -> Option<Duration> {
        let millis = self.longest_ms.swap(0, Ordering::Relaxed);
        (millis > 0).then(|| Duration::from_millis(millis))
    }
}

impl ClientContext for Throttle {
    /// Faults cause these; the history has those that reach a poll.
    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!("librdkafka: {error}: {reason}");
    }

    fn stats_raw(&self, statistics: &[u8]) {
        self.read(&String::from_utf8_lossy(statistics));
    }
}

impl ConsumerContext for Throttle {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_throttle_time_of_all_brokers_is_taken_once() {
        let broker =
            |ms| format!(r#""rtt": {{ "max":9000, }}, "throttle": {{ "min":0, "max":{ms}, "#);
        let throttle = Throttle::default();
        throttle.read(&broker(0));
        assert_eq!(throttle.take(), None);
        throttle.read(&(broker(250) + &broker(40)));
        assert_eq!(throttle.take(), Some(Duration::from_millis(250)));
        assert_eq!(throttle.take(), None);
    }
}
