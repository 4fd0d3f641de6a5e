//! The preconditions of causes. Each is a fact that a reader can check in the history.

mod expiry;
mod inspected;
mod transactions;

use std::collections::BTreeMap;

use checker_analysis::Kind;
use checker_analysis::profile::elects_uncleanly;
use checker_history::fault_effects::FaultEffect;
use checker_history::{Acks, Function, KeyId, Outcome, RunKind, observation};

use super::{Circumstances, Condition};
use crate::blame::Grounds;
use crate::incident::leaders::has_one_replica;
use crate::incident::records::Fate;
pub use expiry::*;
pub use inspected::*;
pub use transactions::*;

// The run's settings.

pub const REPLICATED: Condition = Condition("the partition has several replicas", |it| {
    it.terms().is_replicated(it.history)
});
pub const ONE_REPLICA: Condition = Condition("the partition has one replica", |it| {
    has_one_replica(it.history)
});
pub const IDEMPOTENT: Condition = Condition("the producer is idempotent", |it| {
    *it.setting("idempotence") == true
});
pub const COMPACTED: Condition = Condition("the topic is compacted", |it| it.history.compacts());
pub const NOTHING_DELETED: Condition = Condition("no records were deleted or compacted", |it| {
    !it.history.deletes_records()
        && !it.history.compacts()
        && it.history.deletions().next().is_none()
});
pub const NOT_COMPACTED: Condition =
    Condition("the topic is not compacted", |it| !it.history.compacts());
pub const NO_FSYNC: Condition = Condition("replicas do not sync before they acknowledge", |it| {
    it.setting("durability") == "replicated"
});
pub const UNCLEAN_ELECTIONS: Condition = Condition("unclean leader elections are enabled", |it| {
    elects_uncleanly(it.history)
});
pub const SEEKS_BY_TIME: Condition = Condition(
    "consumers seek by time, and no poll has a gap within it",
    |it| {
        it.setting("simulation")
            .as_str()
            .is_some_and(|flags| flags.contains("--seek-by-time"))
            && !it.in_run(Kind::IntPollSkip)
    },
);

// The records.

pub const WRONG_OFFSET: Condition = Condition(
    "consumers agree with each other, but not with the acknowledged offsets",
    |it| it.draft.fate() == Some(Fate::WrongOffset),
);
pub const NOT_SERVED: Condition = Condition("the records are still in the log", |it| {
    it.draft.fate() == Some(Fate::NotServed)
});
pub const SOME_NOT_SERVED: Condition =
    Condition("some of the records are still in the log", |it| {
        it.rewrite(|records| records.fates.contains_key(&Fate::NotServed))
    });
pub const NOT_ON_LEADER: Condition = Condition("the leader's log was read, and lacks them", |it| {
    it.rewrite(|records| records.is_audited) && !SOME_NOT_SERVED.1(it)
});
pub const OFFSET_WAS_TAKEN: Condition = Condition(
    "the offset held another record before the send began, and still does",
    |it| it.draft.fate() == Some(Fate::NeverStored),
);
pub const NO_OFFSET: Condition = Condition("the client reported success without an offset", |it| {
    *it.setting("ignore-acked-offsets") != true
        && it.rewrite(|records| records.displaced.is_empty())
});
pub const ACKNOWLEDGED: Condition = Condition("the records were acknowledged", |it| {
    it.rewrite(|records| records.displaced.iter().any(|one| one.1.acknowledged))
});
pub const ONLY_POLLED: Condition = Condition(
    "records were polled, never acknowledged at those offsets, and then replaced",
    |it| {
        it.rewrite(|records| {
            !records.replacing.is_empty() && records.displaced.iter().all(|one| !one.1.acknowledged)
        })
    },
);
pub const WAS_POLLED: Condition = Condition("a consumer has polled the first of them", |it| {
    !it.polls.returned.is_empty()
});
pub const NEVER_POLLED: Condition = Condition("no consumer has polled the first of them", |it| {
    it.polls.returned.is_empty()
});
pub const TRUNCATED: Condition = Condition("the log went on from an earlier offset", |it| {
    is_truncated(it)
});
pub const HOLE: Condition = Condition("the log went on after them", |it| !is_truncated(it));
pub const BELOW_LOG_START: Condition = Condition("the log start offset moved past them", |it| {
    it.group
        .key
        .zip(it.draft.offsets)
        .is_some_and(|(key, (_, last))| {
            let log = it.sources.evidence.watermarks.of(key);
            log.log_start > Some(last) && !log.was_requested(last, u32::MAX)
        })
});
pub const YOUNG_TOMBSTONE: Condition = Condition(
    "the first is a tombstone, younger than delete.retention.ms",
    |it| it.has("tombstone"),
);
pub const FAILED_SUCCESSOR: Condition =
    Condition("a later write of its key failed or was aborted", |it| {
        it.has("failed-successor")
    });
pub const LATEST_VALUE: Condition = Condition("the first is the latest value of its key", |it| {
    it.has("record-key")
});
pub const CORRUPT: Condition = Condition("a record differs from what was sent", |it| {
    it.has("corrupt")
});

// Faults.

pub const REPLICAS_DIVERGE: Condition = Condition("the replicas hold different records", |it| {
    it.in_incident(Kind::ReplicaDivergence)
});
pub const ONLY_RECREATED_LOST: Condition = Condition(
    "only a topic that had been deleted and created again lost partitions",
    |it| {
        let lost = it.sources.findings.get(Kind::LostPartition);
        let mut keys = lost
            .iter()
            .flat_map(|found| &found.listed)
            .map(|one| one.key);
        keys.all(|key| key.is_some_and(|key| it.history.keys().name(key).contains(".recreated-")))
    },
);
pub const AFTER_RESTART: Condition =
    Condition("it showed only after all brokers were restarted", |it| {
        it.draft.scope.follows_restart
    });
pub const BEFORE_ANY_FAULT: Condition = Condition("no fault had been injected yet", |it| {
    it.faults(0, it.draft.scope.to.seq).next().is_none()
        && !it.draft.scope.spans_restart
        && it.history.config.contains_key("nemesis")
});
pub const DURING_FAULT: Condition = Condition(
    "a fault was in effect, so that requests may have been retried",
    |it| it.faults_meanwhile().next().is_some(),
);
pub const SEND_MET_FAULT: Condition = Condition(
    "a fault overlapped the send, so that it may have been retried",
    |it| it.faults_of_writer().next().is_some(),
);
pub const SERVICE_FAILED: Condition =
    Condition("a supporting service had a fault during the send", |it| {
        it.faults_of_writer().any(|fault| fault.is_of_service())
    });
pub const UPLOAD_STOPPED: Condition = Condition(
    "a fault hit requests to an object store during the send",
    |circumstances| {
        circumstances
            .faults_of_writer()
            .any(|fault| fault.is_of_http())
    },
);
pub const EARLIER_CRASH: Condition = Condition("a broker had crashed before", |it| {
    it.faults(0, it.committed().seq)
        .any(|fault| fault.is_crash())
});
pub const RESTART_BETWEEN: Condition = Condition("a broker restarted in between", |it| {
    it.draft.scope.spans_restart || it.faults_meanwhile().any(|fault| fault.is_restart())
});
pub const DISK_DAMAGED: Condition = Condition("a fault had damaged a disk", |it| {
    is_disk_damaged(it, &["bit-flip", "truncation", "torn-writes"])
});
pub const DISK_INTACT: Condition = Condition("no fault damaged synced data", |it| {
    !is_disk_damaged(it, &["bit-flip", "truncation", "read-error", "new-disk"])
});
pub const LEADER_LOST_POWER: Condition = Condition(
    "the broker that lacks them lost power after they were written",
    |it| {
        it.later_faults_of_leader()
            .any(|fault| fault.is_power_loss())
    },
);
pub const LEADER_CRASHED: Condition =
    Condition("the broker crashed after it had acknowledged them", |it| {
        it.later_faults_of_leader().any(|fault| fault.is_crash())
    });
pub const LEADER_RESTARTED: Condition = Condition(
    "the broker that lacks them restarted without losing power",
    |it| it.later_faults_of_leader().any(|fault| fault.is_restart()) && !LEADER_LOST_POWER.1(it),
);

// Leaders.

pub const OTHER_LEADER: Condition =
    Condition("broker {new} replaced broker {old} as the leader", |it| {
        it.leaders().is_some_and(|(old, new)| old != new)
    });
pub const SAME_EPOCH: Condition =
    Condition("the leader epoch was the same before and after", |it| {
        let (terms, scope) = (it.terms(), &it.draft.scope);
        terms.at(scope.from.seq).is_some_and(|term| {
            term.epoch.is_some() && term.first.seq < scope.from.seq && scope.to.seq <= term.last.seq
        })
    });
pub const ELECTION: Condition = Condition("broker {new} was elected in between", |it| {
    it.leaders().is_some()
});
pub const NO_ELECTION: Condition = Condition(
    "the leader was not seen to change or restart meanwhile",
    |it| {
        let restarted = it.draft.scope.spans_restart
            || it.later_faults_of_leader().any(|fault| fault.is_restart());
        it.leaders().is_none() && !restarted && !JUST_ELECTED.1(it)
    },
);
pub const JUST_ELECTED: Condition =
    Condition("a new leader was first seen within 3 s of it", |it| {
        let (terms, at) = (it.terms(), it.draft.scope.to);
        terms.is_replicated(it.history)
            && terms.responsible_for(at).is_some_and(|term| {
                terms.before(&term).is_some()
                    && at.time >= 0
                    && term.first.time.abs_diff(at.time) < 3_000_000_000
            })
    });
pub const ACKNOWLEDGED_LATE: Condition = Condition(
    "the acknowledgement came after broker {new} had taken over",
    |it| {
        let is_delayed = it
            .faults_of_writer()
            .any(|fault| fault.is(&["delay-response", "latency", "pause", "zombie-client"]));
        let answered = if is_delayed || WAS_POLLED.1(it) {
            it.draft.scope.from
        } else {
            it.committed()
        };
        it.draft
            .scope
            .change
            .is_some_and(|change| change.new.first.seq < answered.seq)
    },
);
pub const NEW_WAS_CUT_OFF: Condition = Condition(
    "broker {new} could not fetch from broker {old} when some of them were written",
    |it| {
        let displaced = it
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
            sends.extend(it.writer().map(|op| (op.invoked, it.committed().seq)));
        }
        sends.dedup_by_key(|(sent, done)| (sent.seq, *done));
        let (old, new) = it.leaders().unzip();
        new.is_some()
            && sends.iter().any(|&(sent, done)| {
                // A fetch that was waiting when the link was cut can still get its response.
                let by = sent.time.saturating_sub(100_000_000);
                let cuts = |at| it.faults(at, at).filter(|fault| fault.separates(old, new));
                // One fault may take over from another.
                cuts(done).any(|last| {
                    last.began().time < by
                        || cuts(last.began().seq).any(|first| first.began().time < by)
                })
            })
    },
);
pub const NEW_COULD_FETCH: Condition = Condition(
    "broker {new} had 200 ms to fetch the first of them, with no fault in its way",
    |it| {
        let (old, new) = it.leaders().unzip();
        let by = it.committed().time.saturating_add(200_000_000);
        let mut early = it
            .faults_meanwhile()
            .filter(|fault| fault.began().time < by);
        it.committed().time >= 0
            && !early.any(|fault| {
                fault.separates(old, new)
                    || fault.separates(new, old)
                    || fault.fault.effects.is_only(FaultEffect::Network)
                    || fault.is(&["slow-disk"]) && !NO_FSYNC.1(it)
            })
    },
);
pub const FOLLOWER_CUT_OFF: Condition = Condition("a fault kept a follower from fetching", |it| {
    let at = it.draft.scope.to.seq;
    let leader = it.terms().at(at).map(|term| term.broker);
    it.faults(at, at).any(|fault| fault.separates(leader, None))
});
pub const ONLY_FOLLOWER_HIT: Condition = Condition(
    "the fault hit a follower, and no leader was elected during it",
    |it| {
        DURING_FAULT.1(it)
            && it.faults_meanwhile().all(|fault| {
                fault.fault.window.leader_changes == 0
                    && fault.fault.steps(it.history).any(|step| {
                        step.value["role"]
                            .as_str()
                            .is_some_and(|role| role.contains("follower"))
                    })
            })
    },
);
pub const FIRST_LEADER: Condition = Condition(
    "the partition's first leader had not restarted or been replaced",
    |it| {
        let (terms, at) = (it.terms(), it.draft.scope.to);
        let first = terms
            .responsible_for(at)
            .filter(|term| terms.before(term).is_none());
        first.is_some_and(|term| {
            !it.faults(0, at.seq)
                .any(|fault| fault.is_restart() && fault.brokers().contains(&term.broker))
        })
    },
);
pub const EPOCHS_DIFFER: Condition =
    Condition("the two records are of different leader epochs", |it| {
        let [one, other] = [0, 1].map(|at| it.lead.details["epochs"][at].as_u64());
        one.zip(other).is_some() && one != other
    });
pub const ONE_LACKS_IT: Condition = Condition("one replica has nothing at that offset", |it| {
    (0..2).any(|at| it.lead.details["epochs"][at].is_null())
});
pub const REPLICA_WAS_AWAY: Condition = Condition(
    "the broker with the old value was away when the key was deleted",
    |it| {
        let broker = it.lead.field("broker").or(it.lead.field("served-by"));
        let (from, to) = (it.draft.scope.from.seq, it.draft.scope.to.seq);
        broker.is_some_and(|id| it.absences(id, from, to).next().is_some())
    },
);
pub const REPLICA_LOST_POWER: Condition = Condition(
    "the broker with the old value lost power between the deletion and the read",
    |circumstances| {
        let lead = circumstances.lead;
        let broker = lead.field("broker").or(lead.field("served-by"));
        let ops = lead.ops.iter().map(|op| circumstances.history.op(*op));
        let read = ops.map(|op| op.completed.seq).max().unwrap_or_default();
        let mut faults = circumstances.faults(circumstances.draft.scope.from.seq, read);
        broker.is_some_and(|id| {
            faults.any(|fault| fault.is_power_loss() && fault.brokers().contains(&id))
        })
    },
);
pub const LEFT_BEFORE_ABORT: Condition = Condition(
    "one of the brokers went away during an aborted transaction that wrote the record's key",
    |it| {
        let (history, details) = (it.history, &it.lead.details);
        let held = [0, 1].map(|at| history.values().find(&details["values"][at]));
        let sends = history.ops().iter().flat_map(|op| {
            let keyed = history.keyed(op).into_iter();
            keyed.map(move |one| (op, one))
        });
        let sends = Vec::from_iter(sends.filter(|(_, one)| Some(one.key) == it.group.key));
        let record = sends
            .iter()
            .find(|(_, one)| held.contains(&Some(one.value)));
        sends.iter().any(|(op, one)| {
            let (from, to) = (op.invoked.seq, op.completed.seq);
            let brokers = (0..2).filter_map(|at| details["brokers"][at].as_i64());
            let mut absences = brokers.flat_map(|id| it.absences(id, from, to));
            op.transactional
                && op.outcome == Outcome::Fail
                && record.is_some_and(|(_, own)| own.record_key == one.record_key)
                && absences.any(|away| away.fault.effective > Some(from))
        })
    },
);

// High watermarks and reads.

pub const POLLED_FIRST: Condition = Condition("a consumer had polled that offset before", |it| {
    it.completed(it.polls.returned.first())
        .is_some_and(|at| at < it.lead.to.seq)
});
pub const ONLY_LSO: Condition = Condition("the high watermark covered that offset", |it| {
    it.lead.details["field"] == "lso"
});
pub const LAGS_LONG: Condition = Condition(
    "it stayed at that offset for over a second, with no fault in effect",
    |it| {
        let mut same = it
            .group
            .members
            .iter()
            .filter(|one| one.field("high-watermark") == it.lead.field("high-watermark"));
        let later = same.find(|one| one.to.time.saturating_sub(it.lead.from.time) > 1_000_000_000);
        later.is_some_and(|one| it.faults(it.lead.from.seq, one.to.seq).next().is_none())
    },
);
pub const CAUGHT_UP_SOON: Condition = Condition("it lagged for less than 3 s", |it| {
    it.group
        .members
        .iter()
        .all(|one| one.to.time.saturating_sub(it.lead.to.time) < 3_000_000_000)
});
pub const NOT_YET_POLLED: Condition = Condition("no consumer had polled that offset yet", |it| {
    !POLLED_FIRST.1(it)
});
pub const KEPT: Condition = Condition(
    "an excluded record had been acknowledged, and was polled afterwards",
    |it| {
        // One that was still being sent may have been lost, and stored again by a retry.
        let was_acknowledged = it
            .writer()
            .is_some_and(|op| op.outcome == Outcome::Ok && op.completed.seq < it.lead.to.seq);
        (was_acknowledged || it.in_incident(Kind::StaleWatermark))
            && it.completed(it.polls.returned.last()) > Some(it.lead.to.seq)
    },
);
pub const NOT_YET_ACKNOWLEDGED: Condition = Condition(
    "consumers had polled records that acks=all had not acknowledged",
    |it| {
        it.history.acks() == Some(Acks::All)
            && it.in_incident(Kind::VisibleAboveWatermark)
            && !it.in_incident(Kind::StaleWatermark)
            && *it.setting("transactions") != true
    },
);
pub const CONSUMERS_SKIP: Condition = Condition(
    "consumers missed records of this partition that compaction must keep",
    |it| {
        let skips = [Kind::PollSkip, Kind::IntPollSkip].map(|kind| it.sources.findings.get(kind));
        skips
            .iter()
            .flatten()
            .flat_map(|found| &found.listed)
            .any(|one| one.key == it.group.key)
    },
);
pub const EQUAL_TIMESTAMP: Condition = Condition(
    "the skipped record has exactly the requested timestamp, and the returned one has another",
    |it| {
        it.lead.field("timestamp") == it.lead.field("requested")
            && it.lead.field("returned-timestamp") != it.lead.field("requested")
    },
);
pub const FOUND_NOTHING: Condition = Condition("the search found no record at all", |it| {
    !it.has("returned")
});
pub const BEGINNING_DELETED: Condition =
    Condition("the log start offset had moved before the search", |it| {
        let (history, key, shown) = (it.history, it.group.key, it.lead.to.seq);
        let mut samples = history.samples.iter().filter(|one| Some(one.key) == key);
        let mut deletions = history.deletions().filter(|one| Some(one.key) == key);
        samples.any(|one| one.log_start > Some(0) && history.op(one.op).completed.seq < shown)
            || deletions.any(|one| one.op.outcome == Outcome::Ok && one.op.invoked.seq < shown)
    });
pub const POLLED_LATER: Condition = Condition("a consumer polled that record afterwards", |it| {
    it.completed(it.polls.returned.last()) > Some(it.lead.to.seq)
});
pub const BACK_TO_START: Condition = Condition(
    "the consumer went back to the first offset, and nothing was lost",
    |it| {
        it.sources.evidence.claims.is_empty()
            && it.lead.ops.last().is_some_and(|op| {
                it.history
                    .runs_of(it.history.op(*op), RunKind::Poll)
                    .filter(|run| Some(run.key) == it.group.key)
                    .any(|run| {
                        it.history
                            .records(run)
                            .first()
                            .is_some_and(|first| first.offset == 0)
                    })
            })
    },
);
pub const RETRIED: Condition = Condition("the batch had been sent before", |it| {
    it.lead.details["retry"] == true
});
pub const FIRST_ATTEMPT: Condition =
    Condition("the client did not report the batch as a retry", |it| {
        !RETRIED.1(it)
    });
pub const NO_ERROR_INJECTED: Condition = Condition(
    "no error code was injected, by which a later batch could have overtaken it",
    |it| {
        !it.faults(0, it.lead.to.seq)
            .any(|fault| fault.is(&["error-code"]))
    },
);
pub const BOTH_POLLED: Condition = Condition("one consumer polled both copies", |it| {
    it.group
        .key
        .zip(it.lead.message)
        .is_some_and(|message| polls_twice(it, message))
});
pub const UNDER_REPLICATED: Condition = Condition("a partition stayed under-replicated", |it| {
    let listed = |field| brokers_listed(it, field);
    listed("isr").is_some() && listed("isr") < listed("replicas")
});
pub const TOO_MANY_REPLICAS: Condition = Condition(
    "Metadata lists more replicas than there are brokers",
    |it| {
        let brokers = it.setting("brokers").as_u64();
        brokers.is_some() && brokers_listed(it, "replicas") > brokers
    },
);
pub const ADDED_AND_REMOVED: Condition = Condition(
    "every failed recovery is a reassignment that both adds and removes one broker",
    |circumstances| {
        let mut recoveries = circumstances.group.of_kind(Kind::NotWhole);
        recoveries.all(|recovery| recovery.details[observation::ADDED_AND_REMOVED].is_array())
    },
);
pub const LOG_UNREADABLE: Condition = Condition("its error says that its log is corrupt", |it| {
    it.group
        .members
        .iter()
        .filter_map(|one| one.details["message"].as_str())
        .any(|text| text.to_lowercase().contains("corrupt"))
});

// Groups and applications.

pub const OFFSET_RETURNS: Condition = Condition(
    "a later OffsetFetch returned the higher offset again, without a commit",
    |it| {
        let later = it.history.group_offsets.iter().filter(|one| {
            it.history.op(one.op).completed.seq > it.lead.to.seq
                && it.lead.details["group"] == one.group
        });
        let mut fetches =
            later.take_while(|one| it.history.op(one.op).function == Function::FetchOffsets);
        it.group.key.is_some_and(|key| {
            fetches.any(|one| one.offsets.contains(&(key, it.lead.field("from"))))
        })
    },
);
pub const BROKERS_FAILED: Condition =
    Condition("the brokers failed the harness's own clients too", |it| {
        it.grounds == Some(Grounds::BrokersFailed)
    });
pub const END_TXN_DELAYED: Condition =
    Condition("EndTxn requests were delayed or duplicated", |it| {
        it.grounds == Some(Grounds::LateEndTxn)
    });
pub const MAY_ABORT: Condition = Condition("the application promises exactly-once", |it| {
    it.grounds == Some(Grounds::AbortedOffsets)
});
pub const IS_SOURCE: Condition =
    Condition("the application has listed these records as sent", |it| {
        it.history.sent_by_source().is_some()
    });
pub const APPLICATION_KILLED: Condition =
    Condition("the application was killed at that time", |it| {
        it.faults_meanwhile()
            .any(|fault| fault.is(&["application-kill"]))
    });
pub const HAD_ZOMBIE: Condition = Condition(
    "one of several instances was paused at that time",
    |circumstances| {
        let mut faults = circumstances.faults_meanwhile();
        faults.any(|fault| fault.makes_a_zombie())
    },
);
pub const ONLY_BROKER_FAULTS: Condition = Condition(
    "the brokers had a fault at that time, and the application had none",
    |it| {
        it.faults_meanwhile().next().is_some()
            && it
                .faults_meanwhile()
                .all(|fault| !fault.fault.is_of_application())
    },
);

/// The length of a list of brokers in the leading finding.
fn brokers_listed(circumstances: &Circumstances, field: &str) -> Option<u64> {
    let brokers = circumstances.lead.details[field].as_array()?;
    Some(brokers.len() as u64)
}

fn is_truncated(it: &Circumstances) -> bool {
    let shorter = [
        Kind::LostTail,
        Kind::WatermarkRegression,
        Kind::StaleWatermark,
    ];
    it.rewrite(|records| !records.replacing.is_empty())
        || shorter.into_iter().any(|kind| it.in_incident(kind))
}

fn is_disk_damaged(it: &Circumstances, kinds: &[&str]) -> bool {
    it.faults(0, it.draft.scope.to.seq)
        .any(|fault| fault.is(kinds))
}

fn polls_twice(it: &Circumstances, (key, number): (KeyId, u32)) -> bool {
    let mut first = BTreeMap::new();
    it.polls
        .returned
        .iter()
        .map(|id| it.history.op(*id))
        .any(|op| {
            let runs = it
                .history
                .runs_of(op, RunKind::Poll)
                .filter(|run| run.key == key);
            let records = runs.flat_map(|run| it.sources.facts.messages_of(run));
            let mut offsets = records
                .filter(|one| one.1 == number)
                .map(|one| one.0.offset);
            offsets.any(|offset| *first.entry(op.process).or_insert(offset) != offset)
        })
}
