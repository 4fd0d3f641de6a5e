//! A history as plain JSON, with lists of the observations that errors change.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::Value as Json;

use crate::truth::Time;

/// An operation, by the lines of its two events.
#[derive(Clone, Debug)]
pub struct Op {
    pub invocation: usize,
    pub completion: usize,
    pub span: RangeInclusive<Time>,
}

impl Op {
    /// Whether this operation had completed when `other` was invoked.
    pub fn precedes(&self, other: &Op) -> bool {
        self.completion < other.invocation
    }

    /// The time from the invocation of this operation until the completion of a later one.
    pub fn until(&self, later: &Op) -> Op {
        Op {
            invocation: self.invocation,
            completion: later.completion,
            span: *self.span.start()..=*later.span.end(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    Fail,
    Info,
}

/// One message of a `send` or `txn`.
#[derive(Clone, Debug)]
pub struct Message {
    pub op: Op,
    pub outcome: Outcome,
    /// Its position among the micro-ops of the completion.
    pub micro_op: usize,
    pub key: String,
    pub value: i64,
    /// The offset that its producer was told.
    pub offset: Option<i64>,
    pub record_key: Option<Json>,
    pub is_tombstone: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Poll,
    Fetch,
    Audit,
}

impl Source {
    /// The position of the value in the JSON of a record.
    pub fn value_position(self) -> usize {
        match self {
            Self::Poll | Self::Fetch => 1,
            Self::Audit => 2,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub value: Option<i64>,
}

/// The records of one partition that one operation returned. There is at least one.
#[derive(Debug)]
pub struct Read {
    pub op: Op,
    pub source: Source,
    pub key: String,
    /// The JSON pointer to the records in the completion.
    pub pointer: String,
    pub records: Vec<Record>,
    /// The line on which its final read was invoked, if it is part of one.
    pub final_read: Option<usize>,
}

impl Read {
    pub fn first(&self) -> Record {
        self.records[0]
    }

    pub fn last(&self) -> Record {
        self.records[self.records.len() - 1]
    }

    pub fn has(&self, offset: i64) -> bool {
        let found = (self.records).binary_search_by_key(&offset, |record| record.offset);
        found.is_ok()
    }

    /// Whether it has records on both sides of this offset.
    pub fn surrounds(&self, offset: i64) -> bool {
        self.first().offset < offset && offset < self.last().offset
    }
}

/// One broker's offsets of one partition, from `list-offsets`.
#[derive(Debug)]
pub struct Sample {
    pub op: Op,
    pub key: String,
    pub broker: i64,
    pub epoch: Option<i64>,
    pub log_start: Option<i64>,
    pub lso: Option<i64>,
    pub high_watermark: Option<i64>,
}

/// A group's offset of one partition, which was committed or fetched.
#[derive(Debug)]
pub struct GroupOffset {
    pub op: Op,
    pub outcome: Outcome,
    pub group: String,
    pub key: String,
    pub offset: Option<i64>,
}

/// All lists are in the order of completion.
#[derive(Default)]
pub struct History {
    pub lines: Vec<String>,
    pub events: Vec<Json>,
    pub messages: Vec<Message>,
    pub reads: Vec<Read>,
    pub samples: Vec<Sample>,
    pub commits: Vec<GroupOffset>,
    pub fetched_offsets: Vec<GroupOffset>,
}

fn items(json: &Json) -> impl Iterator<Item = &Json> {
    json.as_array().into_iter().flatten()
}

fn entries(json: &Json) -> impl Iterator<Item = (&String, &Json)> {
    json.as_object().into_iter().flatten()
}

fn text_of(json: &Json) -> String {
    json.as_str().unwrap_or_default().to_owned()
}

impl History {
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let parsed = lines.iter().map(|line| serde_json::from_str::<Json>(line));
        let events = parsed.collect::<Result<Vec<_>, _>>()?;
        let time_of = |line: usize| events[line]["time"].as_i64().unwrap_or(0);

        let mut history = Self::default();
        let mut pending: BTreeMap<(String, String), usize> = BTreeMap::new();
        for (line, event) in events.iter().enumerate() {
            let process = event["process"].to_string();
            let operation = (process.clone(), text_of(&event["f"]));
            let outcome = match event["type"].as_str() {
                Some("ok") => Outcome::Ok,
                Some("fail") => Outcome::Fail,
                Some("info") => Outcome::Info,
                _ => {
                    pending.insert(operation, line);
                    continue;
                }
            };
            let Some(invocation) = pending.remove(&operation) else {
                continue;
            };
            let op = Op {
                invocation,
                completion: line,
                span: time_of(invocation)..=time_of(line),
            };
            let final_read = pending.get(&(process, "drain".to_owned())).copied();
            history.add(&op, outcome, &events, final_read);
        }
        history.lines = lines;
        history.events = events;
        Ok(history)
    }

    /// In ns, how soon a broker's clock shows the value of a setting whose unit has that many ms,
    /// if the run has set it.
    pub fn lifetime(&self, setting: &str, unit_ms: i64) -> Option<Time> {
        let text = self.events[0]["value"]["broker-config"][setting].as_str()?;
        let configured = text.parse::<i64>().ok()? * unit_ms * 1_000_000;
        Some((configured as f64 / self.fastest_clock()) as Time)
    }

    /// The rate of the fastest broker's clock, beside the history's.
    pub fn fastest_clock(&self) -> f64 {
        let rates = items(self.setting("clock-rates"));
        rates.filter_map(Json::as_f64).fold(1.0, f64::max)
    }

    fn add(&mut self, op: &Op, outcome: Outcome, events: &[Json], final_read: Option<usize>) {
        let value = &events[op.completion]["value"];
        match events[op.completion]["f"].as_str().unwrap_or_default() {
            "send" | "poll" | "txn" => self.add_micro_ops(op, outcome, events, final_read),
            "fetch-at" => {
                let (key, pointer) = (text_of(&value["key"]), "/value/records".to_owned());
                self.add_read(op, Source::Fetch, key, pointer, events, None);
            }
            "audit" => {
                for (key, _) in entries(value) {
                    let pointer = format!("/value/{key}/records");
                    self.add_read(op, Source::Audit, key.clone(), pointer, events, None);
                }
            }
            "list-offsets" => self
                .samples
                .extend(entries(value).map(|(key, offsets)| Sample {
                    op: op.clone(),
                    key: key.clone(),
                    broker: offsets["asked"].as_i64().unwrap_or(0),
                    epoch: offsets["epoch"].as_i64(),
                    log_start: offsets["log-start"].as_i64(),
                    lso: offsets["lso"].as_i64(),
                    high_watermark: offsets["high-watermark"].as_i64(),
                })),
            "commit-offsets" => {
                let offsets = group_offsets(op, outcome, &value["group"], &value["offsets"]);
                self.commits.extend(offsets);
            }
            "fetch-offsets" if outcome == Outcome::Ok => {
                let offsets = group_offsets(op, outcome, &value["group"], &value["offsets"]);
                self.fetched_offsets.extend(offsets);
            }
            _ => {}
        }
    }

    fn add_micro_ops(
        &mut self,
        op: &Op,
        outcome: Outcome,
        events: &[Json],
        final_read: Option<usize>,
    ) {
        let invocation = &events[op.invocation];
        for (position, micro_op) in items(&events[op.completion]["value"]).enumerate() {
            match micro_op[0].as_str() {
                Some("send") => {
                    let key = text_of(&micro_op[1]);
                    let Some(value) = micro_op[2][1].as_i64() else {
                        continue;
                    };
                    let keyed = items(&invocation["record-keys"][&key])
                        .find(|pair| pair[0].as_i64() == Some(value));
                    let is_tombstone = items(&invocation["tombstones"][&key])
                        .any(|tombstone| tombstone.as_i64() == Some(value));
                    self.messages.push(Message {
                        op: op.clone(),
                        outcome,
                        micro_op: position,
                        value,
                        offset: micro_op[2][0].as_i64(),
                        record_key: keyed.map(|pair| pair[1].clone()),
                        is_tombstone,
                        key,
                    });
                }
                Some("poll") => {
                    for (key, _) in entries(&micro_op[1]) {
                        let pointer = format!("/value/{position}/1/{key}");
                        self.add_read(op, Source::Poll, key.clone(), pointer, events, final_read);
                    }
                }
                Some("offsets") => {
                    let offsets = group_offsets(op, outcome, &micro_op[1], &micro_op[2]);
                    self.commits.extend(offsets);
                }
                _ => {}
            }
        }
    }

    fn add_read(
        &mut self,
        op: &Op,
        source: Source,
        key: String,
        pointer: String,
        events: &[Json],
        final_read: Option<usize>,
    ) {
        let list = events[op.completion].pointer(&pointer);
        let record_of = |json: &Json| Record {
            offset: json[0].as_i64().unwrap_or(-1),
            value: json[source.value_position()].as_i64(),
        };
        let records: Vec<Record> = list.into_iter().flat_map(items).map(record_of).collect();
        if !records.is_empty() {
            self.reads.push(Read {
                op: op.clone(),
                source,
                key,
                pointer,
                records,
                final_read,
            });
        }
    }

    pub fn text(&self) -> String {
        self.lines.join("\n") + "\n"
    }

    pub fn setting(&self, name: &str) -> &Json {
        &self.events[0]["value"][name]
    }

    pub fn start_of_main_phase(&self) -> Time {
        let mut phases = self.events.iter().filter(|event| event["f"] == "phase");
        let main = phases.find(|phase| phase["value"] == "main");
        main.and_then(|phase| phase["time"].as_i64()).unwrap_or(0)
    }

    pub fn completion_of(&self, op: &Op) -> &Json {
        &self.events[op.completion]
    }

    /// Whether a fault with this effect was in force at some time during an operation.
    pub fn has_fault_during(&self, effect: &str, op: &Op) -> bool {
        let steps = || {
            self.events
                .iter()
                .enumerate()
                .filter(|(_, event)| event["process"] == "nemesis")
        };
        let has_effect = |step: &Json| items(&step["value"]["effects"]).any(|name| name == effect);
        let mut begun = steps().filter(|(line, step)| *line < op.completion && has_effect(step));
        begun.any(|(_, first)| {
            let mut later = steps().filter(|(line, _)| *line > op.invocation);
            later.any(|(_, step)| step["value"]["id"] == first["value"]["id"])
        })
    }

    pub fn messages_of<'h>(&'h self, key: &'h str) -> impl Iterator<Item = &'h Message> {
        self.messages.iter().filter(move |sent| sent.key == key)
    }

    pub fn samples_of<'h>(&'h self, key: &'h str) -> impl Iterator<Item = &'h Sample> {
        self.samples.iter().filter(move |sample| sample.key == key)
    }

    pub fn reads_of<'h>(&'h self, key: &'h str) -> impl Iterator<Item = &'h Read> {
        self.reads.iter().filter(move |read| read.key == key)
    }

    /// The reads that returned this record.
    pub fn reads_with<'h>(&'h self, key: &'h str, record: Record) -> Vec<&'h Read> {
        let has_it = |read: &&Read| read.has(record.offset) && read.records.contains(&record);
        self.reads_of(key).filter(has_it).collect()
    }

    pub fn message_of<'h>(&'h self, key: &'h str, record: Record) -> Option<&'h Message> {
        let mut messages = self.messages_of(key);
        messages.find(|sent| Some(sent.value) == record.value)
    }

    /// The polls of the last final read of a partition.
    pub fn last_final_read<'h>(&'h self, key: &'h str) -> Vec<&'h Read> {
        let last = self.reads_of(key).filter_map(|read| read.final_read).max();
        let is_part = |read: &&Read| last.is_some() && read.final_read == last;
        self.reads_of(key).filter(is_part).collect()
    }

    /// Whether a consumer went on from one poll of a partition to its next, with no assignment or
    /// error in between that may have moved it.
    fn goes_on(&self, earlier: &Read, later: &Read) -> bool {
        let process = &self.completion_of(&earlier.op)["process"];
        let between = &self.events[earlier.op.completion..=later.op.completion];
        let mut own = between.iter().filter(|event| event["process"] == *process);
        own.all(|event| {
            let is_assignment = event["f"] == "assign" || event["f"] == "subscribe";
            let is_calm = event["rebalance-log"].is_null() && event["error"].is_null();
            is_calm && !is_assignment
        })
    }

    /// Whether clients can tell that a read's records were fetched after an operation. A consumer
    /// may fetch ahead as soon as it has been assigned.
    pub fn is_fetched_after(&self, read: &Read, op: &Op) -> bool {
        let process = &self.completion_of(&read.op)["process"];
        let mut between = self.events[op.completion..read.op.invocation].iter();
        read.source == Source::Fetch
            || between.any(|event| event["process"] == *process && event["f"] == "assign")
    }

    fn polls_beside<'h>(&'h self, poll: &'h Read) -> impl Iterator<Item = &'h Read> {
        let process = &self.completion_of(&poll.op)["process"];
        self.reads_of(&poll.key).filter(move |other| {
            other.source == Source::Poll && self.completion_of(&other.op)["process"] == *process
        })
    }

    /// The poll from which the consumer went on to this one.
    pub fn poll_before<'h>(&'h self, poll: &'h Read) -> Option<&'h Read> {
        let earlier = (self.polls_beside(poll)).filter(|other| other.op.precedes(&poll.op));
        earlier.last().filter(|other| self.goes_on(other, poll))
    }

    /// The poll to which the consumer went on from this one.
    pub fn poll_after<'h>(&'h self, poll: &'h Read) -> Option<&'h Read> {
        let next = (self.polls_beside(poll)).find(|other| poll.op.precedes(&other.op));
        next.filter(|other| self.goes_on(poll, other))
    }
}

fn group_offsets(op: &Op, outcome: Outcome, group: &Json, offsets: &Json) -> Vec<GroupOffset> {
    let of_key = |(key, offset): (&String, &Json)| GroupOffset {
        op: op.clone(),
        outcome,
        group: text_of(group),
        key: key.clone(),
        offset: offset.as_i64().filter(|offset| *offset >= 0),
    };
    entries(offsets).map(of_key).collect()
}
