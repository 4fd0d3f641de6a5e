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
    LossBesideElection,
    UnseenRetry,
    LateRequest,
    UnwitnessedOffset,
    LastResponseOfLeader,
}

impl BlindSpot {
    pub const ALL: &[Self] = &[
        Self::EarlyRemoval,
        Self::UnknownStart,
        Self::LossBesideElection,
        Self::UnseenRetry,
        Self::LateRequest,
        Self::UnwitnessedOffset,
        Self::LastResponseOfLeader,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::EarlyRemoval => "Removal a little early",
            Self::UnknownStart => "Where a consumer starts",
            Self::LossBesideElection => "A loss beside an election",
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
    let retention = history.setting("topic-config")["delete.retention.ms"].as_str();
    let retention_ms = retention.and_then(|text| text.parse::<i64>().ok());
    let age_ms = (read.op.span.end() - message.op.span.start()) / 1_000_000;
    if message.is_tombstone && retention_ms.is_some_and(|limit| age_ms * 4 >= limit * 3) {
        return true;
    }
    history.messages_of(&message.key).any(|later| {
        let is_successor = later.record_key == message.record_key && later.offset > message.offset;
        is_successor && later.record_key.is_some() && later.op.invocation < read.op.completion
    })
}

/// Whether clients can tell that the replica which served `read` served `later` afterwards. A poll
/// does not name its broker, so beside an election it may have been the old or the new leader.
pub fn is_refuted_by(run: &Run, read: &Read, later: &Read) -> bool {
    let span = read.op.span.start() - BESIDE_ELECTION..=later.op.span.end() + BESIDE_ELECTION;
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

/// Whether a producer may have repeated a request of this send in a way that no broker recognises.
pub fn may_have_retried(history: &History, send: &Op) -> bool {
    history.setting("idempotence") == false || history.completion_of(send)["epoch-bumped"] == true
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
    let is_in_transit = |commit: &&GroupOffset| {
        let unanswered = history.completion_of(&commit.op)["unanswered"].as_array();
        commit.outcome == Outcome::Info || unanswered.is_some_and(|requests| !requests.is_empty())
    };
    BlindSpot::LateRequest.when(candidates.iter().any(is_in_transit))
}
