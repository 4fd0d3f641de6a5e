//! Consumes partitions from given offsets, through librdkafka's consumer without a group.
//!
//! `BaseConsumer::assign` needs a `group.id`, and therefore a coordinator. The legacy interface
//! (`rd_kafka_consume_start_queue`) needs neither, returns whole batches, and reports the partition
//! of every error. All unsafe calls to it are in this file.
//!
//! Invariants: a partition is started at most once, and stopped when the consumer is dropped; each
//! native message is destroyed exactly once, by [`NativeMessages`].

use std::collections::BTreeSet;
use std::ffi::CString;
use std::time::Duration;

use rdkafka::bindings::{
    rd_kafka_consume_batch_queue, rd_kafka_consume_start_queue, rd_kafka_consume_stop,
    rd_kafka_message_destroy, rd_kafka_message_t, rd_kafka_queue_destroy, rd_kafka_queue_new,
    rd_kafka_queue_t, rd_kafka_topic_destroy, rd_kafka_topic_new, rd_kafka_topic_t,
};
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaErrorCode;

use super::native::Message;
use super::throttle::{STATISTICS_INTERVAL_MS, Throttle};
use super::{ClientSettings, ReadProblem, Received};
use harness_base::record::Format;

/// Records taken from librdkafka at once.
const BATCH: usize = 1000;

#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("cannot configure a librdkafka consumer: {0}")]
    Config(#[from] KafkaError),
    #[error("librdkafka cannot read {topic}-{partition} from offset {offset}")]
    Start {
        topic: String,
        partition: i32,
        offset: i64,
    },
}

/// Reads one topic. It is used by one thread at a time.
pub struct LogReader {
    consumer: BaseConsumer<Throttle>,
    topic: *mut rd_kafka_topic_t,
    queue: *mut rd_kafka_queue_t,
    started: BTreeSet<i32>,
    run: u64,
    format: Format,
}

// SAFETY: librdkafka's handles may be used from any thread; nothing here is tied to one.
unsafe impl Send for LogReader {}

impl LogReader {
    /// Starts to consume each partition at its offset, without blocking.
    pub fn start(
        settings: &ClientSettings,
        topic: &str,
        run: u64,
        from: &[(i32, i64)],
    ) -> Result<Self, ReadError> {
        let consumer: BaseConsumer<Throttle> = settings
            .reader()
            .set("statistics.interval.ms", STATISTICS_INTERVAL_MS)
            .create_with_context(Throttle::default())?;
        let native = consumer.client().native_ptr();
        let name = CString::new(topic).expect("our topic names hold no NUL");
        // SAFETY: the client outlives topic and queue (they are released before it in `drop`),
        // and a null configuration means the client's defaults.
        let (topic_handle, queue) = unsafe {
            (
                rd_kafka_topic_new(native, name.as_ptr(), std::ptr::null_mut()),
                rd_kafka_queue_new(native),
            )
        };
        assert!(!queue.is_null(), "librdkafka always makes a queue");
        let mut reader = Self {
            consumer,
            topic: topic_handle,
            queue,
            started: BTreeSet::new(),
            run,
            format: settings.record_format(),
        };
        for &(partition, offset) in from {
            reader.start_one(topic, partition, offset)?;
        }
        Ok(reader)
    }

    fn start_one(&mut self, topic: &str, partition: i32, offset: i64) -> Result<(), ReadError> {
        let refused = ReadError::Start {
            topic: topic.to_owned(),
            partition,
            offset,
        };
        if self.topic.is_null() || !self.started.insert(partition) {
            return Err(refused);
        }
        // SAFETY: topic and queue are alive, and the partition was not started before.
        let code =
            unsafe { rd_kafka_consume_start_queue(self.topic, partition, offset, self.queue) };
        if code == 0 { Ok(()) } else { Err(refused) }
    }

    /// Returns as soon as something was delivered, at the latest after `within`.
    pub fn poll(&mut self, within: Duration) -> Received {
        let messages = NativeMessages::take(self.queue, within);
        let mut received = Received::default();
        for message in messages.iter() {
            let (partition, offset) = (message.partition(), message.offset());
            match message.error() {
                None => received.take(message, (self.run, &self.format)),
                Some(RDKafkaErrorCode::PartitionEOF) => received.ends.push((partition, offset)),
                Some(code) => {
                    let partition = (partition >= 0).then_some(partition);
                    received.problems.push(ReadProblem::of(partition, code));
                }
            }
        }
        // Serves librdkafka's own events; errors of single brokers are not fatal.
        while let Some(event) = self.consumer.poll(Duration::ZERO) {
            if let Err(error) = event {
                tracing::debug!("librdkafka: {error}");
            }
        }
        received
    }

    /// The longest time for which a broker throttled it since the last call.
    pub(super) fn take_throttle_time(&self) -> Option<Duration> {
        self.consumer.context().take()
    }
}

impl Drop for LogReader {
    fn drop(&mut self) {
        // SAFETY: each started partition is stopped once, then queue and topic are released once;
        // the client is dropped after this body.
        unsafe {
            for &partition in &self.started {
                rd_kafka_consume_stop(self.topic, partition);
            }
            rd_kafka_queue_destroy(self.queue);
            if !self.topic.is_null() {
                rd_kafka_topic_destroy(self.topic);
            }
        }
    }
}

/// Messages borrowed from librdkafka.
struct NativeMessages {
    pointers: Vec<*mut rd_kafka_message_t>,
}

impl NativeMessages {
    fn take(queue: *mut rd_kafka_queue_t, within: Duration) -> Self {
        let mut pointers = vec![std::ptr::null_mut(); BATCH];
        let timeout_ms = i32::try_from(within.as_millis()).unwrap_or(i32::MAX);
        // SAFETY: the queue is alive and the buffer holds `BATCH` pointers.
        let count = unsafe {
            rd_kafka_consume_batch_queue(queue, timeout_ms, pointers.as_mut_ptr(), BATCH)
        };
        pointers.truncate(usize::try_from(count).unwrap_or(0));
        Self { pointers }
    }

    fn iter(&self) -> impl Iterator<Item = Message<'_>> {
        let pointers = self.pointers.iter();
        // SAFETY: each pointer is a message that is ours until `drop`.
        pointers.map(|message| unsafe { Message::lent(*message) })
    }
}

impl Drop for NativeMessages {
    fn drop(&mut self) {
        for message in &self.pointers {
            // SAFETY: each message is destroyed once.
            unsafe { rd_kafka_message_destroy(*message) };
        }
    }
}
