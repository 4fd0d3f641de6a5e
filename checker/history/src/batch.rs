//! The parsed events of one piece of a history file, before they are assembled into a history.
//!
//! Pieces are parsed independently on all cores, so keys, values other than small integers, and
//! errors are numbered within each batch. The [`crate::build::Builder`] takes the batches in file
//! order and renumbers them.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use serde_json::{Map, Value as Json};

use crate::events::{Detail, FaultStage};
use crate::short_text::ShortText;
use crate::{Audit, Function, KeyId, Keys, Process, Record, Run, RunKind, Sample, Values};

/// Nanoseconds by which times may go back.
pub(crate) const CLOCK_JITTER: i64 = 1_000_000;

/// The error number of an event without an error.
pub(crate) const NO_ERROR: u32 = u32::MAX;

/// The `type` of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventType {
    Invoke,
    Ok,
    Fail,
    Info,
}

/// The plain fields of an event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    pub(crate) index: Option<i64>,
    pub(crate) time: Option<i64>,
    pub(crate) process: Process,
    pub(crate) kind: EventType,
    pub(crate) function: Function,
}

/// The part of an event's value that is not already in the arenas.
#[derive(Debug)]
pub(crate) enum Payload {
    /// No value.
    None,
    /// Micro-ops or keys: at the end of the arenas.
    Data,
    /// JSON that has not been interpreted yet.
    Json(Json),
    Samples(Vec<Sample>),
    Ranges(Vec<(KeyId, i64, i64)>),
    Audits(Vec<Audit>),
    Nemesis {
        fault: String,
        id: String,
        step: FaultStage,
        value: Json,
    },
    Phase(String),
    Config(Map<String, Json>),
    Offsets {
        group: String,
        offsets: Vec<(KeyId, Option<i64>)>,
    },
}

/// The longest recently read list of one key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentList {
    /// The start of its text in the piece, after the opening bracket.
    pub text: usize,
    /// The length of its text, without the closing bracket; 0 if nothing was read yet.
    pub length: usize,
    /// Where its records begin in the batch.
    pub records: usize,
}

/// The fields that most events do not have.
#[derive(Debug)]
pub(crate) struct Extra {
    pub(crate) payload: Payload,
    pub(crate) detail: Option<Box<Detail>>,
}

/// One event.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) head: Head,
    /// It has a value: micro-ops or keys in the arenas, or what [`Extra`] holds.
    pub(crate) has_value: bool,
    /// One of its polls does not record its result.
    pub(crate) untold: bool,
    /// Its error's number within the batch; [`NO_ERROR`] if it has no error, or has further details
    /// that hold it.
    pub(crate) error: u32,
    /// Ends of its runs and records in the arenas.
    pub(crate) ends: (u32, u32),
    pub(crate) extra: Option<Box<Extra>>,
}

/// A cache of recently seen keys, by their text.
#[derive(Debug, Default)]
pub(crate) struct RecentKeys(Vec<Option<(ShortText, KeyId)>>);

impl RecentKeys {
    const BITS: u32 = 6;

    /// The key for that text, if it is cached.
    #[inline]
    pub(crate) fn get(&self, text: ShortText) -> Option<KeyId> {
        let (known, key) = (*self.0.get(text.slot(RecentKeys::BITS))?)?;
        (known == text).then_some(key)
    }

    /// Caches the key for that text.
    pub(crate) fn note(&mut self, text: ShortText, key: KeyId) {
        self.0.resize(1 << RecentKeys::BITS, None);
        self.0[text.slot(RecentKeys::BITS)] = Some((text, key));
    }
}

/// A summary of the order of a batch's event times.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Times {
    /// The lowest and the highest; none where no event has a time.
    pub(crate) span: Option<(i64, i64)>,
    /// The most by which the times go back.
    pub(crate) step_back: i64,
    /// An event has no index.
    pub(crate) unnumbered: bool,
}

/// Consecutive events.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) keys: Keys,
    pub(crate) values: Values,
    pub(crate) runs: Vec<Run>,
    pub(crate) records: Vec<Record>,
    pub(crate) events: Vec<Event>,
    /// Set once the batch is complete.
    pub(crate) times: Times,
    /// Distinct errors.
    pub(crate) errors: Vec<Json>,
    /// How often each unknown operation occurred.
    pub(crate) unknown: BTreeMap<String, u64>,
    /// The first of them that has sends or polls.
    pub(crate) unknown_with_messages: Option<String>,
    key_texts: FxHashMap<Vec<u8>, KeyId>,
    /// Recently seen keys.
    pub(crate) recent_keys: RecentKeys,
    /// By key, the most recently read list.
    recent_lists: Vec<RecentList>,
    error_texts: FxHashMap<Vec<u8>, u32>,
    runs_mark: usize,
    records_mark: usize,
    /// By key, the last micro-op that polled it, numbered from 1.
    polled: Vec<u32>,
    polls: u32,
    corrupt: Vec<(u32, String)>,
    sent_offsets: Vec<(String, Vec<(KeyId, i64)>)>,
    /// The event has a poll without a map of records.
    untold: bool,
}

impl Batch {
    /// Marks where the event's micro-ops begin.
    pub(crate) fn begin_event(&mut self) {
        self.runs_mark = self.runs.len();
        self.records_mark = self.records.len();
        self.corrupt.clear();
        self.sent_offsets.clear();
        self.untold = false;
    }

    /// Removes what the current event has added to the arenas.
    pub(crate) fn abandon_event(&mut self) {
        self.runs.truncate(self.runs_mark);
        self.forget_records(self.records_mark);
        self.corrupt.clear();
        self.sent_offsets.clear();
        self.untold = false;
    }

    /// Starts a poll micro-op.
    #[inline]
    pub(crate) fn begin_poll(&mut self) {
        self.polls += 1;
    }

    /// Marks the key as polled by the current micro-op, and returns whether it already was.
    #[inline]
    pub(crate) fn polled_before(&mut self, key: KeyId) -> bool {
        if key.at() >= self.polled.len() {
            self.polled.resize(key.at() + 1, 0);
        }
        std::mem::replace(&mut self.polled[key.at()], self.polls) == self.polls
    }

    /// The most recently read list of a key, in the same piece of the file.
    #[inline]
    pub(crate) fn recent_list(&self, key: KeyId) -> Option<RecentList> {
        self.recent_lists.get(key.at()).copied()
    }

    /// Remembers a list that was read of a key.
    #[inline]
    pub(crate) fn remember_list(&mut self, key: KeyId, recent: RecentList) {
        if key.at() >= self.recent_lists.len() {
            self.recent_lists
                .resize(key.at() + 1, RecentList::default());
        }
        self.recent_lists[key.at()] = recent;
    }

    /// Removes the records from `from` on, and clears the remembered lists.
    pub(crate) fn forget_records(&mut self, from: usize) {
        self.records.truncate(from);
        self.forget_lists();
    }

    /// Clears the remembered lists, whose positions are valid for only one piece of the file.
    pub(crate) fn forget_lists(&mut self) {
        self.recent_lists.clear();
    }

    /// The key written as these bytes, if they were seen before.
    pub(crate) fn known_key(&self, text: &[u8]) -> Option<KeyId> {
        self.key_texts.get(text).copied()
    }

    /// Interns the key `name`, which is written as these bytes.
    pub(crate) fn intern_key(&mut self, text: &[u8], name: &str) -> KeyId {
        let key = self.keys.intern(name);
        self.key_texts.insert(text.to_owned(), key);
        key
    }

    /// The number of the error written as these bytes, which is parsed on first use.
    pub(crate) fn error<F>(
        &mut self,
        text: &[u8],
        parse: impl FnOnce() -> Result<Json, F>,
    ) -> Result<u32, F> {
        if let Some(&error) = self.error_texts.get(text) {
            return Ok(error);
        }
        let json = parse()?;
        if json.is_null() {
            return Ok(NO_ERROR);
        }
        let error = self.errors.len() as u32;
        self.errors.push(json);
        self.error_texts.insert(text.to_owned(), error);
        Ok(error)
    }

    /// Adds a sent message, extending the previous run if it has the same key.
    #[inline]
    pub(crate) fn push_send(&mut self, key: KeyId, micro_op: u32, record: Record) {
        let start = self.records.len();
        self.records.push(record);
        let in_event = self.runs.len() > self.runs_mark;
        if let Some(last) = self.runs.last_mut().filter(|_| in_event) {
            let next = last.micro_op() + last.len;
            if last.kind == RunKind::Send && last.key == key && next == micro_op {
                last.len += 1;
                return;
            }
        }
        self.push_run(RunKind::Send, key, micro_op, start);
    }

    /// Adds a run of the records from `start` on.
    #[inline]
    pub(crate) fn push_run(&mut self, kind: RunKind, key: KeyId, micro_op: u32, start: usize) {
        let len = (self.records.len() - start) as u32;
        self.runs
            .push(Run::new(kind, key, micro_op, start as u32, len));
    }

    /// Records that the last record's payload did not match its checksum.
    pub(crate) fn note_corrupt(&mut self, why: String) {
        let position = self.records.len() - 1 - self.records_mark;
        self.corrupt.push((position as u32, why));
    }

    /// Records that a poll's result is missing.
    #[inline]
    pub(crate) fn note_missing_result(&mut self) {
        self.untold = true;
    }

    /// Records offsets that were sent to the transaction.
    pub(crate) fn note_sent_offsets(&mut self, group: String, offsets: Vec<(KeyId, i64)>) {
        self.sent_offsets.push((group, offsets));
    }

    /// Counts an operation with an unknown function.
    pub(crate) fn count_unknown(&mut self, name: &str) {
        match self.unknown.get_mut(name) {
            Some(count) => *count += 1,
            None => {
                self.unknown.insert(name.to_owned(), 1);
            }
        }
    }

    /// Completes the current event.
    pub(crate) fn finish_event(
        &mut self,
        head: Head,
        payload: Payload,
        mut error: u32,
        mut detail: Option<Box<Detail>>,
    ) {
        if !self.corrupt.is_empty() || !self.sent_offsets.is_empty() {
            let detail = detail.get_or_insert_default();
            detail.corrupt = std::mem::take(&mut self.corrupt);
            detail.sent_offsets = std::mem::take(&mut self.sent_offsets);
        }
        if let Some(detail) = &mut detail
            && error != NO_ERROR
        {
            detail.error = Some(self.errors[error as usize].clone());
            error = NO_ERROR;
        }
        let has_value = !matches!(payload, Payload::None);
        let plain = matches!(payload, Payload::None | Payload::Data) && detail.is_none();
        let extra = (!plain).then(|| Box::new(Extra { payload, detail }));
        self.push_event(head, has_value, error, extra);
    }

    /// Completes an event whose only content is micro-ops.
    #[inline]
    pub(crate) fn finish_data(&mut self, head: Head) {
        match self.corrupt.is_empty() && self.sent_offsets.is_empty() {
            true => self.push_event(head, true, NO_ERROR, None),
            false => self.finish_event(head, Payload::Data, NO_ERROR, None),
        }
    }

    #[inline]
    fn push_event(&mut self, head: Head, has_value: bool, error: u32, extra: Option<Box<Extra>>) {
        self.events.push(Event {
            head,
            has_value,
            untold: self.untold,
            error,
            ends: (self.runs.len() as u32, self.records.len() as u32),
            extra,
        });
    }

    /// Summarizes the event times, once the batch is complete.
    pub(crate) fn note_times(&mut self) {
        let mut times = Times::default();
        for head in self.events.iter().map(|event| event.head) {
            times.unnumbered |= head.index.is_none();
            let Some(time) = head.time else { continue };
            let (lowest, highest) = times.span.unwrap_or((time, time));
            times.step_back = times.step_back.max(highest.saturating_sub(time));
            times.span = Some((time.min(lowest), time.max(highest)));
        }
        self.times = times;
    }

    /// Empties the batch, keeping its allocations.
    pub(crate) fn clear(&mut self) {
        *self = Batch {
            runs: std::mem::take(&mut self.runs),
            records: std::mem::take(&mut self.records),
            events: std::mem::take(&mut self.events),
            recent_keys: std::mem::take(&mut self.recent_keys),
            ..Batch::default()
        };
        self.recent_keys.0.clear();
        self.runs.clear();
        self.records.clear();
        self.events.clear();
    }
}
