//! The preconditions that concern a partition's leaders and replicas.

use checker_analysis::Finding;
use checker_history::Outcome;
use checker_history::fault_effects::FaultEffect;

use super::{Condition, NO_FSYNC, WAS_POLLED};

pub const OTHER_LEADER: Condition = Condition::new(
    "other-leader",
    "broker {new} replaced broker {old} as the leader",
    |circumstances| circumstances.leaders().is_some_and(|(old, new)| old != new),
);
pub const SAME_EPOCH: Condition = Condition::new(
    "same-epoch",
    "the leader epoch was the same before and after",
    |circumstances| {
        let (terms, scope) = (circumstances.terms(), &circumstances.draft.scope);
        terms.at(scope.from.seq).is_some_and(|term| {
            term.epoch.is_some() && term.first.seq < scope.from.seq && scope.to.seq <= term.last.seq
        })
    },
);
pub const ELECTION: Condition = Condition::new(
    "election",
    "broker {new} was elected in between",
    |circumstances| circumstances.leaders().is_some(),
);
pub const NO_ELECTION: Condition = Condition::new(
    "no-election",
    "the leader was not seen to change or restart meanwhile",
    |circumstances| {
        let restarted = circumstances.draft.scope.spans_restart
            || circumstances
                .later_faults_of_leader()
                .any(|fault| fault.is_restart());
        circumstances.leaders().is_none() && !restarted && !JUST_ELECTED.holds(circumstances)
    },
);
pub const JUST_ELECTED: Condition = Condition::new(
    "just-elected",
    "a new leader was first seen within 3 s of it",
    |circumstances| {
        let (terms, at) = (circumstances.terms(), circumstances.draft.scope.to);
        terms.is_replicated(circumstances.history)
            && terms.responsible_for(at).is_some_and(|term| {
                terms.before(&term).is_some()
                    && at.time >= 0
                    && term.first.time.abs_diff(at.time) < 3_000_000_000
            })
    },
);
pub const ACKNOWLEDGED_LATE: Condition = Condition::new(
    "acknowledged-late",
    "the acknowledgement came after broker {new} had taken over",
    |circumstances| {
        let is_delayed = circumstances
            .faults_of_writer()
            .any(|fault| fault.is(&["delay-response", "latency", "pause", "zombie-client"]));
        let answered = if is_delayed || WAS_POLLED.holds(circumstances) {
            circumstances.draft.scope.from
        } else {
            circumstances.committed()
        };
        circumstances
            .draft
            .scope
            .change
            .is_some_and(|change| change.new.first.seq < answered.seq)
    },
);
pub const NEW_WAS_CUT_OFF: Condition = Condition::new(
    "new-was-cut-off",
    "broker {new} could not fetch from broker {old} when some of them were written",
    |circumstances| {
        let displaced = circumstances
            .draft
            .rewrite
            .iter()
            .flat_map(|records| &records.displaced)
            .map(|one| one.1);
        let mut sends = Vec::from_iter(
            displaced
                .filter(|one| one.acknowledged)
                .map(|one| (one.invoked, one.first.seq)),
        );
        if sends.is_empty() {
            sends.extend(
                circumstances
                    .writer()
                    .map(|op| (op.invoked, circumstances.committed().seq)),
            );
        }
        sends.dedup_by_key(|(sent, done)| (sent.seq, *done));
        let (old, new) = circumstances.leaders().unzip();
        new.is_some()
            && sends.iter().any(|&(sent, done)| {
                // A fetch that was waiting when the link was cut can still get its response.
                let by = sent.time.saturating_sub(100_000_000);
                let cuts = |at| {
                    circumstances
                        .faults(at, at)
                        .filter(|fault| fault.separates(old, new))
                };
                // One fault may take over from another.
                cuts(done).any(|last| {
                    last.began.time < by || cuts(last.began.seq).any(|first| first.began.time < by)
                })
            })
    },
);
pub const NEW_COULD_FETCH: Condition = Condition::new(
    "new-could-fetch",
    "broker {new} had 200 ms to fetch the first of them, with no fault in its way",
    |circumstances| {
        let (old, new) = circumstances.leaders().unzip();
        let by = circumstances.committed().time.saturating_add(200_000_000);
        let mut early = circumstances
            .faults_meanwhile()
            .filter(|fault| fault.began.time < by);
        // An unrecorded fault that has deposed the leader may have cut off its successor too.
        let knows_faults = !circumstances.sources.timeline.faults.is_empty();
        // After a reassignment, the new leader may not have been a replica at that time.
        let first_move = circumstances.history.first_move(circumstances.group.key);
        let was_replica = first_move.is_none_or(|seq| seq > circumstances.draft.scope.to.seq);
        knows_faults
            && was_replica
            && circumstances.committed().time >= 0
            && !early.any(|fault| {
                fault.separates(old, new)
                    || fault.separates(new, old)
                    || fault.effects.is_only(FaultEffect::Network)
                    || fault.is(&["slow-disk"]) && !NO_FSYNC.holds(circumstances)
            })
    },
);
pub const FOLLOWER_CUT_OFF: Condition = Condition::new(
    "follower-cut-off",
    "a fault kept a follower from fetching",
    |circumstances| {
        let at = circumstances.draft.scope.to.seq;
        let leader = circumstances.terms().at(at).map(|term| term.broker);
        circumstances
            .faults(at, at)
            .any(|fault| fault.separates(leader, None))
    },
);
pub const FIRST_LEADER: Condition = Condition::new(
    "first-leader",
    "the partition's first leader had not restarted or been replaced",
    |circumstances| {
        let (terms, at) = (circumstances.terms(), circumstances.draft.scope.to);
        let first = terms
            .responsible_for(at)
            .filter(|term| terms.before(term).is_none());
        first.is_some_and(|term| {
            !circumstances
                .faults(0, at.seq)
                .any(|fault| fault.is_restart() && fault.brokers().contains(&term.broker))
        })
    },
);
pub const EPOCHS_DIFFER: Condition = Condition::new(
    "epochs-differ",
    "the two records are of different leader epochs",
    |circumstances| differ_in_epochs(&circumstances.lead.finding),
);

pub(super) fn differ_in_epochs(finding: &Finding) -> bool {
    matches!(finding.epochs, Some([Some(one @ 0..), Some(other @ 0..)]) if one != other)
}
pub const ONE_LACKS_IT: Condition = Condition::new(
    "one-lacks-it",
    "one replica has nothing at that offset",
    |circumstances| circumstances.lead.finding.held.contains(&None),
);
pub const REPLICA_WAS_AWAY: Condition = Condition::new(
    "replica-was-away",
    "the broker with the old value was away when the key was deleted",
    |circumstances| {
        let broker = circumstances
            .lead
            .finding
            .broker
            .or(circumstances.lead.finding.served_by);
        let (from, to) = (
            circumstances.draft.scope.from.seq,
            circumstances.draft.scope.to.seq,
        );
        broker.is_some_and(|id| circumstances.absences(id, from, to).next().is_some())
    },
);
pub const REPLICA_LOST_POWER: Condition = Condition::new(
    "replica-lost-power",
    "the broker with the old value lost power between the deletion and the read",
    |circumstances| {
        let lead = circumstances.lead;
        let broker = lead.finding.broker.or(lead.finding.served_by);
        let ops = lead.ops.iter().map(|op| circumstances.history.op(*op));
        let read = ops.map(|op| op.completed.seq).max().unwrap_or_default();
        let mut faults = circumstances.faults(circumstances.draft.scope.from.seq, read);
        broker.is_some_and(|id| {
            faults.any(|fault| fault.is_power_loss() && fault.brokers().contains(&id))
        })
    },
);
pub const LEFT_BEFORE_ABORT: Condition = Condition::new(
    "left-before-abort",
    "one of the brokers went away during an aborted transaction that wrote the record's key",
    |circumstances| {
        let (history, finding) = (circumstances.history, &circumstances.lead.finding);
        let sends = history.ops().iter().flat_map(|op| {
            let keyed = history.keyed(op).into_iter();
            keyed.map(move |one| (op, one))
        });
        let sends =
            Vec::from_iter(sends.filter(|(_, one)| Some(one.key) == circumstances.group.key));
        let record = sends
            .iter()
            .find(|(_, one)| finding.held.contains(&Some(one.value)));
        sends.iter().any(|(op, one)| {
            let (from, to) = (op.invoked.seq, op.completed.seq);
            let brokers = finding.brokers.iter().flatten().copied();
            let mut absences = brokers.flat_map(|id| circumstances.absences(id, from, to));
            op.transactional
                && op.outcome == Outcome::Fail
                && record.is_some_and(|(_, own)| own.record_key == one.record_key)
                && absences.any(|away| away.effective.is_some_and(|effect| effect.seq > from))
        })
    },
);
