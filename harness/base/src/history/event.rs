//! One event of a history, and how it is written as a line of JSON.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// A logical client, which has one operation in flight at a time (Jepsen's process).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// A producer or consumer; after an `info` its number is never used again.
    Client(u64),
    /// Injects faults.
    Nemesis,
    /// Samples offsets from outside the workload.
    Sampler,
}

/// Jepsen's `type`: the invocation of an operation, or one of its three completions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// The operation begins.
    Invoke,
    /// It took effect.
    Ok,
    /// It definitely did not take effect.
    Fail,
    /// Indeterminate: it may have taken effect, or may do so later.
    Info,
}

/// One message of a batch, as its producer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    pub partition: i32,
    pub value: i64,
    /// Offset that was acknowledged.
    pub offset: Option<i64>,
}

/// One record that a poll returned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polled {
    pub partition: i32,
    pub offset: i64,
    /// The value, or why the payload is corrupt.
    pub value: Result<i64, String>,
    /// The payload lacks this run's identity.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_foreign: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A batch to send: `["send", key, v]`.
    Sending(Arc<str>, Vec<Sent>),
    /// A completed send, with the offsets that are known: `["send", key, [offset, v]]`.
    Sent(Arc<str>, Vec<Sent>),
    /// The invocation of a poll: `[["poll"]]`.
    Polling,
    /// What a poll returned: `[["poll", {key: [[offset, v], ..]}]]`.
    Polled(Arc<str>, Vec<Polled>),
    /// Anything else.
    Json(Json),
    /// JSON text that is too large to be built as a tree.
    Text(String),
}

/// One line of a history, except for index and time, which the recorder assigns.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    pub process: Process,
    pub kind: Kind,
    /// The name of the operation.
    pub f: &'static str,
    pub value: Value,
    /// Why the operation failed or is indeterminate.
    pub error: Option<Json>,
    /// Extra fields, which are written at the top level of the line, next to `value`.
    pub beside: Map<String, Json>,
}

impl Event {
    pub fn new(process: Process, kind: Kind, f: &'static str, value: Value) -> Self {
        Self {
            process,
            kind,
            f,
            value,
            error: None,
            beside: Map::new(),
        }
    }

    pub fn with_error(mut self, error: Option<Json>) -> Self {
        self.error = error;
        self
    }

    /// Approximate size in memory, in bytes, by which the recorder bounds its queue.
    pub fn weight(&self) -> usize {
        let value = match &self.value {
            Value::Sending(_, batch) | Value::Sent(_, batch) => batch.len() * size_of::<Sent>(),
            Value::Polled(_, records) => records.len() * size_of::<Polled>(),
            Value::Polling => 0,
            Value::Json(_) => 256,
            Value::Text(text) => text.len(),
        };
        size_of::<Self>() + value
    }

    pub fn write_line(&self, index: u64, time_ns: u64, into: &mut Vec<u8>) {
        // Writing to a vector cannot fail, so the results are ignored.
        let _ = write!(into, r#"{{"index":{index},"time":{time_ns},"process":"#);
        let _ = match self.process {
            Process::Client(id) => write!(into, "{id}"),
            Process::Nemesis => write!(into, r#""nemesis""#),
            Process::Sampler => write!(into, r#""sampler""#),
        };
        let kind = match self.kind {
            Kind::Invoke => "invoke",
            Kind::Ok => "ok",
            Kind::Fail => "fail",
            Kind::Info => "info",
        };
        let _ = write!(into, r#","type":"{kind}","f":"{}","value":"#, self.f);
        self.value.write(into);
        if let Some(error) = &self.error {
            let _ = write!(into, r#","error":{error}"#);
        }
        for (name, value) in &self.beside {
            let _ = write!(into, ",{}:{value}", Json::from(name.as_str()));
        }
        into.extend_from_slice(b"}\n");
    }
}

impl Value {
    /// Joins lists of micro-ops into the value of one transaction.
    pub fn concat(lists: &[Value]) -> Self {
        let mut micro_ops = Vec::new();
        for list in lists {
            let mut text = Vec::new();
            list.write(&mut text);
            let inside = text.get(1..text.len().saturating_sub(1));
            let inside = inside.filter(|inside| !inside.is_empty());
            micro_ops.extend(inside.map(|it| String::from_utf8_lossy(it).into_owned()));
        }
        Self::Text(format!("[{}]", micro_ops.join(",")))
    }

    fn write(&self, into: &mut Vec<u8>) {
        match self {
            Value::Sending(topic, batch) => write_sends(into, topic, batch, false),
            Value::Sent(topic, batch) => write_sends(into, topic, batch, true),
            Value::Polling => into.extend_from_slice(br#"[["poll"]]"#),
            Value::Polled(topic, records) => write_polled(into, topic, records),
            Value::Json(json) => {
                let _ = write!(into, "{json}");
            }
            Value::Text(text) => into.extend_from_slice(text.as_bytes()),
        }
    }
}

/// The harness's topic names need no escaping: letters, digits, dots and hyphens.
fn write_sends(into: &mut Vec<u8>, topic: &str, batch: &[Sent], completed: bool) {
    into.push(b'[');
    for (i, sent) in batch.iter().enumerate() {
        if i > 0 {
            into.push(b',');
        }
        let (partition, value) = (sent.partition, sent.value);
        let _ = match (completed, sent.offset) {
            (false, _) => write!(into, r#"["send","{topic}-{partition}",{value}]"#),
            (true, None) => write!(into, r#"["send","{topic}-{partition}",[null,{value}]]"#),
            (true, Some(offset)) => {
                write!(into, r#"["send","{topic}-{partition}",[{offset},{value}]]"#)
            }
        };
    }
    into.push(b']');
}

fn write_polled(into: &mut Vec<u8>, topic: &str, records: &[Polled]) {
    let mut by_partition: BTreeMap<i32, Vec<&Polled>> = BTreeMap::new();
    for record in records {
        by_partition
            .entry(record.partition)
            .or_default()
            .push(record);
    }
    into.extend_from_slice(br#"[["poll",{"#);
    for (i, (partition, records)) in by_partition.iter().enumerate() {
        let comma = if i > 0 { "," } else { "" };
        let _ = write!(into, r#"{comma}"{topic}-{partition}":["#);
        for (i, record) in records.iter().enumerate() {
            let comma = if i > 0 { "," } else { "" };
            let offset = record.offset;
            let _ = match &record.value {
                Ok(value) => write!(into, "{comma}[{offset},{value}]"),
                Err(why) => {
                    let why = Json::from(why.as_str());
                    write!(into, r#"{comma}[{offset},null,{{"corrupt":{why}}}]"#)
                }
            };
        }
        into.push(b']');
    }
    into.extend_from_slice(b"}]]");
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn line(event: &Event) -> Json {
        let mut bytes = Vec::new();
        event.write_line(3, 99, &mut bytes);
        assert_eq!(bytes.pop(), Some(b'\n'));
        serde_json::from_slice(&bytes).expect("a line is JSON")
    }

    #[test]
    fn a_batch_has_the_fixed_shape() {
        let batch = vec![
            Sent {
                partition: 0,
                value: 5,
                offset: Some(12),
            },
            Sent {
                partition: 2,
                value: 6,
                offset: None,
            },
        ];
        let topic: Arc<str> = Arc::from("t");
        let invoked = Event::new(
            Process::Client(1),
            Kind::Invoke,
            "send",
            Value::Sending(topic.clone(), batch.clone()),
        );
        assert_eq!(
            line(&invoked),
            json!({"index": 3, "time": 99, "process": 1, "type": "invoke", "f": "send",
                "value": [["send", "t-0", 5], ["send", "t-2", 6]]})
        );
        let error = json!({"code": "_MSG_TIMED_OUT", "message": "Local: Message timed out"});
        let completed = Event::new(
            Process::Client(1),
            Kind::Info,
            "send",
            Value::Sent(topic, batch),
        )
        .with_error(Some(error.clone()));
        assert_eq!(
            line(&completed),
            json!({"index": 3, "time": 99, "process": 1, "type": "info", "f": "send",
                "value": [["send", "t-0", [12, 5]], ["send", "t-2", [null, 6]]],
                "error": error})
        );
    }

    #[test]
    fn a_poll_has_the_fixed_shape_and_marks_corrupt_records() {
        let record = |partition, offset, value: Result<i64, &str>| Polled {
            is_foreign: false,
            partition,
            offset,
            value: value.map_err(str::to_owned),
        };
        let topic: Arc<str> = Arc::from("t");
        let polled = Value::Polled(
            topic,
            vec![
                record(1, 7, Ok(70)),
                record(0, 3, Err("bit \"rot\"")),
                record(1, 8, Ok(80)),
            ],
        );
        let mut event = Event::new(Process::Client(4), Kind::Ok, "poll", polled);
        event.beside.insert("eof".to_owned(), json!(["t-1"]));
        assert_eq!(
            line(&event),
            json!({"index": 3, "time": 99, "process": 4, "type": "ok", "f": "poll",
                "value": [["poll", {"t-0": [[3, null, {"corrupt": "bit \"rot\""}]],
                    "t-1": [[7, 70], [8, 80]]}]],
                "eof": ["t-1"]})
        );
        let begins = Event::new(Process::Client(4), Kind::Invoke, "poll", Value::Polling);
        assert_eq!(line(&begins)["value"], json!([["poll"]]));
    }

    #[test]
    fn a_transaction_joins_its_micro_ops() {
        let lists = [
            Value::Polling,
            Value::Sending("t".into(), Vec::new()),
            Value::Json(json!([["offsets", "g", {"t-0": 4}]])),
        ];
        let event = Event::new(Process::Client(0), Kind::Ok, "txn", Value::concat(&lists));
        let expected = json!([["poll"], ["offsets", "g", {"t-0": 4}]]);
        assert_eq!(line(&event)["value"], expected);
    }

    #[test]
    fn processes_have_their_names() {
        let phase = |process| {
            let value = Value::Json(json!("main"));
            line(&Event::new(process, Kind::Ok, "phase", value))["process"].clone()
        };
        assert_eq!(phase(Process::Nemesis), json!("nemesis"));
        assert_eq!(phase(Process::Sampler), json!("sampler"));
        assert_eq!(phase(Process::Client(12)), json!(12));
    }
}
