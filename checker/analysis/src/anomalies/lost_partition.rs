//! `lost-partition`: a partition with acknowledged messages no longer exists.
//!
//! All brokers were up, and for the whole recovery limit their Metadata responses reported the
//! topic or partition as unknown (`unknown-partitions` of a failed `recovered`). No client had
//! requested its deletion. There is one finding per message that was acknowledged or read before,
//! unless a consumer received it afterwards.

use checker_history::{Function, OpId, Outcome};

use super::shared::observed;
use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Search, Tag};
use crate::evidence::full_reads::{FullReads, read_is_proof};
use crate::evidence::presence::known_since;
use crate::findings::losses::ProvenLosses;
use crate::findings::{Details, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require};
use crate::need::Need;
use crate::promise::{Allowed, Guarantee, ProfileId, rule, source};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "lost-partition",
    title: "Lost partitions",
    meaning: "A partition with acknowledged messages no longer exists, although no client deleted \
              it.",
    cause: "The data directory or the metadata does not survive a restart: a tmpfs, or a volume \
            that is not mounted.",
    sketch: "ack 0 1 2  ·  UNKNOWN_TOPIC_OR_PARTITION",
    rank: 5,
    describe: Describe::As(
        "{message} was acknowledged or polled, but its partition no longer exists (operation \
         {op}).",
    ),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a partition and its messages exist until the topic is deleted",
        source::DESIGN,
    ),
    exceptions: &[rule(
        Allowed::UNREAD,
        "the producer did not wait for an acknowledgement",
        source::ACKS,
    )
    .under(ProfileId::AtMostOnce)],
    guarantee: Some(Guarantee::Durability),
    tags: &[Tag::Loss],
    needs: &[Need::Acknowledgements, Need::RecoveryCheckOrFullRead],
    counted: Counted::Each(
        "acknowledged message was lost",
        "acknowledged messages were lost",
    ),
    ..InLogs::found_by(Search::Messages(find), recheck)
};

fn find(context: &Context, _: &FullReads, losses: &mut ProvenLosses, findings: &mut Findings) {
    let (facts, history) = (context.facts, context.facts.history);
    for recovery in observed::failed_recoveries(history) {
        let topic = recovery.value["topic"].as_str();
        let changes = history.ops().iter();
        let changes = changes.filter(|op| op.function == Function::ChangeTopic);
        let mut changes = changes.filter_map(|op| history.topic_state(op));
        if changes.any(|state| state.exists == Some(false) && Some(&*state.topic) == topic) {
            continue;
        }
        let gone_at = recovery.op.completed.seq;
        for key in observed::unknown_partitions(history, &recovery) {
            let log = facts.key(key);
            for (number, message) in (0..).zip(&log.messages) {
                let existed = message.acknowledged()
                    || message.read_ok() && read_is_proof(facts, key, number);
                if !existed
                    || known_since(facts, message) > gone_at
                    || losses.holds(key, number)
                    || context.ends.delivered_since(gone_at, key, number)
                {
                    continue;
                }
                let claim = context.excuses.of_message(key, message).missed(gone_at);
                let ruling = findings.add(Kind::LostPartition, claim, || {
                    Details::new(history)
                        .key(key)
                        .value(message.value)
                        .offset(log.first_offset(message))
                        .writer(message.writer())
                        .op(Some(recovery.id))
                });
                losses.missed(&claim, number, ruling);
            }
        }
    }
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let (seen, recovery) = (raw.message(finding)?, observed::named(raw, finding)?);
    let unknown = observed::unknown_partitions(raw.history, &recovery);
    require(
        finding.key.is_some_and(|key| unknown.contains(&key)),
        "its partition was said not to exist",
    )?;
    let op = |&(id, _): &(OpId, _)| raw.history.op(id);
    let gone_at = recovery.op.completed.seq;
    let mut all = seen.sends.iter().chain(&seen.polls).map(op);
    require(
        all.any(|op| op.completed.seq < gone_at),
        "it existed before",
    )?;
    let mut polls = seen.polls.iter().map(op);
    require(
        !polls.any(|op| op.outcome == Outcome::Ok && op.invoked.seq > gone_at),
        "no consumer got it afterwards",
    )
}
