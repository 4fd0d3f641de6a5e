//! Finds the checks that could not have failed, because the history lacks the data they examine.
//!
//! Each anomaly lists its needs. Without this, a run with no transactions would report "none found"
//! for transactional anomalies.

use std::collections::BTreeMap;

use checker_history::client_library::LIBRARY_NAME;
use checker_history::conformance;
use checker_history::fault_effects::FaultEffect;
use checker_history::observation::{PRODUCER_ID, RECOVERED, UNREADABLE_REPLICA};
use checker_history::record_keys::TOMBSTONES;
use checker_history::transactions::{BY_TIME, UNANSWERED};
use checker_history::{Acks, Detail, FaultStage, Function, History, Op, Outcome, RunKind};
use serde_json::{Value as Json, json};

use crate::anomalies;
use crate::evidence::received_errors::has_unreadable_observation;
use crate::evidence::retention::Retention;
use crate::evidence::timeouts;
use crate::facts::{Dialect, Facts, Message};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::need::Need;

/// The extra entry, besides anomaly names, for a run with one replica.
pub const REPLICATION: &str = "replication";

impl Need {
    fn is_met(self, facts: &Facts) -> bool {
        let history = facts.history;
        let any_message = |is: fn(&Message) -> bool| {
            let mut messages = facts.keys.iter().flat_map(|key| &key.messages);
            messages.any(is)
        };
        let any_detail = |is: fn(&Detail) -> bool| history.details.iter().any(is);
        let mut samples = history.samples.iter();
        match self {
            Need::Acknowledgements => any_message(Message::acknowledged),
            Need::Deliveries => any_message(Message::read),
            Need::FailedSends => any_message(Message::failed),
            Need::FullRead => !history.drains.is_empty(),
            Need::SeveralReplicas => history.replication_factor() != Some(1),
            Need::ReplicaLogs => {
                let mut audits = history.audits.iter();
                audits.any(|audit| audit.broker != history.audits[0].broker)
            }
            Need::ReplicaReads => {
                Need::ReplicaLogs.is_met(facts)
                    || history.observed(UNREADABLE_REPLICA).next().is_some()
            }
            Need::ListOffsets => !history.samples.is_empty(),
            Need::Leaders => !history.is_leaderless(),
            Need::KnownLeader => {
                let mut keys = facts.timeline.watermarks.iter();
                keys.any(|(_, key)| key.highest_term.is_some())
            }
            Need::LeaderEpochs => samples.any(|sample| sample.epoch.is_some()),
            Need::AcksAll => facts.acks == Acks::All,
            Need::LogStart => samples.any(|sample| sample.log_start.is_some()),
            Need::Deletions => history.deletions().any(|it| it.op.outcome == Outcome::Ok),
            Need::KnownRetention => limits_deletion(facts),
            Need::LastStableOffset => samples.any(|sample| sample.last_stable.is_some()),
            Need::ReadCommitted => !history.reads_uncommitted(),
            Need::Transactions => history.ops().iter().any(|op| op.transactional),
            Need::TransactionsThatPoll => {
                let mut transactions = history.ops().iter().filter(|op| op.transactional);
                transactions.any(|op| sends_and_polls(history, op))
            }
            Need::OffsetsInTransactions => any_detail(|detail| !detail.sent_offsets.is_empty()),
            Need::TransactionTimeout => timeouts::transaction_timeout(history).is_some(),
            Need::UnansweredRequests => any_detail(|it| it.other.contains_key(UNANSWERED)),
            Need::SearchesByTime => any_detail(|it| it.other.contains_key(BY_TIME)),
            Need::SteadyClocks => facts
                .timeline
                .disturbances
                .of_clocks(0, u32::MAX)
                .next()
                .is_none(),
            Need::ProducerEpochs => any_detail(|detail| detail.producer.is_some()),
            Need::SequenceNumbers => has_own_producers(history),
            Need::Commits => {
                let mut ops = history.group_offsets.iter().map(|one| history.op(one.op));
                ops.any(|op| op.outcome == Outcome::Ok || op.function == Function::FetchOffsets)
                    || Need::OffsetsInTransactions.is_met(facts)
            }
            Need::RecordKeys => history.has_record_keys(),
            Need::Tombstones => {
                history.has_record_keys() && any_detail(|it| it.other.contains_key(TOMBSTONES))
            }
            Need::Generations => any_detail(|detail| detail.generation.is_some()),
            Need::HealedFault => {
                let mut steps = history.nemesis.iter();
                steps.any(|step| step.step == FaultStage::Verified && !step.failed)
            }
            Need::RecoveryCheck => history.observed(RECOVERED).next().is_some(),
            // A full read also shows that its partitions exist.
            Need::RecoveryCheckOrFullRead => {
                !history.drains.is_empty() || Need::RecoveryCheck.is_met(facts)
            }
            Need::ProducerIds => {
                let mut observations = history.observed(PRODUCER_ID);
                any_detail(|detail| detail.producer.is_some())
                    || observations.any(|seen| seen.value["producer"][1].is_i64())
            }
            Need::Fetches => !facts.random_reads().fetches.is_empty(),
            Need::Searches => !facts.random_reads().searches.is_empty(),
            Need::EpochEnds => !facts.random_reads().epoch_ends.is_empty(),
            Need::Application => history.has_application(),
            Need::Library => history.config.contains_key(LIBRARY_NAME),
            Need::TopicChanges => history
                .ops()
                .iter()
                .any(|op| op.function == Function::ChangeTopic),
            Need::Conformance => history.config.contains_key(conformance::SETTING),
            Need::Harness => history.config.contains_key("runtime"),
            Need::FailedSync => facts
                .timeline
                .faults
                .iter()
                .any(|fault| fault.has_acted() && fault.effects.has(FaultEffect::DiskFailure)),
            Need::CalmSimulation => {
                history.config.get("runtime").is_some_and(|it| it == "sim")
                    && history.nemesis.is_empty()
            }
            Need::FailoverLimit => history
                .config
                .get("limits")
                .is_some_and(|limits| limits["failover"].as_f64() > Some(0.0)),
            Need::BrokerProcesses => {
                let full_reads = history.config.get("passes").and_then(|it| it.as_u64());
                let restarts = full_reads > Some(1) || history.restarts().next().is_some();
                let mut steps = history.nemesis.iter();
                let pauses = steps.any(|step| step.effects().has(FaultEffect::Pause));
                history.config.contains_key("final-phase") && (restarts || pauses)
            }
        }
    }
}

/// Whether the harness sent with its own client, and not with librdkafka.
fn has_own_producers(history: &History) -> bool {
    let is = |name: &str, value: Json| history.config.get(name) == Some(&value);
    let is_asked_for = is("client-library", json!("own"))
        || is("random-versions", json!(true))
        || is("random-arguments", json!(true))
        || is("transaction-version", json!(2));
    is("runtime", json!("sim")) || is_asked_for && history.config.contains_key("runtime")
}

fn sends_and_polls(history: &History, op: &Op) -> bool {
    let has = |kind| history.runs_of(op, kind).next().is_some();
    has(RunKind::Send) && has(RunKind::Poll)
}

/// Whether the settings rule out the deletion of some record.
fn limits_deletion(facts: &Facts) -> bool {
    Retention::of(facts.history)
        .is_some_and(|limits| limits.is_complete && !limits.is_size_unbounded())
}

/// The checks that could not have failed, each with the reason.
pub fn not_checked(facts: &Facts, findings: &Findings) -> BTreeMap<String, String> {
    let mut met: BTreeMap<Need, bool> = BTreeMap::new();
    let mut reasons = BTreeMap::new();
    let excerpt = facts.history.excerpt_for().and_then(Kind::named);
    for anomaly in anomalies::ALL {
        let logs = anomaly
            .logs
            .filter(|logs| logs.guarantee.is_some() || !logs.needs.is_empty());
        let Some((logs, kind)) = logs.zip(Kind::named(anomaly.name)) else {
            continue;
        };
        let reason = if findings.total(kind) > 0 {
            None
        } else if excerpt.is_some_and(|shown| shown != kind) {
            Some("this history is an excerpt that shows another anomaly")
        } else if facts.dialect == Dialect::Jepsen && kind.is_ours() {
            Some("the profile `jepsen` does not include it")
        } else {
            let unmet = logs.needs.iter().find(|&&need| {
                let entry = met.entry(need);
                !*entry.or_insert_with(|| need.is_met(facts))
            });
            unmet.map(|need| need.lacking())
        };
        reasons.extend(reason.map(|reason| (anomaly.name.to_owned(), reason.to_owned())));
    }
    if findings.total(Kind::FatalError) == 0 && has_unreadable_observation(facts.history) {
        let reason = "an `error-response` lacks Kafka's name of its `api` or its `code`";
        reasons.insert(Kind::FatalError.name().to_owned(), reason.to_owned());
    }
    if facts.history.replication_factor() == Some(1) {
        let reason = Need::SeveralReplicas.lacking();
        reasons.insert(REPLICATION.to_owned(), reason.to_owned());
    }
    reasons
}
