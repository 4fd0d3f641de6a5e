//! `unreadable-replica`: an in-sync replica could not be read to its end when it led.
//!
//! After the faults, the harness makes each in-sync replica the leader and reads it. It records
//! this observation if the leader stayed the same, and the reader got a corrupt batch or an error,
//! or nothing for the silence limit, below the last stable offset. Any failover may choose that
//! replica.

use checker_history::fatal_errors::Cause;
use checker_history::observation::UNREADABLE_REPLICA;

use super::shared::observed;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::excuses::{Claim, Excuse, Ruling};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::need::Need;
use crate::promise::{Allowed, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: UNREADABLE_REPLICA,
    title: "Unreadable replicas",
    meaning: "An in-sync replica served a corrupt batch, or could not be read to its end, when it \
              became the leader.",
    cause: "Recovery kept a torn batch, or an index points to a wrong position.",
    sketch: "0 1 2 ✗  ·  high watermark 9",
    rank: 215,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "every replica in the ISR has all committed records, and can lead",
        "Kafka documentation, design 4.7 (replication)",
    ),
    tags: &[Tag::Keyless],
    needs: &[Need::SeveralReplicas, Need::ReplicaReads],
    picture: Picture::Recovery,
    counted: Counted::Each(
        "in-sync replica could not be read",
        "in-sync replicas could not be read",
    ),
    ..InLogs::found_by(Search::Alone(find), observed::recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for observation in history.observed(UNREADABLE_REPLICA) {
        let seen = observation.op.completed.seq;
        let damage = (context.excuses).damage_before(observation.value["broker"].as_i64(), seen);
        let reason = damage.map(|fault| Excuse::Error(Cause::BrokenDisk).because([Some(fault)]));
        let claim = Claim::of_run().missed(seen);
        findings.add(
            Kind::UnreadableReplica,
            claim.dismissed(reason.map(Ruling::Excused)),
            || observed::finding(history, &observation),
        );
    }
}
