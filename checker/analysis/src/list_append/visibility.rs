//! Finds the reads that miss a transaction which a weak consistency model requires to be visible.
//!
//! A read shows exactly which appends to its list were visible. A model's rule is a pattern of
//! steps back from the reader: to a transaction that it saw, or to the previous one of its process.
//! A transaction counts as one operation, so one that is seen is seen whole.
//!
//! The missed writer and the reader form a cycle with one rw edge, so the search stays within one
//! component of the dependency graph.

use checker_history::{OpId, Outcome, Process, Run, RunKind};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::cycles::component::Component;
use crate::excuses::{Claim, Lack, Ruling};
use crate::findings::{Details, Findings, Role};
use crate::kind::Kind;
use crate::list_facts::Lists;

/// The search for one type in one component takes quadratic time, and gives up after reaching this
/// many transactions.
const REACHED_MAX: usize = 20_000_000;

/// One part of a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// To a transaction whose append it had read before the read in question.
    SeenEarlier,
    /// To a transaction whose append it read.
    Seen,
    /// To any earlier transaction of its process.
    Session,
    /// Any number of [`Step::Seen`].
    Causes,
    /// Any number of [`Step::Seen`] and [`Step::Session`].
    SessionCauses,
}

const PATTERNS: [(Kind, &[Step]); 8] = [
    (Kind::MissedSeenEarlier, &[Step::SeenEarlier]),
    (Kind::MissedSeen, &[Step::Seen]),
    (Kind::MissedCause, &[Step::Causes]),
    (Kind::MissedOwn, &[Step::Session]),
    (Kind::MissedReadBefore, &[Step::Session, Step::Seen]),
    (Kind::MissedWrittenBefore, &[Step::Seen, Step::Session]),
    (
        Kind::MissedReadByWriter,
        &[Step::Seen, Step::Session, Step::Seen],
    ),
    (Kind::MissedSessionCause, &[Step::SessionCauses]),
];

/// Each type, with the class of cycles that it forms.
pub(crate) fn kinds() -> impl Iterator<Item = (Kind, Kind)> {
    PATTERNS.into_iter().map(|(kind, steps)| {
        let has_session = steps.contains(&Step::Session) || steps.contains(&Step::SessionCauses);
        match has_session {
            true => (kind, Kind::GSingleItemProcess),
            false => (kind, Kind::GSingleItem),
        }
    })
}

/// What each transaction of a component knows of the others.
struct Knowledge<'l> {
    lists: &'l Lists<'l>,
    /// The writers whose appends it read, each with the position of the first such read.
    seen: FxHashMap<OpId, Vec<(OpId, usize)>>,
    /// The previous ok transaction of its process.
    previous: FxHashMap<OpId, OpId>,
}

/// A transaction that a pattern has reached.
#[derive(Clone, Copy)]
struct Reached {
    txn: OpId,
    /// The position of the entry from which it was reached.
    from: Option<usize>,
    /// It must be visible to the reader's micro-ops from this position on.
    since: usize,
}

/// Reports the first violation of each of these types in a component.
pub(super) fn find(lists: &Lists, component: &Component, kinds: &[Kind], findings: &mut Findings) {
    let history = lists.history;
    let txns: Vec<OpId> = component.operations().map(OpId).collect();
    let knowledge = Knowledge::of(lists, &txns);
    for (kind, steps) in PATTERNS
        .into_iter()
        .filter(|(kind, _)| kinds.contains(kind))
    {
        let mut readers = txns
            .iter()
            .filter(|id| history.op(**id).outcome == Outcome::Ok);
        let mut effort = 0;
        let missed = readers.find_map(|reader| {
            let is_over = effort > REACHED_MAX;
            (!is_over).then(|| knowledge.missed_by(*reader, steps, &mut effort))?
        });
        if missed.is_none() && effort > REACHED_MAX {
            let ruling = Ruling::NotJudged(Lack::SmallerComponents);
            findings.count_ruling(kind, 1, Claim::of_run(), ruling);
        }
        if let Some((append, chain)) = missed {
            findings.add(kind, append.key, || {
                Details::new(history)
                    .key(append.key)
                    .value(history.records(&append)[0].value)
                    .writer(chain.first().copied())
                    .op(chain.last().copied())
                    .named(Role::Txns, chain.iter().copied())
            });
        }
    }
}

impl<'l> Knowledge<'l> {
    /// `txns` are ascending.
    fn of(lists: &'l Lists, txns: &[OpId]) -> Self {
        let history = lists.history;
        let mut knowledge = Self {
            lists,
            seen: FxHashMap::default(),
            previous: FxHashMap::default(),
        };
        let mut latest = FxHashMap::default();
        for &id in txns {
            let op = history.op(id);
            let mut seen = Vec::new();
            let runs = history.runs(op).iter().enumerate();
            for (position, read) in runs.filter(|(_, run)| run.kind == RunKind::Read) {
                let elements = &lists.key(read.key).elements;
                let numbers = lists.numbers(read).iter();
                let writers = numbers.filter_map(|&number| elements[number as usize].writer());
                let others =
                    writers.filter(|writer| *writer != id && txns.binary_search(writer).is_ok());
                seen.extend(others.map(|writer| (writer, position)));
            }
            seen.sort_unstable();
            seen.dedup_by_key(|(writer, _)| *writer);
            knowledge.seen.insert(id, seen);
            // An unnamed process may be several processes.
            if history.process(op.process) != Process::Unknown {
                let previous = latest.get(&op.process);
                knowledge
                    .previous
                    .extend(previous.map(|previous| (id, *previous)));
                if op.outcome == Outcome::Ok {
                    latest.insert(op.process, id);
                }
            }
        }
        knowledge
    }

    /// An append that a reader had to see and did not, with the chain from its writer to the
    /// reader.
    fn missed_by(
        &self,
        reader: OpId,
        steps: &[Step],
        effort: &mut usize,
    ) -> Option<(Run, Vec<OpId>)> {
        let mut reached = vec![Reached {
            txn: reader,
            from: None,
            since: 0,
        }];
        let mut first = 0;
        for &step in steps {
            let end = reached.len();
            self.extend(&mut reached, first, step);
            first = end;
        }
        *effort += reached.len();
        let mut visible = (first..reached.len()).filter(|&at| reached[at].txn != reader);
        visible.find_map(|at| {
            let append = self.missed_append(reader, reached[at])?;
            let path = std::iter::successors(Some(at), |&at| reached[at].from);
            Some((append, path.map(|at| reached[at].txn).collect()))
        })
    }

    /// Appends what one step leads to from the entries since `first`.
    fn extend(&self, reached: &mut Vec<Reached>, first: usize, step: Step) {
        let is_repeated = matches!(step, Step::Session | Step::Causes | Step::SessionCauses);
        let follows_session = matches!(step, Step::Session | Step::SessionCauses);
        let end = if is_repeated {
            usize::MAX
        } else {
            reached.len()
        };
        let mut known = FxHashSet::default();
        let mut at = first;
        while at < end.min(reached.len()) {
            let txn = reached[at].txn;
            let seen = self.seen[&txn]
                .iter()
                .copied()
                .filter(|_| step != Step::Session);
            let previous = self.previous.get(&txn).filter(|_| follows_session);
            for (txn, position) in seen.chain(previous.map(|previous| (*previous, 0))) {
                if known.insert(txn) {
                    reached.push(Reached {
                        txn,
                        from: Some(at),
                        since: if step == Step::SeenEarlier {
                            position
                        } else {
                            0
                        },
                    });
                }
            }
            at += 1;
        }
    }

    fn missed_append(&self, reader: OpId, writer: Reached) -> Option<Run> {
        let (lists, history) = (self.lists, self.lists.history);
        let later = &history.runs(history.op(reader))[writer.since..];
        let is_missed = |append: &&Run| {
            let mut reads = later.iter().filter(|run| {
                run.key == append.key && matches!(run.kind, RunKind::Read | RunKind::ReadUnknown)
            });
            reads.any(|read| !lists.numbers(read).contains(&lists.appended(append)))
        };
        let mut appends = history.runs_of(history.op(writer.txn), RunKind::Append);
        appends.find(is_missed).copied()
    }
}
