//! The test's own administrative requests, which can set off a failure just as a fault can.

use checker_base::text::clip;
use checker_history::{Function, History, KeyId, Moment, Op, Outcome};

use super::draft::partition;
use super::scope::Scope;

/// A request that ended longer ago than this, when an incident began, is not mentioned.
const AFTERMATH_NS: i64 = 1_000_000_000;

pub(super) struct Request {
    pub sent: Moment,
    /// How a headline names it.
    pub name: &'static str,
    pub sentence: String,
}

/// The last request for a partition, or for its topic, that was sent before an incident showed.
pub(super) fn last_before(history: &History, key: KeyId, scope: &Scope) -> Option<Request> {
    let is_near = |op: &Op| {
        let is_recent = op.completed.time >= 0
            && scope.from.time.saturating_sub(op.completed.time) <= AFTERMATH_NS;
        let was_under_way = op.completed.seq >= scope.from.seq;
        op.outcome != Outcome::Fail
            && op.invoked.seq <= scope.to.seq
            && (was_under_way || is_recent)
    };
    let deletions = history.deletions();
    let deletions = deletions.filter(|deletion| deletion.key == key && is_near(deletion.op));
    let deletion = deletions.last().map(|deletion| Request {
        sent: deletion.op.invoked,
        name: "DeleteRecords",
        sentence: format!(
            "A client asked to delete the records of {} below offset {}.",
            partition(history, key),
            deletion.before
        ),
    });
    let mut changes = history.ops().iter().rev();
    let change = changes.find_map(|op| {
        let is_wanted = op.function == Function::ChangeTopic && is_near(op);
        is_wanted.then(|| change_of_settings(history, op, key))?
    });
    let both = deletion.into_iter().chain(change);
    both.max_by_key(|request| request.sent.seq)
}

fn change_of_settings(history: &History, op: &Op, key: KeyId) -> Option<Request> {
    let change = history.detail(op)?.topic.as_ref()?;
    let (topic, _) = history.keys().name(key).rsplit_once('-')?;
    let settings = change.settings.iter();
    let settings = Vec::from_iter(settings.map(|(name, value)| format!("{name}={value}")));
    (change.topic == topic && change.exists.is_none()).then(|| Request {
        sent: op.invoked,
        name: "a change of settings",
        sentence: format!(
            "A client asked to set {} for the topic.",
            clip(&settings.join(", "), 120)
        ),
    })
}
