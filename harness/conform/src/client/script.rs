//! Reduces the exchanges of a failed case to the steps of a script, which the report writes.
//!
//! A script makes the requests that change something, and the last one. It gives its topics and
//! groups new names, and takes each id from the response that has issued it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use harness_kafka::kafka::{Batch, Codec, name_of};
use kafka_protocol::messages::ApiKey;
use serde_json::{Map, Value as Json, json};

use super::exchanges::Recorded;
use super::groups::SESSION_REFUSED;
use super::message_set::MAGIC_AT;
use super::response::first_error;
use super::{NOT_READY, RETRIABLE, Suite, To, definition};

/// Why a check that states no rule has no script.
pub const NO_RULE: &str = "its check is not a fixed rule for one response";
/// The fields whose values a broker issues.
const ISSUED: [&str; 4] = ["topic_id", "member_id", "producer_id", "session_id"];
/// A script waits for no deletion, so a topic may still exist when it is created again.
const STILL_EXISTS: &str = "TOPIC_ALREADY_EXISTS";
/// The rules for which a script decodes batches.
const RULES_OF_RECORDS: [&str; 4] = ["reaches", "readable", "unchanged", "values"];
/// Kafka has no error code beyond these.
const ERROR_CODES: std::ops::Range<i16> = -1..200;

/// A value that a broker has issued, and where it was first seen.
struct Issued {
    field: &'static str,
    value: Json,
    exchange: usize,
    path: Vec<Json>,
}

/// Replaces what differs from run to run.
struct Variables<'a> {
    stem: &'a str,
    issued: Vec<Issued>,
    /// The exchanges to whose responses something refers.
    needed: BTreeSet<usize>,
    /// The exchanges that the script makes, once they are known.
    kept: Vec<usize>,
}

/// What `CaseResult::reproduction` holds, or why a script cannot show the failure.
pub(super) fn reproduction(
    suite: &Suite,
    exchanges: &[Recorded],
    check: &Json,
) -> Result<Json, &'static str> {
    if exchanges.iter().any(|exchange| exchange.overlaps) {
        return Err("the case has several requests in flight");
    }
    if exchanges.iter().any(|exchange| exchange.route.is_none()) {
        return Err("the case controls the bytes of a connection");
    }
    let Some(rule) = check["rule"].as_str() else {
        return Err(NO_RULE);
    };
    let reads = |codec| {
        RULES_OF_RECORDS.contains(&rule) && exchanges.iter().any(|exchange| stores(exchange, codec))
    };
    if reads(Codec::Zstd) {
        return Err("Python's standard library cannot read zstd");
    }
    let last = exchanges.len() - 1;
    let mut variables = Variables {
        stem: &suite.cluster.stem,
        issued: issued_in(exchanges),
        needed: essential(exchanges),
        kept: Vec::new(),
    };
    // A request refers only to earlier responses, so one pass from the end finds all that it needs.
    variables.replace("", &check["pattern"], last);
    for number in (0..=last).rev() {
        if variables.needed.contains(&number) {
            variables.replace("", &exchanges[number].request, number);
        }
    }
    variables.kept = Vec::from_iter(variables.needed.clone());

    let mut steps = Vec::new();
    let mut messages = BTreeSet::new();
    for number in variables.kept.clone() {
        let exchange = &exchanges[number];
        let to = match &exchange.route {
            Some(To::Controller) => json!(["controller"]),
            Some(To::Leader(topic, partition)) => json!(["leader", topic, partition]),
            Some(To::Coordinator(kind, key)) => json!(["coordinator", kind, key]),
            Some(To::Address(_)) if exchange.api != ApiKey::Metadata => {
                return Err("the case connects to each broker in turn");
            }
            _ => json!(["any"]),
        };
        let error = match number == last {
            true => check["code"].as_str(),
            false => first_error(&exchange.response),
        };
        steps.push(json!({
            "to": variables.replace("", &to, number),
            "api": format!("{:?}", exchange.api),
            "version": exchange.version,
            "request": variables.replace("", &exchange.request, number),
            "error": error.filter(|code| *code != "NONE"),
            "reads": only_reads(exchange) && may_lag(exchange, exchanges),
        }));
        messages.insert((exchange.api as i16, exchange.version));
    }
    let mut check = check.clone();
    if check["pattern"].is_object() {
        check["pattern"] = variables.replace("", &check["pattern"], last);
    }

    let mut lookups = BTreeMap::new();
    for api in [ApiKey::Metadata, ApiKey::FindCoordinator] {
        let is_needed =
            api == ApiKey::Metadata || steps.iter().any(|step| step["to"][0] == "coordinator");
        if let Some(version) = plainest_version(suite, api).filter(|_| is_needed) {
            lookups.insert(format!("{api:?}"), version);
            messages.insert((api as i16, version));
        }
    }
    let retriable = [&NOT_READY[..], &RETRIABLE, &[STILL_EXISTS]].concat();
    let seen = exchanges
        .iter()
        .filter_map(|exchange| first_error(&exchange.response));
    let named = seen.chain(check["code"].as_str()).chain(["NONE"]);
    let named = BTreeSet::from_iter(named.chain(retriable.iter().copied()));
    let mut errors = BTreeMap::from_iter(ERROR_CODES.rev().map(|code| (name_of(code), code)));
    errors.retain(|name, _| named.contains(name.as_str()));
    Ok(json!({
        "errors": errors, "retriable": retriable, "lookups": lookups,
        "layouts": Json::from_iter(messages.into_iter().filter_map(layout)),
        "steps": steps, "check": check, "codecs": reads(Codec::Snappy) || reads(Codec::Lz4),
    }))
}

/// Whether the request writes a batch in this codec, or creates a topic that has it.
fn stores(exchange: &Recorded, codec: Codec) -> bool {
    const CODEC_AT: usize = 22;
    let records = &exchange.request["topic_data"][0]["partition_data"][0]["records"];
    let batch = hex::decode(records.as_str().unwrap_or_default()).unwrap_or_default();
    let is_of_batch = batch.get(MAGIC_AT) == Some(&2)
        && batch
            .get(CODEC_AT)
            .is_some_and(|attributes| attributes & 7 == codec as u8);
    let name = format!("{codec:?}").to_lowercase();
    let setting = json!({"name": "compression.type", "value": name});
    let settings = exchange.request["topics"][0]["configs"].as_array();
    is_of_batch || settings.is_some_and(|settings| settings.contains(&setting))
}

fn layout((key, version): (i16, i16)) -> Option<Json> {
    let api = ApiKey::try_from(key).ok()?;
    let [request, response] = definition(api);
    Some(json!({
        "api": format!("{api:?}"), "key": key, "version": version,
        "flexible": request.is_flexible(version),
        "request": request.layout(version), "response": response.layout(version),
    }))
}

/// The oldest version that works, and that has the controller's id or the type of a key.
fn plainest_version(suite: &Suite, api: ApiKey) -> Option<i16> {
    let avoided = suite.avoided.borrow();
    let known = 0..=definition(api)[0].last_version;
    let versions = suite
        .advertised(api)?
        .filter(|version| known.contains(version));
    versions.min_by_key(|version| (avoided.contains(&(api as i16, *version)), *version == 0))
}

fn only_reads(exchange: &Recorded) -> bool {
    use ApiKey::{
        ApiVersions, DescribeConfigs, Fetch, FindCoordinator, ListOffsets, Metadata, OffsetFetch,
        OffsetForLeaderEpoch,
    };
    match exchange.api {
        Fetch => {
            let is_in_session = exchange.request["session_id"].as_i64() > Some(0);
            !is_in_session && exchange.request["session_epoch"] != 0
        }
        ApiVersions | DescribeConfigs | FindCoordinator | ListOffsets | Metadata | OffsetFetch
        | OffsetForLeaderEpoch => true,
        _ => false,
    }
}

/// Whether a correct broker may need some time until it gives the due response to a read. A plain
/// commit shows at once, so a script that waited for one would miss a stale offset.
fn may_lag(read: &Recorded, exchanges: &[Recorded]) -> bool {
    let acts_later =
        |exchange: &Recorded| matches!(exchange.api, ApiKey::EndTxn | ApiKey::DeleteTopics);
    read.api != ApiKey::OffsetFetch || exchanges.iter().any(acts_later)
}

/// The exchanges that a script needs for their effects, and the last one.
fn essential(exchanges: &[Recorded]) -> BTreeSet<usize> {
    let mut topics = BTreeSet::new();
    let mut essential = BTreeSet::from([exchanges.len() - 1]);
    for (number, exchange) in exchanges.iter().enumerate() {
        let topic = exchange.request["topics"][0]["name"].as_str();
        let is_new_topic = topic.is_some_and(|topic| topics.insert(topic));
        // A broker without CreateTopics creates a topic when Metadata first names it.
        let may_create = is_new_topic && exchange.api == ApiKey::Metadata;
        let is_retriable = first_error(&exchange.response)
            .is_some_and(|code| NOT_READY.contains(&code) || RETRIABLE.contains(&code));
        let is_repeated =
            |later: &Recorded| later.api == exchange.api && later.request == exchange.request;
        let was_retried = (is_retriable || exchange.api == ApiKey::Heartbeat)
            && exchanges[number + 1..].iter().any(is_repeated);
        // Another cluster may accept this member, and would then wait for it.
        let is_void = first_error(&exchange.response) == Some(SESSION_REFUSED);
        if may_create || !only_reads(exchange) && !was_retried && !is_void {
            essential.insert(number);
        }
    }
    essential
}

fn issued_in(exchanges: &[Recorded]) -> Vec<Issued> {
    fn collect(value: &Json, path: &[Json], exchange: usize, all: &mut Vec<Issued>) {
        let longer = |step: Json| [path, &[step]].concat();
        for (position, element) in value.as_array().into_iter().flatten().enumerate() {
            collect(element, &longer(position.into()), exchange, all);
        }
        for (name, value) in value.as_object().into_iter().flatten() {
            let path = longer(name.as_str().into());
            let Some(field) = ISSUED.into_iter().find(|field| field == name) else {
                collect(value, &path, exchange, all);
                continue;
            };
            let is_none = match value {
                Json::String(text) => text.trim_matches('0').is_empty(),
                _ => value.as_i64() < Some(i64::from(field == "session_id")),
            };
            if !is_none {
                let value = value.clone();
                all.push(Issued {
                    field,
                    value,
                    exchange,
                    path,
                });
            }
        }
    }
    let mut all = Vec::new();
    for (number, exchange) in exchanges.iter().enumerate() {
        // The position of a topic among all topics differs from run to run.
        let lists_all = exchange.api == ApiKey::Metadata && exchange.request["topics"].is_null();
        if !lists_all {
            collect(&exchange.response, &[], number, &mut all);
        }
    }
    all
}

impl Variables<'_> {
    /// The value of the field `name` in a request that follows the exchanges below `before`.
    fn replace(&mut self, name: &str, value: &Json, before: usize) -> Json {
        match value {
            Json::Array(elements) => {
                let replace = |element| self.replace(name, element, before);
                elements.iter().map(replace).collect()
            }
            Json::Object(fields) => {
                let replace = |(name, field): (&String, &Json)| {
                    (name.clone(), self.replace(name, field, before))
                };
                Map::from_iter(fields.iter().map(replace)).into()
            }
            Json::String(text) if name == "records" => {
                self.batch(text, before).unwrap_or_else(|| value.clone())
            }
            Json::String(text) if text.contains(self.stem) => {
                json!({"$name": text.split_once(self.stem)})
            }
            _ => (self.reference(name, value, before)).unwrap_or_else(|| value.clone()),
        }
    }

    fn reference(&mut self, name: &str, value: &Json, before: usize) -> Option<Json> {
        // A number is an id only in a field of that name, but a string is one anywhere.
        let is_it = |issued: &&Issued| {
            issued.exchange < before
                && issued.value == *value
                && (value.is_string() || name.contains(issued.field))
        };
        let issued = self.issued.iter().find(is_it)?;
        self.needed.insert(issued.exchange);
        let step = self.kept.partition_point(|kept| *kept <= issued.exchange);
        Some(json!({"$from": ([&[step.into()], &issued.path[..]].concat())}))
    }

    /// A batch has the id of its producer under its checksum.
    fn batch(&mut self, hexadecimal: &str, before: usize) -> Option<Json> {
        let batch = Batch::take(&mut Bytes::from(hex::decode(hexadecimal).ok()?))?;
        let producer = self.reference("producer_id", &batch.sequence().producer.into(), before)?;
        Some(json!({"$batch": hexadecimal, "$producer": producer}))
    }
}
