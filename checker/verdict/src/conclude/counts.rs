//! The numbers of a verdict.

use checker_analysis::Evidence;
use checker_analysis::facts::{Facts, KeyFacts, Message, NONE, acknowledged};
use checker_history::{History, KeyId, Outcome, RunKind};
use rustc_hash::FxHashSet;
use serde_json::Value as Json;

use crate::{Counts, Lag, Transactions};

/// The maximum number of distinct errors listed for indeterminate operations.
const CAUSES_LISTED: usize = 32;

pub(super) fn count(facts: &Facts, evidence: &Evidence) -> Counts {
    let messages = || facts.keys.iter().flat_map(|key| &key.messages);
    Counts {
        acknowledged: messages().filter(|message| message.acknowledged()).count() as u64,
        polled: messages().filter(|message| message.read_ok()).count() as u64,
        deleted: deleted(facts),
        lost: evidence.claims.len() as u64,
        indeterminate: indeterminate(facts),
        passes: final_reads(facts, evidence),
        leader_changes: leader_changes(facts),
        transactions: Transactions::of(facts.history),
        ..client_counts(facts.history)
    }
}

/// The counts that need no analysis, only the events.
pub(crate) fn client_counts(history: &History) -> Counts {
    Counts {
        ops: u64::from(history.events),
        ok: history.totals.ok,
        fail: history.totals.fail,
        info: history.totals.info,
        ..Counts::default()
    }
}

/// Counts the messages whose sends neither succeeded nor failed.
fn indeterminate(facts: &Facts) -> u64 {
    let history = facts.history;
    let mut count = 0;
    for (_, op) in facts.data_ops() {
        if !matches!(op.outcome, Outcome::Info | Outcome::Open) {
            continue;
        }
        let sends = history.runs_of(op, RunKind::Send);
        let records = sends.flat_map(|run| history.records(run));
        count += records.filter(|&&record| !acknowledged(op, record)).count() as u64;
    }
    count
}

/// How often every partition with acknowledged messages was read to its end.
fn final_reads(facts: &Facts, evidence: &Evidence) -> u64 {
    let holds_data = |key: &&KeyFacts| key.messages.iter().any(Message::acknowledged);
    let partitions = facts.keys.iter().filter(holds_data);
    let reads = partitions.map(|key| complete_reads(facts, key.key, evidence));
    reads.min().unwrap_or(0)
}

/// A read is incomplete if it ends below an offset that was known to exist when it began.
fn complete_reads(facts: &Facts, key: KeyId, evidence: &Evidence) -> u64 {
    let reads = evidence.passes.of(key);
    let responses = &facts.timeline.watermarks.of(key).answers;
    let known_end = |event: u32| {
        let earlier_reads = reads.iter().filter(|read| read.completed < event);
        let read_ends = earlier_reads.map(|read| read.drain.to);
        let earlier_responses = responses
            .iter()
            .filter(|response| response.completed < event);
        let high_watermarks =
            earlier_responses.filter_map(|response| response.sample.high_watermark);
        read_ends.chain(high_watermarks).max()
    };
    let complete = (reads.iter()).filter(|read| Some(read.drain.to) >= known_end(read.invoked));
    complete.count() as u64
}

fn leader_changes(facts: &Facts) -> u64 {
    let keys = facts.history.keys().iter();
    keys.flat_map(|key| facts.timeline.leader_changes(key))
        .count() as u64
}

/// Counts messages that were acknowledged, never read, and are below the log start offset.
fn deleted(facts: &Facts) -> u64 {
    let mut count = 0;
    for key in &facts.keys {
        let log_start = facts.timeline.watermarks.of(key.key).log_start.unwrap_or(0);
        if log_start <= 0 {
            continue;
        }
        let is_deleted = |message: &&Message| {
            let is_unread = message.acknowledged() && !message.read();
            let index = key.last(message);
            is_unread && index != NONE && key.log.offsets.at(index) < log_start
        };
        count += key.messages.iter().filter(is_deleted).count() as u64;
    }
    count
}

/// The errors of indeterminate data operations, as jepsen.tests.kafka lists them.
pub(crate) fn info_txn_causes(history: &History) -> Vec<Json> {
    // Most operations share their error details.
    let mut seen_details = FxHashSet::default();
    let mut causes: Vec<Json> = Vec::new();
    for op in history.ops() {
        if !op.function.is_data() || op.outcome != Outcome::Info {
            continue;
        }
        let is_new_detail = seen_details.insert(op.detail);
        if !is_new_detail {
            continue;
        }
        let error = history.error(op);
        if let Some(error) = error.filter(|error| !causes.contains(error)) {
            causes.push(error.clone());
        }
        if causes.len() == CAUSES_LISTED {
            break;
        }
    }
    causes
}

/// The longest time for which a consumer did not see an acknowledged message.
pub(super) fn worst_lag(history: &History, evidence: &Evidence) -> Lag {
    match &evidence.worst_lag {
        Some(worst) => Lag {
            key: Some(history.keys().name(worst.key).to_owned()),
            process: Some(history.process(worst.process).json()),
            time: worst.time,
            lag: worst.lag,
        },
        None => Lag::default(),
    }
}
