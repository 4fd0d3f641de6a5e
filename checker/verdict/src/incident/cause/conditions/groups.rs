//! The preconditions that concern groups and applications.

use checker_analysis::Kind;
use checker_history::Function;
use checker_history::application::{LISTING, destination_in};

use super::Condition;
use crate::blame::Grounds;

pub const OFFSET_RETURNS: Condition = Condition::new(
    "offset-returns",
    "a later OffsetFetch returned the higher offset again, without a commit",
    |circumstances| {
        let later = circumstances.history.group_offsets.iter().filter(|one| {
            circumstances.history.op(one.op).completed.seq > circumstances.lead.to.seq
                && circumstances.lead.details["group"] == one.group
        });
        let mut fetches = later
            .take_while(|one| circumstances.history.op(one.op).function == Function::FetchOffsets);
        circumstances.group.key.is_some_and(|key| {
            fetches.any(|one| {
                one.offsets
                    .contains(&(key, circumstances.lead.field("from")))
            })
        })
    },
);
pub const SERVER_ERROR_OF_READ: Condition = Condition::new(
    "server-error-of-offset-fetch",
    "OffsetFetch, which writes nothing, got UNKNOWN_SERVER_ERROR",
    |circumstances| {
        let lead = circumstances.lead;
        lead.failed_api() == Some("OffsetFetch") && lead.details["error"] == "UNKNOWN_SERVER_ERROR"
    },
);
pub const BROKERS_FAILED: Condition = Condition::new(
    "brokers-failed",
    "the brokers failed the harness's own clients too",
    |circumstances| circumstances.grounds == Some(Grounds::BrokersFailed),
);
pub const END_TXN_DELAYED: Condition = Condition::new(
    "end-txn-delayed",
    "EndTxn requests were delayed or duplicated",
    |circumstances| circumstances.grounds == Some(Grounds::LateEndTxn),
);
pub const MAY_ABORT: Condition = Condition::new(
    "may-abort",
    "the application promises exactly-once",
    |circumstances| circumstances.grounds == Some(Grounds::AbortedOffsets),
);
pub const IS_SOURCE: Condition = Condition::new(
    "is-source",
    "the application has listed these records as sent",
    |circumstances| circumstances.history.sent_by_source().is_some(),
);
pub const IS_SINK: Condition = Condition::new(
    "is-sink",
    "the application stores these outputs outside Kafka",
    |circumstances| {
        let history = circumstances.history;
        let position = destination_in(&circumstances.lead.details);
        let mut outputs = history.outputs();
        let is_listed =
            outputs.any(|output| output.destination == position && output.partition == LISTING);
        // Of several destinations, only a sink has no named topic.
        let destinations = history.destinations();
        let own = destinations
            .get(position)
            .filter(|_| destinations.len() > 1);
        is_listed
            || own.is_some_and(|destination| destination.topics.is_empty())
            || circumstances.lead.kind == Kind::StaleValue
    },
);
pub const OUTPUTS_REMOVED: Condition = Condition::new(
    "outputs-removed",
    "the sink's last list lacks outputs of its earlier lists",
    |circumstances| {
        let position = destination_in(&circumstances.lead.details);
        circumstances
            .history
            .removed_from(position)
            .next()
            .is_some()
    },
);
pub const ONLY_DELETED_KEYS: Condition = Condition::new(
    "only-deleted-keys",
    "each of these keys should have been deleted",
    |circumstances| {
        // A lost batch may by chance have only one or two last inputs, which are deletions.
        let members = &circumstances.group.members;
        members.len() > 2
            && members
                .iter()
                .all(|member| member.details["deleted"] == true)
    },
);
pub const DATABASE_FAILED: Condition = Condition::new(
    "database-failed",
    "a service of the application had a fault at that time",
    |circumstances| {
        let mut faults = circumstances.faults_meanwhile();
        faults.any(|fault| fault.is_of_applications_service())
    },
);
pub const APPLICATION_KILLED: Condition = Condition::new(
    "application-killed",
    "the application was killed at that time",
    |circumstances| {
        circumstances
            .faults_meanwhile()
            .any(|fault| fault.is(&["application-kill"]))
    },
);
pub const HAD_ZOMBIE: Condition = Condition::new(
    "had-zombie",
    "one of several instances was paused at that time",
    |circumstances| {
        let mut faults = circumstances.faults_meanwhile();
        faults.any(|fault| fault.makes_a_zombie())
    },
);
pub const ONLY_BROKER_FAULTS: Condition = Condition::new(
    "only-broker-faults",
    "the brokers had a fault at that time, and the application had none",
    |circumstances| {
        circumstances.faults_meanwhile().next().is_some()
            && circumstances
                .faults_meanwhile()
                .all(|fault| !fault.fault.is_of_application())
    },
);
