//! Measures one load case: producers at full speed or at a fixed rate, consumers at the tail.
//!
//! Only messages acknowledged (or consumed) within the window count. Latency runs from handing a
//! message to librdkafka until its delivery report. At full speed that is mostly time in the
//! client's queue, so compare latencies at a rate below the maximum.

use std::ops::Range;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hdrhistogram::Histogram;
use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::message::Message as _;
use rdkafka::producer::{
    BaseRecord, DeliveryResult, NoCustomPartitioner, Producer as _, ProducerContext,
    ThreadedProducer,
};
use rdkafka::{Offset, TopicPartitionList};
use serde::Serialize;

use super::cluster::BenchCluster;
use super::plan::{Case, Load, WARM_UP};
use super::usage;
use harness_base::threads::{lock, on_thread};
use harness_workload::clients::ClientSettings;

/// Queue limits of one producer: enough to fill the pipeline, since anything more only waits.
const QUEUE_MESSAGES: usize = 10_000;
const QUEUE_KILOBYTES: usize = 32_768;
/// Further producers share the queue capacity and polling rate of this many. Otherwise they queue
/// more than the cluster can accept before requests time out, and their polling starves the brokers
/// of CPU.
const PRODUCERS_OF_FULL_SIZE: u32 = 4;
/// Runs with faults time requests out after seconds. A benchmark must wait for slow responses: a
/// retry is stored again, which makes the next response slower still.
const REQUEST_TIMEOUT_MS: &str = "30000";
const LATENCY_MAX_US: u64 = 120_000_000;
/// Minimum sleep of a producer that is ahead of schedule or whose queue is full.
const REST: Duration = Duration::from_millis(1);
/// Timeout for a producer to connect and have its first message acknowledged.
const READY_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for the delivery reports of purged messages.
const LAST_REPORTS: Duration = Duration::from_secs(1);

/// The result of a load case.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Measured {
    pub case: Case,
    pub seconds: f64,
    pub acknowledged: u64,
    pub failed: u64,
    pub messages_per_second: f64,
    pub megabytes_per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub max_ms: f64,
    /// Total of all consumers, if there are any.
    pub read_per_second: Option<f64>,
    /// CPU seconds of all brokers per acknowledged megabyte.
    pub brokers_cpu_per_mb: Option<f64>,
    pub client_cpu_per_mb: f64,
    /// Peak resident memory of the largest broker, in this case or an earlier one.
    pub broker_memory_mb: Option<f64>,
}

struct Meter {
    epoch: Instant,
    /// In nanoseconds since `epoch`; known once every producer is connected.
    window: OnceLock<Range<u64>>,
    /// Producers whose first message was acknowledged.
    connected: AtomicU64,
    acknowledged: AtomicU64,
    failed: AtomicU64,
    read: AtomicU64,
    stop: AtomicBool,
}

impl Meter {
    fn now(&self) -> u64 {
        nanos(self.epoch.elapsed())
    }

    fn counts(&self, at: u64) -> bool {
        self.window.get().is_some_and(|window| window.contains(&at))
    }
}

/// Receives delivery reports. The opaque value of each message is its send time.
struct Reports {
    meter: Arc<Meter>,
    latencies: Mutex<Histogram<u64>>,
}

impl ClientContext for Reports {
    fn log(&self, _: rdkafka::config::RDKafkaLogLevel, _: &str, message: &str) {
        tracing::debug!("librdkafka: {message}");
    }
}

impl ProducerContext<NoCustomPartitioner> for Reports {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, handed_over: usize) {
        let now = self.meter.now();
        if !self.meter.counts(now) {
            return;
        }
        if result.is_err() {
            self.meter.failed.fetch_add(1, Ordering::Relaxed);
            return;
        }
        self.meter.acknowledged.fetch_add(1, Ordering::Relaxed);
        let micros = now.saturating_sub(handed_over as u64) / 1_000;
        lock(&self.latencies).saturating_record(micros.clamp(1, LATENCY_MAX_US));
    }
}

/// Measures one case on a topic of its own.
pub async fn run(bed: &BenchCluster, case: &Case, seconds: Duration) -> anyhow::Result<Measured> {
    let topic = bed.topic(case.partitions).await?;
    let epoch = Instant::now();
    let meter = Arc::new(Meter {
        epoch,
        window: OnceLock::new(),
        connected: AtomicU64::new(0),
        acknowledged: AtomicU64::new(0),
        failed: AtomicU64::new(0),
        read: AtomicU64::new(0),
        stop: AtomicBool::new(false),
    });
    let settings = bed.settings(case.acks());
    let mut producing = Vec::new();
    for _ in 0..case.producers {
        let (meter, settings) = (meter.clone(), settings.clone());
        let (case, topic) = (case.clone(), topic.clone());
        producing.push(std::thread::spawn(move || {
            produce(&meter, &settings, &case, &topic)
        }));
    }
    let mut reading = Vec::new();
    for number in 0..case.consumers {
        let (meter, settings) = (meter.clone(), settings.clone());
        let (case, topic) = (case.clone(), topic.clone());
        reading.push(std::thread::spawn(move || {
            read(&meter, &settings, &case, &topic, number)
        }));
    }
    // A producer that exited early returns its error when it is joined.
    while meter.connected.load(Ordering::Relaxed) < u64::from(case.producers)
        && !producing.iter().any(std::thread::JoinHandle::is_finished)
    {
        tokio::time::sleep(REST * 10).await;
    }
    let from = epoch.elapsed() + WARM_UP;
    meter
        .window
        .get_or_init(|| nanos(from)..nanos(from + seconds));
    tokio::time::sleep(WARM_UP).await;
    let before = usage::now(&bed.testbed).await;
    tokio::time::sleep((from + seconds).saturating_sub(epoch.elapsed())).await;
    let after = usage::now(&bed.testbed).await;
    meter.stop.store(true, Ordering::Relaxed);
    let mut latencies = latencies();
    let joined = on_thread("join", move || {
        for thread in producing {
            let one = thread
                .join()
                .map_err(|_| anyhow::anyhow!("a producer died"))??;
            latencies.add(one).context("histograms of one shape")?;
        }
        for thread in reading {
            thread
                .join()
                .map_err(|_| anyhow::anyhow!("a consumer died"))??;
        }
        anyhow::Ok(latencies)
    });
    let latencies = joined.await?;
    bed.discard(topic).await?;
    Ok(measured(case, seconds, &meter, &latencies, before, after))
}

fn measured(
    case: &Case,
    seconds: Duration,
    meter: &Meter,
    latencies: &Histogram<u64>,
    before: usage::Usage,
    after: usage::Usage,
) -> Measured {
    let acknowledged = meter.acknowledged.load(Ordering::Relaxed);
    let megabytes = acknowledged as f64 * case.size as f64 / 1e6;
    let quantile = |q: f64| latencies.value_at_quantile(q) as f64 / 1e3;
    let per_second = |count: f64| count / seconds.as_secs_f64();
    let per_mb = |cpu: f64| {
        if megabytes > 0.0 {
            cpu / megabytes
        } else {
            0.0
        }
    };
    let brokers_cpu = after.brokers_cpu.zip(before.brokers_cpu);
    let read = meter.read.load(Ordering::Relaxed);
    Measured {
        case: case.clone(),
        seconds: seconds.as_secs_f64(),
        acknowledged,
        failed: meter.failed.load(Ordering::Relaxed),
        messages_per_second: per_second(acknowledged as f64),
        megabytes_per_second: per_second(megabytes),
        p50_ms: quantile(0.5),
        p99_ms: quantile(0.99),
        p999_ms: quantile(0.999),
        max_ms: latencies.max() as f64 / 1e3,
        read_per_second: (case.consumers > 0).then(|| per_second(read as f64)),
        brokers_cpu_per_mb: brokers_cpu.map(|(after, before)| per_mb(after - before)),
        client_cpu_per_mb: per_mb(after.client_cpu - before.client_cpu),
        broker_memory_mb: after.memory_max.map(|bytes| bytes / 1e6),
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

fn latencies() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).expect("bounds and digits are in range")
}

fn produce(
    meter: &Arc<Meter>,
    settings: &ClientSettings,
    case: &Case,
    topic: &str,
) -> anyhow::Result<Histogram<u64>> {
    let reports = Reports {
        meter: meter.clone(),
        latencies: Mutex::new(latencies()),
    };
    let sharing = case.producers.div_ceil(PRODUCERS_OF_FULL_SIZE);
    let messages = QUEUE_MESSAGES / sharing as usize;
    let kilobytes = (QUEUE_KILOBYTES / sharing as usize).max(case.size.div_ceil(1024));
    let mut config = settings.producer();
    config
        // Ordering does not matter here, and acks=1 must get the same settings as acks=all. Also,
        // librdkafka's idempotent producer spins, in one thread per broker, while a partition has
        // both queued and in-flight messages. After a disk stall that takes the CPU that the
        // brokers need to catch up.
        .set("enable.idempotence", "false")
        .set("max.in.flight.requests.per.connection", "5")
        .set("queue.buffering.max.messages", messages.to_string())
        .set("queue.buffering.max.kbytes", kilobytes.to_string())
        .set("request.timeout.ms", REQUEST_TIMEOUT_MS)
        .set("socket.timeout.ms", REQUEST_TIMEOUT_MS)
        .extend(settings.tuning.iter().cloned());
    // A producer that polled for its own delivery reports would spin through the last millisecond
    // of each timeout, which can take half of all CPU time away from the brokers.
    let producer: ThreadedProducer<Reports, NoCustomPartitioner> =
        config.create_with_context(reports)?;
    let payload: Vec<u8> = (0..case.size).map(|i| (i % 251) as u8).collect();
    let pause = match case.load {
        Load::Rate(rate) if rate > 0.0 => {
            let seconds = f64::from(case.producers) / rate;
            Some(Duration::from_secs_f64(seconds))
        }
        _ => None,
    };
    // Keep connecting and leader discovery out of the latencies.
    let now = meter.now() as usize;
    let first = BaseRecord::<(), [u8], usize>::with_opaque_to(topic, now).payload(&payload);
    let sent = producer.send(first).map_err(|(error, _)| error);
    sent.and_then(|()| producer.flush(READY_WITHIN))
        .context("a producer's first message was not acknowledged")?;
    // Wait for all producers, or the early ones would keep the others from connecting.
    meter.connected.fetch_add(1, Ordering::Relaxed);
    meter.window.wait();
    let began = meter.now();
    let mut sent: u32 = 0;
    while !meter.stop.load(Ordering::Relaxed) {
        let due = pause.map(|pause| began + nanos(pause.mul_f64(f64::from(sent))));
        let early = due.map_or(0, |due| due.saturating_sub(meter.now()));
        if early > 0 {
            std::thread::sleep(Duration::from_nanos(early).max(REST));
            continue;
        }
        // Measure from the scheduled send time, to avoid coordinated omission. At full speed a
        // message is due as soon as the queue has room.
        let born = due.unwrap_or_else(|| meter.now());
        // No key or partition, so the client fills one batch at a time (KIP-480, sticky
        // partitions).
        let record =
            BaseRecord::<(), [u8], usize>::with_opaque_to(topic, born as usize).payload(&payload);
        match producer.send(record) {
            Ok(()) => sent = sent.wrapping_add(1),
            Err((error, _)) if is_full(&error) => std::thread::sleep(REST * sharing),
            Err((error, _)) => return Err(error).context("a message cannot be sent"),
        }
    }
    producer.purge(rdkafka::producer::PurgeConfig::default().queue().inflight());
    let _ = producer.flush(LAST_REPORTS);
    let reports = producer.client().context();
    let latencies = lock(&reports.latencies);
    Ok(latencies.clone())
}

fn is_full(error: &rdkafka::error::KafkaError) -> bool {
    error.rdkafka_error_code() == Some(RDKafkaErrorCode::QueueFull)
}

/// Consumes the tail of this consumer's share of the partitions.
fn read(
    meter: &Arc<Meter>,
    settings: &ClientSettings,
    case: &Case,
    topic: &str,
    number: u32,
) -> anyhow::Result<()> {
    let mut config = settings.reader();
    // librdkafka requires a `group.id` even to assign partitions. Offsets are explicit and never
    // committed, so this works on a broker without a group coordinator.
    config.set("group.id", topic);
    let consumer: BaseConsumer = config.create()?;
    let mut share = TopicPartitionList::new();
    for partition in 0..case.partitions {
        if partition.unsigned_abs() % case.consumers == number {
            share.add_partition_offset(topic, partition, Offset::Beginning)?;
        }
    }
    consumer.assign(&share)?;
    while !meter.stop.load(Ordering::Relaxed) {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(20))
            && message.payload().is_some()
            && meter.counts(meter.now())
        {
            meter.read.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}
