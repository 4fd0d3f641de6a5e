//! The analysis's realtime lag, in bins. Full reads are excluded, because they read old records on
//! purpose.

use checker_analysis::facts::Dialect;
use checker_analysis::realtime_lag::{RealtimeLag as One, each};
use checker_history::{History, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Bins;

/// The worst lag in each bin, in ns; `None` if there was no poll.
type Worst = Vec<Option<i64>>;

/// Staleness of reads.
#[derive(Clone, Debug, Default)]
pub struct RealtimeLag {
    /// By key (dense).
    pub keys: Vec<Worst>,
    /// By consumer, in the order of processes.
    pub processes: Vec<(ProcessId, Worst)>,
    /// The worst of all.
    pub worst: Option<One>,
}

/// Computes the lag by key and by consumer.
pub fn realtime_lag(history: &History, bins: &Bins) -> RealtimeLag {
    let mut keys = vec![vec![None; bins.count]; history.keys().len()];
    let mut processes: FxHashMap<ProcessId, Worst> = FxHashMap::default();
    let mut worst: Option<One> = None;
    let passes = history.drains.iter();
    let passing: FxHashSet<ProcessId> = passes.map(|pass| history.op(pass.op).process).collect();
    each(history, Dialect::Own, |poll| {
        if passing.contains(&poll.process) {
            return;
        }
        let bin = bins.at(poll.time);
        let process = processes.entry(poll.process);
        let process = process.or_insert_with(|| vec![None; bins.count]);
        for cell in [&mut keys[poll.key.at()][bin], &mut process[bin]] {
            *cell = (*cell).max(Some(poll.lag));
        }
        if worst.is_none_or(|worst| poll.lag > worst.lag) {
            worst = Some(poll);
        }
    });
    let mut processes: Vec<_> = processes.into_iter().collect();
    processes.sort_unstable_by_key(|(process, _)| *process);
    RealtimeLag {
        keys,
        processes,
        worst,
    }
}
