//! Which messages of producers with acks=1 are known to have been committed.
//!
//! Such a message may be lost with its leader only until that leader's high watermark covers it. A
//! history does not say who acknowledged a message, and a deposed leader may. But once no earlier
//! leader is left, an offset below the high watermark of an epoch was given out in that epoch: a
//! later leader has those records, and appends after them.

use std::collections::{BTreeMap, BTreeSet};

use checker_history::{FaultStage, Function, History, KeyId, Moment, Outcome};

/// A broker is taken to have caught up with the metadata when it has responded for this long, with
/// no fault in effect and without claiming an earlier epoch.
const CAUGHT_UP_NS: i64 = 1_000_000_000;

/// One leader epoch of one key.
struct Epoch {
    first: u32,
    last: u32,
    high_watermark: i64,
}

/// By key: what is sent after an event, and acknowledged below an offset, is committed.
#[derive(Debug)]
pub(crate) struct Committed(Vec<Vec<(u32, i64)>>);

impl Committed {
    pub fn of(history: &History) -> Self {
        let mut keys = Vec::from_iter(history.keys().iter().map(|_| BTreeMap::new()));
        for sample in &history.samples {
            let (Some(epoch), seen) = (sample.epoch, history.op(sample.op).completed.seq) else {
                continue;
            };
            let new = Epoch {
                first: seen,
                last: seen,
                high_watermark: 0,
            };
            let epoch = keys[sample.key.at()].entry(epoch).or_insert(new);
            epoch.last = seen;
            epoch.high_watermark = epoch.high_watermark.max(sample.high_watermark.unwrap_or(0));
        }
        let brokers = Brokers::of(history);
        // Kafka may lose even committed records in an unclean election, or with the ISR's power.
        let syncs = history
            .config
            .get("durability")
            .is_some_and(|it| it == "fsync");
        let safe_from = match super::restarts::elects_uncleanly(history) {
            true => u32::MAX,
            false => super::restarts::last_disk_fault(history)
                .filter(|_| !syncs)
                .unwrap_or(0),
        };
        let of_key = |epochs: BTreeMap<i64, Epoch>| {
            let (mut bounds, mut earlier) = (Vec::new(), 0);
            for (&number, epoch) in &epochs {
                // Some brokers never raise the epoch, whoever leads.
                let is_first = number == 0 && epochs.len() > 1;
                let alone = is_first
                    .then_some(0)
                    .or_else(|| brokers.caught_up(epoch.first.max(earlier)));
                bounds.extend(alone.map(|from| (from.max(safe_from), epoch.high_watermark)));
                earlier = epoch.last.max(earlier);
            }
            bounds
        };
        Self(keys.into_iter().map(of_key).collect())
    }

    /// Whether a message was committed whose send began at the event `sent`.
    pub fn holds(&self, key: KeyId, sent: u32, offset: i64) -> bool {
        self.0[key.at()]
            .iter()
            .any(|&(from, end)| from <= sent && offset < end)
    }
}

/// The ListOffsets responses of all brokers, whether they lead anything or not.
struct Brokers {
    count: Option<u64>,
    /// The time of each, and its broker if no fault was in effect.
    responses: Vec<(Moment, Option<i64>)>,
}

impl Brokers {
    fn of(history: &History) -> Self {
        let (mut steps, mut open) = (history.nemesis.iter().peekable(), BTreeSet::new());
        let mut responses = Vec::new();
        for op in history
            .ops()
            .iter()
            .filter(|it| it.function == Function::ListOffsets)
        {
            while let Some(step) = steps.next_if(|it| it.at.seq < op.completed.seq) {
                match step.step {
                    FaultStage::Verified | FaultStage::Skipped => open.remove(&step.id),
                    _ => open.insert(&step.id),
                };
            }
            let broker = history
                .detail(op)
                .and_then(|it| it.other.get("asked")?.as_i64());
            let is_healthy = open.is_empty() && op.outcome == Outcome::Ok;
            responses.push((op.completed, broker.filter(|_| is_healthy)));
        }
        let count = history.config.get("brokers").and_then(|it| it.as_u64());
        Self { count, responses }
    }

    /// The first event by which every broker has caught up since the event `from`.
    fn caught_up(&self, from: u32) -> Option<u32> {
        let (mut since, mut done) = (BTreeMap::new(), BTreeSet::new());
        let first = self.responses.partition_point(|(at, _)| at.seq <= from);
        for &(at, broker) in &self.responses[first..] {
            let Some(broker) = broker else {
                since.clear();
                continue;
            };
            if at
                .time
                .saturating_sub(*since.entry(broker).or_insert(at.time))
                >= CAUGHT_UP_NS
            {
                done.insert(broker);
            }
            if done.len() as u64 >= self.count? {
                return Some(at.seq);
            }
        }
        None
    }
}
