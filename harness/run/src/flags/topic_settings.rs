//! The topic settings that a hunt draws: those that age a log within a run, those by which a
//! broker rewrites batches, and those that change during the faults.

use harness_base::flag::{Draw, Theme};
use harness_base::rng::Rng;
use harness_workload::workloads::{
    CHANGE_SETTINGS, COMPACTION, PARTITIONS, PROCESSORS, RATE, SIZE, SettingKind,
};

/// The least `segment.bytes` of Apache Kafka 4.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Every setting that [`draw`] may return.
pub const DRAWN_TOPIC_SETTINGS: [&str; 9] = [
    "segment.ms",
    "segment.bytes",
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "max.compaction.lag.ms",
    "delete.retention.ms",
    "compression.type",
    "message.timestamp.type",
];

pub(super) fn draw(draw: &Draw<'_>, rng: &mut Rng) -> Vec<(&'static str, String)> {
    let (mut numbers, mut settings) = (Vec::new(), Vec::new());
    let (is_compacted, fault_ms) = (draw.is_on(&COMPACTION), draw.speed.failover_ms * 2);
    let must_roll = is_compacted || draw.theme == Theme::DiskPoints;
    let rolls = must_roll || rng.percent(draw.share_after_draws(35, 2));
    if rolls {
        // Each roll of each replica syncs several files, which must not starve a real cluster.
        let partitions = u64::from(draw.drawn.get(&PARTITIONS).unwrap_or(1).unsigned_abs());
        let segment_ms = match draw.is_simulated {
            true => rng.log_uniform(50, 1_000),
            false => rng.log_uniform(600, 1_000) * partitions.min(5),
        };
        numbers.push(("segment.ms", segment_ms));
        if is_compacted && segment_ms > 1_000 {
            numbers.push(("max.compaction.lag.ms", segment_ms));
        }
    }
    if is_compacted {
        numbers.push(("delete.retention.ms", rng.log_uniform(100, fault_ms)));
    }
    // Processors must read every message.
    let may_expire = rolls && draw.plan.get(&PROCESSORS) + draw.given.get(&PROCESSORS) == 0;
    if may_expire && rng.percent(if is_compacted { 15 } else { 55 }) {
        // With the shorter ones, a follower that is away falls behind the log start offset.
        let kept_ms = rng.log_uniform(1_500, fault_ms * 4);
        let size = draw.drawn.get(&SIZE);
        let per_second = draw.drawn.get(&RATE).unwrap_or(100.0) as u64
            * (size.start() * size.end()).isqrt() as u64;
        numbers.push(rng.pick(&[
            ("retention.ms", kept_ms),
            ("retention.bytes", per_second * kept_ms / 1_000),
        ]));
        settings.extend(is_compacted.then_some(("cleanup.policy", "compact,delete")));
    }
    if rng.percent(8) {
        numbers.push(("segment.bytes", SEGMENT_BYTES));
    }
    if rng.percent(8) {
        settings.push((
            "compression.type",
            rng.pick(&["uncompressed", "gzip", "snappy", "lz4", "zstd"]),
        ));
    }
    if rng.percent(8) {
        settings.push(("message.timestamp.type", "LogAppendTime"));
    }
    let numbers = numbers.into_iter().map(|(name, it)| (name, it.to_string()));
    numbers
        .chain(settings.into_iter().map(|(name, it)| (name, it.to_owned())))
        .collect()
}

/// Draws `--change-settings`. What the user has fixed stays as it is.
pub(super) fn draw_changes(draw: &mut Draw<'_>, rng: &mut Rng, topic: Changeable) {
    let suits_minimum = match draw.theme {
        // These need a fixed minimum: to check a failover, or to know which copies may be lost.
        Theme::Outage | Theme::LostDisk | Theme::StaleLeader => false,
        Theme::Requests | Theme::Elections if !draw.is_dense => true,
        // On another broker than ours, the plan would have to do without most of its faults.
        _ => draw.is_simulated,
    };
    let of_minimum = u32::from(topic.is_minimum_free && draw.replicas > 1 && suits_minimum);
    let of_others = u32::from(topic.are_settings_free);
    let is_compacted = draw.is_on(&COMPACTION);
    let shares = [
        (SettingKind::Batches, 4 * of_others),
        (
            SettingKind::Segments,
            draw.share_after_draws(6, 3) * of_others,
        ),
        (
            SettingKind::Retention,
            30 * of_others * u32::from(topic.expires),
        ),
        (
            SettingKind::Compaction,
            30 * of_others * u32::from(is_compacted),
        ),
        (SettingKind::MinInsyncReplicas, 18 * of_minimum),
    ];
    let kinds = shares.into_iter().filter(|(_, share)| rng.percent(*share));
    let kinds = Vec::from_iter(kinds.map(|(kind, _)| kind.name()));
    if !kinds.is_empty() && draw.theme != Theme::Calm {
        draw.set(&CHANGE_SETTINGS, kinds.join(","));
    }
}

/// What decides which of a topic's settings may change.
#[derive(Clone, Copy)]
pub(super) struct Changeable {
    pub expires: bool,
    pub is_minimum_free: bool,
    pub are_settings_free: bool,
}
