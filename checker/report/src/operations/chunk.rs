//! A few thousand operations with all their messages, encoded for the page's script
//! (`templates/operations.js`) as JSON columns, compressed with zlib.

use std::borrow::Cow;
use std::io::Write as _;

use checker_base::text::{clip, in_words, message_value, visible};
use checker_history::{Function, History, Op, OpId, Outcome, ProcessId, Run, RunKind, Value};
use flate2::Compression;
use flate2::write::ZlibEncoder;
use rustc_hash::FxHashMap;
use serde::Serialize;

use crate::data::{ended, lookup};

/// Integers up to this size, and their differences, are exact in JavaScript.
const EXACT: u64 = 1 << 51;

/// A compressed block of operations.
#[derive(Serialize)]
pub struct Chunk {
    /// The number of operations.
    pub ops: usize,
    /// When the first and the last were invoked, in µs.
    pub invoked: Span,
    /// When the last one ended, in µs.
    pub until: i64,
    /// The range of their indexes, so that a search decompresses only chunks that may match.
    index: Span,
    /// The same for offsets.
    offset: Span,
    /// The same for values that are integers.
    value: Span,
    /// Whether any value is not an integer.
    texts: bool,
    /// The columns.
    #[serde(skip)]
    pub bytes: Vec<u8>,
}

/// The least and the greatest of some numbers.
pub type Span = Option<(i64, i64)>;

#[derive(Serialize)]
#[serde(untagged)]
enum Cell {
    /// The difference from the previous number in its lane.
    Delta(i64),
    /// Any other value, as displayed.
    Text(String),
}

/// A delta-encoded column. Numbers rise slowly within each lane, so the deltas compress well.
#[derive(Default, Serialize)]
#[serde(transparent)]
struct Deltas {
    cells: Vec<Cell>,
    #[serde(skip)]
    last: Vec<i64>,
    #[serde(skip)]
    span: Span,
}

impl Deltas {
    fn push(&mut self, lane: usize, number: i64) {
        let (least, most) = self.span.unwrap_or((number, number));
        self.span = Some((least.min(number), most.max(number)));
        if number.unsigned_abs() > EXACT {
            return self.cells.push(Cell::Text(number.to_string()));
        }
        if self.last.len() <= lane {
            self.last.resize(lane + 1, 0);
        }
        self.cells.push(Cell::Delta(number - self.last[lane]));
        self.last[lane] = number;
    }
}

/// `usize` columns other than counts are indexes into `words`.
#[derive(Default, Serialize)]
struct Columns<'a> {
    words: Vec<String>,
    // One entry for each operation.
    index: Deltas,
    invoked: Deltas,
    took: Vec<i64>,
    who: Vec<usize>,
    what: Vec<usize>,
    outcome: Vec<usize>,
    error: Vec<usize>,
    parts: Vec<usize>,
    // One for each part: what an operation did to one key.
    verb: Vec<usize>,
    key: Vec<usize>,
    messages: Vec<usize>,
    // One for each message; its lane is its key.
    offset: Deltas,
    value: Deltas,
    #[serde(skip)]
    known: FxHashMap<Cow<'a, str>, usize>,
    #[serde(skip)]
    texts: bool,
}

impl<'a> Columns<'a> {
    fn word(&mut self, word: Cow<'a, str>) -> usize {
        *self.known.entry(word).or_insert_with_key(|word| {
            self.words.push(visible(&clip(word, 300)));
            self.words.len() - 1
        })
    }

    fn add(&mut self, history: &'a History, clients: &'a [String], op: &Op, end: i64) {
        let words = [
            clients[op.process.at()].as_str().into(),
            history.function_name(op).into(),
            outcome(op.outcome).into(),
            history.error(op).map(in_words).unwrap_or_default().into(),
        ];
        let [who, what, outcome, error] = words.map(|word| self.word(word));
        let invoked = op.invoked.time.max(0) / 1_000;
        self.index.push(0, op.index);
        self.invoked.push(0, invoked);
        self.took.push(ended(op, end) / 1_000 - invoked);
        self.who.push(who);
        self.what.push(what);
        self.outcome.push(outcome);
        self.error.push(error);
        let mut runs = history.runs(op).to_vec();
        // A batch interleaves keys, but only the order within a key matters.
        if runs.iter().all(|run| run.kind == RunKind::Send) {
            runs.sort_by_key(|run| run.key.0);
        }
        let before = self.key.len();
        for part in runs.chunk_by(|a, b| a.kind == b.kind && a.key == b.key) {
            self.add_part(history, part);
        }
        self.parts.push(self.key.len() - before);
    }

    fn add_part(&mut self, history: &'a History, runs: &[Run]) {
        let verb = self.word(verb(runs[0].kind).into());
        let key = self.word(history.keys().name(runs[0].key).into());
        let before = self.value.cells.len();
        for record in runs.iter().flat_map(|run| history.records(run)) {
            match record.offset() {
                Some(offset) => self.offset.push(key, offset),
                None => self.offset.cells.push(Cell::Text(String::new())),
            }
            match record.value.as_integer() {
                Some(value) => self.value.push(key, value),
                None => {
                    self.texts = true;
                    self.value
                        .cells
                        .push(Cell::Text(shown(history, record.value)));
                }
            }
        }
        self.verb.push(verb);
        self.key.push(key);
        self.messages.push(self.value.cells.len() - before);
    }
}

fn shown(history: &History, value: Value) -> String {
    match value.is_null() {
        true => "unreadable".to_owned(),
        false => visible(&message_value(&history.values().json(value))),
    }
}

/// The name of each process. Each gets one lane, so one that both sends and polls is a `client`.
pub fn client_names(history: &History) -> Vec<String> {
    let mut roles: Vec<Option<Function>> = vec![None; history.process_count()];
    let ops = history.ops().iter();
    for op in ops.filter(|op| op.function.is_data()) {
        let known = roles[op.process.at()].get_or_insert(op.function);
        if *known != op.function {
            *known = Function::Txn;
        }
    }
    let name = |(id, role): (u32, Option<Function>)| {
        let process = history.process(ProcessId(id));
        role.map_or_else(|| lookup::process(process), |role| process.name_in(role))
    };
    (0..).zip(roles).map(name).collect()
}

fn outcome(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Ok => "ok",
        Outcome::Fail => "failed",
        Outcome::Info => "indeterminate",
        Outcome::Open => "never completed",
    }
}

fn verb(kind: RunKind) -> &'static str {
    match kind {
        RunKind::Send => "sent to",
        RunKind::Poll | RunKind::Read => "polled from",
        RunKind::Assign => "took",
        RunKind::Append => "appended to",
        RunKind::ReadUnknown => "tried to read",
    }
}

impl Chunk {
    /// Packs these operations of a history that ends at `end`, with its [`client_names`].
    pub fn of(history: &History, clients: &[String], ops: &[OpId], end: i64) -> Chunk {
        let (mut columns, mut until) = (Columns::default(), 0);
        for op in ops.iter().map(|id| history.op(*id)) {
            columns.add(history, clients, op, end);
            until = until.max(ended(op, end) / 1_000);
        }
        let text = serde_json::to_vec(&columns).expect("columns are JSON");
        // On digits, higher levels take several times as long for a few percent.
        let mut packer = ZlibEncoder::new(Vec::new(), Compression::new(3));
        let bytes = packer.write_all(&text).and_then(|()| packer.finish());
        Chunk {
            ops: ops.len(),
            invoked: columns.invoked.span,
            until,
            index: columns.index.span,
            offset: columns.offset.span,
            value: columns.value.span,
            texts: columns.texts,
            bytes: bytes.expect("memory can be written"),
        }
    }
}
