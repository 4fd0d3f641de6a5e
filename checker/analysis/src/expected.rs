//! Decides which message belongs at an offset where clients saw several.
//!
//! The report and `checker explain` both mark every other message there as wrong, so they share
//! this rule: an acknowledged message beats one that was not acknowledged at that offset, and among
//! equals the one that was seen last survived.

use std::collections::BTreeMap;

use checker_history::{History, KeyId, RunKind, Value};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::facts::acknowledged;

/// A message's claim to an offset. The greater claim wins.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Confirmed {
    acknowledged: bool,
    /// The event that last showed it there.
    last_seen: u32,
    /// Breaks ties within one event, so that hash order does not.
    sighting: u64,
}

/// The message that belongs at each of these offsets, where any was seen.
pub fn expected_messages(
    history: &History,
    offsets: impl IntoIterator<Item = (KeyId, i64)>,
) -> BTreeMap<(KeyId, i64), Value> {
    let wanted: FxHashSet<(KeyId, i64)> = offsets.into_iter().collect();
    let mut claims: FxHashMap<((KeyId, i64), Value), Confirmed> = FxHashMap::default();
    let mut sighting = 0;
    let mut see = |place: (KeyId, i64), value: Value, acknowledged: bool, seq: u32| {
        if wanted.contains(&place) {
            sighting += 1;
            let require = claims.entry((place, value)).or_default();
            require.acknowledged |= acknowledged;
            require.last_seen = require.last_seen.max(seq);
            require.sighting = sighting;
        }
    };
    for op in history.data_ops() {
        for run in history.runs(op) {
            for &record in history.records(run) {
                let acked = run.kind == RunKind::Send && acknowledged(op, record);
                if let Some(offset) = record.offset() {
                    see((run.key, offset), record.value, acked, op.completed.seq);
                }
            }
        }
    }
    for audit in &history.audits {
        let seq = history.op(audit.op).completed.seq;
        for record in &audit.records {
            see((audit.key, record.offset), record.value, false, seq);
        }
    }
    let mut claims: Vec<_> = claims.into_iter().collect();
    claims.sort_unstable_by_key(|&(_, require)| require);
    let mut expected = BTreeMap::new();
    for ((place, value), _) in claims {
        expected.insert(place, value);
    }
    expected
}
