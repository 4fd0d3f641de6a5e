//! The flags that set the amount and the shape of a run's traffic.

use std::ops::RangeInclusive;
use std::time::Duration;

use checker_base::duration::Limits;
use harness_base::flag::{Flag, InHunts, Need, Optional, Shrink, Theme};
use harness_base::payload::MIN_BYTES;

use super::Workload;
use super::spec::has_library;

harness_base::flags! {
    Workload;

    /// What the producers and consumers do.
    WORKLOAD: Flag<Workload> = Flag::choice("workload", "WORKLOAD")
        .recorded_apart()
        .default("batch")
        .brief("What clients do");

    /// Length of the main phase, in which faults are injected. It is extended until --messages are
    /// acknowledged, and until its faults are over. The default grows until each kind that
    /// --nemesis names fits into it.
    TIME: Flag<Duration> =
        Flag::duration("time", Limits::seconds(1, 86_400).plausible_up_to_seconds(21_600))
            .recorded_apart()
            .default("36s")
            .brief("Length of the main phase, such as 90s or 2m")
            .drawn_elsewhere("as long as the faults of the plan take");

    /// Partitions of the topic [default: 6; large-batch: 3].
    PARTITIONS: Optional<i32> = Flag::number("partitions", "N", 1, 1000)
        .recorded_apart()
        .brief("Partitions of the topic")
        .needs(&[Need::OwnTopic])
        .shrunk(Shrink::To("1"))
        .drawn("1 to 9", |draw, rng| {
            let partitions = match draw.theme {
                // A library goes wrong where partitions share a leader, and then part.
                _ if has_library(draw) => rng.pick(&[3, 6, 6, 9]),
                _ if draw.is_dense && draw.is_simulated => rng.pick(&[3, 3, 4]),
                // Each partition makes an election more expensive.
                _ if draw.is_dense => 4,
                Theme::Outage => 1,
                Theme::Calm => rng.pick(&[2, 3, 9]),
                // Each further partition is another order of replicas, at almost no cost.
                _ if !draw.is_simulated => rng.pick(&[1, 3, 6, 6]),
                _ => rng.pick(&[1, 1, 1, 2, 3]),
            };
            draw.set(&PARTITIONS, partitions);
        });

    /// How many of the last partitions get only each producer's first batch, and the writes that
    /// test the recovery. A number that is too high leaves only the first partition busy.
    IDLE_PARTITIONS: Flag<i32> = Flag::number("idle-partitions", "N", 0, 999)
        .default("0")
        .needs(&[Need::OwnTopic])
        .drawn("0 or 1", |draw, _| {
            let partitions = draw.given.get(&PARTITIONS).or(draw.plan.get(&PARTITIONS));
            // A library's recovery is measured in every partition.
            if draw.is_dense && partitions >= Some(4) && !has_library(draw) {
                draw.set(&IDLE_PARTITIONS, 1);
            }
        });

    /// Minimum number of acknowledged messages [default: 100000; large-batch: 5000].
    MESSAGES: Optional<u64> = Flag::number("messages", "N", 1, 100_000_000)
        .recorded_apart()
        .brief("Minimum number of acknowledged messages")
        .shrunk(Shrink::WithTime("1"))
        .drawn("always 1, so that the faults set the length", |draw, _| draw.set(&MESSAGES, 1));

    /// Number of consumers, which share the partitions.
    CONSUMERS: Flag<u32> = Flag::number("consumers", "N", 1, 256)
        .recorded_apart()
        .default("2")
        .shrunk(Shrink::To("1"))
        .drawn("1 or 2", |draw, rng| {
            let consumers = rng.pick(&[1, 1, 2]);
            draw.set(&CONSUMERS, if has_library(draw) { 1 } else { consumers });
        });

    /// Number of producers. Each is a librdkafka client in a process of its own.
    PRODUCERS: Flag<u32> = Flag::number("producers", "N", 1, 256)
        .recorded_apart()
        .default("4")
        .shrunk(Shrink::To("1"))
        .drawn("1 to 8", |draw, rng| match draw.theme {
            // Each is a process, which may be a JVM.
            _ if has_library(draw) => draw.set(&PRODUCERS, rng.pick(&[1, 2])),
            Theme::Requests | Theme::Calm | Theme::Services => {
                draw.set(&PRODUCERS, rng.pick(&[4, 8]));
            }
            _ if draw.is_dense && draw.is_simulated => draw.set(&PRODUCERS, rng.pick(&[2, 4, 4])),
            // A transaction takes a second or so while replication is late.
            _ if draw.is_dense => draw.set(&PRODUCERS, rng.pick(&[4, 8])),
            _ => draw.set(&PRODUCERS, rng.pick(&[1, 2, 4])),
        });

    /// Messages per batch. A batch is one operation in the history.
    BATCH: Flag<u32> = Flag::number("batch", "N", 1, 100_000)
        .recorded_apart()
        .default("5000")
        .shrunk(Shrink::Keep)
        .drawn("1 to 5000", |draw, rng| {
            let (batch, per_second) = match draw.theme {
                Theme::Calm if draw.is_simulated => (rng.pick(&[1, 2, 8]), rng.log_uniform(2, 60)),
                _ if draw.is_simulated => (rng.pick(&[1, 2, 8]), rng.log_uniform(5, 30)),
                // Faults meet requests and transactions, however few messages those have.
                _ if draw.is_dense && !has_library(draw) => {
                    (rng.pick(&[1, 2, 4, 8]), rng.log_uniform(8, 30))
                }
                _ if draw.is_secondary => (rng.pick(&[2, 8, 20]), rng.log_uniform(3, 10)),
                _ if has_library(draw) && rng.percent(15) => (300, 2),
                _ if has_library(draw) => (rng.pick(&[2, 8, 20]), rng.log_uniform(8, 30)),
                // The brokers need the processors to restart.
                Theme::DiskPoints => (rng.pick(&[8, 20, 200]), rng.log_uniform(5, 15)),
                Theme::Requests | Theme::Services => (rng.pick(&[4, 8]), rng.log_uniform(40, 100)),
                _ if rng.percent(15) => (5_000, 1),
                _ => (rng.pick(&[1, 8, 20]), rng.log_uniform(5, 50)),
            };
            draw.set(&BATCH, batch);
            draw.set(&RATE, f64::from(batch) * per_second as f64);
        });

    /// Messages per second, over all large batches; 0 is as fast as possible [default: 1.25 times
    /// the rate that reaches --messages in --time].
    RATE: Optional<f64> = Flag::text("rate", "N", parse_rate)
        .recorded_apart()
        .shown(f64::to_string)
        .in_hunts(InHunts::AnywhereIfExternal)
        .shrunk(Shrink::Keep)
        .drawn_elsewhere("2 to 5000");

    /// The range of payload sizes in bytes; most payloads are small. The suffixes K and M are
    /// accepted.
    SIZE: Flag<RangeInclusive<usize>> = Flag::text("size", "MIN..MAX", parse_size)
        .recorded_apart()
        .shown(|size| format!("{}..{}", size.start(), size.end()))
        .default("100..10240")
        .in_hunts(InHunts::AnywhereIfExternal)
        .shrunk(Shrink::Keep)
        .drawn("100..200, 100..4000 or 100..150000", |draw, rng| {
            let usual = rng.pick(&[100..=200, 100..=4000]);
            // Lengths beyond 16 bits, where the rate leaves room for them.
            let rate = draw.given.get(&RATE).or(draw.drawn.get(&RATE));
            let is_slow = rate.is_none_or(|rate| rate > 0.0 && rate <= 8.0);
            let is_large = *usual.end() > 200 && is_slow;
            draw.set(&SIZE, if is_large { 100..=150_000 } else { usual });
        });

    /// Extra producers that each send 20 messages to one partition ten times per second, so that
    /// writes are in flight between large batches too.
    TRICKLES: Flag<u32> = Flag::number("trickles", "N", 0, 256)
        .recorded_apart()
        .default("6")
        .shrunk(Shrink::Keep)
        .drawn("0 to 9", |draw, _| {
            // A batch waits for all its partitions, so these keep the others busy while one has no
            // leader.
            let partitions = draw.drawn.get(&PARTITIONS).unwrap_or(1).unsigned_abs();
            let suits_theme = !matches!(draw.theme, Theme::Requests | Theme::DiskPoints);
            let is_useful = !draw.is_simulated && suits_theme && partitions > 1;
            let most = if draw.is_dense { 1 } else { partitions };
            let trickles = if is_useful && !draw.is_secondary { most } else { 0 };
            draw.set(&TRICKLES, if has_library(draw) { 1 } else { trickles });
        });

    /// The fraction of the messages in large batches that goes to one partition, which the seed
    /// chooses.
    HOT: Flag<f64> = Flag::text("hot", "SHARE", parse_share)
        .recorded_apart()
        .default("0")
        .in_hunts(InHunts::CommandLine);

    /// Repetitions of the large-batch workload, each on a new topic.
    REPEAT: Flag<u32> = Flag::number("repeat", "N", 1, 1000).recorded_apart().default("1");
}

fn parse_rate(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(rate) if (0.0..=1e9).contains(&rate) => Ok(rate),
        _ => Err(format!("`{text}` is not a number of messages per second")),
    }
}

fn parse_share(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err(format!("`{text}` is not a fraction from 0 to 1")),
    }
}

fn parse_size(text: &str) -> Result<RangeInclusive<usize>, String> {
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let max = max.strip_prefix('=').unwrap_or(max);
    let (min, max) = (parse_bytes(min)?, parse_bytes(max)?);
    if min < MIN_BYTES || min > max || max > 900_000 {
        return Err(format!(
            "`{text}` is not a range within {MIN_BYTES} to 900000 bytes, with the smaller size \
             first"
        ));
    }
    Ok(min..=max)
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    let text = text.trim();
    let upper = text.to_ascii_uppercase();
    let (digits, factor) = match (upper.strip_suffix('K'), upper.strip_suffix('M')) {
        (Some(digits), _) => (digits, 1024),
        (_, Some(digits)) => (digits, 1024 * 1024),
        _ => (upper.as_str(), 1),
    };
    let number: usize = digits
        .parse()
        .map_err(|_| format!("`{text}` is not a number of bytes"))?;
    Ok(number.saturating_mul(factor))
}
