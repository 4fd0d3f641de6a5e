//! How far high watermarks lag behind acknowledgements, as clients see it: for each sample, the
//! number of messages up to the highest acknowledged offset that it does not cover.
//!
//! With acks=all, a correct leader's lag is always 0; with acks=1 and acks=0, lag is normal. A
//! deposed leader that has not noticed yet may report anything. Its responses (an epoch below the
//! highest seen before, or below that of the next response) are excluded, as in the definition of
//! `stale-watermark`.

use checker_analysis::timeline::Timeline;
use checker_history::{Function, History, Sample};

use super::{Bins, sent};

/// Lag by key and bin.
#[derive(Clone, Debug, Default)]
pub struct WatermarkLag {
    /// By key (dense), by bin: the worst lag in the bin, if it has a sample.
    pub keys: Vec<Vec<Option<u64>>>,
    /// Responses with a high watermark.
    pub answers: u64,
    /// Those that did not cover an acknowledged message.
    pub behind: u64,
    /// The worst of all.
    pub worst: u64,
    /// Responses of deposed leaders, excluded from all other fields.
    pub deposed: u64,
}

/// Larger offsets come from a bug (`invalid-offset`), and one would flatten the whole chart.
const ABSURD: i64 = 1 << 40;

/// Compares each response with what had been acknowledged before its request.
pub fn lag(history: &History, timeline: &Timeline, bins: &Bins) -> WatermarkLag {
    let acknowledged = acknowledged_ends(history, bins);
    let mut lag = WatermarkLag {
        keys: vec![vec![None; bins.count]; history.keys().len()],
        ..WatermarkLag::default()
    };
    let by_key = timeline.watermarks.iter().map(|(_, responses)| responses);
    for (responses, position) in
        by_key.flat_map(|all| (0..all.answers.len()).map(move |at| (all, at)))
    {
        let Sample {
            op,
            key,
            high_watermark,
            ..
        } = &responses.answers[position].sample;
        let Some(watermark) = high_watermark else {
            continue;
        };
        if responses.may_be_of_deposed_leader(position) {
            lag.deposed += 1;
            continue;
        }
        let op = history.op(*op);
        let before = &acknowledged[key.at()];
        let at = before.partition_point(|(seq, _)| *seq < op.invoked.seq);
        let end = at.checked_sub(1).map_or(0, |at| before[at].1);
        let behind = (end - watermark).max(0) as u64;
        lag.answers += 1;
        lag.behind += u64::from(behind > 0);
        lag.worst = lag.worst.max(behind);
        let slot = &mut lag.keys[key.at()][bins.at(super::ended(op, bins.end))];
        *slot = Some(slot.map_or(behind, |worst| worst.max(behind)));
    }
    lag
}

/// By key: (position in the history, one past the highest offset acknowledged up to it).
fn acknowledged_ends(history: &History, bins: &Bins) -> Vec<Vec<(u32, i64)>> {
    let mut ends: Vec<Vec<(u32, i64)>> = vec![Vec::new(); history.keys().len()];
    for op in history.ops() {
        if op.function != Function::Send {
            continue;
        }
        sent(history, op, bins.end, |message| {
            let Some(offset) = message.record.offset() else {
                return;
            };
            if !message.acknowledged || !(0..ABSURD).contains(&offset) {
                return;
            }
            let ends = &mut ends[message.key.at()];
            let highest = ends.last().map_or(0, |(_, end)| *end);
            if offset < highest {
                return;
            }
            match ends.last_mut() {
                Some((seq, end)) if *seq == op.completed.seq => *end = offset + 1,
                _ => ends.push((op.completed.seq, offset + 1)),
            }
        });
    }
    ends
}
