//! The errors that no client can tell from correct behaviour. `docs/runs.md` lists them for users.
//!
//! Each function here says whether a correct cluster could have shown clients the same thing. It
//! is written from Kafka's rules, and shares nothing with the checker's excuses.

use crate::history::{GroupOffset, History, Message, Op, Outcome, Read, Record, Source};
use crate::runs::Run;
use crate::truth::Time;

/// For so long before and after an election, two brokers may act as leaders.
const BESIDE_ELECTION: Time = 1_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlindSpot {
    EarlyRemoval,
    UnknownStart,
    WeakSettings,
    UnseenRetry,
    LateRequest,
    UnwitnessedOffset,
    LastResponseOfLeader,
}

impl BlindSpot {
    pub const ALL: &[Self] = &[
        Self::EarlyRemoval,
        Self::UnknownStart,
        Self::WeakSettings,
        Self::UnseenRetry,
        Self::LateRequest,
        Self::UnwitnessedOffset,
        Self::LastResponseOfLeader,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::EarlyRemoval => "Removal a little early",
            Self::UnknownStart => "Where a consumer starts",
            Self::WeakSettings => "What weak settings allow",
            Self::UnseenRetry => "What a retry could have done",
            Self::LateRequest => "What a late request could have done",
            Self::UnwitnessedOffset => "An offset that nothing contradicts",
            Self::LastResponseOfLeader => "The last responses of a leader",
        }
    }

    /// This blind spot, if the condition holds.
    pub fn when(self, holds: bool) -> Option<Self> {
        holds.then_some(self)
    }
}

/// Whether the log start offset may have passed a record when a read missed it. `has_predecessor`
/// says that the same read returned an earlier record.
pub fn may_be_deleted(
    history: &History,
    read: &Read,
    record: Record,
    has_predecessor: bool,
) -> bool {
    let mut later = (history.samples_of(&read.key)).filter(|sample| read.op.precedes(&sample.op));
    let next_log_start = later.find_map(|sample| sample.log_start);
    !has_predecessor && next_log_start.is_some_and(|log_start| log_start > record.offset)
}

/// Whether a later record with the same record key had been sent when a read missed a message, or
/// whether it is a tombstone that may have expired by a fast clock.
pub fn may_be_compacted(history: &History, read: &Read, message: &Message) -> bool {
    let age = read.op.span.end() - message.op.span.start();
    let has_wrong_clock = || history.has_fault_during("clock", &message.op.until(&read.op));
    if message.is_tombstone && (has_outlived_tombstone(history, age) || has_wrong_clock()) {
        return true;
    }
    history.messages_of(&message.key).any(|later| {
        let is_of_record_key = later.record_key.is_some() && later.record_key == message.record_key;
        let may_follow = || {
            later.offset > message.offset
                || later.offset.is_none() && later.outcome != Outcome::Fail
                || may_have_retried(history, &later.op, &later.key)
        };
        is_of_record_key && later.op.invocation < read.op.completion && may_follow()
    })
}

/// Whether clients can tell that the replica which served `read` served `later` afterwards. Beside
/// an election, the old or the new leader may have moved the consumer past the record.
/// `since` is the poll after which the consumer passed the record.
pub fn is_refuted_by(run: &Run, since: &Read, read: &Read, later: &Read) -> bool {
    let span = since.op.span.start() - BESIDE_ELECTION..=later.op.span.end() + BESIDE_ELECTION;
    run.history.is_fetched_after(later, &read.op) && !run.truth.has_election(&read.key, &span)
}

/// Whether a consumer chose its own position before this poll, such as a time or the log's end.
pub fn starts_anywhere(history: &History, poll: &Read) -> bool {
    if poll.source != Source::Poll || poll.final_read.is_some() {
        return false;
    }
    let process = &history.completion_of(&poll.op)["process"];
    let earlier = history.events[..poll.op.completion].iter().rev();
    let mut own = earlier.filter(|event| event["process"] == *process);
    let assignment = own.find(|event| event["f"] == "assign");
    assignment.is_some_and(|event| event["seek-to-beginning?"] != true)
}

/// Whether the run's settings allow an election or a crash to lose acknowledged messages.
pub fn has_weak_settings(history: &History) -> bool {
    history.setting("acks") != "all" || history.setting("profile") == "one-copy"
}

/// Whether a record that a consumer had read may have been on one disk alone, and lost with it.
pub fn may_lose_only_copy(history: &History) -> bool {
    let has_one_copy = history.setting("acks") != "all"
        || history.setting("min-isr") == 1
        || history
            .events
            .iter()
            .any(|event| event["value"]["settings"]["min.insync.replicas"] == "1");
    let loses_writes = |event: &serde_json::Value| {
        let mut effects = event["value"]["effects"].as_array().into_iter().flatten();
        effects
            .any(|effect| effect == "power-loss" || effect == "disk-failure" || effect == "damage")
    };
    has_one_copy && history.events.iter().any(loses_writes)
}

/// Whether weak settings and an election could explain the loss of a message between its send and
/// a read. Clients only sample the leaders, and cannot tell when between two samples one was
/// elected.
pub fn is_beside_election(run: &Run, send: &Op, read: &Read) -> bool {
    let samples = || run.history.samples_of(&read.key);
    let before = samples().filter(|sample| sample.op.precedes(send)).last();
    let after = samples().find(|sample| read.op.precedes(&sample.op));
    let from = before.map_or(0, |sample| *sample.op.span.start());
    let to = after.map_or(Time::MAX, |sample| *sample.op.span.end());
    has_weak_settings(&run.history) && run.truth.has_election(&read.key, &(from..=to))
}

/// Whether the run promises nothing about when, or whether, a message is stored.
pub fn has_no_acknowledgements(history: &History) -> bool {
    history.setting("acks") == "0"
}

/// Whether the cleaner may have removed a value and then its tombstone while a consumer went from
/// one to the other. `send` wrote the value.
pub fn may_outlast_tombstone(history: &History, send: &Op, poll: &Read) -> bool {
    let process = &history.completion_of(&poll.op)["process"];
    let mut earlier = history.events[..poll.op.invocation].iter().rev();
    let assignment = earlier.find(|event| event["process"] == *process && event["f"] == "assign");
    let began = assignment
        .and_then(|event| event["time"].as_i64())
        .unwrap_or(0);
    has_outlived_tombstone(history, poll.op.span.end() - began)
        || history.has_fault_during("clock", &send.until(&poll.op))
}

/// Whether a tombstone may have expired in so many ns, by a fast clock.
fn has_outlived_tombstone(history: &History, time: Time) -> bool {
    let retention = history.setting("topic-config")["delete.retention.ms"].as_str();
    let retention_ms = retention.and_then(|text| text.parse::<i64>().ok());
    let fastest = history.fastest_clock();
    retention_ms.is_some_and(|limit| time as f64 * fastest >= limit as f64 * 1e6 * 0.75)
}

/// Whether a request of this send may have been repeated in a way that no broker recognises.
pub fn may_have_retried(history: &History, send: &Op, key: &str) -> bool {
    let completion = history.completion_of(send);
    let retried = completion["retried"].as_array();
    let may_be_repeated = retried.is_none_or(|keys| keys.iter().any(|retried| retried == key))
        || history.has_fault_during("requests", send);
    completion["epoch-bumped"] == true || history.setting("idempotence") == false && may_be_repeated
}

/// Whether a new leader may have got a retry after the first copy had been deleted, and so have
/// known nothing of its producer. Both must lie between the samples on either side of the send.
pub fn may_have_met_new_leader(history: &History, send: &Op, key: &str, offset: i64) -> bool {
    let samples = || history.samples_of(key);
    let before = samples().filter(|sample| sample.op.precedes(send)).last();
    let after = samples().find(|sample| send.completion < sample.op.completion);
    before.zip(after).is_some_and(|(before, after)| {
        before.epoch != after.epoch && after.log_start > Some(offset)
    })
}

/// Whether an earlier EndTxn request may have ended this transaction (KAFKA-17754).
pub fn may_have_met_late_end_txn(history: &History, transaction: &Op) -> bool {
    let id = &history.completion_of(transaction)["transactional-id"];
    let earlier = history.events[..transaction.invocation].iter();
    let mut own = earlier.filter(|event| event["transactional-id"] == *id);
    let is_unanswered = |event: &serde_json::Value| {
        let requests = event["unanswered"].as_array();
        requests.is_some_and(|requests| requests.iter().any(|api| api == "EndTxn"))
    };
    let is_duplicating = |event: &serde_json::Value| event["f"] == "duplicate-request";
    let has_duplicates = history.events[..transaction.completion]
        .iter()
        .any(is_duplicating);
    history.setting("transaction-version") != 2 && (has_duplicates || own.any(is_unanswered))
}

/// Whether a correct coordinator could have returned `offset` to this OffsetFetch request.
pub fn explain_fetched_offset(
    run: &Run,
    fetched: &GroupOffset,
    offset: Option<i64>,
) -> Option<BlindSpot> {
    let history = &run.history;
    let is_related =
        |other: &&GroupOffset| other.group == fetched.group && other.key == fetched.key;
    let all = history.commits.iter().chain(&history.fetched_offsets);
    let witnesses: Vec<&GroupOffset> = all
        .filter(is_related)
        .filter(|other| other.outcome == Outcome::Ok && other.op.precedes(&fetched.op))
        .collect();
    let is_replaced = |commit: &GroupOffset| {
        let mut others = witnesses.iter().filter(|other| other.offset != offset);
        others.any(|other| commit.op.precedes(&other.op))
    };
    let commits = history.commits.iter().filter(is_related);
    let candidates: Vec<&GroupOffset> = commits
        .filter(|commit| commit.offset == offset && commit.outcome != Outcome::Fail)
        .filter(|commit| commit.op.invocation < fetched.op.completion)
        .collect();
    let is_never_committed = offset.is_none() && witnesses.iter().all(|seen| seen.offset.is_none());
    if is_never_committed || candidates.iter().any(|commit| !is_replaced(commit)) {
        return Some(BlindSpot::UnwitnessedOffset);
    }
    // A coordinator may forget a group before the deletion is replicated, and then be replaced.
    let is_deletion = |commit: &&GroupOffset| is_related(commit) && commit.offset.is_none();
    let mut deletions = history.commits.iter().filter(is_deletion);
    let is_deletion_undecided = deletions
        .clone()
        .all(|commit| commit.outcome != Outcome::Ok)
        && deletions.any(|commit| commit.outcome == Outcome::Info);
    let is_only_deleted = |commit: &&GroupOffset| {
        let mut later = witnesses
            .iter()
            .filter(|other| commit.op.precedes(&other.op));
        later.all(|other| other.offset == offset || other.offset.is_none())
    };
    if is_deletion_undecided && candidates.iter().any(is_only_deleted) {
        return Some(BlindSpot::LastResponseOfLeader);
    }
    let is_in_transit = |commit: &&GroupOffset| {
        let unanswered = history.completion_of(&commit.op)["unanswered"].as_array();
        commit.outcome == Outcome::Info
            || history.has_fault_during("requests", &commit.op)
            || unanswered.is_some_and(|requests| !requests.is_empty())
    };
    BlindSpot::LateRequest.when(candidates.iter().any(is_in_transit))
}
