//! Consumer group offsets: commit attempts, and the offsets known to have been committed.
//!
//! Shared by `committed-offset-regression` and `committed-offset-overrun`. An ok commit, an ok
//! transaction that sent offsets, and a `fetch-offsets` response each prove an offset. An info
//! commit may take effect until it is fenced, or never; a failed one never does. A read_uncommitted
//! consumer may fetch an offset from before a transaction, so transactions prove nothing at that
//! isolation level.
//!
//! The position at which a subscribed consumer resumes, after joining its group or being assigned a
//! key, is evidence too: it is the committed offset, or the first record after it.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use checker_history::client_library::may_have_retried;
use checker_history::{
    Detail, Function, GroupOffsets as RecordedOffsets, History, KeyId, Op, OpId, Outcome,
    ProcessId, RunKind,
};
use rustc_hash::FxHashMap;

use super::consumer_starts::Reset;
use super::settings::has_classic_groups;
use crate::facts::Facts;
use crate::facts::late_end_txn::has_successor;
use crate::facts::late_requests::{InTransit, LateRequests};

/// One commit attempt, fetched offset or resume position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    /// The operation.
    pub op: OpId,
    /// The offset; -1 for a response that reports no committed offset.
    pub offset: i64,
    /// When the operation was invoked.
    pub invoked: u32,
    /// When the operation completed; `u32::MAX` for an attempt that may still take effect.
    pub completed: u32,
    /// The kind of evidence.
    pub source: Source,
    /// The offset is known to have been the committed one at some time between `invoked` and
    /// `completed`.
    pub proven: bool,
    /// For a consumer that resumed: the offset after the last record it had received before.
    pub reached: Option<i64>,
    /// How many of an attempt's requests may arrive after its completion.
    pub requests_in_transit: u64,
}

/// Where an [`Entry`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A commit that succeeded or may have succeeded.
    Attempt,
    /// A commit that definitely failed.
    Failed,
    /// A `fetch-offsets` response.
    Fetched,
    /// The first record that a consumer received after it was assigned the key.
    Resumed,
    /// Like `Resumed`, but the consumer had stopped exactly there, so it may not have fetched the
    /// committed offset.
    Continued,
    /// Like `Resumed`, but in the poll of the rebalance, and below the consumer's position. It only
    /// shows that the committed offset was no higher.
    Rewound,
}

impl Entry {
    /// The same commit as requests that may arrive at any later time.
    fn late_copy(mut self, requests: u64) -> Entry {
        self.requests_in_transit = requests;
        (self.source, self.completed, self.proven) = (Source::Attempt, u32::MAX, false);
        self
    }

    /// Whether this entry may have committed its offset between the two moments.
    pub(crate) fn may_commit(&self, from: u32, to: u32) -> bool {
        self.source == Source::Attempt && self.completed > from && self.invoked < to
    }
}

/// Where a member may have resumed, compared with the first record that it then polled.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Resumption {
    /// The committed offset is unknown, or `auto.offset.reset` may have applied.
    Anywhere,
    /// The highest offset up to that record that may have been committed.
    From(i64),
    /// Every offset that may have been committed is beyond that record.
    Higher,
}

/// A poll by a group member that returned records of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Delivery {
    /// When it was invoked.
    pub invoked: u32,
    /// The first offset.
    pub first: i64,
    /// The offset after the last.
    pub next: i64,
    /// The consumer.
    pub process: ProcessId,
    /// The operation that polled.
    pub op: OpId,
}

impl Delivery {
    /// A marker without records: a rebalance assigned or revoked the key, which resets the
    /// consumer's position.
    fn rebalance(id: OpId, op: &Op) -> Delivery {
        let known = Some(op.invoked.seq).filter(|&invoked| invoked > 0);
        Delivery {
            invoked: known.unwrap_or(op.completed.seq),
            first: -1,
            next: -1,
            process: op.process,
            op: id,
        }
    }

    /// Whether this is a rebalance marker.
    pub(crate) fn is_rebalance(&self) -> bool {
        self.next < 0
    }
}

/// The invocations of operations with an unknown result, ascending. Each can explain one
/// consecutive range of offsets in each partition.
pub(crate) struct Unknowns<'o>(&'o [u32]);

impl Unknowns<'_> {
    pub fn has_one_before(&self, event: u32) -> bool {
        self.0.first().is_some_and(|&invoked| invoked < event)
    }

    /// Uses up one that began before an event, and returns whether there was any.
    pub fn use_one_before(&mut self, event: u32) -> bool {
        let has_one = self.has_one_before(event);
        self.0 = &self.0[usize::from(has_one)..];
        has_one
    }
}

/// What the history shows of one group.
#[derive(Default)]
struct Group {
    /// In the order of completion.
    entries: BTreeMap<KeyId, Vec<Entry>>,
    /// In the order of the polls' invocations.
    delivered: FxHashMap<KeyId, Vec<Delivery>>,
    /// The invocations of polls with an unknown result, ascending.
    unknown_polls: Vec<u32>,
    /// The same for transactions alone, which may also have committed unknown offsets.
    unknown_transactions: Vec<u32>,
}

/// The entries and deliveries of each group and key.
#[derive(Default)]
pub(crate) struct GroupOffsets {
    by_name: BTreeMap<String, Group>,
    /// Commit attempts whose offsets are not recorded, as (invocation, completion).
    unknown: Vec<(u32, u32)>,
    /// The run's configuration disables auto-commit.
    manual_commit: bool,
    /// The run's configuration enables auto-commit.
    auto_commit: bool,
    /// Kafka does not fence an old OffsetCommit of the current generation.
    late_commits: LateRequests,
    /// The group of each process.
    groups: Vec<Option<String>>,
}

impl GroupOffsets {
    /// Collects the entries and deliveries of all groups.
    pub fn collect(facts: &Facts) -> GroupOffsets {
        let history = facts.history;
        let mut all = GroupOffsets {
            manual_commit: history.auto_commits() == Some(false),
            auto_commit: history.auto_commits() == Some(true),
            late_commits: LateRequests::of(history, "offset-commit"),
            ..GroupOffsets::default()
        };
        let mut sent = history.details.iter().map(|detail| &detail.sent_offsets);
        if history.group_offsets.is_empty() && sent.all(Vec::is_empty) {
            return all;
        }
        let mut recorded = history.group_offsets.iter().peekable();
        let groups = groups_of_processes(history);
        let mut resumed = Resumed::default();
        let late_offsets = InTransit::of(history, "TxnOffsetCommit", "txn-offset-commit");
        for (id, op) in history.iter() {
            match op.function {
                Function::CommitOffsets | Function::FetchOffsets => {
                    all.note_offsets(
                        history,
                        (id, op),
                        recorded.next_if(|recorded| recorded.op == id),
                    );
                }
                Function::Txn => all.note_sent(facts, (id, op), &late_offsets),
                _ => {}
            }
            let own = history.detail(op);
            let own = own.and_then(|detail| detail.group.as_deref());
            let Some(group) = own.or(groups[op.process.at()]) else {
                continue;
            };
            all.note_deliveries(history, (id, op), group);
            resumed.scan(history, op, |(source, reached), key, offset, since| {
                let mut entry = entry(id, op, offset, source);
                (entry.invoked, entry.proven, entry.reached) = (since, false, reached);
                all.add((group, key), entry);
            });
        }
        for group in all.by_name.values_mut() {
            for (key, entries) in &mut group.entries {
                end_fenced_attempts(history, *key, entries);
            }
            for polls in group.delivered.values_mut() {
                polls.sort_unstable();
            }
            group.unknown_polls.sort_unstable();
            group.unknown_transactions.sort_unstable();
        }
        all.groups = Vec::from_iter(groups.iter().map(|group| group.map(str::to_owned)));
        for process in several(history, &groups) {
            all.groups[process.at()] = None;
        }
        all
    }

    /// Records the offsets that an operation committed or fetched.
    fn note_offsets(
        &mut self,
        history: &History,
        (id, op): (OpId, &Op),
        recorded: Option<&RecordedOffsets>,
    ) {
        let source = source(op);
        let attempt = source == Source::Attempt;
        let Some(recorded) = recorded.filter(|recorded| !attempt || !recorded.offsets.is_empty())
        else {
            // The committed offsets are unknown.
            self.unknown
                .extend(attempt.then_some((op.invoked.seq, completed(op))));
            return;
        };
        // In a partial history, the missing offsets may be in another part.
        if recorded.offsets.is_empty() && source == Source::Fetched && !history.partial {
            self.note_no_offsets(&recorded.group, entry(id, op, -1, source));
        }
        // A request that was retried may still be in the socket that its client has abandoned.
        let was_retried = history.unanswered(op).is_some_and(|it| !it.is_empty())
            || may_have_retried(history, op);
        let is_resent = self.late_commits.may_affect(op);
        let counted = history.unanswered_count(op, "OffsetCommit");
        let requests = counted.filter(|_| !is_resent).unwrap_or(u64::MAX);
        for &(key, offset) in &recorded.offsets {
            let mut entry = entry(id, op, offset.unwrap_or(-1), source);
            let is_open = entry.requests_in_transit > 0;
            if is_open {
                entry.requests_in_transit = requests.max(1);
            }
            self.add((&recorded.group, key), entry);
            if source != Source::Fetched && !is_open && (was_retried || is_resent) {
                self.add((&recorded.group, key), entry.late_copy(requests.max(1)));
            }
        }
    }

    /// Records the offsets that a transaction commits with its messages.
    /// In transaction version 1, a late EndTxn may commit those of a transaction that its client
    /// aborted, and a late TxnOffsetCommit may add them to a later transaction.
    fn note_sent(&mut self, facts: &Facts, (id, op): (OpId, &Op), late_offsets: &InTransit) {
        let history = facts.history;
        let source = match facts.is_excused(id) {
            true => Source::Attempt,
            false => source(op),
        };
        let may_be_late = facts.excuses_aborts
            && late_offsets.left_by(history, op) > 0
            && has_successor(history, op);
        let Some(detail) = history.detail(op) else {
            return;
        };
        let mut groups = detail.sent_offsets.iter();
        if source == Source::Attempt && groups.any(|(_, offsets)| offsets.is_empty()) {
            self.unknown.push((op.invoked.seq, completed(op)));
        }
        for (group, key, offset) in detail.offsets_to_commit() {
            let mut entry = entry(id, op, offset, source);
            entry.proven &= !history.reads_uncommitted();
            self.add((group, key), entry);
            if may_be_late {
                self.add(
                    (group, key),
                    entry.late_copy(late_offsets.left_by(history, op)),
                );
            }
        }
    }

    fn note_deliveries(&mut self, history: &History, (id, op): (OpId, &Op), group: &str) {
        if !op.function.is_data() {
            return;
        }
        let group = self.group_mut(group);
        let polls = || history.runs_of(op, RunKind::Poll);
        let undecided = matches!(op.outcome, Outcome::Info | Outcome::Open);
        if undecided && op.function != Function::Send && polls().next().is_none() {
            group.unknown_polls.push(op.invoked.seq);
            if op.function == Function::Txn {
                group.unknown_transactions.push(op.invoked.seq);
            }
        }
        let moved = history.detail(op).map(|detail| &detail.rebalanced);
        for &key in moved.into_iter().flatten() {
            if let Some(polls) = group.delivered.get_mut(&key) {
                polls.push(Delivery::rebalance(id, op));
            }
        }
        for run in polls() {
            let offsets = history.records(run).iter().map(|record| record.offset);
            let (first, last) = (offsets.clone().min(), offsets.max());
            if let (Some(first), Some(last)) = (first, last.filter(|&last| last >= 0)) {
                group.delivered.entry(run.key).or_default().push(Delivery {
                    invoked: op.invoked.seq,
                    first: first.max(0),
                    next: last.saturating_add(1),
                    process: op.process,
                    op: id,
                });
            }
        }
    }

    /// The deliveries of a key to a group.
    pub fn delivered(&self, group: &str, key: KeyId) -> &[Delivery] {
        let polls = self
            .by_name
            .get(group)
            .and_then(|group| group.delivered.get(&key));
        polls.map_or(&[], Vec::as_slice)
    }

    /// The polls of a group whose records are not known.
    pub(crate) fn unknown_polls(&self, group: &str) -> Unknowns<'_> {
        Unknowns(
            self.by_name
                .get(group)
                .map_or(&[], |group| &group.unknown_polls),
        )
    }

    /// Those of them that are part of a transaction, whose offsets are not known either.
    pub(crate) fn unknown_transactions(&self, group: &str) -> Unknowns<'_> {
        Unknowns(
            self.by_name
                .get(group)
                .map_or(&[], |group| &group.unknown_transactions),
        )
    }

    /// Whether a consumer may have auto-committed an offset (`enable.auto.commit`) between two
    /// moments: it had reached that offset, or its position is unknown.
    pub(crate) fn may_auto_commit(
        &self,
        (group, key): (&str, KeyId),
        (from, to): (u32, u32),
        offset: impl Fn(i64) -> bool,
    ) -> bool {
        if self.manual_commit {
            return false;
        }
        let Unknowns(unknown) = self.unknown_polls(group);
        let next = unknown.partition_point(|&invoked| invoked <= from);
        let polls = self.delivered(group, key).iter();
        let mut polls = polls.filter(|poll| !poll.is_rebalance());
        unknown.get(next).is_some_and(|&invoked| invoked < to)
            || polls.any(|poll| poll.invoked > from && poll.invoked < to && offset(poll.next))
    }

    /// Whether the history has the offsets of every commit that a group began before an event.
    pub(crate) fn are_commits_recorded(&self, group: &str, event: u32) -> bool {
        self.manual_commit
            && !self.unknown_between(0, event)
            && !self.unknown_transactions(group).has_one_before(event)
    }

    /// Whether auto-commit is known to be enabled.
    pub(crate) fn auto_commit_enabled(&self) -> bool {
        self.auto_commit
    }

    /// Whether auto-commit may be enabled.
    pub(crate) fn auto_commit_possible(&self) -> bool {
        !self.manual_commit
    }

    fn group_mut(&mut self, name: &str) -> &mut Group {
        if !self.by_name.contains_key(name) {
            self.by_name.insert(name.to_owned(), Group::default());
        }
        self.by_name.get_mut(name).expect("it was just inserted")
    }

    fn add(&mut self, (group, key): (&str, KeyId), entry: Entry) {
        // An offset fetch without a response proves nothing.
        if entry.proven || entry.source != Source::Fetched {
            self.group_mut(group)
                .entries
                .entry(key)
                .or_default()
                .push(entry);
        }
    }

    /// Records a response that a group has no committed offsets at all.
    fn note_no_offsets(&mut self, group: &str, entry: Entry) {
        for entries in self
            .group_mut(group)
            .entries
            .values_mut()
            .filter(|_| entry.proven)
        {
            entries.push(entry);
        }
    }

    /// Every group and key with its entries.
    pub fn iter(&self) -> impl Iterator<Item = (&str, KeyId, &[Entry])> {
        self.by_name.iter().flat_map(|(name, group)| {
            let by_key = group.entries.iter();
            by_key.map(|(&key, entries)| (name.as_str(), key, entries.as_slice()))
        })
    }

    /// The entries of a group and key.
    pub fn of(&self, group: &str, key: KeyId) -> &[Entry] {
        let entries = self
            .by_name
            .get(group)
            .and_then(|group| group.entries.get(&key));
        entries.map_or(&[], Vec::as_slice)
    }

    /// The group of a process, if it acted for exactly one.
    pub fn group_of(&self, process: ProcessId) -> Option<&str> {
        self.groups.get(process.at())?.as_deref()
    }

    /// The position from which a consumer may have reached the offset `first` after a rebalance.
    /// `between` holds the start of the rebalance, and the end of the poll that returned `first`.
    pub fn resumption(
        &self,
        (process, key): (ProcessId, KeyId),
        between: (u32, u32),
        (log_start, first): (i64, i64),
        reset: Option<Reset>,
    ) -> Resumption {
        let (rebalanced, polled) = between;
        let Some(group) = self.group_of(process) else {
            return Resumption::Anywhere;
        };
        let recorded = self.of(group, key).iter().filter(|entry| {
            matches!(entry.source, Source::Attempt | Source::Fetched) && entry.invoked < polled
        });
        // Without a committed offset, such a member begins where a commit of 0 would lead.
        let position = |entry: &Entry| match reset {
            Some(Reset::Earliest) => entry.offset.max(0),
            _ => entry.offset,
        };
        let known = (recorded.clone())
            .filter(|entry| entry.proven && position(entry) >= 0 && entry.completed < rebalanced);
        let Some(settled) = known.map(|entry| entry.invoked).max() else {
            return Resumption::Anywhere;
        };
        let deletes_offset = |entry: &Entry| entry.source == Source::Attempt && entry.offset < 0;
        let is_unknown = recorded.clone().any(deletes_offset)
            || self.unknown_between(0, polled)
            || !self.manual_commit && self.unknown_polls(group).has_one_before(polled);
        let mut current = recorded.clone().filter(|entry| entry.completed > settled);
        let may_be_out_of_range =
            log_start > 0 && (!self.manual_commit || current.any(|entry| entry.offset < log_start));
        if is_unknown || may_be_out_of_range {
            return Resumption::Anywhere;
        }
        // Auto-commit may also commit a position in the middle of a poll's records.
        let polls = match self.manual_commit {
            true => &[],
            false => self.delivered(group, key),
        };
        let reached = (polls.iter())
            .filter(|poll| poll.invoked < polled && poll.first < first)
            .map(|poll| poll.next.min(first));
        let positions = recorded.map(position).chain(reached);
        let nearest = positions
            .filter(|offset| (0..=first).contains(offset))
            .max();
        nearest.map_or(Resumption::Higher, Resumption::From)
    }

    /// Whether an unknown offset may have been committed between two moments.
    pub(crate) fn unknown_between(&self, from: u32, to: u32) -> bool {
        self.unknown
            .iter()
            .any(|&(invoked, completed)| completed > from && invoked < to)
    }
}

/// An OffsetCommit that is still in transit can take effect only until its generation is fenced,
/// which a successful commit of a later generation proves. In the consumer protocol (KIP-848), an
/// old member epoch may stay valid while the member keeps the partition.
fn end_fenced_attempts(history: &History, key: KeyId, entries: &mut [Entry]) {
    // By process: each rebalance of the key, and the first poll that shows that it was assigned.
    let moves = LazyCell::new(|| {
        let mut moves: FxHashMap<ProcessId, Vec<(OpId, Option<OpId>)>> = FxHashMap::default();
        for (id, op) in history.iter() {
            let mut polled = history.runs_of(op, RunKind::Poll);
            if history
                .detail(op)
                .is_some_and(|it| it.rebalanced.contains(&key))
            {
                moves.entry(op.process).or_default().push((id, None));
            } else if polled.any(|run| run.key == key && run.len > 0)
                && let Some((_, shown)) = moves.get_mut(&op.process).and_then(|it| it.last_mut())
            {
                shown.get_or_insert(id);
            }
        }
        moves
    });
    let owner_since = |commit: OpId| {
        let op = Some(history.op(commit)).filter(|it| it.function == Function::CommitOffsets)?;
        let all = moves.get(&op.process)?;
        let &(since, shown) = all[..all.partition_point(|it| it.0 <= commit)].last()?;
        (shown? < commit).then(|| history.op(since))
    };
    let is_classic = has_classic_groups(history);
    let sender = |entry: &Entry| {
        let op = Some(history.op(entry.op)).filter(|it| it.function == Function::CommitOffsets)?;
        let detail = history.detail(op)?;
        Some((detail.generation.filter(|it| *it >= 0)?, &detail.member))
    };
    for at in 0..entries.len() {
        let late = entries[at];
        if late.completed != u32::MAX {
            continue;
        }
        let mut later = entries[at..]
            .iter()
            .filter(|it| it.proven && it.invoked > late.invoked);
        let fence = match sender(&late) {
            Some((generation, member)) => {
                let fences = |(other, by)| other > generation && (is_classic || by != member);
                later.find(|it| sender(it).is_some_and(fences))
            }
            // Without generations, a move of the partition to another member proves a rebalance.
            None => owner_since(late.op).and_then(|_| {
                let old = history.op(late.op);
                let takes_over = |since: &Op| since.process != old.process && old.precedes(since);
                later.find(|it| owner_since(it.op).is_some_and(takes_over))
            }),
        };
        entries[at].completed = fence.map_or(u32::MAX, |it| it.invoked);
    }
}

fn source(op: &Op) -> Source {
    match (op.function, op.outcome) {
        (Function::FetchOffsets, _) => Source::Fetched,
        (_, Outcome::Fail) => Source::Failed,
        _ => Source::Attempt,
    }
}

fn completed(op: &Op) -> u32 {
    match op.outcome {
        Outcome::Ok | Outcome::Fail => op.completed.seq,
        Outcome::Info | Outcome::Open => u32::MAX,
    }
}

fn entry(id: OpId, op: &Op, offset: i64, source: Source) -> Entry {
    Entry {
        op: id,
        offset,
        invoked: op.invoked.seq,
        completed: completed(op),
        source,
        proven: op.outcome == Outcome::Ok,
        reached: None,
        requests_in_transit: if completed(op) == u32::MAX {
            u64::MAX
        } else {
            0
        },
    }
}

/// Tracks where subscribed consumers resumed.
#[derive(Default)]
struct Resumed {
    /// By process, when it subscribed.
    subscribed: FxHashMap<ProcessId, u32>,
    /// When a rebalance last assigned or revoked a key of a process.
    moved: FxHashMap<(ProcessId, KeyId), u32>,
    /// The last such moment after which the process received records, and the offset after the last
    /// record.
    known: FxHashMap<(ProcessId, KeyId), (u32, i64)>,
    /// By process, the invocation of its last poll or transaction.
    last_poll: FxHashMap<ProcessId, u32>,
}

impl Resumed {
    /// Calls `visit` for each resume position, with its source and the consumer's previous
    /// position, the key, the first offset, and the earliest moment at which the consumer may have
    /// fetched the committed offset.
    fn scan(
        &mut self,
        history: &History,
        op: &Op,
        mut visit: impl FnMut((Source, Option<i64>), KeyId, i64, u32),
    ) {
        let (process, detail) = (op.process, history.detail(op));
        // A consumer that seeks or assigns keys manually may resume anywhere.
        let seeks = detail.is_some_and(|detail| detail.seek_to_beginning);
        match op.function {
            Function::Subscribe if op.outcome != Outcome::Fail && !seeks => {
                self.subscribed.insert(process, op.invoked.seq);
            }
            Function::Subscribe | Function::Assign => _ = self.subscribed.remove(&process),
            _ => {}
        }
        let Some(&subscribed) = self.subscribed.get(&process) else {
            return;
        };
        if !op.function.is_data() {
            return;
        }
        let previous_poll = match op.function {
            Function::Send => None,
            _ => self.last_poll.insert(process, op.invoked.seq),
        };
        let rebalanced = detail.map_or(&[][..], |detail| &detail.rebalanced);
        // The records may predate the rebalance, unless it is the key's first assignment.
        let mut first_assigned = Vec::new();
        for &key in rebalanced {
            if self.moved.insert((process, key), op.invoked.seq).is_none() {
                first_assigned.push(key);
            }
        }
        let polls = history.runs(op).iter();
        for run in polls.filter(|run| run.kind == RunKind::Poll && op.outcome == Outcome::Ok) {
            let Some(first) = history.records(run).first().filter(|one| one.offset >= 0) else {
                continue;
            };
            let of = (process, run.key);
            let moved = self.moved.get(&of).copied();
            let since = moved.map_or(subscribed, |at| subscribed.max(at));
            let now = rebalanced.contains(&run.key);
            let next = history
                .records(run)
                .last()
                .map_or(0, |last| last.offset + 1);
            let before = self.known.get(&of).copied();
            // A consumer that already had the key may have received these records before the
            // rebalance.
            let ambiguous = now && before.is_some();
            let known = if ambiguous { 0 } else { since };
            self.known.insert(of, (known, next));
            let reached = before.map(|(_, reached)| reached);
            // Only the rebalance explains a step back. A client that rebalances in the background
            // may have fetched the offset at any time since its previous poll.
            let begins_poll = || {
                let mut runs = history.runs_of(op, RunKind::Poll);
                let earliest = runs.find(|other| other.key == run.key && other.len > 0);
                earliest.is_some_and(|earliest| std::ptr::eq(earliest, run))
            };
            if ambiguous && Some(first.offset) < reached && begins_poll() {
                let since = previous_poll.unwrap_or(subscribed);
                visit((Source::Rewound, reached), run.key, first.offset, since);
            }
            if ambiguous || before.is_some_and(|(known, _)| known == since) {
                continue;
            }
            let source = match before {
                Some((_, reached)) if reached == first.offset => Source::Continued,
                _ => Source::Resumed,
            };
            let since = if now && !first_assigned.contains(&run.key) {
                subscribed
            } else {
                since
            };
            visit((source, reached), run.key, first.offset, since);
        }
    }
}

/// By process, the group that applies to operations that do not name their own.
fn groups_of_processes(history: &History) -> Vec<Option<&str>> {
    let mut groups = vec![None; history.process_count()];
    for (_, op) in history.iter() {
        if let Some(group) = history
            .detail(op)
            .and_then(|detail| detail.group.as_deref().or(sent_for(detail)))
        {
            groups[op.process.at()].get_or_insert(group);
        }
    }
    for recorded in &history.group_offsets {
        let process = history.op(recorded.op).process;
        groups[process.at()].get_or_insert(recorded.group.as_str());
    }
    groups
}

/// The processes that acted for more than one group, whose group at a given time is unclear.
fn several(history: &History, groups: &[Option<&str>]) -> Vec<ProcessId> {
    let ops = history.iter().filter(|(_, op)| {
        let detail = history.detail(op);
        let group = detail.and_then(|detail| detail.group.as_deref());
        group.is_some_and(|group| groups[op.process.at()] != Some(group))
    });
    ops.map(|(_, op)| op.process).collect()
}

/// The group whose offsets an operation sent to its transaction.
fn sent_for(detail: &Detail) -> Option<&str> {
    detail.sent_offsets.first().map(|(group, _)| group.as_str())
}
