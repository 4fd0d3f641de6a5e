//! Which polls a complete pass is made of: the pass claims what they prove.

use checker_history::{History, OpId};
use rustc_hash::{FxHashMap, FxHashSet};

/// The polls that each complete pass is made of.
pub(super) fn polls_of_passes(history: &History) -> FxHashMap<OpId, Vec<OpId>> {
    let drains: FxHashSet<OpId> = history.drains.iter().map(|drain| drain.op).collect();
    let mut polls: FxHashMap<OpId, Vec<OpId>> = FxHashMap::default();
    for &pass in &drains {
        let whole = history.op(pass);
        // Operations stand in the order of their completions.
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
