//! Finds the polls that make up each full read; they are the evidence for its claim.

use checker_history::{History, OpId};
use rustc_hash::{FxHashMap, FxHashSet};

/// Maps each full read to its polls.
pub(super) fn polls_of_passes(history: &History) -> FxHashMap<OpId, Vec<OpId>> {
    let drains: FxHashSet<OpId> = history.drains.iter().map(|drain| drain.op).collect();
    let mut polls: FxHashMap<OpId, Vec<OpId>> = FxHashMap::default();
    for &pass in &drains {
        let whole = history.op(pass);
        // Operations are sorted by completion.
        let before = history.ops()[..pass.at()].iter().enumerate().rev();
        let during = before.take_while(|(_, op)| op.completed.seq > whole.invoked.seq);
        let own = during.filter(|(_, op)| {
            op.process == whole.process
                && op.function.is_data()
                && op.invoked.seq > whole.invoked.seq
        });
        polls.insert(pass, own.map(|(at, _)| OpId(at as u32)).collect());
    }
    polls
}
