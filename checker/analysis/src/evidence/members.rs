//! When a classic group had members. Such a group keeps its offsets until it has been empty for the
//! retention time, however old they are, and then loses them however young they are (KIP-211).

use checker_history::{Function, History, KeyId, Moment, OpId, Outcome, RunKind};

use super::group_offsets::{GroupOffsets, Source};
use super::settings::topic_of;
use crate::facts::Facts;

pub(crate) struct Members<'h> {
    history: &'h History,
    until: Moment,
    /// The subscriptions that may be of this group.
    subscriptions: Vec<OpId>,
    /// The commits that were accepted with a generation, for any partition, in order. Each shows
    /// that the group was not empty.
    commits: Vec<OpId>,
}

impl<'h> Members<'h> {
    pub fn until(facts: &Facts<'h>, offsets: &GroupOffsets, group: &str, until: Moment) -> Self {
        let history = facts.history;
        let subscriptions = history.iter().filter(|(_, op)| {
            op.function == Function::Subscribe
                && op.invoked.seq < until.seq
                && offsets.group_of(op.process).is_none_or(|own| own == group)
        });
        let is_of_member = |id: &OpId| {
            let op = history.op(*id);
            let generation = history.detail(op).and_then(|detail| detail.generation);
            op.outcome == Outcome::Ok && op.completed.seq < until.seq && generation >= Some(0)
        };
        let of_group = offsets.iter().filter(|(name, ..)| *name == group);
        let entries = of_group.flat_map(|(.., entries)| entries);
        let attempts = entries.filter(|entry| entry.source == Source::Attempt);
        let mut commits = Vec::from_iter(attempts.map(|entry| entry.op).filter(is_of_member));
        commits.sort_unstable();
        Self {
            history,
            until,
            subscriptions: subscriptions.map(|(id, _)| id).collect(),
            commits,
        }
    }

    /// The operation from which the retention of a commit's offset counts at the earliest. A commit
    /// from outside does not restart that time in a group which its members have left.
    pub fn last_use_by(&self, commit: OpId) -> OpId {
        let process = |id: OpId| self.history.op(id).process;
        let mut earlier = self.subscriptions.iter().filter(|id| **id < commit);
        let first = earlier.clone().next();
        if earlier.any(|id| process(*id) == process(commit)) {
            return commit;
        }
        let of_member = self.commits.iter().rfind(|id| **id <= commit);
        *of_member.or(first).unwrap_or(&commit)
    }

    /// Whether the group has kept the offset of a partition since an operation, because each span
    /// in which it may have been empty `is_short`.
    pub fn keep(&self, key: KeyId, since: OpId, is_short: impl Fn(Moment, Moment) -> bool) -> bool {
        let mut last_use = self.history.op(since).invoked;
        for &id in self.commits.iter().filter(|id| **id > since) {
            let commit = self.history.op(id);
            if !is_short(last_use, commit.completed) {
                return false;
            }
            last_use = std::cmp::max_by_key(last_use, commit.invoked, |moment| moment.seq);
        }
        is_short(last_use, self.until) && self.all_subscribe_to(topic_of(self.history, key))
    }

    /// Even a group with members forgets the offsets of a topic without subscribers (KIP-496).
    fn all_subscribe_to(&self, topic: &str) -> bool {
        let history = self.history;
        let names_topic = |id: &OpId| {
            let mut runs = history.runs_of(history.op(*id), RunKind::Assign);
            runs.any(|run| topic_of(history, run.key) == topic)
        };
        !self.subscriptions.is_empty() && self.subscriptions.iter().all(names_topic)
    }
}
