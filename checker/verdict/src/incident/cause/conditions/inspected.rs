//! The preconditions that rest on what the harness has asked the cluster at the end of the run.

use super::leaders::differ_in_epochs;
use checker_analysis::Kind;
use checker_history::fault_effects::FaultEffect;

use super::transactions::has_late_produce;
use super::{Circumstances, Condition, DISK_INTACT, UNCLEAN_ELECTIONS};
use crate::incident::inspected::stored::{Ending, Logged, RefusedBatch, Stored, Transaction};
use crate::incident::inspected::{BatchKind, TransactionPhase};

/// A new coordinator has loaded its log within this time.
const LOADED_WITHIN_NS: i64 = 10_000_000_000;
/// After these, a broker may not know that it has been replaced.
const CUTS_OFF: &[FaultEffect] = &[
    FaultEffect::Partition,
    FaultEffect::PartialPartition,
    FaultEffect::Pause,
];

pub const COORDINATOR_MOVED: Condition = Condition::new(
    "coordinator-moved",
    "the coordinator changed at that time",
    |circumstances| {
        let coordinator = circumstances.inspected.coordinator.as_ref();
        coordinator.is_some_and(|one| one.has_moved(circumstances.span_of_coordinator))
    },
);
pub const COORDINATOR_MOVED_TWICE: Condition = Condition::new(
    "coordinator-moved-twice",
    "it changed at least twice",
    |circumstances| {
        let coordinator = circumstances.inspected.coordinator.as_ref();
        coordinator.is_some_and(|one| one.has_moved_twice(circumstances.span_of_coordinator))
    },
);
pub const COORDINATOR_MOVED_EARLIER: Condition = Condition::new(
    "coordinator-moved-earlier",
    "the coordinator had changed before",
    |circumstances| {
        let coordinator = circumstances.inspected.coordinator.as_ref();
        coordinator.is_some_and(|one| one.last_move_before(circumstances.lead.to).is_some())
    },
);
pub const COORDINATOR_NEW: Condition = Condition::new(
    "coordinator-new",
    "the coordinator had taken over within the last 10 s",
    |circumstances| {
        let coordinator = circumstances.inspected.coordinator.as_ref();
        let shown = circumstances.lead.to;
        let moved = coordinator.and_then(|one| one.last_move_before(shown));
        moved.is_some_and(|moved| shown.time.saturating_sub(moved.time) <= LOADED_WITHIN_NS)
    },
);

pub const ALL_RESPONDED: Condition =
    Condition::new("all-responded", "all brokers responded", |circumstances| {
        let reported = circumstances.inspected.reported.as_ref();
        reported.is_some_and(|reported| reported.state.silent.is_empty())
    });
pub const CLEAN_ELECTIONS: Condition = Condition::new(
    "clean-elections",
    "unclean leader elections are disabled",
    |circumstances| !UNCLEAN_ELECTIONS.holds(circumstances),
);
/// Otherwise a log may lack a record that it had committed, through no fault of a coordinator.
pub const LOGS_DURABLE: Condition = Condition::new(
    "logs-durable",
    "no disk fault, power loss or unclean election could take a committed record away",
    |circumstances| {
        let mut faults = circumstances.faults(0, u32::MAX);
        let replication_fails = circumstances.in_run(Kind::InconsistentOffsets)
            || circumstances.in_run(Kind::ReplicaDivergence);
        DISK_INTACT.holds(circumstances)
            && CLEAN_ELECTIONS.holds(circumstances)
            && !faults.any(|fault| fault.is_power_loss())
            && !replication_fails
    },
);
/// That suffices for evidence that is not read from a log at the end of the run.
pub const NO_EARLIER_POWER_LOSS: Condition = Condition::new(
    "no-earlier-power-loss",
    "no broker had lost power before",
    |circumstances| {
        let mut faults = circumstances.faults(0, circumstances.lead.to.seq);
        !faults.any(|fault| fault.is_power_loss())
    },
);
pub const NO_PRODUCE_FAULT: Condition = Condition::new(
    "no-produce-fault",
    "no fault had delayed or duplicated Produce requests",
    |circumstances| !has_late_produce(circumstances),
);

// Transactions.

pub const LEFT_OUT: Condition = Condition::new(
    "left-out",
    "a partition has the transaction's records without its marker, and the coordinator's log does \
     not list that partition",
    |circumstances| {
        is_unmarked(circumstances, |own, ending| {
            own.is_left_out(ending) == Some(true)
        })
    },
);
pub const UNMARKED_AND_CLEANED: Condition = Condition::new(
    "unmarked-and-cleaned",
    "a partition has the transaction's records without its marker, and the coordinator's log has \
     been compacted since",
    |circumstances| {
        is_unmarked(circumstances, |own, _| {
            matches!(own.logged, Logged::Cleaned)
        })
    },
);
pub const REFUSED_BY_DEPOSED_COORDINATOR: Condition = Condition::new(
    "refused-by-deposed-coordinator",
    "a fault had cut off or paused the broker that responded, and another coordinator had taken over",
    |circumstances| {
        let Some(broker) = circumstances.lead.finding.broker else {
            return false;
        };
        let coordinator = circumstances.inspected.coordinator.as_ref();
        let mut faults = circumstances.faults_of_writer();
        coordinator.is_some_and(|one| one.is_deposed(broker, circumstances.span_of_coordinator))
            && faults.any(|fault| fault.has_any(CUTS_OFF) && fault.brokers().contains(&broker))
    },
);
pub const NOT_LOGGED: Condition = Condition::new(
    "not-logged",
    "partitions have the transaction's records, and the coordinator's log lacks the transaction",
    |circumstances| {
        transaction(circumstances).is_some_and(|own| matches!(own.logged, Logged::Absent))
    },
);
pub const COMPLETED_WITHOUT_MARKER: Condition = Condition::new(
    "completed-without-marker",
    "the coordinator's log has the transaction as complete, with a partition that lacks its marker",
    |circumstances| {
        is_unmarked(circumstances, |own, ending| {
            let is_complete = matches!(
                own.logged,
                Logged::Found {
                    is_complete: true,
                    ..
                }
            );
            is_complete && own.is_left_out(ending) == Some(false)
        })
    },
);
pub const ABORT_MARKER_FOLLOWS: Condition = Condition::new(
    "abort-marker-follows",
    "in the leader's log, an abort marker follows the transaction's records",
    |circumstances| next_abort(circumstances).is_some_and(|ending| !ending.lacks_own_marker),
);
pub const NEXT_MARKER_ABORTS: Condition = Condition::new(
    "next-marker-aborts",
    "in the leader's log, the producer's next marker is an abort",
    |circumstances| next_abort(circumstances).is_some(),
);
pub const COORDINATOR_ALONE: Condition = Condition::new(
    "coordinator-alone",
    "the coordinator was the only in-sync replica of its partition, and min.insync.replicas is higher",
    |circumstances| {
        let inspected = circumstances.inspected;
        let both = inspected
            .coordinator
            .as_ref()
            .zip(inspected.reported.as_ref());
        circumstances.setting("min-isr").as_u64() > Some(1)
            && both.is_some_and(|(coordinator, reported)| coordinator.is_alone_at(reported.at))
    },
);
pub const FENCING_MARKER_FOLLOWS: Condition = Condition::new(
    "fencing-marker-follows",
    "an abort marker with a later epoch follows the transaction's records",
    |circumstances| {
        transaction(circumstances).is_some_and(|own| own.endings.iter().any(Ending::is_fenced))
    },
);
pub const STILL_PREPARED: Condition = Condition::new(
    "still-prepared",
    "at the end, its coordinator had decided the transaction, and not completed it",
    |circumstances| {
        use TransactionPhase::{PrepareAbort, PrepareCommit};
        matches!(
            final_phase(circumstances),
            Some(PrepareCommit | PrepareAbort)
        )
    },
);
/// In version 2 a decision raises the epoch, so records of that epoch are in the next transaction.
pub const NEXT_TRANSACTION_WRITTEN: Condition = Condition::new(
    "next-transaction-written",
    "a partition has that decision's marker, and then records of the producer's next transaction",
    |circumstances| {
        let inspection = circumstances.sources.inspection;
        let reported = circumstances.inspected.reported.as_ref();
        *circumstances.setting("transaction-version") == 2
            && reported.is_some_and(|reported| reported.has_records_after_marker(inspection))
    },
);
pub const NO_NEXT_TRANSACTION: Condition = Condition::new(
    "no-next-transaction",
    "no partition shows that the producer's next transaction had begun",
    |circumstances| !NEXT_TRANSACTION_WRITTEN.holds(circumstances),
);
/// A coordinator rightly waits while any partition of the transaction cannot store its marker.
pub const PARTITIONS_WHOLE: Condition = Condition::new(
    "partitions-whole",
    "no partition lacked a leader or an in-sync replica",
    |circumstances| {
        let reported = circumstances.inspected.reported.as_ref();
        let partitions = reported.map_or(&[][..], |reported| &reported.state.partitions);
        !partitions.is_empty()
            && partitions.iter().all(|partition| {
                partition.leader.is_some() && partition.isr.len() >= partition.replicas.len()
            })
    },
);

pub const NEXT_EPOCH_STORED: Condition = Condition::new(
    "next-epoch-stored",
    "the coordinator's log already had the producer's next epoch",
    |circumstances| epochs_behind(circumstances) == Some(1),
);
pub const OWN_EPOCH_STORED: Condition = Condition::new(
    "own-epoch-stored",
    "the producer's epoch was the newest in the coordinator's log",
    |circumstances| epochs_behind(circumstances) == Some(0),
);
pub const OWN_EPOCH_LOST: Condition = Condition::new(
    "own-epoch-lost",
    "the coordinator's log had only earlier epochs of the producer",
    |circumstances| epochs_behind(circumstances).is_some_and(|behind| behind < 0),
);
/// This shows the same after the cleaner has removed that record from the coordinator's log.
pub const SUCCESSOR_HAS_NEXT_EPOCH: Condition = Condition::new(
    "successor-has-next-epoch",
    "the next producer with that transactional id got the very next epoch",
    |circumstances| epochs_until_successor(circumstances) == Some(1),
);
/// After cleaning, this takes the place of [`NEXT_EPOCH_STORED`].
pub const REQUESTED_EPOCH_SKIPPED: Condition = Condition::new(
    "requested-epoch-skipped",
    "the producer had asked for its next epoch, and the next producer with that transactional id \
     got the epoch after that one",
    |circumstances| {
        circumstances.lead.failed_api() == Some("InitProducerId")
            && epochs_until_successor(circumstances) == Some(2)
    },
);

// Sequence numbers.

pub const LOG_OF_REFUSER: Condition = Condition::new(
    "log-of-refuser",
    "that log is the one of the broker that refused the batch",
    |circumstances| is_refused(circumstances, |batch| batch.is_of_refuser),
);
pub const RECENT_COPY_STORED: Condition = Condition::new(
    "recent-copy-stored",
    "the log has that batch, as one of its producer's last five",
    |circumstances| is_refused(circumstances, |batch| matches!(batch.copy, Some((_, true)))),
);
pub const FIRST_BATCH_OVERTAKEN: Condition = Condition::new(
    "first-batch-overtaken",
    "the log has later batches of that producer and epoch, but not this first one",
    |circumstances| {
        is_refused(circumstances, |batch| {
            let is_missing = batch.copy.is_none() && !batch.is_shortened;
            batch.sequence == 0 && is_missing && batch.ends.is_some()
        })
    },
);

// Committed offsets.

pub const COMMIT_STORED: Condition = Condition::new(
    "commit-stored",
    "the coordinator's log has the commit",
    |circumstances| has_commit(circumstances) == Some(true),
);
pub const COMMIT_NOT_STORED: Condition = Condition::new(
    "commit-not-stored",
    "the coordinator's log lacks the commit",
    |circumstances| has_commit(circumstances) == Some(false),
);

// Replicas.

pub const OUTSIDER_BEHIND: Condition = Condition::new(
    "outsider-behind",
    "a replica outside the ISR responds, and its log does not end where the leader's does",
    |circumstances| has_outsider_caught_up(circumstances) == Some(false),
);
pub const REPLICAS_DIVERGED_HERE: Condition = Condition::new(
    "replicas-diverged-here",
    "at the end, two replicas of the partition held records of different leader epochs at one of \
     those offsets",
    |circumstances| {
        let found = circumstances.sources.findings.get(Kind::ReplicaDivergence);
        found.iter().flat_map(|found| &found.listed).any(|finding| {
            let differ = differ_in_epochs(finding);
            let both = finding.offset.zip(circumstances.draft.offsets);
            let is_here = both.is_some_and(|(at, (first, last))| (first..=last).contains(&at));
            finding.key == circumstances.group.key && differ && is_here
        })
    },
);

fn transaction<'a>(circumstances: &Circumstances<'a>) -> Option<&'a Transaction<'a>> {
    match &circumstances.inspected.stored {
        Stored::Transaction(transaction) => Some(transaction),
        _ => None,
    }
}

/// The transaction's ending in the incident's partition, if the next marker there is an abort.
fn next_abort<'a>(circumstances: &Circumstances<'a>) -> Option<&'a Ending<'a>> {
    let name = circumstances.history.keys().name(circumstances.group.key?);
    let ending = transaction(circumstances)?
        .endings
        .iter()
        .find(|ending| ending.key == name)?;
    (ending.marker?.kind == BatchKind::Abort).then_some(ending)
}

fn epochs_behind(circumstances: &Circumstances) -> Option<i64> {
    match &circumstances.inspected.stored {
        Stored::Fenced(producer) => Some(producer.epochs_behind()),
        _ => None,
    }
}

/// By how much the epoch of the next transaction after a fenced one is higher.
fn epochs_until_successor(circumstances: &Circumstances) -> Option<i64> {
    let history = circumstances.history;
    let fenced = circumstances.writer()?;
    let own = history.detail(fenced)?;
    let (id, epoch) = own.producer?;
    let operations = history.ops().iter();
    let later = operations.filter(|op| op.invoked.seq > fenced.completed.seq);
    let details = later.filter_map(|op| history.detail(op));
    let mut of_same_id = details.filter(|other| other.transactional_id == own.transactional_id);
    let (next_id, next_epoch) = of_same_id.find_map(|other| other.producer)?;
    (next_id == id).then(|| next_epoch.saturating_sub(epoch))
}

/// Whether a partition that lacks the transaction's marker passes a test.
fn is_unmarked(circumstances: &Circumstances, test: fn(&Transaction, &Ending) -> bool) -> bool {
    transaction(circumstances).is_some_and(|own| {
        let mut endings = own.endings.iter();
        endings.any(|ending| ending.lacks_own_marker && test(own, ending))
    })
}

fn is_refused(circumstances: &Circumstances, test: fn(&RefusedBatch) -> bool) -> bool {
    matches!(&circumstances.inspected.stored, Stored::RefusedBatch(batch) if test(batch))
}

/// `None` if the coordinator's log cannot tell.
fn has_commit(circumstances: &Circumstances) -> Option<bool> {
    match &circumstances.inspected.stored {
        // Its marker decides whether a transaction's offset counts.
        Stored::Commit(commit) if commit.is_transactional && commit.record.is_some() => None,
        Stored::Commit(commit) => Some(commit.record.is_some()),
        _ => None,
    }
}

fn final_phase(circumstances: &Circumstances) -> Option<TransactionPhase> {
    let reported = circumstances.inspected.reported.as_ref()?;
    Some(reported.transaction?.phase())
}

fn has_outsider_caught_up(circumstances: &Circumstances) -> Option<bool> {
    let reported = circumstances.inspected.reported.as_ref()?;
    let (leader, outsider) = reported.leader_and_outsider()?;
    Some(leader.offset == outsider.offset)
}
