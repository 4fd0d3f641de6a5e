//! Parses one line of a history: its fields in any order, and its value according to its operation.
//!
//! The six fields that nearly every event has take a fast path, in any position. A value's meaning
//! depends on the function, type and process. If it precedes one of them, plain micro-ops are
//! parsed speculatively, and discarded if the event turns out to carry no messages. Any other value
//! is skipped, and parsed at the end.

use serde_json::Value as Json;

use super::scan::{Scan, Scanner, Within};
use super::{control, micro_op};
use crate::batch::{Batch, EventType, Head, NO_ERROR, Payload};
use crate::extra_fields::FIELDS;
use crate::observation::{OBSERVATION, RECOVERED};
use crate::random_reads;
use crate::{Detail, Function, Process, TopicState};

/// Reads one line into the batch.
pub(super) fn event(batch: &mut Batch, mut scanner: Scanner) -> Scan<()> {
    batch.begin_event();
    let mut fields = Fields::default();
    scanner.expect(b'{', "an object: one event a line")?;
    let mut more = !scanner.eat(b'}');
    while more {
        let start = scanner.at();
        if !fields.has_value() && scanner.eat_exact(b"\"value\":") {
            value_field(batch, &mut scanner, &mut fields)?;
        } else if plain_field(&mut scanner, &mut fields).is_none() {
            scanner = scanner.moved_to(start);
            field(batch, &mut scanner, &mut fields)?;
        }
        more = scanner.eat_exact(b",") || scanner.more(b'}', "`,` or `}`")?;
    }
    if scanner.peek().is_some() {
        return scanner.syntax_error("the end of the line: one event a line");
    }
    match fields.of_messages_alone() {
        Some(head) => batch.finish_data(head),
        None => finish(batch, &scanner, fields)?,
    }
    Ok(())
}

/// The fast path for the first occurrence of a client's [`Head`] field, in compact JSON. For
/// anything else it stores nothing, and [`field`] takes over.
#[inline]
fn plain_field<'a>(scanner: &mut Scanner<'a>, fields: &mut Fields<'a>) -> Option<()> {
    if fields.index.is_none() && scanner.eat_exact(b"\"index\":") {
        fields.index = Some(scanner.many_digits()?);
    } else if fields.time.is_none() && scanner.eat_exact(b"\"time\":") {
        fields.time = Some(scanner.many_digits()?);
    } else if fields.process.is_none() && scanner.eat_exact(b"\"process\":") {
        fields.process = Some(Process::Client(scanner.digits()?));
    } else if fields.kind.is_none() && scanner.eat_exact(b"\"type\":") {
        fields.kind = Some(event_type(scanner).ok()?);
    } else if fields.function.is_none() && scanner.eat_exact(b"\"f\":") {
        fields.function = Some(function(scanner).ok()?);
    } else {
        return None;
    }
    Some(())
}

/// Few errors are distinct, so each is parsed once.
fn error(batch: &mut Batch, scanner: &mut Scanner) -> Scan<u32> {
    scanner.peek();
    let before = scanner.clone();
    scanner.skip()?;
    let text = scanner.since(&before);
    batch.error(text, || before.clone().json())
}

#[derive(Default)]
struct Fields<'a> {
    index: Option<i64>,
    time: Option<i64>,
    process: Option<Process>,
    kind: Option<EventType>,
    function: Option<(Function, &'a [u8])>,
    /// The position of the value, if it came before the fields that determine its meaning.
    value_at: Option<usize>,
    /// The value was read as micro-ops, into the batch.
    has_messages: bool,
    payload: Option<Payload>,
    /// The number of the `error` field's value.
    error: Option<u32>,
    detail: Option<Box<Detail>>,
}

impl Fields<'_> {
    /// The head of an event whose messages are fully parsed, and that has no extra fields.
    #[inline]
    fn of_messages_alone(&self) -> Option<Head> {
        let process = self.process?;
        let function = effective_function(self.function?.0, process);
        let alone = self.has_messages && self.error.is_none() && self.detail.is_none();
        (alone && function.is_data()).then_some(Head {
            index: self.index,
            time: self.time,
            process,
            kind: self.kind?,
            function,
        })
    }

    #[inline]
    fn has_value(&self) -> bool {
        self.has_messages || self.value_at.is_some() || self.payload.is_some()
    }

    fn detail(&mut self) -> &mut Detail {
        self.detail.get_or_insert_default()
    }

    /// Whether a core field was already seen. A duplicate would be ambiguous.
    fn has(&self, name: &[u8]) -> bool {
        match name {
            b"index" => self.index.is_some(),
            b"time" => self.time.is_some(),
            b"process" => self.process.is_some(),
            b"type" => self.kind.is_some(),
            b"f" => self.function.is_some(),
            b"value" => self.has_value(),
            _ => false,
        }
    }
}

/// The general path, for any field.
#[inline(never)]
fn field<'a>(batch: &mut Batch, scanner: &mut Scanner<'a>, fields: &mut Fields<'a>) -> Scan<()> {
    let name = scanner.raw_text()?.0;
    scanner.expect(b':', "`:`")?;
    if fields.has(name) {
        let name = String::from_utf8_lossy(name).into_owned();
        return scanner.syntax_error("each field once").within(&name);
    }
    match name {
        b"index" => fields.index = scanner.nullable_integer().within("index")?,
        b"time" => fields.time = scanner.nullable_integer().within("time")?,
        b"process" => fields.process = Some(process(scanner).within("process")?),
        b"type" => fields.kind = Some(event_type(scanner).within("type")?),
        b"f" if scanner.peek() == Some(b'n') => _ = scanner.null().within("f")?,
        b"f" => fields.function = Some(function(scanner).within("f")?),
        b"value" => return value_field(batch, scanner, fields),
        b"error" => {
            fields.error = Some(error(batch, scanner).within("error")?);
        }
        b"rebalance-log" => {
            let log = micro_op::rebalance_log(batch, scanner).within("rebalance-log")?;
            if !log.0.is_empty() {
                let detail = fields.detail();
                (detail.rebalanced, detail.assigned) = log;
            }
        }
        _ => return extra_field(scanner, fields, name),
    }
    Ok(())
}

/// Parses the rarer extra fields. A field of an unexpected shape is kept as it is.
fn extra_field<'a>(scanner: &mut Scanner<'a>, fields: &mut Fields<'a>, name: &[u8]) -> Scan<()> {
    let carries_messages = fields
        .function
        .is_some_and(|(function, _)| function.is_data());
    let known = matches!(
        name,
        b"seek-to-beginning?"
            | b"group"
            | b"member"
            | b"generation"
            | b"instance"
            | b"transactional-id"
            | b"producer"
            | b"epoch-bumped"
    ) || FIELDS.iter().any(|field| field.name.as_bytes() == name);
    if carries_messages && !known {
        return scanner.skip();
    }
    let name = String::from_utf8_lossy(name).into_owned();
    let json = scanner.json().within(&name)?;
    let detail = fields.detail();
    let text = |json: &Json| {
        json.as_str()
            .map_or_else(|| json.to_string(), str::to_owned)
    };
    match (name.as_str(), &json) {
        (_, Json::Null) => {}
        ("seek-to-beginning?", Json::Bool(seek)) => detail.seek_to_beginning = *seek,
        ("epoch-bumped", Json::Bool(bumped)) => detail.epoch_bumped = *bumped,
        ("group", json) => detail.group = Some(text(json)),
        ("member", json) => detail.member = Some(text(json)),
        ("transactional-id", json) => detail.transactional_id = Some(text(json)),
        ("generation", json) if json.is_i64() => detail.generation = json.as_i64(),
        ("producer", Json::Array(pair)) if pair.len() == 2 => {
            let producer = pair[0].as_i64().zip(pair[1].as_i64());
            // -1 means no producer id.
            detail.producer = producer.filter(|&(id, _)| id >= 0);
        }
        _ => {
            detail.other.insert(name, json);
        }
    }
    Ok(())
}

fn process(scanner: &mut Scanner) -> Scan<Process> {
    if scanner.null()? {
        return Ok(Process::Unknown);
    }
    if let Some(integer) = scanner.try_integer() {
        return Ok(Process::Client(integer));
    }
    if scanner.peek() != Some(b'"') {
        return scanner.integer().map(Process::Client);
    }
    let before = scanner.clone();
    match scanner.raw_text()?.0 {
        b"nemesis" => Ok(Process::Nemesis),
        b"sampler" => Ok(Process::Sampler),
        // Treating it as unknown would silently skip the checks of this client's order.
        _ => before.syntax_error("an integer, null, \"nemesis\" or \"sampler\""),
    }
}

#[inline]
fn event_type(scanner: &mut Scanner) -> Scan<EventType> {
    if scanner.eat_exact(b"\"invoke\"") {
        return Ok(EventType::Invoke);
    }
    if scanner.eat_exact(b"\"ok\"") {
        return Ok(EventType::Ok);
    }
    if scanner.eat_exact(b"\"info\"") {
        return Ok(EventType::Info);
    }
    let before = scanner.clone();
    match scanner.raw_text()?.0 {
        b"invoke" => Ok(EventType::Invoke),
        b"ok" => Ok(EventType::Ok),
        b"fail" => Ok(EventType::Fail),
        b"info" => Ok(EventType::Info),
        _ => before.syntax_error("\"invoke\", \"ok\", \"fail\" or \"info\""),
    }
}

#[inline]
fn function<'a>(scanner: &mut Scanner<'a>) -> Scan<(Function, &'a [u8])> {
    if scanner.eat_exact(b"\"send\"") {
        return Ok((Function::Send, b"send"));
    }
    if scanner.eat_exact(b"\"poll\"") {
        return Ok((Function::Poll, b"poll"));
    }
    if scanner.eat_exact(b"\"txn\"") {
        return Ok((Function::Txn, b"txn"));
    }
    let (name, _) = scanner.raw_text()?;
    let function = match name {
        b"send" => Function::Send,
        b"poll" => Function::Poll,
        b"txn" => Function::Txn,
        b"assign" => Function::Assign,
        b"subscribe" => Function::Subscribe,
        b"commit-offsets" => Function::CommitOffsets,
        b"fetch-offsets" => Function::FetchOffsets,
        b"change-topic" => Function::ChangeTopic,
        b"inspect-topic" => Function::InspectTopic,
        b"config" => Function::Config,
        b"phase" => Function::Phase,
        b"drain" => Function::Drain,
        b"audit" => Function::Audit,
        b"list-offsets" => Function::ListOffsets,
        b"delete-records" => Function::DeleteRecords,
        b"fetch-at" => Function::FetchAt,
        b"offset-for-time" => Function::OffsetForTime,
        b"offset-for-epoch" => Function::OffsetForEpoch,
        b"crash" => Function::Crash,
        _ => Function::Other,
    };
    Ok((function, name))
}

/// Whether a value begins with a send or a poll.
fn has_messages(mut value: Scanner) -> bool {
    let is_list_of_lists = value.eat(b'[') && value.eat(b'[');
    is_list_of_lists
        && value
            .text()
            .is_ok_and(|name| name == "send" || name == "poll")
}

#[inline]
fn value_field(batch: &mut Batch, scanner: &mut Scanner, fields: &mut Fields) -> Scan<()> {
    match (fields.kind, fields.function, fields.process) {
        // The value of an unknown function is parsed at the end, if it is an observation.
        (Some(kind), Some((function, _)), Some(process))
            if !effective_function(function, process).keeps_value() =>
        {
            let function = effective_function(function, process);
            fields.has_messages = function.is_data() && scanner.peek() == Some(b'[');
            if fields.has_messages {
                micro_op::micro_ops(batch, scanner).within("value")?
            } else {
                fields.payload = Some(value(batch, scanner, kind, function).within("value")?)
            }
        }
        _ => {
            fields.value_at = Some(scanner.at());
            fields.has_messages = micro_op::read_ahead(batch, scanner);
            if !fields.has_messages {
                scanner.skip().within("value")?;
            }
        }
    }
    Ok(())
}

/// Whatever the nemesis does is a step of a fault.
fn effective_function(function: Function, process: Process) -> Function {
    if process == Process::Nemesis {
        Function::Nemesis
    } else {
        function
    }
}

fn value(
    batch: &mut Batch,
    scanner: &mut Scanner,
    kind: EventType,
    function: Function,
) -> Scan<Payload> {
    if scanner.null()? {
        return Ok(Payload::None);
    }
    let invoked = kind == EventType::Invoke;
    match function {
        Function::Send | Function::Poll | Function::Txn => {
            micro_op::micro_ops(batch, scanner)?;
            Ok(Payload::Data)
        }
        Function::Assign | Function::Subscribe => {
            micro_op::assigned_keys(batch, scanner)?;
            Ok(Payload::Data)
        }
        Function::ListOffsets if !invoked => {
            if kind != EventType::Ok && scanner.peek() != Some(b'{') {
                return scanner.skip().map(|()| Payload::None);
            }
            control::samples(batch, scanner).map(Payload::Samples)
        }
        Function::Drain if kind == EventType::Ok => {
            control::ranges(batch, scanner).map(Payload::Ranges)
        }
        Function::Audit if kind == EventType::Ok => {
            control::audits(batch, scanner).map(Payload::Audits)
        }
        Function::Config
        | Function::Phase
        | Function::Nemesis
        | Function::ChangeTopic
        | Function::InspectTopic
        | Function::CommitOffsets
        | Function::FetchOffsets => scanner.json().map(Payload::Json),
        Function::ListOffsets
        | Function::Drain
        | Function::Audit
        | Function::Crash
        | Function::DeleteRecords
        | Function::FetchAt
        | Function::OffsetForTime
        | Function::OffsetForEpoch
        | Function::Other => scanner.skip().map(|()| Payload::None),
    }
}

#[inline(never)]
fn finish(batch: &mut Batch, scanner: &Scanner, mut fields: Fields) -> Scan<()> {
    let Some(kind) = fields.kind else {
        return scanner
            .syntax_error("\"invoke\", \"ok\", \"fail\" or \"info\"")
            .within("type");
    };
    let unnamed = || {
        let value = scanner.moved_to(fields.value_at?);
        let over_lists = is_over_lists(value).unwrap_or(false);
        over_lists.then_some((Function::Txn, &b"txn"[..]))
    };
    let Some((function, name)) = fields.function.or_else(unnamed) else {
        return scanner.syntax_error("the operation's name").within("f");
    };
    let process = fields.process.unwrap_or(Process::Unknown);
    let mut function = effective_function(function, process);
    if fields.has_messages && function.is_data() {
        fields.payload = Some(Payload::Data);
    } else if let Some(at) = fields.value_at {
        if fields.has_messages {
            batch.abandon_event();
        }
        let mut again = scanner.moved_to(at);
        fields.payload = Some(value(batch, &mut again, kind, function).within("value")?);
    }
    if function.keeps_value() {
        let name = String::from_utf8_lossy(name);
        let is_observation = process == Process::Sampler
            && kind != EventType::Invoke
            && [OBSERVATION, RECOVERED].contains(&&*name);
        let at = fields
            .value_at
            .filter(|_| is_observation || function != Function::Other);
        let value = at.map(|at| scanner.moved_to(at).json().within("value"));
        let is_understood = |value: &Json| {
            is_observation || function == Function::DeleteRecords || random_reads::accepts(value)
        };
        match value.transpose()?.filter(is_understood) {
            Some(value) => {
                let detail = fields.detail();
                detail.other.insert("value".to_owned(), value);
                detail.function_name = is_observation.then(|| name.into_owned());
            }
            None => {
                function = Function::Other;
                batch.count_unknown(&name);
                if fields
                    .value_at
                    .is_some_and(|at| has_messages(scanner.moved_to(at)))
                {
                    batch.unknown_with_messages.get_or_insert(name.into_owned());
                }
            }
        }
    }
    let head = Head {
        index: fields.index,
        time: fields.time,
        process,
        kind,
        function,
    };
    let mut payload = fields.payload.unwrap_or(Payload::None);
    if let Payload::Json(json) = &payload {
        payload = if matches!(function, Function::ChangeTopic | Function::InspectTopic) {
            // Stored as a detail, it is also kept for an invocation that never completes.
            fields.detail.get_or_insert_default().topic = Some(topic_state(scanner, json)?);
            Payload::None
        } else {
            control_payload(batch, scanner, function, kind, json)?
        };
    }
    let error = fields.error.unwrap_or(NO_ERROR);
    batch.finish_event(head, payload, error, fields.detail);
    Ok(())
}

fn topic_state(scanner: &Scanner, json: &Json) -> Scan<Box<TopicState>> {
    const SHAPE: &str = r#"{"topic": text, "exists": true or false, "settings": {name: text}}"#;
    serde_json::from_value(json.clone())
        .or_else(|_| scanner.moved_to(0).syntax_error(SHAPE).within("value"))
}

/// Whether a value is made of micro-ops on lists (or registers): Elle's own histories do not name
/// their operations, and each is a transaction.
fn is_over_lists(mut scanner: Scanner) -> Scan<bool> {
    scanner.expect(b'[', "a list of micro-ops")?;
    loop {
        scanner.expect(b'[', "a micro-op")?;
        if !matches!(scanner.raw_text()?.0, b"append" | b"r" | b"w") {
            return Ok(false);
        }
        while scanner.more(b']', "`,` or `]`")? {
            scanner.skip()?;
        }
        if !scanner.more(b']', "`,` or `]`")? {
            return Ok(true);
        }
    }
}

/// Interprets the small values that are first parsed into a JSON tree.
fn control_payload(
    batch: &mut Batch,
    scanner: &Scanner,
    function: Function,
    kind: EventType,
    json: &Json,
) -> Scan<Payload> {
    match function {
        Function::Nemesis => Ok(match control::nemesis_step(json) {
            Some((fault, id, step)) => Payload::Nemesis {
                fault,
                id,
                step,
                value: json.clone(),
            },
            None => Payload::None,
        }),
        Function::Phase => Ok(match json.as_str() {
            Some(name) => Payload::Phase(name.to_owned()),
            None => Payload::None,
        }),
        Function::Config => match json {
            Json::Object(config) => Ok(Payload::Config(config.clone())),
            _ => scanner
                .moved_to(0)
                .syntax_error("an object of settings")
                .within("value"),
        },
        Function::Send
        | Function::Poll
        | Function::Txn
        | Function::Assign
        | Function::Subscribe
        | Function::ChangeTopic
        | Function::InspectTopic
        | Function::Drain
        | Function::Audit
        | Function::ListOffsets
        | Function::Crash
        | Function::DeleteRecords
        | Function::FetchAt
        | Function::OffsetForTime
        | Function::OffsetForEpoch
        | Function::Other => {
            unreachable!("`value` reads no tree of these, and `finish` takes that of a topic")
        }
        Function::CommitOffsets | Function::FetchOffsets if kind == EventType::Invoke => {
            Ok(Payload::None)
        }
        Function::CommitOffsets | Function::FetchOffsets => {
            match control::group_offsets(batch, json) {
                Some((group, offsets)) => Ok(Payload::Offsets { group, offsets }),
                None if kind != EventType::Ok => Ok(Payload::None),
                None => scanner
                    .moved_to(0)
                    .syntax_error("{\"group\": g, \"offsets\": {key: offset}}")
                    .within("value"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::read::read_from;

    /// All 720 orders of the usual fields.
    fn orders() -> impl Iterator<Item = [&'static str; 6]> {
        (0..720).map(|mut number| {
            let mut names = ["index", "time", "process", "type", "f", "value"];
            for at in 1..6 {
                names.swap(at, number % (at + 1));
                number /= at + 1;
            }
            names
        })
    }

    fn line(event: &Json, order: [&str; 6], colon: &str) -> String {
        let fields = order.map(|name| format!("\"{name}\"{colon}{}", event[name]));
        format!("{{{}}}\n", fields.join(","))
    }

    fn events() -> Vec<Json> {
        let send = json!(["send", "x", [0, 1]]);
        let long = json!(["send", "a-topic-with-a-long-name-0", [0, 1]]);
        let all = [
            (json!(0), "send", json!([send, long])),
            (
                json!(0),
                "txn",
                json!([send, long, ["poll", {"x": [[0, 1]]}]]),
            ),
            // Parsed speculatively in part; then completely, but discarded.
            (json!(0), "txn", json!([send, ["send", "y", [null, "a"]]])),
            (json!("nemesis"), "send", json!([send, ["poll"]])),
            (json!(1), "other", json!([send, ["poll"]])),
            (json!(1), "other", json!([["send", "never", 1]])),
            (json!(1), "assign", json!(["x"])),
            (json!(2), "txn", json!([["r", "x", [1, 2]]])),
            (json!(2), "other", json!([["r", "x", [1, 2, 3]]])),
            (json!(2), "txn", json!([["r", "x", [1, 2, 3, 4]]])),
            (json!(2), "poll", json!(null)),
        ];
        let events = all.into_iter().enumerate().map(|(at, (process, f, value))| {
json!({"index": at, "time": at, "process": process, "type": "ok", "f": f, "value": value})
});
        events.collect()
    }

    #[test]
    fn the_fast_and_general_paths_agree_on_every_field_order() {
        let events = events();
        let read = |order, colon| {
            let text: String = events.iter().map(|one| line(one, order, colon)).collect();
            let history = read_from(text.as_bytes(), "test").unwrap();
            let values = history.values_written();
            (
                format!("{:?} {values:?}", history.ops()),
                history.keys().len(),
            )
        };
        let general = read(orders().last().unwrap(), " : ");
        assert_eq!(general.1, 3);
        for order in orders() {
            assert_eq!(read(order, ":"), general, "{order:?}");
        }
    }

    #[test]
    fn the_fast_path_accepts_every_order() {
        let (events, mut batch) = (events(), Batch::default());
        for order in orders() {
            // The first line makes the key known; the last leaves room for lookahead.
            let lines = [0, 1, 0].map(|at| line(&events[at], order, ":"));
            let (text, second) = (lines.concat(), lines[0].len());
            event(&mut batch, Scanner::within(text.as_bytes(), 0..second)).unwrap();
            let mut scanner = Scanner::within(text.as_bytes(), second..second + lines[1].len());
            let mut fields = Fields::default();
            for name in order {
                scanner.pass(1);
                if scanner.eat_exact(b"\"value\":") {
                    value_field(&mut batch, &mut scanner, &mut fields).unwrap()
                } else {
                    plain_field(&mut scanner, &mut fields).expect(name)
                }
            }
            assert!(fields.of_messages_alone().is_some(), "{order:?}");
        }
    }

    #[test]
    fn a_duplicate_field_is_rejected() {
        let order = orders().next().unwrap();
        let event = &events()[0];
        for name in order {
            let twice =
                line(event, order, ":").replacen('{', &format!("{{\"{name}\":{},", event[name]), 1);
            let error = read_from(twice.as_bytes(), "test").unwrap_err().to_string();
            assert!(error.contains("each field once"), "{error}");
        }
    }
}
