//! A run that was to change topics proves nothing about a kind of change that was always refused.

use checker_history::{Function, History, Op, Outcome};

use crate::Criterion;

/// Errors that come from a cluster's rules, and not from a fault.
const REFUSALS: [&str; 7] = [
    "CLUSTER_AUTHORIZATION_FAILED",
    "INVALID_CONFIG",
    "POLICY_VIOLATION",
    "THROTTLING_QUOTA_EXCEEDED",
    "TOPIC_AUTHORIZATION_FAILED",
    "TOPIC_DELETION_DISABLED",
    "UNSUPPORTED_VERSION",
];
/// Each kind of change by its `exists`.
const KINDS: [(Option<bool>, &str); 3] = [
    (Some(true), "create a topic"),
    (None, "change a topic's setting"),
    (Some(false), "delete a topic"),
];

/// An unmet criterion for each kind of change that was refused and never acknowledged.
pub(super) fn criteria(history: &History) -> Vec<Criterion> {
    if !history.config.contains_key("change-topics") {
        return Vec::new();
    }
    let unmet = |(exists, what): (Option<bool>, &str)| {
        let is_of_kind = |op: &&Op| {
            op.function == Function::ChangeTopic
                && history
                    .topic_state(op)
                    .is_some_and(|it| it.exists == exists)
        };
        let attempts = || history.ops().iter().filter(is_of_kind);
        if attempts().any(|op| op.outcome == Outcome::Ok) {
            return None;
        }
        let mut errors = attempts().filter_map(|op| history.error(op));
        let refusal = errors.find(|error| REFUSALS.iter().any(|code| error["code"] == *code))?;
        let why = refusal["message"].as_str().or(refusal["code"].as_str())?;
        let says = format!(
            "0 of {} attempts to {what} succeeded ({why})",
            attempts().count()
        );
        Some(Criterion::unmet("topic-changes", says))
    };
    KINDS.into_iter().filter_map(unmet).collect()
}
