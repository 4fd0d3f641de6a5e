//! The error codes that clients received from brokers, by their operations and observations.

use checker_history::client_library::LibraryProcesses;
use checker_history::fatal_errors::{Api, ERROR_RESPONSE, kafka_name};
use checker_history::transactions::FENCED;
use checker_history::{Detail, Function, History, Op, OpId, RunKind};
use serde_json::Value as Json;

/// The APIs whose errors a consumer's poll may report.
const OF_POLL: &[Api] = &[
    Api::Fetch,
    Api::FindCoordinator,
    Api::JoinGroup,
    Api::SyncGroup,
    Api::ConsumerGroupHeartbeat,
    Api::OffsetFetch,
    Api::OffsetCommit,
];

/// An error code in a broker's response.
pub(crate) struct ReceivedError<'h> {
    /// The observation, or the operation that reports the error.
    pub op: OpId,
    pub is_observation: bool,
    /// The APIs from which it may have come.
    pub apis: Vec<Api>,
    pub code: &'h str,
    /// The client's name, if an observation has it.
    pub client: Option<&'h str>,
    pub broker: Option<i64>,
    /// That of the request.
    pub version: Option<i64>,
    pub transactional_id: Option<&'h str>,
    pub producer: Option<(i64, i64)>,
    pub group: Option<&'h str>,
    pub instance: Option<&'h str>,
}

/// The errors in the order of the history, without those that `wrongly-fenced` judges.
pub(crate) fn errors(history: &History) -> Vec<ReceivedError<'_>> {
    let mut errors = of_operations(history);
    if !errors.is_empty()
        && let Some(library) = LibraryProcesses::of(history)
    {
        errors.retain(|error| !library.executed(history.op(error.op)));
    }
    let observations = history.observed(ERROR_RESPONSE);
    errors.extend(observations.filter_map(|seen| of_observation(seen.id, seen.value)));
    errors.retain(|error| {
        let is_transactional =
            error.transactional_id.is_some() || history.op(error.op).transactional;
        !(is_transactional && FENCED.contains(&error.code))
    });
    errors.sort_by_key(|error| history.op(error.op).completed.seq);
    errors
}

/// Whether an observation lacks Kafka's name of its API or of its code, and so cannot be judged.
pub(crate) fn has_unreadable_observation(history: &History) -> bool {
    history.observed(ERROR_RESPONSE).any(|seen| {
        let error = of_observation(seen.id, seen.value);
        error.is_none_or(|error| kafka_name(error.code).is_none())
    })
}

fn of_observation(op: OpId, value: &Json) -> Option<ReceivedError<'_>> {
    let producer = &value["producer"];
    Some(ReceivedError {
        op,
        is_observation: true,
        apis: vec![Api::named(value["api"].as_str()?)?],
        code: value["code"].as_str()?,
        client: value["client"].as_str(),
        broker: value["broker"].as_i64(),
        version: value["version"].as_i64(),
        transactional_id: value["transactional-id"].as_str(),
        producer: producer[0].as_i64().zip(producer[1].as_i64()),
        group: value["group"].as_str(),
        instance: value["instance"].as_str(),
    })
}

fn of_operations(history: &History) -> Vec<ReceivedError<'_>> {
    let mut errors = Vec::new();
    for (id, op) in history.iter() {
        let Some(detail) = history.detail(op) else {
            continue;
        };
        let Some(error) = &detail.error else {
            continue;
        };
        let error = if history.aborted_on_purpose(op) {
            &error["cause"]
        } else {
            error
        };
        for code in codes(op, error) {
            let apis = match named_api(error) {
                Some(api) => vec![api],
                None => apis_of(history, id, detail),
            };
            if apis.is_empty() {
                continue;
            }
            errors.push(ReceivedError {
                op: id,
                is_observation: false,
                apis,
                code,
                client: None,
                broker: error["broker"].as_i64(),
                version: error["version"].as_i64(),
                transactional_id: detail.transactional_id.as_deref(),
                producer: detail.producer,
                group: detail.group.as_deref(),
                instance: detail.instance(),
            });
        }
    }
    errors
}

/// Kafka's codes in an `error` field. That of a batch counts its messages by their errors.
fn codes(op: &Op, error: &Json) -> Vec<&'static str> {
    let counted = error["messages"].as_object().into_iter().flatten();
    let names = counted.map(|(name, _)| name.as_str());
    let names = names.chain(error["code"].as_str());
    // librdkafka has no name for TRANSACTION_ABORTABLE, which the own client records as UNKNOWN.
    let is_ambiguous =
        |name: &str| name == "UNKNOWN" && op.transactional && error["messages"].is_object();
    let names = names.filter(|name| !is_ambiguous(name));
    let mut codes = Vec::from_iter(names.filter_map(kafka_name));
    codes.sort_unstable();
    codes.dedup();
    codes
}

/// The field `api`. The messages of transactions have it as their first word instead.
pub(crate) fn named_api(error: &Json) -> Option<Api> {
    let of_message = || match error["message"].as_str()? {
        // These are librdkafka's words.
        message if message.contains("Failed to end transaction") => Some("EndTxn"),
        message => message.split([':', ' ']).next(),
    };
    Api::named(error["api"].as_str().or_else(of_message)?)
}

/// The APIs that an operation may have used, as far as they can return a fatal error.
fn apis_of(history: &History, id: OpId, detail: &Detail) -> Vec<Api> {
    let op = history.op(id);
    let apis: &[Api] = match op.function {
        _ if op.transactional => return apis_of_transaction(history, op, detail),
        Function::Send => &[Api::Produce],
        Function::Poll => OF_POLL,
        Function::CommitOffsets if deletes_offsets(history, id) => &[],
        Function::CommitOffsets => &[Api::OffsetCommit],
        Function::FetchOffsets => &[Api::OffsetFetch],
        Function::ListOffsets => &[Api::ListOffsets],
        Function::FetchAt => &[Api::Fetch],
        Function::OffsetForTime => &[Api::ListOffsets],
        Function::OffsetForEpoch => &[Api::OffsetForLeaderEpoch],
        _ => &[],
    };
    apis.to_vec()
}

fn apis_of_transaction(history: &History, op: &Op, detail: &Detail) -> Vec<Api> {
    let mut apis = vec![Api::InitProducerId, Api::EndTxn];
    let sends = history.runs_of(op, RunKind::Send);
    let mut messages = sends.flat_map(|run| history.records(run)).peekable();
    // A transaction that failed early may not list the messages that it was going to send.
    if messages.peek().is_none() || messages.any(|record| record.offset().is_none()) {
        apis.extend([Api::AddPartitionsToTxn, Api::Produce]);
    }
    if !detail.sent_offsets.is_empty() || detail.group.is_some() {
        apis.extend([Api::AddOffsetsToTxn, Api::TxnOffsetCommit]);
    }
    apis
}

/// Whether a commit stands for DeleteGroups or OffsetDelete, which have errors of their own.
fn deletes_offsets(history: &History, id: OpId) -> bool {
    let all = &history.group_offsets;
    let first = all.partition_point(|entry| entry.op < id);
    let entries = all[first..].iter().take_while(|entry| entry.op == id);
    let mut offsets = entries.flat_map(|entry| &entry.offsets);
    offsets.all(|(_, offset)| offset.is_none())
}
