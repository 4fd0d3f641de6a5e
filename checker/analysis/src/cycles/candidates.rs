//! Narrows down the operations that a cycle could pass through. Usually there are very few.
//!
//! An operation that only sends has no data dependencies. A read of its message closes a cycle only
//! if the message was read before it was sent, which its first reader would show. That leaves the
//! operations that read from operations which themselves read: transactions.

use checker_base::marks::Marks;
use checker_history::{KeyId, Op, OpId, RunKind};

use crate::facts::{Facts, NONE};

/// The operations from which every cycle of wr and real-time edges can be found; `None` if all
/// operations must be examined.
pub fn candidates(facts: &Facts) -> Option<Vec<u32>> {
    let ops = facts.history.ops();
    let mut reads_and_sends = Marks::none(ops.len());
    for (id, _) in facts.data_ops().filter(|(_, op)| does_both(facts, op)) {
        reads_and_sends.set(id.0);
    }
    let keys = facts.keys.iter().map(|key| {
        let mut marked = false;
        let mut messages = Marks::none(key.messages.len());
        for (number, message) in (0..).zip(&key.messages) {
            let (Some(writer), Some(reader)) = (message.writer(), message.first_reader()) else {
                continue;
            };
            if reads_and_sends.has(writer.0) {
                messages.set(number);
                marked = true;
            } else if ops[writer.at()].invoked.seq > ops[reader.at()].completed.seq {
                return None;
            }
        }
        Some(marked.then(|| places(facts, key.key, &messages)))
    });
    let places: Vec<Option<Marks>> = keys.collect::<Option<_>>()?;
    let reads_marked = |op: &Op| {
        let mut polls = facts.history.runs(op).iter();
        polls.any(|run| {
            let places = places[run.key.at()].as_ref();
            run.kind == RunKind::Poll
                && places.is_some_and(|marks| marks.has_any(run.start, run.len))
        })
    };
    let read = facts.data_ops().filter(|(_, op)| reads_marked(op));
    Some(read.map(|(OpId(id), _)| id).collect())
}

fn does_both(facts: &Facts, op: &Op) -> bool {
    let runs = facts.history.runs(op);
    let does = |kind: RunKind| runs.iter().any(|run| run.kind == kind);
    does(RunKind::Send) && does(RunKind::Poll)
}

/// The positions of the given messages among a key's polled records.
fn places(facts: &Facts, key: KeyId, messages: &Marks) -> Marks {
    let (_, numbers) = facts.read_of(key);
    let mut places = Marks::none(numbers.len());
    for (place, &number) in (0..).zip(numbers) {
        if number != NONE && messages.has(number) {
            places.set(place);
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cycles::{contradict, contradict_from};
    use crate::facts::Dialect;
    use checker_history::read::read_from;
    use checker_simulate::{Injection, Plan, generate};

    #[test]
    fn candidates_suffice_to_detect_a_cycle() {
        let (mut cycles, mut fewer) = (0, 0);
        for seed in 0..120 {
            let wanted = [
                Injection::G1c,
                Injection::G1cProcess,
                Injection::G1cRealtime,
            ];
            let plan = Plan {
                operations: 300,
                seed,
                transactions: [0.0, 0.05, 0.5][seed as usize % 3],
                inject: wanted.map(|injection| (injection, 0.001)).to_vec(),
                ..Plan::default()
            };
            let mut text = Vec::new();
            generate(&plan, &mut text).expect("written to memory");
            let history = read_from(&text[..], "a generated history").expect("well formed");
            for dialect in [Dialect::Own, Dialect::Jepsen] {
                let facts = Facts::derive(&history, dialect);
                let all: Vec<u32> = facts.data_ops().map(|(id, _)| id.0).collect();
                let count = all.len();
                let found = contradict_from(&facts, false, all);
                assert_eq!(contradict(&facts, false), found, "seed {seed}");
                cycles += usize::from(found);
                fewer += usize::from(candidates(&facts).is_some_and(|some| some.len() < count / 2));
            }
        }
        assert!(
            cycles > 20 && fewer > 20,
            "{cycles} cycles, {fewer} times fewer candidates"
        );
    }
}
