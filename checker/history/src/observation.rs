//! Observations: facts that only the test bed can see, such as a broker process that exited.
//!
//! They are recorded by the process `sampler`, as `observation` with a `kind` in the value, or as
//! `recovered`. In memory they are operations of [`crate::Function::Other`] that keep their name
//! and value, so that findings can refer to them and excerpts can include them.

use serde_json::Value as Json;

use crate::{History, Op, OpId};

/// The `f` of an event whose value gives the kind of observation.
pub const OBSERVATION: &str = "observation";
/// The `f` and the kind of the result of waiting for the cluster to recover.
pub const RECOVERED: &str = "recovered";
/// The field of a failed recovery with the brokers that one reassignment both adds and removes.
pub const ADDED_AND_REMOVED: &str = "added-and-removed";

/// A broker process exited although no fault stopped it.
pub const BROKER_EXIT: &str = "broker-exit";
/// A broker process exited in a way that its target file declares, and is started again at once.
pub const EXPECTED_EXIT: &str = "expected-exit";
/// A broker responds again after such an exit.
pub const BROKER_RETURNED: &str = "broker-returned";
/// A broker did not respond again after a fault was healed, or after a restart.
pub const BROKER_UNAVAILABLE: &str = "broker-unavailable";
/// No write was acknowledged within the failover limit, although only one broker was away.
pub const WRITES_BLOCKED: &str = "writes-blocked";
/// A response had the correlation id of another request.
pub const ANSWERS_MIXED_UP: &str = "answers-mixed-up";
/// A response could not be decoded in a version that its broker advertises.
pub const MALFORMED_RESPONSE: &str = "malformed-response";
/// A committed offset came back with other metadata than it was committed with.
pub const WRONG_OFFSET_METADATA: &str = "wrong-offset-metadata";
/// The `positions` from which a `follower` has fetched a partition from a `leader`.
pub const REPLICA_FETCHES: &str = "replica-fetches";
/// Where the leader epochs end in the logs of a partition's `replicas`, just after an election.
pub const REPLICA_EPOCHS: &str = "replica-epochs";
/// The leaders and ISRs that have changed in a `topic` in which coordinators keep their state.
pub const COORDINATORS: &str = "coordinators";
/// What the brokers reported after a final read: producers, transactions, groups, ISRs and quorum.
pub const CLUSTER_STATE: &str = "cluster-state";
/// The headers of the batches in a partition's log that have a producer id.
pub const LOG_BATCHES: &str = "log-batches";
/// The run's records in one partition of `__transaction_state` or `__consumer_offsets`.
pub const COORDINATOR_RECORDS: &str = "coordinator-records";
/// A broker rejected a valid producer sequence number.
pub const SEQUENCE_REFUSED: &str = "sequence-refused";
/// A waiting fetch did not return an acknowledged record in time.
pub const LATE_DELIVERY: &str = "late-delivery";
/// A broker kept running after a failed fsync.
pub const GOES_ON_AFTER_FAILED_SYNC: &str = "goes-on-after-failed-sync";
/// A producer without a transactional id got the `producer` id and epoch from InitProducerId.
pub const PRODUCER_ID: &str = "producer-id";
/// An in-sync replica, the `broker`, could not be read to its end while it led the partition `key`.
pub const UNREADABLE_REPLICA: &str = "unreadable-replica";
/// The test bed failed, so the run proves nothing about the broker.
pub const TESTBED_FAILURE: &str = "testbed-failure";
/// The field of a `list-offsets` operation with the keys that got OFFSET_NOT_AVAILABLE.
pub const CATCHING_UP: &str = "catching-up";
/// A broker throttled a client; `api` is `Produce` or `Fetch`.
pub const THROTTLED: &str = "throttled";
/// Something that a reader of the verdict should know, and what follows from it ([`crate::note`]).
pub const NOTE: &str = "note";

/// The topic in which group coordinators keep their state.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic in which transaction coordinators keep their state.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The error code of a `drain` whose consumer gave up while it was being throttled.
pub const THROTTLED_CODE: &str = "_THROTTLED";

/// One observation.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Observation<'h> {
    /// Its number among the operations.
    pub id: OpId,
    /// Its time and outcome.
    pub op: &'h Op,
    /// One of the constants of this module, or a kind that this version does not know.
    pub kind: &'h str,
    /// The event's value.
    pub value: &'h Json,
}

impl<'h> Observation<'h> {
    /// The observation's message.
    pub fn message(&self) -> &'h str {
        let text = |field: &str| self.value.get(field)?.as_str();
        text("message").or(text("missing")).unwrap_or(self.kind)
    }
}

impl History {
    /// All observations, in order.
    pub fn observations(&self) -> impl Iterator<Item = Observation<'_>> {
        // Most large histories have none, and are not scanned for them.
        let ops = self.iter().take_while(|_| self.has_observations);
        ops.filter(|(_, op)| op.function.keeps_value())
            .filter_map(|(id, op)| {
                let value = self.detail(op)?.other.get("value")?;
                let kind = match self.function_name(op) {
                    OBSERVATION => value.get("kind")?.as_str()?,
                    name => name,
                };
                Some(Observation {
                    id,
                    op,
                    kind,
                    value,
                })
            })
    }

    /// The observations of one kind.
    pub fn observed<'h>(&'h self, kind: &'h str) -> impl Iterator<Item = Observation<'h>> {
        self.observations().filter(move |one| one.kind == kind)
    }

    /// The `f` of an operation.
    pub fn function_name(&self, op: &Op) -> &str {
        let name = self.detail(op).and_then(|of| of.function_name.as_deref());
        name.unwrap_or(op.function.name())
    }
}
