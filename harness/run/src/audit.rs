//! Reads every broker's log from disk after all brokers have stopped.
//!
//! This distinguishes a message that no replica has from one that is stored but was not served, and
//! finds divergent replicas that no consumer read. Logs are read as in recovery, but not repaired.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use broker_base::types::Offset;
use broker_log::dump::{Found, scan_log};
use checker_history::record_keys::READ_MS;
use nemesis_core::NodeId;
use serde_json::{Value as Json, json};
use uuid::Uuid;

use harness_base::history::{Event, Kind, Process, Recorder, Value};
use harness_base::payload;
use harness_base::threads::on_thread;
use harness_cluster::runtime::Runtime;
use harness_kafka::wire::odd;

/// A run's topics, by topic id.
pub type Topics = BTreeMap<Uuid, Topic>;

#[derive(Clone)]
pub struct Topic {
    pub name: String,
    /// The brokers that are assigned each partition.
    pub replicas: BTreeMap<i32, Vec<i32>>,
}

/// Returns the value of one `audit` operation: this replica's records for each key.
pub async fn read_disk(
    runtime: &dyn Runtime,
    node: NodeId,
    scratch: &Path,
    topics: Topics,
    run: u64,
) -> anyhow::Result<String> {
    let scan = move |dir: &Path| encode(node.0, &topics, run, |found| Ok(scan_log(dir, found)?));
    if let Some(dir) = runtime.data_in_place(node).await {
        return on_thread("audit", move || scan(&dir)).await;
    }
    let copy = scratch.join(format!(".data-{}", node.0));
    let copied = runtime
        .copy_data(node, &copy)
        .await
        .context("its data cannot be copied");
    on_thread("audit", move || {
        let read = copied.and_then(|()| scan(&copy));
        if copy.exists() {
            std::fs::remove_dir_all(&copy).context("the copy of its data cannot be removed")?;
        }
        read
    })
    .await
}

fn event(kind: Kind, value: Value) -> Event {
    Event::new(Process::Sampler, kind, "audit", value)
}

/// Records one `audit` operation, and returns its error.
pub fn record(recorder: &Recorder, read: anyhow::Result<String>) -> anyhow::Result<()> {
    let recorded = read.map(|logs| record_logs(recorder, logs, None));
    recorded.inspect_err(|error| {
        let why = json!({"code": "AUDIT", "message": format!("{error:#}")});
        recorder.record(event(Kind::Invoke, Value::Json(Json::Null)));
        recorder.record(event(Kind::Fail, Value::Json(Json::Null)).with_error(Some(why)));
    })
}

/// Records a successful `audit` operation with this value, and the time that a consumer took.
pub fn record_logs(recorder: &Recorder, logs: String, took: Option<Duration>) {
    recorder.record(event(Kind::Invoke, Value::Json(Json::Null)));
    let mut completion = event(Kind::Ok, Value::Text(logs));
    let took = took.map(|it| (READ_MS.to_owned(), json!(it.as_millis() + 1)));
    completion.beside.extend(took);
    recorder.record(completion);
}

/// Encodes the results of `scan` as the value of one `audit` operation.
pub fn encode(
    broker: u32,
    topics: &Topics,
    run: u64,
    scan: impl FnOnce(&mut dyn FnMut(Found<'_>)) -> anyhow::Result<()>,
) -> anyhow::Result<String> {
    let mut text = String::from("{");
    // The partition being read and its log end offset; `None` if it is left out.
    let mut current = None;
    let mut first_record = true;
    scan(&mut |found| match found {
        Found::Partition {
            tp,
            log_start,
            log_end,
            high_watermark,
        } => {
            close(&mut text, current.take());
            let Some(Topic { name, replicas }) = topics.get(&tp.topic.0) else {
                return;
            };
            // What a removed replica has left behind is no copy.
            let assigned = replicas.get(&tp.partition);
            if assigned.is_some_and(|it| !it.contains(&broker.cast_signed())) {
                return;
            }
            let comma = if text.len() > 1 { "," } else { "" };
            // Writing to a string cannot fail.
            let _ = write!(
                text,
                r#"{comma}"{name}-{}":{{"broker":{},"log-start":{log_start},"high-watermark":{high_watermark},"records":["#,
                tp.partition, broker
            );
            current = Some((tp.partition, log_end));
            first_record = true;
        }
        Found::Record {
            offset,
            epoch,
            value,
        } => {
            let Some((partition, _)) = current else {
                return;
            };
            let payload = value.unwrap_or_default();
            if odd::is_filler(payload) {
                return;
            }
            let comma = if first_record { "" } else { "," };
            first_record = false;
            let _ = match payload::decode(payload, run, partition) {
                Ok(value) => write!(text, "{comma}[{offset},{epoch},{value}]"),
                // Its identity is in a header. The checker knows it by its offset.
                Err(_) if payload.is_empty() => write!(text, "{comma}[{offset},{epoch},null]"),
                Err(why) => {
                    let why = Json::from(why.to_string());
                    write!(
                        text,
                        r#"{comma}[{offset},{epoch},null,{{"corrupt":{why}}}]"#
                    )
                }
            };
        }
        Found::Damage { offset } => {
            // Without the last entry, it would look like a log that has lost the rest.
            if let Some((partition, _)) = current.take() {
                tracing::warn!(broker, partition, %offset, "a replica cannot be read");
                let comma = if first_record { "" } else { "," };
                let _ = write!(text, "{comma}[{offset},null,null]");
                close(&mut text, Some((partition, offset)));
            }
        }
    })?;
    close(&mut text, current);
    text.push('}');
    Ok(text)
}

fn close(text: &mut String, current: Option<(i32, Offset)>) {
    if let Some((_, end)) = current {
        let _ = write!(text, r#"],"log-end":{end}}}"#);
    }
}

#[cfg(test)]
mod tests {
    use broker_base::types::{LeaderEpoch, TopicId, TopicPartition};

    use super::*;

    #[test]
    fn an_audit_says_nothing_of_what_could_not_be_read_or_was_moved_away() {
        let topic = Uuid::from_u128(7);
        let orders = Topic {
            name: "orders".to_owned(),
            replicas: BTreeMap::from([(0, vec![1, 2]), (3, vec![1, 3])]),
        };
        let topics = Topics::from([(topic, orders)]);
        let audit = encode(2, &topics, 1, |found| {
            let record = |offset| Found::Record {
                offset: Offset(offset),
                epoch: LeaderEpoch(0),
                value: None,
            };
            for partition in 0..4 {
                found(Found::Partition {
                    tp: TopicPartition {
                        topic: TopicId(topic),
                        partition,
                    },
                    log_start: Offset(0),
                    log_end: Offset(3),
                    high_watermark: Offset(3),
                });
                found(record(0));
                found(if partition == 1 {
                    record(1)
                } else {
                    Found::Damage { offset: Offset(1) }
                });
                found(record(2));
            }
            Ok(())
        });
        let audit: Json = serde_json::from_str(&audit.expect("it is encoded")).expect("JSON");
        let records = [0, 1, 2].map(|offset| json!([offset, 0, null]));
        let mut log = json!({"broker": 2, "log-start": 0, "log-end": 3, "high-watermark": 3});
        log["records"] = json!(records);
        assert_eq!(audit["orders-1"], log);
        assert!(audit["orders-3"].is_null());
        (log["records"], log["log-end"]) = (json!([[0, 0, null], [1, null, null]]), json!(1));
        assert_eq!([&audit["orders-0"], &audit["orders-2"]], [&log; 2]);
    }
}
