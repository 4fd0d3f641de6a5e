//! The record keys of compacted logs, and the tables that say from when on a message may be gone.
//!
//! Those moments depend on faults, settings and ListOffsets responses, so the `evidence` stage
//! fills them in.

use checker_history::{KeyId, Moment};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::facts::{Facts, KeyFacts, NONE};

/// The position in a history of something that never happens.
pub(crate) const NEVER: u32 = u32::MAX;
/// A moment after all events.
pub(crate) const END: Moment = Moment {
    seq: NEVER,
    time: i64::MAX,
};

/// What compaction may have done to each log. It is empty without record keys.
#[derive(Debug, Default)]
pub struct Compaction {
    pub(crate) logs: Vec<CompactedLog>,
    /// The time in ns for which a tombstone stays while no clock is wrong, if that is known.
    pub(crate) tombstones_stay: Option<i64>,
}

/// The record keys of one log.
#[derive(Debug, Default)]
pub(crate) struct CompactedLog {
    /// By message, the number of its record key, or [`NONE`].
    pub record_key: Vec<u32>,
    /// By message.
    pub is_tombstone: Vec<bool>,
    /// By record key.
    pub names: Vec<Json>,
    /// By record key, its messages.
    pub messages: Vec<Vec<u32>>,
    /// By message.
    pub replaced: Vec<Replacement>,
    /// By duplicated message, the offset of its last copy, and when that copy may first have been
    /// replaced.
    pub last_copies: FxHashMap<u32, (i64, Replacement)>,
    /// By message, the time from which it may have expired.
    pub expires: Vec<i64>,
    /// By message, the time until which `min.compaction.lag.ms` keeps it; empty without that.
    pub kept_until: Vec<i64>,
}

/// When a message may first have been replaced, or dropped as aborted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Replacement {
    /// The event after which that is possible.
    pub after: u32,
    /// The invocation of the send that replaced it; 0 if it needs no successor to be removed.
    pub sent: u32,
}

impl Compaction {
    /// Whether the history has a compacted topic and its record keys.
    pub fn is_judged(&self) -> bool {
        !self.logs.is_empty()
    }

    pub(crate) fn log(&self, key: KeyId) -> Option<&CompactedLog> {
        self.logs.get(key.at())
    }

    /// Whether compaction may have removed a message by then.
    pub fn may_have_removed(&self, key: KeyId, number: u32, at: Moment) -> bool {
        self.log(key).is_some_and(|log| {
            let expires = log.expires[number as usize];
            log.may_be_replaced(number, at) || expires < i64::MAX && expires <= at.time
        })
    }

    /// Whether a message would stay for good if it was committed: it is the only value of its key.
    pub(crate) fn would_stay(&self, key: KeyId, number: u32) -> bool {
        self.log(key).is_none_or(|log| {
            let all = log.messages.get(log.record_key[number as usize] as usize);
            all.is_some_and(|all| all.len() == 1) && !log.is_tombstone[number as usize]
        })
    }

    /// Whether a message is a tombstone.
    pub fn is_tombstone(&self, key: KeyId, number: u32) -> bool {
        (self.log(key)).is_some_and(|log| log.is_tombstone[number as usize])
    }
}

impl CompactedLog {
    /// Whether this is the last copy of a duplicated value, and nothing can have replaced it.
    pub fn keeps_last_copy(&self, number: u32, offset: i64, at: Moment) -> bool {
        let last_copy = self.last_copies.get(&number);
        last_copy.is_some_and(|(last, replaced)| *last == offset && replaced.after >= at.seq)
            && !self.is_tombstone[number as usize]
    }

    pub fn may_be_replaced(&self, number: u32, at: Moment) -> bool {
        let kept_until = self.kept_until.get(number as usize);
        let is_kept = kept_until.is_some_and(|&until| (0..until).contains(&{ at.time }));
        self.replaced[number as usize].after < at.seq && !is_kept
    }
}

/// The logs with their record keys and tombstones, by key.
pub(crate) fn record_keys(facts: &Facts) -> Vec<CompactedLog> {
    let empty = |key: &KeyFacts| CompactedLog {
        record_key: vec![NONE; key.messages.len()],
        is_tombstone: vec![false; key.messages.len()],
        ..CompactedLog::default()
    };
    let mut logs = Vec::from_iter(facts.keys.iter().map(empty));
    let mut numbers: FxHashMap<(KeyId, &Json), u32> = FxHashMap::default();
    for keyed in facts.data_ops().flat_map(|(_, op)| facts.history.keyed(op)) {
        let Some(number) = facts.key(keyed.key).find(keyed.value) else {
            continue;
        };
        let log = &mut logs[keyed.key.at()];
        let entry = numbers.entry((keyed.key, keyed.record_key));
        let record_key = *entry.or_insert_with(|| {
            log.names.push(keyed.record_key.clone());
            log.messages.push(Vec::new());
            log.names.len() as u32 - 1
        });
        if log.record_key[number as usize] == NONE {
            log.record_key[number as usize] = record_key;
            log.is_tombstone[number as usize] = keyed.is_tombstone;
            log.messages[record_key as usize].push(number);
        }
    }
    logs
}
