//! Writes an in-memory history as JSON lines that read back as the same history.
//!
//! Events keep their `index` and `time`. If indices are not positions, an invocation's index is not
//! stored, and is omitted. Operations that the history only counts (unknown functions) are not
//! written.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Map, Value as Json, json};

use crate::{
    Detail, Function, History, KeyId, Moment, NemesisStep, Op, OpId, Outcome, Record, RunKind,
    Value,
};

impl History {
    /// Writes the history, one event per line.
    ///
    /// # Errors
    /// Those of the writer.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        let mut events: Vec<(u32, Json)> = Vec::new();
        let tables = table_values(self);
        for (id, op) in self.iter() {
            if self.is_context(id) {
                continue;
            }
            let invoked = op.invoked != op.completed && !was_unknown(op);
            if invoked || op.outcome == Outcome::Open {
                events.push((op.invoked.seq, self.invocation(op)));
            }
            if op.outcome != Outcome::Open {
                events.push((op.completed.seq, self.completion(&tables, id, op)));
            }
        }
        if !self.config.is_empty() {
            events.insert(0, (0, settings(&self.config)));
        }
        let phases = self.phases.iter();
        events.extend(phases.map(|phase| (phase.at.seq, phase_event(phase.at, &phase.name))));
        events.extend(self.nemesis.iter().map(|step| (step.at.seq, fault(step))));
        // A backdated invocation shares its position with a completion, which does not precede it.
        events.sort_by_key(|(seq, event)| (*seq, *seq > 0 && event["type"] != "invoke"));
        for (_, event) in events {
            writeln!(out, "{event}")?;
        }
        Ok(())
    }

    /// The value of each operation's completion, as history-format.md writes it; of its invocation,
    /// for those that never completed.
    #[doc(hidden)]
    pub fn values_written(&self) -> Vec<Json> {
        let tables = table_values(self);
        let values = self.iter().map(|(id, op)| self.value(&tables, id, op));
        values.collect()
    }

    /// Fields that every event has.
    fn head(&self, op: &Op, at: Moment, kind: &str) -> Map<String, Json> {
        let mut event = Map::new();
        let positions = op.outcome == Outcome::Open || op.index == i64::from(op.completed.seq);
        if at == op.completed || op.outcome == Outcome::Open {
            event.insert("index".to_owned(), json!(op.index));
        } else if positions {
            event.insert("index".to_owned(), Json::from(at.seq));
        }
        event.insert("time".to_owned(), Json::from(at.time));
        event.insert("process".to_owned(), self.process(op.process).json());
        event.insert("type".to_owned(), json!(kind));
        event.insert("f".to_owned(), json!(self.function_name(op)));
        event
    }

    fn invocation(&self, op: &Op) -> Json {
        let mut event = self.head(op, op.invoked, "invoke");
        let value = match op.function {
            Function::Send | Function::Poll | Function::Txn => self.micro_ops(op, true),
            Function::Assign | Function::Subscribe => self.micro_ops(op, false),
            Function::ChangeTopic => json!(self.topic_state(op)),
            Function::CommitOffsets
            | Function::FetchOffsets
            | Function::InspectTopic
            | Function::Config
            | Function::Phase
            | Function::Drain
            | Function::Audit
            | Function::ListOffsets
            | Function::Crash
            | Function::Nemesis => Json::Null,
            Function::DeleteRecords
            | Function::FetchAt
            | Function::OffsetForTime
            | Function::OffsetForEpoch
            | Function::Other => self.stored_value(op),
        };
        event.insert("value".to_owned(), value);
        if let Some(detail) = self.detail(op) {
            self.extra_fields(detail, &mut event);
            if op.outcome != Outcome::Open {
                event.remove("error");
                event.remove("rebalance-log");
                for field in crate::extra_fields::FIELDS
                    .iter()
                    .filter(|it| !it.is_of_invocation)
                {
                    event.remove(field.name);
                }
                if detail.producer_told_late {
                    event.remove("producer");
                }
            }
        }
        Json::Object(event)
    }

    fn completion(&self, tables: &BTreeMap<OpId, Json>, id: OpId, op: &Op) -> Json {
        let kind = match op.outcome {
            Outcome::Ok => "ok",
            Outcome::Fail => "fail",
            Outcome::Info | Outcome::Open => "info",
        };
        let mut event = self.head(op, op.completed, kind);
        event.insert("value".to_owned(), self.value(tables, id, op));
        if let Some(detail) = self.detail(op) {
            self.extra_fields(detail, &mut event);
        }
        Json::Object(event)
    }

    fn value(&self, tables: &BTreeMap<OpId, Json>, id: OpId, op: &Op) -> Json {
        match op.function {
            Function::Send
            | Function::Poll
            | Function::Txn
            | Function::Assign
            | Function::Subscribe => self.micro_ops(op, op.outcome == Outcome::Open),
            Function::ChangeTopic | Function::InspectTopic => json!(self.topic_state(op)),
            Function::CommitOffsets
            | Function::FetchOffsets
            | Function::Config
            | Function::Phase
            | Function::Drain
            | Function::Audit
            | Function::ListOffsets
            | Function::Crash
            | Function::Nemesis => tables.get(&id).cloned().unwrap_or(Json::Null),
            Function::DeleteRecords
            | Function::FetchAt
            | Function::OffsetForTime
            | Function::OffsetForEpoch
            | Function::Other => self.stored_value(op),
        }
    }

    /// The value of an observation or a named operation.
    fn stored_value(&self, op: &Op) -> Json {
        let value = self.detail(op).and_then(|of| of.other.get("value"));
        value.cloned().unwrap_or(Json::Null)
    }

    /// An operation's extra fields, as JSON.
    #[doc(hidden)]
    pub fn beside_value(&self, op: &Op) -> Map<String, Json> {
        let mut extra_fields = Map::new();
        if let Some(detail) = self.detail(op) {
            self.extra_fields(detail, &mut extra_fields);
        }
        extra_fields
    }

    fn extra_fields(&self, detail: &Detail, event: &mut Map<String, Json>) {
        let mut field = |name: &str, value: Option<Json>| {
            if let Some(value) = value {
                event.insert(name.to_owned(), value);
            }
        };
        field("error", detail.error.clone());
        let name = |key: &KeyId| json!(self.keys.name(*key));
        let mut others = detail.rebalanced.clone();
        let mut log = Vec::new();
        for key in &detail.assigned {
            log.push(json!({"keys": [name(key)]}));
            if let Some(at) = others.iter().position(|other| other == key) {
                others.remove(at);
            }
        }
        if !others.is_empty() {
            let revoked: Vec<Json> = others.iter().map(name).collect();
            log.push(json!({"keys": revoked, "assigned": false}));
        }
        field("rebalance-log", (!log.is_empty()).then(|| json!(log)));
        field(
            "seek-to-beginning?",
            detail.seek_to_beginning.then_some(Json::Bool(true)),
        );
        field(
            "epoch-bumped",
            detail.epoch_bumped.then_some(Json::Bool(true)),
        );
        field("group", detail.group.as_ref().map(|text| json!(text)));
        field("member", detail.member.as_ref().map(|text| json!(text)));
        field("generation", detail.generation.map(|n| json!(n)));
        let id = detail.transactional_id.as_ref();
        field("transactional-id", id.map(|text| json!(text)));
        field(
            "producer",
            detail.producer.map(|(id, epoch)| json!([id, epoch])),
        );
        for (name, value) in detail.other.iter().filter(|(name, _)| *name != "value") {
            event.insert(name.clone(), value.clone());
        }
    }

    /// The micro-ops, or the keys of an assign. For an invocation, results are omitted.
    fn micro_ops(&self, op: &Op, invocation: bool) -> Json {
        let mut ops: Vec<Json> = Vec::new();
        let mut poll = None;
        let detail = self.detail(op);
        let mut position = 0;
        for run in self.runs(op) {
            let key = self.keys.name(run.key);
            let records = self.records(run);
            let value = |record: &Record| self.values.json(record.value);
            match run.kind {
                RunKind::Send => ops.extend(records.iter().map(|record| {
                    if invocation {
                        json!(["send", key, value(record)])
                    } else {
                        json!(["send", key, [record.offset(), value(record)]])
                    }
                })),
                RunKind::Poll => {
                    if poll != Some(run.micro_op()) {
                        ops.push(if invocation {
                            json!(["poll"])
                        } else {
                            json!(["poll", {}])
                        });
                        poll = Some(run.micro_op());
                    }
                    let returned = records.iter().zip(position..).map(|(record, position)| {
                        let corrupt = detail.and_then(|detail| {
                            detail.corrupt.iter().find(|&&(at, _)| at == position)
                        });
                        match corrupt {
                            Some((_, why)) => json!([record.offset(), null, {"corrupt": why}]),
                            None => json!([record.offset(), value(record)]),
                        }
                    });
                    let returned: Json = returned.collect();
                    if !invocation && let Some(last) = ops.last_mut() {
                        append(&mut last[1][key], returned);
                    }
                }
                RunKind::Assign => ops.push(Json::from(key)),
                RunKind::Append => ops.push(json!(["append", key, value(&records[0])])),
                RunKind::Read if !invocation => {
                    let elements: Json = records.iter().map(value).collect();
                    ops.push(json!(["r", key, elements]));
                }
                RunKind::Read | RunKind::ReadUnknown => ops.push(json!(["r", key, null])),
            }
            position += records.len() as u32;
        }
        if op.untold && !invocation {
            ops.push(json!(["poll"]));
        }
        for (group, offsets) in detail.into_iter().flat_map(|detail| &detail.sent_offsets) {
            let offsets: Map<String, Json> = offsets
                .iter()
                .map(|&(key, offset)| (self.keys.name(key).to_owned(), json!(offset)))
                .collect();
            ops.push(json!(["offsets", group, offsets]));
        }
        Json::Array(ops)
    }
}

/// One poll may name a key twice; its records are one list then.
fn append(list: &mut Json, more: Json) {
    match (list.as_array_mut(), more) {
        (Some(list), Json::Array(more)) => list.extend(more),
        (_, more) => *list = more,
    }
}

/// Without an invocation an operation is taken to have begun before everything.
fn was_unknown(op: &Op) -> bool {
    let (invoked, completed) = (op.invoked, op.completed);
    invoked.seq == 0 && completed.seq != 0 && invoked.time == completed.time
}

/// The values of the operations that have rows in the tables of samples, drains, audits and
/// offsets.
fn table_values(history: &History) -> BTreeMap<OpId, Json> {
    let name = |key| history.keys.name(key).to_owned();
    let mut values: BTreeMap<OpId, Json> = BTreeMap::new();
    let mut put = |op: OpId, key: String, value: Json| {
        values.entry(op).or_insert_with(|| json!({}))[key] = value;
    };
    for sample in &history.samples {
        let mut fields = Map::new();
        for (field, number) in [
            ("log-start", sample.log_start),
            ("lso", sample.last_stable),
            ("high-watermark", sample.high_watermark),
            ("leader", sample.leader),
            ("epoch", sample.epoch),
            ("asked", sample.asked),
        ] {
            fields.extend(number.map(|number| (field.to_owned(), json!(number))));
        }
        put(sample.op, name(sample.key), Json::Object(fields));
    }
    for drain in &history.drains {
        put(drain.op, name(drain.key), json!([drain.from, drain.to]));
    }
    for audit in &history.audits {
        let records = audit.records.iter();
        let records: Json = records
            .map(|record| match record.value {
                Value::NULL => json!([record.offset, record.epoch, null, {"corrupt": true}]),
                value => json!([record.offset, record.epoch, history.values.json(value)]),
            })
            .collect();
        let mut value = json!({"broker": audit.broker, "high-watermark": audit.high_watermark,
                "records": records});
        for (field, entry) in [("log-start", audit.log_start), ("log-end", audit.log_end)] {
            if let Some(offset) = entry {
                value[field] = json!(offset);
            }
        }
        put(audit.op, name(audit.key), value);
    }
    for entry in &history.group_offsets {
        let offsets = entry.offsets.iter();
        let offsets: Map<String, Json> = offsets
            .map(|&(key, offset)| (name(key), json!(offset)))
            .collect();
        let value = json!({"group": entry.group, "offsets": offsets});
        values.insert(entry.op, value);
    }
    values
}

fn settings(config: &Map<String, Json>) -> Json {
    json!({"process": "sampler", "type": "ok", "f": "config", "value": config})
}

fn phase_event(at: Moment, name: &str) -> Json {
    let time = at.time;
    json!({"time": time, "process": "sampler", "type": "ok", "f": "phase", "value": name})
}

fn fault(step: &NemesisStep) -> Json {
    let time = step.at.time;
    let mut event = json!({"time": time, "process": "nemesis",
        "type": if step.failed { "fail" } else { "info" }, "f": step.fault, "value": step.value});
    if let Some(error) = &step.error {
        event["error"] = error.clone();
    }
    event
}
