//! The results of the analyses. Every finding is classified as allowed or forbidden, and counted;
//! details are kept for a bounded number.

use std::collections::BTreeMap;

use checker_history::{History, KeyId, OpId, Value};
use serde_json::{Map, Value as Json};

use crate::kind::Kind;

/// One occurrence of an anomaly.
#[derive(Clone, Debug)]
pub struct Finding {
    /// Its detail fields, as `verdict.json` has them.
    pub details: Map<String, Json>,
    /// The key that it concerns, if any.
    pub key: Option<KeyId>,
    /// The value that it concerns, if any.
    pub value: Option<Value>,
}

/// The properties of a finding that a profile uses to decide whether to allow it.
#[derive(Clone, Copy, Debug)]
pub struct About {
    /// The key.
    pub key: KeyId,
    /// For missing messages: an ok poll had returned it before.
    pub was_read: bool,
    /// The type's usual excuse is known not to apply: a consumer's position moved without a
    /// rebalance, a cycle has no ww edge, a lost message left a hole or had been committed, no
    /// EndTxn request can have been late, or a broker neither crashed nor was replaced.
    pub inexcusable: bool,
    /// A transaction sent it.
    pub transactional: bool,
    /// The event at which the missing message's send began; 0 if there is none.
    pub sent: u32,
    /// The event by which it was missing; `u32::MAX` if that is not known.
    pub missed: u32,
    /// The event by which the missing message was stored; `u32::MAX` if there is none.
    pub stored: u32,
    /// The producer's epoch was bumped while the message was in flight, so no broker could
    /// deduplicate a retry.
    pub renewed: bool,
}

impl About {
    /// Describes a missing message.
    #[must_use]
    pub fn message(key: KeyId, was_read: bool) -> About {
        About {
            was_read,
            ..About::from(key)
        }
    }

    /// Sets the event by which the message was stored.
    #[must_use]
    pub fn stored(self, stored: u32) -> About {
        About { stored, ..self }
    }

    pub(crate) fn missed(self, missed: u32) -> About {
        About { missed, ..self }
    }

    /// Sets whether the usual excuse is known not to apply.
    #[must_use]
    pub fn inexcusable(self, inexcusable: bool) -> About {
        About {
            inexcusable,
            ..self
        }
    }

    /// Sets whether a transaction sent the message.
    #[must_use]
    pub fn transactional(self, transactional: bool) -> About {
        About {
            transactional,
            ..self
        }
    }
}

impl From<KeyId> for About {
    fn from(key: KeyId) -> About {
        About {
            key,
            was_read: false,
            inexcusable: false,
            transactional: false,
            sent: 0,
            missed: u32::MAX,
            stored: u32::MAX,
            renewed: false,
        }
    }
}

/// Decides which findings are allowed. Profiles implement this.
pub trait Judge: Sync {
    /// Whether a finding of that type is allowed.
    fn allows(&self, kind: Kind, about: Option<About>) -> bool;
}

/// The findings of one type.
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The number of findings.
    pub total: u64,
    /// The first findings, up to the limit.
    pub listed: Vec<Finding>,
}

/// All findings, by type.
pub struct Findings<'j> {
    judge: &'j dyn Judge,
    limit: usize,
    forbidden: BTreeMap<Kind, Found>,
    allowed: BTreeMap<Kind, Found>,
}

impl<'j> Findings<'j> {
    /// Keeps at most `limit` findings of each type in detail.
    #[must_use]
    pub fn new(judge: &'j dyn Judge, limit: usize) -> Findings<'j> {
        Findings {
            judge,
            limit,
            forbidden: BTreeMap::new(),
            allowed: BTreeMap::new(),
        }
    }

    /// Merges in the findings of another analysis.
    pub fn absorb(&mut self, other: Findings) {
        for (mine, theirs) in [
            (&mut self.forbidden, other.forbidden),
            (&mut self.allowed, other.allowed),
        ] {
            for (kind, found) in theirs {
                let known = mine.entry(kind).or_default();
                known.total += found.total;
                let room = self.limit.saturating_sub(known.listed.len());
                known.listed.extend(found.listed.into_iter().take(room));
            }
        }
    }

    fn found(&mut self, kind: Kind, about: Option<About>) -> &mut Found {
        let allowed = self.judge.allows(kind, about);
        let found = if allowed {
            &mut self.allowed
        } else {
            &mut self.forbidden
        };
        found.entry(kind).or_default()
    }

    /// Counts a finding, and keeps it if there is room.
    pub fn add(&mut self, kind: Kind, about: impl Into<About>, detail: impl FnOnce() -> Finding) {
        let limit = self.limit;
        let found = self.found(kind, Some(about.into()));
        found.total += 1;
        if found.listed.len() < limit {
            found.listed.push(detail());
        }
    }

    /// Whether the profile would allow such a finding.
    #[must_use]
    pub fn allows(&self, kind: Kind, about: About) -> bool {
        self.judge.allows(kind, Some(about))
    }

    /// Adds a finding that concerns no single key and counts as `total` findings.
    pub fn add_whole(&mut self, kind: Kind, total: u64, detail: impl FnOnce() -> Finding) {
        self.add_several(kind, total, None, detail);
    }

    /// Adds a finding that counts as `total` findings; `about` describes the most severe of them.
    pub fn add_several(
        &mut self,
        kind: Kind,
        total: u64,
        about: Option<About>,
        detail: impl FnOnce() -> Finding,
    ) {
        let limit = self.limit;
        let found = self.found(kind, about);
        found.total += total;
        if found.listed.len() < limit {
            found.listed.push(detail());
        }
    }

    /// Discards the findings of all other types.
    pub fn keep_only(&mut self, kind: Kind) {
        self.forbidden.retain(|&found, _| found == kind);
        self.allowed.retain(|&found, _| found == kind);
    }

    /// Discards the findings of these types.
    pub fn forget(&mut self, kinds: &[Kind]) {
        self.forbidden.retain(|found, _| !kinds.contains(found));
        self.allowed.retain(|found, _| !kinds.contains(found));
    }

    /// The forbidden findings, most severe type first.
    pub fn forbidden(&self) -> impl Iterator<Item = (Kind, &Found)> {
        self.forbidden.iter().map(|(&kind, found)| (kind, found))
    }

    /// The allowed findings.
    pub fn allowed(&self) -> impl Iterator<Item = (Kind, &Found)> {
        self.allowed.iter().map(|(&kind, found)| (kind, found))
    }

    /// The forbidden findings of one type.
    #[must_use]
    pub fn get(&self, kind: Kind) -> Option<&Found> {
        self.forbidden.get(&kind)
    }

    /// The number of findings of one type, allowed or not.
    #[must_use]
    pub fn total(&self, kind: Kind) -> u64 {
        let total = |found: &BTreeMap<Kind, Found>| found.get(&kind).map_or(0, |f| f.total);
        total(&self.forbidden) + total(&self.allowed)
    }
}

/// Builds a finding's details in the history's own terms.
pub struct Details<'h> {
    history: &'h History,
    finding: Finding,
}

impl<'h> Details<'h> {
    /// Creates an empty builder.
    #[must_use]
    pub fn new(history: &'h History) -> Details<'h> {
        let finding = Finding {
            details: Map::new(),
            key: None,
            value: None,
        };
        Details { history, finding }
    }

    /// `key`: the key's name.
    #[must_use]
    pub fn key(mut self, key: KeyId) -> Self {
        self.finding.key = Some(key);
        let name = self.history.keys().name(key).to_owned();
        self.json("key", name)
    }

    /// `value`: the message.
    #[must_use]
    pub fn value(mut self, value: Value) -> Self {
        self.finding.value = Some(value);
        let value = self.history.values().json(value);
        self.json("value", value)
    }

    /// A list of messages.
    #[must_use]
    pub fn values(self, name: &str, values: impl IntoIterator<Item = Value>) -> Self {
        let table = self.history.values();
        let values: Vec<_> = values.into_iter().map(|value| table.json(value)).collect();
        self.json(name, values)
    }

    /// An operation, by the index of its completion; null where there is none.
    #[must_use]
    pub fn op(self, name: &str, op: Option<OpId>) -> Self {
        let index = op.map(|op| self.history.op(op).index);
        self.json(name, index)
    }

    /// Operations, by the index of their completions.
    #[must_use]
    pub fn ops(self, name: &str, ops: &[OpId]) -> Self {
        let indices: Vec<_> = ops.iter().map(|&op| self.history.op(op).index).collect();
        self.json(name, indices)
    }

    /// Any other field.
    #[must_use]
    pub fn json(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.finding.details.insert(name.to_owned(), value.into());
        self
    }

    /// The finding.
    #[must_use]
    pub fn finish(self) -> Finding {
        self.finding
    }
}

/// Fields of a detail that hold indexes of operations.
pub(crate) const OPERATIONS: [&str; 8] = [
    "op", "ops", "txns", "writer", "reader", "max-read", "cycle", "readers",
];
