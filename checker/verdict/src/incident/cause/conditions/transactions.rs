//! The preconditions that concern the transaction of an incident.

use checker_analysis::Isolation;
use checker_analysis::Kind;
use checker_analysis::profile::before_kip_890;
use checker_analysis::timeline::Fault;
use checker_history::{Op, Outcome, RunKind};

use super::{Circumstances, Condition};

use crate::blame::delays_end_txn;
use crate::transactions::{error_code, is_fenced};

pub const PLAIN_SEND: Condition = Condition::new(
    "plain-send",
    "the send was no transaction",
    |circumstances| circumstances.writer().is_some_and(|op| !op.transactional),
);
pub const COMMITTED: Condition = Condition::new(
    "committed",
    "the transaction's commit was acknowledged",
    |circumstances| {
        circumstances
            .writer()
            .is_some_and(|op| op.transactional && op.outcome == Outcome::Ok)
    },
);
pub const ABORTED: Condition =
    Condition::new("aborted", "the transaction was aborted", |circumstances| {
        circumstances
            .writer()
            .is_some_and(|op| op.transactional && op.outcome == Outcome::Fail)
    });
pub const IN_DOUBT: Condition = Condition::new(
    "in-doubt",
    "the transaction's commit was not acknowledged",
    |circumstances| {
        circumstances
            .writer()
            .is_some_and(|op| op.transactional && op.outcome != Outcome::Ok)
    },
);
pub const FENCED: Condition =
    Condition::new("fenced", "its producer was fenced", |circumstances| {
        circumstances
            .writer()
            .is_some_and(|op| is_fenced(circumstances.history, op))
    });
pub const NOT_FENCED: Condition = Condition::new(
    "not-fenced",
    "its producer was not fenced",
    |circumstances| !FENCED.holds(circumstances),
);
pub const SERVED_BY_FORMER_FOLLOWER: Condition = Condition::new(
    "served-by-former-follower",
    "the broker that served it was a follower when the transaction ended",
    |circumstances| {
        let ended = circumstances.writer().map(|op| op.completed);
        let leader = ended.and_then(|at| circumstances.terms().responsible_for(at));
        let both = leader.zip(broker_that_served(circumstances));
        both.is_some_and(|(leader, server)| leader.broker != server)
    },
);
pub const UNKNOWN_TO_COORDINATOR: Condition = Condition::new(
    "unknown-to-coordinator",
    "the coordinator responded with INVALID_TXN_STATE",
    |circumstances| {
        circumstances
            .writer()
            .is_some_and(|op| error_code(circumstances.history, op) == Some("INVALID_TXN_STATE"))
    },
);
pub const TIMED_OUT: Condition = Condition::new(
    "timed-out",
    "it took longer than transaction.timeout.ms",
    |circumstances| {
        circumstances
            .writer()
            .zip(circumstances.history.transaction_timeout())
            .is_some_and(|(op, limit)| {
                i128::from(op.completed.time) - i128::from(op.invoked.time)
                    > limit.as_nanos().cast_signed()
            })
    },
);
pub const LATE_END_TXN: Condition = Condition::new(
    "late-end-txn",
    "the transaction version is below 2, and a fault had delayed EndTxn requests",
    |circumstances| {
        let mut earlier = circumstances.history.nemesis.iter();
        let until = circumstances.draft.scope.to.seq;
        before_kip_890(circumstances.history)
            && !circumstances.sources.facts.excuses_aborts
            && circumstances.writer().is_some_and(|op| op.transactional)
            && earlier.any(|step| step.at.seq < until && delays_end_txn(step))
    },
);
pub const TRANSACTION_VERSION_2: Condition = Condition::new(
    "transaction-version-2",
    "the transaction version is 2, in which the partitions' leaders begin a transaction",
    |circumstances| *circumstances.setting("transaction-version") == 2,
);
pub const LATE_PRODUCE: Condition = Condition::new(
    "late-produce",
    "the transaction version is below 2, and a fault had delayed or duplicated Produce requests",
    |circumstances| {
        before_kip_890(circumstances.history)
            && *circumstances.setting("transactions") == true
            && has_late_produce(circumstances)
    },
);
pub const NO_LATE_PRODUCE: Condition = Condition::new(
    "no-late-produce",
    "no fault had delayed or duplicated Produce requests",
    |circumstances| !LATE_PRODUCE.holds(circumstances),
);
pub const LATE_MARKER: Condition = Condition::new(
    "late-marker",
    "the transaction version is below 2, and a fault delayed or duplicated WriteTxnMarkers \
     requests during each of the transactions",
    |circumstances| {
        let delays_markers = |fault: &Fault| {
            fault.is(&["delay-request", "duplicate-request"])
                && fault.api().is_some_and(|api| api == "WriteTxnMarkers")
        };
        let met_late_marker = |op: &Op| {
            let mut faults = circumstances.faults(op.invoked.seq, op.completed.seq);
            op.transactional && faults.any(delays_markers)
        };
        before_kip_890(circumstances.history)
            && circumstances.writer().is_some_and(met_late_marker)
            && writers_of_findings(circumstances).all(met_late_marker)
    },
);
pub const MAY_HAVE_COMMITTED_BEFORE: Condition = Condition::new(
    "may-have-committed-before",
    "in that epoch, its producer may have committed an earlier transaction on that partition",
    |circumstances| follows_other_than(circumstances, Outcome::Fail),
);
pub const MAY_HAVE_ABORTED_BEFORE: Condition = Condition::new(
    "may-have-aborted-before",
    "in that epoch, its producer may have aborted an earlier transaction on that partition",
    |circumstances| follows_other_than(circumstances, Outcome::Ok),
);
pub const FOLLOWS_ABORT: Condition = Condition::new(
    "follows-abort",
    "its producer had aborted an earlier transaction on that partition",
    |circumstances| {
        let mut earlier = earlier_transactions(circumstances).into_iter();
        earlier.any(|one| one.outcome == Outcome::Fail)
    },
);
pub const READS_PAST_LSO: Condition = Condition::new(
    "reads-past-last-stable-offset",
    "consumers read past the last stable offset in this run",
    |circumstances| circumstances.in_run(Kind::ReadPastLso),
);
pub const HIDDEN_LATER: Condition = Condition::new(
    "hidden-later",
    "consumers that came later did not get it",
    |circumstances| {
        circumstances.completed(circumstances.polls.passed.last())
            > circumstances.completed(circumstances.polls.returned.last())
            && !circumstances.polls.returned.is_empty()
    },
);
pub const HIDDEN_AT_FIRST: Condition = Condition::new(
    "hidden-at-first",
    "consumers that came earlier did not get it",
    |circumstances| {
        circumstances
            .completed(circumstances.polls.passed.first())
            .is_some_and(|at| {
                Some(at) < circumstances.completed(circumstances.polls.returned.first())
            })
    },
);
pub const NEVER_HIDDEN: Condition = Condition::new(
    "never-hidden",
    "every consumer that reached its offset got it",
    |circumstances| circumstances.polls.passed.is_empty(),
);
pub const EPOCH_REUSED: Condition = Condition::new(
    "epoch-reused",
    "its producer committed a later transaction in the same epoch",
    |circumstances| {
        circumstances.draft.writer.is_some_and(|id| {
            let producer = |op| circumstances.history.detail(op).and_then(|of| of.producer);
            let own = producer(circumstances.history.op(id));
            own.is_some()
                && circumstances.history.ops()[id.at() + 1..]
                    .iter()
                    .any(|op| op.outcome == Outcome::Ok && producer(op) == own)
        })
    },
);

/// Of two replicas that were compared, the only one with a record, or the broker that responded to
/// a `read_committed` fetch. Otherwise the leader at the first poll of the message, if that came
/// after its transaction had ended.
pub(super) fn broker_that_served(circumstances: &Circumstances) -> Option<i64> {
    let lead = circumstances.lead;
    if lead.kind == Kind::ReplicaDivergence {
        let has_record = |replica: &usize| lead.finding.held[*replica].is_some();
        let holders = Vec::from_iter((0..2).filter(has_record));
        let [only] = holders[..] else { return None };
        return lead.finding.brokers.as_ref()?.get(only).copied();
    }
    if lead.kind == Kind::WrongFetch {
        let is_read_committed = lead.finding.isolation == Some(Isolation::ReadCommitted);
        return lead.finding.asked.filter(|_| is_read_committed);
    }
    let first_poll = circumstances
        .history
        .op(*circumstances.polls.returned.first()?);
    let is_later = first_poll.invoked.seq > circumstances.writer()?.completed.seq;
    let leader = circumstances
        .terms()
        .responsible_for(first_poll.completed)?;
    is_later.then_some(leader.broker)
}

/// The operations that wrote the messages of all the findings that lead to this diagnosis.
fn writers_of_findings<'a>(circumstances: &Circumstances<'a>) -> impl Iterator<Item = &'a Op> {
    let (facts, group) = (circumstances.sources.facts, circumstances.group);
    let findings = group.members.iter().filter(|finding| !finding.is_effect);
    findings.filter_map(move |finding| {
        let message = &facts.key(group.key?).messages[finding.message? as usize];
        Some(facts.history.op(message.writer()?))
    })
}

/// An earlier transaction of the writer's producer on the incident's partition.
struct Earlier {
    outcome: Outcome,
    is_of_same_epoch: bool,
}

fn earlier_transactions(circumstances: &Circumstances) -> Vec<Earlier> {
    let history = circumstances.history;
    let producer = |op: &Op| history.detail(op)?.producer;
    let Some(writer) = circumstances.draft.writer else {
        return Vec::new();
    };
    let Some((own_id, own_epoch)) = producer(history.op(writer)) else {
        return Vec::new();
    };
    let as_earlier = |op: &Op| {
        let (id, epoch) = producer(op)?;
        let mut sends = history.runs_of(op, RunKind::Send);
        let is_on_partition = sends.any(|run| Some(run.key) == circumstances.group.key);
        (id == own_id && is_on_partition).then_some(Earlier {
            outcome: op.outcome,
            is_of_same_epoch: epoch == own_epoch,
        })
    };
    let before = history.ops()[..writer.at()].iter();
    before.filter_map(as_earlier).collect()
}

/// Whether an earlier transaction of the writer's epoch did not end with this outcome.
fn follows_other_than(circumstances: &Circumstances, outcome: Outcome) -> bool {
    let mut earlier = earlier_transactions(circumstances).into_iter();
    earlier.any(|one| one.is_of_same_epoch && one.outcome != outcome)
}

/// Whether a fault has delayed or duplicated Produce requests.
pub(super) fn has_late_produce(circumstances: &Circumstances) -> bool {
    let mut faults = circumstances.faults(0, circumstances.lead.to.seq);
    faults.any(|fault| {
        fault.is(&["delay-request", "duplicate-request"])
            && fault.api().is_some_and(|api| api == "Produce")
    })
}
