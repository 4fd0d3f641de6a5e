//! Facts about lists: the elements appended to each key, their writers, and their order.
//!
//! A key's version order is its longest read, without repetitions; every other read must be a
//! prefix of it (`orders`). If all reads are empty and a single element was appended, that element
//! is the order. Of several longest reads that contradict each other, the first one counts.

mod readers;

use checker_base::parallel;
use checker_history::arena::{self, Column};
use checker_history::{History, KeyId, Op, OpId, Outcome, Run, RunKind, Value};

use crate::facts::{NONE, Numbering, Shards, ValueSpan};
use readers::{Readers, Reads};

/// One element of one key.
#[derive(Clone, Copy, Debug)]
pub struct Element {
    /// The element's value.
    pub value: Value,
    /// The last operation that appended it, preferring one that may have committed, and then a
    /// completed one; [`NONE`] if it was never appended.
    pub writer: u32,
    /// How many micro-ops of distinct operations appended it.
    pub appends: u32,
    /// Its writer appended something after it to the same key, in the same transaction.
    pub intermediate: bool,
    /// Its writer may have committed: it is ok or indeterminate.
    pub possible: bool,
    /// Its index in the version order; [`NONE`] if it was not read.
    pub index: u32,
}

impl Element {
    /// The operation that appended it.
    pub fn writer(&self) -> Option<OpId> {
        (self.writer != NONE).then_some(OpId(self.writer))
    }
}

/// The facts about one key.
#[derive(Debug)]
pub struct KeyLists {
    /// The key.
    pub key: KeyId,
    /// Its elements, by number.
    pub elements: Vec<Element>,
    /// The version order: numbers of elements.
    pub order: Vec<u32>,
    /// The longest read, as a run and its operation.
    pub longest: Option<(OpId, Run)>,
    /// A failed transaction's read, if it is longer than all other reads.
    pub longest_failed: Option<Run>,
    /// The readers of each of its states.
    pub readers: Readers,
    numbering: Numbering,
}

/// Facts about all keys.
#[derive(Debug)]
pub struct Lists<'h> {
    /// The source history.
    pub history: &'h History,
    /// By key.
    pub keys: Vec<KeyLists>,
    number_of: Column<u32>,
}

impl<'h> Lists<'h> {
    /// Derives the facts, in parallel by key.
    pub fn derive(history: &'h History) -> Lists<'h> {
        let shards = Shards::of(history);
        let keys = parallel::each(shards.deal(history.keys().iter()), |keys| {
            let keys = keys.into_iter();
            let mut keys: Vec<_> = keys.map(|key| KeyRecords::new(history, key)).collect();
            let shard = keys.first().map(|key| shards.shard(key.lists.key));
            for (id, op) in history.iter().filter(|(_, op)| op.function.is_data()) {
                let runs = history.runs(op);
                for (at, run) in runs.iter().enumerate() {
                    // Sent and polled messages are not list elements.
                    if run.kind.is_of_lists() && Some(shards.shard(run.key)) == shard {
                        keys[shards.place(run.key)].add_run(history, id, op, at);
                    }
                }
            }
            keys.iter_mut().for_each(KeyRecords::settle);
            keys
        });
        let mut lists = Vec::with_capacity(history.keys().len());
        let in_order = shards.gather(keys).map(|key| {
            lists.push(key.lists);
            key.numbers
        });
        let number_of = Column::of_keys(in_order);
        Lists {
            history,
            keys: lists,
            number_of,
        }
    }

    /// The transactions, with their numbers.
    pub fn txns(&self) -> impl Iterator<Item = (OpId, &'h Op)> + use<'h> {
        self.history.iter().filter(|(_, op)| op.function.is_data())
    }

    /// The completed transactions that may have committed: ok and info.
    pub fn possible(&self) -> impl Iterator<Item = (OpId, &'h Op)> + use<'h> {
        self.txns()
            .filter(|(_, op)| matches!(op.outcome, Outcome::Ok | Outcome::Info))
    }

    /// Transactions that ended ok.
    pub(crate) fn committed(&self) -> impl Iterator<Item = (OpId, &'h Op)> + use<'h> {
        self.txns().filter(|(_, op)| op.outcome == Outcome::Ok)
    }

    /// The ok transactions that access a key more than once. No others can contradict themselves.
    pub(crate) fn revisiting(&self) -> Vec<OpId> {
        let revisits = |(_, op): &(OpId, &Op)| {
            let runs = self.history.runs(op);
            (1..runs.len()).any(|at| runs[..at].iter().any(|run| run.key == runs[at].key))
        };
        self.committed()
            .filter(revisits)
            .map(|(id, _)| id)
            .collect()
    }

    /// By key: whether an ok or info read is not a prefix of the longest read.
    pub(crate) fn contradicted(&self) -> Vec<bool> {
        let mut contradicted = vec![false; self.keys.len()];
        for (_, op) in self.possible() {
            for run in self.history.runs_of(op, RunKind::Read) {
                contradicted[run.key.at()] |= !self.is_prefix(run);
            }
        }
        contradicted
    }

    /// The key's facts.
    pub fn key(&self, key: KeyId) -> &KeyLists {
        &self.keys[key.at()]
    }

    /// The numbers of a run's elements.
    pub fn numbers(&self, run: &Run) -> &[u32] {
        self.number_of.of(run)
    }

    /// Whether a read is a prefix of the key's longest read.
    pub(crate) fn is_prefix(&self, run: &Run) -> bool {
        let longest = self.key(run.key).longest;
        let longest = longest.map_or(&[][..], |(_, longest)| self.numbers(&longest));
        let seen = self.numbers(run);
        // Repeated reads share storage, so most need no comparison.
        let same_place = seen.as_ptr() == longest.as_ptr() && seen.len() <= longest.len();
        same_place || longest.starts_with(seen)
    }

    /// By key: the first index in the version order of an element that a failed transaction
    /// appended; [`NONE`] if there is none.
    pub(crate) fn first_failed(&self) -> Vec<u32> {
        let mut first = vec![NONE; self.keys.len()];
        for (_, op) in self.txns().filter(|(_, op)| op.outcome == Outcome::Fail) {
            for run in self.history.runs_of(op, RunKind::Append) {
                let element = &self.key(run.key).elements[self.appended(run) as usize];
                let first = &mut first[run.key.at()];
                *first = element.index.min(*first);
            }
        }
        first
    }

    /// The number of an append's element.
    pub fn appended(&self, run: &Run) -> u32 {
        self.number_of.of(run)[0]
    }
}

/// A key whose elements are being numbered.
struct KeyRecords {
    lists: KeyLists,
    /// The element numbers of its records, parallel to [`arena::Arena::of_key`].
    numbers: [Vec<u32>; 2],
    /// The length of the prefix of stored read records that is known to be numbered.
    numbered: u32,
    reads: Reads,
}

impl KeyRecords {
    fn new(history: &History, key: KeyId) -> KeyRecords {
        let mut span = ValueSpan::default();
        for record in history.records.of_key(key).into_iter().flatten() {
            span.add(record.value.as_integer());
        }
        KeyRecords {
            lists: KeyLists {
                key,
                elements: Vec::new(),
                order: Vec::new(),
                longest: None,
                longest_failed: None,
                readers: Readers::default(),
                numbering: Numbering::new(&span),
            },
            numbers: history.records.beside(key, &NONE),
            numbered: 0,
            reads: Reads::default(),
        }
    }

    /// Processes the operation's run at position `at`.
    fn add_run(&mut self, history: &History, id: OpId, op: &Op, at: usize) {
        let (runs, key) = (history.runs(op), &mut self.lists);
        let run = &runs[at];
        let numbers = arena::beside_run(&mut self.numbers, run);
        // Earlier reads usually share all elements but the last.
        let (end, mut known) = (run.start + run.len, 0);
        if run.kind == RunKind::Read && run.start <= self.numbered {
            known = run.len.min(self.numbered - run.start) as usize;
            self.numbered = end.max(self.numbered);
        }
        let records = history.records(run).iter().zip(&mut *numbers).skip(known);
        for (record, number) in records.filter(|(_, number)| **number == NONE) {
            let next = key.elements.len() as u32;
            *number = key.numbering.number(record.value, next);
            if *number == next {
                key.elements.push(Element {
                    value: record.value,
                    writer: NONE,
                    appends: 0,
                    intermediate: false,
                    possible: false,
                    index: NONE,
                });
            }
        }
        self.reads.note(id, op, run, numbers.last().copied());
        match run.kind {
            RunKind::Append => {
                let element = &mut key.elements[numbers[0] as usize];
                element.appends += 1;
                let possible = matches!(op.outcome, Outcome::Ok | Outcome::Info);
                // A failed transaction wrote nothing that others can see.
                let overrides = op.outcome != Outcome::Open && (possible || !element.possible);
                if overrides || element.writer == NONE {
                    element.writer = id.0;
                    element.possible = possible;
                    let later = runs[at + 1..].iter();
                    element.intermediate = later
                        .into_iter()
                        .any(|r| r.kind == RunKind::Append && r.key == run.key);
                }
            }
            RunKind::Read => {
                let possible = matches!(op.outcome, Outcome::Ok | Outcome::Info);
                let known = match possible {
                    true => key.longest.map(|(_, longest)| longest),
                    false => key.longest_failed,
                };
                match possible {
                    _ if !is_longer(run, known) => {}
                    true => key.longest = Some((id, *run)),
                    false => key.longest_failed = Some(*run),
                }
            }
            RunKind::Send | RunKind::Poll | RunKind::Assign | RunKind::ReadUnknown => {}
        }
    }

    fn settle(&mut self) {
        let longest = self.lists.longest.map(|(_, longest)| longest);
        let failed = self.lists.longest_failed;
        self.lists.longest_failed = failed.filter(|run| is_longer(run, longest));
        let reads = std::mem::take(&mut self.reads);
        self.lists.readers = reads.settle(self.lists.elements.len());
        if let Some((_, run)) = self.lists.longest {
            self.lists
                .settle(arena::beside_run(&mut self.numbers, &run));
        } else if let [single] = &self.lists.possible_appends()[..] {
            self.lists.settle(&[*single]);
        }
    }
}

/// Whether a read is longer than `other`, if there is one.
fn is_longer(read: &Run, other: Option<Run>) -> bool {
    read.len > other.map_or(0, |other| other.len)
}

/// A list that a transaction read.
#[derive(Clone, Copy)]
pub(crate) struct Read {
    pub txn: OpId,
    pub run: Run,
}

impl KeyLists {
    /// The reads of this key by ok and indeterminate transactions, in the order of the history.
    pub(crate) fn reads(&self, history: &History) -> Vec<Read> {
        let reads_of = |txn: OpId| {
            let runs = history.runs_of(history.op(txn), RunKind::Read);
            let of_key = runs.filter(|run| run.key == self.key);
            of_key.map(move |&run| Read { txn, run })
        };
        self.readers.all().flat_map(reads_of).collect()
    }

    /// The elements that may be in the list although it was never read.
    fn possible_appends(&self) -> Vec<u32> {
        let numbers = 0..self.elements.len() as u32;
        numbers
            .filter(|&number| self.elements[number as usize].appends > 0)
            .collect()
    }

    fn settle(&mut self, list: &[u32]) {
        for &number in list {
            let element = &mut self.elements[number as usize];
            if element.index == NONE {
                element.index = self.order.len() as u32;
                self.order.push(number);
            }
        }
    }

    /// The element before an appended one; `None` for the empty list. An element that was never
    /// read came after everything that was read.
    pub fn before(&self, number: u32) -> Option<u32> {
        match self.elements[number as usize].index {
            NONE => self.order.last().copied(),
            0 => None,
            index => Some(self.order[index as usize - 1]),
        }
    }
}
