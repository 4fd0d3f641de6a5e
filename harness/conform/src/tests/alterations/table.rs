//! For each case, an alteration that violates its own rule.

use kafka_protocol::ResponseError::*;
use kafka_protocol::messages::ApiKey::*;
use serde_json::{Value as Json, json};

use super::edits::*;

/// The cases whose own rule is harmless to violate.
#[rustfmt::skip]
pub const ONLY_DIFFER: &[&str] = &[
    // It fails only on a broker that lacks a version which clients already send.
    "connection/newer-api-versions",
    "metadata/no-topics", "metadata/unknown-topic", "metadata/by-topic-id",
    "metadata/one-cluster-id", "metadata/describe-cluster", "metadata/describe-topic-partitions",
    "topics/no-partitions", "topics/too-many-replicas", "topics/delete-unknown",
    "configs/describe", "configs/change", "configs/invalid-value", "configs/compacted-needs-keys",
    "configs/log-append-time",
    "produce/consecutive-offsets", "produce/no-append-time", "produce/invalid-acks",
    "fetch/waits", "fetch/wakes-up", "fetch/no-preferred-replica",
    "fetch-sessions/forgets-partitions", "fetch-sessions/wrong-epoch", "fetch-sessions/closed",
    "list-offsets/time-in-an-empty-log", "list-offsets/earliest-local",
    "idempotence/recreated-topic", "idempotence/describe-producers",
    "offsets/leader-epoch", "offsets/unknown-topic",
    "groups/one-coordinator", "groups/member-id-required", "groups/leave",
    "groups/no-common-protocol", "groups/outside-commit", "groups/describe", "groups/list",
    "groups/delete-with-members",
    "consumer-groups/wrong-epoch", "consumer-groups/describe",
    "transactions/read-uncommitted", "transactions/describe", "transactions/list",
];

/// The cases that the reference broker does not support.
pub const UNSUPPORTED: &[&str] = &["produce/compressed-message-set", "topics/fetch-by-old-id"];

/// The cases that get a transcript only because no single response shows their failure.
pub const COMPARE_RESPONSES: &[&str] = &[
    "connection/api-versions",
    "fetch-sessions/partition-without-room",
    "idempotence/ids-of-all-brokers",
    "produce/unknown-topic",
];

pub fn of(name: &str) -> Option<Alteration> {
    let (area, case) = name.split_once('/')?;
    match area {
        "connection" => connection(case),
        "metadata" => metadata(case),
        "topics" => topics(case),
        "configs" => configs(case),
        "produce" => produce(case),
        "records" => records_of_a_batch(case),
        "compression" => compression(case),
        "fetch" => fetch(case),
        "fetch-sessions" => fetch_sessions(case),
        "list-offsets" => list_offsets(case),
        "delete-records" => delete_records(case),
        "mixed-log" => mixed_log(case),
        "retention" => retention(case),
        "idempotence" => idempotence(case),
        "offsets" => offsets(case),
        "groups" => groups(case),
        "consumer-groups" => consumer_groups(case),
        "transactions" => transactions(case),
        _ => None,
    }
}

fn connection(case: &str) -> Option<Alteration> {
    Some(match case {
        "api-versions" => add(ApiVersions, "max_version", -1),
        "correlation-ids" | "requests-in-one-segment" => mix_up(Metadata),
        "no-client-id" | "request-in-pieces" => cut_off(Metadata),
        "behind-a-waiting-fetch" => mix_up(Fetch),
        "pipelined-writes" => swap(),
        "acks-0" => lose("a"),
        "unknown-tagged-fields" => lose("b"),
        _ => return None,
    })
}

fn metadata(case: &str) -> Option<Alteration> {
    Some(match case {
        "brokers" => set(Metadata, "host", ""),
        "partitions" => shorten(Metadata, "partitions"),
        "all-topics" | "known-beside-unknown" => set(Metadata, "topics", json!([])),
        "end-of-leader-epoch" => add(OffsetForLeaderEpoch, "end_offset", -1),
        _ => return None,
    })
}

/// Metadata goes on listing the topics that it has listed once.
fn never_deletes() -> Alteration {
    let mut known = Vec::new();
    field(Metadata, "topics", move |topics| {
        let is_listing_all = topics.as_array().unwrap().len() > 1;
        known.extend(topics.as_array().unwrap().first().cloned());
        if is_listing_all {
            topics.as_array_mut().unwrap().extend(known.clone());
        }
    })
}

fn topics(case: &str) -> Option<Alteration> {
    Some(match case {
        "create" | "create-several" | "create-with-defaults" | "create-concurrently" => {
            set(Metadata, "partitions", json!([]))
        }
        "create-again" => lose("a").from(CreateTopics, 2),
        "validate-only" => refuse(CreateTopics, UnknownServerError),
        "similar-names" => append("A"),
        "add-partitions" => lose("old").from(CreatePartitions, 1),
        "fewer-partitions" => lose("a").from(CreatePartitions, 1),
        "delete" | "delete-by-id" => never_deletes(),
        "delete-spares-longer-names" => lose("a").from(DeleteTopics, 1),
        "recreate" => append("old").from(DeleteTopics, 1),
        _ => return None,
    })
}

fn configs(case: &str) -> Option<Alteration> {
    Some(match case {
        "replace" => lose("a").from(AlterConfigs, 1),
        "max-message-bytes" => accept(Produce),
        _ => return None,
    })
}

fn produce(case: &str) -> Option<Alteration> {
    Some(match case {
        "acknowledges" => set(Produce, "index", 1),
        "several-partitions" => lose("c"),
        "several-topics" => lose("b"),
        "base-offset" => add(Produce, "base_offset", 1),
        "acks-1" | "to-every-broker" => lose("a"),
        "concurrent-connections" => append("a"),
        "unknown-partition" | "wrong-checksum" | "truncated-batch" | "two-batches" => {
            accept(Produce)
        }
        // The write is acknowledged, and its topic never appears.
        "unknown-topic" => accept(Produce).failing_requests(),
        "nonzero-base-offset" => lose("c"),
        _ => return None,
    })
}

fn truncate(bytes: &mut Option<Vec<u8>>, length: usize) {
    bytes.iter_mut().for_each(|bytes| bytes.truncate(length));
}

fn records_of_a_batch(case: &str) -> Option<Alteration> {
    Some(match case {
        "keys" => each_record(|record| record.key = None),
        "empty-key" => each_record(|record| drop(record.key.take_if(|key| key.is_empty()))),
        "empty-value" => each_record(|record| drop(record.value.take_if(|value| value.is_empty()))),
        "null-value" => each_record(|record| _ = record.value.get_or_insert_default()),
        "null-key-and-value" => records(|all| all.retain(|(_, record)| record.value.is_some())),
        "binary" => each_record(|record| {
            let text = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
            record.value = Some(text.as_bytes().to_vec());
        }),
        "varint-lengths" => each_record(|record| truncate(&mut record.value, 8_191)),
        "large-key" => each_record(|record| truncate(&mut record.key, 65_535)),
        "large-value" => each_record(|record| truncate(&mut record.value, 1 << 19)),
        "large-batch" => records(|all| all.retain(|(offset, _)| *offset != 4_096)),
        "header-order" => each_record(|record| record.headers.sort()),
        "repeated-header" => each_record(|record| record.headers.truncate(1)),
        "null-header" => each_record(|record| {
            for (_, value) in &mut record.headers {
                value.get_or_insert_default();
            }
        }),
        "empty-header-name" => each_record(|record| {
            record.headers.retain(|(name, _)| !name.is_empty());
        }),
        "many-headers" => each_record(|record| record.headers.truncate(255)),
        "create-time" => each_record(|record| record.timestamp = None),
        "unordered-timestamps" => records(|all| {
            let first = all.first().and_then(|(_, record)| record.timestamp);
            for (_, record) in all {
                record.timestamp = record.timestamp.max(first);
            }
        }),
        "distant-timestamps" => each_record(|record| {
            record.timestamp = record.timestamp.map(|time| time % (1 << 32));
        }),
        _ => return None,
    })
}

fn compression(case: &str) -> Option<Alteration> {
    Some(match case {
        // Only the first block is decompressed.
        "gzip" | "snappy" | "raw-snappy" | "lz4" | "zstd" | "mixed" | "by-the-topic" => {
            each_record(|record| truncate(&mut record.value, 1 << 16))
        }
        "zstd-in-an-old-version" => accept(Produce),
        "fetch-inside-a-batch" => skip_first().when("fetch_offset", 5),
        _ => return None,
    })
}

fn no_records() -> Alteration {
    set(Fetch, "records", "")
}

fn fetch(case: &str) -> Option<Alteration> {
    Some(match case {
        "returns-records" => skip_first(),
        "whole-log" => lose("e"),
        "high-watermark" => set(Fetch, "high_watermark", 4).when("partition_max_bytes", 100),
        "stable-without-transactions" => no_records().when("isolation_level", 1),
        "at-a-batch" => skip_first().when("fetch_offset", 4),
        "inside-a-batch" => skip_first().when("fetch_offset", 5),
        "at-the-last-record" => skip_first().when("fetch_offset", 11),
        "at-the-end" => append("l").when("fetch_offset", 12),
        "empty-log" => append("a"),
        "records-are-not-null" => {
            let null = set(Fetch, "records", Json::Null);
            null.when("fetch_offset", 12).failing_requests()
        }
        "beyond-the-end" => accept(Fetch),
        "partition-limit" => no_records().when("partition_max_bytes", 1),
        "response-limit" | "limit-after-an-empty-partition" => no_records().when("max_bytes", 1),
        "limit-inside-a-batch" => no_records().when("partition_max_bytes", 100),
        "limit-skips-nothing" => append("c").when("partition_max_bytes", 500),
        "highest-limits" => no_records().when("max_bytes", i32::MAX),
        "no-wait" => no_records().when("max_wait_ms", 0),
        "min-bytes-not-reached" => no_records().when("min_bytes", 500_000),
        "several-partitions" | "several-topics" => cross(),
        "unknown-partition" => no_records().when("partition", 7),
        "current-leader-epoch" => refuse(Fetch, FencedLeaderEpoch),
        _ => return None,
    })
}

/// The reference broker has no sessions for consumers. This one has, and returns nothing in them.
fn fetch_sessions(case: &str) -> Option<Alteration> {
    let cases = [
        "remembers-partitions",
        "moves-the-offset",
        "partition-without-room",
    ];
    let empty_session = of_api(Fetch, |passing| {
        if passing.request["session_epoch"].as_i64() >= Some(0) {
            let responses = json!([{"partitions": [{"records": ""}]}]);
            passing.response = json!({"session_id": 1, "responses": responses});
        }
    });
    cases.contains(&case).then_some(empty_session)
}

/// A search by time finds the offset after the right one.
fn search_skips() -> Alteration {
    of_api(ListOffsets, |passing| {
        let is_search = passing.request["topics"][0]["partitions"][0]["timestamp"].as_i64();
        let found = &mut passing.response["topics"][0]["partitions"][0]["offset"];
        if is_search > Some(0) {
            *found = json!(found.as_i64().unwrap() + 1);
        }
    })
}

fn list_offsets(case: &str) -> Option<Alteration> {
    Some(match case {
        "earliest" | "latest" | "empty-log" | "max-timestamp" => add(ListOffsets, "offset", 1),
        // Only the first response is stale.
        "latest-after-a-write" => {
            let mut stale = Some(json!(0));
            field(ListOffsets, "offset", move |offset| {
                *offset = stale.take().unwrap_or(offset.clone());
            })
        }
        "several-partitions" => set(ListOffsets, "offset", 2),
        "time-of-a-batch"
        | "time-inside-a-batch"
        | "time-between-batches"
        | "time-before-all"
        | "time-of-the-last-record"
        | "time-after-all"
        | "time-repeats"
        | "time-is-unordered"
        | "time-in-a-compressed-batch"
        | "time-without-a-maximum" => search_skips(),
        _ => return None,
    })
}

fn delete_records(case: &str) -> Option<Alteration> {
    Some(match case {
        "inside-a-batch" => lose("c").from(DeleteRecords, 1),
        "fetch-below-the-start" => accept(Fetch),
        "search-below-the-start" | "start-does-not-go-back" => add(ListOffsets, "offset", -1),
        "everything" => set(ListOffsets, "offset", 0),
        "beyond-the-end" => lose("b"),
        _ => return None,
    })
}

fn mixed_log(case: &str) -> Option<Alteration> {
    Some(match case {
        "every-offset" | "small-segments" => skip_first().when("fetch_offset", 7),
        "every-time" | "time-in-every-version" => search_skips(),
        "moving-start" => skip_first().from(DeleteRecords, 2),
        "every-offset-of-transactions" | "transactions-in-every-version" => forget_aborts()
            .when("fetch_offset", 1)
            .when("partition_max_bytes", 300),
        "moving-start-in-transactions" => forget_aborts().from(DeleteRecords, 1),
        _ => return None,
    })
}

fn retention(case: &str) -> Option<Alteration> {
    Some(match case {
        "new-among-old" | "new-between-old" | "no-timestamp" | "log-append-time" | "unlimited"
        | "only-compacted" => lose("kept"),
        "everything" => records(|all| all.iter_mut().for_each(|(offset, _)| *offset = 0)),
        _ => return None,
    })
}

fn idempotence(case: &str) -> Option<Alteration> {
    Some(match case {
        "producer-id" => set(InitProducerId, "producer_id", -1),
        // A new batch is taken for a retry.
        "two-producers" | "new-epoch" => lose("b"),
        "sequence-counts-records" | "same-sequences-in-a-new-epoch" => lose("e"),
        "sequence-per-partition" => lose("a").from(Produce, 2),
        "ids-of-all-brokers" => keep_first(InitProducerId, "producer_id"),
        // A retry is stored again.
        "retry" | "retry-of-five" | "old-retry" => append("a"),
        "concurrent-retries" => append("b"),
        "retry-in-every-version" => append("v3"),
        "gap" | "old-epoch" | "sequence-wraps" => accept(Produce),
        "five-in-flight" => swap(),
        _ => return None,
    })
}

fn committed_offset(offset: i64) -> Alteration {
    set(OffsetFetch, "committed_offset", offset)
}

fn offsets(case: &str) -> Option<Alteration> {
    Some(match case {
        "commit" | "fetch" | "without-membership" => committed_offset(-1),
        "none-committed" => committed_offset(0),
        "rewind" | "several-partitions" | "partitions-in-every-version" => {
            keep_first(OffsetFetch, "committed_offset")
        }
        "large-offset" => committed_offset(1),
        "metadata" => set(OffsetFetch, "metadata", ""),
        "null-metadata" => refuse(OffsetCommit, InvalidRequest),
        "all-of-a-group" => set(OffsetFetch, "topics", json!([])),
        "groups-stay-apart" => committed_offset(2),
        "recreated-topic" | "delete" | "recreated-group" => committed_offset(5),
        "several-topics" => committed_offset(-1).from(DeleteTopics, 1),
        _ => return None,
    })
}

fn groups(case: &str) -> Option<Alteration> {
    Some(match case {
        "find-coordinator" => set(FindCoordinator, "port", 1).failing_requests(),
        "several-coordinators" => shorten(FindCoordinator, "coordinators"),
        "join" => set(JoinGroup, "leader", "nobody"),
        "subscription-is-opaque" => set(JoinGroup, "metadata", "00"),
        "sync" => set(SyncGroup, "assignment", ""),
        "static-member-returns" => set(SyncGroup, "assignment", "").from(SyncGroup, 2),
        "heartbeat" => refuse(Heartbeat, UnknownMemberId),
        "second-member" => shorten(JoinGroup, "members").from(Heartbeat, 1),
        "each-its-assignment" => keep_first(SyncGroup, "assignment"),
        "common-protocol" => set(JoinGroup, "protocol_name", "range"),
        "versions-of-librdkafka" => set(ApiVersions, "min_version", 6),
        // The other member is never told to rejoin.
        "rebalance-after-leave" => accept(Heartbeat).from(LeaveGroup, 1),
        "session-timeout" | "old-generation-heartbeat" => accept(Heartbeat).from(SyncGroup, 2),
        "old-generation-commit" | "unknown-member-commit" | "static-member-is-fenced" => {
            accept(OffsetCommit)
        }
        "resume" => committed_offset(-1),
        "delete" => committed_offset(5),
        _ => return None,
    })
}

fn no_assignment() -> Alteration {
    set(ConsumerGroupHeartbeat, "assignment", Json::Null)
}

/// A new member gets at once the assignment that the first one got.
fn assigns_twice() -> Alteration {
    let mut first = Json::Null;
    of_api(ConsumerGroupHeartbeat, move |passing| {
        let assignment = &mut passing.response["assignment"];
        if !first["topic_partitions"][0].is_object() {
            first = assignment.clone();
        } else if passing.request["member_epoch"] == 0 {
            *assignment = first.clone();
        } else if passing.request["topic_partitions"] == first["topic_partitions"] {
            let is_empty = assignment["topic_partitions"] == json!([]);
            if is_empty {
                *assignment = Json::Null;
            }
        }
    })
}

fn consumer_groups(case: &str) -> Option<Alteration> {
    Some(match case {
        "join" | "topic-appears" | "regular-expression" => no_assignment(),
        "revoke-before-assign" | "slow-revocation" => assigns_twice(),
        "leave" => {
            let mut has_left = false;
            of_api(ConsumerGroupHeartbeat, move |passing| {
                has_left |= passing.request["member_epoch"] == -1;
                if has_left {
                    passing.response["assignment"] = Json::Null;
                }
            })
        }
        "commit-after-leaving" => accept(OffsetCommit),
        "partition-is-added" => no_assignment().from(CreatePartitions, 1),
        _ => return None,
    })
}

fn transactions(case: &str) -> Option<Alteration> {
    Some(match case {
        "commit" | "add-partition" => lose("a"),
        "add-offsets" | "commit-offset" | "offset-and-a-later-commit" => committed_offset(1),
        "next-epoch" => keep_first(InitProducerId, "producer_epoch"),
        "abort"
        | "several-partitions"
        | "in-a-row"
        | "interleaved"
        | "fetch-inside-an-abort"
        | "commit-after-abort"
        | "successor-aborts"
        | "timeout"
        | "version-2-in-a-row"
        | "version-2-late-end" => forget_aborts(),
        "fetch-before-the-marker" => forget_aborts().when("partition_max_bytes", 100),
        "open-is-hidden" => append("a"),
        "latest-stable-offset" | "stable-offset-in-every-version" => add(ListOffsets, "offset", 2),
        "fetch-after-an-abort" | "recreated-topic" => lose("b"),
        "retried-batch" => append("a"),
        "retried-commit" => {
            // The first commit succeeds, whatever it has to wait for.
            let mut is_committed = false;
            let refusal = field(EndTxn, "error_code", move |code| {
                if *code == 0 && std::mem::replace(&mut is_committed, true) {
                    *code = json!(InvalidTxnState.code());
                }
            });
            refusal.failing_requests()
        }
        "fenced-commit" => accept(EndTxn),
        "fenced-write" => append("zombie"),
        "fenced-epoch-bump" => accept(InitProducerId),
        "late-write" => append("late").from(Produce, 3),
        "aborted-offset" => committed_offset(5).from(EndTxn, 1),
        "unstable-offset" => accept(OffsetFetch),
        "offset-of-an-old-generation" => accept(TxnOffsetCommit),
        "aborted-offset-and-the-next-commit" => field(OffsetFetch, "committed_offset", |offset| {
            if *offset == 1 {
                *offset = json!(5);
            }
        }),
        _ => return None,
    })
}
