//! A group's offset, or a member's position, to which no commit leads.

use super::{Attempts, Progress};
use crate::evidence::group_offsets::{Entry, GroupOffsets, Source};

/// The offsets known to be committed so far.
#[derive(Default)]
pub(super) struct KnownCommits {
    /// The highest offset, and the latest invocation that proves a committed offset.
    highest: Option<(i64, u32)>,
    /// The completion of the last response that reported no committed offset.
    none: u32,
}

impl KnownCommits {
    pub(super) fn add(&mut self, entry: &Entry) {
        if !entry.proven {
            return;
        }
        if entry.offset < 0 {
            self.none = self.none.max(entry.completed);
            return;
        }
        let (highest, since) = self.highest.unwrap_or_default();
        self.highest = Some((highest.max(entry.offset), since.max(entry.invoked)));
    }
}

/// If an entry is above every commit, returns the highest commit and the first message after it.
pub(super) fn above_all_commits(
    entry: &Entry,
    (known_commits, attempts): (&KnownCommits, &Attempts),
    offsets: &GroupOffsets,
    progress: &Progress<'_, '_>,
) -> Option<(i64, i64)> {
    let is_own_commit = progress.is_commit_of_new_member(entry);
    let conclusive = is_own_commit || matches!(entry.source, Source::Fetched | Source::Resumed);
    // Without a committed offset, a group may start anywhere.
    let (most, since) = known_commits.highest?;
    if !conclusive || known_commits.none >= since || offsets.unknown_between(0, entry.completed) {
        return None;
    }
    if progress.continues(entry) {
        return None;
    }
    let positioned = if is_own_commit {
        entry.invoked
    } else {
        entry.completed
    };
    let committed = attempts.highest_before(positioned).max(most);
    let deleted = progress.deleted_below(entry);
    if deleted > committed {
        return None; // The offset was deleted, so `auto.offset.reset` applies.
    }
    let first = progress.next_read(committed, entry.offset)?;
    Some((committed, first))
}

/// If the entry `at` is of a member that resumed above the offset which it had just fetched,
/// returns the nearest offset that the group may have had, and the first message after it.
pub(super) fn above_own_fetch(
    entries: &[Entry],
    at: usize,
    offsets: &GroupOffsets,
    progress: &Progress<'_, '_>,
) -> Option<(i64, i64)> {
    let history = progress.facts.history;
    let resumed = &entries[at];
    if resumed.source != Source::Resumed || progress.continues(resumed) {
        return None;
    }
    let member = history.op(resumed.op).process;
    let earlier = entries[..at].iter().rev();
    let mut since_assignment =
        earlier.take_while(|entry| history.op(entry.op).completed.seq > resumed.invoked);
    let fetched = since_assignment
        .find(|entry| entry.source == Source::Fetched && history.op(entry.op).process == member)?;
    if !(0..resumed.offset).contains(&fetched.offset)
        || offsets.unknown_between(0, resumed.completed)
    {
        return None;
    }
    progress.next_read(fetched.offset, resumed.offset)?;
    // The member may have looked up its position at any time since its assignment began.
    let known = entries
        .iter()
        .filter(|entry| entry.proven && entry.completed < resumed.invoked);
    let settled = known.map(|entry| entry.invoked).max()?;
    // At read_uncommitted, a fetch does not wait for a transaction's offsets to become stable.
    let may_be_pending = |entry: &Entry| !entry.proven && history.reads_uncommitted();
    let current = entries.iter().filter(|entry| {
        matches!(entry.source, Source::Attempt | Source::Fetched)
            && (entry.completed > settled || may_be_pending(entry))
            && entry.invoked < resumed.completed
    });
    let current = current.map(|entry| entry.offset);
    // From a deleted offset, or without one, it follows `auto.offset.reset`.
    let reading = (progress.excuses).reading_of_poll(history.op(resumed.op), resumed.invoked);
    let deleted = progress
        .excuses
        .removal_during(progress.key, reading)
        .bound();
    if current.clone().min()? < deleted.max(0) {
        return None;
    }
    let committed = current.filter(|offset| *offset <= resumed.offset).max()?;
    Some((committed, progress.next_read(committed, resumed.offset)?))
}
