//! `committed-offset-overrun`: a group's committed offset is ahead of what was delivered to it.
//!
//! A member commits the position after the records it received. If a message below the committed
//! offset was never returned by a poll of the group, the group skips that message. Only polls
//! invoked before the commit or offset fetch completed count. Transactional logs contain control
//! records, which polls skip silently, so there a message must be known to lie in the gap. Deleted
//! records do not count as skipped. Groups with no recorded poll of the key are not checked. An
//! indeterminate poll may have returned one consecutive range of the key's records.
//!
//! A group may start anywhere (at the log end, or where it was before the history began). From its
//! first known offset on, it must resume where it stopped, across membership changes. A message
//! that other consumers received and the group did not is then skipped, even if the group received
//! later ones.
//!
//! A fetched offset is also an overrun if the only attempt to commit it definitely failed, because
//! those records must be redelivered. With manual commits, so is an offset above every attempted
//! commit. A new member that has no silent resets, and commits before it has polled a record, shows
//! where it has resumed. After a rewind, a member that has fetched the lower offset must resume
//! there.

mod above_commits;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::ops::Range;

use checker_history::{Function, KeyId, Moment, OpId, Outcome, ProcessId};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::read_is_proof;
use crate::evidence::group_offsets::{Delivery, Entry, GroupOffsets, Source, Unknowns};
use crate::excuses::Excuses;
use crate::excuses::late_end_txn::blaming;
use crate::excuses::removal::Reading;
use crate::facts::Facts;
use crate::facts::compaction::END;
use crate::findings::{Claim, Details, Findings};
use crate::kind::Kind;
use crate::lookup::groups::{began_at, offsets_of};
use crate::lookup::{Confirmed, Listed, Lookup, integer, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};
use crate::wording::{fill, has};
use above_commits::{KnownCommits, above_all_commits, above_own_fetch};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "committed-offset-overrun",
    title: "Committed offsets too high",
    meaning: "A group's committed offset is beyond every message that its members polled.",
    cause: "Offsets were stored for the wrong group or partition.",
    sketch: "polled up to 6  ·  committed 9",
    rank: 240,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a committed offset covers only messages that the group polled",
        source::GROUPS,
    ),
    exceptions: &[
        rule(
            Allowed::ONLY_COPY,
            "a committed offset may be beyond the messages that replaced the lost ones",
            source::KIP_966,
        )
        .under(ProfileId::OneCopy),
        rule(
            Allowed::BEFORE_KIP_890,
            "a delayed commit of an earlier transaction may commit the offsets of an aborted one",
            source::KIP_890,
        )
        .under(ProfileId::Txn),
    ],
    guarantee: Some(Guarantee::TransactionsAndGroups),
    tags: &[Tag::Compaction],
    needs: &[Need::Commits],
    counted: Counted::Each(
        "time a group's offset skipped unprocessed messages",
        "times a group's offset skipped unprocessed messages",
    ),
    ..InLogs::found_by(Search::Groups(find), recheck)
};

/// Finds committed offsets that are ahead of delivery.
fn find(context: &Context, offsets: &GroupOffsets, findings: &mut Findings) {
    let facts = context.facts;
    if facts.history.group_offsets.is_empty() && offsets.iter().next().is_none() {
        return;
    }
    for (group, key, entries) in offsets.iter() {
        let polls = offsets.delivered(group, key);
        if polls.is_empty() {
            continue;
        }
        let failed_offsets = entries.iter().filter(|one| has_failed(facts, one));
        let failed_offsets: FxHashSet<i64> = failed_offsets.map(|one| one.offset).collect();
        let attempts = Attempts::of(entries);
        let mut progress = Progress {
            facts,
            key,
            excuses: context.excuses,
            has_gaps: facts.in_transactions(key) || facts.compaction().is_judged(),
            polls: polls.iter().peekable(),
            delivered: BTreeMap::new(),
            of_process: FxHashMap::default(),
            readers: FxHashSet::default(),
            committed: None,
            latest: None,
            checked_below: 0,
            now: END,
            attempts: &attempts,
            unknown_polls: offsets.unknown_polls(group),
            unknown_delivery: None,
        };
        let mut known_commits = KnownCommits::default();
        for (at, entry) in entries.iter().enumerate() {
            if let Some(before) = at.checked_sub(1) {
                known_commits.add(&entries[before]);
            }
            let conclusive = entry.proven || entry.source == Source::Resumed;
            if !conclusive || entry.offset < 0 {
                continue;
            }
            let has_known_origin = entry.source == Source::Resumed
                && offsets.are_commits_recorded(group, entry.completed);
            let ahead = progress.check(entry, has_known_origin);
            let began_before = progress.delivered_below(entry.offset) >= 0;
            let failed_commit = failed_commit(
                (entries, &failed_offsets),
                at,
                offsets,
                &progress,
                (group, key),
            );
            // A transaction with an unknown poll may have committed the same offset.
            let may_be_repeated =
                (offsets.unknown_transactions(group)).has_one_before(entry.completed);
            let failed_commit =
                failed_commit.filter(|_| began_before && ahead.is_none() && !may_be_repeated);
            let above =
                (ahead.is_none() && failed_commit.is_none() && !offsets.auto_commit_possible())
                    .then(|| {
                        above_all_commits(entry, (&known_commits, &attempts), offsets, &progress)
                            .or_else(|| above_own_fetch(entries, at, offsets, &progress))
                    })
                    .flatten();
            if ahead.is_none() && failed_commit.is_none() && above.is_none() {
                continue;
            }
            let skipped = ahead.flatten().or(above.map(|(_, first)| first));
            let delivered = progress.delivered_below(skipped.unwrap_or(entry.offset));
            if failed_commit.is_none() && progress.assume_unknown_delivery(entry, delivered + 1) {
                continue;
            }
            let claim = Claim::from(key).missed(facts.history.op(entry.op).completed.seq);
            let claim = match &failed_commit {
                Some(commit) => blaming(facts, claim, &commit.maybe_ended_late),
                None => claim,
            };
            // A member with `auto.offset.reset=latest` goes on at the end.
            let expiry = (context.excuses).of_expired_offset((group, key), entry.invoked, entry.op);
            let claim = claim.dismissed(expiry.filter(|_| entry.source == Source::Resumed));
            findings.add(Kind::CommittedOffsetOverrun, claim, || {
                let details = Details::new(facts.history)
                    .key(key)
                    .group(group.to_owned())
                    .offset(entry.offset)
                    .json("delivered", delivered.min(entry.offset - 1))
                    .json("passed-by", skipped)
                    .json("committed", above.map(|(committed, _)| committed))
                    .op(Some(entry.op));
                match failed_commit {
                    Some(commit) => details.writer(Some(commit.op)).finish(),
                    None => details.finish(),
                }
            });
        }
    }
}

/// A group's progress on one key.
struct Progress<'a, 'h> {
    facts: &'a Facts<'h>,
    key: KeyId,
    excuses: &'a Excuses<'h>,
    /// Markers or compaction leave offsets that no poll returns.
    has_gaps: bool,
    /// Polls not yet processed.
    polls: std::iter::Peekable<std::slice::Iter<'a, Delivery>>,
    /// The offset ranges that polls covered, from first offset to exclusive end.
    delivered: BTreeMap<i64, i64>,
    /// By process, the offset after the last record it received.
    of_process: FxHashMap<ProcessId, i64>,
    /// The processes that have received a record, also before a rebalance.
    readers: FxHashSet<ProcessId>,
    /// The lowest offset that was known to be committed so far.
    committed: Option<i64>,
    /// The highest such offset.
    latest: Option<i64>,
    /// Below this offset nothing was skipped, or the skip has been reported.
    checked_below: i64,
    /// The completion of the entry that is being checked. Later compaction explains nothing.
    now: Moment,
    attempts: &'a Attempts,
    /// The indeterminate polls that have not explained anything yet.
    unknown_polls: Unknowns<'a>,
    /// The offset up to which the last one that was used is taken to have returned records.
    unknown_delivery: Option<i64>,
}

impl Progress<'_, '_> {
    /// The offset below which records may have been deleted when an entry's operation completed.
    fn deleted_below(&self, entry: &Entry) -> i64 {
        let any = || Reading::any(self.facts.history.op(entry.op).completed);
        let reading = self.reading_of_resumption(entry).unwrap_or_else(any);
        self.excuses.removal_during(self.key, reading).bound()
    }

    /// The read that went from the group's offset to a resumed member's first record.
    fn reading_of_resumption(&self, entry: &Entry) -> Option<Reading> {
        // An indeterminate commit may have passed removed records on purpose.
        let is_commit_known = Some(self.attempts.highest_before(entry.completed)) <= self.latest;
        let poll = self.facts.history.op(entry.op);
        (entry.source == Source::Resumed && is_commit_known)
            .then(|| self.excuses.reading_of_poll(poll, entry.invoked))
    }

    /// Returns `None` if the offset is not ahead; otherwise the first skipped message, if known.
    fn check(&mut self, entry: &Entry, has_known_origin: bool) -> Option<Option<i64>> {
        self.now = self.facts.history.op(entry.op).completed;
        let before = |poll: &&Delivery| poll.invoked < entry.completed;
        while let Some(poll) = self.polls.next_if(before) {
            if poll.is_rebalance() {
                self.of_process.remove(&poll.process);
                continue;
            }
            self.record_delivery(poll.first, poll.next);
            self.readers.insert(poll.process);
            let reached = self.of_process.entry(poll.process).or_default();
            *reached = poll.next.max(*reached);
        }
        let deleted = self.deleted_below(entry);
        if self.latest.is_some_and(|latest| latest < deleted) {
            // The committed offset was deleted from the log, so the group's position resets.
            (self.committed, self.latest) = (None, None);
        }
        // Without a committed offset, a consumer may start anywhere.
        if entry.source == Source::Resumed && self.committed.is_none() {
            return None;
        }
        let process = self.facts.history.op(entry.op).process;
        let own = self.of_process.get(&process).copied();
        // A consumer whose position was deleted follows `auto.offset.reset`.
        let own = own.filter(|&own| entry.source != Source::Fetched && own >= deleted);
        let (from, reached) = match self.committed {
            Some(committed) => {
                let highest = self.delivered.last_key_value().map_or(0, |(_, &next)| next);
                (committed.max(self.checked_below), highest.max(committed))
            }
            // So far only the committer knows where the group starts; others may have read further.
            None => {
                let highest = self.delivered.last_key_value().map(|(_, &next)| next);
                let from = own.unwrap_or(entry.offset);
                (
                    from,
                    own.max(highest.filter(|_| own.is_some())).unwrap_or(from),
                )
            }
        };
        let resumption = self
            .reading_of_resumption(entry)
            .filter(|_| has_known_origin);
        let skipped = self.first_missed(from.max(deleted)..entry.offset, resumption);
        let ahead = !self.has_gaps
            && entry.source != Source::Resumed
            && entry.offset > reached.max(deleted);
        self.checked_below = self.checked_below.max(entry.offset);
        if entry.proven {
            let lowest = self.committed.unwrap_or(entry.offset);
            self.committed = Some(lowest.min(entry.offset));
            self.latest = self.latest.max(Some(entry.offset));
        }
        (skipped.is_some() || ahead).then_some(skipped)
    }

    /// Takes the records from the offset `from` up to an entry's as returned by an indeterminate
    /// poll, if one is left. The last such poll may also have returned more than was assumed.
    fn assume_unknown_delivery(&mut self, entry: &Entry, from: i64) -> bool {
        let continues_last = self.unknown_delivery.is_some_and(|end| from <= end);
        if !continues_last && !self.unknown_polls.use_one_before(entry.completed) {
            return false;
        }
        self.record_delivery(from.min(entry.offset), entry.offset);
        self.unknown_delivery = self.unknown_delivery.max(Some(entry.offset));
        true
    }

    fn record_delivery(&mut self, mut first: i64, mut next: i64) {
        let before = self.delivered.range(..=first).next_back();
        if let Some((&from, &to)) = before.filter(|&(_, &to)| to >= first) {
            (first, next) = (from, next.max(to));
        }
        while let Some((&from, &to)) = self.delivered.range(first..=next).next() {
            self.delivered.remove(&from);
            next = next.max(to);
        }
        self.delivered.insert(first, next);
    }

    /// The first of these offsets whose message was delivered, but not to this group. `reading` is
    /// the read that has passed them, if it is known.
    fn first_missed(&self, offsets: Range<i64>, reading: Option<Reading>) -> Option<i64> {
        let Range {
            start: mut at,
            end: to,
        } = offsets;
        while at < to {
            let before = self.delivered.range(..=at).next_back();
            if let Some((_, &next)) = before.filter(|&(_, &next)| next > at) {
                at = next;
                continue;
            }
            at = self.next_due(at, to, reading)?;
            let delivered = self.delivered.range(..=at).next_back();
            if delivered.is_none_or(|(_, &next)| next <= at) {
                return Some(at);
            }
            at += 1;
        }
        None
    }

    /// The first offset in `from..to` whose message was delivered to any consumer.
    fn next_read(&self, from: i64, to: i64) -> Option<i64> {
        self.next_due(from, to, None)
    }

    /// The same for a known read, whose replica may show later that it had not compacted a message.
    fn next_due(&self, from: i64, to: i64, reading: Option<Reading>) -> Option<i64> {
        let removal = reading
            .map(|reading| LazyCell::new(move || self.excuses.removal_during(self.key, reading)));
        let facts = self.facts.key(self.key);
        let mut at = from;
        loop {
            at = facts.log.offsets.after(at - 1).filter(|&at| at < to)?;
            let number = facts.log.order[facts.log.index_of(at)? as usize];
            let message = &facts.messages[number as usize];
            let compaction = self.facts.compaction();
            let is_compacted = compaction.may_have_removed(self.key, number, self.now)
                && (removal.as_ref()).is_none_or(|removal| removal.of_compacted(number).is_some());
            if message.read() && read_is_proof(self.facts, self.key, number) && !is_compacted {
                return Some(at);
            }
            at += 1;
        }
    }

    /// Whether a consumer continued from its own position, skipping only offsets that are never
    /// delivered, and so need not have fetched the committed offset.
    fn continues(&self, entry: &Entry) -> bool {
        let over_nothing = |reached: i64| {
            reached <= entry.offset && self.next_read(reached, entry.offset).is_none()
        };
        entry.reached.is_some_and(over_nothing)
    }

    /// Whether a commit is that of a member whose position can only come from the group's offset,
    /// because it has received no record, and has not followed `auto.offset.reset`.
    fn is_commit_of_new_member(&self, commit: &Entry) -> bool {
        let history = self.facts.history;
        let op = history.op(commit.op);
        if commit.source != Source::Attempt || self.readers.contains(&op.process) {
            return false;
        }
        let starts = self.excuses.consumer_starts();
        starts.before(op).is_some_and(|start| {
            history.op(start.op).function == Function::Subscribe
                && !starts.may_have_reset(op, start.invoked)
        })
    }

    /// The highest offset below `limit` delivered to the group; -1 if none.
    fn delivered_below(&self, limit: i64) -> i64 {
        let delivered = self.delivered.range(..limit).next_back();
        delivered.map_or(-1, |(_, &next)| next.min(limit) - 1)
    }
}

/// Commit attempts that may have succeeded, in order: each invocation with the highest offset so
/// far.
struct Attempts(Vec<(u32, i64)>);

impl Attempts {
    fn of(entries: &[Entry]) -> Self {
        let attempts = entries.iter().filter(|one| one.source == Source::Attempt);
        let mut all: Vec<_> = attempts.map(|one| (one.invoked, one.offset)).collect();
        all.sort_unstable();
        let mut highest = -1;
        for (_, offset) in &mut all {
            highest = highest.max(*offset);
            *offset = highest;
        }
        Self(all)
    }

    /// The highest offset that any client had tried to commit before `moment`; -1 if none.
    fn highest_before(&self, moment: u32) -> i64 {
        let until = self.0.partition_point(|&(invoked, _)| invoked < moment);
        until.checked_sub(1).map_or(-1, |last| self.0[last].1)
    }
}

/// Whether the client was told that this commit had failed. A request in transit has its own entry.
fn has_failed(facts: &Facts, entry: &Entry) -> bool {
    matches!(entry.source, Source::Attempt | Source::Failed)
        && entry.requests_in_transit == 0
        && facts.history.op(entry.op).outcome == Outcome::Fail
}

/// A commit that failed, although the group has its offset.
struct FailedCommit {
    op: OpId,
    /// The aborted transactions that lead to that offset, and that a late commit may have ended.
    maybe_ended_late: Vec<OpId>,
}

/// The only attempt to commit the offset of entry `at`, if that attempt definitely failed.
fn failed_commit(
    (entries, failed_offsets): (&[Entry], &FxHashSet<i64>),
    at: usize,
    offsets: &GroupOffsets,
    progress: &Progress<'_, '_>,
    of: (&str, KeyId),
) -> Option<FailedCommit> {
    let facts = progress.facts;
    let observed = entries[at];
    if !failed_offsets.contains(&observed.offset) {
        return None;
    }
    let known = match observed.source {
        Source::Fetched => true,
        // Without a committed offset, a consumer may start anywhere.
        Source::Resumed => entries[..at].iter().any(|entry| entry.proven),
        Source::Attempt | Source::Failed | Source::Continued | Source::Rewound => false,
    };
    if !known || offsets.unknown_between(0, observed.completed) {
        return None;
    }
    if progress.continues(&observed) {
        return None;
    }
    // The committed offset was deleted, and the consumer reset to the log start offset.
    if observed.source == Source::Resumed && progress.deleted_below(&observed) >= observed.offset {
        return None;
    }
    let same =
        |entry: &&Entry| entry.offset == observed.offset && entry.invoked < observed.completed;
    // A consumer that resumes from a committed offset skips offsets that are never delivered.
    let leads_there = |entry: &&Entry| {
        let behind =
            observed.source == Source::Resumed && (0..observed.offset).contains(&entry.offset);
        let next = || progress.next_read(entry.offset, observed.offset);
        entry.invoked < observed.completed && (same(entry) || (behind && next().is_none()))
    };
    let mut others = entries.iter().filter(leads_there);
    let explained = others.any(|entry| {
        (entry.source == Source::Attempt && !has_failed(facts, entry))
            || (entry.source == Source::Fetched
                && entry.op != observed.op
                && entry.completed < observed.completed)
    });
    let mut failed_commit = entries[..at].iter().filter(same);
    let failed_commit = failed_commit.find(|entry| has_failed(facts, entry))?;
    let since = (failed_commit.completed, observed.completed);
    // Auto-commit commits the current position, however long ago the consumer reached it.
    let at_offset =
        |poll: &Delivery| poll.invoked < observed.completed && poll.next == observed.offset;
    let (group, key) = of;
    let auto_committed = offsets.may_auto_commit(of, since, |next| next == observed.offset)
        || offsets.auto_commit_enabled() && offsets.delivered(group, key).iter().any(at_offset);
    if explained || auto_committed {
        return None;
    }
    let leading_there = entries.iter().filter(leads_there);
    let attempts = leading_there.filter(|entry| entry.source == Source::Attempt);
    Some(FailedCommit {
        op: failed_commit.op,
        maybe_ended_late: attempts.map(|entry| entry.op).collect(),
    })
}

/// Confirms that the committed offset is above everything delivered to the group before.
fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let op = raw.op(finding, "op").ok_or("somebody committed it")?;
    let offset = integer(finding, "offset");
    let conclusive = offsets_of(raw, op, finding).contains(&offset)
        || (op.function.is_data() && began_at(raw, op, finding) == offset);
    require(
        conclusive && offset.is_some(),
        "that offset was committed, or a consumer resumed there",
    )?;
    let (delivered, skipped) = (integer(finding, "delivered"), integer(finding, "passed-by"));
    require(delivered < offset, "it is above what was polled")?;
    require(
        skipped.is_none_or(|skipped| delivered < Some(skipped) && Some(skipped) < offset),
        "the skipped offset lies in between",
    )
}

fn describe(witness: &Json) -> String {
    let sentence = if has(witness, "writer") {
        "the committed offset of group {group} for {key} is {offset} (operation {op}), although \
         that commit had failed (operation {writer})."
    } else if has(witness, "committed") {
        "group {group} is at offset {offset} of {key} (operation {op}), although the nearest \
         offset that it can have committed is {committed}, so it skips the message at offset \
         {passed-by}."
    } else if has(witness, "passed-by") {
        "group {group} is at offset {offset} of {key} (operation {op}), although it never polled \
         the message at offset {passed-by}."
    } else {
        "group {group} committed offset {offset} of {key} (operation {op}), although it had \
         polled nothing above offset {delivered}."
    };
    fill(witness, sentence)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{names, own};

    fn script(sends: &str, committed: i64) -> Findings<'static> {
        own(&format!(
            r#"
            {sends}
            {{"process":1,"type":"ok","f":"poll","group":"g","value":[["poll",{{"x":[[0,1],[1,2]]}}]]}}
            {{"process":1,"type":"ok","f":"commit-offsets","value":{{"group":"g","offsets":{{"x":{committed}}}}}}}
            2 ok poll x:1@0,2@1,3@4
        "#
        ))
    }

    #[test]
    fn a_message_is_skipped() {
        let findings = script("0 ok send x=1@0 x=2@1 x=3@4", 5);
        let found = &findings
            .get(Kind::CommittedOffsetOverrun)
            .expect("found")
            .listed[0];
        assert_eq!(found.details()["delivered"], json!(1));
        assert_eq!(found.details()["passed-by"], json!(4));
    }

    #[test]
    fn deleted_or_possibly_delivered_messages_are_not_skipped() {
        let sends = "0 ok send x=1@0 x=2@1 x=3@4";
        let findings = script(
            &format!("{sends}\nsample x start=5 hw=5 epoch=0 asked=1"),
            5,
        );
        assert_eq!(findings.total(Kind::CommittedOffsetOverrun), 0);
        let unknown = r#"{"process":1,"type":"info","f":"poll","group":"g","value":[["poll"]]}"#;
        let findings = script(&format!("{sends}\n{unknown}"), 5);
        assert_eq!(findings.total(Kind::CommittedOffsetOverrun), 0);
    }

    #[test]
    fn an_indeterminate_poll_explains_only_one_gap() {
        let sends = Vec::from_iter((0..9).map(|offset| format!("x={offset}@{offset}"))).join(" ");
        let unknown = r#"{"process":9,"type":"info","f":"poll","group":"g","value":[["poll"]]}"#;
        let count = |last_poll: std::ops::Range<i64>| {
            let events = [
                format!("0 ok send {sends}"),
                "5 ok poll x:0@0,1@1,2@2,3@3,4@4,5@5,6@6,7@7,8@8".to_owned(),
                polled(1, 0..2),
                group("ok", "commit-offsets", 1, 2),
                unknown.to_owned(),
                group("ok", "fetch-offsets", 4, 3),
                group("ok", "fetch-offsets", 4, 4),
                polled(2, 4..6),
                group("ok", "commit-offsets", 2, 6),
                polled(3, last_poll),
                group("ok", "commit-offsets", 3, 9),
            ];
            crate::testing::own(&events.join("\n")).total(Kind::CommittedOffsetOverrun)
        };
        assert_eq!((count(6..9), count(7..9)), (0, 1));
    }

    fn group(kind: &str, f: &str, process: u32, offset: i64) -> String {
        format!(
            r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{{"group":"g","offsets":{{"x":{offset}}}}}}}"#
        )
    }

    fn polled(process: u32, offsets: std::ops::Range<i64>) -> String {
        let records: Vec<_> = offsets.map(|at| json!([at, at])).collect();
        let value = json!([["poll", {"x": records}]]);
        format!(r#"{{"process":{process},"type":"ok","f":"poll","group":"g","value":{value}}}"#)
    }

    const SIX: &str = "0 ok send x=0@0 x=1@1 x=2@2 x=3@3 x=4@4 x=5@5
        9 ok poll x:0@0,1@1,2@2,3@3,4@4,5@5";

    #[test]
    fn the_next_member_does_not_resume_where_the_last_one_stopped() {
        let lines = |resumed: i64| {
            [
                SIX.to_owned(),
                polled(1, 0..2),
                group("ok", "commit-offsets", 1, 2),
                polled(2, resumed..6),
                group("ok", "commit-offsets", 2, 6),
            ]
            .join("\n")
        };
        let findings = own(&lines(4));
        let found = findings.get(Kind::CommittedOffsetOverrun).expect("found");
        let details = &found.listed[0].details();
        let (skipped, delivered) = (&details["passed-by"], &details["delivered"]);
        assert_eq!((skipped, delivered), (&json!(2), &json!(1)));
        assert_eq!(found.total, 1);
        assert!(names(&own(&lines(2))).is_empty());
    }

    #[test]
    fn a_group_may_start_anywhere() {
        for first in [
            group("ok", "commit-offsets", 1, 4),
            group("ok", "fetch-offsets", 1, 4),
        ] {
            let findings = own(&[SIX.to_owned(), first, polled(1, 4..6)].join("\n"));
            assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        }
    }

    #[test]
    fn a_failed_commit_took_effect() {
        let lines = |kind: &str| {
            [
                SIX.to_owned(),
                polled(1, 0..2),
                group(kind, "commit-offsets", 1, 2),
                group("ok", "fetch-offsets", 2, 2),
            ]
            .join("\n")
        };
        let findings = own(&lines("fail"));
        let found = findings.get(Kind::CommittedOffsetOverrun).expect("found");
        assert_eq!(found.listed[0].details()["offset"], json!(2));
        assert!(names(&own(&lines("info"))).is_empty());
    }

    #[test]
    fn a_commit_up_to_the_last_delivery_or_past_a_marker_is_legal() {
        let findings = script("0 ok send x=1@0 x=2@1 x=3@4", 2);
        assert!(names(&findings).is_empty(), "{:?}", names(&findings));
        let findings = script("0 ok txn x=1@0 x=2@1\n0 ok txn x=3@4", 4);
        assert_eq!(findings.total(Kind::CommittedOffsetOverrun), 0);
    }
}
