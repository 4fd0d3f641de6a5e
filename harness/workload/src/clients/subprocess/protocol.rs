//! The client protocol of `docs/client-libraries.md`: an adapter announces itself in one line of
//! JSON, and then responds to each command with one line.
//!
//! The fields named `internal` pass only between the harness and librdkafka's process.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use harness_base::record::Record;
use harness_base::secrets;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::clients::outcome::{code_name, code_of};
use crate::clients::{AssignmentChange, Outgoing, Received, Responders};

pub const VERSION: u32 = 1;

/// The first line of an adapter.
#[derive(Debug, Serialize, Deserialize)]
#[serde(expecting = "a JSON object")]
pub struct Announcement {
    pub protocol: u32,
    /// The name and the version of the library.
    pub library: String,
    pub features: Vec<String>,
}

/// Settings under the names of Kafka's Java client.
pub type Config = BTreeMap<String, String>;

/// What a client is created with.
#[derive(Debug, Serialize, Deserialize)]
pub struct Creation {
    pub config: Config,
    /// The `InternalCreation` of the `config` module.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal: Option<serde_json::Value>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct InternalBatch {
    pub run: u64,
    pub messages: Vec<Outgoing>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Batch {
    pub topic: String,
    pub records: Vec<JsonRecord>,
    /// Abort the transaction this long after the records were handed to the library.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abort_after_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal: Option<InternalBatch>,
}

impl Batch {
    pub fn len(&self) -> usize {
        let internal = self.internal.as_ref();
        internal.map_or(self.records.len(), |batch| batch.messages.len())
    }
}

/// What librdkafka tells of a send or a poll, beyond the protocol.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct InternalResponse {
    pub received: Received,
    pub acknowledged_by: Responders,
    pub retried: Option<BTreeSet<i32>>,
    pub throttle_time: Option<Duration>,
}

/// The next offset to read in a partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Position {
    pub partition: i32,
    pub offset: i64,
}

impl Position {
    pub fn list(pairs: &[(i32, i64)]) -> Vec<Self> {
        let position = |&(partition, offset)| Self { partition, offset };
        pairs.iter().map(position).collect()
    }

    pub fn pairs(list: &[Self]) -> Vec<(i32, i64)> {
        let pair = |position: &Self| (position.partition, position.offset);
        list.iter().map(pair).collect()
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum Command {
    CreateProducer(Creation),
    Send(Batch),
    CloseProducer,
    Assign {
        topic: String,
        offsets: Vec<Position>,
        #[serde(flatten)]
        creation: Creation,
    },
    Subscribe {
        topic: String,
        #[serde(flatten)]
        creation: Creation,
    },
    Poll {
        timeout_ms: u64,
    },
    CommitOffsets {
        offsets: Vec<Position>,
    },
    CloseConsumer,
    BeginTransaction,
    SendOffsets {
        offsets: Vec<Position>,
    },
    CommitTransaction,
    AbortTransaction,
    ProducerId,
    /// If the client is `closing`, its requests in flight count too.
    UnansweredRequests {
        closing: bool,
    },
}

impl Command {
    /// Whether client faults aim at it.
    pub(crate) fn is_operation(&self) -> bool {
        match self {
            Self::Send(batch) => batch.abort_after_us.is_none(),
            Self::CommitTransaction | Self::Poll { .. } | Self::CommitOffsets { .. } => true,
            _ => false,
        }
    }

    pub fn closes(&self) -> bool {
        matches!(self, Self::CloseProducer | Self::CloseConsumer)
    }

    /// Its `op`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CreateProducer(_) => "create-producer",
            Self::Send(_) => "send",
            Self::CloseProducer => "close-producer",
            Self::Assign { .. } => "assign",
            Self::Subscribe { .. } => "subscribe",
            Self::Poll { .. } => "poll",
            Self::CommitOffsets { .. } => "commit-offsets",
            Self::CloseConsumer => "close-consumer",
            Self::BeginTransaction => "begin-transaction",
            Self::SendOffsets { .. } => "send-offsets",
            Self::CommitTransaction => "commit-transaction",
            Self::AbortTransaction => "abort-transaction",
            Self::ProducerId => "producer-id",
            Self::UnansweredRequests { .. } => "unanswered-requests",
        }
    }
}

/// An error of the library.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with a `message`")]
pub struct Failure {
    #[serde(deserialize_with = "without_secrets")]
    pub message: String,
    /// Kafka's name or number of the error, or else the library's.
    #[serde(deserialize_with = "name_or_number")]
    pub code: Option<String>,
    /// No attempt can have taken effect.
    #[serde(deserialize_with = "default_if_null")]
    pub definite: bool,
    /// The library demands a new client.
    #[serde(deserialize_with = "default_if_null")]
    pub fatal: bool,
    /// After a failed commit the transaction was aborted, so the producer can begin another.
    #[serde(deserialize_with = "default_if_null")]
    pub aborted: bool,
    pub partition: Option<i32>,
}

fn default_if_null<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(deserializer)?.unwrap_or_default())
}

/// A library may quote its settings in an error, which goes into the history.
fn without_secrets<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    default_if_null(deserializer).map(|text: String| secrets::hidden(&text))
}

fn name_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let code = serde_json::Value::deserialize(deserializer)?;
    let number = code.as_i64().and_then(|number| i32::try_from(number).ok());
    let name = number.map(|number| code_name(code_of(number)));
    Ok(name.or(code.as_str()).map(str::to_owned))
}

impl Failure {
    pub fn new(code: &str, message: impl ToString) -> Self {
        Self {
            message: message.to_string(),
            code: Some(code.to_owned()),
            ..Self::default()
        }
    }

    pub fn code(&self) -> &str {
        self.code.as_deref().unwrap_or("_LIBRARY")
    }
}

/// The outcome of one record. Without an error it was acknowledged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with an `offset` or an `error`"
)]
pub struct SendResult {
    pub offset: Option<i64>,
    /// How long ago the acknowledgement arrived.
    pub age_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Failure>,
}

/// The response to any command. Unknown fields are refused, because a misspelt `error` or a
/// library's log line in JSON would otherwise count as a success.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a JSON object")]
pub struct Response {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Failure>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub results: Option<Vec<SendResult>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch_bumped: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<Vec<JsonRecord>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalances: Option<Vec<AssignmentChange>>,
    /// The producer id and epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer: Option<(i64, i16)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub internal: Option<InternalResponse>,
}

impl Response {
    pub fn failed(failure: Failure) -> Self {
        Self {
            error: Some(failure),
            ..Self::default()
        }
    }

    /// Reads the response to a command, or says what is wrong with the line.
    pub fn parse(line: &[u8], command: &Command) -> Result<Self, String> {
        let response: Self = parse_object(line)?;
        if let Command::Send(batch) = command {
            let records = batch.len();
            let results = response.results.as_ref().map_or(0, Vec::len);
            let has_failed_as_a_whole = results == 0 && response.error.is_some();
            if results != records && !has_failed_as_a_whole {
                return Err(format!("it has {results} `results` for {records} records"));
            }
        } else if response.results.is_some() {
            return Err("only the response to `send` has `results`".to_owned());
        }
        let is_placed = |record: &JsonRecord| {
            let is_offset = |offset| (0..i64::MAX).contains(&offset);
            record.partition >= 0 && record.offset.is_some_and(is_offset)
        };
        match response.records.iter().flatten().all(is_placed) {
            true => Ok(response),
            false => Err("each record needs a `partition` and an `offset` from 0 on".to_owned()),
        }
    }

    /// The error of the command, and those of its records.
    pub fn failures(&self) -> impl Iterator<Item = &Failure> {
        let results = self.results.iter().flatten();
        let of_records = results.filter_map(|result| result.error.as_ref());
        self.error.iter().chain(of_records)
    }

    pub fn is_success(&self) -> bool {
        let mut polls = self.internal.iter();
        self.failures().next().is_none() && polls.all(|poll| poll.received.problems.is_empty())
    }
}

/// Parses a line that must be a JSON object.
pub fn parse_object<T: serde::de::DeserializeOwned>(line: &[u8]) -> Result<T, String> {
    if !line.starts_with(b"{") {
        return Err("it is no JSON object, and logs belong on standard error".to_owned());
    }
    serde_json::from_slice(line).map_err(|error| error.to_string().replace(" line 1 ", " "))
}

#[derive(Debug, Serialize, Deserialize)]
pub struct JsonRecord {
    pub partition: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<i64>,
    key: Option<Base64>,
    value: Option<Base64>,
    headers: Option<Vec<Header>>,
    timestamp: Option<i64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Header {
    key: String,
    value: Option<Base64>,
}

impl JsonRecord {
    pub fn new(partition: i32, record: &Record<&[u8]>) -> Self {
        let owned = |bytes: &[u8]| Base64(bytes.to_vec());
        let header = |&(key, value): &(&[u8], Option<&[u8]>)| Header {
            key: String::from_utf8_lossy(key).into_owned(),
            value: value.map(owned),
        };
        Self {
            partition,
            offset: None,
            key: record.key.map(owned),
            value: record.value.map(owned),
            headers: Some(record.headers.iter().map(header).collect()),
            timestamp: record.timestamp,
        }
    }

    pub fn into_record(self) -> Record {
        let bytes = |field: Base64| field.0;
        let header = |header: Header| (header.key.into_bytes(), header.value.map(bytes));
        Record {
            key: self.key.map(bytes),
            value: self.value.map(bytes),
            headers: self.headers.into_iter().flatten().map(header).collect(),
            timestamp: self.timestamp,
        }
    }
}

#[derive(Debug)]
struct Base64(Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        let refusal = |_| serde::de::Error::custom("a key or a value is not in Base64");
        decoded.map(Self).map_err(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_commands_and_responses_keep_their_form() {
        let recorded = include_str!("../../../../tests/released/16bfaa7/adapter.jsonl");
        let lines = Vec::from_iter(recorded.lines().map(str::as_bytes));
        let announcement: Announcement = parse_object(lines[0]).unwrap();
        assert_eq!(announcement.protocol, VERSION);
        let as_json = |line| parse_object::<serde_json::Value>(line).unwrap();
        for exchange in lines[1..].chunks(2) {
            let command: Command = parse_object(exchange[0]).unwrap();
            let response = Response::parse(exchange[1], &command).unwrap();
            assert_eq!(serde_json::json!(command), as_json(exchange[0]));
            assert_eq!(serde_json::json!(response), as_json(exchange[1]));
        }
    }

    #[test]
    fn an_error_may_have_nulls_and_a_numeric_code() {
        let failure: Failure = parse_object(br#"{"message":null,"code":1,"fatal":null}"#).unwrap();
        assert_eq!(failure.code(), "OFFSET_OUT_OF_RANGE");
        assert!(!failure.fatal);
    }

    #[test]
    fn a_line_that_could_pass_for_a_success_is_refused_with_the_reason() {
        let send = r#"{"op":"send","topic":"t","records":[{"partition":0,"value":"YQ=="}]}"#;
        let poll = r#"{"op":"poll","timeout_ms":1}"#;
        for (command, line, reason) in [
            (send, "{}", "0 `results` for 1 records"),
            (send, r#"{"results":[{"eror":{}}]}"#, "unknown field `eror`"),
            (send, r#"{"error":"lost"}"#, "an object with a `message`"),
            (poll, r#"{"level":"INFO"}"#, "unknown field `level`"),
            (poll, "[]", "no JSON object"),
            (poll, r#"{"records":[{"partition":0}]}"#, "`offset`"),
            (poll, r#"{"records":[{"value":"?"}]}"#, "Base64"),
        ] {
            let command = serde_json::from_str(command).unwrap();
            let why = Response::parse(line.as_bytes(), &command).unwrap_err();
            assert!(why.contains(reason), "{line}: {why}");
        }
    }
}
