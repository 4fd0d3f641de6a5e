//! The readers of each state of a list.
//!
//! A state is identified by its last element, or `None` for the empty list. A null read in an
//! indeterminate transaction means that the result is unknown, so it is ignored.

use checker_history::{Op, OpId, Outcome, Run, RunKind};

/// Collects the reads of one key.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Pairs of the state's row and its reader.
    seen: Vec<(u32, u32)>,
}

impl Reads {
    /// Records one of an operation's runs, if it read a state; `last` is the number of its last
    /// element.
    pub fn note(&mut self, id: OpId, op: &Op, run: &Run, last: Option<u32>) {
        let known = match run.kind {
            RunKind::Read => matches!(op.outcome, Outcome::Ok | Outcome::Info),
            RunKind::ReadUnknown => op.outcome == Outcome::Ok,
            RunKind::Send | RunKind::Poll | RunKind::Assign | RunKind::Append => false,
        };
        let row = row(last) as u32;
        let before = self.seen.iter().rev();
        let mut own = before.take_while(|(_, reader)| *reader == id.0);
        if known && !own.any(|(other, _)| *other == row) {
            self.seen.push((row, id.0));
        }
    }

    /// Groups the readers by state, for a key with that many elements.
    pub fn settle(self, elements: usize) -> Readers {
        let mut starts = vec![0; elements + 2];
        for &(row, _) in &self.seen {
            starts[row as usize + 1] += 1;
        }
        for row in 0..=elements {
            starts[row + 1] += starts[row];
        }
        let mut readers = vec![0; self.seen.len()];
        // Filled from the back, each row's end becomes its start.
        let mut ends = starts[1..].to_vec();
        for &(row, reader) in self.seen.iter().rev() {
            let end = &mut ends[row as usize];
            *end -= 1;
            readers[*end as usize] = reader;
        }
        Readers { starts, readers }
    }
}

/// The readers of each state of one key, in rows: first the empty state, then one per element.
#[derive(Debug, Default)]
pub struct Readers {
    starts: Vec<u32>,
    readers: Vec<u32>,
}

impl Readers {
    /// The operations that read any state, each once, in their order.
    pub(super) fn all(&self) -> impl Iterator<Item = OpId> {
        let mut readers = self.readers.clone();
        readers.sort_unstable();
        readers.dedup();
        readers.into_iter().map(OpId)
    }

    /// The operations that read that state, by number, in their order.
    pub fn of_state(&self, last: Option<u32>) -> &[u32] {
        let row = row(last);
        &self.readers[self.starts[row] as usize..self.starts[row + 1] as usize]
    }
}

fn row(last: Option<u32>) -> usize {
    last.map_or(0, |number| number as usize + 1)
}
