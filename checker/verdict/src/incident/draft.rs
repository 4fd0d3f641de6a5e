//! The story of one group of findings, before it has its faults, its cause and its headline.

use checker_base::text::clip;
use checker_history::{History, KeyId, Moment, OpId};

use super::records::{Fate, Rewrite};
use super::scope::Scope;
pub(super) use crate::reasons::plural;

/// A step that comes after all others, and has no time.
pub(super) const OUTCOME: Moment = Moment {
    seq: u32::MAX,
    time: -1,
};

/// What a headline says has happened.
#[derive(PartialEq, Eq)]
pub(super) enum What {
    /// `3 NOUNs of partition 1 were VERB`.
    Records {
        noun: &'static str,
        verb: &'static str,
    },
    /// A number of findings like the leading one, which may be only some of them.
    Findings { is_exact: bool },
    /// The best wording, and then ever shorter ones.
    Worded(Vec<String>),
}

pub(super) struct Draft {
    pub what: What,
    /// The number of records or findings.
    pub count: u64,
    pub steps: Vec<(Moment, String)>,
    pub scope: Scope,
    pub offsets: Option<(i64, i64)>,
    /// The send or transaction that it is about.
    pub writer: Option<OpId>,
    pub rewrite: Option<Rewrite>,
}

impl Draft {
    pub fn fate(&self) -> Option<Fate> {
        self.rewrite.as_ref()?.fate()
    }

    /// Whether the log still holds some of its records.
    pub fn has_unserved(&self) -> bool {
        self.rewrite
            .as_ref()
            .is_some_and(|rewrite| rewrite.fates.contains_key(&Fate::NotServed))
    }
}

/// `partition 3`, or with the whole key if that number is ambiguous.
pub(super) fn partition(history: &History, key: KeyId) -> String {
    let keys = history.keys();
    let number = |key| keys.name(key).rsplit_once('-')?.1.parse::<u32>().ok();
    let is_unique = |it: &u32| keys.iter().filter(|key| number(*key) == Some(*it)).count() == 1;
    match number(key).filter(is_unique) {
        Some(number) => format!("partition {number}"),
        None => format!("partition {}", clip(keys.name(key), 60)),
    }
}

/// `offset 3`, or `offsets 3 to 7`.
pub(super) fn range((low, high): (i64, i64)) -> String {
    if low == high {
        format!("offset {low}")
    } else {
        format!("offsets {low} to {high}")
    }
}
