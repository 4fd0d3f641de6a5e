//! Confirms a reason against the raw history, as [`crate::recheck`] confirms a finding.
//!
//! It uses no facts, elections or deletion bounds. It looks up the events that the reason names,
//! and verifies that they are of the right kind, on the right partition, and in the right order.

use checker_history::client_library::may_have_retried;
use checker_history::fatal_errors::Cause;
use checker_history::fault_effects::FaultEffect;
use checker_history::{Acks, Function, History, NemesisStep, Op, OpId, Outcome, RunKind, Sample};

use super::expiry::Lifetime;
use super::{Claim, Event, Excuse, Reason};
use crate::confirmed::{Confirmed, require};
use crate::evidence::retention::{Period, Retention};
use crate::evidence::settings::{elects_coordinators_uncleanly, elects_uncleanly};
use crate::timeline::disturbances::Effect;

/// One reason, and what it is to excuse.
struct Case<'h> {
    history: &'h History,
    claim: &'h Claim,
    reason: &'h Reason,
}

/// Returns the claim of the reason that does not hold.
pub(crate) fn confirm(history: &History, claim: &Claim, reason: &Reason) -> Confirmed {
    let case = Case {
        history,
        claim,
        reason,
    };
    match reason.excuse {
        Excuse::RetentionByAge => retention_by_age(&case),
        Excuse::RetentionByClock => retention_by_clock(&case),
        Excuse::RetentionBySize => retention_by_size(&case),
        Excuse::Request => request(&case),
        Excuse::Compaction => compaction(&case),
        Excuse::TombstoneExpiry => tombstone(&case),
        Excuse::Rebalance => rebalance(&case),
        Excuse::LateOffsetCommit => late_commit(&case),
        Excuse::DeposedLeader => deposed_leader(&case),
        Excuse::MetadataReplay | Excuse::Unsynced | Excuse::OnlyCopy | Excuse::LogStartInCrash => {
            crash(&case)
        }
        Excuse::StableLogStart => stable_log_start(&case),
        Excuse::Fencing => transaction_in_span(&case),
        Excuse::TimeoutByClock | Excuse::MoveOfOnlyReplica => fault_in_span(&case),
        Excuse::Unreplicated => unreplicated(&case),
        Excuse::NoAcknowledgement => no_acknowledgement(&case),
        Excuse::UncleanElection => unclean_election(&case),
        Excuse::LateAbort | Excuse::LateCommit => late_end_txn(&case),
        Excuse::ReadUncommitted => read_uncommitted(&case),
        Excuse::NotIdempotent => not_idempotent(&case),
        Excuse::EpochBump => epoch_bump(&case),
        Excuse::ForgottenProducer => forgotten_producer(&case),
        Excuse::LogStartOfNewLeader => election(&case),
        Excuse::OffsetExpiry => expiry(&case, Lifetime::OF_OFFSET),
        Excuse::TransactionalIdExpiry => expiry(&case, Lifetime::OF_TRANSACTIONAL_ID),
        Excuse::ProducerExpiry => expiry(&case, Lifetime::OF_PRODUCER),
        Excuse::Error(cause) => cause_of_error(&case, cause),
    }
}

impl<'h> Case<'h> {
    fn op_id(&self, position: usize) -> Option<OpId> {
        self.reason.events[position]?.op(self.history)
    }

    fn op(&self, position: usize) -> Option<&'h Op> {
        self.op_id(position).map(|id| self.history.op(id))
    }

    /// What the ListOffsets operation at that position returned for the partition.
    fn sample(&self, position: usize) -> Option<&'h Sample> {
        let op = self.op_id(position)?;
        let first = self.history.samples.partition_point(|it| it.op < op);
        let samples = self.history.samples[first..].iter();
        let mut of_op = samples.take_while(|it| it.op == op);
        of_op.find(|it| it.key == self.claim.key)
    }

    fn step(&self, position: usize) -> Option<&'h NemesisStep> {
        match self.reason.events[position]? {
            Event::Fault(step) => self.history.nemesis.get(step as usize),
            _ => None,
        }
    }

    /// The time of the event by which the finding showed, or a later one.
    fn time_missed(&self) -> Option<i64> {
        let ops = self.history.ops();
        let next = ops.partition_point(|op| op.completed.seq < self.claim.missed);
        let time = ops.get(next).map(|op| op.completed.time);
        time.filter(|it| *it >= 0)
            .or(self.history.time_span().map(|(_, last)| last))
    }

    /// Confirms that the operation at that position, if there is one, wrote to the partition.
    fn is_send(&self, position: usize) -> Confirmed {
        let sends = |op: &Op| {
            let mut runs = self.history.runs_of(op, RunKind::Send);
            runs.any(|run| run.key == self.claim.key)
        };
        require(
            self.op(position).is_none_or(sends),
            "it sent to that partition",
        )
    }

    /// Confirms that the response or audit at that position, if there is one, starts above the
    /// record.
    fn shows_deletion(&self, position: usize) -> Confirmed {
        let Some(op) = self.op(position) else {
            return Ok(());
        };
        let starts_above = |sample: &Sample| sample.log_start > self.claim.offset;
        let is_shown =
            op.function == Function::Audit || self.sample(position).is_some_and(starts_above);
        require(is_shown, "the log started above the record")
    }

    /// Whether any limits that had been requested by then allow the deletion.
    fn is_due(&self, allows: impl Fn(&Retention) -> bool) -> Result<bool, &'static str> {
        self.is_send(0)?;
        self.shows_deletion(1)?;
        if allows(&Retention::of(self.history).ok_or("the retention is known")?) {
            return Ok(true);
        }
        let mut periods = Period::all(self.history, self.claim.key, 0)
            .into_iter()
            .flatten();
        Ok(periods.any(|it| it.from <= self.claim.missed && allows(&it.limits)))
    }

    /// Confirms that the fault at that position began before the finding showed.
    fn began_in_time(&self, position: usize) -> Confirmed {
        let began = match self.reason.events[position].ok_or("it names a fault")? {
            Event::Fault(step) => self.history.nemesis[step as usize].at.seq,
            Event::Phase(phase) => self.history.phases[phase as usize].at.seq,
            // A broker's exit is noticed only later.
            Event::Op(_) | Event::Invocation(_) => 0,
        };
        require(began <= self.claim.missed, "the fault began before that")
    }
}

fn expiry(case: &Case, lifetime: Lifetime) -> Confirmed {
    let history = case.history;
    let last_use = case.op(0).ok_or("it names the last use")?;
    let mut steps = history.nemesis.iter();
    let has_wrong_clock = steps.any(|step| step.effects().has(FaultEffect::Clock));
    let idle = case.time_missed().map(|time| time - last_use.invoked.time);
    require(
        has_wrong_clock || idle >= Some(lifetime.least(history)),
        "it was old enough",
    )
}

/// Whether a cause can count because the history does not rule it out.
fn may_lack_event(cause: Cause) -> bool {
    use Cause::{
        BrokenDisk, ChangedTopic, Injection, LateEndTxn, LaterEpoch, OwnAbort, UnopenedTransaction,
    };
    !matches!(
        cause,
        Injection
            | LateEndTxn
            | UnopenedTransaction
            | OwnAbort
            | LaterEpoch
            | BrokenDisk
            | ChangedTopic
    )
}

fn cause_of_error(case: &Case, cause: Cause) -> Confirmed {
    match case.reason.events[0] {
        None => require(may_lack_event(cause), "it names its cause"),
        Some(Event::Op(id)) => {
            let began = case.history.op(id).invoked.seq;
            let is_exit = case.history.op(id).function == Function::Other;
            require(
                is_exit || began <= case.claim.missed,
                "it began before the error",
            )
        }
        Some(_) => case.began_in_time(0),
    }
}

fn retention_by_age(case: &Case) -> Confirmed {
    let sent = case.op(0).filter(|op| op.invoked.seq > 0);
    let times = sent.map(|op| op.invoked.time).zip(case.time_missed());
    let is_old = |limits: &Retention| match (limits.least_age(), times) {
        (Some(1..), Some((sent, missed))) => limits.expired_if_sent_by(missed) >= Some(sent),
        (least_age, _) => least_age.is_some(),
    };
    require(case.is_due(is_old)?, "the record was old enough")
}

fn retention_by_clock(case: &Case) -> Confirmed {
    require(
        case.is_due(|it| it.time.is_some())?,
        "retention.ms is limited",
    )?;
    case.began_in_time(2)
}

fn retention_by_size(case: &Case) -> Confirmed {
    require(
        case.is_due(|it| it.bytes.is_some())?,
        "retention.bytes is limited",
    )
}

fn request(case: &Case) -> Confirmed {
    case.shows_deletion(1)?;
    let op = case.op(0).ok_or("it names a request")?;
    require(
        op.invoked.seq < case.claim.missed,
        "it was sent before that",
    )?;
    let mut without_offset = case.history.deletions_without_offset(Some(case.claim.key));
    if without_offset.any(|it| Some(it) == case.op_id(0)) {
        return Ok(());
    }
    let mut deletions = case.history.deletions();
    let deletion = deletions.find(|it| std::ptr::eq(it.op, op));
    let deletion = deletion.ok_or("it is a DeleteRecords request")?;
    require(deletion.key == case.claim.key, "it is for that partition")?;
    require(
        Some(deletion.before) > case.claim.offset,
        "it covers the record",
    )?;
    require(op.outcome != Outcome::Fail, "it did not fail")
}

fn compaction(case: &Case) -> Confirmed {
    let history = case.history;
    require(history.compacts(), "the topic is compacted")?;
    let Some(later) = case.op(0) else {
        return Ok(());
    };
    require(
        later.invoked.seq < case.claim.missed,
        "it was sent before that",
    )?;
    let Some((value, writer)) = case.claim.value.zip(case.claim.writer) else {
        return case.is_send(0);
    };
    let keyed = |op| {
        history
            .keyed(op)
            .into_iter()
            .filter(|it| it.key == case.claim.key)
    };
    let missing = keyed(history.op(writer)).find(|it| it.value == value);
    // If it was sent twice, another send may have its record key.
    let Some(missing) = missing else {
        return Ok(());
    };
    let mut others = keyed(later).filter(|it| it.value != value);
    let has_key = others.any(|it| it.record_key == missing.record_key);
    require(has_key, "it sent another record with that key")
}

fn tombstone(case: &Case) -> Confirmed {
    let writer = case.op(0).ok_or("it names the send")?;
    let mut keyed = case.history.keyed(writer).into_iter();
    let is_tombstone = keyed.any(|it| it.key == case.claim.key && it.is_tombstone);
    require(is_tombstone, "it sent a tombstone")
}

fn rebalance(case: &Case) -> Confirmed {
    let Some(op) = case.op(0) else {
        return Ok(());
    };
    require(
        op.completed.seq <= case.claim.missed,
        "it came before the poll",
    )?;
    let detail = case.history.detail(op);
    let is_logged = detail.is_some_and(|detail| detail.rebalanced.contains(&case.claim.key));
    let attaches = matches!(op.function, Function::Assign | Function::Subscribe);
    require(
        is_logged || attaches || op.outcome != Outcome::Ok,
        "it may have moved the consumer on that partition",
    )
}

fn late_commit(case: &Case) -> Confirmed {
    let history = case.history;
    let op = case.op(0).ok_or("it names a commit")?;
    let is_commit = matches!(op.function, Function::CommitOffsets | Function::Txn);
    require(is_commit, "it committed offsets")?;
    require(
        op.invoked.seq < case.claim.missed,
        "it was sent before that",
    )?;
    let is_open = matches!(op.outcome, Outcome::Info | Outcome::Open);
    require(
        is_open || may_be_in_transit(history, op),
        "a request was in transit",
    )
}

fn may_be_in_transit(history: &History, op: &Op) -> bool {
    let is_unanswered =
        history.unanswered(op).is_some_and(|it| !it.is_empty()) || may_have_retried(history, op);
    let has_counts =
        (history.detail(op)).is_some_and(|it| it.other.contains_key("unanswered-counts"));
    let resends = |step: &NemesisStep| {
        step.value["wire"]["request"].is_string() && step.at.seq < op.completed.seq
    };
    is_unanswered || has_counts || history.nemesis.iter().any(resends)
}

fn late_end_txn(case: &Case) -> Confirmed {
    let history = case.history;
    let sender = case.op(0).ok_or("it names a transaction")?;
    require(sender.transactional, "it is a transaction")?;
    require(
        may_be_in_transit(history, sender),
        "a request was in transit",
    )?;
    let Some(victim) = case.op(1) else {
        return Ok(());
    };
    let is_earlier = sender.completed.seq <= victim.completed.seq;
    require(is_earlier, "it came before the transaction that it ended")?;
    let epoch = |op: &Op| history.detail(op)?.producer;
    require(
        epoch(sender) == epoch(victim),
        "both have one producer epoch",
    )
}

fn deposed_leader(case: &Case) -> Confirmed {
    case.op(0).ok_or("it names a response")?;
    // The response of a read has no leader epoch of its own.
    let Some((response, later)) = case.sample(0).zip(case.sample(1)) else {
        return Ok(());
    };
    let is_later = later.epoch > response.epoch || response.epoch.is_none();
    require(is_later, "the other leader has a higher epoch")
}

fn stable_log_start(case: &Case) -> Confirmed {
    let response = case.sample(0).ok_or("it names a response")?;
    let mut samples = case.history.samples.iter();
    let is_start = samples.any(|it| it.key == response.key && it.log_start == response.last_stable);
    require(is_start, "the log started at that last stable offset")
}

fn transaction_in_span(case: &Case) -> Confirmed {
    let op = case.op(0).ok_or("it names a transaction")?;
    require(op.transactional, "it is a transaction")?;
    require(op.invoked.seq <= case.claim.missed, "it began before that")
}

fn fault_in_span(case: &Case) -> Confirmed {
    case.began_in_time(0)?;
    let Some(first) = case.step(0) else {
        return Ok(());
    };
    let steps = case.history.nemesis.iter();
    let mut steps = steps.filter(|it| it.id == first.id && it.fault == first.fault);
    let was_over = |it: &NemesisStep| {
        it.step == checker_history::FaultStage::Verified
            && it.value["measured"]["finished"] != false
            && (first.at.seq..case.claim.sent).contains(&{ it.at.seq })
    };
    require(!steps.any(was_over), "the fault was not over before it")
}

fn crash(case: &Case) -> Confirmed {
    let effect = case.step(0).map(|first| {
        let steps = case.history.nemesis.iter();
        let own = steps.filter(|step| step.id == first.id && step.fault == first.fault);
        let side_effects = own.filter_map(NemesisStep::side_effects);
        let all = side_effects.chain([first.effects()]);
        all.map(Effect::worst_of).fold(Effect::None, Effect::max)
    });
    require(
        effect.is_none_or(|it| it >= Effect::Shutdown),
        "the fault restarts a broker",
    )?;
    fault_in_span(case)
}

fn election(case: &Case) -> Confirmed {
    let new = case.sample(1).ok_or("it names the new leader")?;
    let old_epoch = case.sample(0).map_or(Some(0), |it| it.epoch);
    let is_later = new.epoch > old_epoch || new.epoch.is_none();
    require(is_later, "the new leader has a higher epoch")
}

fn unreplicated(case: &Case) -> Confirmed {
    require(!case.claim.was_read, "no consumer polled it")?;
    let covered = case.sample(0).and_then(|it| it.high_watermark);
    let is_above = case.claim.offset.is_none_or(|it| Some(it) >= covered);
    require(is_above, "the old leader's high watermark did not cover it")?;
    election(case)
}

fn unclean_election(case: &Case) -> Confirmed {
    require(
        elects_uncleanly(case.history) || elects_coordinators_uncleanly(case.history),
        "unclean elections are enabled",
    )?;
    case.sample(1).map_or(Ok(()), |_| election(case))
}

fn no_acknowledgement(case: &Case) -> Confirmed {
    require(!case.claim.was_read, "no consumer polled it")
}

fn read_uncommitted(case: &Case) -> Confirmed {
    require(
        case.history.reads_uncommitted(),
        "consumers used read_uncommitted",
    )
}

fn not_idempotent(case: &Case) -> Confirmed {
    let is_on = case
        .history
        .config
        .get("idempotence")
        .is_some_and(|it| *it == true);
    let needs_all = case.history.acks() == Some(Acks::All);
    require(!(is_on && needs_all), "the producers were not idempotent")?;
    case.is_send(0)?;
    case.step(1).map_or(Ok(()), |_| case.began_in_time(1))
}

fn epoch_bump(case: &Case) -> Confirmed {
    case.is_send(0)?;
    let is_bumped = case.op(0).is_some_and(|op| case.history.renewed(op));
    require(is_bumped, "its producer bumped its epoch")
}

fn forgotten_producer(case: &Case) -> Confirmed {
    case.shows_deletion(0)?;
    let new = case.sample(1).ok_or("it names the new leader")?;
    let samples = case.history.samples.iter();
    let mut earlier = samples.filter(|it| it.key == new.key && it.op < new.op);
    let is_other = earlier.any(|it| it.leader != new.leader);
    require(
        is_other || case.reason.events[2].is_some(),
        "another broker had led before, or it restarted",
    )?;
    case.step(2).map_or(Ok(()), |_| case.began_in_time(2))
}

#[cfg(test)]
mod tests {
    use checker_history::script::script;

    use super::*;

    #[test]
    fn a_request_explains_only_its_own_partition_offsets_and_time() {
        let history = script(
            r#"0 ok send x=1@0 x=2@1 y=3@0
            {"process":7,"type":"invoke","f":"delete-records","value":{"key":"x","before":1}}
            {"process":7,"type":"ok","f":"delete-records","value":{"key":"x","before":1}}"#,
        );
        let on = |key: &str| Claim::from(history.keys().find(key).expect("a key"));
        let confirmed = |claim: Claim, op| {
            let reason = Excuse::Request.because([Some(OpId(op).into())]);
            confirm(&history, &claim, &reason)
        };
        assert_eq!(confirmed(on("x").at(0), 1), Ok(()));
        assert_eq!(
            confirmed(on("x").at(0), 0),
            Err("it is a DeleteRecords request")
        );
        assert_eq!(confirmed(on("y").at(0), 1), Err("it is for that partition"));
        assert_eq!(confirmed(on("x").at(1), 1), Err("it covers the record"));
        assert_eq!(
            confirmed(on("x").at(0).missed(0), 1),
            Err("it was sent before that")
        );
    }

    #[test]
    fn a_reason_without_its_events_or_settings_is_refused() {
        let config = r#"{"process":"sampler","type":"ok","f":"config","value":{"acks":"all",
            "idempotence":true,"isolation":"read_committed","topic-config":{}}}"#;
        let history = script(&format!("{}\n0 ok send x=1@0", config.replace('\n', "")));
        let polled = Claim::of_message(history.keys().find("x").expect("a key"), true);
        // Many histories do not record what a rebalance needs, so that reason may name nothing.
        let needs_event = |excuse: &&Excuse| match excuse {
            Excuse::Error(cause) => !may_lack_event(*cause),
            other => **other != Excuse::Rebalance,
        };
        for excuse in Excuse::ALL.iter().filter(needs_event) {
            assert!(
                confirm(&history, &polled, &excuse.because([])).is_err(),
                "{excuse:?}"
            );
        }
    }
}
