//! `not-whole`: the cluster had not fully recovered at the end of the recovery limit.
//!
//! A `recovered` event of type `fail` records what was missing: a leader, a replica in the ISR, an
//! acknowledgement, or a response from the group coordinator. A partition that is gone with its
//! messages is `lost-partition` instead.

use checker_history::{Acks, KeyId};

use super::shared::observed;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::findings::Findings;
use crate::kind::Kind;
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, rule};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "not-whole",
    title: "Incomplete recovery",
    meaning: "When the recovery limit expired, a leader, an ISR member or a coordinator was still \
              missing.",
    cause: "An election or a follower is stuck.",
    sketch: "healed  ·  ISR 1, 2 of 1, 2, 3",
    rank: 645,
    describe: Describe::By(observed::describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "the cluster recovers fully once the last fault is healed",
        "this checker: stalled, not invalid",
    ),
    guarantee: Some(Guarantee::Recovery),
    tags: &[Tag::Liveness, Tag::Keyless],
    needs: &[Need::RecoveryCheck],
    counted: Counted::Each("recovery was incomplete", "recoveries were incomplete"),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Alone(find), observed::recheck)
};

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    for recovery in observed::failed_recoveries(history) {
        let gone = observed::unknown_partitions(history, &recovery);
        let is_lost = |&key: &KeyId| {
            let mut messages = (0..).zip(&context.facts.key(key).messages);
            messages.any(|(number, message)| {
                let back = context
                    .ends
                    .delivered_since(recovery.op.completed.seq, key, number);
                message.acknowledged() && !back
            })
        };
        // With acks=0 nothing was promised for the messages, but the partition must still exist.
        if context.facts.acks == Acks::Nobody || !gone.iter().any(is_lost) {
            findings.add_whole(Kind::NotWhole, 1, || observed::finding(history, &recovery));
        }
    }
}
