//! Alarms from a full check of the history so far. They cover every anomaly that a run which was
//! cut off can prove, with no second implementation of any.

use std::collections::BTreeSet;

use checker_analysis::Kind;
use checker_analysis::anomalies::sentence;
use checker_analysis::definition::Tag;
use checker_analysis::wording::points_at;
use checker_history::{History, KeyId};
use serde_json::Value as Json;

use super::Alarm;
use crate::Verdict;

/// The least time between two checks.
const INTERVAL_NS: i64 = 1_000_000_000;
/// The interval grows to this fraction of the run so far, so that all checks together cost about as
/// much as this many checks of the whole history.
const GROWTH: i64 = 8;
/// The checks end, and the history is dropped, when it takes this much memory.
pub(super) const HISTORY_BYTES_MAX: usize = 256 << 20;

/// Decides when to check, and which findings to report.
#[derive(Debug, Default)]
pub(super) struct SoFar {
    due_ns: i64,
    /// The findings of the previous check: type, key and value.
    previous: BTreeSet<(Kind, String, String)>,
    reported: BTreeSet<(Kind, String)>,
}

impl SoFar {
    /// Whether to check at this time of the history.
    pub fn is_due(&mut self, now_ns: i64) -> bool {
        let is_due = now_ns >= self.due_ns;
        if is_due {
            self.due_ns = now_ns.saturating_add((now_ns / GROWTH).max(INTERVAL_NS));
        }
        is_due
    }

    /// Returns one alarm for each new type on each key. A finding counts only when two checks in a
    /// row have it, because an operation that is still in flight may explain it.
    pub fn alarms(&mut self, verdict: &Verdict, history: &History) -> Vec<Alarm> {
        let (previous, mut alarms) = (std::mem::take(&mut self.previous), Vec::new());
        for (name, findings) in &verdict.anomalies {
            let Some(kind) = Kind::named(name).filter(|it| can_be_known_early(*it)) else {
                continue;
            };
            if kind == Kind::UnwrittenRead && history.has_late_invocations() {
                continue;
            }
            for details in findings.as_array().into_iter().flatten() {
                let key = details["key"].as_str().unwrap_or_default().to_owned();
                let finding = (kind, key.clone(), details["value"].to_string());
                if previous.contains(&finding) && self.reported.insert((kind, key.clone())) {
                    alarms.push(alarm(kind, key, details, history));
                }
                self.previous.insert(finding);
            }
        }
        alarms
    }
}

/// A lack of progress may be made up for later, but an exit or a missed deadline may not.
fn can_be_known_early(kind: Kind) -> bool {
    match kind {
        Kind::BrokerExit | Kind::BrokerUnavailable | Kind::WritesBlocked => true,
        Kind::EmptyTransactionGraph | Kind::NonUniqueWrite => false,
        // A send that is still open, or a later poll, may explain these. The watch waits for the
        // send, and notices a lost write as soon as another message has its offset.
        Kind::Duplicate | Kind::LostWrite => false,
        _ => !kind.is(Tag::Liveness),
    }
}

fn alarm(kind: Kind, key: String, details: &Json, history: &History) -> Alarm {
    Alarm {
        kind,
        about: history.keys().find(&key).unwrap_or(KeyId(0)),
        key,
        value: details["value"].clone(),
        op: points_at(details).into_iter().max().unwrap_or(-1),
        allowed: false,
        sentence: Some(sentence(kind.name(), details)),
    }
}
