//! A model of a correct cluster with one partition, in which records are removed or lost in every
//! way that Kafka allows. It knows nothing of the checker's rules.

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

use super::{SECOND, Sample, rng};

pub const KEY: &str = "orders-0";
const BROKERS: i64 = 4;
const RETENTION_MS: i64 = 60_000;
const PAYLOAD: i64 = 100;
/// The number of records that fill `retention.bytes`.
const RECORDS_KEPT: usize = 40;
const PRODUCER: i64 = 0;
const CONSUMER: i64 = 1;

/// What the run has switched on.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub retention: bool,
    pub compaction: bool,
    pub delete_records: bool,
    pub acks_1: bool,
    pub clock_faults: bool,
    pub moves: bool,
}

impl Features {
    /// Any 64 consecutive numbers give every combination.
    pub fn numbered(number: u64) -> Self {
        let has = |bit: u64| number >> bit & 1 == 1;
        Self {
            retention: has(0),
            compaction: has(1),
            delete_records: has(2),
            acks_1: has(3),
            clock_faults: has(4),
            moves: has(5),
        }
    }
}

#[derive(Clone, Copy)]
pub struct Record {
    pub offset: i64,
    pub value: i64,
    record_key: i64,
    sent: i64,
}

pub struct Cluster {
    pub features: Features,
    pub log: Vec<Record>,
    pub start: i64,
    pub end: i64,
    /// The offset at which the consumer goes on.
    position: i64,
    leader: i64,
    epoch: i64,
    time: i64,
    /// The source of values, processes and the ids of faults.
    counter: i64,
    rng: ChaCha8Rng,
    sample: Sample,
}

impl Cluster {
    pub fn new(seed: u64, features: Features) -> Self {
        let mut cluster = Self {
            features,
            log: Vec::new(),
            start: 0,
            end: 0,
            position: 0,
            leader: 1,
            epoch: 0,
            time: 0,
            counter: 100,
            rng: rng(seed),
            sample: Sample {
                name: format!("seed {seed}, {features:?}"),
                events: Vec::new(),
            },
        };
        let policy = if features.compaction {
            "compact,delete"
        } else {
            "delete"
        };
        let mut topic = json!({"cleanup.policy": policy});
        if features.retention {
            topic["retention.ms"] = RETENTION_MS.into();
            topic["retention.bytes"] = (RECORDS_KEPT as i64 * PAYLOAD).into();
        }
        let acks = if features.acks_1 {
            json!(1)
        } else {
            json!("all")
        };
        let config = json!({
            "acks": acks, "brokers": BROKERS, "replication-factor": 3, "nemesis": "none",
            "size": [PAYLOAD, PAYLOAD], "topic-config": topic,
        });
        cluster.emit(json!({"process": "sampler", "type": "ok", "f": "config", "value": config}));
        cluster.send(2);
        cluster.poll();
        cluster.sample_all();
        cluster
    }

    fn next_number(&mut self) -> i64 {
        self.counter += 1;
        self.counter
    }

    fn emit(&mut self, mut event: Json) {
        self.time += self.rng.random_range(500_000..15_000_000);
        event["time"] = self.time.into();
        self.sample.events.push(event);
    }

    /// Records an invocation, and a completion with these further fields.
    fn operation(&mut self, process: impl Into<Json>, f: &str, request: Json, completion: Json) {
        let process = process.into();
        self.emit(json!({"process": process, "type": "invoke", "f": f, "value": request}));
        let mut event = json!({"process": process, "type": "ok", "f": f});
        for (name, value) in completion.as_object().expect("fields") {
            event[name] = value.clone();
        }
        self.emit(event);
    }

    /// Takes random steps that a correct cluster may take.
    pub fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            let features = self.features;
            match self.rng.random_range(0..14) {
                0..=3 => self.send_with_shared_keys(),
                4 => self.poll(),
                5 => self.sample_all(),
                6 => self.time += self.rng.random_range(0..RETENTION_MS * 1_000_000),
                7 if features.retention => self.apply_retention(0),
                8 if features.compaction => self.compact(),
                9 if features.delete_records => self.delete_records(),
                10 => self.fail_over(),
                11 if features.clock_faults => self.jump_clock(),
                12 if features.moves => self.move_leader(),
                _ => self.read_at_random(),
            }
        }
    }

    /// Appends records that no other replaces.
    pub fn send(&mut self, count: usize) -> Vec<Record> {
        let keys = Vec::from_iter((0..count).map(|_| self.next_number()));
        self.send_keyed(&keys)
    }

    fn send_with_shared_keys(&mut self) {
        let count = self.rng.random_range(1..12);
        let keys = Vec::from_iter((0..count).map(|_| self.rng.random_range(0..8)));
        self.send_keyed(&keys);
    }

    fn send_keyed(&mut self, keys: &[i64]) -> Vec<Record> {
        let (end, sent) = (self.end, self.time);
        let records = Vec::from_iter(keys.iter().zip(end..).map(|(&record_key, offset)| Record {
            offset,
            value: self.next_number(),
            record_key,
            sent,
        }));
        let each = |part: fn(&Record) -> Json| Json::from_iter(records.iter().map(part));
        let mut completion =
            json!({"value": each(|it| json!(["send", KEY, [it.offset, it.value]]))});
        if self.features.compaction {
            completion["record-keys"] = json!({KEY: each(|it| json!([it.value, it.record_key]))});
        }
        self.operation(
            PRODUCER,
            "send",
            each(|it| json!(["send", KEY, it.value])),
            completion,
        );
        self.end += records.len() as i64;
        self.log.extend(&records);
        records
    }

    fn record_poll(&mut self, process: i64, records: &[Record]) {
        let records = Json::from_iter(records.iter().map(|it| json!([it.offset, it.value])));
        let completion = json!({"value": [["poll", {KEY: records}]]});
        self.operation(process, "poll", json!([["poll"]]), completion);
    }

    pub fn records_from(&self, offset: i64) -> Vec<Record> {
        Vec::from_iter(self.log.iter().copied().filter(|it| it.offset >= offset))
    }

    /// The consumer catches up.
    pub fn poll(&mut self) {
        self.record_poll(CONSUMER, &self.records_from(self.position));
        self.position = self.end;
    }

    pub fn sample_all(&mut self) {
        self.report_high_watermark(self.end);
    }

    /// Asks every broker for the partition's offsets.
    pub fn report_high_watermark(&mut self, end: i64) {
        for broker in 1..=BROKERS {
            let offsets = json!({
                "log-start": self.start, "lso": end, "high-watermark": end,
                "epoch": self.epoch, "leader": broker, "asked": broker,
            });
            let value = if broker == self.leader {
                json!({KEY: offsets})
            } else {
                json!({})
            };
            let completion = json!({"value": value, "asked": broker});
            self.operation("sampler", "list-offsets", Json::Null, completion);
        }
    }

    pub fn delete_below(&mut self, offset: i64) {
        self.start = self.start.max(offset);
        self.log.retain(|it| it.offset >= offset);
    }

    /// Deletes what is due on a leader whose clock is that far ahead.
    fn apply_retention(&mut self, ahead: i64) {
        let expired_if_sent_by = self.time + ahead - RETENTION_MS * 1_000_000 - SECOND / 10;
        let by_age = self.log.partition_point(|it| it.sent < expired_if_sent_by);
        let due = by_age.max(self.log.len().saturating_sub(RECORDS_KEPT));
        if due > 0 {
            self.delete_below(self.log[due - 1].offset + 1);
        }
    }

    fn compact(&mut self) {
        let all = self.log.clone();
        let replaces = |old: &Record, new: &Record| {
            new.record_key == old.record_key && new.offset > old.offset
        };
        self.log
            .retain(|old| !all.iter().any(|new| replaces(old, new)));
    }

    pub fn request_deletion(&mut self, before: i64) {
        let (request, process) = (json!({"key": KEY, "before": before}), self.next_number());
        self.operation(
            process,
            "delete-records",
            request.clone(),
            json!({"value": request}),
        );
    }

    fn delete_records(&mut self) {
        let before = self.rng.random_range(self.start..=self.end);
        self.request_deletion(before);
        self.delete_below(before);
    }

    /// A fault on the leader, with `during` between its effect and its healing.
    fn fault(&mut self, name: &str, mut value: Json, during: impl FnOnce(&mut Self)) {
        (value["fault"], value["id"]) = (name.into(), self.next_number().into());
        value["targets"] = json!([self.leader]);
        let mut steps = |cluster: &mut Self, steps: [&str; 2]| {
            for step in steps {
                value["step"] = step.into();
                cluster
                    .emit(json!({"process": "nemesis", "type": "info", "f": name, "value": value}));
            }
        };
        steps(self, ["asked", "effective"]);
        during(self);
        steps(self, ["healed", "verified"]);
        // Every broker is seen to catch up.
        self.sample_all();
        self.sample_all();
        self.time += 2 * SECOND;
        self.sample_all();
    }

    fn elect(&mut self) {
        (self.leader, self.epoch) = (self.leader % BROKERS + 1, self.epoch + 1);
    }

    fn fail_over(&mut self) {
        if self.features.acks_1 {
            let count = self.rng.random_range(1..4);
            let unreplicated = self.send(count);
            self.end = unreplicated[0].offset;
            self.log.truncate(self.log.len() - count);
        }
        self.fault("kill", json!({}), |cluster| {
            cluster.elect();
            cluster.send(4);
        });
    }

    fn jump_clock(&mut self) {
        let jump_ms = self.rng.random_range(-RETENTION_MS..3 * RETENTION_MS);
        let skew = json!({"skew": {"jump-ms": jump_ms, "drift-ppm": 0}});
        self.fault("clock", skew, |cluster| {
            cluster.send(1);
            if cluster.features.retention {
                cluster.apply_retention(jump_ms * 1_000_000);
            }
        });
    }

    fn move_leader(&mut self) {
        self.fault("reassign", json!({"partition": KEY}), |cluster| {
            cluster.send(1);
            cluster.elect();
        });
    }

    fn read(&mut self, f: &str, at: i64, result: Json, error: Option<&str>) {
        let request = json!({
            "key": KEY, "at": at, "read-committed": true, "asked": self.leader, "epoch": self.epoch,
        });
        let mut completion = json!({"value": request});
        for (name, value) in result.as_object().expect("fields") {
            completion["value"][name] = value.clone();
        }
        if let Some(code) = error {
            (completion["type"], completion["error"]) = ("fail".into(), json!({"code": code}));
        }
        let process = self.next_number();
        self.operation(process, f, request, completion);
    }

    /// A fetch that returns these records. Each has its value for a timestamp.
    pub fn fetch(&mut self, at: i64, records: &[Record]) {
        let next = records.last().map_or(at, |it| it.offset + 1);
        let records = records
            .iter()
            .map(|it| json!([it.offset, it.value, it.value, -1]));
        let result = json!({"records": Json::from_iter(records), "offset": next});
        self.read("fetch-at", at, result, None);
    }

    pub fn fetch_out_of_range(&mut self, at: i64) {
        self.read("fetch-at", at, json!({}), Some("OFFSET_OUT_OF_RANGE"));
    }

    pub fn search(&mut self, timestamp: i64, found: Record) {
        let result = json!({"end": self.end, "offset": found.offset, "timestamp": found.value});
        self.read("offset-for-time", timestamp, result, None);
    }

    fn read_at_random(&mut self) {
        let at = self.rng.random_range(self.start - 2..=self.end + 1).max(0);
        if !(self.start..=self.end).contains(&at) {
            return self.fetch_out_of_range(at);
        }
        let records = self.records_from(at);
        self.fetch(at, &records);
        if let Some(&first) = records.first() {
            self.search(first.value, first);
        }
    }

    /// Ends the run with a final read.
    pub fn finish(mut self) -> Sample {
        self.sample_all();
        let process = self.next_number();
        self.emit(json!({"process": process, "type": "invoke", "f": "drain"}));
        self.record_poll(process, &self.records_from(0));
        self.record_poll(process, &[]);
        let range = json!({KEY: [0, self.end]});
        self.emit(json!({"process": process, "type": "ok", "f": "drain", "value": range}));
        self.sample_all();
        self.sample
    }
}
