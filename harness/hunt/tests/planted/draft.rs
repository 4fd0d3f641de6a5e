//! A copy of a history in which a few events are changed.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use crate::history::{History, Message, Read, Record};

#[derive(Clone)]
pub struct Draft<'h> {
    original: &'h History,
    changed: BTreeMap<usize, Json>,
    /// By the line that they follow.
    inserted: BTreeMap<usize, Vec<Json>>,
}

impl<'h> Draft<'h> {
    pub fn of(original: &'h History) -> Self {
        Self {
            original,
            changed: BTreeMap::new(),
            inserted: BTreeMap::new(),
        }
    }

    pub fn event(&mut self, line: usize) -> &mut Json {
        let original = &self.original.events[line];
        self.changed.entry(line).or_insert_with(|| original.clone())
    }

    /// The list that a JSON pointer names in an event, if the event has it.
    pub fn list(&mut self, line: usize, pointer: &str) -> Option<&mut Vec<Json>> {
        self.event(line).pointer_mut(pointer)?.as_array_mut()
    }

    pub fn records(&mut self, read: &Read) -> &mut Vec<Json> {
        let records = self.list(read.op.completion, &read.pointer);
        records.expect("a read has records")
    }

    pub fn remove_record(&mut self, read: &Read, offset: i64) {
        self.records(read).retain(|record| record[0] != offset);
    }

    /// Adds a record to a poll, in the order of offsets.
    pub fn insert_record(&mut self, poll: &Read, offset: i64, value: i64) {
        let position = (poll.records).partition_point(|record| record.offset < offset);
        self.records(poll).insert(position, json!([offset, value]));
    }

    /// Gives a record another value in every read that returned it.
    pub fn replace_value(&mut self, key: &str, record: Record, value: i64) {
        let original = self.original;
        for read in original.reads_with(key, record) {
            let records = self.records(read).iter_mut();
            for json in records.filter(|json| json[0] == record.offset) {
                json[read.source.value_position()] = json!(value);
            }
        }
    }

    /// Changes the offset that a producer was told.
    pub fn acknowledge_at(&mut self, message: &Message, offset: i64) {
        let completion = self.event(message.op.completion);
        completion["value"][message.micro_op][2][0] = json!(offset);
    }

    /// Adds an observation at the end.
    pub fn observe(&mut self, value: &Json) {
        self.observe_after(self.original.events.len() - 1, value);
    }

    /// The checker numbers the events again, because this one has no index.
    pub fn observe_after(&mut self, line: usize, value: &Json) {
        self.inserted.entry(line).or_default().push(json!({
            "time": self.original.events[line]["time"],
            "process": "sampler",
            "type": "ok",
            "f": "observation",
            "value": value,
        }));
    }

    pub fn text(&self) -> String {
        let mut text = String::new();
        for (line, original) in self.original.lines.iter().enumerate() {
            match self.changed.get(&line) {
                Some(event) => text.push_str(&event.to_string()),
                None => text.push_str(original),
            }
            text.push('\n');
            for event in self.inserted.get(&line).into_iter().flatten() {
                text.push_str(&event.to_string());
                text.push('\n');
            }
        }
        text
    }
}
