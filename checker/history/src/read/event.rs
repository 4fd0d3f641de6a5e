//! One line of a history: its fields in any order, its value by its operation.
//!
//! The value is parsed where it stands if operation, type and process stand before it (as our own
//! recorder writes them), and after a second look otherwise.

use serde_json::Value as Json;

use super::scan::{Scan, Scanner, Within};
use super::{control, micro_op};
use crate::batch::{Batch, EventType, Head, NO_ERROR, Payload};
use crate::{Detail, Function, Process, TopicState};

/// Reads one line into the batch.
pub(super) fn event(batch: &mut Batch, mut scanner: Scanner) -> Scan<()> {
    batch.begin_event();
    let Some((head, name)) = usual_head(&mut scanner) else {
        scanner.expect(b'{', "an object: one event a line")?;
        let more = !scanner.eat(b'}');
        return fields(batch, scanner, Fields::default(), more);
    };
    let messages = head.function.is_data() && scanner.peek() == Some(b'[');
    if messages {
        micro_op::micro_ops(batch, &mut scanner).within("value")?;
        if scanner.ends_with(b'}') {
            batch.finish_data(head);
            return Ok(());
        }
    }
    let mut known = Fields::of(head, name);
    match messages {
        true => known.payload = Some(Payload::Data),
        false => value_field(batch, &mut scanner, &mut known)?,
    }
    let more = scanner.more(b'}', "`,` or `}`")?;
    fields(batch, scanner, known, more)
}

/// Reads the fields that are left, if there are `more`, and puts the event into the batch.
#[inline(never)]
fn fields<'a>(
    batch: &mut Batch,
    mut scanner: Scanner<'a>,
    mut known: Fields<'a>,
    mut more: bool,
) -> Scan<()> {
    while more {
        let name = scanner.raw_text()?.0;
        scanner.expect(b':', "`:`")?;
        field(batch, &mut scanner, &mut known, name)?;
        more = scanner.more(b'}', "`,` or `}`")?;
    }
    if scanner.peek().is_some() {
        return scanner.fault("the end of the line: one event a line");
    }
    finish(batch, &scanner, known)
}

/// The fields before the value, if they stand exactly as our own recorder writes them, and the
/// operation's name; the scanner is at the value then, and where it was otherwise.
#[inline]
fn usual_head<'a>(scanner: &mut Scanner<'a>) -> Option<(Head, &'a [u8])> {
    let start = scanner.at();
    let head = usual_fields(scanner);
    if head.is_none() {
        *scanner = scanner.moved_to(start);
    }
    head
}

#[inline]
fn usual_fields<'a>(scanner: &mut Scanner<'a>) -> Option<(Head, &'a [u8])> {
    scanner.exact(b"{\"index\":")?;
    let index = scanner.many_digits()?;
    scanner.exact(b",\"time\":")?;
    let time = scanner.many_digits()?;
    scanner.exact(b",\"process\":")?;
    let process = Process::Client(scanner.digits()?);
    scanner.exact(b",\"type\":")?;
    let kind = event_type(scanner).ok()?;
    scanner.exact(b",\"f\":")?;
    let (function, name) = function(scanner).ok()?;
    scanner.exact(b",\"value\":")?;
    let head = Head {
        index: Some(index),
        time: Some(time),
        process,
        kind,
        function,
    };
    Some((head, name))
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
    value_at: Option<usize>,
    payload: Option<Payload>,
    /// What stands at `error`, and its number.
    error: Option<u32>,
    detail: Option<Box<Detail>>,
}

impl<'a> Fields<'a> {
    fn of(head: Head, name: &'a [u8]) -> Self {
        Self {
            index: head.index,
            time: head.time,
            process: Some(head.process),
            kind: Some(head.kind),
            function: Some((head.function, name)),
            ..Self::default()
        }
    }

    fn detail(&mut self) -> &mut Detail {
        self.detail.get_or_insert_default()
    }

    /// Whether a field that tells events apart was there already: of two nobody knows which holds.
    fn has(&self, name: &[u8]) -> bool {
        match name {
            b"index" => self.index.is_some(),
            b"time" => self.time.is_some(),
            b"process" => self.process.is_some(),
            b"type" => self.kind.is_some(),
            b"f" => self.function.is_some(),
            b"value" => self.payload.is_some() || self.value_at.is_some(),
            _ => false,
        }
    }
}

fn field<'a>(
    batch: &mut Batch,
    scanner: &mut Scanner<'a>,
    fields: &mut Fields<'a>,
    name: &[u8],
) -> Scan<()> {
    if fields.has(name) {
        let name = String::from_utf8_lossy(name).into_owned();
        return scanner.fault("each field once").within(&name);
    }
    match name {
        b"index" => fields.index = nullable_integer(scanner).within("index")?,
        b"time" => fields.time = nullable_integer(scanner).within("time")?,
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
        _ => return beside_value(scanner, fields, name),
    }
    Ok(())
}

/// The rarer fields beside the value. A field of an unexpected shape is kept as it is.
fn beside_value<'a>(scanner: &mut Scanner<'a>, fields: &mut Fields<'a>, name: &[u8]) -> Scan<()> {
    let carries_messages = fields
        .function
        .is_some_and(|(function, _)| function.is_data());
    let known = matches!(
        name,
        b"seek-to-beginning?"
            | b"group"
            | b"member"
            | b"generation"
            | b"transactional-id"
            | b"producer"
            | b"epoch-bumped"
    );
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
            // -1 is nobody.
            detail.producer = producer.filter(|&(id, _)| id >= 0);
        }
        _ => {
            detail.other.insert(name, json);
        }
    }
    Ok(())
}

fn nullable_integer(scanner: &mut Scanner) -> Scan<Option<i64>> {
    if scanner.null()? {
        Ok(None)
    } else {
        scanner.integer().map(Some)
    }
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
        // Taken for nobody, a client's order would not be judged, and nobody would know.
        _ => before.fault("an integer, null, \"nemesis\" or \"sampler\""),
    }
}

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
        _ => before.fault("\"invoke\", \"ok\", \"fail\" or \"info\""),
    }
}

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
        b"crash" => Function::Crash,
        _ => Function::Other,
    };
    Ok((function, name))
}

fn value_field(batch: &mut Batch, scanner: &mut Scanner, fields: &mut Fields) -> Scan<()> {
    match (fields.kind, fields.function, fields.process) {
        (Some(kind), Some((function, _)), Some(process)) => {
            let function = effective_function(function, process);
            let payload = value(batch, scanner, kind, function).within("value")?;
            fields.payload = Some(payload);
        }
        _ => {
            fields.value_at = Some(scanner.at());
            scanner.skip().within("value")?;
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
        | Function::Other => scanner.skip().map(|()| Payload::None),
    }
}

fn finish(batch: &mut Batch, scanner: &Scanner, mut fields: Fields) -> Scan<()> {
    let Some(kind) = fields.kind else {
        return scanner
            .fault("\"invoke\", \"ok\", \"fail\" or \"info\"")
            .within("type");
    };
    let unnamed = || {
        let value = scanner.moved_to(fields.value_at?);
        let over_lists = is_over_lists(value).unwrap_or(false);
        over_lists.then_some((Function::Txn, &b"txn"[..]))
    };
    let Some((function, name)) = fields.function.or_else(unnamed) else {
        return scanner.fault("the operation's name").within("f");
    };
    let process = fields.process.unwrap_or(Process::Unknown);
    let function = effective_function(function, process);
    if let Some(at) = fields.value_at {
        let mut again = scanner.moved_to(at);
        fields.payload = Some(value(batch, &mut again, kind, function).within("value")?);
    }
    if function == Function::Other {
        batch.count_unknown(&String::from_utf8_lossy(name));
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
            // As a detail it is kept of an invocation that never completes, too.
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
        .or_else(|_| scanner.moved_to(0).fault(SHAPE).within("value"))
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

/// The operations whose value is small and read as a tree first.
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
                .fault("an object of settings")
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
                    .fault("{\"group\": g, \"offsets\": {key: offset}}")
                    .within("value"),
            }
        }
    }
}
